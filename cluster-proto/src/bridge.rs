//! The configuration and state of bridges to other brokers.
//!
//! A bridge runs on one edge. It is an MQTT client of both the remote broker and its own cluster, and forwards messages
//! between the two.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{AppId, NodeId, TerminalId, login::Secret};

/// The maximum number of bridges in a cluster.
pub const BRIDGES_MAX: usize = 32;
/// The maximum number of filters of one bridge in one direction.
pub const FILTERS_MAX: usize = 64;
/// The session expiry that a bridge requests from both brokers, which queue its messages for this long.
pub const SESSION_EXPIRY_S: u32 = 7 * 24 * 3_600;
/// The prefix of every [`Bridge::terminal`].
pub const TERMINAL_PREFIX: &str = "bridge-";
/// The number of runs per bridge whose loss counts are remembered. The last reports of one edge may arrive after the
/// first report of the edge that took over.
const RUNS_KEPT: usize = 4;

/// The configuration of a bridge. Only `remote` can change after the bridge is added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridge {
    /// The name that operators use.
    pub name: String,
    /// The app whose messages the bridge forwards.
    pub app: AppId,
    /// The bridge's client id in this cluster. It is never given to another bridge, and devices may not use it.
    pub terminal: TerminalId,
    /// A marker on every message that leaves this app of this cluster. A message that returns with the marker is
    /// dropped, which prevents loops.
    pub mark: String,
    /// The remote broker.
    pub remote: Remote,
    /// The filters that are subscribed to remotely and published locally. No two of them overlap.
    pub inward: Vec<String>,
    /// The filters that are subscribed to locally and published remotely. No two of them overlap.
    pub outward: Vec<String>,
}

/// The connection settings for a remote broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remote {
    /// A host name or an IP address, without brackets.
    pub host: String,
    /// The MQTT port.
    pub port: u16,
    /// The TLS settings; `None` for plain TCP.
    pub tls: Option<RemoteTls>,
    /// The bridge's client id at the remote broker.
    pub client_id: String,
    /// The user name; empty for none.
    pub user: String,
    /// The password, as text; empty for none.
    pub password: Secret,
}

/// The TLS settings for a remote broker, in PEM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteTls {
    /// The only CAs to trust. If empty, the system's CAs are trusted.
    pub trust: String,
    /// The client certificate chain and its key; empty for no client certificate.
    pub identity: Secret,
}

/// A bridge and the edge that must run it, which is `None` if no edge accepts terminals.
pub type Placed = (Bridge, Option<NodeId>);

/// The status of a bridge, as reported by the edge that runs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeState {
    /// Identifies the bridge: its [`Bridge::terminal`].
    pub terminal: TerminalId,
    /// Why the bridge is not forwarding; `None` if it is subscribed on both sides.
    pub trouble: Option<String>,
    /// The number of messages forwarded from the remote broker since this edge started the bridge.
    pub inward: u64,
    /// The number of messages forwarded to the remote broker in the same period.
    pub outward: u64,
    /// The number of messages that one side refused permanently in the same period.
    pub refused: u64,
}

/// All bridges of a cluster, sorted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridges(pub Vec<Bridge>);

/// The MQTT version that a bridge uses with the remote broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// MQTT 5.
    #[default]
    V5,
    /// MQTT 3.1.1 with mosquitto's bridge bit, which requests No Local and Retain As Published.
    V311,
    /// MQTT 3.1.1 without that bit. The broker sends the bridge's own messages back to it.
    V311Plain,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Self; 3] = [Self::V5, Self::V311, Self::V311Plain];

    /// Returns the name used in the API and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::V5 => "5",
            Self::V311 => "3.1.1",
            Self::V311Plain => "3.1.1-plain",
        }
    }
}

/// A kind of data loss on a bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Loss {
    /// The bridge's session on one side was lost, with its queued messages.
    Session,
    /// A message exceeded the limit of pushes owed to one terminal.
    OverQuota,
    /// A message expired before the remote broker acknowledged it.
    Expired,
    /// A message that could not be queued was dropped while the bridge was not connected.
    Offline,
    /// One side refused a message permanently.
    Refused,
    /// A message was dropped because it carries this app's [`Bridge::mark`].
    Looped,
    /// A message was forwarded without its retain flag.
    RetainFlag,
}

impl Loss {
    /// Returns the name used in the API and in logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Session => "session",
            Self::OverQuota => "over-quota",
            Self::Expired => "expired",
            Self::Offline => "offline",
            Self::Refused => "refused",
            Self::Looped => "looped",
            Self::RetainFlag => "retain-flag",
        }
    }

    /// Returns a description of what is counted, for operators.
    pub fn description(self) -> &'static str {
        match self {
            Self::Session => "sessions lost, each with an unknown number of messages",
            Self::OverQuota => "outward messages dropped by owed-per-terminal-max",
            Self::Expired => "outward messages that expired before the other broker acknowledged them",
            Self::Offline => "outward messages dropped because the bridge was not connected",
            Self::Refused => "messages dropped because one side refused them permanently",
            Self::Looped => "messages dropped because they carry this app's user property carillon-bridge",
            Self::RetainFlag => "retained messages forwarded without their retain flag",
        }
    }

    /// Returns advice on what the operator can do.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Session => {
                "configure the other broker to save its sessions (mosquitto: persistence, autosave_interval), and publish again what is missing"
            }
            Self::OverQuota | Self::Expired | Self::Offline => {
                "see `carillon bridge list` for why messages waited, and publish again what is missing"
            }
            Self::Refused => {
                "see the log of the bridge's edge for the reason, and the other broker's ACL and size limit"
            }
            Self::Looped => {
                "look for a loop of bridges, or for a client that copies the user properties of a request into its response"
            }
            Self::RetainFlag => "let the other broker retain messages (mosquitto: retain_available)",
        }
    }
}

/// What an edge needs to run a bridge, in addition to [`Bridge`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeSetup {
    /// The protocol to use with the remote broker.
    pub protocol: Protocol,
    /// Whether the remote broker has accepted the bridge before, and so should still have its session.
    pub has_connected: bool,
}

/// An edge's totals since it started a bridge. Recording a report again has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeReport {
    /// Identifies the bridge: its [`Bridge::terminal`].
    pub terminal: TerminalId,
    /// A random number that identifies this run.
    pub run: u64,
    /// Whether the remote broker has accepted the bridge.
    pub has_connected: bool,
    /// The total of each kind of loss in this run.
    pub losses: BTreeMap<Loss, u64>,
}

/// The count of one kind of loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lost {
    /// The number of losses since the bridge was added.
    pub count: u64,
    /// When the last loss was counted, in milliseconds since the Unix epoch.
    pub last_at_ms: u64,
}

/// The state stored alongside a [`Bridge`], from [`crate::Level::V0_3`] on. A missing row means the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeRecord {
    /// The setup for the edge that runs the bridge next.
    pub setup: BridgeSetup,
    /// The count of each kind of loss that has occurred.
    pub losses: BTreeMap<Loss, Lost>,
    /// The totals already counted for the latest runs that had losses, oldest first.
    runs: Vec<(u64, BTreeMap<Loss, u64>)>,
}

impl BridgeRecord {
    /// Creates the record of a new bridge.
    pub fn new(protocol: Protocol) -> Self {
        Self { setup: BridgeSetup { protocol, has_connected: false }, ..Self::default() }
    }

    /// Adds `count` losses of one kind.
    pub fn add(&mut self, loss: Loss, count: u64, now_ms: u64) {
        let lost = self.losses.entry(loss).or_default();
        *lost = Lost { count: lost.count.saturating_add(count), last_at_ms: now_ms };
    }

    /// Adds what the report has beyond earlier reports. Returns whether the record changed.
    pub fn update(&mut self, report: &BridgeReport, now_ms: u64) -> bool {
        let is_first = report.has_connected && !self.setup.has_connected;
        self.setup.has_connected |= report.has_connected;
        let known = self.runs.iter().find(|(run, _)| *run == report.run);
        let mut counted = known.map(|(_, counted)| counted.clone()).unwrap_or_default();
        let mut has_lost = false;
        for (loss, total) in &report.losses {
            let before = counted.get(loss).copied().unwrap_or(0);
            if *total > before {
                self.add(*loss, total - before, now_ms);
                counted.insert(*loss, *total);
                has_lost = true;
            }
        }
        if has_lost {
            self.runs.retain(|(run, _)| *run != report.run);
            self.runs.push((report.run, counted));
            self.runs.drain(..self.runs.len().saturating_sub(RUNS_KEPT));
        }
        is_first || has_lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_or_late_report_counts_nothing_twice() {
        let terminal = TerminalId::new("bridge-a").expect("valid");
        let mut record = BridgeRecord::default();
        let changed = [(1, 2), (1, 2), (2, 5), (1, 3), (2, 4)].map(|(run, total)| {
            let losses = [(Loss::Looped, total)].into();
            record.update(&BridgeReport { terminal: terminal.clone(), run, has_connected: false, losses }, 7)
        });
        assert_eq!(changed, [true, false, true, true, false]);
        assert_eq!(record.losses[&Loss::Looped], Lost { count: 8, last_at_ms: 7 });
    }
}
