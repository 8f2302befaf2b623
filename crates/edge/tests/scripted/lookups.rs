//! Tests of what an edge looks up for clients that ask for metadata and recalls.

use cluster_proto::{
    Level,
    bundle::OpenBundle,
    link::{DirectPush, DirectPushes, Lookup, LookupReply, PushMetadata, Recall, Timing},
};

use super::*;

const NOTICE_OF_1: &[u8] = b"\x30\x16\0\x12$carillon/recalled\x001";

/// Returns the terminal, and whether its CONNACK grants metadata.
fn ask(script: &mut Script, no: u32) -> (Terminal, bool) {
    let property = "\x26\0\x11carillon-metadata\0\x011";
    let terminal =
        script.open(format!("\x10\x28\0\x04MQTT\x05\x02\0\0\x17{property}\0\x04{no:04}").as_bytes());
    let is_granted = terminal.read().ends_with(property.as_bytes());
    (terminal, is_granted)
}

fn reply(script: &mut Script, reply: LookupReply) {
    script.deliver(Deliver::Lookup(reply));
    script.run();
}

/// How far the leader's log time is ahead of true time.
const AHEAD_MS: i64 = 300;

/// Returns the metadata of a push of [`bundle`] or [`timed`].
fn metadata_of(id: u8) -> (PushId, PushMetadata) {
    let (id, time_ms, expires_at_ms) = (PushId(id.into()), 600, 59_700);
    (id, PushMetadata { id, time_ms, expires_at_ms, urgent: false, collapse_key: None, is_recalled: false })
}

fn metadata(is_recalled: bool) -> LookupReply {
    let (id, metadata) = metadata_of(1);
    LookupReply::Metadata(vec![(id, Some(PushMetadata { is_recalled, ..metadata }))])
}

fn timed(id: u8, targets: &[u32]) -> Deliver {
    let Deliver::Push(delivery) = push(id, targets) else { unreachable!() };
    Deliver::Timed(delivery, Timing { accepted_at_ms: LeaderMs(900), trace: None })
}

/// Each head is a push and its terminal.
fn bundle(heads: &[(u8, u32)]) -> DirectPushes {
    let mut open = OpenBundle::default();
    for &(id, no) in heads {
        let (push, target, expires_at_ms) = (PushId(id.into()), TerminalNo(no), LeaderMs(60_000));
        open.push(
            DirectPush { push, target, marked: false, best_effort: false, expires_at_ms, urgent: false },
            &message(id),
        );
    }
    DirectPushes { accepted_at_ms: LeaderMs(900), pushes: open.close() }
}

fn looked_up(script: &Script) -> Vec<u64> {
    let ids =
        script.lookups.iter().filter_map(|it| if let Lookup::Metadata(ids) = it { Some(ids) } else { None });
    ids.flatten().map(|id| id.0).collect()
}

#[test]
fn metadata_that_travels_with_pushes_needs_no_lookup_and_gives_every_client_the_same_bytes() {
    let all = [1, 2, 3, 4];
    let run = |frames: Vec<Deliver>| {
        let mut script = Script::new();
        let terminals =
            [ask(&mut script, 1).0, ask(&mut script, 2).0, script.connect(3), ask(&mut script, 4).0];
        frames.into_iter().for_each(|frame| script.deliver(frame));
        script.run();
        let looked_up = looked_up(&script);
        let found = looked_up.iter().map(|id| metadata_of(*id as u8)).map(|(id, it)| (id, Some(it)));
        reply(&mut script, LookupReply::Metadata(found.collect()));
        (looked_up, terminals.each_ref().map(Terminal::read))
    };
    let heads = [(1, 1), (1, 2), (1, 3), (1, 4), (2, 1), (2, 2), (2, 3), (2, 4), (3, 4)];
    let (ids, bytes) = run(vec![Deliver::Bundle(bundle(&heads))]);
    assert_eq!(ids, [1, 2, 3]);
    assert_eq!(
        bytes.each_ref().map(|it| String::from_utf8_lossy(it).matches("\"time\":600").count()),
        [2, 2, 0, 3]
    );
    assert_eq!(run(vec![Deliver::DescribedBundle(bundle(&heads), AHEAD_MS)]), (vec![], bytes.clone()));
    let singly = [(1, &all[..]), (2, &all[..]), (3, &all[3..])]
        .map(|(id, targets)| [Deliver::Metadata(vec![metadata_of(id)]), timed(id, targets)]);
    assert_eq!(run(singly.concat()), (vec![], bytes));
}

#[test]
fn a_push_with_metadata_does_not_overtake_one_that_waits_and_does_not_follow_its_recall() {
    let mut script = Script::new();
    let (terminal, _) = ask(&mut script, 1);
    script.deliver(timed(1, &[1]));
    script.deliver(Deliver::DescribedBundle(bundle(&[(2, 1), (3, 1)]), AHEAD_MS));
    script.run();
    assert_eq!((looked_up(&script), terminal.read()), (vec![1], vec![]));
    let recall = (Recall { id: PushId(2), wave: PushId(2) }, TerminalSet::one(TerminalNo(1)));
    reply(&mut script, LookupReply::Recalls { upto: 7, recalls: vec![recall] });
    reply(&mut script, metadata(false));
    let text = String::from_utf8_lossy(&terminal.read()).into_owned();
    assert_eq!(Vec::from_iter(text.split(r#""id":""#).skip(1).map(|rest| &rest[..1])), ["1", "3"]);
}

#[test]
fn only_the_pushes_of_a_page_that_lack_metadata_are_looked_up() {
    let mut script = Script::new();
    script.owed = vec![(PushId(1), message(1)), (PushId(2), message(2))];
    script.deliver(Deliver::Metadata(vec![metadata_of(1)]));
    ask(&mut script, 1);
    assert_eq!(looked_up(&script), [2]);
}

#[test]
fn metadata_from_a_lost_link_is_not_used_on_the_next() {
    let mut script = Script::new();
    script.deliver(Deliver::Metadata(vec![metadata_of(1)]));
    script.run();
    script.redirect();
    script.owed = vec![(PushId(1), message(1))];
    ask(&mut script, 1);
    assert_eq!(looked_up(&script), [1]);
}

#[test]
fn clients_that_ask_share_one_lookup_and_the_others_do_not_wait_for_it() {
    let mut script = Script::new();
    let plain = script.connect(1);
    assert_eq!(script.lookups, []);
    let asking = [2, 3].map(|no| ask(&mut script, no).0);
    script.deliver(push(1, &[1, 2, 3]));
    script.run();
    assert_eq!(script.lookups, [Lookup::Recalls(None), Lookup::Metadata(vec![PushId(1)])]);
    assert_eq!((received(&plain), asking[0].read()), (vec![1], vec![]));
    reply(&mut script, metadata(false));
    assert!(asking.iter().all(|it| String::from_utf8_lossy(&it.read()).contains(r#""expires":59700"#)));
}

#[test]
fn metadata_is_granted_only_at_level_8() {
    let mut script = Script::new();
    assert!(ask(&mut script, 1).1);
    script.tell(FromLeader::Control(LeaderControl::Level(Level::V0_2)));
    assert!(!ask(&mut script, 2).1);
}

#[test]
fn a_push_whose_metadata_says_recalled_is_not_written() {
    let mut script = Script::new();
    let (terminal, _) = ask(&mut script, 1);
    script.deliver(push(1, &[1]));
    script.run();
    reply(&mut script, metadata(true));
    assert_eq!(terminal.read(), NOTICE_OF_1);
}

#[test]
fn lookups_are_repeated_on_a_new_link_but_not_in_a_new_incarnation() {
    let mut script = Script::new();
    let (terminal, _) = ask(&mut script, 1);
    reply(&mut script, LookupReply::Recalls { upto: 7, recalls: Vec::new() });
    script.deliver(push(2, &[1]));
    script.send(&terminal, b"\x32\x15\0\x0f$carillon/shown\0\x09\x001");
    script.run();
    script.lookups.clear();
    script.redirect();
    let shown = Lookup::Shown(vec![(TerminalNo(1), vec![PushId(1)])]);
    assert_eq!(
        std::mem::take(&mut script.lookups),
        [Lookup::Recalls(Some(7)), Lookup::Metadata(vec![PushId(2)]), shown]
    );
    reply(&mut script, LookupReply::Shown(vec![vec![Recall { id: PushId(1), wave: PushId(1) }]]));
    assert_eq!(terminal.read(), [NOTICE_OF_1, &pubacks([9])].concat());

    script
        .tell(FromLeader::Control(LeaderControl::Refused { reason: String::new(), incarnation_over: true }));
    ask(&mut script, 1);
    assert_eq!(script.lookups, [Lookup::Recalls(None)]);
}

#[test]
fn a_reported_language_is_repeated_on_a_new_link_and_acknowledged_once_it_is_stored() {
    let mut script = Script::new();
    let (terminal, _) = ask(&mut script, 1);
    script.send(&terminal, b"\x32\x19\0\x12$carillon/language\0\x09\0de");
    script.run();
    script.redirect();
    assert_eq!(script.lookups.iter().filter(|it| matches!(it, Lookup::Profiles(..))).count(), 2);
    assert!(terminal.read().is_empty());
    reply(&mut script, LookupReply::Profiles { are_stored: true });
    assert_eq!(terminal.read(), pubacks([9]));
}
