//! Tests concurrent `Push` calls, which a node sends to the leader together.

use cluster_grpc::admin::{self, audience::Of, pushes_client::PushesClient};
use cluster_proto::{Level, credential::Scope};
use futures_util::future::join_all;
use tonic::{Code, Request, Status};

use super::{Member, Node, eventually, in_time, token};
use crate::{forward::target::Target, reason};

const CALLS: usize = 40;

type Answer = Result<admin::PushResponse, Status>;

fn push(topic: &str, key: usize) -> admin::PushRequest {
    admin::PushRequest {
        audience: Some(admin::Audience { of: Some(Of::Expression("alias:ada".to_owned())) }),
        topic: topic.to_owned(),
        idempotency_key: key.to_string(),
        qos: 1,
        ..Default::default()
    }
}

fn merging(node: Node) -> Node {
    node.level.set(Level::NEWEST);
    node
}

/// Makes all calls at once, with one token.
async fn push_all(node: &Node, pushes: Vec<admin::PushRequest>) -> impl Future<Output = Vec<Answer>> + use<> {
    let client = PushesClient::new(node.channel().await);
    let bearer = format!("Bearer {}", token(&node.member, &[Scope::Send], None));
    let call = move |push| {
        let (mut client, mut request) = (client.clone(), Request::new(push));
        request.metadata_mut().insert("authorization", bearer.parse().expect("ascii"));
        async move { client.push(request).await.map(tonic::Response::into_inner) }
    };
    let calls = tokio::spawn(join_all(pushes.into_iter().map(call)));
    async { in_time(calls).await.expect("joined") }
}

/// Returns the sum of the samples whose lines contain `pattern`.
fn counted(node: &Node, pattern: &str) -> usize {
    let text = node.metrics.render();
    let samples = text.lines().filter(|line| !line.starts_with('#') && line.contains(pattern));
    samples.map(|line| line.rsplit(' ').next().expect("a value").parse::<usize>().expect("a count")).sum()
}

const FORWARDED: &str = "carillon_api_forwarded_total";
const PUSHES: &str = r#"carillon_api_calls_total{method="/carillon.v1.Pushes/Push","#;

#[tokio::test]
async fn concurrent_pushes_reach_the_leader_in_batches_and_keep_their_own_results() {
    let leader = Node::leading(Member::holding_news().await);
    let follower = merging(Node::behind(&leader));
    let topic = |nth: usize| if nth % 10 == 9 { "a/#" } else { "news" };
    let calls = push_all(&follower, (0..CALLS).map(|nth| push(topic(nth), nth)).collect()).await;
    eventually(async || counted(&follower, FORWARDED) == CALLS).await;
    leader.member.wires().let_go();
    for (nth, answer) in calls.await.into_iter().enumerate() {
        match answer {
            Ok(accepted) => {
                let stored = leader.member.group().tables().push(cluster_proto::PushId(accepted.push));
                assert_eq!(stored.expect("stored").idempotency_key, Some(nth.to_string()));
            }
            Err(refused) => {
                assert_eq!((topic(nth), refused.code()), ("a/#", Code::InvalidArgument));
                assert_eq!(reason::info(&refused).metadata["field"], "topic");
            }
        }
    }
    assert_eq!(leader.member.pushes(), CALLS - 4);
    assert_eq!(counted(&follower, PUSHES), CALLS);
    assert!(counted(&leader, PUSHES) < CALLS / 4, "{}", leader.metrics.render());
}

#[tokio::test]
async fn merged_pushes_wait_for_a_leader_like_single_ones() {
    let leader = Node::leading(Member::founded().await);
    // This node knows no leader, so it refuses every forwarded call at once.
    let refusing = Node::start(leader.member.clone(), Target::Nowhere);
    let follower = merging(Node::behind(&refusing));
    let calls = push_all(&follower, (0..CALLS).map(|nth| push("a", nth)).collect()).await;
    eventually(async || counted(&follower, FORWARDED) >= 2 * CALLS).await;
    follower.target.send_replace(leader.remote());
    for answer in calls.await {
        assert!(!answer.expect("accepted").repeated);
    }
    assert_eq!(leader.member.pushes(), CALLS);
}

#[tokio::test]
async fn a_leader_that_dies_with_a_batch_leaves_the_outcome_of_each_push_unknown() {
    let leader = Node::leading(Member::holding_news().await);
    let follower = merging(Node::behind(&leader));
    let calls = push_all(&follower, (0..CALLS).map(|nth| push("news", nth)).collect()).await;
    eventually(async || counted(&follower, FORWARDED) == CALLS).await;
    // A later call on the same connection proves that the others were sent.
    let later = push_all(&follower, vec![push("a/#", CALLS)]).await.await;
    assert_eq!(later[0].as_ref().expect_err("refused").code(), Code::InvalidArgument);
    leader.kill();
    for answer in calls.await {
        assert_eq!(reason::info(&answer.expect_err("lost")).reason, "OUTCOME_UNKNOWN");
    }
    assert_eq!(counted(&follower, "carillon_api_unknown_outcomes_total"), CALLS);
}
