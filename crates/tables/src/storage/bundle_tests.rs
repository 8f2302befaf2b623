//! Tests that a bundle returns what was put into it, and that its stored form is fixed and checked.

use cluster_proto::rows::Withdrawn;
use proptest::prelude::*;

use super::*;

fn row(nos: Range<u32>) -> PushRow {
    let target = |no| SmallTarget { no, marked: no % 2 == 0, state: State::Pending.code(), reported: 0 };
    PushRow {
        app: AppId(1),
        kind: PushKind::Topic,
        reaches_best_effort: true,
        size: 300,
        accepted_at_ms: 10,
        expires_at_ms: 100 + u64::from(nos.start),
        audience_len: nos.len() as u64,
        withdrawn: None,
        settled_at_ms: nos.is_empty().then_some(10),
        idempotency: (nos.len() == 2).then(|| "k".to_owned()),
        options: PushOptions { urgent: nos.len() == 1, ..PushOptions::default() },
        replaced_by: None,
        collapsing: false,
        release: None,
        audience: AudienceRow::Small(nos.map(target).collect()),
    }
}

/// Returns a bundle of push 5 with two terminals, push 6 with none, and push 9 with one.
fn bundle() -> Bundle {
    let mut bundle = Bundle::new(AppId(1), Sender::Terminal, PushId(5), 10);
    for (id, nos) in [(5, 1..3), (6, 3..3), (9, 4..5)] {
        bundle.append(NewSlot::of_row(PushId(id), &row(nos), Sender::Terminal));
    }
    bundle
}

#[test]
fn a_push_keeps_its_terminals_when_others_are_removed() {
    let mut bundle = bundle();
    assert_eq!(
        [4, 5, 6, 7, 300].map(|id| bundle.push(PushId(id))),
        [None, Some(row(1..3)), Some(row(3..3)), None, None]
    );
    bundle.remove(&[PushId(5)]);
    assert_eq!([5, 6, 9].map(|id| bundle.push(PushId(id))), [None, Some(row(3..3)), Some(row(4..5))]);
}

#[test]
fn a_bundle_is_queued_by_its_first_expiry_and_its_first_settled_push() {
    let mut bundle = bundle();
    assert_eq!(bundle.queued(), Queued { expires_at_ms: Some(101), settled_at_ms: Some(10) });
    bundle.update(PushId(5), &PushRow { withdrawn: Some(Withdrawn::Cancelled), ..row(1..3) });
    bundle.remove(&[PushId(6)]);
    assert_eq!(bundle.queued(), Queued { expires_at_ms: Some(104), settled_at_ms: None });
}

#[test]
fn a_bundle_has_one_app_one_kind_of_sender_and_at_most_64_ids_and_64_targets() {
    let bundle = bundle();
    let has_room = |id, sender, row: &PushRow| bundle.has_room(&NewSlot::of_row(id, row, sender));
    assert!(!has_room(PushId(10), Sender::BackEnd, &row(0..0)));
    assert!(has_room(PushId(68), Sender::Terminal, &row(0..61)));
    assert!(
        !has_room(PushId(69), Sender::Terminal, &row(0..0))
            && !has_room(PushId(10), Sender::Terminal, &row(0..62))
    );
    assert!(!has_room(PushId(10), Sender::Terminal, &PushRow { app: AppId(2), ..row(0..0) }));
}

/// Stored data must stay readable: never edit these bytes after a release.
#[test]
fn a_stored_bundle_stays_as_it_is() {
    let bytes = bundle().row.encode();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        "020101050a000300020101000000ac025b000001016b01020101000000ac025d0001000004030101010000ac025e0000\
         0003010000000201000004010000"
    );
    assert_eq!(Bundle::decode(&keys::push(PushId(9)), &bytes), Ok(Some(bundle())));
}

proptest! {
    #[test]
    fn a_damaged_bundle_is_an_error_or_can_be_read(at: prop::sample::Index, byte: u8, last in 0..100_u64) {
        let mut bytes = bundle().row.encode();
        *at.get_mut(&mut bytes) = byte;
        if let Ok(Some(bundle)) = Bundle::decode(&keys::push(PushId(last)), &bytes) {
            prop_assert!(bundle.slots().all(|(id, _)| bundle.covers(id) && bundle.push(id).is_some()));
            prop_assert!(bundle.pending().all(|(key, value)| bundle.owed(key.push, key.no).is_none_or(|it| it.topic == value.topic)));
        }
    }
}
