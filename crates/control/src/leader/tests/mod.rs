//! Tests the leader on real tables. Edges are scripted, and by default proposals are applied at once.

mod alone;
mod apps;
mod backlog;
mod binds;
mod bundles;
mod cluster;
mod collapse;
mod copies;
mod direct;
mod dispatch;
mod drains;
mod duplicate_edge;
mod edges;
mod enough;
mod fallback;
mod inbox;
mod lanes;
mod local_time;
mod log_out;
mod logged_end;
mod lookups;
mod lost_edges;
mod opt_outs;
mod pulls;
mod quiet_hours;
mod registration;
mod releases;
mod resume;
mod resumed_order;
mod retained;
mod settle;
mod shares;
mod turns;
mod unknown_outcome;
mod unreported;
mod user_changes;
mod wakes;
mod world;

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, Audience, Epoch, Incarnation, Level, Message, NodeId, Outcome, PushId, PushKind, Qos, State,
    TerminalId, TerminalNo, TerminalSet, Will, command::AcceptPush, limits::OWED_PER_PULL_MAX, link::*,
};
use raft_store::{ClusterSettings, Command, CommandBody, ProposeError};
use tables::{Applied, Refusal, TablesOptions};
use tokio::sync::oneshot;
use world::*;

use super::{cluster::CONFIRMED_WITHIN_MS, edges::EDGE_SILENT_MS, *};

const EDGE_LOST_MS: u64 = SETTINGS.timeouts.edge_lost_ms();
const RESUME_GRACE_MS: u64 = SETTINGS.timeouts.resume_grace_ms();
