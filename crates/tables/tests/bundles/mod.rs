//! Tests how plain pushes are bundled, filed and purged at level 8.

mod attributes;
mod exchanges;
mod same_answers;
mod same_tables;

use cluster_proto::{
    AppId, Audience, DropReason, Incarnation, Level, Message, NodeId, PushId, PushKind, State, TerminalNo,
    bundle::OpenBundle,
    command::{AcceptBundle, AcceptPush, Command, CommandBody, IdempotencyKey, QuotaChange},
    link::{Lane, Origin},
    settings::ClusterSettings,
};
use tables::{
    Applied, PURGED_PER_STEP_MAX, PendingCount, PushQuery,
    world::{
        id, message,
        store::{Store, accept, connection, create, open, set, terminals},
    },
};

const PUSHES: u8 = 0x30;
const MESSAGES: u8 = 0x40;
const OWED: u8 = 0x58;

fn raised(settings: ClusterSettings) -> Store {
    let mut store = Store::new();
    store.register(100);
    store.apply(CommandBody::Raise { level: Level::V0_3, settings });
    store
}

fn store() -> Store {
    raised(ClusterSettings::default())
}

/// A push to terminal `n`, whose number is `n + 1`.
fn to(n: u32, payload: &[u8]) -> AcceptPush {
    let message = Message { payload: payload.to_vec().into(), ..message(PushKind::Identity, "a", None) };
    AcceptPush { ttl_ms: 3_600_000, ..accept(message, Audience::Terminals(vec![id(n)])) }
}

fn accept_all(store: &mut Store, pushes: impl IntoIterator<Item = AcceptPush>) -> Vec<PushId> {
    let commands = pushes.into_iter().map(|push| Command::own(CommandBody::AcceptPush(push))).collect();
    let id = |answer| match answer {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    };
    store.entry(commands).into_iter().map(id).collect()
}

fn rows(store: &Store, tag: u8) -> usize {
    store.tables.rows_by_tag().unwrap().get(&tag).copied().unwrap_or(0)
}

fn pass(store: &mut Store, ms: u64) {
    store.at_ms += ms;
    store.apply(CommandBody::Nothing);
}

fn purge(store: &mut Store, limit: u32) {
    store.apply(CommandBody::PurgePushes { settled_before_ms: store.at_ms + 1, limit });
}

fn owed(store: &Store, no: u32) -> Vec<PushId> {
    let rows = store.tables.owed(TerminalNo(no), PushId(0), PushId(u64::MAX), store.at_ms, usize::MAX);
    rows.into_iter().map(|row| row.of).collect()
}

#[test]
fn the_pushes_of_an_entry_share_rows_only_from_level_8_on() {
    let mut older = Store::new();
    older.register(100);
    for (mut store, expected) in [(older, 100), (store(), 2)] {
        accept_all(&mut store, (0..100).map(|n| to(n, b"x")));
        assert_eq!([rows(&store, PUSHES), rows(&store, MESSAGES)], [expected; 2]);
    }
}

#[test]
fn a_bundle_ends_at_a_large_message_another_app_or_a_push_that_is_not_plain() {
    let mut keyed = to(0, b"keyed");
    keyed.options.collapse_key = Some("k".to_owned());
    let mut foreign = AcceptPush { audience: Audience::All, ..to(0, b"foreign") };
    foreign.message.app = AppId(2);
    for between in [to(0, &[7; 20_000]), foreign, keyed] {
        let mut store = store();
        store.apply(create("other"));
        let sent = [to(0, b"1"), to(0, b"2"), between, to(0, b"3"), to(0, b"4")];
        let pushes = accept_all(&mut store, sent.clone());
        assert_eq!(rows(&store, PUSHES), 3);
        for (push, sent) in pushes.into_iter().zip(sent) {
            assert_eq!(store.tables.message(push), Some(sent.message));
        }
    }
}

#[test]
fn only_terminals_that_are_pending_after_two_seconds_get_owed_rows() {
    let mut store = store();
    let pushes = accept_all(&mut store, (0..3).map(|n| to(n, b"x")));
    store.deliver(pushes[0], TerminalNo(1));
    for (ms, expected) in [(1_999, 0), (1, 2)] {
        pass(&mut store, ms);
        store = store.reopened();
        assert_eq!(rows(&store, OWED), expected);
        assert_eq!([1, 2, 3].map(|no| owed(&store, no)), [vec![], vec![pushes[1]], vec![pushes[2]]]);
    }
    store.deliver(pushes[1], TerminalNo(2));
    assert_eq!((rows(&store, OWED), owed(&store, 2)), (1, vec![]));
}

#[test]
fn bundles_are_filed_early_when_there_are_too_many() {
    let mut store = store();
    let wide = || AcceptPush { audience: Audience::All, ..to(0, b"x") };
    store.apply(CommandBody::DeleteTerminals { app: AppId::DEFAULT, terminals: set(2..101) });
    store.apply(create("other"));
    // The apps take turns, so that each push begins a bundle.
    let mut foreign = wide();
    foreign.message.app = AppId(2);
    accept_all(&mut store, [wide(), foreign].into_iter().cycle().take(8 * 1_024 + 6));
    assert_eq!(rows(&store, OWED), 3);
}

#[test]
fn young_pushes_count_against_the_limit_of_a_terminal_also_after_a_restart() {
    let mut store = raised(ClusterSettings { owed_per_terminal_max: 3, ..ClusterSettings::default() });
    accept_all(&mut store, [to(0, b"filed")]);
    pass(&mut store, 2_000);
    accept_all(&mut store, [to(0, b"young")]);
    store = store.reopened();
    let pushes = accept_all(&mut store, [to(0, b"fits"), to(0, b"too many")]);
    let states = pushes.iter().map(|push| store.tables.state_of(*push, TerminalNo(1)));
    assert!(states.eq([State::Pending, State::Dropped(DropReason::OverQuota)].map(Some)));
}

#[test]
fn one_pending_push_keeps_neither_the_status_nor_the_messages_of_the_others() {
    let mut store = store();
    let pushes = accept_all(&mut store, (0..4).map(|n| to(n, format!("secret {n}").as_bytes())));
    let bytes = |store: &Store| store.tables.app_record(AppId::DEFAULT).unwrap().stored_bytes;
    let of_one = bytes(&store) / 4;
    (1..4).for_each(|n| store.deliver(pushes[n], TerminalNo(n as u32 + 1)));
    let before = store.tables.bytes_by_tag().unwrap()[&MESSAGES];
    purge(&mut store, 100);
    assert!(
        pushes[1..]
            .iter()
            .all(|push| store.tables.push(*push).is_none() && store.tables.message(*push).is_none())
    );
    assert_eq!(bytes(&store), of_one);
    assert!(store.tables.bytes_by_tag().unwrap()[&MESSAGES] < before / 3);
    assert_eq!(store.tables.message(pushes[0]).unwrap().payload, "secret 0");
    assert_eq!(owed(&store, 1), [pushes[0]]);

    store.deliver(pushes[0], TerminalNo(1));
    purge(&mut store, 100);
    assert!(
        store.tables.rows_by_tag().unwrap().keys().all(|tag| !(0x30..0x70).contains(tag) && *tag != 0xb0)
    );
}

#[test]
fn a_purge_stops_at_the_bundle_that_reaches_its_limit() {
    let mut store = store();
    let nobody = || AcceptPush { audience: Audience::Terminals(Vec::new()), ..to(0, b"x") };
    let pushes = accept_all(&mut store, (0..200).map(|_| nobody()));
    purge(&mut store, 70);
    assert_eq!(pushes.iter().position(|push| store.tables.counts(*push).is_some()), Some(128));
}

#[test]
fn a_list_that_continues_inside_a_bundle_keeps_its_time_limit() {
    let mut store = store();
    let pushes = accept_all(&mut store, (0..10).map(|n| to(n, b"x")));
    let listed = |until_ms| {
        let query =
            PushQuery { app: AppId::DEFAULT, before: Some(pushes[3]), until_ms, ..PushQuery::default() };
        store
            .tables
            .find_pushes(&query, 9, |_, _| true)
            .pushes
            .into_iter()
            .map(|it| it.id)
            .collect::<Vec<_>>()
    };
    assert_eq!(listed(Some(store.at_ms + 1)), [pushes[2], pushes[1], pushes[0]]);
    assert_eq!(listed(Some(store.at_ms)), []);
}

#[test]
fn a_purge_that_must_file_many_rows_first_takes_several_steps() {
    let mut store = store();
    let wide = || AcceptPush { audience: Audience::Terminals(terminals(0..64)), ..to(0, b"x") };
    let nobody = AcceptPush { audience: Audience::Terminals(Vec::new()), ..to(0, b"x") };
    let pushes = accept_all(&mut store, (0..600).map(|_| wide()).chain([nobody]));
    purge(&mut store, 100);
    assert_eq!(rows(&store, OWED), 32 * 1_024);
    assert!(store.tables.counts(pushes[600]).is_some());
    purge(&mut store, 100);
    assert!(store.tables.counts(pushes[600]).is_none());
}

#[test]
fn a_bundle_whose_first_push_settles_during_a_count_is_counted_once() {
    let mut store = store();
    let pushes = accept_all(&mut store, [AcceptPush { ttl_ms: 9, ..to(0, b"x") }, to(1, b"x")]);
    let mut count = PendingCount::default();
    assert!(!store.tables.count_owed(&mut count, 1));
    store.deliver(pushes[0], TerminalNo(1));
    while !store.tables.count_owed(&mut count, 1) {}
    assert_eq!(count.by_app[&AppId::DEFAULT].pushes, 2);
}

#[test]
fn a_purge_counts_the_pushes_that_it_must_write_again() {
    let mut store = store();
    let nobody = || AcceptPush { audience: Audience::Terminals(Vec::new()), ..to(0, b"x") };
    let bundle = |_| (0..63).map(|n| to(n, b"x")).chain([nobody()]);
    let last = accept_all(&mut store, (0..300).flat_map(bundle)).pop().unwrap();
    (0..5).for_each(|_| pass(&mut store, 2_000));
    assert_eq!(rows(&store, OWED), 300 * 63);
    purge(&mut store, 1_000);
    assert!(store.tables.counts(last).is_some());
    purge(&mut store, 1_000);
    assert!(store.tables.counts(last).is_none());
}

#[test]
fn a_replay_with_more_bundles_than_one_slice_holds_applies_every_entry() {
    let (mut leader, mut follower) = (store(), store());
    let pushes: Vec<_> = (0..30).flat_map(|n| accept_all(&mut leader, [to(n, b"x")])).collect();
    pass(&mut leader, 2_000);
    pushes.into_iter().zip(1..).for_each(|(push, no)| leader.deliver(push, TerminalNo(no)));
    let missed = &leader.log[follower.log.len()..];
    let results = follower.machine.apply(missed.to_vec(), None, &mut Vec::new()).unwrap();
    assert_eq!(results.len(), missed.len());
    assert_eq!(follower.tables.applied(), leader.tables.applied());
}

#[test]
fn an_entry_files_at_least_as_many_targets_as_it_accepts() {
    let mut store = store();
    let to_many = AcceptPush { audience: Audience::Terminals((0..64).map(id).collect()), ..to(0, b"") };
    accept_all(&mut store, vec![to_many.clone(); 100]);
    store.at_ms += 2_000;
    accept_all(&mut store, vec![to_many; 100]);
    assert_eq!(rows(&store, OWED), 6_400);
}

#[test]
fn the_pushes_of_one_command_together_stay_within_the_storage_quota() {
    let mut store = store();
    let stored_bytes = Some(2 * to(0, b"").message.size() as u64);
    store.apply(CommandBody::SetQuotas {
        app: AppId::DEFAULT,
        change: QuotaChange { stored_bytes, ..Default::default() },
    });
    let mut open = OpenBundle::default();
    (0..3).for_each(|n| to(n, b"").add_to(&mut open));
    let result = store.apply(CommandBody::AcceptBundle(AcceptBundle {
        pushes: open.close(),
        refused: 0,
        category: None,
        sender: None,
    }));
    let Applied::Bundle(each) = result else { panic!("{result:?}") };
    assert!(matches!(each[..], [Applied::Accepted { .. }, Applied::Accepted { .. }, Applied::Refused(_)]));
}

#[test]
fn a_terminals_message_is_purged_only_by_its_own_command_and_leaves_no_row() {
    for audience in [Audience::Terminals(vec![id(0)]), Audience::All] {
        let mut store = store();
        let origin = Origin { edge: NodeId(1), incarnation: Incarnation(1), lane: Lane::Publish, seq: 1 };
        let body = CommandBody::AcceptPush(AcceptPush { audience, ..to(0, b"") });
        store.entry(vec![Command { origin: Some(origin), body: body.clone() }, Command::own(body)]);
        let pushes = [PushId(1), PushId(2)];
        for push in pushes {
            store.apply(CommandBody::CancelPush { app: AppId::DEFAULT, push, in_flight: Default::default() });
        }
        purge(&mut store, 9);
        assert_eq!(pushes.map(|push| store.tables.push(push).is_some()), [true, false]);
        store.apply(CommandBody::PurgePublishes { settled_before_ms: store.at_ms + 1, limit: 9 });
        assert_eq!([PUSHES, MESSAGES, 0x33, 0x74, 0x75].map(|tag| rows(&store, tag)), [0; 5]);
    }
}

#[test]
fn sessions_with_long_backlogs_expire_over_several_entries() {
    for age_ms in [1_000, 10_000] {
        let mut store = store();
        for n in 0..30 {
            let holder = connection(n, 1, n.into());
            store.connect(open(&holder, 1));
            store.subscribe(&holder, "a");
            store.lose(&holder, 1);
        }
        let push =
            AcceptPush { ttl_ms: 3_600_000, ..accept(message(PushKind::Topic, "a", None), Audience::Topic) };
        accept_all(&mut store, vec![push; 500]);
        pass(&mut store, age_ms);
        store.apply(CommandBody::ExpireSessions { limit: 100 });
        assert_eq!(store.tables.sessions_len(), 11);
        store.apply(CommandBody::ExpireSessions { limit: 100 });
        assert_eq!((store.tables.sessions_len(), owed(&store, 30)), (0, Vec::new()));
    }
}

#[test]
fn a_bundle_finds_the_terminal_that_has_an_id_now_and_in_its_own_app() {
    let mut store = store();
    store.apply(create("other"));
    let accepted = |store: &mut Store, app| {
        let (mut push, mut open) = (to(0, b"x"), OpenBundle::default());
        push.message.app = app;
        push.add_to(&mut open);
        let results = store.apply(CommandBody::AcceptBundle(AcceptBundle {
            pushes: open.close(),
            refused: 0,
            category: None,
            sender: None,
        }));
        matches!(results, Applied::Bundle(all) if matches!(all[..], [Applied::Accepted { .. }]))
    };
    assert!(accepted(&mut store, AppId::DEFAULT) && !accepted(&mut store, AppId(2)));
    store.apply(CommandBody::DeleteTerminals { app: AppId::DEFAULT, terminals: set(1..2) });
    assert!(!accepted(&mut store, AppId::DEFAULT));
    store.register(1);
    assert!(accepted(&mut store, AppId::DEFAULT));
    assert_eq!(owed(&store, 101).len(), 1);
}

#[test]
fn the_sessions_of_a_dead_edge_with_long_backlogs_end_over_several_entries() {
    let mut store = store();
    for n in 0..30 {
        store.subscribe(&connection(n, 1, n.into()), "a");
    }
    accept_all(&mut store, vec![accept(message(PushKind::Topic, "a", None), Audience::Topic); 500]);
    store.apply(CommandBody::EdgeEnded { edge: NodeId(1), incarnation: Incarnation(1) });
    assert_eq!(store.tables.sessions_len(), 11);
    store.apply(CommandBody::ExpireSessions { limit: 100 });
    assert_eq!((store.tables.sessions_len(), store.tables.owed_len(TerminalNo(30), 1)), (0, 0));
}

#[test]
fn a_large_purge_stops_early_only_for_pushes_that_are_not_bundled() {
    for (collapse_key, has_keys, left) in
        [(None, false, 0), (None, true, 0), (Some("k".to_owned()), false, 100)]
    {
        let mut store = store();
        let mut nobody = AcceptPush { audience: Audience::Terminals(Vec::new()), ..to(0, b"x") };
        nobody.options.collapse_key = collapse_key;
        let push = |n: u32| AcceptPush {
            idempotency: has_keys.then(|| IdempotencyKey { key: n.to_string(), digest: 0 }),
            ..nobody.clone()
        };
        accept_all(&mut store, (0..PURGED_PER_STEP_MAX + 100).map(push));
        purge(&mut store, u32::MAX);
        assert_eq!(rows(&store, PUSHES), left);
    }
}
