//! Tests whom a fallback hands over, and how long the results are kept, for small and for broad pushes.

use cluster_proto::{
    AppId, AppReceipt, Audience, DropReason, Level, Outcome, PushId, PushKind, Qos, State, TerminalNo,
    TerminalSet,
    audience::OptOut,
    command::{
        AcceptOption, AcceptPush, AttributeChange, AudienceChange, CommandBody, NewTerminal, OnLow, Pace,
        ReleasePlan, Stage, TerminalChange,
    },
    fallback::{FallbackChange, FallbackOptions, Unless},
    limits::SMALL_AUDIENCE_MAX,
    link::{AppReceipts, PushName},
    receipts::{Feed, ReceiptKind},
    settings::ClusterSettings,
};
use tables::{
    Applied, FunnelBy, FunnelOf, HandOver, Queue,
    receipts::PageLimits,
    world::{
        fallback::set_webhook,
        id,
        localized::local_time,
        message,
        store::{Store, accept, create, set},
    },
};

const APP: AppId = AppId::DEFAULT;
const SIZES: [u32; 2] = [10, 200];
const AFTER_MS: u64 = 600_000;
const HOUR_MS: u64 = 3_600_000;
const LACKING: FallbackOptions = FallbackOptions { after_ms: AFTER_MS, unless: Unless::Delivered };
const UNOPENED: FallbackOptions = FallbackOptions { unless: Unless::Opened, ..LACKING };

/// The terminals have the numbers `1..=size`.
fn store(size: u32) -> Store {
    store_with(size, ClusterSettings::default())
}

fn store_with(size: u32, settings: ClusterSettings) -> Store {
    let mut store = Store::with(settings);
    store.apply(CommandBody::Raise { level: Level::V0_3, settings });
    store.register(size);
    store.apply(set_webhook(APP));
    store
}

fn to_all() -> AcceptPush {
    AcceptPush { ttl_ms: HOUR_MS, ..accept(message(PushKind::Identity, "a", None), Audience::All) }
}

fn planned(not_before_ms: u64, pace: Pace) -> AcceptPush {
    let mut push = to_all();
    push.options.release = Some(ReleasePlan { not_before_ms, pace });
    push
}

fn send_with(store: &mut Store, push: AcceptPush, options: Vec<AcceptOption>) -> PushId {
    match store.apply(CommandBody::accept_push(push, options)) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

fn send(store: &mut Store, push: AcceptPush, options: FallbackOptions) -> PushId {
    send_with(store, push, vec![AcceptOption::Fallback(options)])
}

fn step(store: &mut Store, limit: u32) {
    store.apply(CommandBody::Fallback(FallbackChange::HandOver {
        due_before_ms: store.at_ms + 1,
        limit,
        local_minutes: [].into(),
    }));
}

/// Lets time pass, and processes the deadlines in small steps.
fn pass(store: &mut Store, ms: u64) {
    store.at_ms += ms;
    step(store, 7);
    while store.tables.earliest(Queue::Fallback, store.at_ms + 1).is_some() {
        step(store, 7);
    }
}

/// Reads and confirms the stream like the webhook.
fn post(store: &mut Store) -> Vec<HandOver> {
    let webhook = store.tables.webhook(APP, Feed::Fallback).unwrap();
    let (mut place, mut items) = (webhook.cursor, Vec::new());
    loop {
        let page = store.tables.hand_overs(place, 3);
        items.extend(page.items);
        if std::mem::replace(&mut place, page.next) == page.next {
            break;
        }
    }
    store.apply(CommandBody::AdvanceWebhook {
        app: APP,
        generation: webhook.generation,
        place,
        is_gone: false,
    });
    items
}

fn posted(store: &mut Store) -> TerminalSet {
    let items = post(store);
    let nos: TerminalSet = items.iter().map(|item| item.no).collect();
    assert_eq!(nos.len(), items.len() as u64, "a terminal is repeated");
    nos
}

fn report(store: &mut Store, push: PushId, no: u32, what: AppReceipt) {
    let pushes = vec![PushName::Id(push)];
    store.apply(CommandBody::RecordAppReceipts(AppReceipts { app: APP, no: TerminalNo(no), what, pushes }));
}

fn log_in(store: &mut Store, terminals: TerminalSet, alias: &str) {
    let change = AttributeChange { alias: Some(alias.to_owned()), ..AttributeChange::default() };
    store.apply(CommandBody::UpdateTerminals { app: APP, terminals, change });
}

fn opt_out(store: &mut Store, no: u32) {
    let names = vec![OptOut::Terminal(id(no - 1))];
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: true }));
}

fn expire(store: &mut Store, push: PushId) {
    store.apply(CommandBody::ExpirePushes { pushes: vec![(push, set([]))] });
}

fn fallback_rows(store: &Store) -> Vec<(u8, usize)> {
    let rows = store.tables.rows_by_tag().unwrap().into_iter();
    rows.filter(|(tag, _)| matches!(tag, 0xb7 | 0xc0..=0xca)).collect()
}

#[test]
fn exactly_the_unreached_are_handed_over_at_the_deadline_and_keep_their_states() {
    for (size, options, first) in SIZES.into_iter().flat_map(|size| [(size, LACKING, 4), (size, UNOPENED, 2)])
    {
        let mut store = store(size);
        let push = send(&mut store, to_all(), options);
        report(&mut store, push, 1, AppReceipt::Opened);
        report(&mut store, push, 2, AppReceipt::Displayed);
        store.deliver(push, TerminalNo(3));
        store.receipt(push, Outcome::Sent, set([4]));
        store.receipt(push, Outcome::Dropped(DropReason::TooLarge), set([5]));
        let counts = store.tables.counts(push);
        pass(&mut store, AFTER_MS - 1);
        assert_eq!(post(&mut store), []);

        let mut store = store.reopened();
        pass(&mut store, 1);
        assert_eq!(store.tables.handed_over(push), set(first..=size));
        assert_eq!(posted(&mut store), set(first..=size));
        assert_eq!(store.tables.counts(push), counts);
        pass(&mut store, AFTER_MS);
        assert_eq!(post(&mut store), []);
    }
}

#[test]
fn a_recall_ends_the_fallback_until_the_post_even_if_the_push_has_settled() {
    for (is_settled, recall_after_ms) in [(false, 0), (true, 0), (false, AFTER_MS), (true, AFTER_MS)] {
        let mut store = store(10);
        let push = send(&mut store, to_all(), LACKING);
        if is_settled {
            expire(&mut store, push);
        }
        pass(&mut store, recall_after_ms);
        store.apply(CommandBody::CancelPush { app: APP, push, in_flight: set([1]) });
        pass(&mut store, AFTER_MS);
        assert_eq!(store.tables.handed_over(push).is_empty(), recall_after_ms == 0);
        assert_eq!(post(&mut store), []);
    }
}

#[test]
fn from_level_9_a_halted_push_that_settles_still_awaits_its_recall() {
    for (level, is_delivered) in
        [Level::V0_3, Level::V0_4].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let mut store = store(1);
        if level == Level::V0_4 {
            store.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
        }
        let stages =
            [9_999, 10_000].map(|upto| Stage { upto, wait_ms: 1_000, delivered_min: 10_000 }).to_vec();
        let push = send(&mut store, planned(0, Pace::Stages { stages, on_low: OnLow::Halt }), UNOPENED);
        for _ in 0..2 {
            store.apply(CommandBody::ReleaseReached(vec![(push, 0)]));
            store.at_ms += 1_000;
        }
        assert_eq!(store.tables.halted(1), [(APP, push)]);
        if is_delivered {
            store.deliver(push, TerminalNo(1));
        } else {
            expire(&mut store, push);
        }
        assert_eq!(store.tables.halted(1).is_empty(), level < Level::V0_4);
        store.apply(CommandBody::CancelPush { app: APP, push, in_flight: set([]) });
        assert!(store.tables.is_recalled(push) && store.tables.halted(1).is_empty());
    }
}

#[test]
fn another_user_a_logout_an_opt_out_and_a_deletion_each_exclude_a_terminal_until_the_post() {
    for (size, change_after_ms, first_marked) in
        SIZES.into_iter().flat_map(|size| [(size, 0, 5), (size, AFTER_MS, 1)])
    {
        let mut store = store(size);
        log_in(&mut store, set([1]), "first");
        let push = send(&mut store, to_all(), LACKING);
        // The states are final from here on, so they show none of the changes.
        expire(&mut store, push);
        pass(&mut store, change_after_ms);
        log_in(&mut store, set([1]), "second");
        store.apply(CommandBody::Terminal(TerminalChange::ClearAlias {
            app: APP,
            no: TerminalNo(2),
            only: None,
        }));
        opt_out(&mut store, 3);
        store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([4]) });
        store.register(size);
        pass(&mut store, AFTER_MS);
        assert_eq!(store.tables.handed_over(push), set(first_marked..=size));
        assert_eq!(posted(&mut store), set(5..=size));

        send(&mut store, to_all(), LACKING);
        pass(&mut store, AFTER_MS);
        assert_eq!(post(&mut store)[0].alias.as_deref(), Some("second"), "a later push is for the next user");
    }
}

#[test]
fn a_push_that_ignores_opt_outs_does_so_in_its_fallback() {
    let mut store = store(3);
    opt_out(&mut store, 1);
    send_with(&mut store, to_all(), vec![AcceptOption::IgnoreOptOut, AcceptOption::Fallback(LACKING)]);
    pass(&mut store, AFTER_MS);
    assert_eq!(posted(&mut store), set(1..=3));
}

#[test]
fn a_newer_push_with_the_collapse_key_ends_the_fallback_for_its_terminals_in_any_state() {
    for (older, newer) in [(10, 5), (10, 200), (200, 5), (200, 100)] {
        let mut store = store(200);
        let keyed = |ids: std::ops::Range<u32>, key: &str| {
            let mut push = AcceptPush { audience: Audience::Terminals(ids.map(id).collect()), ..to_all() };
            push.options.collapse_key = Some(key.to_owned());
            push
        };
        let push = send(&mut store, keyed(0..older, "score"), UNOPENED);
        store.deliver(push, TerminalNo(2));
        store.receipt(push, Outcome::Sent, set([3]));
        send_with(&mut store, keyed(1..newer, "score"), Vec::new());
        send_with(&mut store, keyed(0..200, "other"), Vec::new());
        pass(&mut store, AFTER_MS);
        assert_eq!(posted(&mut store), set(1..=older) - &set(2..=newer));
    }
}

#[test]
fn each_wave_has_its_own_deadline_and_who_was_never_released_has_none() {
    for size in SIZES {
        let mut store = store(size);
        let push = send(&mut store, planned(HOUR_MS, Pace::PerSecond(3)), LACKING);
        pass(&mut store, HOUR_MS);
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        store.apply(CommandBody::HoldPush { app: APP, push });
        pass(&mut store, AFTER_MS / 2);
        assert_eq!(post(&mut store), []);
        store.apply(CommandBody::ResumePush { app: APP, push });
        expire(&mut store, push);
        for expected in [set(1..=3), set(4..=6), set([])] {
            pass(&mut store, AFTER_MS / 2);
            assert_eq!(posted(&mut store), expected);
        }
    }
}

#[test]
fn a_late_audience_is_for_whoever_is_logged_in_at_the_release() {
    let mut store = store(1);
    log_in(&mut store, set([1]), "first");
    send(&mut store, planned(HOUR_MS, Pace::AtOnce), LACKING);
    let late = send_with(
        &mut store,
        planned(HOUR_MS, Pace::AtOnce),
        vec![AcceptOption::LateAudience, AcceptOption::Fallback(LACKING)],
    );
    log_in(&mut store, set([1]), "second");
    pass(&mut store, HOUR_MS);
    store.apply(CommandBody::ReleasePushes { limit: 2 });
    pass(&mut store, AFTER_MS);
    assert_eq!(post(&mut store).iter().map(|item| item.push).collect::<Vec<_>>(), [late]);
}

#[test]
fn a_step_examines_no_more_terminals_than_its_limit() {
    let mut store = store(70_000);
    let push = send(&mut store, to_all(), LACKING);
    store.at_ms += AFTER_MS;
    for upto in [30_000, 60_000, 70_000, 70_000] {
        step(&mut store, 30_000);
        assert_eq!(store.tables.handed_over(push), set(1..=upto));
        assert_eq!(store.tables.fallback(push).unwrap().handed_over, u64::from(upto));
    }
}

#[test]
fn an_expired_push_outlasts_its_retention_until_the_webhook_has_accepted_everything() {
    for size in SIZES {
        let mut store = store(size);
        let begin = store.tables.receipts_begin(APP);
        let push = send(&mut store, to_all(), LACKING);
        expire(&mut store, push);
        store.purge();
        pass(&mut store, 100 * HOUR_MS);
        store.purge();
        let coalesced = store.tables.receipts(begin, PageLimits { rows: 1, bytes: 1 }).rows.remove(0).deltas;
        assert!(
            coalesced
                .iter()
                .any(|delta| delta.kind == ReceiptKind::HandedOver && delta.len == u64::from(size))
        );
        assert_eq!(
            post(&mut store).iter().map(|item| item.state).collect::<Vec<_>>(),
            vec![State::Expired; size as usize]
        );

        pass(&mut store, HOUR_MS);
        store.purge();
        assert_eq!(store.tables.push(push), None);
        assert_eq!(
            fallback_rows(&store),
            [(0xc0, 1), (0xc3, 1), (0xc7, 1), (0xc8, 1)],
            "the flag and the webhook stay"
        );
    }
}

#[test]
fn removing_the_webhook_discards_what_waits_and_hands_nobody_over() {
    let mut store = store(3);
    send(&mut store, to_all(), LACKING);
    pass(&mut store, AFTER_MS);
    let later = send(&mut store, to_all(), LACKING);
    store.apply(CommandBody::Fallback(FallbackChange::RemoveWebhook(APP)));
    pass(&mut store, AFTER_MS);
    store.apply(set_webhook(APP));
    assert_eq!((store.tables.handed_over(later), posted(&mut store)), (set([]), set([])));
}

#[test]
fn the_fallbacks_of_another_app_stay_apart_and_are_deleted_with_it() {
    let mut store = store(1);
    store.apply(create("shop"));
    let app = store.tables.app_by_name("shop").unwrap();
    store.apply(set_webhook(app));
    store.apply(CommandBody::RegisterTerminals {
        app,
        terminals: vec![NewTerminal { id: id(0), tags: None, alias: None }],
    });
    let mut push = to_all();
    (push.message.app, push.options.collapse_key) = (app, Some("score".to_owned()));
    let first = send(&mut store, push.clone(), LACKING);
    pass(&mut store, AFTER_MS);
    assert_eq!((store.tables.handed_over(first), posted(&mut store)), (set([2]), set([])));
    send(&mut store, push, LACKING);
    let place = store.tables.webhook(app, Feed::Fallback).unwrap().cursor;
    store.apply(CommandBody::DeleteApp { app });
    assert_eq!(store.tables.hand_overs(place, 1).items, []);
    while !store.tables.apps_being_removed().is_empty() {
        store.apply(CommandBody::RemoveApp { app, limit: 100 });
    }
    pass(&mut store, AFTER_MS);
    assert_eq!(fallback_rows(&store), [(0xc0, 1), (0xc7, 1), (0xc8, 1)]);
}

#[test]
fn a_newer_push_that_is_dropped_for_offline_terminals_leaves_their_fallback() {
    let mut store = store(3);
    let mut push = to_all();
    push.options.collapse_key = Some("score".to_owned());
    send(&mut store, push.clone(), LACKING);
    send_with(&mut store, push.clone(), vec![AcceptOption::NowOrNever]);
    push.message.qos = Qos::AtMostOnce;
    send_with(&mut store, push, Vec::new());
    pass(&mut store, AFTER_MS);
    assert_eq!(posted(&mut store), set(1..=3));
}

#[test]
fn only_the_last_of_a_long_series_with_one_collapse_key_is_handed_over() {
    let mut store = store(100);
    let mut push = to_all();
    push.options.collapse_key = Some("score".to_owned());
    let series = [(); 40].map(|()| send(&mut store, push.clone(), LACKING));
    assert!(fallback_rows(&store).contains(&(0xc4, 1)), "the others have left the index");
    pass(&mut store, AFTER_MS);
    assert_eq!(post(&mut store).iter().map(|item| item.push).collect::<Vec<_>>(), [series[39]; 100]);
}

#[test]
fn a_terminal_over_its_quota_is_handed_over_although_no_wave_includes_it() {
    for full in [0..3, 2..3] {
        let mut store =
            store_with(3, ClusterSettings { owed_per_terminal_max: 1, ..ClusterSettings::default() });
        store.push(PushKind::Identity, Audience::Terminals(full.map(id).collect()));
        let push = send(&mut store, planned(HOUR_MS, Pace::PerSecond(5)), LACKING);
        assert_eq!(store.tables.state_of(push, TerminalNo(3)), Some(State::Dropped(DropReason::OverQuota)));
        pass(&mut store, HOUR_MS);
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        assert_eq!(post(&mut store), []);
        pass(&mut store, AFTER_MS);
        assert_eq!(posted(&mut store), set(1..=3));
    }
}

#[test]
fn a_late_audience_does_not_hand_over_the_next_user_of_a_terminal_over_its_quota() {
    let mut store = store_with(2, ClusterSettings { owed_per_terminal_max: 1, ..ClusterSettings::default() });
    log_in(&mut store, set([1]), "first");
    store.push(PushKind::Identity, Audience::Terminals(vec![id(0)]));
    send_with(
        &mut store,
        planned(0, Pace::PerSecond(5)),
        vec![AcceptOption::LateAudience, AcceptOption::Fallback(LACKING)],
    );
    log_in(&mut store, set([1]), "second");
    store.apply(CommandBody::ReleasePushes { limit: 1 });
    pass(&mut store, AFTER_MS);
    assert_eq!(posted(&mut store), set([2]));
}

#[test]
fn a_terminal_that_is_reached_between_the_deadline_and_the_post_is_left_out() {
    for size in SIZES {
        let mut store = store(size);
        let push = send(&mut store, to_all(), LACKING);
        pass(&mut store, AFTER_MS);
        store.receipt(push, Outcome::Delivered, set(1..=3));
        assert_eq!(posted(&mut store), set(4..=size));
    }
}

#[test]
fn items_that_have_waited_for_30_days_are_discarded_and_counted() {
    let mut store = store(3);
    let push = send(&mut store, to_all(), LACKING);
    expire(&mut store, push);
    pass(&mut store, AFTER_MS);
    for (days, skipped) in [(29, 0), (1, 1)] {
        pass(&mut store, days * 24 * HOUR_MS);
        store.purge();
        assert_eq!(store.tables.webhook(APP, Feed::Fallback).unwrap().skipped.count, skipped);
    }
    assert_eq!(post(&mut store), []);
}

#[test]
fn a_terminal_over_its_quota_is_handed_over_if_the_push_settles_before_the_last_wave() {
    let mut store = store_with(2, ClusterSettings { owed_per_terminal_max: 1, ..ClusterSettings::default() });
    store.push(PushKind::Identity, Audience::Terminals(vec![id(1)]));
    let push = send(&mut store, planned(0, Pace::Over(60_000)), LACKING);
    store.apply(CommandBody::ReleasePushes { limit: 1 });
    store.deliver(push, TerminalNo(1));
    pass(&mut store, HOUR_MS);
    assert_eq!(posted(&mut store), set([2]));
}

#[test]
fn a_late_audience_hands_over_the_user_whom_it_selected_over_quota() {
    let mut store = store_with(1, ClusterSettings { owed_per_terminal_max: 1, ..ClusterSettings::default() });
    log_in(&mut store, set([1]), "first");
    store.push(PushKind::Identity, Audience::All);
    send_with(
        &mut store,
        planned(HOUR_MS, Pace::AtOnce),
        vec![AcceptOption::LateAudience, AcceptOption::Fallback(LACKING)],
    );
    log_in(&mut store, set([1]), "second");
    pass(&mut store, HOUR_MS);
    store.apply(CommandBody::ReleasePushes { limit: 1 });
    pass(&mut store, AFTER_MS);
    let items: Vec<_> = post(&mut store).into_iter().map(|item| (item.alias, item.state)).collect();
    assert_eq!(items, [(Some("second".to_owned()), State::Dropped(DropReason::OverQuota))]);
}

#[test]
fn the_timeline_has_the_marks_and_the_receipts_after_them() {
    let mut store = store(3);
    let push = send(&mut store, to_all(), LACKING);
    pass(&mut store, AFTER_MS);
    store.deliver(push, TerminalNo(1));
    let gained = store.tables.timeline(push, None).unwrap().gained;
    let gained: Vec<_> = gained.into_iter().map(|(_, kind, count)| (kind, count)).collect();
    assert_eq!(gained, [(ReceiptKind::HandedOver, 3), (ReceiptKind::State(State::Delivered), 1)]);
}

#[test]
fn a_release_supersedes_more_pushes_than_one_entry_examines_even_if_it_is_purged_first() {
    let small = SMALL_AUDIENCE_MAX as u32;
    let keyed = |ids: Vec<u32>| {
        let mut push =
            AcceptPush { audience: Audience::Terminals(ids.into_iter().map(id).collect()), ..to_all() };
        push.options.collapse_key = Some("score".to_owned());
        push
    };
    // The older pushes have disjoint audiences of `size`, and the newer one goes to `taken` terminals of each.
    for (count, size, taken) in [(40, small + 1, 1), (40, small + 1, 5), (17_000 / small, small, small - 1)] {
        let mut store = store(count * size);
        for n in 0..count {
            send(&mut store, keyed((n * size..(n + 1) * size).collect()), LACKING);
        }
        let (superseded, others): (Vec<u32>, Vec<u32>) = (0..count * size).partition(|n| n % size < taken);
        let newer = send_with(&mut store, keyed(superseded), Vec::new());
        assert!(store.tables.earliest(Queue::Fallback, store.at_ms + 1).is_some(), "the search continues");
        expire(&mut store, newer);
        store.purge();

        let mut store = store.reopened();
        pass(&mut store, AFTER_MS);
        assert_eq!(posted(&mut store), set(others.into_iter().map(|n| n + 1)));
        assert!(fallback_rows(&store).iter().all(|(tag, _)| !matches!(tag, 0xc1 | 0xc4)));
    }
}

#[test]
fn a_late_acknowledgement_hides_no_mark_from_the_timeline() {
    let mut store = store(2);
    let push = send(&mut store, to_all(), LACKING);
    store.receipt(push, Outcome::Sent, set([1]));
    expire(&mut store, push);
    pass(&mut store, 1);
    store.deliver(push, TerminalNo(1));
    pass(&mut store, AFTER_MS);
    let gained = store.tables.timeline(push, None).unwrap().gained;
    assert_eq!(gained.last(), Some(&(store.at_ms, ReceiptKind::HandedOver, 1)));
}

#[test]
fn a_terminal_that_has_left_the_category_is_not_handed_over() {
    let mut store = store(3);
    let (category, names) = ("sales".to_owned(), vec![OptOut::Terminal(id(0))]);
    send_with(
        &mut store,
        to_all(),
        vec![AcceptOption::Category(category.clone()), AcceptOption::Fallback(LACKING)],
    );
    store.apply(CommandBody::Audience(AudienceChange::SetCategoryOptOuts {
        app: APP,
        category,
        names,
        is_out: true,
    }));
    pass(&mut store, AFTER_MS);
    assert_eq!(posted(&mut store), set(2..=3));
}

#[test]
fn a_local_time_reminder_hands_over_no_terminal_over_its_quota_that_never_matched() {
    let mut store = store_with(2, ClusterSettings { owed_per_terminal_max: 1, ..ClusterSettings::default() });
    let first = send_with(&mut store, AcceptPush { ttl_ms: 9 * HOUR_MS, ..to_all() }, Vec::new());
    store.deliver(first, TerminalNo(1));
    let local = AcceptOption::AtLocal(local_time(store.at_ms + HOUR_MS, HOUR_MS));
    let reminder = AcceptPush { audience: Audience::Delivered(first), ..to_all() };
    let reminder = send_with(
        &mut store,
        reminder,
        vec![local, AcceptOption::LateAudience, AcceptOption::Fallback(LACKING)],
    );
    pass(&mut store, 2 * HOUR_MS);
    store.apply(CommandBody::ReleasePushes { limit: 1 });
    pass(&mut store, AFTER_MS);
    assert_eq!(store.tables.handed_over(reminder), set([1]));
}

#[test]
fn an_expiry_takes_the_last_step_of_a_local_time_only_until_its_release_has() {
    let mut store = store(2);
    let local = AcceptOption::AtLocal(local_time(store.at_ms + HOUR_MS, HOUR_MS));
    let plain = send_with(&mut store, to_all(), vec![local.clone()]);
    let push = send_with(&mut store, to_all(), vec![local, AcceptOption::Fallback(LACKING)]);
    store.at_ms += 10 * HOUR_MS;
    assert_eq!([plain, push].map(|push| store.tables.expiry_releases(push, store.at_ms)), [false, true]);
    store.apply(CommandBody::ReleasePushes { limit: 2 });
    assert!(!store.tables.expiry_releases(push, store.at_ms));
}

#[test]
fn a_handed_over_terminal_counts_for_the_fallback_and_for_the_channel_that_failed_it() {
    for size in SIZES {
        let mut store = store(size);
        let push = send(&mut store, to_all(), UNOPENED);
        store.receipt(push, Outcome::Delivered, set([1, 2]));
        report(&mut store, push, 1, AppReceipt::Opened);
        pass(&mut store, AFTER_MS);
        let rows = store.tables.funnel(APP, &FunnelOf::Push(push), FunnelBy::Channel).unwrap().rows;
        let rows: Vec<_> =
            rows.iter().map(|(name, row)| (name.as_str(), row.audience(), row.opened)).collect();
        assert_eq!(rows, [("fallback", u64::from(size - 1), 0), ("mqtt", 2, 1)]);
    }
}
