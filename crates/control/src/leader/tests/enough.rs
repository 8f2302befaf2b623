//! Tests how the leader settles a push for a user's other devices once one device has met its `enough` option.

use cluster_proto::{
    AppReceipt, DropReason,
    command::{AcceptOption, AttributeChange},
    enough::Enough,
};

use super::*;

const OTHER_DEVICE: State = State::Dropped(DropReason::OtherDevice);
const PHONE: TerminalNo = TerminalNo(1);
const TV: TerminalNo = TerminalNo(2);

fn world() -> (World, LinkId) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    let terminals = w.register(&["phone", "tv"]).into_iter().collect();
    let change = AttributeChange { alias: Some("user-1".to_owned()), ..AttributeChange::default() };
    w.apply(CommandBody::UpdateTerminals { app: APP, terminals, change });
    let link = w.link_edge(1);
    (w, link)
}

fn to_all() -> CommandBody {
    CommandBody::accept_push(
        accept(Audience::All, Qos::AtLeastOnce),
        vec![AcceptOption::Enough(Enough::Opened)],
    )
}

/// Opens the last push on the phone, without any hint to the leader.
fn open(w: &mut World) -> PushId {
    let push = w.tables.applied().last_push;
    let report =
        AppReceipts { app: APP, no: PHONE, what: AppReceipt::Opened, pushes: vec![PushName::Id(push)] };
    w.commit_unseen(Command::own(CommandBody::RecordAppReceipts(report)));
    push
}

#[test]
fn a_device_that_connects_right_after_the_report_gets_nothing() {
    let (mut w, link) = world();
    w.apply(to_all());
    let push = open(&mut w);
    w.bind_request(link, "tv", 0);
    let epoch = w.bound(link).expect("bound").epoch;
    assert!(w.pull(link, TV, epoch, PushId(0)).pushes.is_empty());
    w.pass(TICK_MS);
    assert!(w.state_has(push, OTHER_DEVICE, TV));
    assert_eq!(w.tables.next_taken_back(PushId(0)), None);
}

#[test]
fn a_push_in_flight_is_withdrawn_and_never_counts_as_dropped() {
    for (outcome, state) in [(Outcome::Delivered, State::Delivered), (Outcome::NotWritten, State::Sent)] {
        let (mut w, link) = world();
        w.online(link, "tv");
        w.apply(to_all());
        let push = open(&mut w);
        w.pass(TICK_MS);
        assert_eq!(withdrawals(&w.take(link)), [(push, TerminalSet::one(TV))]);
        w.answer(link, push, TV, outcome);
        assert!(w.state_has(push, state, TV));
    }
}

#[test]
fn a_device_that_left_without_acknowledging_counts_as_sent() {
    let (mut w, link) = world();
    let tv = w.connect(link, w.bind("tv"));
    w.apply(to_all());
    w.unbind(&tv, 0);
    let push = open(&mut w);
    w.pass(TICK_MS);
    assert!(w.state_has(push, State::Sent, TV));
}

#[test]
fn nobody_is_dropped_while_a_late_hint_could_still_deliver_the_push() {
    let (mut w, link) = world();
    w.online(link, "tv");
    w.commit_unseen(Command::own(to_all()));
    let push = open(&mut w);
    w.pass(TICK_MS);
    assert!(w.state_has(push, State::Pending, TV));
    w.event(Event::Rescan(push));
    w.pass(TICK_MS);
    assert!(w.state_has(push, OTHER_DEVICE, TV));
    assert!(deliveries(&w.take(link)).is_empty());
}

#[test]
fn a_new_leader_counts_another_device_as_sent_even_without_a_record_of_its_connection() {
    let (mut w, _) = world();
    w.apply(to_all());
    let push = open(&mut w);
    w.change_leader();
    w.pass(TICK_MS);
    assert!(w.state_has(push, State::Pending, TV));
    w.relink(1, Vec::new(), Vec::new());
    w.pass(TICK_MS);
    assert!(w.tables.last_connection(TV).connection.is_none());
    assert!(w.state_has(push, State::Sent, TV));
}
