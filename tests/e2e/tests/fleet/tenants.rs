//! Tests that apps on one cluster cannot read each other's data or use up each other's resources.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Stdio},
    sync::mpsc::{Receiver, channel},
    time::Duration,
};

use cluster_grpc::admin::{self, access_client::AccessClient, apps_client::AppsClient};
use tokio::task::JoinSet;
use tonic::{
    Request,
    transport::{Certificate, ClientTlsConfig, Endpoint},
};

use super::{others::serve, owners::issuer, *};

fn with_apps(apps: &[&str]) -> Site {
    let site = Site::new();
    for app in apps {
        site.text(&format!("app create {app}"));
    }
    site
}

fn endpoint(site: &Site) -> Endpoint {
    let cluster = site.nodes.steady();
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&cluster.ca));
    let url = format!("https://127.0.0.1:{}", cluster.nodes[0].ports.api);
    Endpoint::from_shared(url).unwrap().tls_config(tls).unwrap()
}

struct Token {
    id: String,
    secret: String,
}

/// An administrator's token. `line` begins with its name.
fn admin_token(site: &Site, line: &str) -> Token {
    let issued = site.json(&format!("token {line} --scope admin"));
    let [id, secret] = ["id", "token"].map(|field| issued[field].as_str().unwrap().to_owned());
    Token { id, secret }
}

impl Token {
    fn calls(&self, line: &str) -> String {
        format!("{line} --token {}", self.secret)
    }

    fn is_valid(&self, site: &Site) -> bool {
        site.nodes.run(&["token", "list", "--token", &self.secret]).status.success()
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", format!("Bearer {}", self.secret).parse().unwrap());
        request
    }

    fn lists(&self, site: &Site, after: String, limit: u32) -> admin::ListTokensResponse {
        let (endpoint, request) =
            (endpoint(site), self.request(admin::ListTokensRequest { after, limit, ..Default::default() }));
        let page = async { AccessClient::new(endpoint.connect_lazy()).list_tokens(request).await };
        Runtime::new().unwrap().block_on(page).unwrap().into_inner()
    }

    /// Issues `count` tokens for `app`, many at once.
    fn issues(&self, site: &Site, app: &str, count: usize) {
        const AT_ONCE: usize = 50;
        let message = admin::IssueTokenRequest {
            name: "child".into(),
            scopes: vec!["push".into()],
            app: app.into(),
            ttl_s: 0,
        };
        let endpoint = endpoint(site);
        Runtime::new().unwrap().block_on(async {
            let (channel, mut calls) = (endpoint.connect_lazy(), JoinSet::new());
            for _ in 0..count {
                if calls.len() == AT_ONCE {
                    calls.join_next().await.unwrap().unwrap();
                }
                let (channel, request) = (channel.clone(), self.request(message.clone()));
                calls
                    .spawn(async move { drop(AppsClient::new(channel).issue_token(request).await.unwrap()) });
            }
            calls.join_all().await;
        });
    }
}

#[test]
fn an_app_that_is_created_again_does_not_show_the_audit_records_of_the_deleted_one() {
    let site = with_apps(&["shop"]);
    let old = admin_token(&site, "old-admin --app shop");
    site.set_user("old-user", "pw", &["--app", "shop", "--token", &old.secret]);
    site.text(&old.calls("events choose --topic old-topic --app shop"));
    let before = site.text(&old.calls("audit --json"));
    assert!(["old-admin", "old-user", "events.choose"].iter().all(|part| before.contains(part)), "{before}");
    site.text("app delete shop --confirm shop");
    eventually("the name is free", || site.nodes.run(&["app", "create", "shop"]).status.success());
    let new = admin_token(&site, "new-admin --app shop");
    site.set_user("new-user", "pw", &["--app", "shop", "--token", &new.secret]);
    let after = site.text(&new.calls("audit --json"));
    assert!(!after.contains("old-") && !after.contains("app.delete"), "{after}");
    assert!(["app.create", "new-admin", "new-user"].iter().all(|part| after.contains(part)), "{after}");
    let all = site.text("audit --json");
    assert!(["old-user", "events.choose", "new-user"].iter().all(|part| all.contains(part)), "{all}");
}

#[test]
fn an_app_that_fills_its_room_for_revocations_leaves_the_others_theirs() {
    let site = with_apps(&["a", "b"]);
    let [of_a, parent, spare] =
        ["ann", "parent", "spare"].map(|name| admin_token(&site, &format!("{name} --app a")));
    let [of_b, leaked] = ["bob", "leaked"].map(|name| admin_token(&site, &format!("{name} --app b")));
    parent.issues(&site, "a", 4_999);
    assert_eq!(site.json(&of_a.calls("token revoke parent --with-issued"))["revoked"], 5_000);
    let full = site.refused(&of_a.calls("token revoke spare"));
    assert!(full.contains("room for 5000 revocations") && spare.is_valid(&site), "{full}");
    site.text(&of_b.calls("token revoke leaked"));
    site.text("token revoke spare");
    assert_eq!([&parent, &spare, &leaked].map(|token| token.is_valid(&site)), [false; 3]);
}

#[test]
fn tokens_are_listed_by_their_issuer_and_revoked_with_it() {
    let site = with_apps(&["a", "b"]);
    let [parent, other] = ["parent --app a --ttl 1h", "other --app b"].map(|line| admin_token(&site, line));
    let child = admin_token(&site, &parent.calls("child --app a --ttl 366d"));
    let grandchild = admin_token(&site, &child.calls("grandchild --app a"));
    let list = format!("token list --issued-by {} --json", parent.id);
    let listed = site.text(&list);
    assert!(listed.contains(&child.id) && !listed.contains(&grandchild.id), "{listed}");
    assert!(site.text("audit --json").contains("outlives its issuer"));

    let revoke = format!("token revoke {} --with-issued", parent.id);
    assert!(!site.text(&other.calls(&list)).contains(&child.id));
    assert!(site.refused(&other.calls(&revoke)).contains("TOKEN_NOT_FOUND"));
    assert!(site.refused(&grandchild.calls(&revoke)).contains("TOKEN_IN_USE"));
    let validity = || [&parent, &child, &grandchild, &other].map(|token| token.is_valid(&site));
    assert_eq!(validity(), [true; 4]);
    assert_eq!(site.json(&format!("token revoke {}", parent.id))["issued_still_valid"], 2);
    assert_eq!(validity(), [false, true, true, true]);
    assert_eq!(site.json(&revoke)["issued_still_valid"], 0);
    assert_eq!(validity(), [false, false, false, true]);
}

#[test]
fn the_cursor_of_an_apps_tokens_names_no_token_of_another_app() {
    let site = with_apps(&["a", "b"]);
    let [own, other] = ["own --app a", "other --app b"].map(|line| admin_token(&site, line));
    own.issues(&site, "a", 4);
    other.issues(&site, "b", 40);
    let (mut listed, mut after) = (Vec::new(), String::new());
    loop {
        let page = own.lists(&site, after, 2);
        listed.extend(page.tokens.into_iter().map(|token| token.id));
        if page.next.is_empty() {
            break;
        }
        assert_eq!(listed.last(), Some(&page.next));
        after = page.next;
    }
    assert_eq!(listed.len(), 5);
}

#[test]
fn apps_that_use_up_the_shared_bytes_of_event_filters_leave_another_its_own() {
    let site = with_apps(&["last"]);
    let choose = |app: &str, count: usize, len: usize| {
        let topics: String = (0..count).map(|n| format!(" --topic {n:0len$}")).collect();
        format!("events choose --app {app}{topics}")
    };
    // With 8 bytes for the app and 2 for each filter, each takes 64 KiB less 56 bytes.
    for app in (0..16).map(|n| format!("app-{n}")) {
        site.text(&format!("app create {app}"));
        site.text(&choose(&app, 64, 1_021));
    }
    site.text(&choose("last", 2, 1_000));
    assert!(site.refused(&choose("last", 3, 1_000)).contains("QUOTA_EXCEEDED"));
    site.text(&choose("app-0", 63, 1_021));
}

#[test]
fn an_expired_token_still_leads_to_the_tokens_that_it_issued() {
    let site = Site::new();
    let parent = admin_token(&site, "parent --all-apps");
    let mut issued = None;
    eventually("a short token issues another in time", || {
        let short = admin_token(&site, &parent.calls("short --all-apps --ttl 3s"));
        let line = ["token", "lasting", "--scope", "admin", "--all-apps", "--token", &short.secret];
        let secret = String::from_utf8(site.nodes.run(&line).stdout).unwrap().trim().to_owned();
        let is_issued = !secret.is_empty();
        issued = Some((short, Token { id: String::new(), secret }));
        is_issued
    });
    let (short, lasting) = issued.unwrap();
    eventually("the short token expires", || !short.is_valid(&site));
    assert!(lasting.is_valid(&site));
    site.text("token revoke parent --with-issued");
    assert!(!lasting.is_valid(&site));
}

/// App `a` has the first step, and a user `device`. The devices of `b` share that user name, each with its own password.
fn with_shared_user_name(devices: usize) -> Site {
    let site = with_apps(&["a", "b"]);
    site.set_user("device", "of-a", &["--app", "a"]);
    let users: Vec<_> =
        (0..devices).map(|n| format!("meter-{n}:pw-{n}")).chain(["probe:pw".into()]).collect();
    site.text(&format!("login passwd import {} --hash plain --app b", site.file("users", &users.join("\n"))));
    site.text("login add passwd --name first --app a");
    site.text("login add passwd --name second --app b --by-client-id");
    site.open(EDGE, &device("probe", "probe", "pw")).bye();
    site
}

#[test]
fn a_user_of_one_app_does_not_lock_out_the_devices_of_another() {
    let site = with_apps(&["a", "b"]);
    site.set_user("device", "of-a", &["--app", "a"]);
    site.text("login add passwd --app a");
    let (url, _) = serve(usize::MAX, &json!({ "result": "allow" }));
    site.text(&format!("login add hook {url} --app b --within 4s"));
    site.open(EDGE, &device("probe", "probe", "pw")).bye();
    let codes: Vec<_> =
        (0..20).map(|n| site.answer(&device(&format!("meter-{n}"), "device", &format!("pw-{n}")))).collect();
    assert_eq!(codes, [0; 20]);
}

#[test]
fn a_login_that_another_app_admits_is_still_a_guess_at_the_first_app() {
    let site = with_shared_user_name(100);
    let is_slowed = |n| {
        assert_eq!(site.answer(&device(&format!("meter-{n}"), "device", &format!("pw-{n}"))), 0);
        site.answer(&device(&format!("new-{n}"), "device", "of-a")) == BUSY
    };
    assert!((0..100).any(is_slowed));
}

/// A running `carillon trace terminal`.
struct Trace {
    child: Child,
    lines: Receiver<String>,
}

impl Trace {
    /// With a token that is limited to `app`. Returns once the edge is followed.
    fn start(site: &Site, app: &str, terminal: &str) -> Self {
        let token = admin_token(site, &format!("tracer --app {app}"));
        let mut child = Command::new(find_binary().unwrap())
            .args(["trace", "terminal", terminal, "--json", "--app", app, "--token", &token.secret])
            .env("CARILLON_API", format!("127.0.0.1:{}", site.nodes.steady().nodes[0].ports.api))
            .env("CARILLON_CA", site.dir.join("certs/ca.pem"))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (output, (sender, lines)) = (child.stdout.take().unwrap(), channel());
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        let trace = Self { child, lines };
        trace.until("following");
        trace
    }

    /// The edge's events up to the next one of this kind, as `kind: detail`.
    fn until(&self, last: &str) -> Vec<String> {
        let mut events = Vec::new();
        loop {
            let line = self.lines.recv_timeout(Duration::from_secs(30));
            let event: Value =
                serde_json::from_str(&line.unwrap_or_else(|_| panic!("no {last}: {events:?}"))).unwrap();
            if event["node"] == EDGE {
                events.push(format!(
                    "{}: {}",
                    event["kind"].as_str().unwrap(),
                    event["detail"].as_str().unwrap()
                ));
                if event["kind"] == last {
                    return events;
                }
            }
        }
    }

    /// Checks the next events: each has this kind, and this in its detail.
    fn shows(&self, wanted: &[(&str, &str)]) {
        let events = self.until(wanted.last().unwrap().0);
        let fits =
            |(event, (kind, part)): (&String, &(&str, &str))| event.starts_with(kind) && event.contains(part);
        assert!(events.len() == wanted.len() && events.iter().zip(wanted).all(fits), "{events:#?}");
    }

    /// Checks that nothing more was shown, by connecting as the app's own terminal of that id.
    fn shows_no_more(&self, site: &Site, app: &str, terminal: &str) {
        let credential = site.json(&format!("terminal credential {terminal} --app {app}"));
        let _own =
            site.open(EDGE, &device(terminal, app, credential["token"].as_str().unwrap()).keep_alive(77));
        self.shows(&[("connect", "keep alive 77 s"), ("bound", "")]);
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

#[test]
fn apps_that_use_up_the_shared_traces_leave_another_its_own() {
    let site = with_apps(&["a", "b", "c", "d", "last"]);
    let start = |app| Trace::start(&site, app, "tv");
    let _shared: Vec<_> = ["a", "b", "c", "d"].into_iter().flat_map(|app| [app; 8]).map(start).collect();
    let _own = ["last"; 2].map(start);
    assert!(site.refused("trace terminal tv --for 1ms --app last").contains("TOO_MANY_TRACES"));
}

#[test]
fn a_device_with_a_token_is_traced_only_in_the_app_that_its_token_names() {
    let site = with_apps(&["meters"]);
    let _of_default = issuer(&site, "--name first");
    let sign = issuer(&site, "--name second --app-claim tenant");
    let token = |id: &str, exp: u64| sign(json!({ "sub": id, "tenant": "meters", "exp": exp }));
    let valid = |id| token(id, 4_000_000_000);
    site.open(EDGE, &device("probe", "", &valid("probe"))).bye();
    let [own, other] = ["meters", "default"].map(|app| Trace::start(&site, app, "meter-1"));

    assert_eq!(site.answer(&device("meter-1", "", &format!("{}x", valid("meter-1")))), BAD_PASSWORD);
    assert_eq!(site.answer(&device("meter-1", "", &token("meter-1", 1))), NOT_AUTHORIZED);
    own.shows(&[("connect", "from 127.0.0.1"), ("refused", "step second: the client's login expired")]);
    for client_id in ["meter-1", "random"] {
        site.open(EDGE, &device(client_id, "", &valid("meter-1"))).bye();
        own.shows(&[("connect", "from 127.0.0.1"), ("bound", "")]);
        own.until("closed");
    }
    other.shows_no_more(&site, "default", "meter-1");
}

#[test]
fn a_trace_shows_a_wrong_password_only_with_the_reason_of_its_own_app() {
    let site = with_shared_user_name(2);
    let [of_a, of_b] = ["a", "b"].map(|app| Trace::start(&site, app, "meter-1"));
    assert_eq!(site.answer(&device("meter-1", "a", "wrong")), BAD_PASSWORD);
    of_b.shows(&[("connect", "from 127.0.0.1"), ("refused", "step second: the password is wrong")]);
    // Both apps refuse this one, so neither learns its address.
    assert_eq!(site.answer(&device("meter-1", "device", "wrong")), BAD_PASSWORD);
    of_a.shows(&[("refused", "step first: the password is wrong")]);
    of_b.shows(&[("refused", "step second: the password is wrong")]);
    let _meter = site.open(EDGE, &device("meter-1", "device", "pw-1"));
    of_b.shows(&[("connect", "from 127.0.0.1"), ("bound", "")]);
    of_a.shows_no_more(&site, "a", "meter-1");
}

#[test]
fn a_device_does_not_move_to_a_later_app_while_its_own_cannot_decide() {
    let site = with_apps(&["own", "later"]);
    let (url, serving) = serve(1, &json!({ "result": "allow" }));
    site.text(&format!("login add hook {url} --app own --register"));
    site.open(EDGE, &device("tv", "ann", "old")).bye();
    serving.join().unwrap();
    site.set_user("ann", "pw", &["--app", "later"]);
    site.text("login add passwd --app later");
    site.open(EDGE, &device("stranger", "ann", "pw")).bye();
    assert_eq!(site.answer(&device("tv", "ann", "pw")), BUSY);
    site.text("terminal register tv --app later");
    assert_eq!(site.answer(&device("tv", "ann", "pw")), 0);
}

#[test]
fn neither_does_one_whose_terminal_is_its_user_name_and_login_test_says_so() {
    for options in ["--terminal mqtt:user", "--terminal name --require name={mqtt:user}"] {
        let site = with_apps(&["own", "later"]);
        let (url, serving) = serve(1, &json!({ "result": "allow", "client_attrs": { "name": "ann" } }));
        site.text(&format!("login add hook {url} --app own --register {options}"));
        site.open(EDGE, &device("first", "ann", "old")).bye();
        serving.join().unwrap();
        ["ann", "bob"].iter().for_each(|user| site.set_user(user, "pw", &["--app", "later"]));
        site.text("login add passwd --app later");
        site.open(EDGE, &device("stranger", "bob", "pw")).bye();
        assert_eq!(site.answer(&device("second", "ann", "pw")), BUSY);
        let refusal = site.refused("login test --client-id second --user ann --password pw");
        assert!(refusal.contains("an earlier step knows the terminal"), "{refusal}");
    }
}
