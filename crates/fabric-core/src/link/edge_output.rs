//! Defines what the edge's side of the link asks its driver to do.

use cluster_proto::link::{
    EdgeControl, LeaderControl, Publish, Receipts, RefuseReason, SessionReplyBody, SessionRequest, Welcome,
};

/// An action for the link's driver. The driver must perform the actions in order.
#[derive(Clone, Debug, PartialEq)]
pub enum EdgeOutput {
    /// Connect to a control node, then call `handle_connected` or `handle_disconnected`.
    Dial {
        /// The node's link address, as `host:port`.
        address: String,
    },
    /// Close the link or abort the connection attempt, without calling `handle_disconnected`.
    Hangup,
    /// Write to the control stream.
    Control(EdgeControl),
    /// Write to the session stream.
    Session(SessionRequest),
    /// Write to the publish stream.
    Publish(Publish),
    /// Write to the receipts stream.
    Receipts(Receipts),
    /// A leader sent `Welcome`. Collect the bindings, filters and pushes in flight, and call `resume`.
    Welcomed(Welcome),
    /// The link is live. Deliveries may proceed, and terminals that are catching up must pull.
    Live,
    /// The link is lost. The edge must write no pushes until the next `Live`.
    Lost,
    /// The incarnation has ended. Close every terminal's connection, then call `start_incarnation`.
    StartIncarnation {
        /// The reason, for logging.
        reason: String,
    },
    /// A control node refused this edge. The link retries after a pause.
    Refused {
        /// The reason, for logging.
        reason: String,
    },
    /// A control frame for the driver to handle, such as keys, revocations, unbinds or the list of peers.
    Leader(LeaderControl),
    /// The receipts and QoS 2 steps up to a sequence number are committed.
    Recorded {
        /// The last committed sequence number, to compare with the result of `step` or `await_receipts`.
        seq: u64,
    },
    /// The leader responded to a publish.
    PublishAnswered {
        /// The sequence number that `publish` returned.
        seq: u64,
        /// The result, or `None` if the publish was committed on an earlier link and its response was lost.
        result: Option<Result<cluster_proto::link::PublishOutcome, RefuseReason>>,
    },
    /// The leader responded to a session request.
    SessionAnswered {
        /// The number that `request` returned, or 0 for `Registered`, which the leader sends unasked.
        request: u64,
        /// The response.
        answer: SessionAnswer,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum SessionAnswer {
    Reply(SessionReplyBody),
    /// The subscription change was committed on an earlier link, and its reply was lost.
    AlreadyCommitted,
}
