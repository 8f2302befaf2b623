//! Tests of what an edge looks up for clients that ask for metadata and recalls.

use cluster_proto::{
    Level,
    link::{Lookup, LookupReply, PushMetadata, Recall},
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

fn metadata(is_recalled: bool) -> LookupReply {
    let id = PushId(1);
    let metadata =
        PushMetadata { id, time_ms: 1, expires_at_ms: 2, urgent: false, collapse_key: None, is_recalled };
    LookupReply::Metadata(vec![(id, Some(metadata))])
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
    assert!(asking.iter().all(|it| String::from_utf8_lossy(&it.read()).contains(r#""expires":2"#)));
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
