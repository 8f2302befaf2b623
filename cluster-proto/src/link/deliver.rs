//! The frames of the link's deliver stream, which carries pushes from the leader to an edge in dispatch order.

use serde::{Deserialize, Serialize};

use super::{
    LookupReply, Order, OwedMany, Published, PushMetadata, SessionReply, SharedInFlight, Transient,
    UnbindReason,
};
use crate::{
    AppId, Assignment, Epoch, LeaderMs, Message, PushHead, PushId, Qos, TerminalId, TerminalNo, TerminalSet,
    bundle::Bundle,
    encoded::EncodedMessage,
    login::{Logins, OptionsByStep},
    rows::Attributes,
    trace::TraceContext,
};

/// A frame from the leader to an edge on the deliver stream. The order of these frames is the dispatch order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Deliver {
    /// A push for this edge's live terminals; an urgent push names all of its audience that is bound here. The edge
    /// skips a terminal that cannot take the push in order, and that terminal pulls it later.
    Push(PushDelivery),
    /// The response to [`super::SessionRequestBody::Pull`].
    Owed(Owed),
    /// Withdraws a push where it has not been written yet. The edge reports an outcome for each terminal:
    /// [`crate::Outcome::NotWritten`], [`crate::Outcome::Delivered`], or [`crate::Outcome::Sent`] if no acknowledgement
    /// will come. There is no response for a terminal that has left, which the leader settles itself.
    Withdraw {
        /// The push to withdraw.
        push: PushId,
        /// The terminals to report on.
        targets: TerminalSet,
    },
    /// A push for the chosen member of a share. If the member has left, is not live or has a full queue, the edge
    /// reports [`crate::Outcome::NotWritten`] for the share, and the leader tries another member.
    Shared(SharedDelivery),
    /// Like [`Self::Withdraw`], for a push that a member holds for its share.
    WithdrawShared(SharedInFlight),
    /// Sent after a resume: these terminals were reported live, but missed more than the leader resends, so they must
    /// pull.
    Behind(TerminalSet),
    /// Like [`Self::Push`], with the data for latency metrics and tracing. Needs [`crate::Level::V0_2`].
    Timed(PushDelivery, Timing),
    /// Maps a wave to its push. Precedes a frame that names a wave of a push with a live trace. Needs
    /// [`crate::Level::V0_2`].
    Wave {
        /// The wave's id, which that frame uses.
        wave: PushId,
        /// The push that the wave belongs to.
        of: PushId,
    },
    /// The users with these serials were changed or removed. Sent on this stream so that no later push overtakes it.
    /// Needs [`crate::Level::V0_3`].
    UsersVoided(Vec<u64>),
    /// The new attributes of these terminals, which ACL rules may refer to. Needs [`crate::Level::V0_3`].
    Attributes(Vec<(TerminalNo, Attributes)>),
    /// Repeats a [`super::LeaderControl::Revoke`], so that no later push overtakes it. Needs [`crate::Level::V0_3`].
    Revoke(AppId, Option<TerminalId>, u64),
    /// Repeats a [`super::LeaderControl::Unbind`] for the same reason. The edge responds only to the original. Needs
    /// [`crate::Level::V0_3`].
    Close(AppId, TerminalId, Epoch, UnbindReason),
    /// A QoS 0 message. From [`crate::Level::V0_3`] on, the leader sends these here instead of on the transient stream.
    Transient(Order, Transient),
    /// The response to [`super::PublishBody::Relay`], sent after all pushes up to its position. An error means that the
    /// message was relayed but not retained, except that from [`crate::Level::V0_4`], `Unavailable` means that the
    /// edge must relay it. It is also the response, never an error, to an accepted push that has best-effort subscribers
    /// on its publisher's edge. Needs [`crate::Level::V0_3`].
    Relayed(Order, Published),
    /// A session reply that must be ordered among the pushes: a page of retained messages that was read, or a
    /// subscription change that took effect, after this push and before the next. Needs [`crate::Level::V0_3`].
    Reply(PushId, SessionReply),
    /// An update of [`super::LeaderControl::Logins`], sent here so that no later push overtakes it. Needs
    /// [`crate::Level::V0_3`].
    Logins(Box<(Logins, OptionsByStep)>, Vec<(AppId, String)>),
    /// Like [`Self::Shared`], but the edge returns the push with [`crate::Outcome::Returned`], also on a later link.
    /// Needs [`crate::Level::V0_3`].
    Assigned(SharedDelivery, Assignment),
    /// Like [`Self::WithdrawShared`], for a push that came in [`Self::Assigned`]. Needs [`crate::Level::V0_3`].
    WithdrawAssigned(SharedInFlight, Assignment),
    /// Like one [`Self::Timed`] for each head. Needs [`crate::Level::V0_3`].
    Bundle(DirectPushes),
    /// Repeats the response to a bundle after the deliveries of its [deferred](super::BundleResults::deferred) messages.
    /// Needs [`crate::Level::V0_3`].
    Published(Published),
    /// Asks a member to return a push that is still owed to its share, unless its session has written it. Unlike a
    /// withdrawal, this leaves a written push to be completed or redelivered. Needs [`crate::Level::V0_3`].
    Reclaim(SharedInFlight, Option<Assignment>),
    /// Like one [`Self::Owed`] for each terminal. Needs [`crate::Level::V0_3`].
    OwedMany(OwedMany),
    /// The response to [`super::SessionRequestBody::Lookup`].
    Lookup(LookupReply),
    /// These terminals may have passed over pushes that quiet hours held, and must pull their ordinary pushes from the
    /// start. Until they do, the leader ignores their pulls. Needs [`crate::Level::V0_3`].
    Rewind(TerminalSet),
    /// Precedes a push that obeys quiet hours and has best-effort subscribers on this edge. Needs [`crate::Level::V0_3`].
    Mute(Mute),
    /// Like one [`Self::Assigned`] for each push. Needs [`crate::Level::V0_4`].
    AssignedBundle(Bundle<AssignedPush>),
    /// Precedes a push that has best-effort subscribers on this edge, and names the terminals of its audience that are
    /// not among its targets. They must get no best-effort copy, because their status would deny it. Needs
    /// [`crate::Level::V0_4`].
    OtherAudience(PushId, TerminalSet),
    /// Precedes a [`Self::Timed`] or [`Self::OwedMany`] with the metadata of some of its pushes, by ascending id. None of
    /// them is recalled. Sent only after the edge has asked for [recalls](super::Lookup::Recalls) on this link. Needs
    /// [`crate::Level::V0_4`].
    Metadata(Vec<(PushId, PushMetadata)>),
    /// Replaces [`Self::Bundle`] under the same conditions. With this [offset of log time](crate::rows::TimeRow::ahead_ms),
    /// the heads imply [their metadata](PushMetadata::of_bundled). Needs [`crate::Level::V0_4`].
    DescribedBundle(DirectPushes, i64),
}

/// The terminals whose best-effort subscriptions must not receive a push, because they are in their quiet hours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mute {
    /// The push or wave.
    pub push: PushId,
    /// Its app.
    pub app: AppId,
    /// May include terminals of other apps, which the push does not reach anyway.
    pub terminals: TerminalSet,
    /// Whether those that were muted for the app's previous push on this link are meant too.
    pub is_addition: bool,
}

/// A frame with a single message counts as one more frame for each so many bytes of it.
const LEN_PER_WEIGHT: usize = 32 * 1024;

impl Deliver {
    /// Returns what the frame counts in a queue: a bundle counts like a frame for each head, and a long message like
    /// several frames. A page of retained messages counts once, because an edge asks for few at a time.
    pub fn weight(&self) -> usize {
        match self {
            Self::Bundle(all) | Self::DescribedBundle(all, _) => all.pushes.len(),
            Self::AssignedBundle(all) => all.len(),
            Self::OwedMany(many) => many.weight(),
            Self::Push(delivery) | Self::Timed(delivery, _) => {
                1 + delivery.message.as_ref().map_or(0, |message| message.payload.len()) / LEN_PER_WEIGHT
            }
            Self::Transient(_, transient) => 1 + transient.body.len() / LEN_PER_WEIGHT,
            _ => 1,
        }
    }
}

/// Pushes of one log entry, in the order of their ids. A push has one head for each of its terminals.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DirectPushes {
    /// When the pushes were accepted.
    pub accepted_at_ms: LeaderMs,
    /// The pushes and their messages.
    pub pushes: Bundle<DirectPush>,
}

impl DirectPushes {
    /// Calls `visit` for each push with its heads, its message, and an index of that message for [`Bundle::select`].
    pub fn for_each_push(&self, mut visit: impl FnMut(&[DirectPush], EncodedMessage<'_>, usize)) {
        let heads: Vec<_> = self.pushes.heads().copied().collect();
        let mut messages = self.pushes.iter().enumerate();
        for of_push in heads.chunk_by(|one, other| one.push == other.push) {
            if let Some((index, (_, message))) = messages.nth(of_push.len() - 1) {
                visit(of_push, message, index);
            }
        }
    }

    /// Returns each push with its terminals.
    pub fn targets(&self) -> Vec<(PushId, TerminalSet)> {
        let mut all = Vec::new();
        self.for_each_push(|heads, _, _| {
            all.push((heads[0].push, heads.iter().map(|it| it.target).collect()))
        });
        all
    }
}

/// A push for one terminal. The fields mean the same as those of [`PushDelivery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectPush {
    /// The push's id.
    pub push: PushId,
    /// The terminal.
    pub target: TerminalNo,
    /// Whether the terminal is marked.
    pub marked: bool,
    /// Whether best-effort subscriptions receive the push too.
    pub best_effort: bool,
    /// The time from which the push must not be handed out.
    pub expires_at_ms: LeaderMs,
    /// Whether the push overtakes ordinary pushes.
    pub urgent: bool,
}

impl DirectPush {
    /// Returns the push's head.
    #[inline]
    pub fn head(&self) -> PushHead<LeaderMs> {
        PushHead::new(self.push, self.expires_at_ms).with_urgency(self.urgent)
    }
}

/// The start time and trace context of a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// When the push was accepted or, for a wave, when the wave was dispatched.
    pub accepted_at_ms: LeaderMs,
    /// The span of the dispatch, if the push is traced.
    pub trace: Option<TraceContext>,
}

/// A push for one member of a share.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SharedDelivery {
    /// The push, the share that receipts name, and the member.
    pub to: SharedInFlight,
    /// The QoS granted to the member's subscription.
    pub granted: Qos,
    /// The expiry, as in [`PushDelivery::expires_at_ms`].
    pub expires_at_ms: LeaderMs,
    /// Whether another member held the push before.
    pub dup: bool,
    /// The message, as in [`PushDelivery::message`].
    pub message: Option<Message>,
    /// Whether the push overtakes ordinary pushes.
    pub urgent: bool,
}

impl SharedDelivery {
    /// Creates a delivery for the first member to get the push, without the message.
    #[inline]
    pub fn new(head: PushHead<LeaderMs>, share: TerminalNo, member: TerminalNo, granted: Qos) -> Self {
        Self {
            to: SharedInFlight { push: head.id(), share, member },
            granted,
            expires_at_ms: head.expires_at_ms(),
            dup: false,
            message: None,
            urgent: head.is_urgent(),
        }
    }

    /// Returns the push's head.
    #[inline]
    pub fn head(&self) -> PushHead<LeaderMs> {
        PushHead::new(self.to.push, self.expires_at_ms).with_urgency(self.urgent)
    }
}

/// The head of a message in [`Deliver::AssignedBundle`]. The fields mean the same as those of [`SharedDelivery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedPush {
    /// The push, the share that receipts name, and the member.
    pub to: SharedInFlight,
    /// The QoS granted to the member's subscription.
    pub granted: Qos,
    /// The time from which the push must not be handed out.
    pub expires_at_ms: LeaderMs,
    /// Whether another member held the push before.
    pub dup: bool,
    /// Whether the push overtakes ordinary pushes.
    pub urgent: bool,
    /// The number with which the edge returns the push.
    pub assignment: Assignment,
}

impl AssignedPush {
    /// Takes everything but the message from a delivery.
    #[inline]
    pub fn new(delivery: &SharedDelivery, assignment: Assignment) -> Self {
        let SharedDelivery { to, granted, expires_at_ms, dup, urgent, .. } = *delivery;
        Self { to, granted, expires_at_ms, dup, urgent, assignment }
    }

    /// Returns the push's head.
    #[inline]
    pub fn head(&self) -> PushHead<LeaderMs> {
        PushHead::new(self.to.push, self.expires_at_ms).with_urgency(self.urgent)
    }
}

/// A push, with the part of its audience that is on this edge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PushDelivery {
    /// The id of the push or wave.
    pub push: PushId,
    /// This edge's terminals in the audience; [`Deliver::Push`] says which are included.
    pub targets: TerminalSet,
    /// The marked terminals among the targets. In a topic push, a mark means that the terminal's subscriptions grant
    /// only QoS 0. In an identity push, from [`crate::Level::V0_3`] on, it means that the terminal is in the audience
    /// only because it subscribes, so it needs permission for the topic.
    #[serde(rename = "targets_qos0")]
    pub targets_marked: TerminalSet,
    /// Whether to also deliver the push to the edge's matching best-effort subscriptions, once and without status.
    pub best_effort: bool,
    /// The time from which the push must not be handed out. It is a point in time, not a duration, because a frame may
    /// wait in a socket for as long as a process is paused.
    pub expires_at_ms: LeaderMs,
    /// The message, unless this edge has received it before or it is large. The edge fetches a message that it lacks.
    pub message: Option<Message>,
    /// Whether the push overtakes ordinary pushes.
    pub urgent: bool,
}

impl PushDelivery {
    /// Creates a delivery to `targets` only, without marks and without the message.
    #[inline]
    pub fn new(head: PushHead<LeaderMs>, targets: TerminalSet) -> Self {
        Self {
            push: head.id(),
            targets,
            targets_marked: TerminalSet::new(),
            best_effort: false,
            expires_at_ms: head.expires_at_ms(),
            message: None,
            urgent: head.is_urgent(),
        }
    }

    /// Returns the push's head.
    #[inline]
    pub fn head(&self) -> PushHead<LeaderMs> {
        PushHead::new(self.push, self.expires_at_ms).with_urgency(self.urgent)
    }
}

/// A page of the pushes that are owed to a terminal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Owed {
    /// The terminal's number.
    pub no: TerminalNo,
    /// The binding's epoch. A page for an older binding is ignored.
    pub epoch: Epoch,
    /// The pushes: urgent ones first, and each priority in dispatch order. So once a page has an ordinary push, all
    /// urgent pushes up to this point have been sent.
    pub pushes: Vec<OwedPush>,
    /// Whether the terminal is live from this point in the stream, with no gap before the next `Push`. Otherwise the
    /// edge pulls again when it has room.
    pub live: bool,
}

/// One push owed to a terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwedPush {
    /// The id of the push or wave.
    pub push: PushId,
    /// The expiry, as in [`PushDelivery::expires_at_ms`].
    pub expires_at_ms: LeaderMs,
    /// Whether the terminal is marked, as in [`PushDelivery::targets_marked`].
    #[serde(rename = "qos0")]
    pub marked: bool,
    /// Whether the push may have been sent before, so that DUP must be set.
    pub dup: bool,
    /// Whether the push overtakes ordinary pushes.
    pub urgent: bool,
}

impl OwedPush {
    /// Creates an entry that is not marked and has not been sent before.
    #[inline]
    pub fn new(head: PushHead<LeaderMs>) -> Self {
        Self {
            push: head.id(),
            expires_at_ms: head.expires_at_ms(),
            marked: false,
            dup: false,
            urgent: head.is_urgent(),
        }
    }

    /// Returns the push's head.
    #[inline]
    pub fn head(&self) -> PushHead<LeaderMs> {
        PushHead::new(self.push, self.expires_at_ms).with_urgency(self.urgent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_frame_of_a_push_gives_back_the_head_it_was_made_of() {
        for urgent in [false, true] {
            let head = PushHead::new(PushId(7), LeaderMs(9_000)).with_urgency(urgent);
            let (share, member) = (TerminalNo(1), TerminalNo(2));
            assert_eq!(PushDelivery::new(head, TerminalSet::one(member)).head(), head);
            assert_eq!(SharedDelivery::new(head, share, member, Qos::AtLeastOnce).head(), head);
            assert_eq!(OwedPush::new(head).head(), head);
        }
    }
}
