//! Tests that apps on one cluster cannot read each other's data or use up each other's resources.

use std::{sync::mpsc::Receiver, time::Duration};

use cluster_grpc::admin::{self, access_client::AccessClient, apps_client::AppsClient};
use harness::{process::Process, site::block_on, wait_for};
use tokio::task::JoinSet;
use tonic::Request;

use super::{
    others::{serve, stop_after_call},
    owners::issuer,
    *,
};

fn with_apps(apps: &[&str]) -> Site {
    let site = fleet();
    for app in apps {
        site.ok(&format!("app create {app}"));
    }
    site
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
        site.succeeds(&["token", "list", "--token", &self.secret])
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", format!("Bearer {}", self.secret).parse().unwrap());
        request
    }

    fn lists(&self, site: &Site, after: String, limit: u32) -> admin::ListTokensResponse {
        let (endpoint, request) = (
            site.endpoint(CONTROL),
            self.request(admin::ListTokensRequest { after, limit, ..Default::default() }),
        );
        let page = async { AccessClient::new(endpoint.connect_lazy()).list_tokens(request).await };
        block_on(page).unwrap().into_inner()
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
        let endpoint = site.endpoint(CONTROL);
        block_on(async {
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
    set_user(&site, "old-user", "pw", &["--app", "shop", "--token", &old.secret]);
    site.ok(&old.calls("events choose --topic old-topic --app shop"));
    let before = site.ok(&old.calls("audit --json"));
    assert!(["old-admin", "old-user", "events.choose"].iter().all(|part| before.contains(part)), "{before}");
    site.ok("app delete shop --confirm shop");
    eventually("the name is free", || site.succeeds("app create shop"));
    let new = admin_token(&site, "new-admin --app shop");
    set_user(&site, "new-user", "pw", &["--app", "shop", "--token", &new.secret]);
    let after = site.ok(&new.calls("audit --json"));
    assert!(!after.contains("old-") && !after.contains("app.delete"), "{after}");
    assert!(["app.create", "new-admin", "new-user"].iter().all(|part| after.contains(part)), "{after}");
    let all = site.ok("audit --json");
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
    let full = site.fails(&of_a.calls("token revoke spare"));
    assert!(full.contains("room for 5000 revocations") && spare.is_valid(&site), "{full}");
    site.ok(&of_b.calls("token revoke leaked"));
    site.ok("token revoke spare");
    assert_eq!([&parent, &spare, &leaked].map(|token| token.is_valid(&site)), [false; 3]);
}

#[test]
fn tokens_are_listed_by_their_issuer_and_revoked_with_it() {
    let site = with_apps(&["a", "b"]);
    let [parent, other] = ["parent --app a --ttl 1h", "other --app b"].map(|line| admin_token(&site, line));
    let child = admin_token(&site, &parent.calls("child --app a --ttl 366d"));
    let grandchild = admin_token(&site, &child.calls("grandchild --app a"));
    let list = format!("token list --issued-by {} --json", parent.id);
    let listed = site.ok(&list);
    assert!(listed.contains(&child.id) && !listed.contains(&grandchild.id), "{listed}");
    let counted = format!("token list --issued-by {}", parent.id);
    assert_eq!(site.json(&counted)["issued_still_valid"], 2);
    assert_eq!(site.json(&other.calls(&counted))["issued_still_valid"], 0);
    assert!(site.ok("audit --json").contains("outlives its issuer"));
    assert!(site.fails("token list --issued-by parent").contains("--issued-by takes a token's id"));

    let revoke = format!("token revoke {} --with-issued", parent.id);
    assert!(!site.ok(&other.calls(&list)).contains(&child.id));
    site.refuses(&other.calls(&revoke), "TOKEN_NOT_FOUND");
    site.refuses(&grandchild.calls(&revoke), "TOKEN_IN_USE");
    let validity = || [&parent, &child, &grandchild, &other].map(|token| token.is_valid(&site));
    assert_eq!(validity(), [true; 4]);
    assert_eq!(site.json(&format!("token revoke {}", parent.id))["issued_still_valid"], 2);
    assert_eq!(validity(), [false, true, true, true]);
    let revoked = site.json(&revoke);
    assert_eq!(revoked["issued_still_valid"], 0);
    let shown = revoked["tokens"].as_array().expect("tokens");
    assert!(shown.len() == 3 && shown.iter().all(|token| token["last_used"] != 0), "{revoked}");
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
        site.ok(&format!("app create {app}"));
        site.ok(&choose(&app, 64, 1_021));
    }
    site.ok(&choose("last", 2, 1_000));
    site.refuses(&choose("last", 3, 1_000), "QUOTA_EXCEEDED");
    site.ok(&choose("app-0", 63, 1_021));
}

#[test]
fn an_expired_token_still_leads_to_the_tokens_that_it_issued() {
    let site = fleet();
    let parent = admin_token(&site, "parent --all-apps");
    let (short, lasting) = wait_for("a short token issues another in time", || {
        let short = admin_token(&site, &parent.calls("short --all-apps --ttl 3s"));
        let line = ["token", "lasting", "--scope", "admin", "--all-apps", "--token", &short.secret];
        let secret = String::from_utf8(site.run(&line).stdout).unwrap().trim().to_owned();
        (!secret.is_empty()).then_some((short, Token { id: String::new(), secret }))
    });
    eventually("the short token expires", || !short.is_valid(&site));
    assert!(lasting.is_valid(&site));
    site.ok("token revoke parent --with-issued");
    assert!(!lasting.is_valid(&site));
}

/// App `a` has the first step, and a user `device`. The devices of `b` share that user name, each with its own password.
fn with_shared_user_name(devices: usize) -> Site {
    let site = with_apps(&["a", "b"]);
    set_user(&site, "device", "of-a", &["--app", "a"]);
    let users: Vec<_> =
        (0..devices).map(|n| format!("meter-{n}:pw-{n}")).chain(["probe:pw".into()]).collect();
    site.ok(&format!("login passwd import {} --hash plain --app b", site.file("users", &users.join("\n"))));
    site.ok("login add passwd --name first --app a");
    site.ok("login add passwd --name second --app b --by-client-id");
    site.open(EDGE, &device("probe", "probe", "pw")).bye();
    site
}

#[test]
fn a_user_of_one_app_does_not_lock_out_the_devices_of_another() {
    let site = with_apps(&["a", "b"]);
    set_user(&site, "device", "of-a", &["--app", "a"]);
    site.ok("login add passwd --app a");
    let server = serve(&json!({ "result": "allow" }));
    let url = server.url();
    site.ok(&format!("login add hook {url} --app b --within 4s"));
    site.open(EDGE, &device("probe", "probe", "pw")).bye();
    let codes: Vec<_> = (0..20)
        .map(|n| site.connack(EDGE, &device(&format!("meter-{n}"), "device", &format!("pw-{n}"))))
        .collect();
    assert_eq!(codes, [0; 20]);
}

#[test]
fn a_login_that_another_app_admits_is_still_a_guess_at_the_first_app() {
    let site = with_shared_user_name(100);
    let is_slowed = |n| {
        assert_eq!(site.connack(EDGE, &device(&format!("meter-{n}"), "device", &format!("pw-{n}"))), 0);
        site.connack(EDGE, &device(&format!("new-{n}"), "device", "of-a")) == BUSY
    };
    assert!((0..100).any(is_slowed));
}

/// A running `carillon trace terminal`.
struct Trace {
    _process: Process,
    lines: Receiver<String>,
}

impl Trace {
    /// With a token that is limited to `app`. Returns once the edge is followed.
    fn start(site: &Site, app: &str, terminal: &str) -> Self {
        let token = admin_token(site, &format!("tracer --app {app}"));
        let line = token.calls(&format!("trace terminal {terminal} --json --app {app}"));
        let (_process, lines) = Process::with_lines(&mut site.at(CONTROL).command(&line));
        let trace = Self { _process, lines };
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

#[test]
fn apps_that_use_up_the_shared_traces_leave_another_its_own() {
    let site = with_apps(&["a", "b", "c", "d", "last"]);
    let start = |app| Trace::start(&site, app, "tv");
    let _shared: Vec<_> = ["a", "b", "c", "d"].into_iter().flat_map(|app| [app; 8]).map(start).collect();
    let _own = ["last"; 2].map(start);
    site.refuses("trace terminal tv --for 1ms --app last", "TOO_MANY_TRACES");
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

    assert_eq!(site.connack(EDGE, &device("meter-1", "", &format!("{}x", valid("meter-1")))), BAD_PASSWORD);
    assert_eq!(site.connack(EDGE, &device("meter-1", "", &token("meter-1", 1))), NOT_AUTHORIZED);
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
    assert_eq!(site.connack(EDGE, &device("meter-1", "a", "wrong")), BAD_PASSWORD);
    of_b.shows(&[("connect", "from 127.0.0.1"), ("refused", "step second: the password is wrong")]);
    // Both apps refuse this one, so neither learns its address.
    assert_eq!(site.connack(EDGE, &device("meter-1", "device", "wrong")), BAD_PASSWORD);
    of_a.shows(&[("refused", "step first: the password is wrong")]);
    of_b.shows(&[("refused", "step second: the password is wrong")]);
    let _meter = site.open(EDGE, &device("meter-1", "device", "pw-1"));
    of_b.shows(&[("connect", "from 127.0.0.1"), ("bound", "")]);
    of_a.shows_no_more(&site, "a", "meter-1");
}

#[test]
fn a_device_does_not_move_to_a_later_app_while_its_own_cannot_decide() {
    let site = with_apps(&["own", "later"]);
    let server = serve(&json!({ "result": "allow" }));
    let url = server.url();
    site.ok(&format!("login add hook {url} --app own --register"));
    site.open(EDGE, &device("tv", "ann", "old")).bye();
    stop_after_call(server);
    set_user(&site, "ann", "pw", &["--app", "later"]);
    site.ok("login add passwd --app later");
    site.open(EDGE, &device("stranger", "ann", "pw")).bye();
    assert_eq!(site.connack(EDGE, &device("tv", "ann", "pw")), BUSY);
    site.ok("terminal register tv --app later");
    assert_eq!(site.connack(EDGE, &device("tv", "ann", "pw")), 0);
}

#[test]
fn neither_does_one_whose_terminal_is_its_user_name_and_login_test_says_so() {
    for options in ["--terminal mqtt:user", "--terminal name --require name={mqtt:user}"] {
        let site = with_apps(&["own", "later"]);
        let server = serve(&json!({ "result": "allow", "client_attrs": { "name": "ann" } }));
        let url = server.url();
        site.ok(&format!("login add hook {url} --app own --register {options}"));
        site.open(EDGE, &device("first", "ann", "old")).bye();
        stop_after_call(server);
        ["ann", "bob"].iter().for_each(|user| set_user(&site, user, "pw", &["--app", "later"]));
        site.ok("login add passwd --app later");
        site.open(EDGE, &device("stranger", "bob", "pw")).bye();
        assert_eq!(site.connack(EDGE, &device("second", "ann", "pw")), BUSY);
        site.refuses(
            "login test --client-id second --user ann --password pw",
            "an earlier step knows the terminal",
        );
    }
}
