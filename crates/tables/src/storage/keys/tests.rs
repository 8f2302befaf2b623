//! Tests that keys sort in scan order, and that their stored bytes do not change.

use cluster_proto::TerminalId;

use cluster_proto::receipts::Feed;

use super::*;

fn id(text: &str) -> TerminalId {
    TerminalId::new(text).expect("valid")
}

#[test]
fn keys_sort_in_scan_order() {
    let (app_1, no, p) = (AppId(1), TerminalNo(7), PushId(9));
    let ascending = [
        vec![
            owed(true, no, PushId(256)),
            owed_broad(true, no, PushId(0)),
            owed(false, no, PushId(255)),
            owed(false, no, PushId(256)),
            owed(false, TerminalNo(8), PushId(0)),
        ],
        vec![block_pending(false, 1, PushId(u64::MAX)), block_pending(false, 2, PushId(0))],
        vec![
            wave_of(p, no, PushId(256)),
            waves_from(p, TerminalNo(8)),
            wave_of(p, TerminalNo(8), PushId(1)),
            wave_of(p, TerminalNo(u32::MAX), PushId(0)),
        ],
        vec![set(p, 0, 5), set(p, 1, 0), set(p, 256, 0), set(PushId(10), 0, 0)],
        vec![expiry(999, PushId(u64::MAX)), expiry(1000, PushId(0))],
        vec![terminal_id(app_1, &id("a")), terminal_id(app_1, &id("b")), terminal_id(AppId(2), &id("a"))],
        vec![filter(app_1, "b", 0), filter(app_1, "b", 9), filter(app_1, "aa", 0)],
        vec![push(PushId(255)), push(PushId(256))],
        vec![
            collapse_key(app_1, "b", no, PushId(9)),
            collapse_key(app_1, "b", TerminalNo(u32::MAX), PushId(0)),
            collapse_key(app_1, "aa", no, PushId(0)),
        ],
        vec![receipts(app_1, 255, 9), receipts(app_1, 256, 0), receipts(app_1, 256, 1)],
        vec![seen_all(), seen(255, 9), seen_on(256), seen(256, 0), seen(256, 256)],
        [0, 9, 256].map(|block| in_block(tagged_blocks(app_1, "k", "v"), block)).to_vec(),
        vec![outbound(no, 255), outbound(no, 256), inbound(no, 0), outbound(TerminalNo(8), 0)],
        vec![retained(app_1, "a"), retained(app_1, "a/b"), retained(app_1, "b"), retained(AppId(2), "a")],
        vec![
            retained_expiry(999, AppId(9), "z"),
            before_time(retained_expiries(), 1000),
            retained_expiry(1000, app_1, "a"),
        ],
    ];
    for keys in ascending {
        assert!(keys.is_sorted(), "{keys:x?}");
    }
}

#[test]
fn the_prefix_of_a_filter_matches_no_other_filter() {
    let prefix = filter_blocks(AppId(1), "a");
    for other in ["a\0", "a/b", "aa", "a\0\0\0\0\0"] {
        assert!(!filter(AppId(1), other, 0).starts_with(&prefix), "{other:?}");
    }
}

#[test]
fn the_prefix_of_a_tag_or_alias_matches_no_other() {
    let app = AppId(1);
    let all = [
        tagged_blocks(app, "a", "b"),
        tagged_blocks(app, "a", "bc"),
        tagged_blocks(app, "ab", "c"),
        tagged_blocks(app, "a", ""),
        aliased_blocks(app, "a"),
        aliased_blocks(app, "a\0"),
        aliased_blocks(AppId(2), "a"),
    ];
    for (n, blocks) in all.iter().enumerate() {
        let inside = |key: &Key| in_block(key.clone(), 0).starts_with(blocks);
        assert!(all.iter().enumerate().all(|(other, key)| inside(key) == (n == other)));
    }
}

#[test]
fn tags_lie_in_the_order_of_their_families() {
    let keys = [
        head(),
        temporary_waiting_all(),
        wildcards(),
        withdrawns(),
        retained_message(AppId(1), "a"),
        owed_by(false, TerminalNo(0)),
        set_blocks(PushId(1)),
        retained_count(AppId(1)),
        webhooks(Feed::Receipts),
    ];
    let families: Vec<_> = keys.iter().map(|key| Family::of(key)).collect();
    assert_eq!(families, Family::ALL);
}

#[test]
fn fields_are_parsed_back_from_keys() {
    let key = set(PushId(4), 0x0102, 16);
    assert_eq!(block_and_kind_of(&key), Some((0x0102, 16)));
    assert_eq!(push_of(&owed(false, TerminalNo(1), PushId(77))), Some(PushId(77)));
    let key = collapse_key(AppId(1), "k", TerminalNo(3), PushId(4));
    assert_eq!(collapse_key_of(&key), Some((TerminalNo(3), PushId(4))));
    assert_eq!(no_of(&session_expiry(5, TerminalNo(6))), Some(TerminalNo(6)));
    assert_eq!(time_of(&session_expiry(5, TerminalNo(6))), Some(5));
    assert_eq!(text_of(&terminal_id(AppId(3), &id("tv-1"))), Some("tv-1"));
    assert_eq!(app_of(&wildcard(AppId(3), "a/#")), Some(AppId(3)));
    assert_eq!(block_of(&filter(AppId(1), "x", 513)), Some(513));
    assert_eq!(block_of(&in_block(aliased_blocks(AppId(1), "x"), 513)), Some(513));
    assert_eq!(packet_id_of(&inbound(TerminalNo(1), 513)), Some(513));
    assert_eq!(retained_topic_of(&retained_expiry(5, AppId(3), "a/b")), Some((AppId(3), "a/b")));
    assert_eq!(no_of(&share_member(TerminalNo(1), TerminalNo(2))), Some(TerminalNo(2)));
    let key = handed_out(PushId(1), TerminalNo(2), TerminalNo(3), 4);
    assert_eq!(handed_out_target_of(&key), Some(TerminalNo(2)));
    assert_eq!(receipts_place_of(&receipts(AppId(1), 258, 3)), Some((258, 3)));
    assert_eq!(receipts_place_of(&receipts_of(AppId(1))), None);
}

#[test]
fn the_end_of_a_prefix_is_after_all_its_keys() {
    assert_eq!(prefix_end(&[1, 2])[..], [1, 3]);
    assert_eq!(prefix_end(&[1, 0xff])[..], [2]);
}

/// Stored data must stay readable. To change a key, add a new tag; never edit these expected bytes.
#[test]
fn stored_keys_stay_as_they_are() {
    let golden = [
        (terminal_id(AppId(1), &id("tv")), "10000000017476"),
        (filter(AppId(1), "a/b", 2), "240000000100000003612f620002"),
        (in_block(tagged_blocks(AppId(1), "k", "v"), 2), "1600000001000000016b00000001760002"),
        (in_block(aliased_blocks(AppId(1), "u"), 2), "170000000100000001750002"),
        (seen(258, 2), "18000001020002"),
        (last_connection(TerminalNo(3)), "ae00000003"),
        (app_count(AppId(1)), "0800000001"),
        (push(PushId(258)), "300000000000000102"),
        (owed(false, TerminalNo(3), PushId(4)), "5800000003020000000000000004"),
        (owed(true, TerminalNo(3), PushId(4)), "5800000003000000000000000004"),
        (block_pending(false, 3, PushId(4)), "5900030000020000000000000004"),
        (block_pending(true, 3, PushId(4)), "5900030000000000000000000004"),
        (owed_broad(false, TerminalNo(3), PushId(4)), "5800000003030000000000000004"),
        (owed_broad(true, TerminalNo(3), PushId(4)), "5800000003010000000000000004"),
        (block_planned(false, 3, PushId(4)), "5900030000030000000000000004"),
        (block_planned(true, 3, PushId(4)), "5900030000010000000000000004"),
        (
            collapse_key(AppId(1), "k", TerminalNo(3), PushId(4)),
            "3500000001000000016b000000030000000000000004",
        ),
        (collapse(PushId(4)), "360000000000000004"),
        (collapsing(PushId(4)), "370000000000000004"),
        (set(PushId(5), 6, 7), "600000000000000005000607"),
        (release_due(258, PushId(3)), "3800000000000001020000000000000003"),
        (
            timer_of_app(AppId(1), &release_due(258, PushId(3))),
            "77000000013800000000000001020000000000000003",
        ),
        (wave(PushId(3)), "390000000000000003"),
        (wave_time(PushId(3)), "ed0000000000000003"),
        (refusals(cluster_proto::NodeId(2), 1, 3_072), "e60000000000000002010000000000000003"),
        (may_be_replaced(), "e700"),
        (connected(TerminalNo(2_048)), "e70100000800"),
        (lost_connections(2, PushId(3)), "ef00020000000000000003"),
        (wave_of(PushId(5), TerminalNo(3), PushId(6)), "3a0000000000000005000000030000000000000006"),
        (dismissed(AppId(1), "k", TerminalNo(3), PushId(4)), "f800000001000000016b00000003fffffffffffffffb"),
        (halted(PushId(3)), "3b0000000000000003"),
        (recalled(PushId(3)), "be0000000000000003"),
        (recall(2, PushId(3)), "bf00000000000000020000000000000003"),
        (will_due(258, TerminalNo(3)), "27000000000000010200000003"),
        (outbound(TerminalNo(3), 4), "2800000003000004"),
        (inbound(TerminalNo(3), 4), "2800000003010004"),
        (share_no(AppId(1), "g", "a"), "2900000001000000016761"),
        (share_member(TerminalNo(3), TerminalNo(4)), "2b0000000300000004"),
        (handed_out(PushId(5), TerminalNo(3), TerminalNo(4), 6), "2c000000000000000500000003000000040006"),
        (retained(AppId(1), "a/b"), "7000000001612f62"),
        (retained_expiry(5, AppId(1), "a"), "7100000000000000050000000161"),
        (retained_id(PushId::retained(5)), "73ff00000000000005"),
        (receipts(AppId(1), 258, 3), "8000000001000000000000010200000003"),
        (settings_revision("app"), "f9617070"),
        (receipt_count(AppId(1)), "8100000001"),
        (webhook(AppId(1), Feed::Receipts), "8200000001"),
        (webhook_place(AppId(1), Feed::Receipts), "8300000001"),
        (webhook_old_secrets(AppId(1), Feed::Receipts), "8400000001"),
        (event(AppId(1), 2), "91000000010000000000000002"),
        (webhook(AppId(1), Feed::Events), "9600000001"),
        (webhook_delay(AppId(1), Feed::Events), "8f9600000001"),
        (webhook_skipped(AppId(1), Feed::Receipts), "9c00000001"),
        (webhook_skipped(AppId(1), Feed::Events), "9d00000001"),
    ];
    for (key, hex) in golden {
        assert_eq!(key.iter().map(|byte| format!("{byte:02x}")).collect::<String>(), hex);
    }
}
