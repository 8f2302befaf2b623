//! Many pushes in one call.

use std::time::Duration;

use cluster_proto::{
    admin::{self, pushes_client::PushesClient},
    credential::Scope,
};
use futures_util::stream;
use tokio::time::timeout;
use tonic::Code;

use super::{Fake, Node, admin as with_admin, stream_of, with};
use crate::backend::ProposeError;

/// Nothing here may take longer.
const LIMIT: Duration = Duration::from_secs(20);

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
    let leader = Node::leading(Fake::founded());
    let follower = Node::behind(&leader);
    let mut client = PushesClient::new(follower.channel().await);
    let keyed = |topic: &str| admin::PushRequest { idempotency_key: "k".to_owned(), ..push(topic) };
    let urgent = admin::PushRequest { priority: 7, ..push("c") };
    let of_other = admin::PushRequest { app: "nowhere".to_owned(), ..push("d") };
    let requests =
        vec![push("a"), push("a/#"), keyed("b"), keyed("b"), keyed("other"), urgent, of_other, push("e")];
    let request = with_admin(&leader.fake, admin::PushBatchRequest { requests });
    let results = client.push_batch(request).await.expect("answered").into_inner().results;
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
    let pushes: Vec<_> = results.iter().filter_map(|result| result.response).map(|r| r.push).collect();
    assert_eq!(pushes, [1, 2, 2, 3], "in their order; a key is answered once more");
    assert!(results.iter().all(|r| r.response.is_some() == r.message.is_empty()));
    assert_eq!(results.iter().map(|r| r.index).collect::<Vec<_>>(), (0..8).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_large_batch_and_a_stream_are_accepted_in_their_order() {
    let node = Node::leading(Fake::founded());
    let mut client = PushesClient::new(node.channel().await);
    let requests = vec![push("a"); 1_000];
    let request = with_admin(&node.fake, admin::PushBatchRequest { requests: requests.clone() });
    let results = client.push_batch(request).await.expect("answered").into_inner().results;
    let pushes = results.iter().filter_map(|result| result.response).map(|r| r.push);
    assert!(pushes.eq(1..=1_000));
    let request = with_admin(&node.fake, stream::iter(requests));
    let mut answers = client.push_stream(request).await.expect("open").into_inner();
    while let Some(result) = answers.message().await.expect("answer") {
        assert_eq!(result.response.map(|r| r.push), Some(1_001 + result.index));
    }
}

#[tokio::test]
async fn a_batch_has_a_bound_and_an_app_of_its_own_for_each() {
    let node = Node::leading(Fake::founded());
    let mut client = PushesClient::new(node.channel().await);
    for requests in [
        Vec::new(),
        vec![push("a"); 1_001],
        vec![admin::PushRequest { payload: vec![0; 1 << 20], ..push("a") }; 5],
    ] {
        let request = with_admin(&node.fake, admin::PushBatchRequest { requests });
        assert_eq!(client.push_batch(request).await.expect_err("refused").code(), Code::InvalidArgument);
    }
    let in_shop = admin::PushRequest { app: "shop".to_owned(), ..push("a") };
    let request = admin::PushBatchRequest { requests: vec![push("a"), in_shop] };
    let request = with(&node.fake, &[Scope::Push], Some("shop"), request);
    let results = client.push_batch(request).await.expect("answered").into_inner().results;
    assert_eq!(codes(&results), [Code::PermissionDenied, Code::Ok]);
    let request = admin::PushBatchRequest { requests: vec![push("a")] };
    let request = with(&node.fake, &[Scope::Terminals], None, request);
    assert_eq!(client.push_batch(request).await.expect_err("refused").code(), Code::PermissionDenied);
}

#[tokio::test]
async fn an_unknown_outcome_is_that_of_its_push_and_of_no_other() {
    let node = Node::leading(Fake::founded());
    let mut client = PushesClient::new(node.channel().await);
    node.fake.fail(Some(ProposeError::Unknown));
    let request = with_admin(&node.fake, admin::PushBatchRequest { requests: vec![push("a/#"), push("a")] });
    let results = client.push_batch(request).await.expect("answered").into_inner().results;
    assert_eq!(codes(&results), [Code::InvalidArgument, Code::Unknown]);
}

#[tokio::test]
async fn nothing_of_a_batch_gets_ahead_of_what_the_log_did_not_take() {
    let node = Node::leading(Fake::founded());
    let mut client = PushesClient::new(node.channel().await);
    node.fake.fail(Some(ProposeError::Full));
    let requests = vec![push("a"); 100];
    let request = with_admin(&node.fake, admin::PushBatchRequest { requests });
    let results = client.push_batch(request).await.expect("answered").into_inner().results;
    assert_eq!(codes(&results), [Code::ResourceExhausted; 100]);
    assert_eq!(node.fake.waiting.available_permits(), 16, "only the first window was proposed");
}

#[tokio::test]
async fn a_batch_of_which_nothing_was_done_goes_to_the_next_leader() {
    let leader = Node::leading(Fake::founded());
    let follower = Node::behind(&leader);
    leader.fake.fail(Some(ProposeError::NotLeader));
    let mut client = PushesClient::new(follower.channel().await);
    let requests = vec![push("a"), push("b")];
    let request = with_admin(&leader.fake, admin::PushBatchRequest { requests });
    let call = tokio::spawn(async move { client.push_batch(request).await });
    leader.fake.waiting.acquire_many(4).await.expect("open").forget();
    leader.fake.fail(None);
    let answer = timeout(LIMIT, call).await.expect("in time").expect("joined").expect("answered");
    assert!(!codes(&answer.into_inner().results).contains(&Code::Unknown));
}

#[tokio::test]
async fn a_stream_answers_every_push_and_ends_with_its_caller_on_every_node() {
    let leader = Node::leading(Fake::founded());
    let follower = Node::behind(&leader);
    for node in [&leader, &follower] {
        let before = leader.fake.pushes();
        let mut client = PushesClient::new(node.channel().await);
        let requests: Vec<_> = (0..1_000).map(|n| push(if n % 10 == 3 { "a/#" } else { "a" })).collect();
        let request = with_admin(&leader.fake, stream::iter(requests));
        let mut answers = client.push_stream(request).await.expect("open").into_inner();
        let mut results = Vec::new();
        while let Some(result) = timeout(LIMIT, answers.message()).await.expect("in time").expect("answer") {
            results.push(result);
        }
        results.sort_by_key(|result| result.index);
        assert_eq!(results.len(), 1_000);
        assert!((0..).zip(&results).all(|(index, result)| result.index == index));
        let refused = results.iter().filter(|result| result.index % 10 == 3);
        assert!(refused.clone().all(|r| Code::from(r.code as i32) == Code::InvalidArgument));
        assert_eq!(leader.fake.pushes() - before, 900);
    }
}

#[tokio::test]
async fn a_stream_begins_with_so_many_and_no_more() {
    let node = Node::leading(Fake::founded());
    node.fake.hold_proposals().await;
    let mut client = PushesClient::new(node.channel().await);
    let request = with_admin(&node.fake, stream::iter(vec![push("a"); 400]));
    let call = tokio::spawn(async move { client.push_stream(request).await });
    timeout(LIMIT, node.fake.waiting.acquire_many(16)).await.expect("in time").expect("open").forget();
    assert!(timeout(Duration::from_millis(200), node.fake.waiting.acquire()).await.is_err());
    call.abort();
}

#[tokio::test]
async fn a_stream_whose_leader_dies_leaves_what_is_not_answered_unknown() {
    let leader = Node::leading(Fake::founded());
    let follower = Node::behind(&leader);
    leader.fake.hold_proposals().await;
    let mut client = PushesClient::new(follower.channel().await);
    let request = with_admin(&leader.fake, stream::iter(vec![push("a"); 3]));
    let mut answers = client.push_stream(request).await.expect("open").into_inner();
    leader.fake.waiting.acquire_many(3).await.expect("open").forget();
    leader.kill();
    let status = timeout(LIMIT, answers.message()).await.expect("in time").expect_err("lost");
    assert_eq!(status.code(), Code::Unknown);
}

#[tokio::test]
async fn a_stream_ends_when_its_leader_leads_no_more() {
    let node = Node::leading(Fake::founded());
    node.fake.step_down();
    node.fake.fail(Some(ProposeError::NotLeader));
    let (_requests, mut answers, first) = answered_once(&node).await;
    assert_eq!(codes(&[first]), [Code::Unavailable]);
    let status = timeout(LIMIT, answers.message()).await.expect("in time").expect_err("over");
    assert_eq!(status.code(), Code::Unavailable);
}

/// A stream that brought one push, which is answered, and is open.
async fn answered_once(
    node: &Node,
) -> (tokio::sync::mpsc::Sender<admin::PushRequest>, tonic::Streaming<admin::PushResult>, admin::PushResult) {
    let mut client = PushesClient::new(node.channel().await);
    let (requests, taken) = tokio::sync::mpsc::channel(1);
    requests.send(push("a")).await.expect("open");
    let request = with_admin(&node.fake, stream_of(taken));
    let mut answers = client.push_stream(request).await.expect("open").into_inner();
    let first = timeout(LIMIT, answers.message()).await.expect("in time").expect("answer").expect("one");
    (requests, answers, first)
}

#[tokio::test]
async fn a_stream_ends_with_the_token_of_its_caller() {
    let node = Node::leading(Fake::founded());
    let (requests, mut answers, first) = answered_once(&node).await;
    assert_eq!(codes(&[first]), [Code::Ok]);
    node.fake.clock.pass(61_000);
    requests.send(push("a")).await.expect("open");
    let status = timeout(LIMIT, answers.message()).await.expect("in time").expect_err("over");
    assert_eq!((status.code(), node.fake.pushes()), (Code::Unauthenticated, 1));
}

#[tokio::test]
async fn a_stream_on_which_nothing_comes_ends_with_the_token_of_its_caller_too() {
    let node = Node::leading(Fake::founded());
    let (_requests, mut answers, _) = answered_once(&node).await;
    node.fake.clock.pass(61_000);
    let status = timeout(LIMIT, answers.message()).await.expect("in time").expect_err("over");
    assert_eq!(status.code(), Code::Unauthenticated);
}
