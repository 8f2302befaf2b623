//! The rows of deferred work: what commands have left for later log entries. All need
//! [`Level::V0_4`](crate::Level::V0_4).

use serde::{Deserialize, Serialize};

use crate::{AppId, Incarnation, NodeId, PushId, SessionId, TerminalNo, TerminalSet, sign_in::HandedPushes};

/// The state that all queues of deferred work share. The row exists while there is any work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeferredRow {
    /// The number of items in all queues.
    pub items: u64,
    /// The queue that had the last turn.
    pub last_turn: Option<QueueId>,
    /// Whether [`Work::IndexByApp`] is unfinished.
    pub is_indexing: bool,
}

/// Names a queue of deferred work. The queues take turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum QueueId {
    /// Work that belongs to no app.
    Cluster,
    /// The ended sessions and deleted terminals of an app.
    Endings(AppId),
    /// The changes of user in an app.
    SignOuts(AppId),
    /// The changes of an app's opt-out lists.
    OptOuts(AppId),
    /// The work that receipts have left for an app's pushes.
    Pushes(AppId),
    /// The owed rows of an app's broad pushes. No other work waits for them.
    OwedRows(AppId),
    /// The sessions of an app whose edges are dead.
    LostSessions(AppId),
    /// [`Work::IndexTimers`]. No other work waits for it.
    Timers,
    /// [`Work::HoldFallbacks`]. Fallback deadlines and posts wait for it.
    Fallbacks,
    /// [`Work::IndexAddresses`]. Audiences that select by address are refused until it is done.
    Addresses,
    /// The changes of an app's user records.
    Users(AppId),
}

/// A queue of deferred work. The row exists while the queue has an item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRow {
    /// The queue.
    pub id: QueueId,
    /// The ordinal of the first item.
    pub first: u64,
    /// The ordinal after the last item.
    pub end: u64,
    /// How many items, from the first on, were begun together.
    pub begun: u32,
    /// The key at which those items continue; empty at their start.
    pub cursor: Vec<u8>,
}

/// One item of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkRow {
    /// The [`super::Head::commands`] of the command that left the work.
    pub command: u64,
    /// The remaining work.
    pub work: Work,
}

/// Work whose cost depends on the stored data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Indexes the owed rows of blocks by app, for the pushes from before level 9.
    IndexByApp,
    /// Divides the sessions that a dead edge held among the queues of their apps.
    EndEdge(DeadEdge),
    /// Removes the subscriptions and exchanges of a session that has ended.
    RemoveSession(TerminalNo, SessionId),
    /// Settles the pushes that were cut off from terminals.
    Settle(CutOff),
    /// Updates the index of opted-out terminals after a list has changed.
    IndexOptOuts {
        /// The list's category, or `None` for the general list.
        category: Option<String>,
        /// The terminals that the changed names match.
        terminals: TerminalSet,
    },
    /// Takes a push back from the other devices of these terminals' users, because their receipts are enough.
    SettleOtherDevices(PushId, TerminalSet),
    /// Gives each of the few terminals that are still owed a broad push in this block a row of its own.
    MakeSparse(PushId, u16),
    /// Deletes the owed rows of terminals in one block for which a broad push is no longer pending.
    DeleteOwedRows {
        /// The push, which may be purged by then.
        push: PushId,
        /// Whether the push is urgent.
        urgent: bool,
        /// The terminals, by the id in the keys of their rows: that of the push or of a wave.
        rows: Vec<(PushId, TerminalSet)>,
    },
    /// Detaches or ends the sessions of these terminals, if the dead edge still holds them.
    EndLostSessions(DeadEdge, TerminalSet),
    /// Indexes the expiries, releases, delayed wills and deadlines from before level 9 by app.
    IndexTimers,
    /// Holds the unfinished fallbacks of the pushes up to this one, because their receipts may be lost.
    HoldFallbacks(PushId),
    /// Returns the deadlines of a push whose fallback was held to their queue.
    RequeueDeadlines(AppId, PushId),
    /// Indexes the wake addresses from before level 9 by their kind.
    IndexAddresses,
    /// Gives these terminals the current records of their users.
    ApplyRecords(TerminalSet),
}

/// An edge that was declared dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadEdge {
    /// The edge.
    pub edge: NodeId,
    /// The edge's last dead incarnation.
    pub upto: Incarnation,
    /// When the edge was declared dead, in log time. Session expiry and will delays count from then.
    pub at_ms: u64,
}

/// Takes pending pushes from terminals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutOff {
    /// The terminals or shares, all of one app.
    pub terminals: TerminalSet,
    /// The subset of `terminals` whose connection, or a member's, was still open.
    pub open: TerminalSet,
    /// The pushes in flight. Every released push counts as sent for an open connection that this does not describe.
    pub handed: Option<Box<HandedPushes>>,
    /// The last push id that was assigned before the cut-off. Later pushes stay.
    pub upto: PushId,
    /// Decides which pushes are taken, and their final state.
    pub cause: Cause,
}

/// Why pushes are cut off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The session has ended, or the share has lost its last member. Takes the topic pushes.
    SessionEnded,
    /// The terminal was deleted. Takes all pushes.
    Deleted,
    /// The user has left.
    SignedOut {
        /// Whether all pushes are taken, or only those that name the terminal by an alias.
        everything: bool,
    },
}

/// Counts the unsettled [cut-offs](CutOff) of one terminal. The row exists while there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutOffCount {
    /// The number of cut-offs of any cause.
    pub all: u32,
    /// The ordinals of the cut-offs in [`QueueId::SignOuts`], in ascending order.
    pub sign_outs: Vec<u64>,
    /// The ordinals of the cut-offs in [`QueueId::Endings`] that have the terminal in [`CutOff::open`]. Each comes with
    /// its app, because a temporary number can pass to another app.
    pub open_endings: Vec<(AppId, u64)>,
}
