//! Measures a real control node that is started on the filled tables, with real edges.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use bench_report::{Report, Target::AtMost, Value};
use chaos_tests::bench::process::{cli, output, resident};
use harness::cluster::{Cluster, Listeners, Node};
use tokio::time::sleep;

use super::terminals::Terminals;

const READY_LIMIT: Duration = Duration::from_secs(300);
const READY_TARGET: Duration = Duration::from_secs(10);
/// The number of edges that die, and of those that take their terminals. Each may have only 20,000 open files.
const EDGES: u32 = 2;

/// Returns a bootstrapped cluster of stopped nodes: node 1, which has only the control role, and the edges.
pub(super) async fn prepare(dir: &Path) -> Result<Cluster> {
    let listeners = Listeners { anonymous: true, websocket: false };
    let mut cluster = Cluster::start_with(dir, 1, (2 * EDGES).into(), listeners).await?;
    for node in cluster.nodes.iter_mut().rev() {
        node.stop().await?;
    }
    cluster.node(1).edit_config(r#"["control", "edge"]"#, r#"["control"]"#)?;
    Ok(cluster)
}

/// Returns how long the node took to become ready. `Node::wait_for` polls too rarely to measure that.
async fn start(node: &mut Node) -> Result<Duration> {
    let began = Instant::now();
    node.start()?;
    while !node.is_ready().await {
        let may_wait = node.ended_by_itself().is_none() && began.elapsed() < READY_LIMIT;
        ensure!(may_wait, "node {} is not ready; its log:\n{}", node.id, node.log()?);
        sleep(Duration::from_millis(5)).await;
    }
    Ok(began.elapsed())
}

fn add_memory(node: &Node, when: &str, report: &mut Report) -> Result<()> {
    let memory = resident(node.pid()?)?.map(Value::bytes);
    report.check(&format!("resident memory {when}; peak"), memory, AtMost(Value::bytes(2 << 30)));
    Ok(())
}

pub(super) async fn measure_start(node: &mut Node, what: &str, report: &mut Report) -> Result<()> {
    report.section(
        &format!("A control node, {what}"),
        "`carillon node` with the role control, on these tables.",
    );
    // The log lacks the entries that filled the tables, so the first start purges the log and takes a snapshot.
    start(node).await?;
    node.stop().await?;
    report.check("ready after a stop", [start(node).await?], AtMost(READY_TARGET));
    add_memory(node, "when ready", report)?;
    node.stop().await
}

pub(super) async fn measure_api(cluster: &mut Cluster, report: &mut Report) -> Result<()> {
    let timed = async |cluster: &Cluster, line: &str| {
        let began = Instant::now();
        output(cli(cluster, line)?.args(["--timeout", "600s"]))
            .await
            .map(|printed| (printed, began.elapsed()))
    };
    start(cluster.node(1)).await?;
    let (accepted, took) = timed(cluster, "push --to all --topic news --payload hello --json").await?;
    report.add("`carillon push --to all`, whole command", [took]);
    let id = &serde_json::from_str::<serde_json::Value>(&accepted)?["push"];
    report.add("`carillon status`", [timed(cluster, &format!("status {id}")).await?.1]);
    let (names, took) = timed(cluster, &format!("status {id} --terminals pending")).await?;
    let rate = names.lines().count() as f64 / took.as_secs_f64();
    report.add("`carillon status --terminals pending`", [Value(rate, "/s")]);
    add_memory(cluster.node(1), "after that", report)?;
    // After a kill, the node applies the entries again that it had not flushed.
    cluster.node(1).kill().await?;
    report.check("ready after a kill", [start(cluster.node(1)).await?], AtMost(READY_TARGET));
    timed(cluster, &format!("cancel {id}")).await?;
    cluster.node(1).stop().await
}

/// Reconnects `count` terminals, whose numbers are spread evenly from 1 to `last`.
pub(super) async fn measure_storm(
    cluster: &mut Cluster,
    count: u32,
    last: u32,
    report: &mut Report,
) -> Result<()> {
    let about = format!(
        "{count} terminals on {EDGES} edges have been handed what they are owed and have acknowledged nothing; the \
         edges are killed, and all connect to {EDGES} others at once and acknowledge."
    );
    report.section("An edge dies", &about);
    for node in &mut cluster.nodes {
        start(node).await?;
    }
    let (leader, edges) = cluster.nodes.split_at_mut(1);
    let (leader, (dying, staying)) = (&mut leader[0], edges.split_at_mut(EDGES as usize));
    let step = ((last - 1) / count).max(1);
    let mut groups = Vec::new();
    for (n, (dies, stays)) in (0..).zip(dying.iter().zip(&*staying)) {
        groups.push(Terminals::start([dies, stays], [1 + step * n, step * EDGES, count / EDGES])?);
    }
    for group in &mut groups {
        group.received().await?;
    }
    let before = leader.cpu()?;
    for edge in dying {
        edge.kill().await?;
    }
    for group in &mut groups {
        group.reconnect().await?;
    }
    let (mut messages, mut took) = (0, Duration::ZERO);
    for group in &mut groups {
        let received = group.received().await?;
        (messages, took) = (messages + received.0, took.max(received.1));
    }
    let cpu = leader.cpu()? - before;
    report.add("terminals reconnected; pushes sent", [u64::from(count / EDGES * EDGES), messages]);
    report.add("until every terminal had its backlog", [took]);
    report.check("CPU of the leader, receipts included", [cpu], AtMost(Duration::from_secs(1)));
    add_memory(leader, "after that", report)?;
    drop(groups);
    for edge in staying {
        edge.stop().await?;
    }
    leader.stop().await
}
