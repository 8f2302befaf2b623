//! Tests of whole chains of login steps, with users in a map and HTTP servers on loopback.

mod apps;
mod certificates;
mod hooks;
mod tokens;

use std::sync::{Arc, Mutex};

use cluster_proto::{
    AppId,
    link::ListenerKind,
    login::{CLIENT_ID, LoginApp, LoginMethod, LoginStep, Secret, USER_NAME, User, UserRow},
};
use harness::{http::Response, mock_server::MockServer};
use serde_json::Value;

use crate::{Attempt, Chain, Identity, Users, Verdict, hash};

const NOW_S: u64 = 1_800_000_000;
const SHOP: AppId = AppId(2);

pub(crate) fn attempt(client_id: &str, user: &str, password: &str) -> Attempt {
    Attempt {
        is_id_assigned: false,
        listener: ListenerKind::Tcp,
        peer: ([10, 0, 0, 1], 4711).into(),
        client_id: client_id.to_owned(),
        user: Some(user.to_owned()),
        password: Some(password.to_owned().into()),
        certificates: Vec::new(),
    }
}

fn step(method: LoginMethod) -> LoginStep {
    LoginStep {
        id: 1,
        name: "one".to_owned(),
        app: LoginApp::Fixed(AppId::DEFAULT),
        listeners: Vec::new(),
        client_id_prefix: String::new(),
        method,
        trust: String::new(),
        terminal: CLIENT_ID.to_owned(),
        register: None,
    }
}

fn passwd(app: AppId) -> LoginStep {
    LoginStep { app: LoginApp::Fixed(app), ..step(LoginMethod::Passwd { by_client_id: false }) }
}

fn chain(steps: impl Into<Vec<LoginStep>>) -> Chain {
    Chain::default().with(steps.into(), &Default::default(), vec![(SHOP, "shop".to_owned())])
}

/// `ada` has the password `one` in the default app, and `two` in the shop.
struct Ada;

impl Users for Ada {
    async fn user(&self, app: AppId, name: &str) -> Result<Option<UserRow>, String> {
        let hash = Secret(hash::of_password(if app == SHOP { b"two" } else { b"one" }).into());
        Ok((name == "ada")
            .then(|| UserRow { serial: 7, user: User { hash, is_superuser: false, rules: Vec::new() } }))
    }
}

async fn decide(chain: &Chain, attempt: &Attempt) -> Verdict {
    chain.decide(attempt, &Ada, NOW_S, None, |_, _| {}).await.verdict
}

async fn admitted(chain: &Chain, attempt: &Attempt) -> Identity {
    match decide(chain, attempt).await {
        Verdict::Allow(identity) => *identity,
        other => panic!("{other:?}"),
    }
}

async fn told(chain: &Chain, attempt: &Attempt) -> Vec<&'static str> {
    let mut told = Vec::new();
    chain
        .decide(attempt, &Ada, NOW_S, None, |_, said| told.push(said.map_or("skipped", Verdict::name)))
        .await;
    told
}

/// An HTTP server with a response that the test can change. With status 0 it never responds.
struct Server {
    http: MockServer,
    response: Arc<Mutex<Response>>,
}

impl Server {
    fn start(status: u16, body: impl ToString) -> Self {
        let response = Arc::new(Mutex::new(Response::new(status).with_body(body.to_string())));
        let shared = Arc::clone(&response);
        let http =
            MockServer::start(move |_| Some(shared.lock().unwrap().clone()).filter(|it| it.status() > 0));
        Self { http, response }
    }

    fn answers(&self, status: u16, body: impl ToString) {
        *self.response.lock().unwrap() = Response::new(status).with_body(body.to_string());
    }
}

#[tokio::test]
async fn a_user_is_let_in_by_its_password_and_an_unknown_one_is_left_to_the_next_step() {
    let chain = chain([passwd(AppId::DEFAULT)]);
    let who = admitted(&chain, &attempt("tv-1", "ada", "one")).await;
    assert_eq!(
        (who.terminal.id.as_str(), who.login.user.as_deref(), who.login.serial),
        ("tv-1", Some("ada"), Some(7))
    );
    assert!(matches!(decide(&chain, &attempt("tv-1", "ada", "two")).await, Verdict::Wrong(_)));
    assert!(matches!(decide(&chain, &attempt("tv-1", "bob", "one")).await, Verdict::Pass(_)));
}

#[tokio::test]
async fn a_no_ends_the_steps_of_its_app_and_of_no_other() {
    let chain = chain([passwd(AppId::DEFAULT), passwd(AppId::DEFAULT), passwd(SHOP)]);
    assert_eq!(told(&chain, &attempt("tv-1", "ada", "two")).await, ["deny", "skipped", "allow"]);
    assert_eq!(admitted(&chain, &attempt("tv-1", "ada", "two")).await.app, SHOP);
}

#[tokio::test]
async fn a_step_is_asked_only_at_its_listeners_and_about_its_client_ids() {
    let secure = LoginStep { listeners: vec![ListenerKind::Tls], ..passwd(AppId::DEFAULT) };
    let chain = chain([secure, LoginStep { client_id_prefix: "tv-".to_owned(), ..passwd(AppId::DEFAULT) }]);
    assert_eq!(told(&chain, &attempt("tv-1", "ada", "one")).await, ["skipped", "allow"]);
    assert_eq!(told(&chain, &attempt("phone", "ada", "one")).await, ["skipped", "skipped"]);
    assert!(chain.asks(ListenerKind::Tls, "phone") && !chain.asks(ListenerKind::Tcp, "phone"));
}

#[tokio::test]
async fn the_terminal_may_be_the_user_and_a_user_name_that_nothing_checked_is_not_kept() {
    let by_user = chain([LoginStep { terminal: USER_NAME.to_owned(), ..passwd(AppId::DEFAULT) }]);
    assert_eq!(admitted(&by_user, &attempt("any", "ada", "one")).await.terminal.id.as_str(), "ada");
    let by_id = chain([step(LoginMethod::Passwd { by_client_id: true })]);
    assert_eq!(admitted(&by_id, &attempt("ada", "root", "one")).await.login.user, None);
}
