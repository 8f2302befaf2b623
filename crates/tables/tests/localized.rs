//! Tests pushes with translations or a local time, for small and for broad audiences.

use cluster_proto::{
    AppId, Audience, DropReason, Level, Outcome, PushId, PushKind, State, TerminalNo, TerminalSet,
    command::{AcceptOption, AcceptPush, CommandBody, OnLow, Pace, ReleasePlan, Stage},
    fallback::{FallbackChange, FallbackOptions, Unless},
    settings::ClusterSettings,
    wake::{Form, WakeChange, WakeOptions},
};
use tables::{
    Applied, OwedRow,
    world::{
        fallback::set_webhook,
        id,
        localized::{ZONES, local_time, set_profiles, texts},
        message,
        sign_in::{sign_in, to_user},
        store::{Store, accept, set},
    },
};

const SIZES: [u32; 2] = [10, 300];
const HOUR_MS: u64 = 3_600_000;
const TOKYO: &str = ZONES[0];
const LIMA: &str = ZONES[2];

/// Terminals 1 and 2 are in Tokyo, 3 and 4 in Lima, and the others have no profile.
fn store(size: u32) -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    store.at_ms += 24 * HOUR_MS;
    store.register(size);
    for (no, language, zone) in
        [(1, "pt-BR", TOKYO), (2, "pt-PT", TOKYO), (3, "es-PE", LIMA), (4, "qu", LIMA)]
    {
        store.apply(set_profiles([no], language, zone));
    }
    store
}

fn to_all(ttl_ms: u64, pace: Option<Pace>) -> AcceptPush {
    let mut push = AcceptPush { ttl_ms, ..accept(message(PushKind::Identity, "a", None), Audience::All) };
    push.options.release = pace.map(|pace| ReleasePlan { not_before_ms: 0, pace });
    push
}

fn send(store: &mut Store, push: AcceptPush, options: Vec<AcceptOption>) -> PushId {
    match store.apply(CommandBody::accept_push(push, options)) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

/// The time comes in Tokyo after one hour, in UTC after two, and in Lima after three.
fn send_local(store: &mut Store, push: AcceptPush, mut options: Vec<AcceptOption>) -> PushId {
    options.extend([texts(), AcceptOption::AtLocal(local_time(store.at_ms + HOUR_MS, HOUR_MS))]);
    send(store, push, options)
}

fn pass(store: &mut Store, ms: u64) {
    store.at_ms += ms;
    store.apply(CommandBody::ReleasePushes { limit: 9 });
}

fn owed(store: &Store, no: u32) -> Vec<OwedRow> {
    store.tables.owed(TerminalNo(no), PushId(0), PushId(u64::MAX), store.at_ms, 9)
}

/// Returns the payloads that each of the first five terminals is owed.
fn payloads(store: &Store) -> [String; 5] {
    let payload = |row: &OwedRow| {
        String::from_utf8(store.tables.message(row.head.id()).unwrap().payload.into()).unwrap()
    };
    [1, 2, 3, 4, 5].map(|no| owed(store, no).iter().map(payload).collect::<Vec<_>>().join(" "))
}

fn released(store: &Store, push: PushId) -> u64 {
    store.tables.push(push).unwrap().release.unwrap().released
}

#[test]
fn each_terminal_gets_its_best_text_at_once_and_before_later_pushes() {
    for size in SIZES {
        let mut store = store(size);
        let push = send(&mut store, to_all(HOUR_MS, None), vec![texts()]);
        send(&mut store, to_all(HOUR_MS, None), Vec::new());
        store.apply(set_profiles([1], "es", TOKYO));
        assert_eq!(payloads(&store), ["pt-BR hello", "pt hello", "es hello", "hello hello", "hello hello"]);
        let of = |language: &str, no: u32| (Some(language.to_owned()), set([no]));
        assert_eq!(
            store.tables.by_language(push),
            [(None, set(4..=size)), of("es", 3), of("pt", 2), of("pt-BR", 1)]
        );
        assert_eq!(store.tables.push(push).unwrap().release, None);
    }
}

#[test]
fn a_paced_or_staged_push_uses_the_language_at_the_release() {
    let stages = [5_000, 10_000].map(|upto| Stage { upto, wait_ms: 1_000, delivered_min: 0 }).into();
    for pace in [Pace::Over(2_000), Pace::Stages { stages, on_low: OnLow::Hold }] {
        let mut store = store(300);
        let push = send(&mut store, to_all(HOUR_MS, Some(pace)), vec![texts()]);
        store.apply(set_profiles([5], "es", LIMA));
        pass(&mut store, 0);
        assert!((1..300).contains(&released(&store, push)));
        pass(&mut store, 1_000);
        assert_eq!(payloads(&store), ["pt-BR", "pt", "es", "hello", "es"]);
        assert!((1..=300).all(|no| owed(&store, no).len() == 1));
    }
}

#[test]
fn a_now_or_never_push_with_texts_is_released_to_connected_terminals_only() {
    let mut store = store(10);
    let push = AcceptPush { online: Some(set([3])), ..to_all(HOUR_MS, None) };
    let push = send(&mut store, push, vec![texts(), AcceptOption::NowOrNever]);
    assert_eq!(payloads(&store), ["", "", "es", "", ""]);
    assert_eq!(store.count(push, State::Dropped(DropReason::Offline)), 9);
}

#[test]
fn a_traveller_gets_the_push_once_in_either_direction() {
    for size in SIZES {
        let mut store = store(size);
        let push = send_local(&mut store, to_all(9 * HOUR_MS, None), Vec::new());
        pass(&mut store, HOUR_MS);
        assert_eq!(payloads(&store), ["pt-BR", "pt", "", "", ""]);
        store.apply(set_profiles([1], "es", LIMA));
        store.apply(set_profiles([3], "es", TOKYO));
        pass(&mut store, HOUR_MS);
        assert_eq!(payloads(&store), ["pt-BR", "pt", "es", "", "hello"]);
        pass(&mut store, HOUR_MS);
        assert_eq!(payloads(&store), ["pt-BR", "pt", "es", "hello", "hello"]);
        assert_eq!(released(&store, push), u64::from(size));
    }
}

#[test]
fn a_zone_that_is_skipped_or_past_its_time_to_live_counts_as_expired() {
    for (ttl_ms, is_skipped, expired) in
        [(HOUR_MS / 2, false, 2), (2 * HOUR_MS, true, 2), (2 * HOUR_MS, false, 0)]
    {
        let mut store = store(10);
        let mut local = local_time(store.at_ms - HOUR_MS, 5 * HOUR_MS);
        local.groups[0].is_skipped = is_skipped;
        let push = send(&mut store, to_all(ttl_ms, None), vec![AcceptOption::AtLocal(local)]);
        pass(&mut store, 1_000);
        assert_eq!((store.count(push, State::Expired), released(&store, push)), (expired, 2 - expired));
    }
}

#[test]
fn the_time_to_live_ends_zone_by_zone_and_a_purge_leaves_nothing() {
    for size in SIZES {
        let mut store = store(size);
        let push = send_local(&mut store, to_all(HOUR_MS / 2, None), Vec::new());
        pass(&mut store, HOUR_MS);
        pass(&mut store, HOUR_MS);
        assert_eq!(payloads(&store), ["", "", "", "", "hello"]);
        assert_eq!(store.tables.expiries_due(None, store.at_ms, 9), [push]);
        store.apply(CommandBody::ExpirePushes { pushes: vec![(push, TerminalSet::new())] });
        let taken = store.tables.taken_back(push).into_iter().map(|part| (part.state, part.terminals));
        assert_eq!(taken.collect::<Vec<_>>(), [2, 1].map(|no| (State::Expired, set([no]))));
        assert!(store.tables.expiries_due(None, store.at_ms, 9).is_empty());

        // The few that remain get owed rows of their own.
        store.receipt(push, Outcome::Delivered, set(6..=size));
        pass(&mut store, HOUR_MS);
        assert_eq!(payloads(&store), ["", "", "es", "hello", ""]);
        store.apply(CommandBody::CancelPush { app: AppId::DEFAULT, push, in_flight: TerminalSet::new() });
        store.apply(CommandBody::PurgePushes { settled_before_ms: u64::MAX, limit: 9 });
        let rows = store.tables.rows_by_tag().unwrap();
        assert!(!rows.keys().any(|tag| matches!(tag, 0x30..0x70 | 0xcd | 0xce)), "{rows:x?}");
    }
}

#[test]
fn from_level_9_an_expiry_that_was_built_for_one_zone_waits_for_later_holders_in_another() {
    for size in SIZES {
        for is_raised in [false, true] {
            let mut store = store(size);
            if is_raised {
                store.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
            }
            let push = send_local(&mut store, to_all(HOUR_MS / 2, None), Vec::new());
            (0..3).for_each(|_| pass(&mut store, HOUR_MS));
            assert_eq!(store.tables.expiries_due(None, store.at_ms, 1), [push]);
            let built = CommandBody::ExpirePushes { pushes: vec![(push, TerminalSet::new())] };
            // Terminal 3 can still pull the push.
            assert_eq!(owed(&store, 3).len(), 1);
            store.at_ms += HOUR_MS;
            store.apply(built);
            store.receipt(push, Outcome::Sent, set([3]));
            store.receipt(push, Outcome::NotWritten, set(1..=size));
            let sent = u64::from(is_raised);
            let counts = [State::Sent, State::Expired].map(|state| store.count(push, state));
            assert_eq!(counts, [sent, u64::from(size) - sent]);
        }
    }
}

#[test]
fn a_push_that_is_resumed_by_the_id_of_a_wave_goes_on_with_the_other_terminals() {
    let mut store = store(4);
    let push = send(&mut store, to_all(HOUR_MS, Some(Pace::PerSecond(1))), vec![texts()]);
    pass(&mut store, 0);
    let wave = store.tables.dispatched_as(push)[0];
    store.apply(CommandBody::HoldPush { app: AppId::DEFAULT, push: wave });
    store.apply(CommandBody::ResumePush { app: AppId::DEFAULT, push: wave });
    assert_eq!(released(&store, push), 2);
}

#[test]
fn a_pace_starts_again_in_each_zone() {
    for pace in [Pace::PerSecond(1), Pace::Over(2_000)] {
        let mut store = store(4);
        let push = send_local(&mut store, to_all(HOUR_MS, Some(pace)), Vec::new());
        for (ms, expected) in [(HOUR_MS, 1), (1_000, 2), (HOUR_MS, 2), (HOUR_MS - 1_000, 3), (1_000, 4)] {
            pass(&mut store, ms);
            assert_eq!(released(&store, push), expected);
        }
    }
}

#[test]
fn a_reminder_leaves_out_who_acknowledged_before_the_time_in_their_zone() {
    let mut store = store(10);
    let first = send(&mut store, to_all(9 * HOUR_MS, None), Vec::new());
    let reminder = AcceptPush { audience: Audience::Pending(first), ..to_all(9 * HOUR_MS, None) };
    send_local(&mut store, reminder, vec![AcceptOption::LateAudience]);
    for no in [1, 5, 3] {
        store.deliver(first, TerminalNo(no));
        pass(&mut store, HOUR_MS);
    }
    assert_eq!(payloads(&store), ["", "hello pt", "", "hello hello", ""]);
}

#[test]
fn a_fallback_counts_from_the_time_in_each_zone() {
    for size in SIZES {
        let mut store = store(size);
        let fallback = with_fallback(&mut store);
        let push = send_local(&mut store, to_all(9 * HOUR_MS, None), vec![fallback]);
        pass(&mut store, HOUR_MS);
        pass(&mut store, HOUR_MS);
        let step = FallbackChange::HandOver {
            due_before_ms: store.at_ms,
            limit: 999,
            local_minutes: Default::default(),
        };
        store.apply(CommandBody::Fallback(step));
        assert_eq!(store.tables.handed_over(push), set([1, 2]));

        // An item has the text and the expiry of the terminal's wave, whatever its profile is by then.
        store.apply(set_profiles([2], "es", LIMA));
        let edition = store.tables.edition(push, TerminalNo(2)).unwrap();
        assert_eq!((edition.language.as_deref(), &edition.message.payload[..]), (Some("pt"), &b"pt"[..]));
        assert!(edition.expires_at_ms <= store.at_ms + 8 * HOUR_MS);
    }
}

#[test]
fn a_reminder_reaches_a_zone_that_gets_the_campaign_after_the_reminder_has_begun() {
    for size in SIZES {
        let mut store = store(size);
        let first = send(&mut store, to_all(9 * HOUR_MS, None), Vec::new());
        let reminder = AcceptPush { audience: Audience::Delivered(first), ..to_all(9 * HOUR_MS, None) };
        let reminder = send_local(&mut store, reminder, vec![AcceptOption::LateAudience]);
        for no in [1, 5, 3] {
            store.deliver(first, TerminalNo(no));
            pass(&mut store, HOUR_MS);
        }
        assert_eq!(store.tables.targets(reminder, State::Pending), Some(set([1, 3, 5])));
        assert_eq!(released(&store, reminder), 3);
    }
}

#[test]
fn each_wake_job_has_one_text_and_claims_only_its_terminals() {
    for size in SIZES {
        let mut store = store(size);
        let wake = WakeOptions { form: Form::Sealed, grace_ms: 5, placeholder: String::new() };
        send(&mut store, to_all(HOUR_MS, None), vec![texts(), AcceptOption::Wake(wake)]);
        let jobs = store.tables.wake_jobs(AppId::DEFAULT, PushId(0), 9);
        let expected = [("hello", set(4..=size)), ("es", set([3])), ("pt", set([2])), ("pt-BR", set([1]))];
        assert_eq!(jobs.len(), expected.len());
        for (job, (text, terminals)) in jobs.iter().map(|job| job.id).zip(expected) {
            assert_eq!(&store.tables.push(job).unwrap().message.payload[..], text.as_bytes());
            let claim = WakeChange::Claim { job, with_message: set(1..=size), with_signal: set([]) };
            assert_eq!(store.apply(CommandBody::Wake(claim)), Applied::Claimed(terminals));
        }
    }
}

#[test]
fn a_waiting_push_takes_the_language_of_the_device_that_signs_in() {
    let mut store = store(10);
    let push = AcceptPush { ttl_ms: HOUR_MS, ..to_user("user-1") };
    send(&mut store, push, vec![texts(), AcceptOption::WaitForDevice]);
    pass(&mut store, 1_000);
    store.apply(sign_in("user-1", &[], None));
    assert_eq!(payloads(&store), ["pt-BR", "", "", "", ""]);
}

#[test]
fn the_remaining_zones_follow_a_correction_of_the_clock() {
    for size in SIZES {
        for (ahead_ms, wait_ms) in [(-(HOUR_MS as i64), 0), (5 * HOUR_MS as i64, 6 * HOUR_MS)] {
            let mut store = store(size);
            send_local(&mut store, to_all(HOUR_MS / 2, None), Vec::new());
            pass(&mut store, HOUR_MS);
            store.apply(CommandBody::SetTime { ahead_ms, limit: 9 });
            pass(&mut store, 0);
            pass(&mut store, wait_ms);
            assert_eq!([4, 5].map(|no| owed(&store, no).len()), [0, 1]);
        }
    }
}

#[test]
fn a_paced_push_serves_a_traveller_to_a_finished_zone_when_the_next_zone_begins() {
    let mut store = store(300);
    let push = send_local(&mut store, to_all(9 * HOUR_MS, Some(Pace::PerSecond(2))), Vec::new());
    pass(&mut store, HOUR_MS);
    assert_eq!(released(&store, push), 2);
    pass(&mut store, HOUR_MS);
    store.apply(set_profiles([3], "es", TOKYO));
    for (ms, expected) in [(1_000, 0), (HOUR_MS, 1)] {
        pass(&mut store, ms);
        assert_eq!(owed(&store, 3).len(), expected);
    }
}

#[test]
fn a_pace_does_not_search_behind_itself_until_the_last_wave_of_its_zone() {
    let mut store = store(65_540);
    store.apply(set_profiles(65_536..=65_540, "es", TOKYO));
    let audience = Audience::Terminals((0..100).chain(65_535..65_540).map(id).collect());
    let push = AcceptPush { audience, ..to_all(HOUR_MS / 2, Some(Pace::PerSecond(2))) };
    let push = send_local(&mut store, push, Vec::new());
    pass(&mut store, HOUR_MS);
    pass(&mut store, 1_000);
    store.apply(set_profiles([3], "es", TOKYO));
    for expected in [(6, 0), (8, 1)] {
        pass(&mut store, 1_000);
        assert_eq!((released(&store, push), owed(&store, 3).len()), expected);
    }
}

#[test]
fn the_expiry_of_a_held_push_follows_a_correction_of_the_clock_once() {
    for size in SIZES {
        for ahead_ms in [-(HOUR_MS as i64) / 2, 5 * HOUR_MS as i64] {
            let mut store = store(size);
            let push = send_local(&mut store, to_all(HOUR_MS, None), Vec::new());
            let expiry = |store: &Store| store.tables.push(push).unwrap().expires_at_ms;
            let expected = expiry(&store).saturating_add_signed(ahead_ms);
            store.apply(CommandBody::HoldPush { app: AppId::DEFAULT, push });
            store.apply(CommandBody::SetTime { ahead_ms, limit: 9 });
            assert_eq!((expiry(&store), store.tables.still_held(&[push])), (expected, vec![push]));
            store.apply(CommandBody::ResumePush { app: AppId::DEFAULT, push });
            assert_eq!((expiry(&store), released(&store, push)), (expected, 0));
            pass(&mut store, HOUR_MS.saturating_add_signed(ahead_ms));
            assert_eq!(released(&store, push), 2);
        }
    }
}

fn with_fallback(store: &mut Store) -> AcceptOption {
    store.apply(set_webhook(AppId::DEFAULT));
    AcceptOption::Fallback(FallbackOptions { after_ms: 60_000, unless: Unless::Delivered })
}

fn handed_over_soon(store: &mut Store, push: PushId) -> TerminalSet {
    store.at_ms += 61_000;
    let step = FallbackChange::HandOver {
        due_before_ms: store.at_ms,
        limit: 999,
        local_minutes: Default::default(),
    };
    store.apply(CommandBody::Fallback(step));
    store.tables.handed_over(push)
}

#[test]
fn a_skipped_or_expired_zone_is_handed_over_even_if_the_push_never_has_a_wave() {
    for size in SIZES {
        for (ttl_ms, is_skipped) in [(HOUR_MS / 2, false), (2 * HOUR_MS, true)] {
            let mut store = store(size);
            let mut local = local_time(store.at_ms - HOUR_MS, 5 * HOUR_MS);
            local.groups[0].is_skipped = is_skipped;
            let options = vec![with_fallback(&mut store), AcceptOption::AtLocal(local)];
            let push = send(&mut store, to_all(ttl_ms, None), options);
            pass(&mut store, 1_000);
            assert_eq!(handed_over_soon(&mut store, push), set([1, 2]));

            store.at_ms += 24 * HOUR_MS;
            store.apply(CommandBody::ExpirePushes { pushes: vec![(push, TerminalSet::new())] });
            assert_eq!(handed_over_soon(&mut store, push), set(1..=size));
        }
    }
}

#[test]
fn an_expired_zone_hands_over_only_those_that_a_late_audience_means() {
    let mut store = store(10);
    let first = send(&mut store, to_all(9 * HOUR_MS, None), Vec::new());
    let reminder = AcceptPush { audience: Audience::Delivered(first), ..to_all(1_000, None) };
    let options = vec![with_fallback(&mut store), AcceptOption::LateAudience];
    let reminder = send_local(&mut store, reminder, options);
    store.deliver(first, TerminalNo(1));
    pass(&mut store, HOUR_MS + 1_000);
    assert_eq!(handed_over_soon(&mut store, reminder), set([1]));
}
