//! Generates commands about logins.

use cluster_proto::{
    AppId, TerminalId,
    command::{CommandBody, ImportChange, NewTerminal},
    login::{
        CLIENT_ID, LoginApp, LoginChange, LoginMethod, LoginStep, RevocationList, Secret, StepOptions,
        TopicAction, TopicRule, User,
    },
    owner::{Claimant, IdSharing, Login, Owner, Registration, Subject},
};

pub fn step(app: AppId, name: &str) -> Box<LoginStep> {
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

pub fn rule(filter: &str) -> TopicRule {
    TopicRule { allows: true, action: TopicAction::All, filter: filter.to_owned() }
}

/// Returns an entry for `SetUsers`. Without a hash, the entry removes the user.
pub fn user(name: &str, hash: Option<u64>) -> (String, Option<User>) {
    let user =
        |hash: u64| User { hash: Secret(hash.to_string().into()), is_superuser: false, rules: Vec::new() };
    (name.to_owned(), hash.map(user))
}

/// Returns a command about logins. Successive turns cycle through the kinds.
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

/// Returns a command that changes ACL rules together with login steps or an app.
pub(super) fn together(turn: u64) -> CommandBody {
    let name = (turn % 3).to_string();
    if turn.is_multiple_of(4) {
        let rules = vec![rule(&name)];
        return CommandBody::CreateAppWithRules {
            name: "other".to_owned(),
            quotas: Default::default(),
            rules,
        };
    }
    let options = StepOptions { user_prefix: name.clone(), ..StepOptions::default() };
    let steps = vec![(*step(AppId::DEFAULT, &name), options)];
    let rules = vec![(AppId(1 + (turn % 2) as u32), vec![rule(&name)])];
    CommandBody::Login(LoginChange::Replace { steps, rules })
}

/// Returns a command that sets the rules of a user that may exist, and of one that does not.
pub(super) fn user_rules(turn: u64) -> CommandBody {
    let users =
        [(turn % 3).to_string(), "nobody".to_owned()].map(|name| (name, vec![rule(&turn.to_string())]));
    CommandBody::Login(LoginChange::SetUserRules(AppId::DEFAULT, users.into()))
}

pub fn login(app: AppId, id: &str, user: &str, registration: Registration) -> LoginChange {
    let terminal = NewTerminal {
        id: TerminalId::new(id).unwrap(),
        tags: Some(Vec::new()),
        alias: Some(user.to_owned()),
    };
    let claimant =
        Claimant::User { realm: "passwd".to_owned(), name: user.to_owned(), sharing: IdSharing::None };
    let login = Login {
        app,
        terminal,
        tag_keys: Vec::new(),
        registration,
        claimant,
        subject: Subject::Person(user.to_owned()),
        is_token: false,
    };
    LoginChange::Admit { login: Box::new(login) }
}

/// Returns a command about owners or step options, or a `Resubscribe`. Successive turns cycle through the kinds.
pub(super) fn owners(turn: u64) -> CommandBody {
    let (app, name) = (AppId(1 + (turn / 7 % 2) as u32), (turn % 3).to_string());
    let id = TerminalId::new(format!("t{name}")).unwrap();
    CommandBody::Login(match turn % 7 {
        0 => login(app, &format!("guest{turn}"), &name, Registration::Keep),
        1 => login(app, id.as_str(), &name, Registration::Relabel),
        2 => LoginChange::AddOwners(app, vec![(id, Owner::User { realm: None, name })]),
        3 => LoginChange::ProveIds(app, vec![id]),
        4 => LoginChange::SetOwner(app, id, turn.is_multiple_of(2).then_some(Owner::Shared)),
        5 => return CommandBody::Import(ImportChange::Resubscribe(app, vec![id])),
        _ => {
            let options = Box::new(StepOptions { user_prefix: name.clone(), ..StepOptions::default() });
            LoginChange::SetStepWithOptions { step: step(app, &name), before: None, options }
        }
    })
}
