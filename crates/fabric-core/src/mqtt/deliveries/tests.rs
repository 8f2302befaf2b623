//! Tests of the order and bounds of one connection's delivery queue.

use super::*;

fn push(id: u64) -> Waiting<()> {
    let queued = Queued::new(PushHead::new(PushId(id), EdgeMs::NEVER), Some(()));
    Waiting {
        queued,
        qos: Qos::AtLeastOnce,
        packet_id: None,
        origin: Origin::Push,
        metadata: Metadata::Ready,
    }
}

fn urgent(id: u64) -> Waiting<()> {
    let mut waiting = push(id);
    waiting.queued.head = waiting.queued.head.with_urgency(true);
    waiting
}

fn ids(deliveries: &Deliveries<()>) -> Vec<u64> {
    deliveries.queue.iter().map(|waiting| waiting.queued.head.id().0).collect()
}

fn live() -> Deliveries<()> {
    let mut deliveries = Deliveries::new(1);
    deliveries.feed = Feed::Pulling;
    deliveries.page([], true);
    deliveries
}

#[test]
fn a_full_queue_makes_a_live_terminal_fall_behind_and_pull_when_half_empty() {
    let mut deliveries = live();
    for id in 1..=QUEUED_PER_TERMINAL_MAX as u64 + 5 {
        deliveries.push_live(push(id));
    }
    assert_eq!((deliveries.feed, deliveries.queue.len()), (Feed::Behind, QUEUED_PER_TERMINAL_MAX));
    assert_eq!(deliveries.after.ordinary, PushId(QUEUED_PER_TERMINAL_MAX as u64));
    assert_eq!(deliveries.next_pull(), None);
    while deliveries.queue.len() > PULL_BELOW {
        deliveries.pop();
    }
    assert_eq!(deliveries.next_pull(), Some(OWED_PER_PULL_MAX as u16));
    assert_eq!(deliveries.next_pull(), None, "one pull at a time");
}

#[test]
fn a_page_adds_only_new_pushes_and_the_last_page_makes_the_terminal_live() {
    let mut deliveries = live();
    deliveries.push_live(push(7));
    deliveries.feed = Feed::Behind;
    assert!(deliveries.next_pull().is_some());
    deliveries.push_live(push(9));
    deliveries.page([push(7), push(8)], true);
    deliveries.push_live(push(8));
    deliveries.push_live(push(10));
    let ids: Vec<u64> = deliveries.queue.iter().map(|waiting| waiting.queued.head.id().0).collect();
    assert_eq!(ids, [7, 8, 10]);
}

#[test]
fn a_live_terminal_ignores_a_last_page_and_pulls_again_after_any_other() {
    let mut deliveries = live();
    deliveries.page([push(1)], true);
    assert_eq!((deliveries.feed, deliveries.queue.len()), (Feed::Live, 0));
    deliveries.page([push(1)], false);
    assert_eq!((deliveries.feed, deliveries.queue.len()), (Feed::Behind, 1));
    assert!(deliveries.next_pull().is_some());
}

#[test]
fn a_retained_page_takes_no_room_from_pushes() {
    let mut deliveries = live();
    for _ in 0..QUEUED_PER_TERMINAL_MAX {
        deliveries.enqueue(Waiting { origin: Origin::Retained(None), ..push(0) });
    }
    deliveries.push_live(push(1));
    assert_eq!((deliveries.feed, deliveries.after.ordinary), (Feed::Live, PushId(1)));
    assert!(!deliveries.has_no_retained());
    (0..QUEUED_PER_TERMINAL_MAX).for_each(|_| assert!(deliveries.pop().is_some()));
    assert!(deliveries.has_no_retained());
}

#[test]
fn a_push_for_a_share_is_taken_while_live_and_once() {
    use crate::mqtt::action::Shared;

    let shared = |id| {
        let mut waiting = push(id);
        waiting.queued.shared = Some(Shared::new(TerminalNo(9), Qos::AtLeastOnce));
        waiting
    };
    let mut deliveries = live();
    deliveries.push_live(push(5));
    assert!(deliveries.push_shared(shared(3)), "shares have an order of their own");
    assert!(deliveries.push_shared(shared(3)));
    assert_eq!(deliveries.queue.len(), 2);
    deliveries.feed = Feed::Off;
    assert!(!deliveries.push_shared(shared(4)));
}
#[test]
fn an_urgent_push_overtakes_only_ordinary_pushes_that_have_not_begun() {
    let mut deliveries = live();
    deliveries.resume(Waiting { packet_id: Some(1), origin: Origin::Resumed, ..push(1) });
    deliveries.enqueue(Waiting { packet_id: Some(2), ..push(2) });
    deliveries.enqueue(Waiting { origin: Origin::Retained(None), ..push(3) });
    deliveries.push_live(push(4));
    deliveries.push_live(urgent(5));
    deliveries.push_live(push(6));
    deliveries.push_live(urgent(7));
    assert_eq!(ids(&deliveries), [1, 2, 5, 7, 3, 4, 6]);
    deliveries.push_live(urgent(7));
    assert_eq!(deliveries.queue.len(), 7, "each once");
    assert_eq!(deliveries.after, After { ordinary: PushId(6), urgent: PushId(7) });
}

#[test]
fn a_page_may_bring_urgent_pushes_that_are_older_than_queued_ordinary_ones() {
    let mut deliveries = live();
    deliveries.push_live(push(5));
    deliveries.fall_behind();
    assert!(deliveries.next_pull().is_some());
    deliveries.page([urgent(3), urgent(8), push(5), push(6)], true);
    assert_eq!(ids(&deliveries), [3, 8, 5, 6]);
    deliveries.push_live(urgent(8));
    deliveries.push_live(push(9));
    assert_eq!(ids(&deliveries), [3, 8, 5, 6, 9]);
}

#[test]
fn a_full_queue_takes_some_urgent_pushes_more_and_finds_the_others_with_its_next_pull() {
    let mut deliveries = live();
    let full = QUEUED_PER_TERMINAL_MAX as u64;
    (1..=full + 3).for_each(|id| deliveries.push_live(push(id)));
    let beyond = URGENT_BEYOND_MAX as u64;
    (1_000..1_000 + beyond + 1).for_each(|id| deliveries.push_live(urgent(id)));
    assert_eq!((deliveries.feed, deliveries.queue.len()), (Feed::Behind, (full + beyond) as usize));
    assert_eq!(ids(&deliveries)[..2], [1_000, 1_001]);
    assert_eq!(deliveries.after.urgent, PushId(999 + beyond));
    deliveries.push_live(urgent(5_000));
    assert_eq!(deliveries.after.urgent, PushId(999 + beyond), "nothing may overtake what did not fit");
    assert_eq!(deliveries.next_pull(), None);
    (0..beyond / 2).for_each(|_| assert!(deliveries.pop().is_some()));
    assert!(deliveries.next_pull().is_some(), "before an ordinary one is written");
    let rest = [urgent(1_000 + beyond), urgent(5_000), push(full + 1)];
    deliveries.page(rest, true);
    let urgent_left = beyond as usize / 2;
    assert_eq!(ids(&deliveries)[urgent_left..urgent_left + 3], [1_000 + beyond, 5_000, 1]);
    assert_eq!((deliveries.feed, deliveries.after.ordinary), (Feed::Behind, PushId(full)));
    deliveries.push_live(urgent(5_001));
    assert_eq!(deliveries.after.urgent, PushId(5_001), "none is missing");
    assert_eq!(deliveries.next_pull(), None, "ordinary ones wait until half of the queue is written");
}

#[test]
fn a_terminal_that_pulls_ordinary_pushes_takes_urgent_ones_as_they_are_dispatched() {
    let mut deliveries = Deliveries::new(1);
    deliveries.fall_behind();
    deliveries.push_live(urgent(200));
    assert_eq!(ids(&deliveries), [], "there may be others before it");
    let page = |ids: std::ops::RangeInclusive<u64>| ids.map(push).collect::<Vec<_>>();
    assert!(deliveries.next_pull().is_some());
    deliveries.page([urgent(200)].into_iter().chain(page(1..=63)), false);
    assert!(deliveries.next_pull().is_some());
    deliveries.push_live(push(201));
    (202..=203).for_each(|id| deliveries.push_live(urgent(id)));
    deliveries.page(page(64..=127), false);
    deliveries.push_live(urgent(204));
    assert_eq!(ids(&deliveries)[..5], [200, 202, 203, 204, 1]);
    assert_eq!((deliveries.feed, deliveries.after.ordinary), (Feed::Behind, PushId(125)), "what fits");
}

#[test]
fn an_urgent_push_stays_behind_whatever_holds_a_place_of_the_window() {
    let mut deliveries = live();
    (1..=3).for_each(|id| deliveries.push_live(push(id)));
    // Only the second push has a packet id, as when its QoS 2 exchange is begun ahead of its turn.
    deliveries.queue.to_mut()[1].packet_id = Some(1);
    deliveries.push_live(urgent(4));
    assert_eq!(ids(&deliveries), [1, 2, 4, 3]);
}

#[test]
fn a_page_of_urgent_pushes_alone_may_not_have_all_of_them() {
    let mut deliveries = Deliveries::new(1);
    deliveries.fall_behind();
    assert!(deliveries.next_pull().is_some());
    deliveries.page((1..=64).map(urgent), false);
    deliveries.push_live(urgent(90));
    assert_eq!(deliveries.after.urgent, PushId(64));
    assert!(deliveries.next_pull().is_some());
    deliveries.page([urgent(70), urgent(90)], true);
    assert_eq!(ids(&deliveries)[62..], [63, 64, 70, 90]);
}

#[test]
fn after_the_link_was_lost_an_urgent_push_waits_for_the_pull_like_any_other() {
    let mut deliveries = live();
    deliveries.link_lost();
    deliveries.push_live(urgent(1));
    deliveries.fall_behind();
    deliveries.push_live(urgent(2));
    assert_eq!(ids(&deliveries), []);
}

#[test]
fn a_place_in_the_queue_takes_at_most_56_bytes() {
    let size = size_of::<Waiting<std::sync::Arc<()>>>();
    assert!(size <= 56, "{size}");
}
