//! Defines what the edge's side of the link asks its driver to do.

use cluster_proto::link::{
    EdgeControl, LeaderControl, Publish, Receipts, RefuseReason, SessionReplyBody, SessionRequest, Welcome,
};

/// What the shell has to do, in order.
#[derive(Clone, Debug, PartialEq)]
pub enum EdgeOutput {
    /// Connect there; then call `handle_connected` or `handle_disconnected`.
    Dial {
        /// `host:port`.
        address: String,
    },
    /// Drop the link or the attempt. No `handle_disconnected` for it is expected.
    Hangup,
    /// Write to the control stream.
    Control(EdgeControl),
    /// Write to the session stream.
    Session(SessionRequest),
    /// Write to the publish stream.
    Publish(Publish),
    /// Write to the receipts stream.
    Receipts(Receipts),
    /// A leader answered: gather bindings, filters and what is in flight, and call `resume`.
    Welcomed(Welcome),
    /// Deliveries may flow; terminals that are catching up pull.
    Live,
    /// The leader is lost: frames of its link still queued must be dropped, and what they held will come
    /// again.
    Lost,
    /// Declared dead while cut off: close every terminal and call `start_new_life`.
    StartNewLife {
        /// For the log.
        reason: String,
    },
    /// A control node will not have this edge; it tries on.
    Refused {
        /// For the log.
        reason: String,
    },
    /// For the shell: keys, revocations, unbinds, transient forwarding, peers.
    Leader(LeaderControl),
    /// Receipts and steps are committed, up to this sequence.
    Recorded {
        /// As given by `step`.
        seq: u64,
    },
    /// A publish was answered.
    PublishAnswered {
        /// As given by `publish`.
        seq: u64,
        /// `None`: committed before the leader changed; whether anybody subscribes is not known any more.
        result: Option<Result<cluster_proto::link::PublishOutcome, RefuseReason>>,
    },
    /// A session request was answered.
    SessionAnswered {
        /// As given by `request`.
        request: u64,
        /// The answer.
        answer: SessionAnswer,
    },
}

/// How a session request was answered.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionAnswer {
    /// By the leader.
    Reply(SessionReplyBody),
    /// A subscription change that was committed before the leader changed; its reply is lost.
    Covered,
}
