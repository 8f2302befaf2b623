//! Tests of the HTTP hook step: its requests, responses, cache and ACL rules.

use cluster_proto::{
    login::{LoginHook, OptionsByStep, StepOptions},
    owner::Subject,
};
use serde_json::json;

use super::*;

fn hook(url: String, cache_ms: u32, timeout_ms: u32) -> LoginStep {
    let headers = vec![("authorization".to_owned(), Secret("Bearer x".into()))];
    step(LoginMethod::Hook(LoginHook { url, headers, timeout_ms, calls_max: 1, cache_ms }))
}

#[tokio::test]
async fn a_hook_is_sent_the_fields_of_emqx_and_its_answer_says_what_holds() {
    let acl = json!([{ "permission": "allow", "action": "all", "topic": "a" }]);
    let answer = json!({ "result": "allow", "is_superuser": true, "client_attrs": { "sn": "x7" }, "expire_at": NOW_S + 9, "acl": acl });
    let server = Server::start(200, answer);
    let chain = chain([LoginStep { terminal: "sn".to_owned(), ..hook(server.http.url(), 0, 60_000) }]);
    let who = admitted(&chain, &attempt("tv-1", "a\"b", "pw")).await;
    assert_eq!((who.terminal.id.as_str(), who.expires_at), ("x7", Some(NOW_S + 9)));
    assert_eq!((who.login.is_superuser, who.login.rules.len()), (true, 1));
    let request = server.http.requests().remove(0);
    assert_eq!(request.headers["authorization"], "Bearer x");
    assert_eq!(request.headers["content-type"], "application/json");
    let sent = json!({
        "clientid": "tv-1", "username": "a\"b", "password": "pw", "peerhost": "10.0.0.1", "peerport": "4711",
        "listener": "tcp", "cert_common_name": "", "cert_subject": "",
    });
    assert_eq!(request.json(), sent);
}

#[tokio::test]
async fn a_fault_of_the_hook_is_neither_a_yes_nor_a_wrong_password() {
    let server = Server::start(0, "");
    let chain = chain([hook(server.http.url(), 0, 60_000), passwd(AppId::DEFAULT)]);
    for (status, body, expected) in [
        (204, "", &["allow"][..]),
        (200, r#"{"result": "deny"}"#, &["deny", "skipped"]),
        (200, r#"{"result": "ignore"}"#, &["pass", "allow"]),
        (404, r#"{"result": "allow"}"#, &["pass", "allow"]),
        (200, "<html>", &["failed", "skipped"]),
        (302, "", &["failed", "skipped"]),
        (500, r#"{"result": "allow"}"#, &["failed", "skipped"]),
        (429, "", &["busy", "skipped"]),
    ] {
        server.answers(status, body);
        assert_eq!(told(&chain, &attempt("tv-1", "ada", "one")).await, expected, "{status} {body}");
    }
}

#[tokio::test]
async fn a_yes_is_remembered_for_the_same_question_only_and_through_changes_of_other_steps() {
    let server = Server::start(204, "");
    let step = hook(server.http.url(), 3_600_000, 60_000);
    let before = chain([step.clone()]);
    admitted(&before, &attempt("tv-1", "ada", "pw")).await;
    server.answers(500, "");
    let chain = before.with(vec![step, passwd(SHOP)], &Default::default(), Vec::new());
    admitted(&chain, &Attempt { peer: ([10, 0, 0, 1], 9).into(), ..attempt("tv-1", "ada", "pw") }).await;
    for other in [attempt("tv-2", "ada", "pw"), attempt("tv-1", "bob", "pw"), attempt("tv-1", "ada", "px")] {
        assert_eq!(decide(&chain, &other).await.name(), "failed");
    }
}

#[tokio::test]
async fn a_hook_that_never_answers_is_waited_for_only_so_long() {
    let server = Server::start(0, "");
    let verdict = decide(&chain([hook(server.http.url(), 0, 50)]), &attempt("tv-1", "ada", "pw")).await;
    assert!(verdict.why().contains("did not respond within 50ms"), "{verdict:?}");
}

#[tokio::test]
async fn the_no_of_a_step_that_takes_the_app_from_a_claim_ends_the_login_for_every_app() {
    let server = Server::start(200, json!({ "result": "deny" }));
    let of_all = LoginStep { app: LoginApp::Claim("app".to_owned()), ..hook(server.http.url(), 0, 60_000) };
    let chain = chain([of_all, passwd(AppId::DEFAULT)]);
    assert_eq!(told(&chain, &attempt("tv-1", "ada", "one")).await, ["deny", "skipped"]);
}

#[tokio::test]
async fn an_acl_has_the_placeholders_of_older_brokers_and_never_grants_sys() {
    let server = Server::start(200, json!({ "result": "allow", "acl": { "all": ["up/%c/%u"] } }));
    let (chain, attempt) = (chain([hook(server.http.url(), 0, 60_000)]), attempt("tv-1", "ada", "pw"));
    assert_eq!(admitted(&chain, &attempt).await.login.rules[0].filter, "up/{terminal}/{user}");
    server.answers(200, json!({ "result": "allow", "acl": { "sub": ["$SYS/#"] } }));
    assert_eq!(decide(&chain, &attempt).await.name(), "deny");
}

#[tokio::test]
async fn a_field_of_a_response_is_honoured_or_refuses_the_login() {
    let server = Server::start(0, "");
    let (chain, attempt) = (chain([hook(server.http.url(), 0, 60_000)]), attempt("tv-1", "ada", "pw"));
    for (value, expected) in [(json!(1), true), (json!("1"), true), (json!(0), false), (json!("True"), false)]
    {
        server.answers(200, json!({ "result": "allow", "is_superuser": value }));
        assert_eq!(admitted(&chain, &attempt).await.login.is_superuser, expected, "{value}");
    }
    for (field, value) in
        [("expire_at", json!((NOW_S - 3_600) * 1_000)), ("clientid_override", json!("north-tv-1"))]
    {
        server.answers(200, json!({ "result": "allow", field: value }));
        let verdict = decide(&chain, &attempt).await;
        assert!(verdict.name() == "deny" && verdict.why().contains(field), "{verdict:?}");
    }
}

#[tokio::test]
async fn a_hook_that_proves_only_the_terminal_id_does_not_say_whose_login_it_is() {
    let answer = json!({ "result": "allow", "client_attrs": { "sn": "x7", "account": "ada" } });
    let server = Server::start(200, answer);
    for (claim, subject) in [
        (None, Subject::Unknown),
        (Some("sn"), Subject::Device),
        (Some("account"), Subject::Person("ada".to_owned())),
    ] {
        let step = LoginStep { terminal: "sn".to_owned(), ..hook(server.http.url(), 0, 60_000) };
        let options = StepOptions { user_claim: claim.map(str::to_owned), ..StepOptions::default() };
        let options = OptionsByStep([(step.id, options)].into());
        let chain = Chain::default().with(vec![step], &options, Vec::new());
        assert_eq!(admitted(&chain, &attempt("x7", "x7", "pw")).await.subject, subject);
    }
}

async fn is_failing(chain: &Chain, step: &LoginStep, probes: bool) -> bool {
    let mut checks = health::Checks::default();
    chain.report_health(&mut checks, probes).await;
    checks.get(health::Kind::LoginHook, "shop", &step.name).is_failing()
}

#[tokio::test]
async fn a_hook_is_unhealthy_from_a_fault_until_its_next_decision() {
    let server = Server::start(0, "");
    let step = LoginStep { app: LoginApp::Fixed(SHOP), ..hook(server.http.url(), 0, 60_000) };
    let chain = chain([step.clone()]);
    for (status, expected) in [(500, true), (204, false), (429, true), (403, false)] {
        server.answers(status, "");
        decide(&chain, &attempt("tv-1", "ada", "pw")).await;
        assert_eq!(is_failing(&chain, &step, true).await, expected, "{status}");
    }
}

#[tokio::test]
async fn a_probe_finds_a_dead_hook_that_no_login_has_called() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}/", socket.local_addr().unwrap());
    let step = LoginStep { app: LoginApp::Fixed(SHOP), ..hook(url, 0, 60_000) };
    let chain = chain([step.clone()]);
    assert!(!is_failing(&chain, &step, false).await);
    assert!(is_failing(&chain, &step, true).await);
    let _listener = socket.listen(1).unwrap();
    assert!(!is_failing(&chain, &step, true).await);
}

#[tokio::test]
async fn neither_time_nor_a_probe_clears_a_hook_that_responded_with_an_error() {
    let server = Server::start(500, "");
    let step = LoginStep { app: LoginApp::Fixed(SHOP), ..hook(server.http.url(), 0, 60_000) };
    let chain = chain([step.clone()]);
    decide(&chain, &attempt("tv-1", "ada", "pw")).await;
    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_secs(3_600)).await;
    tokio::time::resume();
    assert!(is_failing(&chain, &step, true).await);
    server.answers(204, "");
    decide(&chain, &attempt("tv-1", "ada", "pw")).await;
    assert!(!is_failing(&chain, &step, true).await);
}
