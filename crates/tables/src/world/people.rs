//! Builds and generates the commands for user records, caps, variants, fallbacks per user and erasures.

use cluster_proto::{
    AppId, Audience, PushKind,
    campaign::{PushLabel, PushLabels},
    command::{AcceptOption, AttributeChange, CommandBody, Translation},
    fallback::{FallbackOptions, Unless},
    provenance::SentBy,
    sending::{Cap, RulesChange},
    user::{RecordChange, UserChange},
    variant::Variant,
};

use super::{
    message,
    store::{accept, set},
};

const APP: AppId = AppId::DEFAULT;

pub fn command(change: UserChange) -> CommandBody {
    CommandBody::User(Box::new(change))
}

/// Returns a command that caps the pushes of the category `news` at `count` per `period_s`.
pub fn set_cap(count: u8, period_s: u32) -> CommandBody {
    let caps = Some(vec![Cap { category: "news".to_owned(), period_s, count }]);
    command(UserChange::SetRules(APP, RulesChange { caps, ..RulesChange::default() }))
}

pub fn fallback_per_user() -> CommandBody {
    command(UserChange::SetRules(
        APP,
        RulesChange { is_fallback_per_user: Some(true), ..RulesChange::default() },
    ))
}

pub fn set_tag(user: &str, key: &str, value: &str) -> CommandBody {
    let change = RecordChange { set: vec![(key.to_owned(), value.to_owned())], ..RecordChange::default() };
    command(UserChange::SetRecord(APP, user.to_owned(), change))
}

pub fn set_alias(nos: impl IntoIterator<Item = u32>, alias: &str) -> CommandBody {
    let change = AttributeChange { alias: Some(alias.to_owned()), ..AttributeChange::default() };
    CommandBody::UpdateTerminals { app: APP, terminals: set(nos), change }
}

pub fn news() -> AcceptOption {
    AcceptOption::Category("news".to_owned())
}

pub fn campaign_label(name: &str) -> PushLabel {
    PushLabel { key: "campaign".to_owned(), value: name.to_owned() }
}

pub fn campaign(name: &str) -> AcceptOption {
    AcceptOption::Labels(PushLabels(vec![campaign_label(name)]))
}

/// Returns three variants: `a` has the push's own text, `b` has the payloads `b` and `b-es`, and `none` is a holdout.
pub fn variants() -> AcceptOption {
    let text = |language: &str, payload: &'static str| Translation {
        language: language.to_owned(),
        payload: payload.into(),
    };
    let variant = |name: &str, percent, texts| Variant {
        name: name.to_owned(),
        percent,
        is_holdout: name == "none",
        texts,
    };
    AcceptOption::Variants(vec![
        variant("a", 40, Vec::new()),
        variant("b", 40, vec![text("", "b"), text("es", "b-es")]),
        variant("none", 20, Vec::new()),
    ])
}

/// Returns a command about users. Successive values of `turn` cycle through the kinds.
pub(super) fn change(turn: u64, now_ms: u64) -> CommandBody {
    let user = |offset: u64| format!("person-{}", (turn / 12 + offset) % 3);
    let push = |audience, mut options: Vec<_>| {
        options.push(AcceptOption::SentBy(SentBy::new("test")));
        CommandBody::accept_push(accept(message(PushKind::Identity, "a", None), audience), options)
    };
    let fallback = AcceptOption::Fallback(FallbackOptions { after_ms: 5, unless: Unless::Delivered });
    match turn % 12 {
        0 => set_cap(1 + (turn / 12 % 2) as u8, 1),
        1 => fallback_per_user(),
        2 => set_tag(&user(0), "plan", &turn.to_string()),
        3 => set_alias([1 + (turn % 7) as u32, 9 + (turn % 5) as u32], &user(0)),
        4 => push(Audience::All, vec![news(), variants(), campaign("all")]),
        5 => push(Audience::Aliases(vec![user(0), user(1)]), vec![news(), fallback, campaign("few")]),
        6 => push(Audience::Aliases(vec![user(0)]), Vec::new()),
        7 => super::fallback::hand_over(now_ms),
        8 => command(UserChange::ExpireCaps { app: APP, limit: 4 }),
        9 => command(UserChange::Erase(APP, user(2))),
        _ => command(UserChange::Sweep(APP)),
    }
}
