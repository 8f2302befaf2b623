//! The inbox, as a terminal uses it over HTTP and HTTPS. No test sends a wake.

use std::net::SocketAddr;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use harness::{
    V5, answer,
    build::Connect,
    client::Client,
    cluster::Ports,
    eventually,
    http::{Request, Response},
    property,
    site::Site,
    websocket::WebSocket,
};
use serde_json::{Value, json};

const CONTROL: u64 = 1;
const EDGE: u64 = 2;
const RECEIVE_MAXIMUM: u32 = 0x21;
const LISTED: &str = "https://shop.example";
const TO_PHONE: &str = "terminal:phone";

/// A node with both roles, and an edge that also listens with TLS.
struct Inbox {
    site: Site,
    wss: SocketAddr,
}

impl Inbox {
    fn start() -> Self {
        let mut site = Site::with(1, 1).websocket().prepare();
        let wss = SocketAddr::from(([127, 0, 0, 1], Ports::allocate().unwrap().ws));
        let [cert, key] = ["node.pem", "node.key"].map(|name| site.node(EDGE).certs().join(name));
        site.configure(
            EDGE,
            "mqtt",
            &format!("wss_address = \"{wss}\"\ntls_cert = {cert:?}\ntls_key = {key:?}"),
        );
        site.begin();
        let inbox = Self { site, wss };
        eventually("the edge knows the level", || inbox.call("GET /inbox", "none", "").status() == 401);
        inbox.site.ok(&["wake", "origins", LISTED]);
        inbox
    }

    /// Registers a terminal and its address, and returns its credential and its inbox secret.
    fn enrol(&self, id: &str) -> (String, String) {
        self.site.ok(&["terminal", "register", id]);
        let credential = self.site.credential(id);
        let set = self.call("PUT /inbox/address", &credential, &address(id)).expect_ok();
        (credential, set["secret"].as_str().unwrap().to_owned())
    }

    fn push(&self, to: &str, options: &[&str]) -> u64 {
        self.site.push(to, &[&["--topic", "news", "--payload", "hello"], options].concat())
    }

    fn call(&self, route: &str, token: &str, body: &str) -> Response {
        self.send(Request::new(route).with_token(token).with_body(body))
    }

    fn send(&self, request: Request) -> Response {
        request.send_blocking(self.wss, Some(&self.site.cluster.ca)).unwrap()
    }

    fn pages(&self, secret: &str) -> Vec<Value> {
        let get = |query: &str| self.call(&format!("GET /inbox{query}"), secret, "").expect_ok();
        std::iter::successors(Some(get("")), |page| Some(get(&format!("?cursor={}", page["next"].as_str()?))))
            .collect()
    }

    fn owed(&self, secret: &str) -> Vec<u64> {
        self.pages(secret).iter().flat_map(ids).collect()
    }

    fn report(&self, secret: &str, what: &str, pushes: &[u64]) -> Value {
        let body = json!({ what: pushes.iter().map(u64::to_string).collect::<Value>() });
        self.call("POST /inbox:report", secret, &body.to_string()).expect_ok()["known"].take()
    }
}

fn address(device: &str) -> String {
    json!({ "fcm": { "token": format!("{device}:{}", "a".repeat(140)) } }).to_string()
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
    let inbox = Inbox::start();
    let [(_, secret), (_, other)] = ["phone", "other"].map(|id| inbox.enrol(id));
    let push = inbox.push(TO_PHONE, &["--collapse-key", "score", "--ttl", "1h"]);
    let page = inbox.pages(&secret).remove(0);
    let envelope = &page["pushes"][0];
    assert_eq!(
        [&envelope["topic"], &envelope["payload"], &envelope["collapse_key"]],
        ["news", "aGVsbG8=", "score"]
    );
    assert_eq!(envelope["expires"].as_u64().unwrap() - envelope["time"].as_u64().unwrap(), 3_600_000);
    for node in [CONTROL, EDGE] {
        let page = Request::new("GET /inbox")
            .with_token(&secret)
            .send_blocking(inbox.site.ws(node), None)
            .unwrap()
            .expect_ok();
        assert_eq!(ids(&page), [push]);
    }
    assert!(inbox.owed(&other).is_empty());
    assert_eq!(inbox.report(&other, "delivered", &[push, 0, 999, 1 << 62]), 0);
    assert_eq!(inbox.site.count(push, "pending"), 1);
    for what in ["delivered", "displayed", "opened", "delivered"] {
        assert_eq!(inbox.report(&secret, what, &[push]), 1);
        assert_eq!(inbox.site.count(push, what), 1, "{what}");
    }
    assert_eq!(inbox.pages(&secret), [json!({ "pushes": [], "recalled": [] })]);
    let series = r#"carillon_edge_inbox_requests_total{route="report",status="200"}"#;
    assert_eq!(inbox.site.metric(EDGE, series), Some(5.0));
}

#[test]
fn pages_start_with_urgent_pushes_and_are_bounded_by_count_and_size() {
    let inbox = Inbox::start();
    let (_, secret) = inbox.enrol("phone");
    let line =
        |payload: &str| format!("{}\n", json!({ "to": TO_PHONE, "topic": "news", "payload": payload }));
    let large = "x".repeat(1_000_000);
    let mut pushes = [line("small").repeat(70), line(&large), line("last")]
        .map(|lines| inbox.site.push_all(&lines))
        .concat();
    pushes.sort_unstable();
    pushes.insert(0, inbox.push(TO_PHONE, &["--urgent"]));
    let pages = inbox.pages(&secret);
    assert_eq!(pages.iter().map(|page| ids(page).len()).collect::<Vec<_>>(), [50, 21, 1, 1]);
    assert_eq!(pages.iter().flat_map(ids).collect::<Vec<_>>(), pushes);
    assert!(pages[2]["pushes"][0]["payload"] == STANDARD.encode(large));
}

#[test]
fn a_paced_push_is_fetched_and_reported_by_its_own_id() {
    let inbox = Inbox::start();
    let (_, secret) = inbox.enrol("phone");
    let push = inbox.push(TO_PHONE, &["--per-second", "100"]);
    eventually("the push is released", || {
        inbox.call("GET /inbox", &secret, "").json()["pushes"][0]["wave"].is_string()
    });
    assert_eq!(inbox.owed(&secret), [push]);
    inbox.report(&secret, "delivered", &[push]);
    assert_eq!(inbox.site.count(push, "delivered"), 1);
}

#[test]
fn a_scheduled_push_is_dated_by_its_release() {
    let inbox = Inbox::start();
    let (_, secret) = inbox.enrol("phone");
    let at = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(2);
    let push = inbox.push(TO_PHONE, &["--at", &at.to_string()]);
    let status = inbox.site.ok(&["status", &push.to_string(), "--json"]);
    let time = || inbox.call("GET /inbox", &secret, "").json()["pushes"][0]["time"].as_u64();
    eventually("the push is released", || time().is_some());
    assert!(time() > Some(answer::number(&status, "accepted_at_ms")));
}

#[test]
fn the_mqtt_connection_stays_open_and_skips_a_queued_push_that_the_inbox_has_delivered() {
    let inbox = Inbox::start();
    for qos in ["1", "2"] {
        let id = format!("phone-{qos}");
        let ((credential, secret), to) = (inbox.enrol(&id), format!("terminal:{id}"));
        let mut client = Client::over(Box::new(WebSocket::open(inbox.site.ws(EDGE))), V5);
        client.login(
            &Connect::new(V5, &id)
                .lasting()
                .login("default", &credential)
                .with(property::two(RECEIVE_MAXIMUM, 1)),
        );
        let pushes = [(); 2].map(|()| inbox.push(&to, &["--qos", qos]));
        let written = client.message();
        assert_eq!(inbox.owed(&secret), pushes);
        assert_eq!(inbox.report(&secret, "delivered", &pushes), 2);
        // The edge responds to this recall after it has handled the report's withdrawals.
        inbox.site.ok(&["cancel", &inbox.push(&to, &[]).to_string(), "--wait"]);
        inbox.site.push(&to, &["--topic", "news", "--payload", "last"]);
        client.acknowledge(&written);
        assert_eq!(client.take().text(), "last");
        assert_eq!(pushes.map(|push| inbox.site.count(push, "delivered")), [1, 1]);
    }
}

#[test]
fn a_terminal_learns_only_of_its_own_recalls_and_a_fetched_push_never_counts_as_cancelled() {
    let inbox = Inbox::start();
    let [(_, secret), _] = ["phone", "other"].map(|id| inbox.enrol(id));
    let [kept, delivered, fetched] = [(); 3].map(|()| inbox.push(TO_PHONE, &[]));
    assert_eq!(inbox.owed(&secret).len(), 3);
    inbox.report(&secret, "delivered", &[delivered]);
    let [unseen, foreign] = [TO_PHONE, "terminal:other"].map(|to| inbox.push(to, &[]));
    for push in [delivered, fetched, unseen, foreign] {
        inbox.site.ok(&["cancel", &push.to_string()]);
    }
    let route = format!("GET /inbox?shown={kept},{delivered},{fetched},{foreign},0,{}", 1_u64 << 62);
    let page = inbox.call(&route, &secret, "").expect_ok();
    assert_eq!(page["recalled"], json!([delivered.to_string(), fetched.to_string()]));
    assert_eq!(ids(&page), [kept]);
    assert_eq!([inbox.site.count(fetched, "sent"), inbox.site.count(unseen, "cancelled")], [1, 1]);
    let explanation = inbox.site.ok(&["explain", &fetched.to_string(), "phone"]);
    assert!(explanation.contains("its inbox"), "{explanation}");
    for (push, is_recalled) in [(kept.to_string(), false), (delivered.to_string(), true)] {
        for command in [&["status", &push][..], &["explain", &push, "phone"]] {
            assert_eq!(inbox.site.ok(command).contains("recalled"), is_recalled, "{command:?}");
        }
    }
}

#[test]
fn only_a_credential_replaces_the_secret_and_only_the_secret_opens_the_inbox() {
    let inbox = Inbox::start();
    let (credential, first) = inbox.enrol("phone");
    let status = |token| inbox.call("GET /inbox", token, "").status();
    let apns = json!({ "apns": { "token": "ab".repeat(32), "sandbox": true } }).to_string();
    assert_eq!(inbox.call("PUT /inbox/address", &first, &apns).expect_ok(), json!({}));
    assert_eq!(inbox.call("GET /inbox/address", &first, "").expect_ok(), json!({ "service": "apns" }));
    let set = inbox.call("PUT /inbox/address", &credential, &apns).expect_ok();
    let second = set["secret"].as_str().unwrap();
    assert_eq!([&credential, &first, second].map(status), [401, 401, 200]);
    inbox.call("DELETE /inbox/address", second, "").expect_ok();
    assert_eq!(status(second), 401);
    assert_eq!(inbox.call("GET /inbox/address", &credential, "").expect_ok(), json!({}));
    assert_eq!(inbox.call("GET /inbox/address", inbox.site.token(), "").status(), 401);
}

#[test]
fn a_logout_a_revocation_and_a_deletion_each_void_the_secret() {
    let inbox = Inbox::start();
    for command in ["logout", "revoke", "delete"] {
        let (credential, secret) = inbox.enrol(command);
        inbox.site.ok(&["terminal", command, command]);
        assert_eq!(inbox.call("GET /inbox", &secret, "").status(), 401, "{command}");
        let put = |token| inbox.call("PUT /inbox/address", token, &address(command)).status();
        assert_eq!([&secret, &credential].map(|token| put(token)), [401, 401], "{command}");
    }
}

#[test]
fn a_logout_right_after_two_sign_ins_voids_their_credentials_and_not_the_next_one() {
    let inbox = Inbox::start();
    let sign_in = |user| inbox.site.issue(&["terminal", "sign-in", "box", "--user", user]);
    let earlier = ["ann", "bob"].map(sign_in);
    inbox.site.ok("terminal logout box");
    for credential in &earlier {
        assert_eq!(inbox.call("PUT /inbox/address", credential, &address("box")).status(), 401);
    }
    let (_, secret) = inbox.enrol("box");
    assert!(inbox.owed(&secret).is_empty());
}

#[test]
fn only_a_listed_origin_reads_or_changes_anything() {
    const ALLOW: &str = "access-control-allow-origin";
    let inbox = Inbox::start();
    let (credential, secret) = inbox.enrol("phone");
    let (listed, other) = (LISTED, "https://other.example");
    inbox.site.ok("wake set webpush --subject mailto:ops@example.com");
    let from = |origin, route, token| {
        inbox.send(Request::new(route).with_token(token).with_header("origin", origin))
    };
    let preflight = inbox.send(Request::new("OPTIONS /inbox/address").with_header("origin", listed));
    assert_eq!((preflight.status(), preflight.header(ALLOW)), (204, Some("*")));
    let refused = from(other, "DELETE /inbox/address", &secret);
    assert_eq!((refused.status(), refused.header(ALLOW)), (403, None));
    let allowed = from(listed, "GET /inbox/address", &credential);
    assert_eq!(allowed.header(ALLOW), Some(listed));
    assert_eq!(allowed.json()["service"], "fcm");
    assert_eq!(allowed.json()["vapid_public_key"].as_str().unwrap().len(), 87);
    let void = from(listed, "GET /inbox", "void");
    assert_eq!((void.status(), void.header(ALLOW)), (401, Some("*")));
}

#[test]
fn bad_requests_are_refused_with_their_cause() {
    let inbox = Inbox::start();
    let (_, secret) = inbox.enrol("phone");
    for (route, body, status, cause) in [
        ("GET /inbox?cursor=x", "", 400, "cursor"),
        ("GET /inbox/other", "", 404, "/inbox:report"),
        ("POST /inbox", "", 405, "GET"),
        ("POST /inbox:report", r#"{"opened":[1]}"#, 400, "as strings"),
        ("POST /inbox:report", &" ".repeat(16 * 1024 + 1), 413, "16384"),
        ("PUT /inbox/address", r#"{"apns":{"token":"not hex"}}"#, 400, "token"),
        ("PUT /inbox/address", r#"{"webpush":{}}"#, 400, "endpoint"),
    ] {
        let response = inbox.call(route, &secret, body);
        assert!(
            response.status() == status && response.json()["error"].as_str().unwrap().contains(cause),
            "{route}: {response:?}"
        );
    }
    assert_eq!(inbox.send(Request::new("GET /inbox")).status(), 401);
    inbox.call(&format!("GET /inbox?cursor={0}-{0}", 1_u64 << 62), &secret, "").expect_ok();
}

#[test]
fn without_a_leader_the_caller_is_told_to_retry_and_its_secret_stays_valid() {
    let mut inbox = Inbox::start();
    let (_, secret) = inbox.enrol("phone");
    let push = inbox.push(TO_PHONE, &[]);

    inbox.site.kill(CONTROL);
    let response = inbox.call("GET /inbox", &secret, "");
    assert_eq!((response.status(), response.header("retry-after")), (503, Some("1")));
    inbox.site.heal();
    eventually("the edge has a leader", || inbox.call("GET /inbox", &secret, "").status() != 503);
    assert_eq!(inbox.owed(&secret), [push]);
}

#[test]
fn paused_delivery_refuses_fetches_and_accepts_reports() {
    let mut inbox = Inbox::start();
    let (_, secret) = inbox.enrol("phone");
    let [reported, owed] = [(); 2].map(|()| inbox.push(TO_PHONE, &[]));
    inbox.site.ok("backup --unencrypted --out backup");
    inbox.site.stop(CONTROL);
    inbox.site.empty(CONTROL);
    inbox.site.ok("restore --from backup --hold --config node-1/carillon.toml");
    inbox.site.heal();
    let fetch = || inbox.call("GET /inbox", &secret, "");
    eventually("the fetch is refused", || fetch().json()["error"].as_str().unwrap().contains("paused"));
    assert_eq!(inbox.report(&secret, "delivered", &[reported]), 1);
    inbox.site.ok("cluster resume");
    eventually("the fetch succeeds", || fetch().json()["pushes"][0]["id"] == owed.to_string().as_str());
}

#[test]
fn a_credential_gets_no_secret_until_its_app_uses_wakes() {
    let inbox = Inbox::start();
    inbox.site.ok("app create meters");
    let in_app = |arguments: &[&str]| inbox.site.ok(&[arguments, &["--app", "meters"]].concat());
    in_app(&["terminal", "register", "meter"]);
    let credential = answer::text(&in_app(&["terminal", "credential", "meter", "--json"]), "token");
    let request = Request::new("PUT /inbox/address").with_token(&credential).with_body(address("meter"));
    let put = || inbox.send(request.clone());
    assert!(put().json()["error"].as_str().unwrap().contains("carillon wake set"));
    in_app(&["wake", "set", "webpush", "--subject", "mailto:ops@example.com"]);
    assert!(put().expect_ok()["secret"].is_string());
    assert_eq!(inbox.send(request.with_header("origin", LISTED)).status(), 403, "only another app lists it");
}

#[test]
fn the_inbox_does_not_bypass_the_rules_for_a_subscription() {
    let inbox = Inbox::start();
    let [(credential, subscriber), (_, named)] = ["subscriber", "named"].map(|id| inbox.enrol(id));
    let mut client = Client::over(Box::new(WebSocket::open(inbox.site.ws(EDGE))), V5);
    client.login(&Connect::new(V5, "subscriber").lasting().login("default", &credential));
    assert_eq!(client.subscribe("news", 1), 1);
    client.bye();
    inbox.site.ok(&["login", "rules", "set", "allow subscribe other"]);
    let push = inbox.push("topic or terminal:named", &[]);
    assert_eq!(inbox.site.count(push, "audience"), 2);
    assert_eq!([inbox.owed(&subscriber), inbox.owed(&named)], [vec![], vec![push]]);
}

#[test]
fn a_fetch_drops_a_push_whose_category_the_terminal_has_left_since() {
    let inbox = Inbox::start();
    let (_, secret) = inbox.enrol("phone");
    // Opt-outs stop pending pushes in an app that uses quiet hours. The phone has none, so the time does not matter.
    inbox.site.ok("terminal register radio --quiet-hours 22:00-07:00");
    let [sale, order] = ["sales", "orders"].map(|category| inbox.push(TO_PHONE, &["--category", category]));
    inbox.site.ok("opt-out add phone --category sales");
    assert_eq!(inbox.owed(&secret), [order]);
    eventually("the sale is dropped", || inbox.site.count(sale, "dropped") == 1);
    assert_eq!(inbox.site.count(order, "pending"), 1);
}

#[test]
fn a_terminal_reports_its_button_and_that_it_may_not_notify() {
    let inbox = Inbox::start();
    let (_, secret) = inbox.enrol("phone");
    let status = |push: u64| inbox.site.json(&format!("status {push}"));
    let muted = address("phone").replace(r#""token""#, r#""muted":true,"token""#);
    eventually("the edge has level 9", || {
        inbox.call("PUT /inbox/address", &secret, &muted).expect_ok();
        inbox.site.ok("terminal get phone").contains("without permission")
    });
    let push = inbox
        .site
        .push("address:muted", &["--title", "Ring", "--action", "later=Later", "--action", "open=Open"]);
    for button in [2, 1] {
        inbox
            .call(
                "POST /inbox:report",
                &secret,
                &json!({ "opened": [format!("{push}/{button}")] }).to_string(),
            )
            .expect_ok();
    }
    assert_eq!(status(push)["clicked"], json!({ "later": 0, "open": 1 }));
    assert!(inbox.site.ok("receipts --expand").contains("clicked"));
}
