//! Runs the simulation on fixed seeds, on those that `SEED` chooses, and on the seeds that once found a fault.

use simulation::{Branch, Coverage, Plan, run, search};
use tables::world::is_full_size;

/// The seeds that found a fault in the product.
const KEPT: &[(u64, &str)] = &[
    (4500483, "pushes with a collapse key and a fallback weighed less than the rows of their terminals"),
    (4501194, "a deposed leader handed the previous user's push to the next user"),
    (4600028, "a CONNECT dropped a written push with a session whose edge had not resumed yet"),
    (6, "a resumed QoS 2 delivery overtook an earlier QoS 1 push"),
    (388, "a client whose messages waited for its own backlog could acknowledge only once a second"),
    (1723, "an urgent push upset the order of the resumed deliveries"),
    (29, "a will was published because its DISCONNECT failed to commit and the next CONNECT did not"),
    (72, "a QoS 0 push was pulled while its drop was being committed"),
    (968, "an edge dropped a QoS 0 push for a terminal that had moved to another edge"),
    (2000, "a share's QoS 2 message went to another member while its drop was being committed"),
    (41, "a late hint brought a push of an ended session to the next session"),
    (5874, "a QoS 2 message was sent again after a PUBREL that was not recorded"),
    (8045, "a QoS 2 delivery that was recorded after its push had expired was sent"),
    (8041, "a share skipped the rest of a page when its last member with room had no link"),
    (2111, "a SUBSCRIBE took effect at the edge after the UNSUBSCRIBE that followed it"),
    (34849, "a late response to one assignment of a share's push was taken for that of the next"),
    (27578, "a share's push stayed with a member whose next session got the same temporary number"),
    (27040, "a connection resumed after another one had opened its session"),
    (34876, "a clean session began while the last connection's SUBSCRIBE was being committed"),
    (36279, "a late SUBSCRIBE revived a session that a clean start had ended"),
    (35413, "a deposed leader reported payloads as purged"),
    (35715, "a push came with and without status after a SUBSCRIBE was repeated"),
    (725, "a share's QoS 2 message went to another member because the leader had missed its Begin"),
    (1729, "an edge reported as not written what a member had written before it left"),
    (3860, "a takeover did not wait for a DISCONNECT when the old edge lost its link"),
    (13872, "a replaced connection's SUBSCRIBE took the session of the next connection"),
    (16336, "after a takeover had timed out, the old connection dropped what the new one had"),
    (29665, "a share's push that a revoked member had reported waited for a receipt of another member"),
    (30776, "after a lost link, one member's receipt returned a share's push from the next member"),
    (29823, "a late return hid a share's push in flight from a recall"),
    (9909, "an expired QoS 2 delivery that an edge had skipped was resumed after a later push"),
    (38618, "a Bind that was repeated on a new link did not wait for the last connection's receipts"),
    (201604, "an edge wrote pushes after a logout whose withdrawals were lost with its link"),
    (663, "a QoS 2 message that a quota had refused followed its publisher's later ones"),
    (929, "a QoS 2 message that a quota had refused followed its publisher's later ones"),
    (
        315905,
        "a push was handed out because the retry of its recall was refused, and the first attempt was committed",
    ),
    (316645, "a new leader dropped a QoS 0 push for a terminal whose new edge had not resumed"),
    (317214, "direct QoS 0 messages overtook a logged one that a new link had confirmed"),
    (305775, "a denied push followed later ones because its drop was lost with its edge"),
    (201777, "below level 8, a share's member received a push that counted as cancelled"),
    (
        203693,
        "a will was published because a stopping edge lost its link before the DISCONNECT was committed",
    ),
    (
        503849,
        "a new leader gave a share's QoS 2 message, which an absent member had begun, to another member",
    ),
    (611019, "the end of a connection overtook its receipts, so the next one got a QoS 0 push again"),
    (
        331760,
        "a repeated Bind did not wait for the DISCONNECT of a connection that was bound after its request",
    ),
    (337184, "UNSUBACK was sent before the end of a forbidden subscription was committed"),
    (344101, "a retained QoS 2 message that had waited for a pull blocked its connection's queue"),
    (343458, "a leader that had long lost its quorum accepted a clean start, and the session survived"),
    (1001156, "a new leader reassigned a share's push that a former member had acknowledged"),
    (108, "a terminal's acknowledgements waited behind messages that its own full backlog refused"),
    (1022609996004, "a push that waited for a device got its audience from a snapshot without that device"),
];

/// The seeds at which a check demanded more than Carillon promises.
const FALSE_ALARMS: &[(u64, &str)] = &[
    (365, "a terminal's acknowledgement waited behind its own messages"),
    (419, "a terminal's acknowledgement waited behind its own messages"),
    (625, "a stage whose terminals were all gone waited for the back-end to resume it"),
    (8094, "connections were bound in another order than they were opened"),
    // To the leader, this looks like an edge that ended just before the DISCONNECT.
    (205320, "a will was published because its edge was declared dead before the DISCONNECT was committed"),
    (318072, "a share's member read its QoS 1 copy after the next member had received the message"),
    (301146, "a queued QoS 2 message came with QoS 1 after UNSUBSCRIBE"),
    (6002214, "a push followed a waiting one whose release was deferred"),
    (7000098, "the back-end left the audience of a label to apply"),
    (8000049, "a push waited for the steps that settled its terminal's last session"),
    (9000303, "the rows that its slice had deleted counted against an entry's budget"),
    (301222, "a queued QoS 2 message came with QoS 1 after a rule had ended its subscription"),
];

fn assert_passes(first: u64, count: u64) {
    let failures = search(first, 1, |summary| summary.runs < count).failures;
    assert!(failures.is_empty(), "replay with `make simulate SEED=N SHRINK=1`: {failures:#?}");
}

fn assert_reached(seeds: impl Iterator<Item = u64>, branches: &[Branch]) {
    let mut coverage = Coverage::default();
    for seed in seeds {
        let report = run(&Plan::draw(seed), false);
        assert_eq!(report.violation, None, "seed {seed}");
        coverage += &report.coverage;
    }
    for branch in branches {
        assert!(!coverage.missed().contains(branch), "no seed reached {branch:?}");
    }
}

#[test]
fn the_first_seeds_keep_every_invariant() {
    assert_passes(0, if is_full_size() { 20 } else { 5 });
}

#[test]
fn seeds_with_phones_lose_no_wake_and_hand_over_exactly_who_lacks_a_push() {
    assert_reached(
        (27..).step_by(20).take(10),
        &[
            Branch::Woken,
            Branch::WakeRetried,
            Branch::WakeByFollower,
            Branch::WakeTakenBack,
            Branch::WithdrawnAfterWake,
            Branch::Fetched,
            Branch::HandedOver,
            Branch::RecallNotice,
        ],
    );
}

#[test]
fn people_get_one_text_outside_their_quiet_hours_and_nothing_of_the_last_user() {
    use Branch::{
        HeldUntilMorning, KeptForNextUser, OptedOut, OtherDevice, QuietByClock, Translated, WaitedForDevice,
    };
    assert_reached(
        (42..).step_by(40).take(10),
        &[
            Translated,
            QuietByClock,
            HeldUntilMorning,
            WaitedForDevice,
            KeptForNextUser,
            OtherDevice,
            OptedOut,
        ],
    );
}

#[test]
fn wakes_and_inboxes_give_nothing_of_the_last_user_to_the_next() {
    assert_reached(
        (10_000_054..).step_by(20).take(if is_full_size() { 8 } else { 1 }),
        &[Branch::UserLeftAfterWake],
    );
}

#[test]
fn deletions_and_registrations_of_connected_clients_keep_every_invariant() {
    assert_reached(
        (10_000_000..).step_by(20).take(if is_full_size() { 12 } else { 2 }),
        &[Branch::TerminalDeleted, Branch::RegisteredWhileConnected],
    );
}

#[test]
fn overlapping_subscriptions_get_a_copy_each_and_a_qos_2_copy_once() {
    assert_reached(
        (11_000_001..).step_by(8).take(if is_full_size() { 16 } else { 3 }),
        &[Branch::FurtherCopy],
    );
}

#[test]
fn work_in_small_steps_keeps_every_invariant_across_failovers_backups_and_the_rise_of_the_level() {
    assert_reached(
        (4_000_002..).step_by(3).take(if is_full_size() { 60 } else { 10 }),
        &[Branch::Deferred, Branch::DeferredInBackup, Branch::DeferredAcrossFailover, Branch::DeferredAtRise],
    );
}

#[test]
fn publishers_wait_for_full_backlogs_and_no_acknowledged_message_is_dropped() {
    assert_reached(
        (12..).step_by(40).take(if is_full_size() { 20 } else { 5 }),
        &[Branch::PublisherSlowed, Branch::BacklogFull],
    );
}

#[test]
fn a_leader_that_serves_between_the_steps_of_a_resume_keeps_every_invariant() {
    assert_reached(
        (5..).step_by(3).take(8),
        &[Branch::PushBetweenSteps, Branch::RequestBetweenSteps, Branch::FellBehind],
    );
}

#[test]
fn joining_machines_keep_their_ids_and_overuse_no_token() {
    let mut coverage = Coverage::default();
    for seed in [33, 73, 113] {
        let report = run(&Plan::draw(seed), false);
        assert_eq!(report.violation, None, "seed {seed}");
        coverage += &report.coverage;
    }
    assert!(!coverage.missed().contains(&Branch::Joined));
}

#[test]
fn the_chosen_seeds_keep_every_invariant() {
    assert_passes(harness::seed().wrapping_mul(1_000), if is_full_size() { 10 } else { 1 });
}

#[test]
fn no_fault_that_a_seed_has_found_is_back() {
    // All of them take minutes.
    for &(seed, fault) in KEPT.iter().chain(FALSE_ALARMS).step_by(if is_full_size() { 1 } else { 16 }) {
        let violation = run(&Plan::draw(seed), false).violation;
        assert!(violation.is_none(), "seed {seed}, where {fault}: {violation:?}");
    }
}

#[test]
fn no_fault_that_a_shrunk_plan_has_shown_is_back() {
    let findings = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/findings")).unwrap();
    for path in findings.map(|entry| entry.unwrap().path()) {
        let plan = Plan::from_json(std::fs::read_to_string(&path).unwrap()).unwrap();
        assert_eq!(run(&plan, false).violation, None, "{}", path.display());
    }
}

#[test]
fn a_seed_gives_the_same_trace_every_time_whether_or_not_it_is_recorded() {
    let hashes = |is_recorded| [100, 101, 107, 127].map(|seed| run(&Plan::draw(seed), is_recorded).hash);
    let first = hashes(false);
    assert_eq!(first, hashes(true));
    assert!(first[0] != first[1] && first[1] != first[2]);
}
