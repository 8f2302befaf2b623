//! Identifies the app that a call is charged to, so that one app cannot use up the memory that all callers share.

use std::sync::Arc;

/// Whose share of a node's memory a call uses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Account {
    /// Tokens that are limited to the app with this number.
    App(u32),
    /// Tokens that name their app without its number.
    Named(Arc<str>),
    /// Other tokens, operators and control nodes.
    Cluster,
    /// Callers that this node cannot verify.
    Unknown,
}

impl Account {
    /// The account of a token that is limited to this app.
    pub(crate) fn of(app: Option<&str>, app_id: Option<u32>) -> Self {
        app.map_or(Self::Cluster, |name| app_id.map_or_else(|| Self::Named(name.into()), Self::App))
    }
}
