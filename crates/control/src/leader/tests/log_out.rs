//! Tests that a logout stops the pushes that an edge has queued.

use super::*;

/// Logs out one of two terminals that have pushes in flight, and replaces the leader before the edge gets the
/// withdrawal. Returns what the new leader sends to the edge, and what the edge must withdraw.
fn resume_after_logout(level: Level) -> (Vec<Sent>, Vec<(PushId, TerminalSet)>) {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2"]);
    let old = w.link_edge_at(1, level);
    let clients = ["tv-1", "tv-2"].map(|id| w.connect(old, w.bind(id)));
    let pushes = [w.push_to(&["tv-1", "tv-2"]), w.push_to(&["tv-1", "tv-2"])];
    w.event(Event::Ask(Question::LogOut(nos[0], vec![pushes[0]], oneshot::channel().0)));
    (resume(&mut w, level, &clients, &pushes), vec![(pushes[0], TerminalSet::one(nos[0]))])
}

/// Resumes edge 1 at a new leader, with all `pushes` in flight to all `clients`. Returns what the leader sends.
pub(super) fn resume(w: &mut World, level: Level, clients: &[Client], pushes: &[PushId]) -> Vec<Sent> {
    w.change_leader();
    let link = LinkId(199);
    w.hello_at(link, 1, level);
    for frame in [
        EdgeControl::Bindings(clients.iter().map(|client| client.report(PushId(0), true)).collect()),
        EdgeControl::InFlight(
            pushes.iter().map(|push| (*push, clients.iter().map(Client::no).collect())).collect(),
        ),
        EdgeControl::ResumeDone,
    ] {
        w.event(Event::Control(link, frame));
    }
    w.take(link)
}

#[test]
fn a_begun_qos_2_delivery_that_has_expired_is_not_taken_for_logged_out() {
    let mut w = World::new();
    let no = w.register(&["tv-1"])[0];
    let link = w.link_edge(1);
    let client = w.connect(link, w.persistent("tv-1"));
    let push = w.push(terminals(&["tv-1"]), Qos::ExactlyOnce);
    w.step(
        link,
        ExchangeStep { no, bind_no: client.bind_no, packet_id: 1, step: Step::Begin { push, target: no } },
    );
    w.apply(CommandBody::ExpirePushes { pushes: vec![(push, TerminalSet::new())] });
    assert!(w.state_has(push, State::Sent, no));
    let sent = controls(&resume(&mut w, Level::V0_3, &[client], &[push]));
    assert!(sent.contains(&LeaderControl::Resumed));
    assert!(!sent.iter().any(|frame| matches!(frame, LeaderControl::Withdrawn(_))));
}

#[test]
fn an_edge_that_missed_a_logout_withdraws_its_pushes_before_it_may_write_again() {
    let (sent, expected) = resume_after_logout(Level::V0_3);
    let expected = [LeaderControl::Withdrawn(expected), LeaderControl::Resumed];
    assert!(controls(&sent).windows(2).any(|pair| pair == expected));
}

#[test]
fn an_older_edge_that_missed_a_logout_gets_the_withdrawals_again() {
    let (sent, expected) = resume_after_logout(Level::V0_2);
    assert_eq!(withdrawals(&sent), expected);
}

#[test]
fn a_logout_withdraws_from_the_end_of_the_queue() {
    let mut w = World::new();
    let no = w.register(&["tv-1"])[0];
    let link = w.link_edge(1);
    w.online(link, "tv-1");
    let [first, second] = [(); 2].map(|()| w.push_to(&["tv-1"]));
    let mut accept = accept(terminals(&["tv-1"]), Qos::AtLeastOnce);
    accept.options.urgent = true;
    let Applied::Accepted { push: urgent, .. } = w.apply(CommandBody::AcceptPush(accept)) else {
        panic!("refused")
    };
    w.event(Event::Ask(Question::LogOut(no, vec![first, second, urgent], oneshot::channel().0)));
    assert_eq!(withdrawals(&w.take(link)), [second, first, urgent].map(|push| (push, TerminalSet::one(no))));
}

#[test]
fn a_sign_out_closes_the_connection_and_concerns_no_other_edge() {
    let mut w = World::new();
    w.register(&["tv-1"]);
    let [link, other] = [1, 2].map(|edge| w.link_edge(edge));
    w.online(link, "tv-1");
    w.take(other);
    w.event(Event::SignedOut(vec![(AppId::DEFAULT, terminal("tv-1"))]));
    let closes =
        |frame: &LeaderControl| matches!(frame, LeaderControl::Unbind { reason: UnbindReason::Revoked, .. });
    assert!(controls(&w.take(link)).iter().any(closes));
    assert!(w.take(other).is_empty());
}
