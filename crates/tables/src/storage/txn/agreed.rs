//! The replicated state that every transaction carries in memory.

use cluster_proto::{
    Level, Partition, PushId,
    raft_rpc::ClusterId,
    rows::{DeferredRow, TimeRow},
    settings::ClusterSettings,
};

/// Replicated cluster-wide state that is kept in memory, as of the last applied entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Agreed {
    /// Set when the tables are opened. No command changes it.
    pub(crate) partition: Partition,
    pub(crate) level: Level,
    pub(crate) settings: ClusterSettings,
    pub(crate) time: TimeRow,
    pub(crate) id: Option<ClusterId>,
    /// Set only in a successor (a restored or recovered cluster): the id of the original cluster. A rehearsal gets a
    /// new id here instead, so that the original cluster treats it as unrelated.
    pub(crate) origin: Option<ClusterId>,
    /// A copy of [`cluster_proto::event::Choices::changes`].
    pub(crate) choices_changed: u64,
    /// Whether any push has ever had labels. Until then, lookups of labels can be skipped.
    pub(crate) has_labels: bool,
    /// Whether any push or opt-out has ever had a category. Until then, lookups of categories can be skipped.
    pub(crate) has_categories: bool,
    /// Whether any app has ever used wakes or inboxes. Until then, lookups of their rows can be skipped.
    pub(crate) has_wakes: bool,
    /// Whether any push has ever had a fallback. Until then, lookups of fallbacks can be skipped.
    pub(crate) has_fallbacks: bool,
    /// Whether any push has ever had the option `enough`. Until then, lookups of its rows can be skipped.
    pub(crate) has_enough: bool,
    /// Whether any user has ever had a record. Until then, lookups of records can be skipped.
    pub(crate) has_records: bool,
    /// Whether any app has ever had rules for sending. Until then, lookups of rules can be skipped.
    pub(crate) has_rules: bool,
    /// The number of apps with an unfinished erasure.
    pub(crate) erasing_apps: u32,
    /// Whether any app, user or terminal has ever had quiet hours.
    pub(crate) has_quiet_hours: bool,
    /// An upper bound on the ids of the pushes that are logged as possibly written without being acknowledged.
    /// Later pushes need no lookup of those records (see `push::sets::written`).
    pub(crate) written_upto: PushId,
    /// Whether fallback deadlines restart at the next entry with commands. Only such entries advance log time.
    pub(crate) must_restart_deadlines: bool,
    /// A copy of the row that all queues of deferred work share.
    pub(crate) deferred: DeferredRow,
    /// See [`crate::TablesOptions::step_rows`]. No command changes it.
    pub(crate) step_rows: u32,
}
