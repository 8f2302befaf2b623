//! The terminals that a new push is for.

use cluster_proto::TerminalSet;

/// A resolved audience.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    /// Everyone.
    pub(crate) any: TerminalSet,
    /// Those whose matching subscriptions all granted QoS 0.
    pub(crate) qos0: TerminalSet,
    /// It is all subscribers of the topic, as the expression `topic` says.
    pub(crate) shown: bool,
    /// Those who are named by their alias.
    pub(crate) personal: TerminalSet,
}

impl Resolved {
    /// Of an identity push.
    pub(crate) fn of(any: TerminalSet) -> Self {
        Self { any, ..Self::default() }
    }

    pub(crate) fn len(&self) -> u64 {
        self.any.len()
    }
}
