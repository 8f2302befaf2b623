//! Tests the order in which pushes with one collapse key replace each other, for small and for broad pushes.

use cluster_proto::{
    AppId, Audience, Level, PushId, PushKind, State, TerminalNo, TerminalSet,
    command::{AcceptOption, AcceptPush, CommandBody, Pace, ReleasePlan, TerminalChange},
    fallback::{FallbackChange, FallbackOptions, Unless},
    profile::{ProfileChange, ProfileDefaults, QuietHours},
    settings::ClusterSettings,
};
use tables::{
    Applied, Queue,
    world::{
        fallback::set_webhook,
        message,
        store::{Store, accept, set},
    },
};

const APP: AppId = AppId::DEFAULT;
const SIZES: [u32; 2] = [10, 200];
const HOUR_MS: u64 = 3_600_000;
const FALLBACK: FallbackOptions = FallbackOptions { after_ms: 9 * HOUR_MS, unless: Unless::Delivered };
const NIGHT: QuietHours = QuietHours { from_minute: 22 * 60, to_minute: 7 * 60 };

/// The terminals have the numbers `1..=size`.
fn store(level: Level, size: u32) -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
    store.finish_deferred();
    store.register(size);
    store.apply(set_webhook(APP));
    store
}

fn keyed() -> AcceptPush {
    let mut push = accept(message(PushKind::Identity, "a", None), Audience::All);
    push.ttl_ms = 99 * HOUR_MS;
    push.options.collapse_key = Some("briefing".to_owned());
    push
}

fn planned(not_before_ms: u64, pace: Pace) -> AcceptPush {
    let mut push = keyed();
    push.options.release = Some(ReleasePlan { not_before_ms, pace });
    push
}

fn urgent() -> AcceptPush {
    let mut push = keyed();
    push.options.urgent = true;
    push
}

/// Accepts a push with a fallback.
fn send(store: &mut Store, push: AcceptPush) -> PushId {
    match store.apply(CommandBody::accept_push(push, vec![AcceptOption::Fallback(FALLBACK)])) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

fn release_at(store: &mut Store, at_ms: u64) {
    store.at_ms = at_ms;
    store.apply(CommandBody::ReleasePushes { limit: 9 });
}

/// Works through the marks like a leader that has nothing in flight. Returns how many commands that took.
fn collapse(store: &mut Store) -> usize {
    let mut commands = 0;
    while let Some(by) = store.tables.pushes_with_older_to_replace(1).pop() {
        let found = store.tables.to_collapse(by, 64).unwrap();
        let pushes = found.replaced.iter().map(|(push, _)| (*push, set([]))).collect();
        store.apply(CommandBody::Collapse { by, pushes, released: found.released, next: found.next });
        commands += 1;
    }
    commands
}

/// Processes all deadlines, at this minute of the terminals' day.
fn hand_over(store: &mut Store, minute: u16) {
    store.at_ms += FALLBACK.after_ms;
    while store.tables.earliest(Queue::Fallback, store.at_ms + 1).is_some() {
        store.apply(CommandBody::Fallback(FallbackChange::HandOver {
            due_before_ms: store.at_ms + 1,
            limit: 1_000,
            local_minutes: [(ProfileDefaults::default().time_zone, minute)].into(),
        }));
    }
}

fn collapsed(store: &Store, push: PushId) -> TerminalSet {
    store.tables.targets(push, State::Collapsed).unwrap()
}

fn set_quiet_hours(store: &mut Store, terminals: TerminalSet, hours: QuietHours) {
    let profile = ProfileChange { quiet_hours: Some(Some(hours)), ..ProfileChange::default() };
    let attributes = Box::default();
    store.apply(CommandBody::Terminal(TerminalChange::UpdateProfiles {
        app: APP,
        terminals,
        attributes,
        profile,
    }));
}

#[test]
fn a_push_is_replaced_by_the_one_that_is_released_after_it_whatever_their_ids() {
    for size in SIZES {
        let mut store = store(Level::V0_4, size);
        let [tuesday, monday] = [2, 1].map(|day| send(&mut store, planned(day * HOUR_MS, Pace::AtOnce)));
        release_at(&mut store, HOUR_MS);
        collapse(&mut store);
        assert_eq!(collapsed(&store, tuesday), set([]));
        release_at(&mut store, 2 * HOUR_MS);
        collapse(&mut store);
        assert_eq!([monday, tuesday].map(|push| collapsed(&store, push)), [set(1..=size), set([])]);
    }
}

#[test]
fn below_level_9_a_push_is_replaced_by_the_one_that_is_accepted_after_it() {
    for size in SIZES {
        let mut store = store(Level::V0_3, size);
        let scheduled = send(&mut store, planned(HOUR_MS, Pace::AtOnce));
        send(&mut store, keyed());
        collapse(&mut store);
        assert_eq!(collapsed(&store, scheduled), set(1..=size));
    }
}

#[test]
fn a_mark_that_is_processed_late_spares_what_was_released_meanwhile() {
    for size in SIZES {
        let mut store = store(Level::V0_4, size);
        let scheduled = send(&mut store, planned(HOUR_MS, Pace::AtOnce));
        let immediate = send(&mut store, keyed());
        release_at(&mut store, HOUR_MS);
        let pushes = vec![(scheduled, set([]))];
        store.apply(CommandBody::Collapse { by: immediate, pushes, released: 0, next: None });
        collapse(&mut store);
        assert_eq!([immediate, scheduled].map(|push| collapsed(&store, push)), [set(1..=size), set([])]);
    }
}

#[test]
fn of_two_overlapping_releases_each_terminal_keeps_the_later_one_and_its_fallback() {
    for size in SIZES {
        let mut store = store(Level::V0_4, size);
        let (first, second) = (set(1..=size / 2), set(size / 2 + 1..=size));
        let paced = send(&mut store, planned(0, Pace::PerSecond(size / 2)));
        release_at(&mut store, 2_000);
        let immediate = send(&mut store, keyed());
        release_at(&mut store, 9_000);
        collapse(&mut store);
        hand_over(&mut store, 0);
        assert_eq!(
            [immediate, paced].map(|push| store.tables.handed_over(push)),
            [first.clone(), second.clone()]
        );
        assert_eq!([paced, immediate].map(|push| collapsed(&store, push)), [first, second]);
    }
}

#[test]
fn only_the_push_that_is_released_last_falls_back() {
    for size in SIZES {
        let mut store = store(Level::V0_4, size);
        let scheduled = send(&mut store, planned(HOUR_MS, Pace::AtOnce));
        let immediate = send(&mut store, keyed());
        release_at(&mut store, HOUR_MS);
        hand_over(&mut store, 0);
        assert_eq!(
            [immediate, scheduled].map(|push| store.tables.handed_over(push)),
            [set([]), set(1..=size)]
        );
    }
}

#[test]
fn scheduled_pushes_to_many_do_not_take_a_command_each() {
    let mut store = store(Level::V0_4, 20_000);
    for day in 1..=30 {
        send(&mut store, planned(day * HOUR_MS, Pace::AtOnce));
    }
    release_at(&mut store, HOUR_MS);
    assert!(collapse(&mut store) <= 2);
}

#[test]
fn an_ordinary_push_leaves_an_urgent_one_to_the_terminals_that_have_quiet_hours() {
    for size in SIZES {
        let mut store = store(Level::V0_4, size);
        set_quiet_hours(&mut store, set([1, 2]), NIGHT);
        let [older, newer] = [urgent(), keyed()].map(|push| send(&mut store, push));
        let found = store.tables.to_collapse(newer, 999).unwrap();
        assert_eq!(found.replaced, [(older, set(1..=size))], "the hours may be removed before the commit");
        collapse(&mut store);
        assert_eq!(collapsed(&store, older), set(3..=size));
        send(&mut store, urgent());
        collapse(&mut store);
        assert_eq!(collapsed(&store, older), set(1..=size));
    }
}

#[test]
fn an_urgent_push_falls_back_only_while_the_ordinary_one_after_it_is_held() {
    for size in SIZES {
        for (minute, expected) in [(23 * 60, set([1, 2])), (12 * 60, set([]))] {
            let mut store = store(Level::V0_4, size);
            set_quiet_hours(&mut store, set([1, 2]), NIGHT);
            let [older, _] = [urgent(), keyed()].map(|push| send(&mut store, push));
            hand_over(&mut store, minute);
            assert_eq!(store.tables.handed_over(older), expected);
        }
    }
}

#[test]
fn terminals_know_a_push_by_its_wave_if_it_has_a_key_and_is_released_after_its_acceptance() {
    let no = TerminalNo(1);
    for (level, has_key, is_by_wave) in
        [(Level::V0_4, true, true), (Level::V0_4, false, false), (Level::V0_3, true, false)]
    {
        let mut store = store(level, 1);
        let mut push = planned(HOUR_MS, Pace::AtOnce);
        push.options.collapse_key.take_if(|_| !has_key);
        let push = send(&mut store, push);
        release_at(&mut store, HOUR_MS);
        store.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
        let wave = store.tables.dispatched_to(push, no).unwrap();
        let id = if is_by_wave { wave } else { push };
        assert_eq!(store.tables.push_metadata(wave).unwrap().id, id);
        store.apply(CommandBody::CancelPush { app: APP, push, in_flight: set([]) });
        let (_, notices) = store.tables.recalls_after(0).unwrap();
        assert_eq!([notices[0].0.id, store.tables.recall_for(id, no).unwrap().id], [id; 2]);
    }
}

#[test]
fn a_push_that_is_released_after_another_has_the_higher_id_even_if_log_time_stands_still() {
    for is_overtaken in [false, true] {
        let mut store = store(Level::V0_4, 1);
        store.at_ms = HOUR_MS;
        let paced = send(&mut store, planned(0, Pace::PerSecond(10)));
        // The next leader's clock is behind.
        store.at_ms = 0;
        if is_overtaken {
            send(&mut store, keyed());
        }
        release_at(&mut store, 0);
        let wave = store.tables.dispatched_to(paced, TerminalNo(1)).unwrap();
        assert_eq!(store.tables.shown_as(wave), Some(if is_overtaken { wave } else { paced }));
    }
}
