//! The options of `carillon-load fleet`.

use std::{fmt, path::PathBuf};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::args::{OutputArgs, count, positive};

#[derive(Debug, clap::Args)]
pub(crate) struct FleetArgs {
    /// Directory of a cluster that scripts/cluster.sh started. The edges' certificate is signed with its CA
    #[arg(long, value_name = "DIR")]
    pub(super) cluster: PathBuf,
    /// Number of terminals, which have no sockets
    #[arg(long, value_name = "N", default_value = "100000", value_parser = count)]
    pub(super) terminals: u32,
    /// Number of synthetic edges
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub(super) edges: u16,
    /// What to do once all terminals are connected, in this order
    #[arg(
        long,
        value_name = "STEP[,...]",
        value_delimiter = ',',
        default_value = "push,kill-leader,lose-edges"
    )]
    pub(super) steps: Vec<Step>,
    /// Use sessions that end with their connections, instead of persistent ones
    #[arg(long)]
    pub(super) clean: bool,
    /// Subscribe each terminal to this topic with QoS 1; {n} stands for the terminal's number
    #[arg(long, value_name = "TOPIC")]
    pub(super) subscribe: Option<String>,
    /// Maximum number of terminals that connect concurrently
    #[arg(long, value_name = "N", default_value = "4000", value_parser = count)]
    pub(super) connecting: u32,
    /// First connections per second; a low rate makes small batches, which cost more [default: unlimited]
    #[arg(long, value_name = "R", value_parser = positive)]
    pub(super) connect_rate: Option<f64>,
    /// Seconds until the terminals of lost edges reconnect; by default the edges are declared dead first
    #[arg(long, value_name = "S", default_value_t = 8)]
    pub(super) reconnect_after: u64,
    /// Unacknowledged pushes of each terminal before clean-start, change-users and delete
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) backlog: u16,
    /// Number of messages of the relay step
    #[arg(long, value_name = "N", default_value = "1000000", value_parser = count)]
    pub(super) messages: u32,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Step {
    /// Push to all terminals
    Push,
    /// Kill the leader with SIGKILL, and push to all while the edges resume
    KillLeader,
    /// End a tenth of the edges, push to all, and reconnect their terminals elsewhere
    LoseEdges,
    /// Reconnect all terminals with Clean Start
    CleanStart,
    /// Give all terminals new users, which signs the previous ones out
    ChangeUsers,
    /// Push to `users()` of half of the terminals, which selects all
    PushUsers,
    /// Send QoS 0 messages from each edge to the next
    Relay,
    /// Delete all terminals; this must be the last step
    Delete,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

impl FleetArgs {
    pub(super) fn has(&self, step: Step) -> bool {
        self.steps.contains(&step)
    }

    /// Returns the topic to which all terminals subscribe, if there is one.
    pub(super) fn common_topic(&self) -> Option<&str> {
        self.subscribe.as_deref().filter(|topic| !topic.contains("{n}"))
    }

    pub(super) fn check(&self) -> Result<()> {
        let mut edges = self.edges;
        for (index, step) in self.steps.iter().enumerate() {
            ensure!(
                edges >= 2 || !matches!(step, Step::LoseEdges | Step::Relay),
                "the step {step} needs two edges; raise --edges"
            );
            ensure!(*step != Step::Delete || index + 1 == self.steps.len(), "delete must be the last step");
            edges -= if *step == Step::LoseEdges { edges.div_ceil(10) } else { 0 };
        }
        ensure!(
            self.subscribe.as_ref().is_none_or(|topic| !topic.is_empty() && !topic.contains(['+', '#', '$'])),
            "--subscribe takes a topic without wildcards, such as news or devices/{{n}}"
        );
        ensure!(
            self.backlog == 0 || !self.has(Step::CleanStart) || self.common_topic().is_some(),
            "Clean Start drops only the pushes to subscribers, so --backlog needs --subscribe with one topic for all"
        );
        Ok(())
    }
}
