//! Tests the inbox's decisions, and how they interact with deliveries over MQTT.

use cluster_proto::{
    DropReason,
    command::{AcceptOption, AttributeChange, Translation},
    enough::Enough,
    wake::*,
};

use super::*;
use crate::{
    inbox::plan::{declined_waves, plan_with_notices},
    machine::{InboxPlan, InboxRates, delivered_waves, plan_inbox},
};

const HASH: [u8; 32] = [7; 32];

fn world() -> (World, TerminalNo) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    let no = w.register(&["phone", "tv"])[0];
    set_address(&mut w, no);
    (w, no)
}

fn set_address(w: &mut World, no: TerminalNo) {
    let address = Some(Box::new(Address { target: Target::FcmToken("token".to_owned()), key: None }));
    let set = WakeChange::SetAddress {
        app: APP,
        no,
        by: Registrant::BackEnd,
        signed_by: None,
        address,
        secret_hash: Some(HASH),
    };
    assert_eq!(w.apply(CommandBody::Wake(set)), Applied::Done);
}

fn request(no: TerminalNo, call: InboxCall) -> InboxRequest {
    InboxRequest { caller: InboxCaller::Secret(InboxAccess { no, secret_hash: HASH }), origin: None, call }
}

fn fetch(no: TerminalNo) -> InboxRequest {
    request(no, InboxCall::Fetch { after: After::default(), shown: Vec::new() })
}

fn plan(w: &World, request: InboxRequest) -> InboxPlan {
    plan_inbox(&w.tables, &InboxRates::default(), w.now, request)
}

fn notices(w: &World, request: InboxRequest) -> Vec<Question> {
    plan_with_notices(&w.tables, &InboxRates::default(), w.now, request).1
}

fn commit(w: &mut World, plan: InboxPlan) -> InboxReply {
    let InboxPlan::Commit(change, pending) = plan else { panic!("{plan:?}") };
    let applied = w.apply(CommandBody::Wake(change));
    if let Some((no, pushes)) = pending.delivered() {
        w.event(Event::Ask(Question::DeliveredByInbox(no, delivered_waves(&w.tables, no, &pushes))));
    }
    pending.reply(applied)
}

fn refusal(w: &World, request: InboxRequest) -> InboxRefusal {
    match plan(w, request) {
        InboxPlan::Reply(InboxReply::Refused(refusal)) => refusal,
        other => panic!("{other:?}"),
    }
}

#[test]
fn topic_pushes_and_qos_0_leave_the_page_empty_and_the_log_unwritten() {
    let (mut w, no) = world();
    let link = w.link_edge(1);
    let mut client = w.connect(link, w.persistent("phone"));
    w.subscribe(&mut client, "#", Qos::AtLeastOnce);
    w.push(terminals(&["phone"]), Qos::AtMostOnce);
    for _ in 0..2 * OWED_PER_PULL_MAX {
        w.push_news(Qos::AtLeastOnce);
    }
    assert_eq!(w.tables.owed_len(no, 1_000), 2 * OWED_PER_PULL_MAX + 1);
    assert!(
        matches!(plan(&w, fetch(no)), InboxPlan::Reply(InboxReply::Page(page)) if page == InboxPage::default())
    );
    let push = w.push_to(&["phone"]);
    assert!(matches!(plan(&w, fetch(no)), InboxPlan::Commit(WakeChange::Fetch(_, ids), _) if ids == [push]));
}

#[test]
fn a_push_that_is_recalled_before_the_fetch_commits_is_not_returned() {
    let (mut w, no) = world();
    let push = w.push_to(&["phone"]);
    let planned = plan(&w, fetch(no));
    w.apply(CommandBody::CancelPush { app: APP, push, in_flight: TerminalSet::new() });
    assert_eq!(commit(&mut w, planned), InboxReply::Page(InboxPage::default()));
    assert!(w.state_has(push, State::Cancelled, no));
}

#[test]
fn nothing_is_proposed_for_a_wrong_secret_number_or_origin() {
    let (w, no) = world();
    let remove = || request(no, InboxCall::RemoveAddress);
    for caller in [
        InboxCaller::Secret(InboxAccess { no, secret_hash: [8; 32] }),
        InboxCaller::Credential { app: APP, terminal: terminal("tv"), no, issued_at: 1, kid: "k".into() },
    ] {
        assert_eq!(refusal(&w, InboxRequest { caller, ..remove() }), InboxRefusal::Unauthorized);
    }
    assert_eq!(
        refusal(&w, InboxRequest { origin: Some("null".to_owned()), ..remove() }),
        InboxRefusal::Origin
    );
}

#[test]
fn a_fetch_must_be_retried_while_the_pushes_of_an_ended_session_are_being_settled() {
    let (mut w, no) = world();
    binds::cut_off(&mut w, "phone");
    assert!(w.tables.is_cut_off(no));
    assert_eq!(refusal(&w, fetch(no)), InboxRefusal::Unavailable);
}

#[test]
fn the_inbox_is_refused_below_level_8() {
    assert_eq!(refusal(&World::new(), fetch(TerminalNo(1))), InboxRefusal::Level);
}

#[test]
fn a_reported_push_leaves_the_flight_and_stays_delivered_whatever_its_edge_responds() {
    let (mut w, no) = world();
    let link = w.link_edge(1);
    w.online(link, "phone");
    for outcome in [Outcome::NotWritten, Outcome::Sent, Outcome::Delivered] {
        let (push, foreign) = (w.push_to(&["phone", "tv"]), w.push_to(&["tv"]));
        assert!(w.leader.handed.holds(push, no));
        let report = InboxReport { delivered: vec![push, foreign], ..InboxReport::default() };
        let planned = plan(&w, request(no, InboxCall::Report(report)));
        assert_eq!(commit(&mut w, planned), InboxReply::Reported { known: 1 });
        assert_eq!(withdrawals(&w.take(link)), [(push, TerminalSet::one(no))]);
        assert!(w.leader.handed.is_empty());
        w.answer(link, push, no, outcome);
        assert!(w.leader.handed.is_empty() && w.state_has(push, State::Delivered, no));
    }
}

#[test]
fn an_edge_that_missed_a_report_withdraws_its_pushes_when_it_resumes() {
    let (mut w, no) = world();
    let link = w.link_edge(1);
    let client = w.connect(link, w.bind("phone"));
    let pushes = [(); 2].map(|()| w.push_to(&["phone"]));
    let report = InboxReport { delivered: vec![pushes[0]; 3], ..InboxReport::default() };
    let planned = plan(&w, request(no, InboxCall::Report(report)));
    assert_eq!(commit(&mut w, planned), InboxReply::Reported { known: 1 });
    let sent = controls(&log_out::resume(&mut w, Level::V0_3, &[client], &pushes));
    assert!(sent.contains(&LeaderControl::Withdrawn(vec![(pushes[0], TerminalSet::one(no))])));
}

#[test]
fn long_lists_of_ids_use_up_the_rate_sooner() {
    let (w, no) = world();
    let admitted = |ids: u64| {
        let rates = InboxRates::default();
        let call = InboxCall::Report(InboxReport {
            opened: (1..=ids).map(PushId).collect(),
            ..InboxReport::default()
        });
        let plans = (0..100).map(|_| plan_inbox(&w.tables, &rates, w.now, request(no, call.clone())));
        plans.filter(|plan| matches!(plan, InboxPlan::Commit(..))).count()
    };
    assert_eq!([1, 80].map(admitted), [60, 10]);
}

#[test]
fn a_terminal_that_uses_only_its_inbox_counts_as_seen() {
    let (mut w, no) = world();
    w.now.log_ms += 3 * 24 * 3_600_000;
    w.pass(200);
    for notice in notices(&w, fetch(no)) {
        w.event(Event::Ask(notice));
    }
    w.pass(61_000);
    let last_seen = w.tables.last_seen(&TerminalSet::one(no), w.now.log_ms);
    assert_eq!(last_seen[&no], w.tables.day(w.now.log_ms));
}

#[test]
fn a_request_with_a_wrong_secret_does_not_count_as_seen() {
    let (w, no) = world();
    let caller = InboxCaller::Secret(InboxAccess { no, secret_hash: [8; 32] });
    assert!(notices(&w, InboxRequest { caller, ..fetch(no) }).is_empty());
}

#[test]
fn during_quiet_hours_the_inbox_has_only_urgent_pushes() {
    let (mut w, no) = world();
    let [ordinary, urgent] = [false, true].map(|urgent| quiet_hours::push_to_all(&mut w, urgent));
    quiet_hours::begin_night(&mut w);
    for (now_ms, expected) in
        [(START.log_ms, vec![urgent]), (quiet_hours::MORNING_MS, vec![urgent, ordinary])]
    {
        w.now.log_ms = now_ms;
        assert!(
            matches!(plan(&w, fetch(no)), InboxPlan::Commit(WakeChange::Fetch(_, ids), _) if ids == expected)
        );
    }
}

#[test]
fn a_time_zone_is_committed_only_if_it_has_changed() {
    let (mut w, no) = world();
    let change = fabric_core::profile::parse_change(None, Some("Asia/Tokyo"), None).unwrap();
    let report = request(no, InboxCall::SetProfile(change));
    let planned = plan(&w, report.clone());
    assert_eq!(commit(&mut w, planned), InboxReply::Done);
    assert!(matches!(plan(&w, report), InboxPlan::Reply(InboxReply::Done)));
}

#[test]
fn the_inbox_leaves_out_a_held_push_after_an_opt_out() {
    let (mut w, no) = world();
    quiet_hours::begin_night(&mut w);
    let [_, order, forced] = quiet_hours::push_and_opt_out(&mut w, no);
    w.now.log_ms = quiet_hours::MORNING_MS;
    assert!(
        matches!(plan(&w, fetch(no)), InboxPlan::Commit(WakeChange::Fetch(_, ids), _) if ids == [order, forced])
    );
}

#[test]
fn from_level_9_an_opt_out_that_is_committed_during_a_fetch_stops_the_push() {
    for level in [Level::V0_3, Level::V0_4] {
        let (mut w, no) = world();
        if level == Level::V0_4 {
            w.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
        }
        let [sale, order, forced] = quiet_hours::push_sale_order_and_forced(&mut w);
        let planned = plan(&w, fetch(no));
        quiet_hours::opt_out_of_sales(&mut w, no);
        let InboxReply::Page(page) = commit(&mut w, planned) else { panic!("no page") };
        let returned: Vec<_> = page.pushes.iter().map(|push| push.id).collect();

        let waves = declined_waves(&w.tables, no, w.now.log_ms);
        w.event(Event::Ask(Question::DeclinedAtInbox(no, waves)));
        if level == Level::V0_4 {
            assert_eq!(returned, [order, forced]);
            assert!(w.state_has(sale, State::Dropped(DropReason::OptedOut), no));
        } else {
            assert_eq!(returned, [sale, order, forced]);
            assert!(w.state_has(sale, State::Sent, no));
        }
    }
}

#[test]
fn the_inbox_has_the_text_in_the_language_of_its_terminal() {
    let (mut w, no) = world();
    let change = fabric_core::profile::parse_change(Some("es-PE"), None, None).unwrap();
    let planned = plan(&w, request(no, InboxCall::SetProfile(change)));
    commit(&mut w, planned);
    let texts = AcceptOption::Texts(vec![Translation { language: "es".to_owned(), payload: "hola".into() }]);
    w.apply(CommandBody::accept_push(accept(Audience::All, Qos::AtLeastOnce), vec![texts]));
    let planned = plan(&w, fetch(no));
    let InboxReply::Page(page) = commit(&mut w, planned) else { panic!("no page") };
    assert_eq!(page.pushes.len(), 1);
    assert_eq!(&page.pushes[0].message.payload[..], b"hola");
}

#[test]
fn the_inbox_dismisses_a_push_for_which_another_device_was_enough() {
    let (mut w, phone) = world();
    let tv = TerminalNo(phone.0 + 1);
    let change = AttributeChange { alias: Some("user-1".to_owned()), ..AttributeChange::default() };
    w.apply(CommandBody::UpdateTerminals { app: APP, terminals: [phone, tv].into_iter().collect(), change });
    set_address(&mut w, phone);
    let enough = AcceptOption::Enough(Enough::Delivered);
    w.apply(CommandBody::accept_push(accept(Audience::All, Qos::AtLeastOnce), vec![enough]));
    let push = w.tables.applied().last_push;
    let items = vec![Receipt { push, outcome: Outcome::Delivered, terminals: TerminalSet::one(tv) }];
    w.apply(CommandBody::RecordReceipts { items, steps: Vec::new() });
    let planned = plan(&w, request(phone, InboxCall::Fetch { after: After::default(), shown: vec![push] }));
    let InboxPlan::Reply(InboxReply::Page(page)) = planned else { panic!("{planned:?}") };
    assert_eq!(page, InboxPage { recalled: vec![push], ..InboxPage::default() });
}

#[test]
fn a_fetch_in_the_morning_settles_a_held_push_as_opted_out() {
    let (mut w, no) = world();
    quiet_hours::begin_night(&mut w);
    let [sale, order, _] = quiet_hours::push_and_opt_out(&mut w, no);
    assert!(declined_waves(&w.tables, no, w.now.log_ms).is_empty());
    let waves = declined_waves(&w.tables, no, quiet_hours::MORNING_MS);
    w.event(Event::Ask(Question::DeclinedAtInbox(no, waves)));
    assert!(w.state_has(sale, State::Dropped(DropReason::OptedOut), no));
    assert!(w.state_has(order, State::Pending, no));
}
