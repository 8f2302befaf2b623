//! Tests calls that a node forwards to the leader, also while the leader changes.

use std::time::Duration;

use cluster_grpc::admin::{
    self, cluster_client::ClusterClient, pushes_client::PushesClient, terminals_client::TerminalsClient,
};
use futures_util::FutureExt as _;
use telemetry::metrics::API_UNKNOWN_TOTAL;
use tokio::{net::TcpSocket, sync::watch, time::timeout};
use tonic::{Code, Request};

use super::{Member, Node, THOUSANDS, admin as with_admin, in_time};
use crate::{
    forward::target::{Remote, Target, follow},
    reason,
};

fn push() -> admin::PushRequest {
    admin::PushRequest {
        audience: Some(admin::Audience { of: Some(admin::audience::Of::All(admin::Everyone {})) }),
        topic: "news".to_owned(),
        qos: 1,
        ..Default::default()
    }
}

fn status() -> admin::StatusRequest {
    admin::StatusRequest { push: 1, app: String::new() }
}

#[tokio::test]
async fn a_follower_passes_calls_on_streams_included() {
    let _turn = THOUSANDS.lock().await;
    let leader = Node::leading(Member::founded().await);
    let follower = Node::behind(&leader);
    let member = &leader.member;
    let mut terminals = TerminalsClient::new(follower.channel().await);
    let ids: Vec<_> = (0..3_000).map(|n| format!("tv-{n}")).collect();
    let request = admin::IssueCredentialsRequest { ids, ..Default::default() };
    let mut stream =
        terminals.issue_credentials(with_admin(member, request)).await.expect("issue").into_inner();
    let mut issued = 0;
    while let Some(page) = stream.message().await.expect("page") {
        issued += page.credentials.len();
    }
    assert_eq!(issued, 3_000);
    let mut pushes = PushesClient::new(follower.channel().await);
    assert_eq!(pushes.push(with_admin(member, push())).await.expect("push").into_inner().audience, 3_000);
    // What the leader refuses arrives as it said it.
    let unknown = admin::StatusRequest { push: 9, app: String::new() };
    let refused = pushes.status(with_admin(member, unknown)).await.expect_err("refused");
    assert_eq!(refused.code(), Code::NotFound);
    assert!(refused.message().contains("push 9"), "{}", refused.message());
    assert_eq!(reason::info(&refused).reason, "PUSH_NOT_FOUND");
}

#[tokio::test]
async fn a_follower_passes_a_stream_on_as_it_comes() {
    let leader = Node::leading(Member::founded().await);
    let follower = Node::behind(&leader);
    let mut terminals = TerminalsClient::new(follower.channel().await);
    let message = |n: u32| admin::RegisterRequest {
        app: String::new(),
        terminals: (0..10)
            .map(|m| admin::NewTerminal { id: format!("t-{n}-{m}"), ..Default::default() })
            .collect(),
    };
    let messages = futures_util::stream::iter((0..40).map(message).collect::<Vec<_>>());
    let request = with_admin(&leader.member, ()).map(|()| messages);
    let answer = terminals.register_stream(request).await.expect("register").into_inner();
    assert_eq!((answer.registered, answer.stopped), (400, None));
    let stranger = Request::new(futures_util::stream::iter(vec![message(1)]));
    assert_eq!(terminals.register_stream(stranger).await.expect_err("refused").code(), Code::Unauthenticated);
}

#[tokio::test]
async fn strangers_are_not_passed_on() {
    let leader = Node::leading(Member::founded().await);
    let follower = Node::behind(&leader);
    let mut pushes = PushesClient::new(follower.channel().await);
    assert_eq!(pushes.push(Request::new(push())).await.expect_err("refused").code(), Code::Unauthenticated);
    assert_eq!(leader.member.pushes(), 0);
}

#[tokio::test]
async fn a_leader_that_dies_with_a_write_leaves_its_outcome_unknown() {
    let leader = Node::leading(Member::holding_news().await);
    let follower = Node::behind(&leader);
    let mut pushes = PushesClient::new(follower.channel().await);
    let request = with_admin(&leader.member, push());
    let call = tokio::spawn(async move { pushes.push(request).await });
    leader.member.wires().caught().await;
    leader.kill();
    let status = in_time(call).await.expect("joined").expect_err("lost");
    assert_eq!(status.code(), Code::Unknown);
    assert!(status.message().contains("same idempotency key"), "{}", status.message());
    assert_eq!(reason::info(&status).reason, "OUTCOME_UNKNOWN");
}

#[tokio::test]
async fn a_write_held_by_a_replaced_leader_is_unknown_too() {
    let leader = Node::leading(Member::holding_news().await);
    let next = Node::leading(leader.member.clone());
    let follower = Node::behind(&leader);
    let mut pushes = PushesClient::new(follower.channel().await);
    let request = with_admin(&leader.member, push());
    let call = tokio::spawn(async move { pushes.push(request).await });
    leader.member.wires().caught().await;
    // The old leader is stopped: it neither answers nor closes.
    follower.target.send_replace(next.remote());
    let status = in_time(call).await.expect("joined").expect_err("lost");
    assert_eq!(status.code(), Code::Unknown);
    assert!(
        follower.metrics.render().contains(API_UNKNOWN_TOTAL),
        "it did not wait for the old leader to say so"
    );
}

#[tokio::test]
async fn a_read_goes_on_at_the_next_leader() {
    let leader = Node::leading(Member::founded().await);
    let follower = Node::behind(&leader);
    let mut pushes = PushesClient::new(follower.channel().await);
    pushes.push(with_admin(&leader.member, push())).await.expect("push");
    let next = Node::leading(leader.member.clone());
    let member = leader.kill();
    let request = with_admin(&member, status());
    let call = tokio::spawn(async move { pushes.status(request).await });
    follower.target.send_replace(next.remote());
    let answer = in_time(call).await.expect("joined");
    assert_eq!(answer.expect("answered").into_inner().push, 1);
}

#[tokio::test]
async fn a_write_that_never_left_goes_to_the_next_leader_and_is_done_once() {
    let leader = Node::leading(Member::founded().await);
    let next = Node::leading(leader.member.clone());
    let follower = Node::behind(&leader);
    let member = leader.kill();
    let mut pushes = PushesClient::new(follower.channel().await);
    let request = with_admin(&member, push());
    let call = tokio::spawn(async move { pushes.push(request).await });
    follower.target.send_replace(next.remote());
    in_time(call).await.expect("joined").expect("accepted");
    assert_eq!(member.pushes(), 1);
}

#[tokio::test]
async fn a_leader_that_says_it_is_none_is_asked_again() {
    let leader = Node::leading(Member::founded().await);
    let deposed = Node::leading(leader.member.follower().await);
    let follower = Node::behind(&deposed);
    let mut pushes = PushesClient::new(follower.channel().await);
    let request = with_admin(&leader.member, push());
    let call = tokio::spawn(async move { pushes.push(request).await });
    deposed.refuses_and_learns_of(&leader).await;
    in_time(call).await.expect("joined").expect("accepted");
    assert_eq!(leader.member.pushes(), 1);
}

#[tokio::test]
async fn nodes_that_point_at_each_other_do_not_pass_a_call_round_for_ever() {
    let member = Member::founded().await;
    let one = Node::start(member.clone(), Target::Nowhere);
    let two = Node::start(member.clone(), one.remote());
    one.target.send_replace(two.remote());
    let mut pushes = PushesClient::new(one.channel().await);
    let status = in_time(pushes.push(with_admin(&member, push()))).await;
    assert_eq!(status.expect_err("refused").code(), Code::Unavailable);
    assert_eq!(member.pushes(), 0);
}

#[tokio::test]
async fn a_node_without_a_leader_still_shows_what_it_knows() {
    let member = Member::founded().await;
    let node = Node::start(member.clone(), Target::Nowhere);
    let mut cluster = ClusterClient::new(node.channel().await);
    let answer = in_time(cluster.status(with_admin(&member, admin::ClusterStatusRequest {}))).await;
    assert!(!answer.expect("answered").into_inner().nodes.is_empty());
}

#[tokio::test]
async fn a_node_without_the_control_role_finds_a_control_node_that_lives() {
    let leader = Node::leading(Member::founded().await);
    // It has a port, and does not listen.
    let closed = TcpSocket::new_v4().expect("socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("bind");
    let gone = Remote { api: closed.local_addr().expect("address").to_string() };
    let Target::Leader(alive) = leader.remote() else { panic!("remote") };
    let edge = Node::start(leader.member.clone(), Target::Any(vec![gone, alive]));
    let mut pushes = PushesClient::new(edge.channel().await);
    in_time(pushes.push(with_admin(&leader.member, push()))).await.expect("accepted");
    assert_eq!(leader.member.pushes(), 1);
}

/// It takes connections, like a machine that stands still, and says nothing.
fn silent() -> (std::net::TcpListener, Remote) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bind");
    let remote = Remote { api: listener.local_addr().expect("address").to_string() };
    (listener, remote)
}

#[tokio::test]
async fn no_call_is_lost_on_a_control_node_that_takes_connections_and_says_nothing() {
    let leader = Node::leading(Member::founded().await);
    let (_listener, silent) = silent();
    let Target::Leader(alive) = leader.remote() else { panic!("remote") };
    let edge = Node::start(leader.member.clone(), Target::Any(vec![silent, alive]));
    let mut pushes = PushesClient::new(edge.channel().await);
    for _ in 0..20 {
        pushes.push(with_admin(&leader.member, push())).await.expect("accepted");
    }
    assert_eq!(leader.member.pushes(), 20);
    let mut terminals = TerminalsClient::new(edge.channel().await);
    let terminal = admin::NewTerminal { id: "tv-1".to_owned(), ..Default::default() };
    let message = admin::RegisterRequest { app: String::new(), terminals: vec![terminal] };
    let request = with_admin(&leader.member, ()).map(|()| futures_util::stream::iter(vec![message]));
    assert_eq!(terminals.register_stream(request).await.expect("register").into_inner().registered, 1);
}

#[tokio::test]
async fn a_read_goes_on_at_another_control_node_when_the_one_asked_dies() {
    let leader = Node::leading(Member::founded().await);
    let (first, second) = (Node::behind(&leader), Node::behind(&leader));
    let [one, other] = [&first, &second].map(|node| Remote { api: node.address.to_string() });
    let edge = Node::start(leader.member.clone(), Target::Any(vec![one.clone()]));
    let mut pushes = PushesClient::new(edge.channel().await);
    pushes.push(with_admin(&leader.member, push())).await.expect("accepted");
    edge.target.send_replace(Target::Any(vec![one, other]));
    first.kill();
    let answer = in_time(pushes.status(with_admin(&leader.member, status()))).await;
    assert_eq!(answer.expect("answered").into_inner().push, 1);
}

#[tokio::test]
async fn where_no_control_node_answers_the_caller_is_told_which_were_asked() {
    let member = Member::founded().await;
    let (_listener, silent) = silent();
    let edge = Node::start(member.clone(), Target::Any(vec![silent.clone()]));
    let pushes = PushesClient::new(edge.channel().await);
    let calls = (0..9).map(|_| pushes.clone()).map(|mut pushes| {
        let request = with_admin(&member, push());
        async move { pushes.push(request).await }
    });
    // None waits for the others' turns.
    for answer in
        timeout(Duration::from_secs(20), futures_util::future::join_all(calls)).await.expect("in time")
    {
        let refused = answer.expect_err("nobody");
        assert_eq!(refused.code(), Code::Unavailable);
        assert!(refused.message().contains(&silent.api), "{}", refused.message());
    }
}

#[tokio::test]
async fn a_follower_finds_the_leader_whether_it_hears_of_it_before_or_after_the_members() {
    let leader = Member::founded().await;
    let newcomer = leader.newcomer().await;
    // The first entry of the log names the members.
    leader.wires().hold("api-1");
    let (id, addresses) = newcomer.group().own();
    leader.group().add_learner(id, addresses).await.expect("added");
    in_time(newcomer.control.leadership().wait_for(|now| now.leader.is_some())).await.expect("heard");
    let (sender, mut target) = watch::channel(Target::Nowhere);
    let mut log_stream = Box::pin(follow(newcomer.control.clone(), sender));
    // It looks; but until it has the members there is nobody to pass anything on to, and nothing says when.
    assert_eq!((&mut log_stream).now_or_never(), None);
    assert_eq!(*target.borrow(), Target::Here);
    leader.wires().let_go();
    let expected = Target::Leader(Remote { api: "api-1".to_owned() });
    tokio::select! {
        () = log_stream => panic!("it ends with the group"),
        _ = in_time(target.wait_for(|target| *target == expected)) => {}
    }
}
