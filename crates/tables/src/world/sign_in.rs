//! Generates sign-ins, sign-outs and pushes that wait for them.

use cluster_proto::{
    AppId, Audience, PushKind, TerminalNo, TerminalSet,
    command::{AcceptOption, AcceptPush, CommandBody, TerminalChange},
    profile::ProfileChange,
    sign_in::{HandedPushes, SignIn, SignInChange, SignOut},
};

use super::{id, message, store::accept};

const APP: AppId = AppId::DEFAULT;

pub fn command(change: SignInChange) -> CommandBody {
    CommandBody::Terminal(TerminalChange::SignIn(change))
}

pub fn sign_in(user: &str, tags: &[(&str, &str)], requested_at_ms: Option<u64>) -> CommandBody {
    command(SignInChange::In(Box::new(SignIn {
        app: APP,
        terminal: id(0),
        user: user.to_owned(),
        tags: tags.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
        profile: ProfileChange::default(),
        requested_at_ms,
    })))
}

pub fn sign_out(user: &str, requested_at_ms: Option<u64>) -> CommandBody {
    let user = Some(user.to_owned());
    command(SignInChange::Out(SignOut { app: APP, terminal: id(0), user, requested_at_ms }))
}

pub fn renew(user: &str) -> CommandBody {
    command(SignInChange::Renew { app: APP, terminal: id(0), user: user.to_owned() })
}

pub fn to_user(user: &str) -> AcceptPush {
    accept(message(PushKind::Identity, "a", None), Audience::Aliases(vec![user.to_owned()]))
}

pub fn change(turn: u64) -> CommandBody {
    match turn % 6 {
        0 => CommandBody::accept_push(to_user("ada"), vec![AcceptOption::WaitForDevice]),
        1 => sign_in("ada", &[("plan", "plus")], Some(turn)),
        2 => renew("ada"),
        3 => {
            let handed = HandedPushes::unknown(TerminalSet::one(TerminalNo(1)));
            CommandBody::WithHanded(Box::new(handed), Box::new(sign_in("bob", &[], None)))
        }
        4 => sign_out("bob", Some(turn)),
        _ => command(SignInChange::SetAliasChange { app: APP, logs_out: turn % 12 == 5 }),
    }
}
