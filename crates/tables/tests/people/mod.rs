//! Tests what depends on users: records, caps, variants, fallbacks per user, totals and erasure.

mod caps;
mod erasure;
mod fallback;
mod records;
mod totals;
mod variants;

use cluster_proto::{
    AppId, Audience, Level, PushId, PushKind,
    command::{AcceptOption, AcceptPush, CommandBody, NewTerminal, Pace, ReleasePlan},
    provenance::SentBy,
    settings::ClusterSettings,
};
use tables::{
    Applied,
    world::{
        id, message,
        store::{Store, accept},
    },
};

const APP: AppId = AppId::DEFAULT;
const HOUR_MS: u64 = 3_600_000;

/// Returns tables with `users` users. User `uN` has the terminals N + 1, N + 1 + `users`, and so on.
fn store(users: u32, devices: u32) -> Store {
    fill(Store::new(), users, devices)
}

fn fill(mut store: Store, users: u32, devices: u32) -> Store {
    for level in [Level::V0_3, Level::V0_4] {
        store.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
    }
    store.finish_deferred();
    let terminal = |n| NewTerminal { id: id(n), tags: None, alias: Some(format!("u{}", n % users)) };
    store.apply(CommandBody::RegisterTerminals {
        app: APP,
        terminals: (0..users * devices).map(terminal).collect(),
    });
    store
}

fn to(audience: Audience) -> AcceptPush {
    AcceptPush { ttl_ms: 24 * HOUR_MS, ..accept(message(PushKind::Identity, "a", None), audience) }
}

fn to_users(names: &[&str]) -> AcceptPush {
    to(Audience::Aliases(names.iter().map(|name| (*name).to_owned()).collect()))
}

fn planned(mut push: AcceptPush, not_before_ms: u64, pace: Pace) -> AcceptPush {
    push.options.release = Some(ReleasePlan { not_before_ms, pace });
    push
}

fn command(push: AcceptPush, mut options: Vec<AcceptOption>) -> CommandBody {
    options.push(AcceptOption::SentBy(SentBy::new("test")));
    CommandBody::accept_push(push, options)
}

fn accepted(applied: Applied) -> PushId {
    let Applied::Accepted { push, .. } = applied else { panic!("{applied:?}") };
    push
}

fn send(store: &mut Store, push: AcceptPush, options: Vec<AcceptOption>) -> PushId {
    accepted(store.apply(command(push, options)))
}

/// Releases all that is due, and returns how many entries that took.
fn release(store: &mut Store) -> usize {
    let mut entries = 0;
    while !store.tables.releases_due(None, store.at_ms, 1).is_empty() {
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        entries += 1;
    }
    entries
}
