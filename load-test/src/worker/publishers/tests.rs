//! Tests how much each publisher sends and when, without real clients.

use super::*;
use crate::step::{Group, GroupName, Hears, Target, Transport, Version};

/// Returns two publishers, which are clients 3 and 4 of their worker and send streams 5 and 6.
fn publishers(qos: u8, copies: u32, pace: Pace, messages_each: Option<u64>) -> Publishers {
    let group = |name, numbers, topic| Group {
        name,
        numbers,
        id: "{n}".into(),
        first_credential: 0,
        filter: None,
        hears: Hears::Nothing,
        topic,
    };
    let topic = Topic { topic: "t/{n}".into(), qos, copies };
    let assignment = Assignment {
        target: Target {
            addresses: Vec::new(),
            transport: Transport::Tcp,
            version: Version::V3,
            keep_alive_s: 0,
            source: None,
            credentials: None,
        },
        groups: vec![
            group(GroupName::Subscribers, 0..3, None),
            group(GroupName::Publishers, 5..7, Some(topic)),
        ],
        publishers: 9,
        payload_len: 100,
        read_delay_us: 0,
    };
    let mut publishers = Publishers::new(&assignment);
    publishers.start(&Publish { seconds: 1.0, messages_each, pace }, 0);
    publishers
}

/// Returns the index of each woken publisher, and how many messages it sends.
fn turn(publishers: &mut Publishers, now_ns: u64) -> Vec<(usize, u64)> {
    let mut places = Vec::new();
    publishers.take_woken(&mut places);
    places
        .into_iter()
        .map(|place| (place, publishers.fill(place, now_ns, &mut Vec::new()).messages))
        .collect()
}

#[test]
fn a_rate_gives_turns_and_nothing_is_left_out_after_a_stall() {
    let mut publishers = publishers(0, 1, Pace::PerSecond(1e3), None);
    assert_eq!(turn(&mut publishers, 0), [(0, 1), (1, 0)]);
    publishers.wake_due(0);
    assert_eq!(publishers.next_ns(), 0);
    turn(&mut publishers, 0);
    assert_eq!(publishers.next_ns(), 1_000_000);
    publishers.wake_due(1_500_000);
    assert_eq!(turn(&mut publishers, 1_500_000), [(1, 1)]);
    publishers.wake_due(9_500_000);
    assert_eq!(turn(&mut publishers, 9_500_000), [(0, 4), (1, 4)]);
    assert_eq!(publishers.sent(9), [0, 0, 0, 0, 0, 5, 5, 0, 0]);
}

#[test]
fn a_closed_loop_goes_on_when_all_have_a_message() {
    let mut publishers = publishers(0, 2, Pace::Outstanding(3), None);
    assert_eq!(turn(&mut publishers, 0), [(0, 3), (1, 3)]);
    publishers.arrived(6, 0);
    assert_eq!(turn(&mut publishers, 0), []);
    publishers.arrived(6, 0);
    assert_eq!(turn(&mut publishers, 0), [(1, 1)]);
    (0..=LOST_AFTER_S).for_each(|_| publishers.give_up_lost());
    assert_eq!(turn(&mut publishers, 0), [(0, 3), (1, 3)]);
}

#[test]
fn a_closed_loop_does_not_wait_for_those_who_are_away() {
    let mut publishers = publishers(0, 3, Pace::Outstanding(1), None);
    publishers.away = 2;
    assert_eq!(turn(&mut publishers, 0), [(0, 1), (1, 1)]);
    publishers.arrived(5, 0);
    assert_eq!(turn(&mut publishers, 0), [(0, 1)]);
}

#[test]
fn unheard_messages_wait_for_their_acknowledgement_and_for_what_the_broker_takes() {
    let mut publishers = publishers(1, 0, Pace::Outstanding(5), Some(6));
    publishers.connected(4, 2);
    assert_eq!(turn(&mut publishers, 0), [(0, 5), (1, 2)]);
    assert_eq!(publishers.in_flight(), 7);
    (0..5).for_each(|_| publishers.acknowledged(3));
    assert_eq!(turn(&mut publishers, 0), [(0, 1)]);
    assert!(publishers.are_done(|client| client == 4) && !publishers.are_done(|_| false));
    publishers.disconnected(4);
    assert_eq!(publishers.in_flight(), 1);
}

#[test]
fn messages_that_nobody_acknowledges_leave_a_few_at_a_time() {
    let mut publishers = publishers(0, 0, Pace::Outstanding(4), Some(6));
    let mut fill = || publishers.fill(0, 0, &mut Vec::new());
    assert_eq!(fill(), Batch { messages: 4, goes_on: true });
    assert_eq!(fill(), Batch { messages: 2, goes_on: false });
}
