//! `carillon cluster drain`, `undrain` and `rebalance`.
//!
//! The cluster does the work. These commands only start it and poll its progress, so interrupting them stops nothing.

use std::{
    io::{IsTerminal as _, stderr},
    time::{Duration, Instant},
};

use clap::{Args, value_parser};
use cluster_grpc::admin;
use serde_json::{Value, json};

use crate::cli::{
    Failure,
    client::{Client, rpc},
    output::{Out, note, progress::Progress},
};

const POLL_EVERY: Duration = Duration::from_millis(200);
const LOG_EVERY: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(in crate::cli) struct DrainArgs {
    /// The id of the node
    #[arg(value_name = "NODE")]
    id: u64,
    #[command(flatten)]
    pace: PaceArgs,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct RebalanceArgs {
    #[command(flatten)]
    pace: PaceArgs,
    /// Abort the running rebalance; terminals that have moved stay where they are
    #[arg(long, conflicts_with_all = ["rate", "no_wait"])]
    abort: bool,
}

#[derive(Debug, Args)]
struct PaceArgs {
    /// Move at most this many terminals per second [default: as many as the other edges accept]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Return immediately; `carillon cluster status` shows the progress
    #[arg(long)]
    no_wait: bool,
    /// Print the progress as lines on standard error, even in a pipe
    #[arg(long)]
    log_progress: bool,
}

impl PaceArgs {
    fn explain_abort(&self, command: &str) {
        if !self.no_wait && (self.log_progress || stderr().is_terminal()) {
            note(&format!("the operation continues if this command is interrupted; `{command}` aborts it"));
        }
    }
}

/// Prints the lines of `--log-progress`, at every change of state and at regular intervals.
#[derive(Default)]
struct ProgressLog {
    last: Option<(String, Instant)>,
}

impl ProgressLog {
    fn print(&mut self, state: &str, line: &str) {
        if self.last.as_ref().is_none_or(|(printed, at)| printed != state || at.elapsed() >= LOG_EVERY) {
            self.last = Some((state.to_owned(), Instant::now()));
            note(line);
        }
    }
}

pub(super) async fn drain(args: DrainArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let DrainArgs { id, pace } = args;
    let request = admin::DrainRequest { id, rate: pace.rate.unwrap_or(0) };
    let mut drains = client.call(request, rpc!(cluster.drain)).await?;
    pace.explain_abort(&format!("carillon cluster undrain {id}"));
    let progress = Progress::start(&format!("draining node {id}"));
    let mut log = ProgressLog::default();
    loop {
        let Some(drain) = drains.nodes.iter().find(|drain| drain.id == id && !drain.stopping) else {
            return Err(Failure::Refused(format!("node {id} was undrained before it was empty")));
        };
        match drain.state.as_str() {
            "suspended" => {
                let line = drain_line(drain);
                return Err(Failure::Refused(format!(
                    "{line}; the drain stays requested until `carillon cluster undrain {id}`"
                )));
            }
            state if state == "drained" || pace.no_wait => {
                return out.result(&drain_json(drain), || drain_line(drain));
            }
            state if pace.log_progress => log.print(state, &drain_line(drain)),
            "moving" => {
                let left = left(drain.terminals, drain.terminals_at_start, 0);
                progress.step(&format!("{left}, {} reconnected elsewhere", drain.reconnected));
            }
            _ => progress.step(&drain.detail),
        }
        drains = poll(client).await?;
    }
}

pub(super) async fn undrain(id: u64, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let excess = client.call(admin::NodeRequest { id }, rpc!(cluster.undrain)).await?.excess;
    out.result(&json!({ "id": id, "excess": excess }), || match excess {
        0 => format!("node {id} is in service"),
        _ => format!("node {id} is in service; `carillon cluster rebalance` would move {excess} terminals"),
    })
}

pub(super) async fn rebalance(
    args: RebalanceArgs,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut drains = match args.abort {
        true => client.call(admin::AbortRebalanceRequest {}, rpc!(cluster.abort_rebalance)).await?,
        false => {
            let request = admin::RebalanceRequest { rate: args.pace.rate.unwrap_or(0) };
            client.call(request, rpc!(cluster.rebalance)).await?
        }
    };
    if drains.rebalance.is_some_and(|rebalance| rebalance.terminals > 0) {
        args.pace.explain_abort("carillon cluster rebalance --abort");
    }
    let progress = Progress::start("rebalancing");
    let mut log = ProgressLog::default();
    while let Some(rebalance) = drains.rebalance.as_ref().filter(|_| !args.pace.no_wait && !args.abort) {
        if args.pace.log_progress && rebalance.terminals > 0 {
            log.print("moving", &rebalance_line(rebalance));
        }
        progress.step(&left(rebalance.terminals, rebalance.terminals_at_start, rebalance.rate));
        drains = poll(client).await?;
    }
    out.result(&to_json(&drains), || match (&drains.rebalance, drains.excess) {
        (Some(rebalance), _) => rebalance_line(rebalance),
        (None, 0) if !args.abort => "the edges are even".to_owned(),
        (None, excess) if args.abort => format!("no rebalance is running; one would move {excess} terminals"),
        (None, excess) => format!(
            "the rebalance has ended, but {excess} terminals are still on fuller edges: it was aborted, or they \
             reconnected there, as terminals do that know only one address and ignore the Server Reference"
        ),
    })
}

async fn poll(client: &mut Client) -> Result<admin::Drains, Failure> {
    tokio::time::sleep(POLL_EVERY).await;
    let answer = client.call(admin::GetDrainsRequest {}, rpc!(cluster.get_drains));
    let lost = |why| {
        Failure::Unknown(format!(
            "the cluster continues the operation, but its progress cannot be read: {why}"
        ))
    };
    answer.await.map_err(lost)
}

/// Returns the lines that `carillon cluster status` prints about drains and a rebalance.
pub(super) fn lines(drains: &admin::Drains) -> Vec<String> {
    drains.nodes.iter().map(drain_line).chain(drains.rebalance.as_ref().map(rebalance_line)).collect()
}

fn drain_line(drain: &admin::NodeDrain) -> String {
    let admin::NodeDrain { id, terminals, .. } = drain;
    let head = match drain.state.as_str() {
        _ if drain.stopping => format!("node {id} is stopping, {terminals} terminals left"),
        "drained" => format!("node {id} is drained"),
        "suspended" => format!("the drain of node {id} is suspended"),
        // The leader cannot count the terminals of an edge that has no link.
        "waiting" if *terminals == 0 => return format!("node {id} is draining: {}", drain.detail),
        _ => format!("node {id} is draining, {}", left(*terminals, drain.terminals_at_start, drain.rate)),
    };
    let line = if drain.detail.is_empty() { head } else { format!("{head}: {}", drain.detail) };
    line + &whereabouts(drain)
}

/// Says what became of the terminals that are no longer on the node.
fn whereabouts(drain: &admin::NodeDrain) -> String {
    let known = drain.reconnected + drain.not_reconnected;
    let gone = drain.terminals_at_start.saturating_sub(drain.terminals).max(known);
    let parts = [
        (drain.reconnected, "reconnected elsewhere"),
        (drain.not_reconnected, "not reconnected yet"),
        (gone - known, "unknown"),
    ];
    let parts: Vec<_> =
        parts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}")).collect();
    if gone == 0 { String::new() } else { format!("; {gone} disconnected ({})", parts.join(", ")) }
}

fn rebalance_line(rebalance: &admin::Rebalancing) -> String {
    format!("rebalancing, {}", left(rebalance.terminals, rebalance.terminals_at_start, rebalance.rate))
}

fn left(terminals: u64, at_start: u64, rate: u32) -> String {
    let rate = if rate == 0 { String::new() } else { format!(", at most {rate} per second") };
    format!("{terminals} of {} terminals left{rate}", at_start.max(terminals))
}

pub(super) fn to_json(drains: &admin::Drains) -> Value {
    let rebalance = drains.rebalance.map(|admin::Rebalancing { terminals, terminals_at_start, rate, since_ms }| {
        json!({ "terminals": terminals, "terminals_at_start": terminals_at_start, "rate": rate, "since_ms": since_ms })
    });
    let nodes: Vec<_> = drains.nodes.iter().map(drain_json).collect();
    json!({ "nodes": nodes, "rebalance": rebalance, "excess": drains.excess })
}

fn drain_json(drain: &admin::NodeDrain) -> Value {
    json!({
        "id": drain.id,
        "state": drain.state,
        "detail": drain.detail,
        "terminals": drain.terminals,
        "terminals_at_start": drain.terminals_at_start,
        "rate": drain.rate,
        "since_ms": drain.since_ms,
        "stopping": drain.stopping,
        "reconnected": drain.reconnected,
        "not_reconnected": drain.not_reconnected,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_node_does_not_imply_that_its_terminals_reconnected() {
        let line = |reconnected, not_reconnected| {
            let drain = admin::NodeDrain { id: 3, terminals_at_start: 167, ..Default::default() };
            drain_line(&admin::NodeDrain {
                state: "drained".to_owned(),
                reconnected,
                not_reconnected,
                ..drain
            })
        };
        assert_eq!(line(0, 167), "node 3 is drained; 167 disconnected (167 not reconnected yet)");
        assert_eq!(
            line(100, 0),
            "node 3 is drained; 167 disconnected (100 reconnected elsewhere, 67 unknown)"
        );
    }
}
