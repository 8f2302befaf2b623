//! Tests the dispatch of bundled pushes that are for several terminals.

use cluster_proto::{
    bundle::{BUNDLE_BYTES, BUNDLE_LEN_MAX, OpenBundle},
    command::TerminalChange,
    profile::{ProfileChange, QuietHours},
    quiet::MINUTE_MS,
};
use tables::Effect;

use super::{
    quiet_hours::{MORNING_MS, begin_night, lasting, move_to},
    *,
};
use crate::{leader::quiet_profiles::QuietProfiles, quiet};

/// The terminals 1 (`a`) and 2 (`b`) are at the first edge, 3 (`c`) is at the second, and 4 (`d`) is offline.
pub(super) fn world(level_of_second: Level) -> (World, [LinkId; 2]) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    assert_eq!(w.register(&["a", "b", "c", "d"]), [1, 2, 3, 4].map(TerminalNo));
    let links = [w.link_edge(1), w.link_edge_at(2, level_of_second)];
    for (link, name) in [(links[0], "a"), (links[0], "b"), (links[1], "c")] {
        w.connect(link, w.bind(name));
    }
    links.iter().for_each(|link| drop(w.take(*link)));
    (w, links)
}

pub(super) fn to(names: &[&str]) -> AcceptPush {
    lasting(terminals(names), false)
}

/// Commits pushes, and returns one hint for them all.
pub(super) fn commit_as_bundle(w: &mut World, pushes: Vec<AcceptPush>) -> Event {
    let (mut messages, mut heads, mut accepted_at_ms) = (OpenBundle::default(), Vec::new(), None);
    for (index, push) in pushes.into_iter().enumerate() {
        let (_, effects) = w.commit_unseen(Command::own(CommandBody::AcceptPush(push)));
        let [Effect::Accepted(push)] = &effects[..] else { panic!("{effects:?}") };
        messages.push((), &push.message);
        accepted_at_ms = push.accepted_at_ms;
        let (expires_at_ms, urgent) = (push.head.expires_at_ms(), push.head.is_urgent());
        heads.extend(push.pending.iter().map(|target| {
            (
                index,
                DirectPush {
                    push: push.of,
                    target,
                    marked: false,
                    best_effort: false,
                    expires_at_ms,
                    urgent,
                },
            )
        }));
    }
    let accepted_at_ms = accepted_at_ms.expect("a push");
    Event::Direct(DirectPushes { accepted_at_ms, pushes: messages.close().select(heads) })
}

pub(super) fn push_bundle(w: &mut World, pushes: Vec<AcceptPush>) {
    let hint = commit_as_bundle(w, pushes);
    w.event(hint);
}

/// Returns the push and terminal of each delivery, by frame.
fn frames(w: &mut World, link: LinkId) -> Vec<Vec<(u64, u32)>> {
    let pairs = |sent| match sent {
        Sent::Deliver(Deliver::Bundle(all)) => {
            Some(all.pushes.heads().map(|it| (it.push.0, it.target.0)).collect())
        }
        Sent::Deliver(Deliver::Timed(one, _)) => {
            Some(one.targets.iter().map(|no| (one.push.0, no.0)).collect())
        }
        _ => None,
    };
    w.take(link).into_iter().filter_map(pairs).collect()
}

fn holders(w: &World, push: u64) -> Vec<u32> {
    w.leader.handed.of(PushId(push)).iter().map(|no| no.0).collect()
}

#[test]
fn pushes_to_several_terminals_take_one_frame_per_edge_and_are_in_flight_to_the_connected_ones() {
    let (mut w, [first, second]) = world(Level::V0_3);
    push_bundle(&mut w, vec![to(&["a", "b", "c", "d"]), to(&["d"]), to(&["b", "c"])]);
    assert_eq!(frames(&mut w, first), [[(1, 1), (1, 2), (3, 2)]]);
    assert_eq!(frames(&mut w, second), [[(1, 3), (3, 3)]]);
    assert_eq!([1, 2, 3].map(|push| holders(&w, push)), [vec![1, 2, 3], vec![], vec![2, 3]]);
}

#[test]
fn a_push_with_a_terminal_at_an_edge_without_bundles_goes_out_once_and_in_its_place() {
    let (mut w, [first, old]) = world(Level::V0_2);
    push_bundle(&mut w, vec![to(&["a", "b"]), to(&["a", "c"]), to(&["b"])]);
    assert_eq!(frames(&mut w, first), [vec![(1, 1), (1, 2)], vec![(2, 1)], vec![(3, 2)]]);
    assert_eq!(frames(&mut w, old), [[(2, 3)]]);
    assert_eq!(holders(&w, 2), [1, 3]);
}

#[test]
fn a_frame_has_at_most_64_heads_and_all_those_of_a_push() {
    let (mut w, [link, _]) = world(Level::NEWEST);
    let mut pushes = vec![to(&["a", "b"]); BUNDLE_LEN_MAX];
    pushes[0] = to(&["a"]);
    push_bundle(&mut w, pushes);
    let frames = frames(&mut w, link);
    assert_eq!(Vec::from_iter(frames.iter().map(Vec::len)), [63, 64]);
    assert!(frames.concat().is_sorted());
}

#[test]
fn a_frame_counts_the_bytes_of_a_message_for_each_head() {
    let (mut w, [link, _]) = world(Level::NEWEST);
    let mut push = to(&["a", "b"]);
    push.message.payload = vec![7; BUNDLE_BYTES / 4].into();
    push_bundle(&mut w, vec![push; 3]);
    assert_eq!(Vec::from_iter(frames(&mut w, link).iter().map(Vec::len)), [4, 2]);
}

#[test]
fn a_large_message_for_several_terminals_travels_once_to_their_edge() {
    let (mut w, [link, _]) = world(Level::NEWEST);
    let mut push = to(&["a", "b"]);
    push.message.payload = vec![7; BUNDLE_BYTES / 4 * 3].into();
    push_bundle(&mut w, vec![push]);
    let is_for_both =
        |sent: &Sent| matches!(sent, Sent::Deliver(Deliver::Timed(one, _)) if one.targets.len() == 2);
    assert_eq!(w.take(link).into_iter().filter(is_for_both).count(), 1);
}

#[test]
fn a_push_that_is_recalled_before_its_hint_arrives_reaches_none_of_its_terminals() {
    let (mut w, [link, _]) = world(Level::NEWEST);
    let hint = commit_as_bundle(&mut w, vec![to(&["a", "b"]); 3]);
    w.event(Event::Ask(Question::Cancel(APP, PushId(2), None, oneshot::channel().0)));
    w.event(hint);
    assert_eq!(frames(&mut w, link).concat(), [(1, 1), (1, 2), (3, 1), (3, 2)]);
}

#[test]
fn quiet_hours_hold_a_push_only_for_the_quiet_terminal_and_until_it_rewinds() {
    let (mut w, [link, _]) = world(Level::NEWEST);
    begin_night(&mut w);
    move_to(&mut w, TerminalNo(2), "Asia/Tokyo");
    push_bundle(&mut w, vec![to(&["a", "b"]), lasting(terminals(&["a", "b"]), true), to(&["a", "b"])]);
    assert_eq!(frames(&mut w, link), [[(1, 2), (2, 1), (2, 2), (3, 2)]]);
    assert_eq!(holders(&w, 1), [2]);

    w.now.log_ms = MORNING_MS;
    push_bundle(&mut w, vec![to(&["a", "b"])]);
    assert_eq!(frames(&mut w, link), [[(4, 2)]]);
    w.pass(TICK_MS);
    let rewinds = |sent: &Sent| matches!(sent, Sent::Deliver(Deliver::Rewind(set)) if set.only() == Some(TerminalNo(1)));
    assert!(w.take(link).iter().any(rewinds));
}

#[test]
fn cached_profiles_follow_the_clock_and_every_change_of_a_profile_or_the_defaults() {
    let (mut w, _) = world(Level::NEWEST);
    let mut cache = QuietProfiles::default();
    assert!(cache.begin(&w.tables, APP, 0).is_none());
    begin_night(&mut w);
    let zone =
        |zone: Option<&str>| ProfileChange { time_zone: Some(zone.map(str::to_owned)), ..Default::default() };
    let hours = |hours| ProfileChange { quiet_hours: Some(hours), ..Default::default() };
    let noon = QuietHours { from_minute: 700, to_minute: 745 };
    let own = |no, change| TerminalChange::RecordProfiles(APP, vec![(TerminalNo(no), change)]);
    for change in [
        own(1, zone(Some("Asia/Kathmandu"))),
        own(2, hours(Some(noon))),
        own(3, hours(Some(QuietHours::OFF))),
        own(4, zone(Some("Asia/Kathmandu"))),
        TerminalChange::SetProfileDefaults(APP, zone(Some("America/Lima"))),
        own(1, zone(None)),
        TerminalChange::SetProfileDefaults(APP, hours(None)),
        own(4, hours(Some(noon))),
    ] {
        // Fill the cache before the change, in the same minute as the first check below.
        cache.begin(&w.tables, APP, 0);
        w.apply(CommandBody::Terminal(change));
        for now_ms in (0..24 * 60).step_by(15).map(|minute| minute * MINUTE_MS) {
            let app = cache.begin(&w.tables, APP, now_ms).expect("the app has had quiet hours");
            for no in [1, 2, 3, 4].map(TerminalNo).into_iter().chain([TerminalNo::UNREGISTERED_FIRST]) {
                let expected = quiet::is_quiet(&w.tables, APP, no, now_ms);
                assert_eq!(cache.is_quiet(&w.tables, app, no), expected, "{no:?} at {now_ms}");
            }
        }
    }
}
