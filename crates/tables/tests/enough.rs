//! Tests how one device of a user settles the others, for small and for broad pushes.

use cluster_proto::{
    AppId, AppReceipt, Audience, DropReason, Level, Outcome, PushId, PushKind, State, TerminalNo,
    TerminalSet,
    command::{AcceptOption, AcceptPush, AttributeChange, CommandBody, Pace, ReleasePlan},
    enough::Enough,
    fallback::{FallbackChange, FallbackOptions, Unless},
    link::{AppReceipts, PushName},
    receipts::ReceiptKind,
    settings::ClusterSettings,
    wake::{Form, WakeChange, WakeOptions},
};
use tables::{
    Applied,
    world::{
        fallback::set_webhook,
        message,
        store::{Store, accept, set},
    },
};

const APP: AppId = AppId::DEFAULT;
const SIZES: [u32; 2] = [10, 200];
const OTHER_DEVICE: State = State::Dropped(DropReason::OtherDevice);

/// Terminals 1 to 3 have one user, 4 and 5 another, and the rest have none.
fn store(size: u32) -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    store.register(size);
    set_user(&mut store, set(1..=3), "user-1");
    set_user(&mut store, set(4..=5), "user-2");
    store
}

fn set_user(store: &mut Store, terminals: TerminalSet, alias: &str) {
    let change = AttributeChange { alias: Some(alias.to_owned()), ..AttributeChange::default() };
    store.apply(CommandBody::UpdateTerminals { app: APP, terminals, change });
}

fn to_all() -> AcceptPush {
    AcceptPush { ttl_ms: 3_600_000, ..accept(message(PushKind::Identity, "a", None), Audience::All) }
}

fn send_with(store: &mut Store, push: AcceptPush, options: Vec<AcceptOption>) -> PushId {
    match store.apply(CommandBody::accept_push(push, options)) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

fn send(store: &mut Store, enough: Enough) -> PushId {
    send_with(store, to_all(), vec![AcceptOption::Enough(enough)])
}

fn open(store: &mut Store, push: PushId, no: u32) {
    let (what, pushes) = (AppReceipt::Opened, vec![PushName::Id(push)]);
    store.apply(CommandBody::RecordAppReceipts(AppReceipts { app: APP, no: TerminalNo(no), what, pushes }));
}

/// Returns the terminals that get a notice, and checks that those that ask are told the same.
fn dismissed(store: &Store, push: PushId) -> TerminalSet {
    let (_, notices) = store.tables.recalls_after(0).unwrap_or_default();
    let told = notices.iter().fold(TerminalSet::new(), |all, (_, part)| all | part);
    assert_eq!(told, set((1..=10).filter(|no| store.tables.recall_for(push, TerminalNo(*no)).is_some())));
    told
}

#[test]
fn the_other_devices_are_owed_nothing_from_the_commit_of_the_report() {
    for size in SIZES {
        let mut store = store(size);
        let push = send(&mut store, Enough::Opened);
        store.receipt(push, Outcome::Delivered, set([1, 2]));
        assert_eq!(dismissed(&store, push), set([]));
        let mut store = store.reopened();
        open(&mut store, push, 2);
        let owed = |no| store.tables.owed(TerminalNo(no), PushId(0), push, store.at_ms, 9).len();
        assert_eq!([3, 4, 6].map(owed), [0, 1, 1]);
        assert_eq!(dismissed(&store, push), set([1, 3]));
        assert_eq!(store.tables.taken_back(push)[0].terminals, set([3]));
    }
}

#[test]
fn exactly_one_of_several_simultaneous_devices_keeps_the_push() {
    for size in SIZES {
        let mut store = store(size);
        let push = send(&mut store, Enough::Delivered);
        store.receipt(push, Outcome::Delivered, set(2..=size));
        store.deliver(push, TerminalNo(1));
        open(&mut store, push, 3);
        assert_eq!(dismissed(&store, push), set([1, 3, 5]));
        assert_eq!(store.count(push, State::Delivered), u64::from(size));
    }
}

#[test]
fn a_settled_push_is_dismissed_too_and_its_purge_leaves_no_rows() {
    for size in SIZES {
        let mut store = store(size);
        let push = send(&mut store, Enough::Opened);
        store.receipt(push, Outcome::Delivered, set(1..=size));
        open(&mut store, push, 5);
        assert_eq!(dismissed(&store, push), set([4]));
        store.purge();
        let rows = store.tables.rows_by_tag().unwrap().into_iter();
        let left: Vec<_> = rows.filter(|(tag, _)| matches!(tag, 0xb7 | 0xd4 | 0xd7 | 0xd8)).collect();
        assert_eq!(left, [(0xd4, 1)]);
    }
}

#[test]
fn devices_whose_wave_is_not_released_are_dropped_at_once() {
    for size in SIZES {
        let (mut store, mut paced) = (store(size), to_all());
        paced.options.release = Some(ReleasePlan { not_before_ms: 0, pace: Pace::PerSecond(1) });
        let push = send_with(&mut store, paced, vec![AcceptOption::Enough(Enough::Opened)]);
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        open(&mut store, push, 1);
        assert_eq!(store.tables.targets(push, OTHER_DEVICE), Some(set([2, 3])));
    }
}

#[test]
fn a_device_that_has_changed_hands_settles_nobody() {
    let mut store = store(10);
    let push = send(&mut store, Enough::Opened);
    set_user(&mut store, set([1]), "user-2");
    open(&mut store, push, 1);
    assert_eq!(dismissed(&store, push), set([]));
}

#[test]
fn no_device_of_a_reached_user_is_handed_over() {
    for size in SIZES {
        let mut store = store(size);
        store.apply(set_webhook(APP));
        let fallback = AcceptOption::Fallback(FallbackOptions { after_ms: 1_000, unless: Unless::Delivered });
        let push = send_with(&mut store, to_all(), vec![AcceptOption::Enough(Enough::Opened), fallback]);
        open(&mut store, push, 1);
        store.deliver(push, TerminalNo(4));
        store.at_ms += 2_000;
        store.apply(CommandBody::Fallback(FallbackChange::HandOver {
            due_before_ms: store.at_ms,
            limit: 1_000,
            local_minutes: Default::default(),
        }));
        assert_eq!(store.tables.handed_over(push), set(6..=size));
    }
}

#[test]
fn a_timeline_has_the_report_that_follows_a_late_acknowledgement() {
    let mut store = store(10);
    let push = send_with(&mut store, to_all(), Vec::new());
    store.apply(CommandBody::CancelPush { app: APP, push, in_flight: set([1]) });
    store.receipt(push, Outcome::Sent, set([1]));
    store.at_ms += 1_000;
    store.deliver(push, TerminalNo(1));
    open(&mut store, push, 1);
    let gained = store.tables.timeline(push, None).unwrap().gained;
    assert_eq!(gained.last().unwrap().1, ReceiptKind::Reported(AppReceipt::Opened.code()));
}

#[test]
fn other_devices_are_not_woken_and_one_that_was_counts_as_sent() {
    for size in SIZES {
        let mut store = store(size);
        let wake = WakeOptions { form: Form::Sealed, grace_ms: 5, placeholder: String::new() };
        let job = send_with(
            &mut store,
            to_all(),
            vec![AcceptOption::Enough(Enough::Opened), AcceptOption::Wake(wake)],
        );
        let claim =
            |with_message| CommandBody::Wake(WakeChange::Claim { job, with_message, with_signal: set([]) });
        store.apply(claim(set([2])));
        open(&mut store, job, 1);
        assert_eq!(store.apply(claim(set(2..=4))), Applied::Claimed(set([4])));
        store.receipt(job, Outcome::Dropped(DropReason::OtherDevice), set([2, 3]));
        assert_eq!(store.tables.targets(job, State::Sent), Some(set([2])));
        assert_eq!(store.tables.targets(job, OTHER_DEVICE), Some(set([3])));
    }
}

#[test]
fn a_later_collapse_leaves_the_other_devices_their_reason() {
    for size in SIZES {
        let mut store = store(size);
        let [older, by] = [(); 2].map(|()| {
            let mut push = to_all();
            push.options.collapse_key = Some("order".to_owned());
            send_with(&mut store, push, vec![AcceptOption::Enough(Enough::Opened)])
        });
        store.deliver(older, TerminalNo(1));
        open(&mut store, older, 1);
        let released = store.tables.to_collapse(by, 999).unwrap().released;
        store.apply(CommandBody::Collapse { by, pushes: vec![(older, set([]))], released, next: None });
        assert_eq!(store.tables.targets(older, State::Collapsed), Some(set(4..=size)));
        assert_eq!(store.tables.taken_back(older)[0].terminals, set([2, 3]));
    }
}

#[test]
fn a_report_counts_only_once_the_push_is_released() {
    for size in SIZES {
        let mut store = store(size);
        store.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
        let mut push = to_all();
        push.options.release = Some(ReleasePlan { not_before_ms: store.at_ms + 1_000, pace: Pace::AtOnce });
        let push = send_with(&mut store, push, vec![AcceptOption::Enough(Enough::Opened)]);
        open(&mut store, push, 1);
        assert_eq!(store.tables.reported(push, AppReceipt::Opened), Some(set([])));
        store.at_ms += 1_000;
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        assert_eq!(store.count(push, State::Pending), u64::from(size));
        open(&mut store, push, 1);
        assert_eq!(dismissed(&store, push), set([2, 3]));
    }
}

#[test]
fn a_dismissal_also_removes_the_earlier_push_that_the_dismissed_one_would_have_replaced() {
    for size in SIZES {
        let mut store = store(size);
        store.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
        let keyed = |key: &str| {
            let mut push = to_all();
            push.options.collapse_key = Some(key.to_owned());
            push
        };
        let [earlier, other] = ["order", "score"].map(|key| send_with(&mut store, keyed(key), Vec::new()));
        let mut scheduled = keyed("order");
        scheduled.options.release =
            Some(ReleasePlan { not_before_ms: store.at_ms + 1_000, pace: Pace::AtOnce });
        let later = send_with(&mut store, scheduled, Vec::new());
        let newer = send_with(&mut store, keyed("order"), vec![AcceptOption::Enough(Enough::Opened)]);
        store.at_ms += 1_000;
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        for push in [earlier, other, later] {
            store.receipt(push, Outcome::Delivered, set(1..=size));
        }
        open(&mut store, newer, 1);
        let told = |push| set((1..=10).filter(|no| store.tables.recall_for(push, TerminalNo(*no)).is_some()));
        assert_eq!([earlier, other, later].map(told), [set([2, 3]), set([]), set([])]);

        store.receipt(newer, Outcome::Delivered, set(1..=size));
        store.purge();
        store.finish_deferred();
        assert!(store.tables.rows_by_tag().unwrap().into_iter().all(|(tag, _)| tag != 0xf8));
    }
}
