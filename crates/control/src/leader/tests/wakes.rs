//! Tests the sender of wakes against real tables.

mod placement;

use std::time::Duration;

use cluster_proto::{
    command::{AcceptOption, OnLow, Pace, ReleasePlan, Stage},
    login::Secret,
    wake::*,
};
use tables::ReleasePhase;
use wake::Verdict;

use super::*;
use crate::machine::{Wake, WakeSender};

const MINUTE: Duration = Duration::from_secs(60);

fn world(phones: &[&str]) -> (World, WakeSender) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    set_service(&mut w);
    for no in w.register(phones) {
        set_address(&mut w, no, &no.0.to_string());
    }
    let sender = WakeSender::new(w.tables.clone(), APP);
    (w, sender)
}

fn set_address(w: &mut World, no: TerminalNo, token: &str) {
    let address = Some(Box::new(Address { target: Target::Apns(token.to_owned()), key: None }));
    let by = Registrant::BackEnd;
    w.apply(CommandBody::Wake(WakeChange::SetAddress {
        app: APP,
        no,
        by,
        signed_by: None,
        address,
        secret_hash: None,
    }));
}

fn set_service(w: &mut World) {
    let row = ServiceRow { service: Service::Apns, details: Vec::new(), credentials: Secret(Vec::new()) };
    w.apply(CommandBody::Wake(WakeChange::SetService(APP, row)));
}

fn push(w: &mut World, to: &[&str], collapse_key: Option<&str>) {
    let mut push = accept(Audience::Terminals(to.iter().map(|id| terminal(id)).collect()), Qos::AtLeastOnce);
    push.options.collapse_key = collapse_key.map(str::to_owned);
    accept_waking(w, push);
}

fn accept_waking(w: &mut World, push: AcceptPush) {
    let options = WakeOptions { form: Form::Plain, grace_ms: 0, placeholder: String::new() };
    w.apply(CommandBody::accept_push(push, vec![AcceptOption::Wake(options)]));
}

fn round(w: &mut World, sender: &mut WakeSender, now_ms: u64) -> Vec<Wake> {
    sender.load_jobs(Some(&TerminalSet::new()));
    let applied = sender.next_round(now_ms).into_iter().map(|command| w.apply(command.body)).collect();
    sender.committed(applied)
}

fn respond(sender: &mut WakeSender, wakes: Vec<Wake>, verdict: Verdict) {
    wakes.into_iter().for_each(|wake| sender.respond(wake.ticket, verdict));
}

#[test]
fn a_wake_waits_for_the_response_to_the_last_one_with_its_collapse_key() {
    let (mut w, mut sender) = world(&["a"]);
    push(&mut w, &["a"], Some("score"));
    let first = round(&mut w, &mut sender, 0);
    push(&mut w, &["a"], Some("score"));
    assert_eq!((first.len(), round(&mut w, &mut sender, 100).len()), (1, 0));
    respond(&mut sender, first, Verdict::Accepted);
    assert_eq!(round(&mut w, &mut sender, 200).len(), 1);
}

#[test]
fn the_wait_of_an_address_holds_for_other_pushes_and_a_new_leader() {
    let (mut w, mut sender) = world(&["a"]);
    push(&mut w, &["a"], None);
    let wakes = round(&mut w, &mut sender, 0);
    respond(&mut sender, wakes, Verdict::RetryAddress(MINUTE));
    push(&mut w, &["a"], None);
    assert!(round(&mut w, &mut sender, 0).is_empty());
    let mut next = WakeSender::new(w.tables.clone(), APP);
    assert_eq!([59_999, 60_000].map(|now_ms| round(&mut w, &mut next, now_ms).len()), [0, 2]);
}

#[test]
fn a_new_leader_continues_a_pause_until_the_service_is_set_again() {
    let (mut w, mut sender) = world(&["a", "b", "c", "d"]);
    push(&mut w, &["a", "b", "c"], None);
    let wakes = round(&mut w, &mut sender, 0);
    respond(&mut sender, wakes, Verdict::RetryService(MINUTE));
    round(&mut w, &mut sender, 0);
    push(&mut w, &["d"], None);
    let mut next = WakeSender::new(w.tables.clone(), APP);
    assert!(round(&mut w, &mut next, 30_000).is_empty());
    set_service(&mut w);
    assert_eq!(round(&mut w, &mut next, 30_000).len(), 4);
}

#[test]
fn an_address_that_is_registered_after_a_claim_needs_a_new_claim() {
    let (mut w, mut sender) = world(&["a", "b"]);
    let woken = |wakes: Vec<Wake>| wakes.iter().map(|wake| wake.ticket.attempt.no.0).collect::<Vec<_>>();
    push(&mut w, &["a", "b"], None);
    sender.load_jobs(Some(&TerminalSet::new()));
    let applied = sender.next_round(0).into_iter().map(|command| w.apply(command.body)).collect();
    set_address(&mut w, TerminalNo(1), "ff");
    assert_eq!(woken(sender.committed(applied)), [2]);
    assert_eq!(woken(round(&mut w, &mut sender, 1_000)), [1]);
}

#[test]
fn the_refusal_of_an_address_is_final_unless_the_address_or_account_was_replaced_meanwhile() {
    for reason in [Unwakeable::AddressGone, Unwakeable::AddressRejected, Unwakeable::AddressForbidden] {
        let retries_after = |change: fn(&mut World)| {
            let (mut w, mut sender) = world(&["a"]);
            push(&mut w, &["a"], None);
            let wakes = round(&mut w, &mut sender, 0);
            change(&mut w);
            respond(&mut sender, wakes, Verdict::Failed(reason));
            round(&mut w, &mut sender, 0);
            round(&mut w, &mut sender, 2_000).len()
        };
        assert_eq!(retries_after(|_| {}), 0, "{reason:?}");
        assert_eq!(retries_after(|w| set_address(w, TerminalNo(1), "ff")), 1, "{reason:?}");
        assert_eq!(retries_after(set_service), 1, "{reason:?}");
    }
}

#[test]
fn woken_terminals_that_do_not_acknowledge_count_against_a_stage() {
    let (mut w, mut sender) = world(&["a", "b"]);
    let stages = [9_999, 10_000].map(|upto| Stage { upto, wait_ms: 2_000, delivered_min: 5_000 }).into();
    let pace = Pace::StagesOfReached { stages, on_low: OnLow::Hold };
    let mut push = accept(Audience::Terminals(vec![terminal("a"), terminal("b")]), Qos::AtLeastOnce);
    push.options.release = Some(ReleasePlan { not_before_ms: 0, pace });
    accept_waking(&mut w, AcceptPush { ttl_ms: 60_000, ..push });
    w.pass(200);
    let wakes = round(&mut w, &mut sender, 0);
    let push = wakes[0].content.envelope.id;
    respond(&mut sender, wakes, Verdict::Accepted);
    round(&mut w, &mut sender, 0);
    w.pass(2_100);
    assert_eq!(w.tables.push(push).unwrap().release.unwrap().phase, ReleasePhase::HeldLow(0));
}

#[test]
fn quiet_terminals_take_no_room_in_the_schedule_and_any_leader_wakes_them_in_the_morning() {
    for has_new_leader in [false, true] {
        let (mut w, mut sender) = world(&["a", "b"]);
        quiet_hours::begin_night(&mut w);
        quiet_hours::move_to(&mut w, TerminalNo(1), "Asia/Tokyo");
        for urgent in [false, true] {
            accept_waking(&mut w, quiet_hours::lasting(Audience::All, urgent));
        }
        let wakes = round(&mut w, &mut sender, 0);
        assert_eq!((wakes.len(), sender.waiting()), (3, 3));
        respond(&mut sender, wakes, Verdict::Accepted);
        assert!(round(&mut w, &mut sender, quiet_hours::MORNING_MS - 1).is_empty());
        if has_new_leader {
            sender = WakeSender::new(w.tables.clone(), APP);
        }
        let wakes = round(&mut w, &mut sender, quiet_hours::MORNING_MS);
        assert_eq!(wakes.len(), 1);
        respond(&mut sender, wakes, Verdict::Accepted);
        round(&mut w, &mut sender, quiet_hours::MORNING_MS);
        assert!(w.tables.wake_jobs(APP, PushId(0), 1).is_empty());
    }
}

#[test]
fn a_wake_is_not_retried_during_quiet_hours() {
    let (mut w, mut sender) = world(&["a"]);
    accept_waking(&mut w, quiet_hours::lasting(Audience::All, false));
    let wakes = round(&mut w, &mut sender, 0);
    respond(&mut sender, wakes, Verdict::RetryAddress(MINUTE));
    quiet_hours::begin_night(&mut w);
    let woken = [0, 120_000, quiet_hours::MORNING_MS].map(|now_ms| round(&mut w, &mut sender, now_ms).len());
    assert_eq!(woken, [0, 0, 1]);
}
