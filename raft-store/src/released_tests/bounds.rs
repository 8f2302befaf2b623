//! Generates a log that exercises every limit of apply, so that changing any limit changes the digests of this log.
//!
//! It does not cover the defaults of `owed_per_terminal_max`, `retained_max` and `retained_bytes_max`, nor a set of
//! receipts that is split by blocks, which takes more than 2 million terminals.

use cluster_proto::{
    AppId, Audience, Level, Outcome, PushId, PushKind, Qos, TerminalNo, TerminalSet, Will,
    command::{AcceptPush, AttributeChange, OnLow, OpenSession, Pace, PushOptions, ReleasePlan, Stage},
    limits::{
        PUSH_TTL_MAX, SEEN_DAYS_MAX, SMALL_AUDIENCE_MAX, TAGS_MAX, TOPIC_LEN_MAX, TOPIC_LEVELS_MAX,
        subscriptions_per_session_max,
    },
    link::{Lane, Subscription, SubscriptionOptions, WillFate},
};
use roaring::RoaringBitmap;
use tables::world::{
    DAY_MS, Entry, message,
    store::{Store, accept, connection, open, set, subscribe, terminals, will},
};

use super::kept_log::settings;
use crate::{Command, CommandBody};

/// All in one block, and so many that an eighth of them exceeds the maximum that may be pending in a sparse block.
const TERMINALS: u32 = 8_300;
/// The terminals that are never deleted.
const KEPT: u32 = TERMINALS - 1_024;

pub(super) fn log() -> Vec<Entry> {
    let mut store = Store::with(settings());
    store.apply(CommandBody::Raise { level: Level::NEWEST, settings: settings() });
    store.at_ms = 300 * DAY_MS;
    store.register(TERMINALS);
    sizes_of_audiences(&mut store);
    rows_of_few(&mut store);
    terminals_with_many_rows(&mut store);
    sessions_of_a_lost_edge(&mut store);
    attributes_and_subscriptions(&mut store);
    wills(&mut store);
    refusals(&mut store);
    days(&mut store);
    waves(&mut store);
    stages(&mut store);
    receipts(&mut store);
    store.log
}

/// Terminals with these numbers, in few bytes.
fn from_to(first: u32, last: u32) -> TerminalSet {
    let mut set = RoaringBitmap::new();
    set.insert_range(first..=last);
    set.optimize();
    TerminalSet::from(set)
}

fn sizes_of_audiences(store: &mut Store) {
    let most = SMALL_AUDIENCE_MAX as u32;
    for len in [most, most + 1] {
        let push = store.push(PushKind::Identity, Audience::Terminals(terminals(0..len)));
        store.deliver(push, TerminalNo(1));
    }
    // One more than a terminal may be owed.
    for _ in 0..settings().owed_per_terminal_max {
        store.push(PushKind::Identity, Audience::Terminals(terminals(9..10)));
    }
}

/// The thresholds for few pending terminals in a block: 16, an eighth of the audience, and 1,024.
fn rows_of_few(store: &mut Store) {
    let mut settle = |audience, upto: [u32; 3]| {
        let push = store.push(PushKind::Identity, audience);
        for last in upto {
            store.receipt(push, Outcome::Delivered, from_to(1, last));
        }
        push
    };
    settle(Audience::Terminals(terminals(0..80)), [63, 64, 65]);
    let all = settle(Audience::All, [800, KEPT - 1, KEPT]);
    let eighth = store.push(PushKind::Identity, Audience::All);
    store.receipt(eighth, Outcome::Sent, from_to(1, 800));
    let sent =
        Audience::And(vec![Audience::Delivered(all), Audience::Not(Box::new(Audience::Pending(eighth)))]);
    let push = store.push(PushKind::Identity, sent);
    for last in [699, 700] {
        store.receipt(push, Outcome::Delivered, from_to(1, last));
    }
}

/// More rows than one entry removes.
fn terminals_with_many_rows(store: &mut Store) {
    for _ in 0..9 {
        let push = store.push(PushKind::Identity, Audience::All);
        store.receipt(push, Outcome::Delivered, from_to(1, KEPT));
    }
    for _ in 0..2 {
        let terminals = from_to(KEPT + 1, TERMINALS);
        store.apply(CommandBody::DeleteTerminals { app: AppId::DEFAULT, terminals });
    }
}

/// More sessions end, and more wills are published, than the entry that declares the edge dead can handle.
fn sessions_of_a_lost_edge(store: &mut Store) {
    let ending = (0..1_002).map(|n| subscribe(&connection(n, 1, 1), "a", Qos::AtLeastOnce));
    let staying = (1_002..2_004).map(|n| {
        let will = Some(will("w", 0));
        CommandBody::OpenSession(OpenSession { will, ..open(&connection(n, 1, 1), 60) })
    });
    store.entry(ending.chain(staying).map(Command::own).collect());
    store.publish("a");
    store.end_edge(1, 1);
    store.apply(CommandBody::ExpireSessions { limit: 1 });
    store.apply(CommandBody::PublishWills { limit: 1 });
}

fn attributes_and_subscriptions(store: &mut Store) {
    for tags in [0..TAGS_MAX, TAGS_MAX..TAGS_MAX + 1] {
        let set = tags.map(|n| (format!("k{n}"), String::new())).collect();
        let change = AttributeChange { set, ..AttributeChange::default() };
        let terminals = TerminalSet::one(TerminalNo(1));
        store.apply(CommandBody::UpdateTerminals { app: AppId::DEFAULT, terminals, change });
    }
    let many = connection(1, 2, 1);
    let long = connection(2, 2, 1);
    for filters in [
        0..subscriptions_per_session_max(Level::V0_1),
        subscriptions_per_session_max(Level::V0_1)..subscriptions_per_session_max(Level::V0_1) + 1,
    ] {
        let subscription = |n| Subscription {
            filter: format!("{n}"),
            qos: Qos::AtLeastOnce,
            options: SubscriptionOptions::default(),
        };
        let subscriptions = filters.map(subscription).collect();
        store.apply(CommandBody::Subscribe { holder: many.clone(), subscriptions });
    }
    for (levels, len) in
        [(1, TOPIC_LEN_MAX), (1, TOPIC_LEN_MAX + 1), (TOPIC_LEVELS_MAX, 0), (TOPIC_LEVELS_MAX + 1, 0)]
    {
        store.subscribe(&long, &format!("{}{}", "/".repeat(levels - 1), "x".repeat(len)));
    }
    // The share's id is truncated.
    store.subscribe(&long, &format!("$share/{}/x", "g".repeat(400)));
}

/// With the default time to live, and with more than the longest.
fn wills(store: &mut Store) {
    let longest = PUSH_TTL_MAX.as_millis() as u64;
    for (n, ttl_ms) in [(10, None), (11, Some(longest)), (12, Some(longest + 1))] {
        let holder = connection(n, 2, 1);
        let will = Some(Will { ttl_ms, ..will("1", 0) });
        store.connect(OpenSession { will, ..open(&holder, 60) });
        store.detach(&holder, 60, WillFate::Publish, Vec::new());
    }
}

/// More refusals than a lane remembers.
fn refusals(store: &mut Store) {
    let holder = connection(0, 2, 1);
    let commands = (0..1_026).map(|_| store.numbered(&holder, Lane::Session, CommandBody::Nothing)).collect();
    store.entry(commands);
}

/// Days on which terminals were seen: the oldest that may be queried, and more expired days than one entry removes.
fn days(store: &mut Store) {
    let today = (store.at_ms / DAY_MS) as u32;
    let oldest = today - u32::from(SEEN_DAYS_MAX);
    let ten_blocks = || set((0..10).map(|block| (block << 16) + 1));
    for day in [oldest - 1, oldest, today + 1, today + 2].into_iter().chain(today - 25..today) {
        store.apply(CommandBody::RecordSeen { day, terminals: ten_blocks() });
    }
    store.at_ms += 200 * DAY_MS;
    for day in [today + 200, today + 201] {
        store.apply(CommandBody::RecordSeen { day, terminals: TerminalSet::new() });
    }
}

/// Paces so slow that they would exceed the maximum number of waves.
fn waves(store: &mut Store) {
    for pace in [Pace::PerSecond(1), Pace::Over(10_000_000)] {
        release(store, pace);
    }
    for _ in 0..3 {
        store.apply(CommandBody::ReleasePushes { limit: 2 });
        store.at_ms += 2_500;
    }
}

/// Too few terminals acknowledge the first stage.
fn stages(store: &mut Store) {
    for on_low in [OnLow::Hold, OnLow::Halt] {
        let stage = |upto| Stage { upto, wait_ms: 1_000, delivered_min: 9_000 };
        let push = release(store, Pace::Stages { stages: vec![stage(5_000), stage(10_000)], on_low });
        for _ in 0..2 {
            store.apply(CommandBody::ReleasePushes { limit: 9 });
            store.receipt(push, Outcome::Delivered, from_to(1, 1_000));
            store.at_ms += 1_000;
        }
    }
}

fn release(store: &mut Store, pace: Pace) -> PushId {
    let release = Some(ReleasePlan { not_before_ms: store.at_ms, pace });
    let push = accept(message(PushKind::Identity, "a", None), Audience::All);
    let options = PushOptions { release, ..PushOptions::default() };
    store.apply(CommandBody::AcceptPush(AcceptPush { options, ..push }));
    store.tables.applied().last_push
}

/// Rows of more than one part, and more bytes of them than are removed at once.
fn receipts(store: &mut Store) {
    let push = || CommandBody::AcceptPush(accept(message(PushKind::Identity, "a", None), Audience::All));
    let first = store.tables.applied().last_push.0 + 1;
    store.entry((0..1_060).map(|_| Command::own(push())).collect());
    let mut pushes: Vec<_> = (first..first + 1_060).map(|push| (PushId(push), TerminalSet::new())).collect();
    let many = pushes.split_off(1_000);
    for pushes in pushes.chunks(10).chain([&many[..]]) {
        store.apply(CommandBody::ExpirePushes { pushes: pushes.to_vec() });
    }
    for _ in 0..2 {
        store.apply(CommandBody::PurgeReceipts { before_ms: u64::MAX, bytes_max: 0, limit: u32::MAX });
    }
}
