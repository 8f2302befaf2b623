//! Tests the `Begin` steps that reach the log after their member has left.

use super::*;

/// Returns a share and its two persistent members at level 9. The first has been given the push.
fn assigned() -> (World, TerminalNo, PushId, Client, Client) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let binds = vec![(a, w.persistent("m-1")), (b, w.persistent("m-2"))];
    let (share, mut clients) = members(&mut w, binds, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    assert_eq!(w.leader.shares.holder(share, push), Some(clients[0].no()));
    (w, share, push, clients.remove(0), clients.remove(0))
}

fn send_begin(w: &mut World, member: &Client, push: PushId, share: TerminalNo) {
    let step = Step::Begin { push, target: share };
    w.step(member.link, ExchangeStep { no: member.no(), bind_no: member.bind_no, packet_id: 3, step });
}

#[test]
fn a_begin_that_arrives_after_another_member_got_the_push_is_never_resumed_with_publish() {
    let (mut w, share, push, first, second) = assigned();
    w.unbind(&first, 60);
    w.pass(400);
    assert_eq!(given(&mut w, &second).len(), 1);
    send_begin(&mut w, &first, push, share);
    send_begin(&mut w, &second, push, share);
    let stages =
        |member: &Client| w.tables.outbound(member.no()).iter().map(|it| it.stage).collect::<Vec<_>>();
    assert_eq!(stages(&first), [OutboundStage::Received]);
    assert_eq!(stages(&second), [OutboundStage::Begun]);
}

#[test]
fn a_push_goes_to_no_other_member_while_its_begin_is_being_committed() {
    let (mut w, share, push, first, second) = assigned();
    w.commits = false;
    send_begin(&mut w, &first, push, share);
    w.commits = true;
    w.unbind(&first, 60);
    w.pass(400);
    assert_eq!(given(&mut w, &second), []);
    w.commit_held();
    assert_eq!(given(&mut w, &second), []);
    assert_eq!(w.tables.begun_by(push, share), Some(first.no()));
}

#[test]
fn a_push_whose_begin_was_not_committed_goes_to_another_member() {
    let (mut w, share, push, first, second) = assigned();
    w.commits = false;
    send_begin(&mut w, &first, push, share);
    let (token, _) = w.held.pop().expect("a proposal");
    w.commits = true;
    w.unbind(&first, 60);
    w.pass(400);
    w.event(Event::Applied(token, Err(ProposeError::LEADER_LOST)));
    w.pass(200);
    assert_eq!(given(&mut w, &second).len(), 1);
}

/// Like [`assigned`], with registered members. Also returns the command that deletes the first.
fn assigned_to_registered() -> (World, TerminalNo, PushId, Client, Client, CommandBody) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    w.register(&["m-1", "m-2"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let binds = vec![(a, w.persistent("m-1")), (b, w.persistent("m-2"))];
    let (share, mut clients) = members(&mut w, binds, Qos::ExactlyOnce);
    let push = w.push_news(Qos::ExactlyOnce);
    assert_eq!(w.leader.shares.holder(share, push), Some(clients[0].no()));
    let delete = CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(clients[0].no()) };
    (w, share, push, clients.remove(0), clients.remove(0), delete)
}

#[test]
fn a_begin_that_is_committed_after_its_member_is_deleted_settles_the_push_at_once() {
    for is_hinted in [false, true] {
        let (mut w, share, push, first, second, delete) = assigned_to_registered();
        if is_hinted {
            w.apply(delete);
        } else {
            w.commit_unseen(Command::own(delete));
        }
        send_begin(&mut w, &first, push, share);
        assert!(w.state_has(push, State::Sent, share));
        assert_eq!(given(&mut w, &second), []);
    }
}

#[test]
fn a_deleted_members_begin_leaves_a_push_pending_that_another_member_has() {
    let (mut w, share, push, first, second, delete) = assigned_to_registered();
    w.unbind(&first, 60);
    w.pass(400);
    assert_eq!(given(&mut w, &second).len(), 1);
    w.apply(delete);
    send_begin(&mut w, &first, push, share);
    assert!(w.state_has(push, State::Pending, share));
}
