//! [`Resolved`], the result of resolving an audience: the terminals that a new push is for.

use cluster_proto::TerminalSet;

/// A resolved audience.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    /// Everyone.
    pub(crate) any: TerminalSet,
    /// See [`cluster_proto::link::PushDelivery::targets_marked`].
    pub(crate) marked: TerminalSet,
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
