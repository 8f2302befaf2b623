//! The rows of erasures that are not finished yet. Needs [`crate::Level::V0_4`].

use serde::{Deserialize, Serialize};

use crate::PushId;

/// An app's sweeps begin at most this often, and a node rewrites its files at most this often. Apply depends on this.
pub const ERASURE_INTERVAL_MS: u64 = 6 * 3_600_000;

/// The newest data that an erasure covers. What is stored later under the same name belongs to a new user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasedRow {
    /// The last push id.
    pub push: PushId,
    /// The id of the app's last event.
    pub event: u64,
    /// The count of commands, which numbers audit records.
    pub command: u64,
}

/// The progress of the sweep that removes erased users from an app's pushes, events and audit records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweepRow {
    /// When the next step is due, in log time. `None` if no erasure is unfinished.
    pub due_ms: Option<u64>,
    /// When the last sweep began, in log time.
    pub began_ms: u64,
    /// The data that the running sweep covers, and where it continues.
    pub running: Option<(ErasedRow, SweepPlace)>,
    /// Whether a user was erased after the running sweep had begun.
    pub has_more: bool,
}

/// The next thing that a sweep examines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SweepPlace {
    /// The push with this id.
    Pushes(PushId),
    /// The event with this id.
    Events(u64),
    /// The record with this ordinal on the app's routine shelf.
    AppAudit(u64),
    /// The same on the cluster's routine shelf.
    ClusterAudit(u64),
    /// The [`ErasedRow`] with this key.
    Names(Vec<u8>),
}
