//! Tests whose turn it is in a share, and what becomes of the pushes that its members hold.

use cluster_proto::link::Credit;

use super::*;

const SHARE: TerminalNo = TerminalNo(900);
const A: TerminalNo = TerminalNo(1);
const B: TerminalNo = TerminalNo(2);

/// Returns a share with these live members, and no backlog in the tables.
fn share_of(members: &[TerminalNo]) -> ShareTurns {
    let mut shared = ShareTurns::default();
    shared.all_edges_reported();
    members.iter().for_each(|member| online(&mut shared, *member));
    shared.mark_read(SHARE, PushId(0), true);
    shared
}

fn online(shared: &mut ShareTurns, member: TerminalNo) {
    shared.join(SHARE, member, Qos::ExactlyOnce);
    shared.set_live(member, true);
}

fn arrive(shared: &mut ShareTurns, push: u64) -> Option<TerminalNo> {
    shared.arrived(SHARE, PushId(push)).map(|given| given.member)
}

/// Gives out the pushes that came back from members, and lists them as (push, member, dup).
fn give_again(shared: &mut ShareTurns) -> Vec<(u64, TerminalNo, bool)> {
    let mut given = Vec::new();
    while let Want::Again(push) = shared.wants(SHARE) {
        let to = shared.give(SHARE, push).expect("room");
        given.push((push.0, to.member, to.dup));
    }
    given
}

#[test]
fn members_are_served_in_turn_and_each_push_goes_to_one() {
    let mut shared = share_of(&[A, B]);
    let to: Vec<_> = (1..=4).filter_map(|push| arrive(&mut shared, push)).collect();
    assert_eq!(to, [A, B, A, B]);
    assert_eq!(shared.arrived(SHARE, PushId(4)), None, "it is held already");
}

#[test]
fn a_member_with_a_full_window_gets_no_more_until_it_answers() {
    let mut shared = share_of(&[A]);
    let window = SHARED_WINDOW as u64;
    assert!((1..=window).all(|push| arrive(&mut shared, push) == Some(A)));
    assert_eq!(arrive(&mut shared, window + 1), None);
    assert_eq!(shared.wants(SHARE), Want::Nothing);
    shared.settled(SHARE, PushId(3));
    assert!(shared.take_ready().contains(&SHARE));
    assert_eq!(shared.wants(SHARE), Want::Page { after: PushId(window), max: 1 });
    assert_eq!(shared.give(SHARE, PushId(window + 1)).map(|given| given.member), Some(A));
}

#[test]
fn the_window_of_a_member_is_one_for_all_its_shares() {
    let other = TerminalNo(901);
    let mut shared = share_of(&[A]);
    shared.join(other, A, Qos::AtLeastOnce);
    shared.mark_read(other, PushId(0), true);
    for push in 1..=SHARED_WINDOW as u64 {
        let share = if push % 2 == 0 { SHARE } else { other };
        assert!(shared.arrived(share, PushId(push)).is_some());
    }
    assert_eq!(arrive(&mut shared, 100), None);
    assert_eq!(shared.arrived(other, PushId(100)), None);
}

#[test]
fn while_nobody_is_live_pushes_stay_in_the_tables_and_are_read_later() {
    let mut shared = share_of(&[A]);
    shared.set_live(A, false);
    assert_eq!(arrive(&mut shared, 5), None);
    shared.set_live(A, true);
    assert_eq!(arrive(&mut shared, 6), None, "what is before it comes first");
    assert_eq!(shared.take_ready(), BTreeSet::from([SHARE]));
    assert_eq!(shared.wants(SHARE), Want::Page { after: PushId(0), max: SHARED_WINDOW });
    assert!(shared.give(SHARE, PushId(5)).is_some() && shared.give(SHARE, PushId(6)).is_some());
    shared.mark_read(SHARE, PushId(6), true);
    assert_eq!(arrive(&mut shared, 7), Some(A));
}

#[test]
fn what_a_member_leaves_behind_goes_to_another_first_and_in_order() {
    let mut shared = share_of(&[A, B]);
    for push in 1..=4 {
        arrive(&mut shared, push);
    }
    shared.disconnect(A);
    assert_eq!(shared.wants(SHARE), Want::Nothing, "its receipts may be on their way");
    shared.settled(SHARE, PushId(1));
    shared.release_member(A);
    assert_eq!(arrive(&mut shared, 5), None, "what was returned is first");
    assert_eq!(give_again(&mut shared), [(3, B, true)]);
    assert_eq!(shared.holder(SHARE, PushId(3)), Some(B));
}

#[test]
fn what_was_lost_on_its_way_to_a_member_goes_back() {
    let mut shared = share_of(&[A]);
    (1..=3).for_each(|push| assert_eq!(arrive(&mut shared, push), Some(A)));
    shared.begun(SHARE, PushId(3), A);
    shared.retain_reported(A, |push, _| push == PushId(1));
    assert_eq!(give_again(&mut shared), [(2, A, true)]);
}

#[test]
fn a_qos_2_delivery_that_has_begun_stays_with_its_member_and_ends_with_its_session() {
    let mut shared = share_of(&[A, B]);
    arrive(&mut shared, 1);
    shared.begun(SHARE, PushId(1), B);
    assert_eq!(shared.held_with_qos_2(A), [(PushId(1), SHARE)]);
    shared.begun(SHARE, PushId(1), A);
    assert_eq!(shared.held_with_qos_2(A), []);
    shared.release_member(A);
    assert_eq!(give_again(&mut shared), []);
    assert_eq!(shared.disconnected_holders(), [(A, vec![(PushId(1), SHARE)])]);
    online(&mut shared, A);
    assert_eq!(shared.disconnected_holders(), []);
    assert_eq!(shared.session_ended(A), [(PushId(1), SHARE)]);
    assert_eq!(give_again(&mut shared), []);
    assert_eq!(shared.holder(SHARE, PushId(1)), None);
}

#[test]
fn a_push_that_was_not_written_goes_to_another_and_its_member_pauses() {
    let mut shared = share_of(&[A, B]);
    arrive(&mut shared, 1);
    shared.not_written(SHARE, PushId(1), B);
    assert_eq!(shared.holder(SHARE, PushId(1)), Some(A), "B does not hold it");
    shared.not_written(SHARE, PushId(1), A);
    assert_eq!(give_again(&mut shared), [(1, B, false)]);
    assert_eq!(arrive(&mut shared, 2), Some(B));
    shared.unpause();
    assert_eq!(arrive(&mut shared, 3), Some(A));
}

#[test]
fn a_receipt_ends_the_pause_of_a_member() {
    let mut shared = share_of(&[A]);
    arrive(&mut shared, 1);
    arrive(&mut shared, 2);
    shared.not_written(SHARE, PushId(2), A);
    assert_eq!(shared.wants(SHARE), Want::Nothing);
    shared.settled(SHARE, PushId(1));
    assert!(shared.take_ready().contains(&SHARE));
    assert_eq!(give_again(&mut shared), [(2, A, false)]);
}

#[test]
fn a_member_that_unsubscribes_keeps_what_it_holds_and_gets_no_more() {
    let mut shared = share_of(&[A, B]);
    arrive(&mut shared, 1);
    assert_eq!(shared.leave(SHARE, A), [PushId(1)]);
    assert_eq!(shared.holder(SHARE, PushId(1)), Some(A));
    assert_eq!((arrive(&mut shared, 2), arrive(&mut shared, 3)), (Some(B), Some(B)));
    shared.settled(SHARE, PushId(1));
    assert!(!shared.is_member(A));
}

#[test]
fn before_every_edge_has_told_what_its_members_hold_only_new_pushes_are_given() {
    let mut shared = ShareTurns::after(PushId(5));
    assert!(shared.join(SHARE, A, Qos::AtLeastOnce), "the first connected member");
    shared.set_live(A, true);
    assert_eq!(shared.take_ready(), BTreeSet::from([SHARE]));
    assert!(matches!(shared.wants(SHARE), Want::Page { after: PushId(5), .. }), "a new backlog is read");
    shared.mark_read(SHARE, PushId(6), true);
    assert_eq!(arrive(&mut shared, 7), Some(A));
    assert_eq!(shared.wants(SHARE), Want::Nothing);
    assert!(shared.claim(SHARE, PushId(3), B, false));
    shared.all_edges_reported();
    assert_eq!(shared.take_ready(), BTreeSet::from([SHARE]));
    assert!(matches!(shared.wants(SHARE), Want::Page { after: PushId(0), .. }));
    assert_eq!(shared.give(SHARE, PushId(3)), None, "B has it");
    assert_eq!(shared.give(SHARE, PushId(7)), None, "A has it");
    assert!(!shared.claim(SHARE, PushId(3), A, false), "one at a time");
}

#[test]
fn a_share_without_members_that_holds_nothing_is_forgotten() {
    let mut shared = share_of(&[A]);
    arrive(&mut shared, 1);
    shared.release_member(A);
    assert!(!shared.is_online(SHARE) && shared.numbers().is_empty() && !shared.is_member(A));
    assert!(shared.join(SHARE, B, Qos::AtLeastOnce), "the tables are read from the start");
    assert!(matches!(shared.wants(SHARE), Want::Nothing));
    shared.set_live(B, true);
    assert!(matches!(shared.wants(SHARE), Want::Page { after: PushId(0), .. }));
}

#[test]
fn a_share_that_is_gone_frees_the_windows_of_its_members() {
    let mut shared = share_of(&[A]);
    for push in 1..=SHARED_WINDOW as u64 {
        arrive(&mut shared, push);
    }
    let other = TerminalNo(901);
    shared.join(other, A, Qos::AtLeastOnce);
    shared.mark_read(other, PushId(0), true);
    assert_eq!(shared.arrived(other, PushId(50)), None);
    shared.forget(SHARE);
    assert!(matches!(shared.wants(other), Want::Page { .. }));
    assert_eq!(shared.shares_of(A), [other]);
}

#[test]
fn a_message_nobody_keeps_goes_to_the_next_live_member() {
    let mut shared = share_of(&[A, B]);
    shared.join(SHARE, TerminalNo(3), Qos::AtMostOnce);
    let to: Vec<_> = (0..3).filter_map(|_| shared.pick_live(SHARE, |_| false)).collect();
    assert_eq!(to, [A, B, A]);
    shared.set_live(A, false);
    shared.set_live(B, false);
    assert_eq!(shared.pick_live(SHARE, |_| false), None);
    assert_eq!(shared.pick_live(SHARE, |no| no == A), Some(A));
}

#[test]
fn a_push_that_was_left_out_is_read_again() {
    let mut shared = share_of(&[A]);
    arrive(&mut shared, 5);
    shared.read_again_from(PushId(4));
    assert!(matches!(shared.wants(SHARE), Want::Page { after: PushId(3), .. }));
    assert_eq!(shared.give(SHARE, PushId(5)), None, "held");
}

/// Gives new pushes until nobody has room, and returns them.
fn fill(shared: &mut ShareTurns, last: &mut u64) -> Vec<u64> {
    let first = *last + 1;
    while shared.give(SHARE, PushId(*last + 1)).is_some() {
        *last += 1;
    }
    (first..=*last).collect()
}

fn acknowledge(shared: &mut ShareTurns, member: TerminalNo, receive_maximum: Option<u16>, pushes: &[u64]) {
    let pushes = pushes.iter().map(|push| (PushId(*push), SHARE)).collect();
    shared.credit(&Credit { member, receive_maximum, pushes });
}

/// Lets `A` acknowledge everything for some round trips without any commit, and returns the size of each round.
fn run_promptly(shared: &mut ShareTurns, last: &mut u64, rounds: usize) -> Vec<usize> {
    let round = |_| {
        let given = fill(shared, last);
        acknowledge(shared, A, None, &given);
        given.len()
    };
    (0..rounds).map(round).collect()
}

#[test]
fn a_prompt_members_window_doubles_without_commits_until_too_many_receipts_are_uncommitted() {
    let (mut shared, mut last) = (share_of(&[A]), 0);
    let rounds = [&[32, 64, 128, 256, 512][..], &[1024; 15], &[32, 0]].concat();
    assert_eq!(run_promptly(&mut shared, &mut last, rounds.len()), rounds);
    assert_eq!(shared.holder(SHARE, PushId(1)), Some(A), "until the commit");
    (1..=last).for_each(|push| assert_eq!(shared.settled(SHARE, PushId(push)), Some(A)));
    assert_eq!(fill(&mut shared, &mut last).len(), 1024);
}

#[test]
fn a_slow_member_holds_little_more_than_its_receive_maximum() {
    for (receive_maximum, window) in [(Some(1), 2), (Some(64), 65), (None, 33)] {
        let (mut shared, mut last) = (share_of(&[A]), 0);
        for push in 1..=100 {
            fill(&mut shared, &mut last);
            acknowledge(&mut shared, A, receive_maximum, &[push]);
            shared.end_period();
        }
        fill(&mut shared, &mut last);
        assert_eq!(last - 100, window, "{receive_maximum:?}");
    }
}

#[test]
fn a_repeated_or_foreign_credit_frees_no_further_place() {
    let (mut shared, mut last) = (share_of(&[A]), 0);
    fill(&mut shared, &mut last);
    online(&mut shared, B);
    acknowledge(&mut shared, B, None, &[2]);
    shared.set_live(B, false);
    acknowledge(&mut shared, A, None, &[1, 1]);
    (0..2).for_each(|_| drop(shared.end_period()));
    assert_eq!(fill(&mut shared, &mut last).len(), 1);
    shared.settled(SHARE, PushId(1));
    assert_eq!(fill(&mut shared, &mut last).len(), 0);
}

#[test]
fn a_member_that_stalls_is_asked_once_for_its_surplus_when_another_has_room() {
    let (mut shared, mut last) = (share_of(&[A]), 0);
    run_promptly(&mut shared, &mut last, 5);
    let held = fill(&mut shared, &mut last);
    assert!((0..3).all(|_| shared.end_period().is_empty()), "nobody else could take them");
    online(&mut shared, B);
    let asked: Vec<_> = shared.end_period().iter().rev().map(|(held, _)| held.push.0).collect();
    assert_eq!(asked, held[SHARED_WINDOW..]);
    assert_eq!(shared.end_period(), []);
}

#[test]
fn a_member_with_a_low_receive_maximum_gives_up_the_rest_of_its_first_window() {
    let (mut shared, mut last) = (share_of(&[A]), 0);
    let held = fill(&mut shared, &mut last);
    acknowledge(&mut shared, A, Some(1), &[]);
    online(&mut shared, B);
    let asked: Vec<_> = shared.end_period().iter().rev().map(|(held, _)| held.push.0).collect();
    assert_eq!(asked, held[1..]);
}

#[test]
fn a_large_message_or_a_new_connection_shrinks_the_window() {
    let (mut shared, mut last) = (share_of(&[A, B]), 0);
    shared.set_live(B, false);
    run_promptly(&mut shared, &mut last, 5);
    shared.shrink_window(A);
    assert_eq!(fill(&mut shared, &mut last).len(), 2 * SHARED_WINDOW);
    shared.take_back(A);
    online(&mut shared, A);
    assert_eq!(give_again(&mut shared).len(), SHARED_WINDOW);
}
