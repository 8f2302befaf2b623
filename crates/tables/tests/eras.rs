//! Tests what apply does after `cluster accept-loss`.

use cluster_proto::{
    AppId, Audience, Level, PushId, PushKind, State, TerminalNo,
    command::{AcceptOption, CommandBody},
    fallback::{FallbackChange, FallbackOptions, Unless},
    settings::ClusterSettings,
};
use fabric_core::era::Era;
use tables::world::{
    fallback::set_webhook,
    message,
    store::{Store, accept, create, terminals},
};

const NOW_MS: u64 = 1_800_000_000_000;

fn store(level: Level) -> Store {
    let mut store = Store::new();
    store.register(1);
    store.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
    store
}

fn push(store: &mut Store) -> PushId {
    store.push(PushKind::Identity, Audience::Terminals(terminals(0..1)))
}

fn term_after_loss(at_ms: u64) -> u64 {
    Era::of(0).next(at_ms).first_term() + 1
}

#[test]
fn no_push_or_app_gets_the_id_of_a_lost_one_even_if_an_earlier_loss_was_lost_too() {
    let ids = [2, term_after_loss(NOW_MS), term_after_loss(NOW_MS + 5_000)].map(|term| {
        let mut store = store(Level::V0_3);
        store.elect(term);
        (push(&mut store), store.apply(create("shop")))
    });
    assert!(ids.windows(2).all(|pair| pair[0].0 < pair[1].0 && pair[0].1 != pair[1].1), "{ids:?}");
}

#[test]
fn pushes_from_both_sides_of_a_loss_are_owed_in_order_delivered_and_purged() {
    let mut store = store(Level::V0_3);
    let before = push(&mut store);
    store.elect(term_after_loss(NOW_MS));
    let after = push(&mut store);
    let mut store = store.reopened();
    store.elect(term_after_loss(NOW_MS) + 1);
    let all = [before, after, push(&mut store)];
    assert_eq!(all[2], PushId(after.0 + 1), "an election skips nothing");

    let owed = store.tables.owed(TerminalNo(1), PushId(0), PushId(u64::MAX), store.at_ms, usize::MAX);
    assert!(owed.iter().map(|row| row.of).eq(all));
    for push in all {
        store.deliver(push, TerminalNo(1));
        assert_eq!(store.count(push, State::Delivered), 1);
    }
    store.purge();
    assert!(all.iter().all(|push| store.tables.push(*push).is_none()));
}

#[test]
fn a_loss_is_recorded_as_a_gap_for_readers_from_before_it() {
    let mut store = store(Level::V0_3);
    let index = store.machine.applied_position().index;
    store.elect(term_after_loss(NOW_MS));
    let gap = store.tables.gap_after(index).unwrap();
    assert_eq!((gap.from_ms, gap.until_ms), (store.at_ms, NOW_MS));
    assert!(store.tables.gap_after(index + 1).is_none());
}

#[test]
fn below_level_8_ids_continue_as_on_released_members() {
    let mut store = store(Level::V0_2);
    let before = push(&mut store);
    store.elect(term_after_loss(NOW_MS));
    assert_eq!(push(&mut store), PushId(before.0 + 1));
}

#[test]
fn a_loss_restarts_fallback_deadlines_at_the_end_of_the_outage() {
    for is_reopened in [false, true] {
        let mut store = store(Level::V0_3);
        store.apply(set_webhook(AppId::DEFAULT));
        let fallback = AcceptOption::Fallback(FallbackOptions { after_ms: 1_000, unless: Unless::Delivered });
        let request = accept(message(PushKind::Identity, "a", None), Audience::All);
        store.apply(CommandBody::accept_push(request, vec![fallback]));
        let push = store.tables.applied().last_push;
        store.elect(term_after_loss(NOW_MS));
        if is_reopened {
            store = store.reopened();
        }
        for (passed_ms, is_handed_over) in [(60_000, false), (999, false), (1, true)] {
            store.at_ms += passed_ms;
            let step = FallbackChange::HandOver {
                due_before_ms: store.at_ms + 1,
                limit: 100,
                local_minutes: [].into(),
            };
            store.apply(CommandBody::Fallback(step));
            assert_eq!(store.tables.is_handed_over(push, TerminalNo(1)), is_handed_over);
        }
    }
}
