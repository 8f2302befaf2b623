//! Changes the cluster's settings, and plays the node that applies them to a simulated edge.

use std::{sync::Arc, time::Duration};

use cluster_proto::settings::{NodeSettings, SharedChange, SharedSettings};
use edge::{Configuration, Limits};
use raft_store::CommandBody;
use tokio::sync::watch;

const KEY: &str = "step";
/// The keys of the leader's settings.
pub(crate) const RETENTION: &str = "retention_ms";
pub(crate) const TTL_MAX: &str = "ttl_max_ms";
/// The oracle and the back-end need pushes for at least the shortest of these.
const RETENTIONS_MS: [u64; 4] = [25_000, 30_000, 26_000, 3_600_000];
/// The longest times that a PUBLISH stays deliverable, the default first. No run is as long.
pub(crate) const TTLS_MAX_MS: [u64; 2] = [86_400_000, 43_200_000];

/// Returns the command of the step with this number. One in five removes all settings.
pub(crate) fn command(number: usize) -> CommandBody {
    let values = [
        (KEY, number as u64),
        (RETENTION, RETENTIONS_MS[number % RETENTIONS_MS.len()]),
        (TTL_MAX, TTLS_MAX_MS[number % TTLS_MAX_MS.len()]),
    ];
    let change =
        |(key, value): (&str, u64)| (key.to_owned(), (!number.is_multiple_of(5)).then(|| value.to_string()));
    CommandBody::ChangeShared(Box::new(SharedChange { set: values.map(change).into(), ..Default::default() }))
}

#[derive(Debug)]
pub(crate) struct Node {
    limits: Limits,
    applied: watch::Sender<Arc<SharedSettings>>,
    own: watch::Sender<NodeSettings>,
}

impl Node {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, applied: watch::Sender::default(), own: watch::Sender::default() }
    }

    pub(crate) fn applied(&self) -> Arc<SharedSettings> {
        Arc::clone(&self.applied.borrow())
    }
}

impl Configuration for Node {
    /// Changes only limits on which no oracle depends.
    fn apply(&self, shared: Arc<SharedSettings>) -> Limits {
        let number: u16 = shared.get(KEY).map_or(0, |text| text.parse().expect("the number of a step"));
        let mut limits = self.limits.clone();
        limits.fixed_share_window = number % 2 == 1;
        limits.sys_interval = Duration::from_secs((number % 3).into());
        limits.session.topic_alias_maximum = number % 4;
        self.applied.send_replace(shared);
        limits
    }

    fn own(&self) -> watch::Receiver<NodeSettings> {
        self.own.subscribe()
    }
}
