//! Builds the commands for pushes with translations or a local time.

use cluster_proto::{
    AppId, Audience, PushKind, TerminalNo,
    command::{
        AcceptOption, CommandBody, IfPast, LocalTime, TerminalChange, Translation, ZoneGroup, ZoneHash,
    },
    profile::ProfileChange,
};

use super::{message, store::accept};

/// The time zones of the generated profiles, from east to west.
pub const ZONES: [&str; 3] = ["Asia/Tokyo", "UTC", "America/Lima"];

/// Returns translations into three languages. Each payload is the name of its language.
pub fn texts() -> AcceptOption {
    let text =
        |language: &'static str| Translation { language: language.to_owned(), payload: language.into() };
    AcceptOption::Texts(["es", "pt", "pt-BR"].map(text).into())
}

pub fn local_time(first_ms: u64, apart_ms: u64) -> LocalTime {
    let group = |(n, zone): (u64, &str)| ZoneGroup {
        at_ms: first_ms + n * apart_ms,
        is_skipped: false,
        zones: vec![ZoneHash::of(zone)],
    };
    LocalTime {
        text: "2027-01-02T09:00".to_owned(),
        if_past: IfPast::Send,
        groups: (0..).zip(ZONES).map(group).collect(),
    }
}

pub fn set_profiles(nos: impl IntoIterator<Item = u32>, language: &str, zone: &str) -> CommandBody {
    let [language, time_zone] = [language, zone].map(|value| Some(Some(value.to_owned())));
    let change = ProfileChange { language, time_zone, quiet_hours: None };
    let changes = nos.into_iter().map(|no| (TerminalNo(no), change.clone())).collect();
    CommandBody::Terminal(TerminalChange::RecordProfiles(AppId::DEFAULT, changes))
}

pub(super) fn change(turn: u64, now_ms: u64) -> CommandBody {
    let push = accept(message(PushKind::Identity, "a", None), Audience::All);
    match turn % 16 {
        3 => CommandBody::accept_push(push, vec![texts()]),
        4 => CommandBody::accept_push(push, vec![texts(), AcceptOption::AtLocal(local_time(now_ms, 50))]),
        _ => set_profiles([(turn % 23) as u32], ["es", "pt-PT"][turn as usize % 2], ZONES[turn as usize % 3]),
    }
}
