//! Tests `PushBatch` and `PushStream`, which send many pushes in one call.

use cluster_grpc::admin::{self, pushes_client::PushesClient};
use cluster_proto::credential::Scope;
use futures_util::{FutureExt as _, stream};
use raft_store::{Command, CommandBody};
use tonic::Code;

use super::{Member, Node, TOKEN_TTL, admin as with_admin, in_time, stream_of, with};

fn push(topic: &str) -> admin::PushRequest {
    admin::PushRequest {
        audience: Some(admin::Audience { of: Some(admin::audience::Of::All(admin::Everyone {})) }),
        topic: topic.to_owned(),
        ..Default::default()
    }
}

fn codes(results: &[admin::PushResult]) -> Vec<Code> {
    results.iter().map(|result| Code::from(result.code as i32)).collect()
}

#[tokio::test]
async fn each_push_of_a_batch_is_answered_in_its_place() {
    let leader = Node::leading(Member::founded().await);
    let follower = Node::behind(&leader);
    let mut client = PushesClient::new(follower.channel().await);
    let keyed = |topic: &str| admin::PushRequest { idempotency_key: "k".to_owned(), ..push(topic) };
    let urgent = admin::PushRequest { priority: 7, ..push("c") };
    let of_other = admin::PushRequest { app: "nowhere".to_owned(), ..push("d") };
    let requests =
        vec![push("a"), push("a/#"), keyed("b"), keyed("b"), keyed("other"), urgent, of_other, push("e")];
    let request = with_admin(&leader.member, admin::PushBatchRequest { requests });
    let admin::PushBatchResponse { results, failed } =
        client.push_batch(request).await.expect("answered").into_inner();
    assert_eq!((failed, results[0].code_name(), results[6].code_name()), (4, "", "NOT_FOUND"));
    let expected = [
        Code::Ok,
        Code::InvalidArgument,
        Code::Ok,
        Code::Ok,
        Code::AlreadyExists,
        Code::InvalidArgument,
        Code::NotFound,
        Code::Ok,
    ];
    assert_eq!(codes(&results), expected);
    let reasons: Vec<_> = results.iter().map(|result| result.reason.as_str()).collect();
    let expected =
        ["", "TOPIC_INVALID", "", "", "IDEMPOTENCY_KEY_REUSED", "FIELD_INVALID", "APP_NOT_FOUND", ""];
    assert_eq!(reasons, expected);
    assert_eq!(results[1].metadata["field"], "topic");
    let pushes: Vec<_> =
        results.iter().filter_map(|result| result.response.as_ref()).map(|r| r.push).collect();
    assert_eq!(pushes, [1, 2, 2, 3], "in their order; a key is answered once more");
    assert!(results.iter().all(|r| r.response.is_some() == r.message.is_empty()));
    assert_eq!(results.iter().map(|r| r.index).collect::<Vec<_>>(), (0..8).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_large_batch_and_a_stream_are_accepted_in_their_order() {
    let node = Node::leading(Member::founded().await);
    let mut client = PushesClient::new(node.channel().await);
    let requests = vec![push("a"); 1_000];
    let request = with_admin(&node.member, admin::PushBatchRequest { requests: requests.clone() });
    let results = client.push_batch(request).await.expect("answered").into_inner().results;
    let pushes = results.iter().filter_map(|result| result.response.as_ref()).map(|r| r.push);
    assert!(pushes.eq(1..=1_000));
    let request = with_admin(&node.member, stream::iter(requests));
    let mut answers = client.push_stream(request).await.expect("open").into_inner();
    while let Some(result) = answers.message().await.expect("answer") {
        assert_eq!(result.response.map(|r| r.push), Some(1_001 + result.index));
    }
}

#[tokio::test]
async fn a_batch_that_is_expanded_in_parts_keeps_its_order_and_the_place_of_each_result() {
    let node = Node::leading(Member::founded().await);
    let mut client = PushesClient::new(node.channel().await);
    let titled = || admin::Notification { title: "t".to_owned(), ..Default::default() };
    let text = admin::Text { notification: Some(titled()), ..Default::default() };
    let data = [("k".to_owned(), "x".repeat(15_000))].into();
    let request = admin::PushRequest {
        notification: Some(Box::new(admin::Notification { data, ..titled() })),
        texts: (100..164).map(|region| (format!("es-{region}"), text.clone())).collect(),
        qos: 1,
        ..push("a")
    };
    let mut requests = vec![request; 5];
    requests[3].priority = 7;
    let request = with_admin(&node.member, admin::PushBatchRequest { requests });
    let results = client.push_batch(request).await.expect("answered").into_inner().results;
    let pushes: Vec<_> = results.iter().map(|result| result.response.as_ref().map(|it| it.push)).collect();
    assert_eq!(pushes, [Some(1), Some(2), Some(3), None, Some(4)], "{results:?}");
}

#[tokio::test]
async fn a_batch_has_a_bound_and_an_app_of_its_own_for_each() {
    let node = Node::leading(Member::founded().await);
    let mut client = PushesClient::new(node.channel().await);
    for requests in [
        Vec::new(),
        vec![push("a"); 1_001],
        vec![admin::PushRequest { payload: vec![0; 1 << 20], ..push("a") }; 5],
    ] {
        let request = with_admin(&node.member, admin::PushBatchRequest { requests });
        assert_eq!(client.push_batch(request).await.expect_err("refused").code(), Code::InvalidArgument);
    }
    let in_shop = admin::PushRequest { app: "shop".to_owned(), ..push("a") };
    let request = admin::PushBatchRequest { requests: vec![push("a"), in_shop] };
    let request = with(&node.member, &[Scope::Push], Some("shop"), request);
    let results = client.push_batch(request).await.expect("answered").into_inner().results;
    assert_eq!(codes(&results), [Code::PermissionDenied, Code::Ok]);
    let request = admin::PushBatchRequest { requests: vec![push("a")] };
    let request = with(&node.member, &[Scope::Terminals], None, request);
    assert_eq!(client.push_batch(request).await.expect_err("refused").code(), Code::PermissionDenied);
}

#[tokio::test]
async fn an_unknown_outcome_is_that_of_its_push_and_of_no_other() {
    let node = Node::leading(Member::holding_news().await);
    let mut client = PushesClient::new(node.channel().await);
    let request =
        with_admin(&node.member, admin::PushBatchRequest { requests: vec![push("a/#"), push("news")] });
    let (answer, ()) = tokio::join!(client.push_batch(request), node.member.stop_when_caught());
    assert_eq!(
        codes(&answer.expect("answered").into_inner().results),
        [Code::InvalidArgument, Code::Unknown]
    );
}

#[tokio::test]
async fn nothing_of_a_batch_gets_ahead_of_what_the_log_did_not_take() {
    const LARGE: usize = 200_000;
    let node = Node::leading(Member::holding_news().await);
    let mut client = PushesClient::new(node.channel().await);
    // So much waits for the log that there is room for small pushes only.
    let large = CommandBody::CreateApp { name: "news".repeat(LARGE / 4), quotas: Default::default() };
    let wait = || {
        let mut proposal = Box::pin(node.member.group().propose(Command::own(large.clone())));
        (&mut proposal).now_or_never().is_none().then_some(proposal)
    };
    let _waiting: Vec<_> = std::iter::from_fn(wait).collect();
    let mut requests = vec![push("a"); 100];
    requests[..16].iter_mut().for_each(|of_first_window| of_first_window.payload = vec![0; LARGE]);
    let request = with_admin(&node.member, admin::PushBatchRequest { requests });
    let results = in_time(client.push_batch(request)).await.expect("answered").into_inner().results;
    assert_eq!(codes(&results), [Code::ResourceExhausted; 100]);
}

#[tokio::test]
async fn a_batch_of_which_nothing_was_done_goes_to_the_next_leader() {
    let leader = Node::leading(Member::founded().await);
    let deposed = Node::leading(leader.member.follower().await);
    let follower = Node::behind(&deposed);
    let mut client = PushesClient::new(follower.channel().await);
    let requests = vec![push("a"), push("b")];
    let request = with_admin(&leader.member, admin::PushBatchRequest { requests });
    let call = tokio::spawn(async move { client.push_batch(request).await });
    deposed.refuses_and_learns_of(&leader).await;
    let answer = in_time(call).await.expect("joined").expect("answered");
    assert_eq!(codes(&answer.into_inner().results), [Code::Ok; 2]);
}

#[tokio::test]
async fn a_stream_answers_every_push_and_ends_with_its_caller_on_every_node() {
    let leader = Node::leading(Member::founded().await);
    let follower = Node::behind(&leader);
    for node in [&leader, &follower] {
        let before = leader.member.pushes();
        let mut client = PushesClient::new(node.channel().await);
        let requests: Vec<_> = (0..1_000).map(|n| push(if n % 10 == 3 { "a/#" } else { "a" })).collect();
        let request = with_admin(&leader.member, stream::iter(requests));
        let mut answers = client.push_stream(request).await.expect("open").into_inner();
        let mut results = Vec::new();
        while let Some(result) = in_time(answers.message()).await.expect("answer") {
            results.push(result);
        }
        results.sort_by_key(|result| result.index);
        assert_eq!(results.len(), 1_000);
        assert!((0..).zip(&results).all(|(index, result)| result.index == index));
        let refused = results.iter().filter(|result| result.index % 10 == 3);
        assert!(refused.clone().all(|r| Code::from(r.code as i32) == Code::InvalidArgument));
        assert_eq!(leader.member.pushes() - before, 900);
    }
}

#[tokio::test]
async fn a_stream_begins_with_so_many_and_no_more() {
    let node = Node::leading(Member::holding_news().await);
    let mut client = PushesClient::new(node.channel().await);
    // What is wrong is answered as soon as it is taken: behind 15 that wait, but not behind 16.
    let mut requests = vec![push("news"); 15];
    requests.extend(["a/#", "news", "a/#"].map(push));
    let request = with_admin(&node.member, stream::iter(requests));
    let mut answers = client.push_stream(request).await.expect("open").into_inner();
    let mut next = async || in_time(answers.message()).await.expect("answer").expect("one").index;
    assert_eq!(next().await, 15);
    node.member.wires().caught().await;
    node.member.wires().let_go();
    assert_ne!(next().await, 17);
}

#[tokio::test]
async fn a_stream_whose_leader_dies_leaves_what_is_not_answered_unknown() {
    let leader = Node::leading(Member::holding_news().await);
    let follower = Node::behind(&leader);
    let mut client = PushesClient::new(follower.channel().await);
    let request = with_admin(&leader.member, stream::iter(vec![push("news"); 3]));
    let mut answers = client.push_stream(request).await.expect("open").into_inner();
    leader.member.wires().caught().await;
    leader.kill();
    let status = in_time(answers.message()).await.expect_err("lost");
    assert_eq!(status.code(), Code::Unknown);
}

#[tokio::test]
async fn a_stream_ends_when_its_leader_leads_no_more() {
    let node = Node::leading(Member::founded().await.follower().await);
    let (_requests, mut answers, first) = answered_once(&node).await;
    assert_eq!(codes(&[first]), [Code::Unavailable]);
    let status = in_time(answers.message()).await.expect_err("over");
    assert_eq!(status.code(), Code::Unavailable);
}

/// A stream that brought one push, which is answered, and is open.
async fn answered_once(
    node: &Node,
) -> (tokio::sync::mpsc::Sender<admin::PushRequest>, tonic::Streaming<admin::PushResult>, admin::PushResult) {
    let mut client = PushesClient::new(node.channel().await);
    let (requests, taken) = tokio::sync::mpsc::channel(1);
    requests.send(push("a")).await.expect("open");
    let request = with_admin(&node.member, stream_of(taken));
    let mut answers = client.push_stream(request).await.expect("open").into_inner();
    let first = in_time(answers.message()).await.expect("answer").expect("one");
    (requests, answers, first)
}

#[tokio::test]
async fn a_stream_ends_with_the_token_of_its_caller() {
    let node = Node::leading(Member::founded().await);
    let (requests, mut answers, first) = answered_once(&node).await;
    assert_eq!(codes(&[first]), [Code::Ok]);
    node.clock.pass(2 * TOKEN_TTL);
    requests.send(push("a")).await.expect("open");
    let status = in_time(answers.message()).await.expect_err("over");
    assert_eq!((status.code(), node.member.pushes()), (Code::Unauthenticated, 1));
}

#[tokio::test]
async fn a_stream_on_which_nothing_comes_ends_with_the_token_of_its_caller_too() {
    let node = Node::leading(Member::founded().await);
    let (_requests, mut answers, _) = answered_once(&node).await;
    node.clock.pass(2 * TOKEN_TTL);
    let status = in_time(answers.message()).await.expect_err("over");
    assert_eq!(status.code(), Code::Unauthenticated);
}
