//! The inbox, as a terminal uses it over HTTP and HTTPS. No test sends a wake.

use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use harness::{
    V5, answer,
    build::Connect,
    client::Client,
    cluster::{Cluster, Listeners, Ports, Setup, find_binary},
    eventually,
    nodes::Nodes,
    property,
    server::scratch,
    unique,
    websocket::WebSocket,
};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject as _},
};

const CONTROL: u64 = 1;
const EDGE: u64 = 2;
const RECEIVE_MAXIMUM: u32 = 0x21;
const LISTED: &str = "https://shop.example";
const TO_PHONE: &str = "terminal:phone";

/// A node with both roles, and an edge that also listens with TLS.
struct Site {
    nodes: Nodes,
    wss: SocketAddr,
    tls: Arc<ClientConfig>,
}

#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    json: Value,
}

impl Response {
    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    #[track_caller]
    fn ok(self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        self.json
    }
}

impl Site {
    fn start() -> Self {
        let (runtime, dir, binary) =
            (Runtime::new().unwrap(), scratch(&unique("inbox")), find_binary().unwrap());
        let listeners = Listeners { anonymous: false, websocket: true };
        let setup = Setup { binary: binary.clone(), control: 1, edges: 1, listeners, settings: "" };
        let mut cluster = runtime.block_on(Cluster::prepare(&dir, &setup)).unwrap();
        let wss = SocketAddr::from(([127, 0, 0, 1], Ports::allocate().unwrap().ws));
        let certs = cluster.node(EDGE).certs();
        let (cert, key, config) =
            (certs.join("node.pem"), certs.join("node.key"), certs.with_file_name("carillon.toml"));
        let section = format!("[mqtt]\nwss_address = \"{wss}\"\ntls_cert = {cert:?}\ntls_key = {key:?}");
        fs::write(&config, fs::read_to_string(&config).unwrap().replace("[mqtt]", &section)).unwrap();
        runtime.block_on(cluster.begin(&binary)).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(&cluster.ca).unwrap()).unwrap();
        let tls = ClientConfig::builder_with_provider(harness::mutual_tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let site = Self { nodes: Nodes::of(runtime, cluster, dir), wss, tls: Arc::new(tls) };
        eventually("the edge knows the level", || site.call("GET /inbox", "none", "").status == 401);
        site.nodes.command(&["wake", "origins", LISTED]);
        site
    }

    /// Registers a terminal and its address, and returns its credential and its inbox secret.
    fn enrol(&self, id: &str) -> (String, String) {
        self.nodes.command(&["terminal", "register", id]);
        let credential =
            answer::text(&self.nodes.command(&["terminal", "credential", id, "--json"]), "token");
        let set = self.call("PUT /inbox/address", &credential, &address(id)).ok();
        (credential, set["secret"].as_str().unwrap().to_owned())
    }

    fn push(&self, to: &str, options: &[&str]) -> u64 {
        self.nodes.push(to, &[&["--topic", "news", "--payload", "hello"], options].concat())
    }

    fn call(&self, route: &str, token: &str, body: &str) -> Response {
        self.send(&request(route, token, "", body))
    }

    fn send(&self, request: &str) -> Response {
        let tls = ClientConnection::new(Arc::clone(&self.tls), "carillon".try_into().unwrap()).unwrap();
        exchange(StreamOwned::new(tls, connect(self.wss)), request)
    }

    fn pages(&self, secret: &str) -> Vec<Value> {
        let get = |query: &str| self.call(&format!("GET /inbox{query}"), secret, "").ok();
        std::iter::successors(Some(get("")), |page| Some(get(&format!("?cursor={}", page["next"].as_str()?))))
            .collect()
    }

    fn owed(&self, secret: &str) -> Vec<u64> {
        self.pages(secret).iter().flat_map(ids).collect()
    }

    fn report(&self, secret: &str, what: &str, pushes: &[u64]) -> Value {
        let body = json!({ what: pushes.iter().map(u64::to_string).collect::<Value>() });
        self.call("POST /inbox:report", secret, &body.to_string()).ok()["known"].take()
    }
}

fn address(device: &str) -> String {
    json!({ "fcm": { "token": format!("{device}:{}", "a".repeat(140)) } }).to_string()
}

fn request(route: &str, token: &str, headers: &str, body: &str) -> String {
    let len = body.len();
    format!(
        "{route} HTTP/1.1\r\nHost: carillon\r\nAuthorization: Bearer {token}\r\n{headers}\
         Content-Length: {len}\r\n\r\n{body}"
    )
}

fn connect(address: SocketAddr) -> TcpStream {
    let tcp = TcpStream::connect(address).unwrap();
    tcp.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    tcp
}

fn exchange(mut stream: impl Read + Write, request: &str) -> Response {
    stream.write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    Response {
        status: head[9..12].parse().unwrap(),
        head: head.to_owned(),
        json: serde_json::from_str(body).unwrap_or_default(),
    }
}

fn ids(page: &Value) -> Vec<u64> {
    page["pushes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|push| push["id"].as_str().unwrap().parse().unwrap())
        .collect()
}

#[test]
fn a_fetched_push_stays_pending_on_every_node_until_its_terminal_reports_it() {
    let site = Site::start();
    let [(_, secret), (_, other)] = ["phone", "other"].map(|id| site.enrol(id));
    let push = site.push(TO_PHONE, &["--collapse-key", "score", "--ttl", "1h"]);
    let page = site.pages(&secret).remove(0);
    let envelope = &page["pushes"][0];
    assert_eq!(
        [&envelope["topic"], &envelope["payload"], &envelope["collapse_key"]],
        ["news", "aGVsbG8=", "score"]
    );
    assert_eq!(envelope["expires"].as_u64().unwrap() - envelope["time"].as_u64().unwrap(), 3_600_000);
    for node in [CONTROL, EDGE] {
        let page = exchange(connect(site.nodes.ws(node)), &request("GET /inbox", &secret, "", "")).ok();
        assert_eq!(ids(&page), [push]);
    }
    assert!(site.owed(&other).is_empty());
    assert_eq!(site.report(&other, "delivered", &[push, 0, 999, 1 << 62]), 0);
    assert_eq!(site.nodes.count(push, "pending"), 1);
    for what in ["delivered", "displayed", "opened", "delivered"] {
        assert_eq!(site.report(&secret, what, &[push]), 1);
        assert_eq!(site.nodes.count(push, what), 1, "{what}");
    }
    assert_eq!(site.pages(&secret), [json!({ "pushes": [], "recalled": [] })]);
    let series = r#"carillon_edge_inbox_requests_total{route="report",status="200"}"#;
    assert_eq!(Runtime::new().unwrap().block_on(site.nodes.steady().nodes[1].metric(series)).unwrap(), 5.0);
}

#[test]
fn pages_start_with_urgent_pushes_and_are_bounded_by_count_and_size() {
    let site = Site::start();
    let (_, secret) = site.enrol("phone");
    let line =
        |payload: &str| format!("{}\n", json!({ "to": TO_PHONE, "topic": "news", "payload": payload }));
    let large = "x".repeat(1_000_000);
    let mut pushes = [line("small").repeat(70), line(&large), line("last")]
        .map(|lines| site.nodes.push_all(&lines))
        .concat();
    pushes.sort_unstable();
    pushes.insert(0, site.push(TO_PHONE, &["--urgent"]));
    let pages = site.pages(&secret);
    assert_eq!(pages.iter().map(|page| ids(page).len()).collect::<Vec<_>>(), [50, 21, 1, 1]);
    assert_eq!(pages.iter().flat_map(ids).collect::<Vec<_>>(), pushes);
    assert!(pages[2]["pushes"][0]["payload"] == STANDARD.encode(large));
}

#[test]
fn a_paced_push_is_fetched_and_reported_by_its_own_id() {
    let site = Site::start();
    let (_, secret) = site.enrol("phone");
    let push = site.push(TO_PHONE, &["--per-second", "100"]);
    eventually("the push is released", || {
        site.call("GET /inbox", &secret, "").json["pushes"][0]["wave"].is_string()
    });
    assert_eq!(site.owed(&secret), [push]);
    site.report(&secret, "delivered", &[push]);
    assert_eq!(site.nodes.count(push, "delivered"), 1);
}

#[test]
fn a_scheduled_push_is_dated_by_its_release() {
    let site = Site::start();
    let (_, secret) = site.enrol("phone");
    let at = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(2);
    let push = site.push(TO_PHONE, &["--at", &at.to_string()]);
    let status = site.nodes.command(&["status", &push.to_string(), "--json"]);
    let time = || site.call("GET /inbox", &secret, "").json["pushes"][0]["time"].as_u64();
    eventually("the push is released", || time().is_some());
    assert!(time() > Some(answer::number(&status, "accepted_at_ms")));
}

#[test]
fn the_mqtt_connection_stays_open_and_skips_a_queued_push_that_the_inbox_has_delivered() {
    let site = Site::start();
    for qos in ["1", "2"] {
        let id = format!("phone-{qos}");
        let ((credential, secret), to) = (site.enrol(&id), format!("terminal:{id}"));
        let mut client = Client::over(Box::new(WebSocket::open(site.nodes.ws(EDGE))), V5);
        client.login(
            &Connect::new(V5, &id)
                .lasting()
                .login("default", &credential)
                .with(property::two(RECEIVE_MAXIMUM, 1)),
        );
        let pushes = [(); 2].map(|()| site.push(&to, &["--qos", qos]));
        let written = client.message();
        assert_eq!(site.owed(&secret), pushes);
        assert_eq!(site.report(&secret, "delivered", &pushes), 2);
        // The edge responds to this recall after it has handled the report's withdrawals.
        site.nodes.command(&["cancel", &site.push(&to, &[]).to_string(), "--wait"]);
        site.nodes.push(&to, &["--topic", "news", "--payload", "last"]);
        client.acknowledge(&written);
        assert_eq!(client.take().text(), "last");
        assert_eq!(pushes.map(|push| site.nodes.count(push, "delivered")), [1, 1]);
    }
}

#[test]
fn a_terminal_learns_only_of_its_own_recalls_and_a_fetched_push_never_counts_as_cancelled() {
    let site = Site::start();
    let [(_, secret), _] = ["phone", "other"].map(|id| site.enrol(id));
    let [kept, delivered, fetched] = [(); 3].map(|()| site.push(TO_PHONE, &[]));
    assert_eq!(site.owed(&secret).len(), 3);
    site.report(&secret, "delivered", &[delivered]);
    let [unseen, foreign] = [TO_PHONE, "terminal:other"].map(|to| site.push(to, &[]));
    for push in [delivered, fetched, unseen, foreign] {
        site.nodes.command(&["cancel", &push.to_string()]);
    }
    let route = format!("GET /inbox?shown={kept},{delivered},{fetched},{foreign},0,{}", 1_u64 << 62);
    let page = site.call(&route, &secret, "").ok();
    assert_eq!(page["recalled"], json!([delivered.to_string(), fetched.to_string()]));
    assert_eq!(ids(&page), [kept]);
    assert_eq!([site.nodes.count(fetched, "sent"), site.nodes.count(unseen, "cancelled")], [1, 1]);
    let explanation = site.nodes.command(&["explain", &fetched.to_string(), "phone"]);
    assert!(explanation.contains("its inbox"), "{explanation}");
    for (push, is_recalled) in [(kept.to_string(), false), (delivered.to_string(), true)] {
        for command in [&["status", &push][..], &["explain", &push, "phone"]] {
            assert_eq!(site.nodes.command(command).contains("recalled"), is_recalled, "{command:?}");
        }
    }
}

#[test]
fn only_a_credential_replaces_the_secret_and_only_the_secret_opens_the_inbox() {
    let site = Site::start();
    let (credential, first) = site.enrol("phone");
    let status = |token| site.call("GET /inbox", token, "").status;
    let apns = json!({ "apns": { "token": "ab".repeat(32), "sandbox": true } }).to_string();
    assert_eq!(site.call("PUT /inbox/address", &first, &apns).ok(), json!({}));
    assert_eq!(site.call("GET /inbox/address", &first, "").ok(), json!({ "service": "apns" }));
    let set = site.call("PUT /inbox/address", &credential, &apns).ok();
    let second = set["secret"].as_str().unwrap();
    assert_eq!([&credential, &first, second].map(status), [401, 401, 200]);
    site.call("DELETE /inbox/address", second, "").ok();
    assert_eq!(status(second), 401);
    assert_eq!(site.call("GET /inbox/address", &credential, "").ok(), json!({}));
    assert_eq!(site.call("GET /inbox/address", &site.nodes.steady().admin_token, "").status, 401);
}

#[test]
fn a_logout_a_revocation_and_a_deletion_each_void_the_secret() {
    let site = Site::start();
    for command in ["logout", "revoke", "delete"] {
        let (credential, secret) = site.enrol(command);
        site.nodes.command(&["terminal", command, command]);
        assert_eq!(site.call("GET /inbox", &secret, "").status, 401, "{command}");
        let put = |token| site.call("PUT /inbox/address", token, &address(command)).status;
        assert_eq!([&secret, &credential].map(|token| put(token)), [401, 401], "{command}");
    }
}

#[test]
fn a_logout_right_after_two_sign_ins_voids_their_credentials_and_not_the_next_one() {
    let site = Site::start();
    let sign_in = |user| {
        answer::text(&site.nodes.command(&["terminal", "sign-in", "box", "--user", user, "--json"]), "token")
    };
    let earlier = ["ann", "bob"].map(sign_in);
    site.nodes.command(&["terminal", "logout", "box"]);
    for credential in &earlier {
        assert_eq!(site.call("PUT /inbox/address", credential, &address("box")).status, 401);
    }
    let (_, secret) = site.enrol("box");
    assert!(site.owed(&secret).is_empty());
}

#[test]
fn only_a_listed_origin_reads_or_changes_anything() {
    const ALLOW: &str = "access-control-allow-origin";
    let site = Site::start();
    let (credential, secret) = site.enrol("phone");
    let (listed, other) = (LISTED, "https://other.example");
    site.nodes.command(&["wake", "set", "webpush", "--subject", "mailto:ops@example.com"]);
    let from = |origin, route, token| site.send(&request(route, token, &format!("Origin: {origin}\r\n"), ""));
    let preflight =
        site.send(&format!("OPTIONS /inbox/address HTTP/1.1\r\nHost: carillon\r\nOrigin: {listed}\r\n\r\n"));
    assert_eq!((preflight.status, preflight.header(ALLOW)), (204, Some("*")));
    let refused = from(other, "DELETE /inbox/address", &secret);
    assert_eq!((refused.status, refused.header(ALLOW)), (403, None));
    let allowed = from(listed, "GET /inbox/address", &credential);
    assert_eq!(allowed.header(ALLOW), Some(listed));
    assert_eq!(allowed.json["service"], "fcm");
    assert_eq!(allowed.json["vapid_public_key"].as_str().unwrap().len(), 87);
    let void = from(listed, "GET /inbox", "void");
    assert_eq!((void.status, void.header(ALLOW)), (401, Some("*")));
}

#[test]
fn bad_requests_are_refused_with_their_cause() {
    let site = Site::start();
    let (_, secret) = site.enrol("phone");
    for (route, body, status, cause) in [
        ("GET /inbox?cursor=x", "", 400, "cursor"),
        ("GET /inbox/other", "", 404, "/inbox:report"),
        ("POST /inbox", "", 405, "GET"),
        ("POST /inbox:report", r#"{"opened":[1]}"#, 400, "as strings"),
        ("POST /inbox:report", &" ".repeat(16 * 1024 + 1), 413, "16384"),
        ("PUT /inbox/address", r#"{"apns":{"token":"not hex"}}"#, 400, "token"),
        ("PUT /inbox/address", r#"{"webpush":{}}"#, 400, "endpoint"),
    ] {
        let response = site.call(route, &secret, body);
        assert!(
            response.status == status && response.json["error"].as_str().unwrap().contains(cause),
            "{route}: {response:?}"
        );
    }
    assert_eq!(site.send("GET /inbox HTTP/1.1\r\nHost: carillon\r\n\r\n").status, 401);
    site.call(&format!("GET /inbox?cursor={0}-{0}", 1_u64 << 62), &secret, "").ok();
}

#[test]
fn without_a_leader_the_caller_is_told_to_retry_and_its_secret_stays_valid() {
    let site = Site::start();
    let (_, secret) = site.enrol("phone");
    let push = site.push(TO_PHONE, &[]);
    let mut nodes = site.nodes.alone();
    nodes.kill(CONTROL);
    let response = site.call("GET /inbox", &secret, "");
    assert_eq!((response.status, response.header("retry-after")), (503, Some("1")));
    nodes.heal();
    eventually("the edge has a leader", || site.call("GET /inbox", &secret, "").status != 503);
    assert_eq!(site.owed(&secret), [push]);
}

#[test]
fn paused_delivery_refuses_fetches_and_accepts_reports() {
    let site = Site::start();
    let (_, secret) = site.enrol("phone");
    let [reported, owed] = [(); 2].map(|()| site.push(TO_PHONE, &[]));
    let mut nodes = site.nodes.alone();
    let backup = nodes.dir().join("backup").display().to_string();
    site.nodes.command(&["backup", "--unencrypted", "--out", &backup]);
    nodes.stop(CONTROL);
    let (runtime, node) = (Runtime::new().unwrap(), nodes.node(CONTROL));
    runtime.block_on(node.empty()).unwrap();
    runtime.block_on(node.command(&["restore", "--from", &backup, "--hold"])).unwrap();
    nodes.heal();
    let fetch = || site.call("GET /inbox", &secret, "");
    eventually("the fetch is refused", || fetch().json["error"].as_str().unwrap().contains("paused"));
    assert_eq!(site.report(&secret, "delivered", &[reported]), 1);
    site.nodes.command(&["cluster", "resume"]);
    eventually("the fetch succeeds", || fetch().json["pushes"][0]["id"] == owed.to_string().as_str());
}

#[test]
fn a_credential_gets_no_secret_until_its_app_uses_wakes() {
    let site = Site::start();
    site.nodes.command(&["app", "create", "meters"]);
    let in_app = |arguments: &[&str]| site.nodes.command(&[arguments, &["--app", "meters"]].concat());
    in_app(&["terminal", "register", "meter"]);
    let credential = answer::text(&in_app(&["terminal", "credential", "meter", "--json"]), "token");
    let put = |headers| site.send(&request("PUT /inbox/address", &credential, headers, &address("meter")));
    assert!(put("").json["error"].as_str().unwrap().contains("carillon wake set"));
    in_app(&["wake", "set", "webpush", "--subject", "mailto:ops@example.com"]);
    assert!(put("").ok()["secret"].is_string());
    assert_eq!(put(&format!("Origin: {LISTED}\r\n")).status, 403, "only another app lists it");
}

#[test]
fn the_inbox_does_not_bypass_the_rules_for_a_subscription() {
    let site = Site::start();
    let [(credential, subscriber), (_, named)] = ["subscriber", "named"].map(|id| site.enrol(id));
    let mut client = Client::over(Box::new(WebSocket::open(site.nodes.ws(EDGE))), V5);
    client.login(&Connect::new(V5, "subscriber").lasting().login("default", &credential));
    assert_eq!(client.subscribe("news", 1), 1);
    client.bye();
    site.nodes.command(&["login", "rules", "set", "allow subscribe other"]);
    let push = site.push("topic or terminal:named", &[]);
    assert_eq!(site.nodes.count(push, "audience"), 2);
    assert_eq!([site.owed(&subscriber), site.owed(&named)], [vec![], vec![push]]);
}

#[test]
fn a_fetch_drops_a_push_whose_category_the_terminal_has_left_since() {
    let site = Site::start();
    let (_, secret) = site.enrol("phone");
    // Opt-outs stop pending pushes in an app that uses quiet hours. The phone has none, so the time does not matter.
    site.nodes.command(&["terminal", "register", "radio", "--quiet-hours", "22:00-07:00"]);
    let [sale, order] = ["sales", "orders"].map(|category| site.push(TO_PHONE, &["--category", category]));
    site.nodes.command(&["opt-out", "add", "phone", "--category", "sales"]);
    assert_eq!(site.owed(&secret), [order]);
    eventually("the sale is dropped", || site.nodes.count(sale, "dropped") == 1);
    assert_eq!(site.nodes.count(order, "pending"), 1);
}

#[test]
fn a_terminal_reports_its_button_and_that_it_may_not_notify() {
    let site = Site::start();
    let (_, secret) = site.enrol("phone");
    let status = |push: u64| {
        serde_json::from_str::<Value>(&site.nodes.command(&["status", &push.to_string(), "--json"])).unwrap()
    };
    let muted = address("phone").replace(r#""token""#, r#""muted":true,"token""#);
    eventually("the edge has level 9", || {
        site.call("PUT /inbox/address", &secret, &muted).ok();
        site.nodes.command(&["terminal", "get", "phone"]).contains("without permission")
    });
    let push = site
        .nodes
        .push("address:muted", &["--title", "Ring", "--action", "later=Later", "--action", "open=Open"]);
    for button in [2, 1] {
        site.call(
            "POST /inbox:report",
            &secret,
            &json!({ "opened": [format!("{push}/{button}")] }).to_string(),
        )
        .ok();
    }
    assert_eq!(status(push)["clicked"], json!({ "later": 0, "open": 1 }));
    assert!(site.nodes.command(&["receipts", "--expand"]).contains("clicked"));
}
