//! The table of benchmarks: for each row, its scenario, the programs that it compares, and its aims.
//!
//! A row may repeat its measurement within a round: `failover` kills four leaders per round.

use super::contestants::Subject;
use crate::figures::{
    CPU_PER_CONNECTIONS, CPU_PER_PUSHES, DELIVERIES_PER_CPU_SECOND, IDLE_CPU, LEADER_CPU_PER_PUSHES, PUSHES,
    RESIDENT_PER_CONNECTION, UNTIL_NEXT_PUSH,
};

/// The pushes per fsync of the leader's log. `bench` adds this figure to the result of a push scenario.
pub(super) const PUSHES_PER_FSYNC: &str = "pushes per fsync";

/// A scenario, and the programs that are measured with it.
#[derive(Debug)]
pub(super) struct Row {
    /// The name for `--only` and for result files.
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// The arguments of `carillon-load`.
    pub(super) scenario: &'static str,
    pub(super) carillon: Carillon,
    /// The other brokers that support the scenario. The released Carillon takes part in every row.
    pub(super) peers: &'static [Subject],
    /// The arguments of `carillon-load` for the same load on the relay that only copies bytes.
    pub(super) limit: Option<&'static str>,
    pub(super) measures: &'static [Measure],
    /// The measurements per round: more than one if a measurement yields a single sample.
    pub(super) repeats: u32,
    /// A factor for the duration, for example where tables take longer to be flushed for the first time.
    pub(super) times_as_long: f64,
}

impl Row {
    /// Returns the subjects other than Carillon and its release.
    pub(super) fn others(&self) -> impl Iterator<Item = Subject> {
        self.peers.iter().copied().chain(self.limit.map(|_| Subject::Limit))
    }

    pub(super) fn has_aims(&self) -> bool {
        self.measures.iter().any(|measure| !measure.aims.is_empty())
    }
}

/// How Carillon is deployed for a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Carillon {
    /// `carillon dev`: a single process, like the other brokers.
    One,
    /// `scripts/cluster.sh up` with this number of control nodes, which also serve terminals. Clients log in with
    /// tokens.
    Nodes(u32),
    /// A cluster of three control nodes and this number of edges. Terminals connect only to the edges.
    Edges(u32),
}

/// A figure that a row reports, with its aims.
#[derive(Debug)]
pub(super) struct Measure {
    pub(super) figure: &'static str,
    pub(super) better: Better,
    pub(super) aims: &'static [Aim],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Better {
    More,
    Less,
}

/// A bound for a figure. [`Better`] says whether it is a minimum or a maximum.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Aim {
    /// An absolute value.
    Value(f64),
    /// This many times as good as the released Carillon in the same run.
    Released(f64),
    /// This many times as good as the best other broker in the same run.
    BestPeer(f64),
    /// This share of the relay's result.
    Limit(f64),
    /// A multiple of another figure of the same row.
    Figure(f64, &'static str),
}

/// The defaults for a row.
const ROW: Row = Row {
    name: "",
    about: "",
    scenario: "",
    carillon: Carillon::One,
    peers: &[Subject::Mosquitto, Subject::Flashmq, Subject::Rumqttd],
    limit: None,
    measures: &[PER_CPU_SECOND],
    repeats: 1,
    times_as_long: 1.0,
};
const ALONE: Row = Row { peers: &[], ..ROW };
const BATCHES: Row = Row { times_as_long: 3.0, ..ALONE };
const NO_SLOWER: Aim = Aim::Released(1.0);
const MORE: Measure = Measure { figure: "", better: Better::More, aims: &[] };
const LESS: Measure = Measure { better: Better::Less, ..MORE };
const PER_CPU_SECOND: Measure = Measure { figure: DELIVERIES_PER_CPU_SECOND, ..MORE };
const P50: Measure = Measure { figure: "delivery p50", ..LESS };
const P99: Measure = Measure { figure: "delivery p99", ..LESS };
const RESIDENT: Measure = Measure { figure: RESIDENT_PER_CONNECTION, ..LESS };
const ACCEPTED: Measure = Measure { figure: PUSHES, ..MORE };
const PER_PUSH: Measure = Measure { figure: CPU_PER_PUSHES, ..LESS };

/// Names of removed rows that `--only` still accepts, and the rows that replace them.
pub(super) const FORMER_NAMES: [(&str, &str); 2] = [("push-keys", "push"), ("push-random", "push")];

/// A warm-up of 3 s outlasts the retention, so that purging runs throughout the measurement.
pub(super) const ROWS: &[Row] = &[
    Row {
        name: "fanout",
        about: "fan-out 1 → 1000, QoS 0, at most 32 outstanding",
        scenario: "fanout --subscribers 1000",
        limit: Some("limit --subscribers 1000 --coalesce 8"),
        measures: &[Measure { aims: &[Aim::BestPeer(2.2), NO_SLOWER, Aim::Limit(0.77)], ..PER_CPU_SECOND }],
        ..ROW
    },
    Row {
        name: "fanout-late",
        about: "fan-out 1 → 1000, QoS 0, 256 outstanding, late readers",
        scenario: "fanout --subscribers 1000 --outstanding 256 --read-delay-us 2000",
        limit: Some("limit --subscribers 1000 --outstanding 256 --read-delay-us 2000 --coalesce 64"),
        measures: &[Measure { aims: &[Aim::BestPeer(2.2), Aim::Limit(0.75)], ..PER_CPU_SECOND }],
        ..ROW
    },
    Row {
        name: "fanout-qos1-one",
        about: "fan-out 1 → 1000, QoS 1, one node",
        scenario: "fanout --subscribers 1000 --qos 1",
        measures: &[Measure { aims: &[Aim::BestPeer(1.3), NO_SLOWER], ..PER_CPU_SECOND }],
        ..ROW
    },
    Row {
        name: "fanout-qos1",
        about: "as `fanout-qos1-one`, three nodes",
        scenario: "fanout --subscribers 1000 --qos 1",
        carillon: Carillon::Nodes(3),
        ..ALONE
    },
    Row {
        name: "p2p",
        about: "500 pairs, QoS 0",
        scenario: "p2p --pairs 500",
        measures: &[Measure { aims: &[Aim::BestPeer(2.0)], ..PER_CPU_SECOND }],
        ..ROW
    },
    Row {
        name: "p2p-qos1",
        about: "500 pairs, QoS 1, one node",
        scenario: "p2p --pairs 500 --qos 1 --warm-up 3",
        measures: &[Measure { aims: &[Aim::Released(1.25), Aim::BestPeer(1.0)], ..PER_CPU_SECOND }],
        ..ROW
    },
    Row {
        name: "p2p-qos1-nodes",
        about: "500 pairs, QoS 1, three nodes",
        scenario: "p2p --pairs 500 --qos 1",
        carillon: Carillon::Nodes(3),
        peers: &[Subject::Nats],
        measures: &[Measure { aims: &[NO_SLOWER], ..PER_CPU_SECOND }],
        ..ROW
    },
    Row {
        name: "p2p-qos2",
        about: "500 pairs, persistent sessions, QoS 2, 16 outstanding, one node",
        scenario: "p2p --pairs 500 --qos 2 --persistent --outstanding 16 --warm-up 3",
        peers: &[Subject::Mosquitto, Subject::Flashmq],
        measures: &[Measure { aims: &[Aim::Released(1.5)], ..PER_CPU_SECOND }],
        ..ROW
    },
    Row {
        name: "p2p-qos1-edges",
        about: "500 pairs, QoS 1, three nodes and 10 edges",
        scenario: "p2p --pairs 500 --qos 1",
        carillon: Carillon::Edges(10),
        ..ALONE
    },
    Row {
        name: "p2p-qos1-apps",
        about: "as `p2p-qos1-edges`, in 10 apps",
        scenario: "p2p --pairs 500 --qos 1 --apps 10",
        carillon: Carillon::Edges(10),
        ..ALONE
    },
    Row {
        name: "fanin",
        about: "fan-in 100 → 1, QoS 0",
        scenario: "fanin --publishers 100",
        measures: &[Measure { aims: &[Aim::BestPeer(1.5)], ..PER_CPU_SECOND }],
        ..ROW
    },
    Row {
        name: "p2p-latency",
        about: "500 pairs, 1,000 messages/s, QoS 0",
        scenario: "p2p --pairs 500 --rate 1000",
        measures: &[
            Measure { aims: &[NO_SLOWER, Aim::BestPeer(1.0)], ..P50 },
            Measure { aims: &[Aim::BestPeer(1.0)], ..P99 },
        ],
        ..ROW
    },
    Row {
        name: "fanout-latency",
        about: "fan-out 1 → 1000, 5 messages/s, QoS 0",
        scenario: "fanout --subscribers 1000 --rate 5",
        measures: &[
            Measure { aims: &[NO_SLOWER, Aim::BestPeer(1.0)], ..P50 },
            Measure { aims: &[Aim::BestPeer(1.0)], ..P99 },
        ],
        ..ROW
    },
    Row {
        name: "push-latency",
        about: "from call to device, 20 standard pushes/s, three nodes",
        scenario: "push --standard --clients 100 --in-flight 4 --rate 20",
        carillon: Carillon::Nodes(3),
        measures: &[
            Measure { aims: &[NO_SLOWER], ..P50 },
            Measure { aims: &[Aim::Figure(4.0, "delivery p50")], ..P99 },
        ],
        ..ALONE
    },
    Row {
        name: "push",
        about: "standard pushes in batches of 1,000, delivered, three nodes",
        scenario: "push --standard --clients 10000 --call batch --batch 1000 --in-flight 4 --warm-up 3",
        carillon: Carillon::Nodes(3),
        measures: &[ACCEPTED, Measure { aims: &[Aim::Released(2.0)], ..PER_PUSH }],
        ..BATCHES
    },
    Row {
        name: "push-unary",
        about: "as `push`, in single calls, 32 at a time",
        scenario: "push --standard --clients 10000 --in-flight 32 --warm-up 3",
        carillon: Carillon::Nodes(3),
        measures: &[ACCEPTED, Measure { aims: &[Aim::Released(2.0)], ..PER_PUSH }],
        ..ALONE
    },
    Row {
        name: "push-followers",
        about: "as `push-unary`, with calls and devices at the two followers",
        scenario: "push --standard --clients 10000 --in-flight 32 --avoid-leader --warm-up 3",
        carillon: Carillon::Nodes(3),
        measures: &[ACCEPTED, Measure { figure: LEADER_CPU_PER_PUSHES, aims: &[Aim::Released(3.0)], ..LESS }],
        ..ALONE
    },
    Row {
        name: "push-light",
        about: "200 standard pushes/s in single calls, delivered, three nodes",
        scenario: "push --standard --clients 1000 --in-flight 32 --rate 200 --warm-up 3",
        carillon: Carillon::Nodes(3),
        measures: &[Measure { aims: &[Aim::Released(1.7)], ..PER_PUSH }],
        ..ALONE
    },
    Row {
        name: "push-offline",
        about: "as `push`, to offline devices, expiring after 2 s",
        scenario: "push --standard --clients 10000 --to offline --call batch --batch 1000 --in-flight 4 --warm-up 5",
        carillon: Carillon::Nodes(3),
        measures: &[
            ACCEPTED,
            Measure { figure: PUSHES_PER_FSYNC, aims: &[Aim::Value(50.0)], ..MORE },
            PER_PUSH,
        ],
        ..BATCHES
    },
    Row {
        name: "failover",
        about: "SIGKILL of the leader, 100 pushes/s, three nodes and an edge",
        scenario: "kill-leader --clients 100 --seconds 3",
        carillon: Carillon::Edges(1),
        measures: &[Measure { figure: UNTIL_NEXT_PUSH, aims: &[NO_SLOWER], ..LESS }],
        repeats: 4,
        ..ALONE
    },
    Row {
        name: "idle",
        about: "idle, with a token and one subscription",
        scenario: "conn --clients 10000 --hold 5 --subscribe",
        carillon: Carillon::Nodes(1),
        measures: &[Measure { aims: &[Aim::Value(1.3)], ..RESIDENT }],
        ..ROW
    },
    Row {
        name: "idle-tls",
        about: "as `idle`, with TLS",
        scenario: "conn --clients 10000 --hold 5 --subscribe --transport tls",
        carillon: Carillon::Nodes(1),
        measures: &[Measure { aims: &[Aim::Value(12.0)], ..RESIDENT }],
        ..ALONE
    },
    Row {
        name: "idle-nodes",
        about: "three nodes without clients",
        scenario: "idle --warm-up 3",
        carillon: Carillon::Nodes(3),
        measures: &[Measure { figure: IDLE_CPU, aims: &[Aim::Released(1.5)], ..LESS }],
        // The kernel counts CPU time in hundredths of a second.
        times_as_long: 3.0,
        ..ALONE
    },
    // The rate stays below 20,000 connections per second, above which Carillon refuses them.
    Row {
        name: "churn",
        about: "CONNECT, CONNACK, DISCONNECT, anonymous",
        scenario: "churn --at-once 50 --connect-rate 10000",
        measures: &[Measure { figure: CPU_PER_CONNECTIONS, aims: &[NO_SLOWER, Aim::BestPeer(1.0)], ..LESS }],
        ..ROW
    },
    Row {
        name: "churn-token",
        about: "as `churn`, with a token",
        scenario: "churn --at-once 50 --connect-rate 10000",
        carillon: Carillon::Nodes(1),
        measures: &[Measure { figure: CPU_PER_CONNECTIONS, ..LESS }],
        ..ALONE
    },
    // The edge is a separate node, so that the leader's CPU time covers only the control role.
    Row {
        name: "churn-edge",
        about: "as `churn-token`, three nodes and an edge",
        scenario: "churn --at-once 200 --connect-rate 18000",
        carillon: Carillon::Edges(1),
        measures: &[Measure { figure: CPU_PER_CONNECTIONS, ..LESS }],
        ..ALONE
    },
    Row {
        name: "push-online",
        about: "as `push`, to devices connected to an edge",
        scenario: "push --standard --clients 10000 --call batch --batch 1000 --in-flight 4 --warm-up 3",
        carillon: Carillon::Edges(1),
        measures: &[ACCEPTED, PER_PUSH],
        ..BATCHES
    },
    // The cost of a delivery as the number of subscribers grows.
    Row { name: "fanout-1", about: "fan-out 1 → 1", scenario: "fanout --subscribers 1", ..ALONE },
    Row { name: "fanout-10", about: "fan-out 1 → 10", scenario: "fanout --subscribers 10", ..ALONE },
    Row { name: "fanout-100", about: "fan-out 1 → 100", scenario: "fanout --subscribers 100", ..ALONE },
    Row {
        name: "fanout-10000",
        about: "fan-out 1 → 10,000",
        scenario: "fanout --subscribers 10000",
        ..ALONE
    },
    // The cost of a push as the number of terminals grows. The row `push` has 10,000, `make bench-status` 10 million.
    Row {
        name: "push-100000",
        about: "as `push`, 100,000 registered",
        scenario: "push --standard --clients 10000 --registered 100000 \
                   --call batch --batch 1000 --in-flight 4 --warm-up 3",
        carillon: Carillon::Nodes(3),
        measures: &[ACCEPTED, PER_PUSH],
        ..BATCHES
    },
    Row {
        name: "push-1000000",
        about: "as `push`, 1,000,000 registered",
        scenario: "push --standard --clients 10000 --registered 1000000 \
                   --call batch --batch 1000 --in-flight 4 --warm-up 3",
        carillon: Carillon::Nodes(3),
        measures: &[ACCEPTED, PER_PUSH],
        ..BATCHES
    },
    // The cost of delivering a push to all terminals as the number of edges grows.
    Row {
        name: "edges-1",
        about: "QoS 1 pushes to 10,000 terminals on 1 edge",
        scenario: "push --clients 10000 --to all",
        carillon: Carillon::Edges(1),
        ..ALONE
    },
    Row {
        name: "edges-3",
        about: "as `edges-1`, 3 edges",
        scenario: "push --clients 10000 --to all",
        carillon: Carillon::Edges(3),
        ..ALONE
    },
    Row {
        name: "edges-10",
        about: "as `edges-1`, 10 edges",
        scenario: "push --clients 10000 --to all",
        carillon: Carillon::Edges(10),
        ..ALONE
    },
    Row {
        name: "edges-50",
        about: "as `edges-1`, 50 edges",
        scenario: "push --clients 10000 --to all",
        carillon: Carillon::Edges(50),
        ..ALONE
    },
];

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_scenario_can_be_typed() {
        for scenario in ROWS.iter().flat_map(|row| [Some(row.scenario), row.limit]).flatten() {
            let words = ["carillon-load"].into_iter().chain(scenario.split_whitespace());
            if let Err(error) = Cli::try_parse_from(words) {
                panic!("{scenario}: {error}");
            }
        }
    }

    #[test]
    fn a_row_has_whom_its_aims_compare_with() {
        for row in ROWS {
            for aim in row.measures.iter().flat_map(|measure| measure.aims) {
                match aim {
                    Aim::BestPeer(_) => assert!(row.peers.len() > 1, "{}", row.name),
                    Aim::Limit(_) => assert!(row.limit.is_some(), "{}", row.name),
                    Aim::Value(_) | Aim::Released(_) | Aim::Figure(..) => {}
                }
            }
        }
    }
}
