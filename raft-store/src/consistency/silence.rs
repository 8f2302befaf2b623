//! Tracks, on the leader, which members do not respond, since when, and why.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::NodeId;
use health::{Check, Kind};
use tokio::time::Instant;

use crate::log_throttle::{LogAction, LogThrottle};

/// A member is logged as silent only after this long, so that a single missing response is not.
const NEWS_AFTER: Duration = Duration::from_secs(3);

/// A member that does not respond to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silent {
    /// When the first request failed.
    pub since: Instant,
    /// The error of the last request.
    pub why: String,
}

/// The last error of each member, with a throttle for its log lines.
#[derive(Debug, Default)]
pub(super) struct Silence {
    members: BTreeMap<NodeId, (LogThrottle, String, Check)>,
}

impl Silence {
    /// Records the error of a request, or `None` for success, and logs an ongoing failure or a recovery.
    pub(super) fn asked(&mut self, node: NodeId, failure: Option<String>) {
        let new = || (LogThrottle::after(NEWS_AFTER), String::new(), Check::new(Kind::Peer, node.0));
        let (throttle, why, check) = self.members.entry(node).or_insert_with(new);
        check.record(&failure.as_ref().map_or(Ok(()), Err));
        let action = throttle.look(Instant::now(), failure.is_some());
        *why = failure.unwrap_or_default();
        match action {
            Some(LogAction::Failing { seconds, times }) => {
                tracing::warn!(%node, seconds, times, why, "a control node does not respond to the leader");
            }
            Some(LogAction::Recovered { seconds }) => {
                tracing::info!(%node, seconds, "a control node responds again")
            }
            None => {}
        }
    }

    pub(super) fn of(&self, member: NodeId) -> Option<Silent> {
        let (throttle, why, _) = self.members.get(&member)?;
        Some(Silent { since: throttle.since()?, why: why.clone() })
    }

    /// Forgets nodes that are not in `members`.
    pub(super) fn keep(&mut self, members: &[NodeId]) {
        self.members.retain(|member, _| members.contains(member));
    }
}
