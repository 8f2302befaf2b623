//! Hints, which notify the leader of what apply has done.
//!
//! The tables are authoritative, so losing the hint for a stored push only costs a rescan (I7). Push ids are
//! consecutive, so a gap in the ids that the hints carry shows what to read from the tables. A rescan
//! cannot find messages that are not stored, so the queue reserves extra room for their hints.

use std::sync::Arc;

use cluster_proto::{
    AppId, LeaderMs, Message, PushHead, PushId, TerminalId, TerminalNo, TerminalSet,
    encoded::EncodedMessage,
    link::{DirectPush, DirectPushes},
};
use tokio::sync::mpsc;

/// Once this many hints are queued, further ones are dropped and counted, except those for unstored messages.
const EFFECTS_MAX: usize = 16 * 1024;
/// Extra room in the queue, only for the hints of unstored messages. Four edges' full publish lanes fit into it.
const UNSTORED_BEYOND_MAX: usize = 256 * 1024;
/// The maximum number of terminals of one push in [`Effect::Direct`].
pub const DIRECT_TARGETS_MAX: usize = 8;

/// Creates the queue from apply to the leader.
pub fn channel() -> (mpsc::Sender<Effect>, mpsc::Receiver<Effect>) {
    mpsc::channel(EFFECTS_MAX + UNSTORED_BEYOND_MAX)
}

/// Queues a hint without blocking, and returns whether there was room for it.
pub fn try_send(queue: &mpsc::Sender<Effect>, effect: Effect) -> bool {
    let is_unstored = match &effect {
        Effect::Relayed(_) => true,
        Effect::Accepted(push) => push.is_best_effort_only(),
        _ => false,
    };
    (is_unstored || queue.capacity() > UNSTORED_BEYOND_MAX) && queue.try_send(effect).is_ok()
}

/// A hint: something that apply did, and that the leader may need to act on.
#[derive(Clone, Debug)]
pub enum Effect {
    Accepted(Arc<AcceptedPush>),
    /// Like one [`Self::Accepted`] for each of these pushes, which have consecutive ids and QoS 1 or 2, and neither a
    /// collapse key nor a release plan.
    ///
    /// A push has one `DirectPush` for each pending terminal, in ascending order and at most
    /// [`DIRECT_TARGETS_MAX`]. If best-effort subscribers also receive the push, its audience is a single
    /// terminal, so it has exactly one `DirectPush`. A hint may hold more than fits into one frame.
    Direct(DirectPushes),
    /// A QoS 0 message was ordered among the pushes. It is not stored as a push, so a rescan cannot find it.
    Relayed(Box<RelayedMessage>),
    /// An unsettled push was recalled. The leader must ask the edges that have it in flight for its outcome.
    Cancelled(PushId),
    Revoked {
        app: AppId,
        /// The terminal, or `None` for all terminals of the app.
        terminal: Option<TerminalId>,
        /// Credentials issued up to this time, in seconds since the epoch, are revoked.
        issued_until: u64,
    },
    /// The signing keys or the revoked API tokens changed.
    KeysChanged,
    /// Apps or their settings changed.
    AppsChanged,
    /// The login configuration changed, or existing users, who may be connected, were changed or removed.
    LoginsChanged,
    /// The alias or the tags of these terminals changed.
    AttributesChanged(Vec<TerminalNo>),
    /// A sign-out or sign-in revoked the credentials of these terminals, and their connections must be closed.
    SignedOut(Vec<(AppId, TerminalId)>),
    /// These terminals have opted out of some or all pushes, which their connections may have queued.
    OptedOut(AppId, TerminalSet),
    /// New terminals were registered, which may be connected already.
    Registered(AppId, Vec<NewlyRegistered>),
    /// Cluster-wide state changed, such as the level, the settings, the state of ACME or the pauses after a restore.
    AgreementChanged,
    /// Terminals were deleted, and their connections must be closed.
    Deleted {
        app: AppId,
        /// Their former numbers and their ids.
        terminals: Vec<(TerminalNo, TerminalId)>,
        /// Their credentials issued up to this time, in seconds since the epoch, are revoked.
        issued_until: u64,
    },
}

/// A terminal that has just got its permanent number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewlyRegistered {
    pub id: TerminalId,
    pub no: TerminalNo,
    /// The terminal's temporary number, if it had a session. The registration has ended that session.
    pub former: Option<TerminalNo>,
}

/// A QoS 0 message that went through the log.
#[derive(Clone, Debug, PartialEq)]
pub struct RelayedMessage {
    /// The push id that marks its position among the pushes.
    pub position: PushId,
    /// The terminal that published it.
    pub publisher: TerminalId,
    pub message: Message,
    /// When it expires, in log time, or `None` if it never does.
    pub expires_at_ms: Option<u64>,
}

/// An accepted push or a released wave, in the form that the dispatcher needs.
#[derive(Clone, Debug, PartialEq)]
pub struct AcceptedPush {
    /// The id, expiry and priority. For a wave, the id is the wave's.
    pub head: PushHead<LeaderMs>,
    /// The id of the push. For a wave, this is the push that the wave belongs to.
    pub of: PushId,
    /// When the push was accepted. `None` for a wave, whose planned delay must not count as latency.
    pub accepted_at_ms: Option<LeaderMs>,
    pub message: Arc<Message>,
    /// The terminals to dispatch to. They were pending when this value was built.
    pub pending: TerminalSet,
    /// `pending` is known to be the whole audience: no terminal is in another wave or has a final state already.
    pub is_whole_audience: bool,
    /// Whether best-effort subscriptions (QoS 0 in a non-persistent session) receive this push or wave too. Only a push
    /// for all subscribers of its topic reaches them.
    pub reaches_best_effort: bool,
    /// The marked terminals of the audience: see [`cluster_proto::link::PushDelivery::targets_marked`].
    pub marked: TerminalSet,
    /// Older pushes with the same collapse key may need to be replaced.
    pub collapses: bool,
    /// For a will, the terminal that left it. The tables do not store this field, so it is `None` in a push that was
    /// read from them.
    pub will_of: Option<TerminalId>,
}

impl AcceptedPush {
    /// Converts one push of [`Effect::Direct`], as [`DirectPushes::for_each_push`] passes it.
    pub fn direct(accepted_at_ms: LeaderMs, heads: &[DirectPush], message: EncodedMessage<'_>) -> Self {
        let push = &heads[0];
        Self {
            head: push.head(),
            of: push.push,
            accepted_at_ms: Some(accepted_at_ms),
            message: Arc::new(message.decode()),
            pending: heads.iter().map(|head| head.target).collect(),
            is_whole_audience: push.best_effort,
            reaches_best_effort: push.best_effort,
            marked: heads.iter().filter(|head| head.marked).map(|head| head.target).collect(),
            collapses: false,
            will_of: None,
        }
    }

    /// Returns whether the push is only for best-effort subscribers (QoS 0 in a non-persistent session). A rescan may
    /// miss such a push, because it is pending for nobody.
    pub fn is_best_effort_only(&self) -> bool {
        self.reaches_best_effort && self.pending.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{MessageProperties, PushKind, Qos};

    use super::*;

    #[test]
    fn a_full_queue_takes_only_messages_that_no_rescan_finds() {
        let (queue, _receiver) = channel();
        assert_eq!((0..).take_while(|_| try_send(&queue, Effect::AppsChanged)).count(), EFFECTS_MAX);
        let message = Message {
            app: AppId(1),
            kind: PushKind::Topic,
            topic: "door".to_owned(),
            qos: Qos::AtMostOnce,
            payload: "closed".into(),
            properties: MessageProperties::default(),
            retain: true,
            tells_expiry: false,
            publisher: None,
        };
        let push = |pending| {
            Effect::Accepted(Arc::new(AcceptedPush {
                head: PushHead::new(PushId(1), LeaderMs(0)),
                of: PushId(1),
                accepted_at_ms: None,
                message: Arc::new(message.clone()),
                pending,
                is_whole_audience: true,
                reaches_best_effort: true,
                marked: TerminalSet::new(),
                collapses: false,
                will_of: None,
            }))
        };
        assert!(!try_send(&queue, push([TerminalNo(1)].into_iter().collect())));
        assert!(try_send(&queue, push(TerminalSet::new())));
        let publisher = TerminalId::new("door").expect("an id");
        let relayed = RelayedMessage { position: PushId(1), publisher, message, expires_at_ms: None };
        assert!(try_send(&queue, Effect::Relayed(Box::new(relayed))));
    }
}
