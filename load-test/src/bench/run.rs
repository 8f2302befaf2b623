//! Runs one measurement: starts a server, runs the load generator against it as a separate process, and reads the result.

use std::{
    env,
    fs::{self, File},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};

use super::{
    BenchArgs, capacity,
    contestants::{Lineup, Subject},
    document,
    machine::Confined,
    peers, process,
    rows::{Carillon, PUSHES_PER_FSYNC, Row},
    servers::{Node, Server, end_of_log},
};
use crate::{
    http,
    outcome::{Figure, Outcome},
    report,
};

/// The time limit of a scenario. The longest registers a million terminals, which takes a few minutes.
const LIMIT: Duration = Duration::from_secs(600);

/// Runs the scenario of a row once, and saves the result in the output directory.
pub(super) fn run(
    args: &BenchArgs,
    lineup: &Lineup,
    row: &Row,
    subject: Subject,
    number: u32,
) -> Result<Outcome> {
    let _confined = if let Subject::OnCores(cores) = subject { Some(Confined::to(cores)?) } else { None };
    let server = start(lineup, row, subject, &args.server_dir())?;
    let scenario = if subject == Subject::Limit { row.limit.unwrap_or(row.scenario) } else { row.scenario };
    let mut arguments: Vec<&str> = scenario.split_whitespace().collect();
    let seconds = (args.seconds() * row.times_as_long).to_string();
    if !arguments.contains(&"--seconds") {
        arguments.extend(["--seconds", &seconds]);
    }
    if let Some(server) = &server {
        arguments.extend(server.arguments.iter().map(String::as_str));
    }
    let name = name(lineup, row, subject);
    arguments.extend(["--name", &name, "--json"]);
    let path = args.out.join(format!("{}-{}-{number}.json", row.name, subject.in_file_names()));

    let work = capacity::work_of(row);
    let counts_fsyncs = row.measures.iter().any(|one| one.figure == PUSHES_PER_FSYNC);
    let asked = server.as_ref().filter(|_| counts_fsyncs || work.is_some());
    let nodes = asked.map_or(&[][..], |server| &server.nodes);
    let before = Logs::read(nodes)?;
    let mut outcome = load(&arguments, &path)?;
    let after = Logs::read(nodes)?;
    if counts_fsyncs {
        let value = after.commands_per_write_since(&before);
        outcome.figures.push(Figure { name: PUSHES_PER_FSYNC.to_owned(), value, unit: String::new() });
    }
    match (work, after.leader().filter(|leader| before.leader() == Some(*leader))) {
        (Some(work), Some(leader)) => work.add_costs(&mut outcome, leader),
        (Some(_), None) => {
            outcome.warnings.push("the leader changed during the run, so its CPU time is unknown".to_owned())
        }
        (None, _) => {}
    }
    if subject == Subject::Limit {
        put_beside_brokers(&mut outcome);
    }
    // The scenario's own command cannot be repeated, because its server is about to be stopped.
    outcome.command = document::command(row);
    fs::write(&path, serde_json::to_vec(&outcome)?).with_context(|| format!("write {}", path.display()))?;
    Ok(outcome)
}

/// Makes the relay's result comparable with the brokers' `fanout`, by moving its extra, last condition into its name.
fn put_beside_brokers(outcome: &mut Outcome) {
    outcome.scenario = "fanout".to_owned();
    if let Some((name, value)) = outcome.conditions.pop() {
        outcome.broker = format!("limit, {value} {name}");
    }
}

fn name(lineup: &Lineup, row: &Row, subject: Subject) -> String {
    let name = lineup.name(subject);
    match row.carillon {
        _ if !subject.is_carillon() => name,
        Carillon::One | Carillon::Nodes(1) => name,
        Carillon::Nodes(nodes) => format!("{name}, {nodes} nodes"),
        Carillon::Edges(edges) => format!("{name}, edges: {edges}"),
    }
}

/// Starts the subject's server. Returns `None` for the scenario `limit`, which starts its own.
fn start(lineup: &Lineup, row: &Row, subject: Subject, dir: &Path) -> Result<Option<Server>> {
    let program = || lineup.program(subject);
    let cluster =
        |control, edges| Server::cluster(program()?, lineup.cluster_script(subject), control, edges, dir);
    // `TCP_NODELAY` lowers a broker's latency but costs it CPU time, so only the rows of latency set it.
    let nodelay = row.name.ends_with("-latency");
    let server = match subject {
        Subject::Carillon | Subject::OnCores(_) | Subject::Released => match row.carillon {
            Carillon::One => Server::carillon(program()?, dir),
            Carillon::Nodes(nodes) => cluster(nodes, 0),
            Carillon::Edges(edges) => cluster(3, edges),
        },
        Subject::Mosquitto => peers::mosquitto(program()?, nodelay, dir),
        Subject::Flashmq => peers::flashmq(program()?, nodelay, dir),
        Subject::Rumqttd => peers::rumqttd(program()?, dir),
        Subject::Nats => peers::nats(program()?, lineup.nats_can_fsync(), dir),
        Subject::Limit => return Ok(None),
    };
    server.map(Some)
}

/// Environment variables that would point the load generator at another cluster.
const VARIABLES: [&str; 3] = ["CARILLON_API", "CARILLON_TOKEN", "CARILLON_CA"];

/// Runs the load generator in a child process. Its standard output goes to `path`, and its errors to a log beside it.
fn load(arguments: &[&str], path: &Path) -> Result<Outcome> {
    let log = path.with_extension("log");
    let create = |path: &Path| File::create(path).with_context(|| format!("write {}", path.display()));
    let mut command = Command::new(env::current_exe().context("find the path of this program")?);
    command.args(arguments).stdin(Stdio::null()).stdout(create(path)?).stderr(create(&log)?);
    for variable in VARIABLES {
        command.env_remove(variable);
    }
    let mut harness = command.spawn().context("start the load generator")?;
    let status = process::wait(&mut harness, LIMIT).context("run the scenario")?;
    ensure!(status.success(), "`carillon-load {}`: {}", arguments.join(" "), end_of_log(&log));
    report::read(path)
}

/// The counters of each node's Raft log. A push is one command.
struct Logs(Vec<Log>);

struct Log {
    pid: u32,
    leads: bool,
    commands: f64,
    /// Each write ends with an fsync.
    writes: f64,
}

impl Logs {
    fn read(nodes: &[Node]) -> Result<Self> {
        let log = |node: &Node| -> Result<Log> {
            let page = http::get(node.http, "/metrics")?;
            Ok(Log {
                pid: node.pid,
                leads: http::metric(&page, "carillon_raft_is_leader") > 0.0,
                commands: http::metric(&page, "carillon_proposed_commands_total"),
                writes: http::metric(&page, "carillon_log_write_seconds_count"),
            })
        };
        nodes.iter().map(log).collect::<Result<_>>().map(Self)
    }

    /// Returns the leader's process id.
    fn leader(&self) -> Option<u32> {
        self.0.iter().find(|log| log.leads).map(|log| log.pid)
    }

    /// Uses the counters of the node that proposed the most commands, which is the leader.
    fn commands_per_write_since(&self, before: &Self) -> f64 {
        let grown = self.0.iter().zip(&before.0);
        let grown = grown.map(|(now, then)| (now.commands - then.commands, now.writes - then.writes));
        let leader = grown.max_by(|a, b| a.0.total_cmp(&b.0));
        leader.map_or(0.0, |(commands, writes)| commands / writes.max(1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_who_proposed_most_since() {
        let logs = |all: [(f64, f64); 2]| {
            Logs(all.map(|(commands, writes)| Log { pid: 1, leads: false, commands, writes }).into())
        };
        let (before, after) = (logs([(900.0, 90.0), (0.0, 80.0)]), logs([(901.0, 100.0), (500.0, 90.0)]));
        assert_eq!(after.commands_per_write_since(&before), 50.0);
    }
}
