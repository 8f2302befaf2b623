//! Commands about whom pushes reach.

use cluster_proto::{
    AppId, Audience, PushId, PushKind, TerminalNo,
    audience::OptOut,
    command::{AcceptPush, LabelChange, Pace, PushOptions, ReleasePlan, Terms, ValueChange},
    compare::{Comparison, Relation},
};
use raft_store::CommandBody;

use super::{
    message,
    store::{accept, set},
};

/// Their kinds take turns.
pub(super) fn change(turn: u64, at_ms: u64) -> CommandBody {
    let (app, round) = (AppId::DEFAULT, turn / 5);
    let some = 1 + (round % 7) as u32;
    match turn % 5 {
        0 => {
            let comparison =
                Comparison { key: "fw".to_owned(), relation: Relation::Above, bound: "2".to_owned() };
            let audience = Some(Audience::Compared(comparison)).filter(|_| round % 4 < 3);
            CommandBody::SaveAudience { app, name: "new".to_owned(), audience }
        }
        1 => CommandBody::UpdateTagValues {
            app,
            terminals: set(some..some + 9),
            change: LabelChange { alias: Some(format!("user-{}", round % 3)), ..LabelChange::default() },
            values: ValueChange {
                add: vec![("fw".to_owned(), some.to_string())],
                remove: vec![("fw".to_owned(), "4".to_owned())],
            },
        },
        2 => CommandBody::SetOptOuts {
            app,
            names: vec![OptOut::Alias("user-0".to_owned())],
            is_out: round % 2 == 0,
        },
        3 => {
            let release = Some(ReleasePlan { not_before_ms: at_ms + 1_000, pace: Pace::PerSecond(4) });
            let push = accept(message(PushKind::Identity, "a", None), Audience::Saved("new".to_owned()));
            let push = AcceptPush { options: PushOptions { release, ..PushOptions::default() }, ..push };
            CommandBody::AcceptPushOn(push, Terms { is_late: true, ..Terms::default() })
        }
        _ => CommandBody::LogOut {
            no: TerminalNo(some),
            pushes: (1..40).map(|n| (PushId(n), n % 3 == 0)).collect(),
        },
    }
}
