//! Runs the simulation on fixed seeds, on those that `SEED` chooses, and on the plans that once showed a fault.

use simulation::{Branch, Coverage, Plan, run, search};
use tables::world::is_full_size;

fn assert_passes(first: u64, count: u64) {
    let failures = search(first, 1, |summary| summary.runs < count).failures;
    assert!(failures.is_empty(), "replay with `make simulate SEED=N SHRINK=1`: {failures:#?}");
}

/// Unless the tests run at full size, stops at the seed that reaches the last branch.
fn assert_reached(seeds: impl Iterator<Item = u64>, branches: &[Branch]) {
    let mut coverage = Coverage::default();
    for seed in seeds {
        let report = run(&Plan::draw(seed), false);
        assert_eq!(report.violation, None, "seed {seed}");
        coverage += &report.coverage;
        let missed = coverage.missed();
        if !is_full_size() && !branches.iter().any(|branch| missed.contains(branch)) {
            return;
        }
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
            Branch::MetadataInBundle,
            Branch::MetadataAhead,
            Branch::RecallNotice,
        ],
    );
}

#[test]
fn native_addresses_and_the_webhook_lose_no_wake_and_cause_no_needless_fallback() {
    assert_reached(
        (27_000_003..).step_by(8).take(10),
        &[Branch::SentNatively, Branch::AppUpdated, Branch::WakeConfirmed, Branch::HandedOver],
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
fn an_unreached_user_gives_one_fallback_item_and_an_erased_one_none() {
    assert_reached(
        (28_000_254..).step_by(20).take(6),
        &[Branch::UserPosted, Branch::NamePosted, Branch::UserErased],
    );
}

#[test]
fn people_get_one_variant_with_their_own_values_and_no_more_than_their_cap() {
    assert_reached((10_000_454..).step_by(20).take(4), &[Branch::TemplateFilled, Branch::Capped]);
}

#[test]
fn wakes_and_inboxes_give_nothing_of_the_last_user_to_the_next() {
    assert_reached((10_000_454..).step_by(20).take(8), &[Branch::UserLeftAfterWake]);
}

#[test]
fn bundles_to_the_devices_of_users_keep_every_invariant() {
    assert_reached((10_000_094..).step_by(20).take(8), &[Branch::DevicesInBundle, Branch::BundleWithOptions]);
}

#[test]
fn receipts_that_wait_for_the_next_entry_keep_every_invariant() {
    assert_reached(5..10, &[Branch::ReceiptsWaited]);
}

#[test]
fn bundles_of_retained_and_qos_2_messages_keep_every_invariant() {
    assert_reached(
        (11_000_129..).step_by(8).take(16),
        &[Branch::RetainedInBundle, Branch::Qos2InBundle, Branch::PubRelsTogether],
    );
}

#[test]
fn deletions_and_registrations_of_connected_clients_keep_every_invariant() {
    assert_reached(
        (10_000_000..).step_by(20).take(12),
        &[Branch::TerminalDeleted, Branch::RegisteredWhileConnected],
    );
}

#[test]
fn overlapping_subscriptions_get_a_copy_each_and_a_qos_2_copy_once() {
    assert_reached((11_000_001..).step_by(8).take(16), &[Branch::FurtherCopy]);
}

#[test]
fn work_in_small_steps_keeps_every_invariant_across_failovers_backups_and_the_rise_of_the_level() {
    assert_reached(
        (4_000_002..).step_by(3).take(60),
        &[Branch::Deferred, Branch::DeferredInBackup, Branch::DeferredAcrossFailover, Branch::DeferredAtRise],
    );
}

#[test]
fn publishers_wait_for_full_backlogs_and_no_acknowledged_message_is_dropped() {
    assert_reached((12..).step_by(40).take(20), &[Branch::PublisherSlowed, Branch::BacklogFull]);
}

#[test]
fn a_leader_that_serves_between_the_steps_of_a_resume_keeps_every_invariant() {
    assert_reached(
        (5..).step_by(3).take(8),
        &[Branch::PushBetweenSteps, Branch::RequestBetweenSteps, Branch::FellBehind],
    );
}

#[test]
fn edges_end_with_the_clusters_settings_and_keep_every_invariant_while_those_change() {
    assert_reached(
        (12_000_000..).step_by(20).take(8).flat_map(|seed| [seed + 6, seed + 10]),
        &[Branch::SettingsChanged, Branch::SettingsBeforeWelcome],
    );
}

#[test]
fn no_leader_purges_with_an_older_retention_than_its_tables_hold() {
    assert_reached((13_000_006..).step_by(20).take(30), &[Branch::PurgedWithChangedRetention]);
}

#[test]
fn links_of_older_levels_carry_translated_frames_and_keep_the_invariants_of_those_levels() {
    assert_reached(
        (29_000_000..).step_by(20).take(10).flat_map(|seed| [seed + 16, seed + 18]),
        &[Branch::FrameRewritten, Branch::FrameOmitted],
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
fn no_fault_that_a_shrunk_plan_has_shown_is_back() {
    let findings = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/findings")).unwrap();
    let mut paths: Vec<_> = findings.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    // All of them take about a minute.
    for path in paths.iter().step_by(if is_full_size() { 1 } else { 12 }) {
        let plan = Plan::from_json(std::fs::read_to_string(path).unwrap()).unwrap();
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
