//! Generates the commands for profiles and categories.

use cluster_proto::{
    AppId, Audience, PushKind, TerminalNo,
    audience::OptOut,
    command::{AcceptOption, AudienceChange, CommandBody, NewTerminal, TerminalChange},
    profile::{ProfileChange, QuietHours, Registration},
    wake::{InboxAccess, WakeChange},
};

use super::{
    id, message,
    store::{accept, set},
};

/// Returns one command for profiles and one for categories. Successive values of `turn` cycle through the kinds.
pub(crate) fn changes(turn: u64) -> [CommandBody; 2] {
    [profile(turn), category(turn)]
}

fn profile(turn: u64) -> CommandBody {
    let (app, no) = (AppId::DEFAULT, TerminalNo(1 + (turn % 7) as u32));
    let pick = |all: [&str; 2]| Some(all.get(turn as usize % 3).map(|value| (*value).to_owned()));
    let reported = ProfileChange {
        language: pick(["pt-BR", "zh-TW"]),
        time_zone: pick(["Asia/Tokyo", "Europe/Berlin"]),
        quiet_hours: None,
    };
    let hours = turn.is_multiple_of(2).then_some(QuietHours { from_minute: 1_321, to_minute: 420 });
    let profile = ProfileChange { quiet_hours: Some(hours), ..reported.clone() };
    CommandBody::Terminal(match turn % 5 {
        0 => {
            let tags = Some(vec![("plan".to_owned(), turn.to_string())]);
            let terminal = NewTerminal { id: id(no.0), tags, alias: None };
            TerminalChange::Register(app, vec![Registration { terminal, merges_tags: true, profile }])
        }
        1 => TerminalChange::UpdateProfiles {
            app,
            terminals: set(no.0..50),
            attributes: Box::default(),
            profile,
        },
        2 => TerminalChange::RecordProfiles(app, vec![(no, reported)]),
        3 => TerminalChange::SetProfileDefaults(app, profile),
        _ => {
            return CommandBody::Wake(WakeChange::SetProfile(
                InboxAccess { no, secret_hash: [1; 32] },
                reported,
            ));
        }
    })
}

fn category(turn: u64) -> CommandBody {
    let category = "marketing".to_owned();
    if turn % 3 == 1 {
        let push = accept(message(PushKind::Identity, "a", None), Audience::All);
        return CommandBody::accept_push(push, vec![AcceptOption::Category(category)]);
    }
    let names = vec![OptOut::Alias("user-1".to_owned()), OptOut::Terminal(id((turn % 4) as u32))];
    let is_out = turn.is_multiple_of(3);
    CommandBody::Audience(AudienceChange::SetCategoryOptOuts { app: AppId::DEFAULT, category, names, is_out })
}
