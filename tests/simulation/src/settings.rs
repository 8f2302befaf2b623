//! Changes the cluster's settings, and plays the node that applies them to a simulated edge.

use std::{sync::Arc, time::Duration};

use cluster_proto::settings::{NodeSettings, SharedChange, SharedSettings};
use edge::{Configuration, Limits};
use raft_store::CommandBody;
use tokio::sync::watch;

const KEY: &str = "step";

/// Returns the command of the step with this number. One in five removes the cluster's only setting.
pub(crate) fn command(number: usize) -> CommandBody {
    let value = (!number.is_multiple_of(5)).then(|| number.to_string());
    CommandBody::ChangeShared(Box::new(SharedChange {
        set: [(KEY.to_owned(), value)].into(),
        ..Default::default()
    }))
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
