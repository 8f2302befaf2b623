//! Commands about logins.

use cluster_proto::{
    AppId, TerminalId,
    login::{
        CLIENT_ID, LoginApp, LoginChange, LoginMethod, LoginStep, RevocationList, Secret, TopicAction,
        TopicRule, User,
    },
};
use raft_store::CommandBody;

pub(crate) fn step(app: AppId, name: &str) -> Box<LoginStep> {
    Box::new(LoginStep {
        id: 0,
        name: name.to_owned(),
        app: LoginApp::Fixed(app),
        listeners: Vec::new(),
        client_id_prefix: String::new(),
        method: LoginMethod::Passwd { by_client_id: false },
        trust: String::new(),
        terminal: CLIENT_ID.to_owned(),
        register: None,
    })
}

pub(crate) fn rule(filter: &str) -> TopicRule {
    TopicRule { allows: true, action: TopicAction::All, filter: filter.to_owned() }
}

/// Without a hash, it is to be removed.
pub(crate) fn user(name: &str, hash: Option<u64>) -> (String, Option<User>) {
    let user =
        |hash: u64| User { hash: Secret(hash.to_string().into()), is_superuser: false, rules: Vec::new() };
    (name.to_owned(), hash.map(user))
}

/// Their kinds take turns.
pub(super) fn change(turn: u64) -> CommandBody {
    let (app, name) = (AppId(1 + (turn / 7 % 2) as u32), (turn % 3).to_string());
    CommandBody::Login(match turn % 7 {
        0 => LoginChange::SetStep { step: step(app, &name), before: None },
        1 => LoginChange::RemoveStep(name),
        2 => LoginChange::SetRules(app, vec![rule(&name)]),
        3 => LoginChange::SetRevocationList(RevocationList {
            issuer: name,
            scope: Vec::new(),
            issued_s: turn,
            marks: vec![turn],
        }),
        4 => LoginChange::Readmit(app, TerminalId::new(format!("t{name}")).unwrap()),
        _ => LoginChange::SetUsers(
            app,
            vec![user(&name, Some(turn % 2)), user("gone", Some(turn).filter(|n| n % 2 == 0))],
        ),
    })
}

/// For a user that may exist, and one that does not.
pub(super) fn user_rules(turn: u64) -> CommandBody {
    let users =
        [(turn % 3).to_string(), "nobody".to_owned()].map(|name| (name, vec![rule(&turn.to_string())]));
    CommandBody::Login(LoginChange::SetUserRules(AppId::DEFAULT, users.into()))
}
