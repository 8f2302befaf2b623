//! Tests wake claims, marks, addresses and inboxes, for small and for broad pushes.

use cluster_proto::{
    AppId, Audience, DropReason, Level, Outcome, PushId, PushKind, State, TerminalNo,
    access::AccessChange,
    audience::OptOut,
    command::{AudienceChange, CommandBody, NewTerminal, Pace, TerminalChange},
    link::{OutboundStage, Step},
    login::LoginChange,
    owner::Owner,
    wake::{Attempt, AttemptResult, InboxAccess, InboxReport, Mark, Registrant, Unwakeable, WakeChange},
};
use tables::{
    Applied, FunnelBy, FunnelOf, Refusal,
    world::{
        id,
        store::{Store, connection, open, set},
    },
};

const APP: AppId = AppId::DEFAULT;
const SIZES: [u32; 2] = [10, 200];
const ACCESS: InboxAccess = InboxAccess { no: TerminalNo(1), secret_hash: [1; 32] };
const ENDED: Applied = Applied::Refused(Refusal::TerminalAccessEnded);

fn store(terminals: u32) -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: Default::default() });
    store.register(terminals);
    store.set_address(1, "one", Registrant::BackEnd);
    store
}

#[test]
fn only_a_terminal_that_may_have_the_message_ends_as_sent() {
    let endings: [fn(PushId) -> CommandBody; 3] = [
        |push| CommandBody::CancelPush { app: APP, push, in_flight: set([]) },
        |push| CommandBody::ExpirePushes { pushes: vec![(push, set([]))] },
        |_| CommandBody::DeleteTerminals { app: APP, terminals: set(1..9) },
    ];
    for (size, ending) in SIZES.into_iter().flat_map(|size| endings.map(|ending| (size, ending))) {
        let mut store = store(size);
        let job = store.waking_push(None);
        store.wake(WakeChange::Claim { job, with_message: set([1, 2, 3]), with_signal: set([4]) });
        // The first attempt for terminal 3 has no result, so the refusal of the second proves nothing.
        store.claim(job, set([3]));
        store.record_wake(job, AttemptResult::Unclaimed(set([2, 3])));
        let mut store = store.reopened();
        store.apply(ending(job));
        assert_eq!(store.tables.targets(job, State::Sent), Some(set([1, 3])));
        assert_eq!(store.claim(job, set(1..9)), Applied::Claimed(set([])));
    }
}

#[test]
fn an_edge_cannot_drop_a_push_that_a_wake_has_carried() {
    for size in SIZES {
        let mut store = store(size);
        let push = store.waking_push(None);
        store.claim(push, set([1]));
        store.receipt(push, Outcome::Dropped(DropReason::TooLarge), set([1]));
        assert_eq!(store.tables.state_of(push, TerminalNo(1)), Some(State::Sent));
    }
}

#[test]
fn a_terminal_keeps_its_first_mark_and_a_job_stays_until_all_have_one() {
    for size in SIZES {
        let mut store = store(size);
        let push = store.waking_push(None);
        let unwakeable = Mark::Unwakeable(Unwakeable::NoAddress);
        store.deliver(push, TerminalNo(3));
        store.record_wake(push, AttemptResult::Marked(Mark::Woken, set([1])));
        assert_eq!(store.claim(push, set(1..4)), Applied::Claimed(set([2])));
        store.wake(WakeChange::Finish(APP, vec![push]));
        assert_eq!(store.wake_job_ids(), [push]);
        store.record_wake(push, AttemptResult::Marked(unwakeable, store.tables.to_wake(push) | &set([1])));
        store.wake(WakeChange::Finish(APP, vec![push]));
        assert_eq!(store.wake_job_ids(), []);
        assert_eq!(
            store.tables.wake_status(push).counts,
            [(Mark::Woken, 1), (unwakeable, u64::from(size) - 2)]
        );
        assert_eq!(store.count(push, State::Pending), u64::from(size) - 1);
    }
}

#[test]
fn a_paced_push_wakes_only_its_released_terminals() {
    for size in SIZES {
        let mut store = store(size);
        let push = store.waking_push(Some(Pace::PerSecond(3)));
        assert_eq!((store.wake_job_ids(), store.claim(push, set([1]))), (vec![], Applied::Claimed(set([]))));
        let report = InboxReport { delivered: vec![push], ..InboxReport::default() };
        assert_eq!(store.wake(WakeChange::Report(ACCESS, report)), Applied::Reported { known: 0 });
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        let wave = store.wake_job_ids()[0];
        assert_eq!(store.tables.to_wake(wave).len(), 3);
        assert_eq!(store.claim(wave, set(0..size)), Applied::Claimed(store.tables.to_wake(wave)));
    }
}

#[test]
fn a_fetched_push_ends_as_sent_and_can_still_be_reported() {
    for size in SIZES {
        let mut store = store(size);
        let push = store.push(PushKind::Identity, Audience::All);
        assert_eq!(store.wake(WakeChange::Fetch(ACCESS, vec![push])), Applied::Fetched(vec![push]));
        store.recall(push);
        assert_eq!(store.tables.targets(push, State::Sent), Some(set([1])));
        assert_eq!(store.wake(WakeChange::Fetch(ACCESS, vec![push])), Applied::Fetched(vec![]));
        store.wake(WakeChange::Report(
            ACCESS,
            InboxReport { delivered: vec![push], ..InboxReport::default() },
        ));
        assert_eq!(store.tables.targets(push, State::Delivered), Some(set([1])));
    }
}

#[test]
fn the_recall_of_a_settled_push_is_remembered() {
    let mut store = store(3);
    let push = store.push(PushKind::Identity, Audience::All);
    store.receipt(push, Outcome::Delivered, set(0..4));
    assert!(!store.tables.is_recalled(push));
    store.recall(push);
    assert!(store.tables.is_recalled(push));
}

#[test]
fn logout_revocation_and_deletion_end_the_address_and_the_inbox() {
    let terminal = store(3).tables.terminal_ids(&[ACCESS.no]).pop().unwrap();
    for ending in [
        CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no: ACCESS.no, only: None }),
        CommandBody::Revoke { app: APP, terminal, issued_until: 9 },
        CommandBody::Revoke { app: APP, terminal: None, issued_until: 9 },
        CommandBody::DeleteTerminals { app: APP, terminals: set([1]) },
    ] {
        let mut store = store(3);
        assert_eq!(store.tables.inbox_app(&ACCESS), Some(APP));
        store.apply(ending);
        assert_eq!((store.address_version(1), store.wake(WakeChange::Fetch(ACCESS, vec![]))), (None, ENDED));
        assert_eq!(store.set_address(1, "again", Registrant::Inbox(ACCESS.secret_hash)), ENDED);
    }
}

#[test]
fn a_former_owner_loses_the_address_and_the_inbox() {
    let user = |name: &str| Some(Owner::User { realm: None, name: name.to_owned() });
    for (next, keeps) in
        [(user("ada"), true), (Some(Owner::Shared), true), (user("bob"), false), (None, false)]
    {
        let mut store = store(3);
        let terminal = store.tables.terminal_ids(&[ACCESS.no]).pop().unwrap().unwrap();
        store.apply(CommandBody::Login(LoginChange::AddOwners(
            APP,
            vec![(terminal.clone(), user("ada").unwrap())],
        )));
        store.apply(CommandBody::Login(LoginChange::SetOwner(APP, terminal, next)));
        assert_eq!(
            [store.address_version(1).is_some(), store.tables.inbox_app(&ACCESS).is_some()],
            [keeps; 2]
        );
    }
}

#[test]
fn a_revoked_credential_sets_no_address() {
    let mut store = store(3);
    let no = store.tables.terminal_no(APP, &id(2)).unwrap().0;
    store.apply(CommandBody::Revoke { app: APP, terminal: Some(id(2)), issued_until: 9 });
    assert_eq!(
        [9, 10].map(|issued| store.set_address(no, "two", Registrant::Credential(issued))),
        [ENDED, Applied::Done]
    );
}

#[test]
fn an_address_moves_to_the_terminal_that_registered_it_last() {
    let mut store = store(3);
    store.set_address(2, "one", Registrant::BackEnd);
    assert_eq!([1, 2].map(|no| store.address_version(no).is_some()), [false, true]);
}

#[test]
fn a_late_failure_does_not_remove_a_newer_address() {
    let mut store = store(3);
    let push = store.waking_push(None);
    let gone = |store: &Store| {
        AttemptResult::Gone(Attempt { no: ACCESS.no, address: store.address_version(1).unwrap(), account: 0 })
    };
    let late = gone(&store);
    store.set_address(1, "one", Registrant::BackEnd);
    store.record_wake(push, late);
    store.record_wake(push, gone(&store));
    assert_eq!((store.address_version(1), store.tables.inbox_app(&ACCESS)), (None, Some(APP)));
}

#[test]
fn purging_and_deleting_leave_no_wake_rows() {
    for size in SIZES {
        let mut store = store(size);
        let pushes = [None, Some(Pace::PerSecond(3))].map(|pace| store.waking_push(pace));
        store.apply(CommandBody::ReleasePushes { limit: 1 });
        for job in store.wake_job_ids() {
            store.claim(job, set([1]));
            store.record_wake(job, AttemptResult::Marked(Mark::Woken, set([1])));
        }
        pushes.into_iter().for_each(|push| store.recall(push));
        store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([1]) });
        store.purge();
        let rows: Vec<_> =
            store.tables.rows_by_tag().unwrap().into_iter().filter(|(tag, _)| *tag >= 0xb2).collect();
        assert_eq!(rows, [(0xb2, 1), (0xb6, 1)], "only the app's settings and the flag stay");
    }
}

#[test]
fn the_previous_user_can_neither_keep_nor_register_an_address() {
    let mut store = store(3);
    let no = store.tables.terminal_no(APP, &id(2)).unwrap();
    let sign_in = |store: &mut Store, user: &str| {
        let terminals = vec![NewTerminal { id: id(2), tags: None, alias: Some(user.to_owned()) }];
        store.apply(CommandBody::RegisterTerminals { app: APP, terminals });
        store.address_version(no.0).is_some()
    };
    store.set_address(no.0, "two", Registrant::Credential(1));
    assert_eq!(["first", "first", "second"].map(|user| sign_in(&mut store, user)), [true, true, false]);
    assert_eq!(store.set_address(no.0, "two", Registrant::Credential(1)), ENDED);

    let log_out =
        CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no, only: Some("second".to_owned()) });
    store.apply(log_out.clone());
    store.set_address(no.0, "two", Registrant::Credential(2));
    store.apply(log_out);
    assert!(store.address_version(no.0).is_some(), "a repeated logout changes nothing");
}

#[test]
fn a_qos_2_push_that_was_reported_to_the_inbox_is_not_published_again() {
    let mut store = store(3);
    let holder = connection(2, 1, 1);
    store.connect(open(&holder, 60));
    let no = store.no(&holder);
    store.set_address(no.0, "two", Registrant::BackEnd);
    let [early, late] = [(); 2].map(|()| store.push(PushKind::Identity, Audience::All));
    store.steps(&holder, &[(1, Step::Begin { push: early, target: no })]);
    let report = InboxReport { delivered: vec![early, late], ..InboxReport::default() };
    store.wake(WakeChange::Report(InboxAccess { no, secret_hash: [no.0 as u8; 32] }, report));
    store.steps(&holder, &[(2, Step::Begin { push: late, target: no })]);
    let stages: Vec<_> = store.tables.outbound(no).iter().map(|delivery| delivery.stage).collect();
    assert_eq!(stages, [OutboundStage::Received; 2]);
}

#[test]
fn retiring_a_key_voids_what_its_tokens_registered_and_nothing_else() {
    let mut store = store(3);
    store.set_address(1, "moved", Registrant::Inbox(ACCESS.secret_hash));
    store.set_address(2, "two", Registrant::Credential(1));
    store.apply(CommandBody::Access(AccessChange::RetireKey("key-1".to_owned())));
    assert_eq!([1, 2].map(|no| store.address_version(no).is_some()), [false, true]);
    assert_eq!(store.tables.inbox_app(&ACCESS), None);
    for by in [Registrant::BackEnd, Registrant::Credential(1), Registrant::Inbox(ACCESS.secret_hash)] {
        assert_eq!(store.set_address(1, "again", by), ENDED);
    }
}

#[test]
fn a_logout_before_the_first_use_of_wakes_bars_the_old_credential() {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: Default::default() });
    store.register(3);
    store.apply(CommandBody::Terminal(TerminalChange::ClearAlias { app: APP, no: ACCESS.no, only: None }));
    assert_eq!(store.set_address(1, "one", Registrant::Credential(1)), ENDED);
}

#[test]
fn reading_many_addresses_returns_exactly_those_asked_for() {
    let mut store = store(200);
    for no in (4..200).step_by(3) {
        store.set_address(no, &no.to_string(), Registrant::BackEnd);
    }
    for step in 1..12 {
        let asked = (2..=190).step_by(step);
        let found = store.tables.wake_addresses(APP, asked.clone().map(TerminalNo));
        let found: Vec<_> =
            found.iter().map(|(no, row)| (no.0, row.address.target.as_str().to_owned())).collect();
        assert_eq!(found, asked.filter(|no| no % 3 == 1).map(|no| (no, no.to_string())).collect::<Vec<_>>());
    }
}

#[test]
fn an_opt_out_after_the_release_stops_the_wake() {
    let mut store = store(3);
    let push = store.waking_push(None);
    let names = vec![OptOut::Terminal(id(0))];
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: true }));
    assert_eq!(store.claim(push, set([1, 2])), Applied::Claimed(set([2])));
    assert_eq!(store.tables.wake_marked(push, Mark::Unwakeable(Unwakeable::OptedOut)), set([1]));
}

#[test]
fn a_fetched_push_counts_for_the_inbox_and_not_for_mqtt() {
    for size in SIZES {
        let mut store = store(size);
        let push = store.push(PushKind::Identity, Audience::All);
        store.wake(WakeChange::Fetch(ACCESS, vec![push]));
        store.wake(WakeChange::Report(
            ACCESS,
            InboxReport { delivered: vec![push], ..InboxReport::default() },
        ));
        store.receipt(push, Outcome::Delivered, set([2, 3]));
        let rows = store.tables.funnel(APP, &FunnelOf::Push(push), FunnelBy::Channel).unwrap().rows;
        let rows: Vec<_> =
            rows.iter().map(|(name, row)| (name.as_str(), row.audience(), row.delivered)).collect();
        assert_eq!(rows, [("inbox", 1, 1), ("mqtt", 2, 2), ("none", u64::from(size - 3), 0)]);
    }
}
