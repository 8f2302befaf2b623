//! [`Resolved`], the result of resolving an audience: the terminals that a new push is for.

use cluster_proto::TerminalSet;

#[derive(Debug, Default)]
pub(crate) struct Resolved {
    pub(crate) terminals: TerminalSet,
    /// See [`cluster_proto::link::PushDelivery::targets_marked`].
    pub(crate) marked: TerminalSet,
    /// Whether the audience is all subscribers of the topic, so that best-effort subscribers receive the push too.
    pub(crate) reaches_best_effort: bool,
    /// The terminals that the audience selects by alias or through `users`.
    pub(crate) personal: TerminalSet,
}

impl Resolved {
    /// Returns an audience of these terminals, none of them marked or named by alias.
    pub(crate) fn of(terminals: TerminalSet) -> Self {
        Self { terminals, ..Self::default() }
    }

    pub(crate) fn len(&self) -> u64 {
        self.terminals.len()
    }
}
