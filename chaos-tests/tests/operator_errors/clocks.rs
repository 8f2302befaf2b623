//! Tests nodes whose system clock is wrong.

use cluster_grpc::admin::NewTerminal;
use harness::{
    back_end::{BackEnd, push_to, until},
    cluster::Cluster,
};

use crate::operator_errors::{IS_LEADER, directory, end, operate};

/// Less than tokens last.
const AHEAD_S: i64 = 300 * 86_400;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_clock_runs_ahead_expires_nothing_says_so_and_hands_over() {
    let dir = directory("clock");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    cluster.node(3).stop().await.unwrap();
    cluster.node(3).shift_clock(0).unwrap();
    cluster.heal().unwrap();
    cluster.wait_ready().await.unwrap();
    let back_end = BackEnd::new(&cluster).unwrap();
    back_end.register(vec![NewTerminal { id: "tv-1".to_owned(), ..Default::default() }]).await.unwrap();
    let push = back_end.push(push_to("all", "for a day")).await.unwrap().push;
    until("node 3 leads", async || {
        operate(&dir, &cluster.nodes[0], &["transfer-leader", "3"]).await.1.starts_with("leader: node 3")
    })
    .await;

    cluster.node(3).shift_clock(AHEAD_S).unwrap();
    until("it says so and does not lead", async || {
        assert_eq!(back_end.status(push).await.unwrap().pending, 1, "the push expired");
        let metric = async |name| cluster.nodes[2].metric(name).await.unwrap();
        metric("carillon_clock_ahead_seconds").await > 86_400.0 && metric(IS_LEADER).await == 0.0
    })
    .await;
    assert_eq!(back_end.status(push).await.unwrap().pending, 1);
    end(cluster, dir).await;
}
