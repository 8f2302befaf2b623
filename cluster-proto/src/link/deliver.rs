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
    /// A push for this edge's live terminals. The targets of an urgent push also include terminals that are
    /// catching up. The edge skips a terminal that cannot take the push in order, and that terminal pulls it
    /// later.
    Push(PushDelivery),
    /// The response to [`super::SessionRequestBody::Pull`].
    Owed(Owed),
    /// Withdraws a push where it has not been written yet. The edge reports an outcome for each terminal, such as
    /// [`crate::Outcome::NotWritten`], [`crate::Outcome::Delivered`], or [`crate::Outcome::Sent`] if no acknowledgement
    /// comes in time. It reports nothing for a terminal that has disconnected, whose push the leader settles itself.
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
    /// Makes these terminals pull. Sent after a resume that reported them as live, if they may lack a push.
    Behind(TerminalSet),
    /// Like [`Self::Push`], with the data for latency metrics and tracing. Needs [`crate::Level::V0_2`].
    Timed(PushDelivery, Timing),
    /// Tells the edge which push a wave belongs to. Precedes a frame with the wave's id, if the push has a
    /// live trace. Needs [`crate::Level::V0_2`].
    Wave {
        /// The wave's id, which that frame uses.
        wave: PushId,
        /// The push that the wave belongs to.
        of: PushId,
    },
    /// The serial numbers of password users that were changed or removed. Sent on this stream so that no later
    /// push overtakes it. Needs [`crate::Level::V0_3`].
    UsersVoided(Vec<u64>),
    /// The new attributes of these terminals, which ACL rules may refer to. Needs [`crate::Level::V0_3`].
    Attributes(Vec<(TerminalNo, Attributes)>),
    /// Repeats a [`super::LeaderControl::Revoke`], so that no later push overtakes it. Needs [`crate::Level::V0_3`].
    Revoke(AppId, Option<TerminalId>, u64),
    /// Repeats a [`super::LeaderControl::Unbind`], so that no later push overtakes it. The edge responds only
    /// to the original. Needs [`crate::Level::V0_3`].
    Close(AppId, TerminalId, Epoch, UnbindReason),
    /// A QoS 0 message. From [`crate::Level::V0_3`] on, the leader sends these here instead of on the transient stream.
    Transient(Order, Transient),
    /// The response to [`super::PublishBody::Relay`], sent after all pushes up to the message's position.
    /// Needs [`crate::Level::V0_3`].
    ///
    /// An error means that the message was relayed but not stored as retained. The exception, from
    /// [`crate::Level::V0_4`], is `Unavailable`: the leader has not relayed the message, and the edge must do
    /// so.
    ///
    /// The leader also uses this frame to accept a terminal's QoS 1 or 2 message that has best-effort subscribers on
    /// the publisher's edge, so that the response follows the delivery.
    Relayed(Order, Published),
    /// A session reply that must be ordered among the pushes, such as a page of retained messages. The request
    /// took effect after the given push and before the next. Needs [`crate::Level::V0_3`].
    Reply(PushId, SessionReply),
    /// An update of [`super::LeaderControl::Logins`], sent here so that no later push overtakes it. Needs
    /// [`crate::Level::V0_3`].
    Logins(Box<(Logins, OptionsByStep)>, Vec<(AppId, String)>),
    /// Like [`Self::Shared`], with an assignment number. If the edge gives the push back, it reports
    /// [`crate::Outcome::Returned`] with that number, even on a later link. Needs [`crate::Level::V0_3`].
    Assigned(SharedDelivery, Assignment),
    /// Like [`Self::WithdrawShared`], for a push that came in [`Self::Assigned`]. Needs [`crate::Level::V0_3`].
    WithdrawAssigned(SharedInFlight, Assignment),
    /// Like one [`Self::Timed`] for each [`DirectPush`]. Needs [`crate::Level::V0_3`].
    Bundle(DirectPushes),
    /// Repeats the response to a bundle, after the deliveries of its
    /// [deferred](super::BundleResults::deferred) messages. Needs [`crate::Level::V0_3`].
    Published(Published),
    /// Asks the edge to give back a share's push that it has not written to the member yet. Unlike after a
    /// withdrawal, a written push is still completed or redelivered. Needs [`crate::Level::V0_3`].
    Reclaim(SharedInFlight, Option<Assignment>),
    /// Like one [`Self::Owed`] for each terminal. Needs [`crate::Level::V0_3`].
    OwedMany(OwedMany),
    /// The response to [`super::SessionRequestBody::Lookup`].
    Lookup(LookupReply),
    /// These terminals may lack pushes that quiet hours held, and must pull their ordinary pushes again from the start.
    /// The leader ignores their other pulls until then. Needs [`crate::Level::V0_3`].
    Rewind(TerminalSet),
    /// Precedes a push that obeys quiet hours and has best-effort subscribers on this edge. Needs
    /// [`crate::Level::V0_3`].
    Mute(Mute),
    /// Like one [`Self::Assigned`] for each push. Needs [`crate::Level::V0_4`].
    AssignedBundle(Bundle<AssignedPush>),
    /// Precedes a push that has best-effort subscribers on this edge, and lists the edge's terminals that are in its
    /// audience but not among its targets. They must get no best-effort copy, because their status would not show that
    /// delivery. Needs [`crate::Level::V0_4`].
    OtherAudience(PushId, TerminalSet),
    /// The metadata of some pushes in the next [`Self::Timed`] or [`Self::OwedMany`], by ascending id. None
    /// of these pushes is recalled. Sent only after the edge has asked for [recalls](super::Lookup::Recalls)
    /// on this link. Needs [`crate::Level::V0_4`].
    Metadata(Vec<(PushId, PushMetadata)>),
    /// Replaces [`Self::Bundle`] once the edge has asked for recalls on this link. Adds the [offset of log
    /// time](crate::rows::TimeRow::ahead_ms), with which the edge can compute [each push's
    /// metadata](PushMetadata::of_bundled). Needs [`crate::Level::V0_4`].
    DescribedBundle(DirectPushes, i64),
}

/// The terminals whose best-effort subscriptions must not receive a push, because they are in their quiet hours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mute {
    /// The push or wave.
    pub push: PushId,
    pub app: AppId,
    /// May include terminals of other apps, which the push does not reach anyway.
    pub terminals: TerminalSet,
    /// Whether `terminals` extends the set of the app's previous `Mute` on this link, instead of replacing
    /// it.
    pub is_addition: bool,
}

/// The number of message bytes that add one to the weight of a `Push`, `Timed` or `Transient` frame.
const LEN_PER_WEIGHT: usize = 32 * 1024;

impl Deliver {
    /// Returns how much the frame counts towards a queue's limit. A bundle counts once for each entry, and `OwedMany`
    /// once for each page. Long messages add weight only in `Push`, `Timed`, `Transient` and `OwedMany`. Every other
    /// frame counts once, even a page of retained messages, because an edge asks for few of those at a time.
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

/// Pushes of one log entry, in the order of their ids. A push has one [`DirectPush`], its *head* in the
/// bundle, for each of its terminals.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DirectPushes {
    pub accepted_at_ms: LeaderMs,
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
    pub push: PushId,
    pub target: TerminalNo,
    /// See [`PushDelivery::targets_marked`].
    pub marked: bool,
    /// Whether best-effort subscriptions receive the push too.
    pub best_effort: bool,
    /// When the push expires.
    pub expires_at_ms: LeaderMs,
    pub urgent: bool,
}

impl DirectPush {
    #[inline]
    pub fn head(&self) -> PushHead<LeaderMs> {
        PushHead::new(self.push, self.expires_at_ms).with_urgency(self.urgent)
    }
}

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
    pub to: SharedInFlight,
    /// The QoS granted to the member's subscription.
    pub granted: Qos,
    /// The expiry, as in [`PushDelivery::expires_at_ms`].
    pub expires_at_ms: LeaderMs,
    /// Whether the push may have been written to a member before. The edge sets DUP as for [`OwedPush::dup`].
    pub dup: bool,
    /// The message, as in [`PushDelivery::message`].
    pub message: Option<Message>,
    pub urgent: bool,
}

impl SharedDelivery {
    /// Creates a delivery without DUP and without the message.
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

    #[inline]
    pub fn head(&self) -> PushHead<LeaderMs> {
        PushHead::new(self.to.push, self.expires_at_ms).with_urgency(self.urgent)
    }
}

/// The head of a message in [`Deliver::AssignedBundle`]. The fields mean the same as those of [`SharedDelivery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedPush {
    pub to: SharedInFlight,
    /// The QoS granted to the member's subscription.
    pub granted: Qos,
    /// When the push expires.
    pub expires_at_ms: LeaderMs,
    /// See [`SharedDelivery::dup`].
    pub dup: bool,
    pub urgent: bool,
    /// The number for [`crate::Outcome::Returned`], in case the edge does not write the push.
    pub assignment: Assignment,
}

impl AssignedPush {
    #[inline]
    pub fn new(delivery: &SharedDelivery, assignment: Assignment) -> Self {
        let SharedDelivery { to, granted, expires_at_ms, dup, urgent, .. } = *delivery;
        Self { to, granted, expires_at_ms, dup, urgent, assignment }
    }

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
    /// The targets that need special handling, called *marked*. In a topic push, these are the terminals
    /// whose subscriptions grant only QoS 0. In an identity push, from [`crate::Level::V0_3`] on, they are
    /// the terminals that are in the audience only because they subscribe, and so need permission for the
    /// topic.
    #[serde(rename = "targets_qos0")]
    pub targets_marked: TerminalSet,
    /// Whether to also deliver the push to the edge's matching best-effort subscriptions, once and without status.
    pub best_effort: bool,
    /// When the push expires. It is a point in time, not a duration, because a frame may wait in a socket for as long
    /// as a process is paused.
    pub expires_at_ms: LeaderMs,
    /// The message. It may be left out, for example if this edge has received it before, or if its payload exceeds
    /// `INLINE_PAYLOAD_LEN_MAX`. The edge fetches a message that it lacks.
    pub message: Option<Message>,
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

    #[inline]
    pub fn head(&self) -> PushHead<LeaderMs> {
        PushHead::new(self.push, self.expires_at_ms).with_urgency(self.urgent)
    }
}

/// A page of the pushes that are owed to a terminal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Owed {
    pub no: TerminalNo,
    /// The binding's epoch. A page for an older binding is ignored.
    pub epoch: Epoch,
    /// The pushes: urgent ones first, and each priority in dispatch order. If a page has an ordinary push, the terminal
    /// has no urgent push left to pull at this point in the stream.
    pub pushes: Vec<OwedPush>,
    /// Whether the terminal is live from this point in the stream, with no gap before the next `Push`. Otherwise the
    /// edge pulls again when it has room.
    pub live: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwedPush {
    /// The id of the push or wave.
    pub push: PushId,
    /// The expiry, as in [`PushDelivery::expires_at_ms`].
    pub expires_at_ms: LeaderMs,
    /// Whether the terminal is marked, as in [`PushDelivery::targets_marked`].
    #[serde(rename = "qos0")]
    pub marked: bool,
    /// Whether the push may have been sent before. The edge then sets DUP, except for QoS 2 in a persistent session.
    pub dup: bool,
    pub urgent: bool,
}

impl OwedPush {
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
