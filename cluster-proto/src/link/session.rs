//! The frames of the link's session stream: an edge's requests about terminals and their sessions, and the leader's
//! replies.

use serde::{Deserialize, Serialize};

use super::{CopyPlace, FilterDelta, InboxReply, InboxRequest, Lookup, PageRequest, Unacknowledged};
use crate::{
    AppId, Epoch, Feature, LeaderMs, Level, Message, PushId, Qos, SessionId, TerminalId, TerminalNo, Will,
    limits::{RETAINED_LEFT_LEN_MAX, SUBSCRIPTIONS_PER_PART_MAX},
    login::{LoginAnswer, LoginAsk, OwnRules, WillRight},
};

/// A request from an edge, usually about one terminal's session. Replies may arrive in any order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SessionRequest {
    /// A number that the edge chooses, and that the reply echoes.
    pub request: u64,
    pub body: SessionRequestBody,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SessionRequestBody {
    /// Binds a terminal that sent CONNECT to this edge.
    Bind(Bind),
    /// Reports that a connection ended.
    Unbind(Unbind),
    /// Replicates subscriptions before SUBACK. Numbered in [`super::Lane::Session`].
    Subscribe(Subscribe),
    /// Removes replicated subscriptions before UNSUBACK. Numbered in [`super::Lane::Session`].
    Unsubscribe(Unsubscribe),
    /// Requests the next page of the pushes owed to a terminal. The page comes on the deliver stream, usually as
    /// [`super::Deliver::Owed`].
    Pull {
        /// The terminal's number.
        no: TerminalNo,
        /// The binding's epoch.
        epoch: Epoch,
        /// The last pushes that the edge has queued for the terminal. The page starts after them.
        after: After,
        /// The maximum number of pushes to return.
        max: u16,
    },
    /// Requests a page of the retained messages for a subscription.
    Retained(RetainedAsk),
    /// Looks up data for a login, or asks to admit it. Sent only to a leader that has sent a login policy or
    /// [`super::LeaderControl::HasSignOuts`].
    Login(Box<LoginAsk>),
    /// Like [`super::EdgeControl::Filters`], but no later request can overtake it. It gets no reply. Needs
    /// [`crate::Level::V0_3`].
    Filters(FilterDelta),
    /// Like [`Self::Bind`], with a will that is subject to ACL rules. The cluster, not only the link, must have reached
    /// [`crate::Level::V0_3`].
    BindWithRules(Bind, Box<OwnRules>),
    /// Like [`Self::Pull`] for each terminal, but the pages may also come in [`super::Deliver::OwedMany`]. Needs
    /// [`crate::Level::V0_3`].
    Pulls(Vec<PageRequest>),
    /// Forwards an HTTP request to a terminal's inbox. It is not resent on a new link. Needs [`crate::Level::V0_3`].
    Inbox(Box<InboxRequest>),
    /// One of the requests in `Lookup`, such as for metadata or recalls. The response is [`super::Deliver::Lookup`].
    /// Needs [`crate::Level::V0_3`].
    Lookup(Lookup),
    /// Asks for [`SessionReplyBody::FiltersConfirmed`]. It is not resent on a new link. Needs [`crate::Level::V0_4`].
    ConfirmFilters,
}

impl SessionRequestBody {
    pub fn bind(&self) -> Option<&Bind> {
        match self {
            Self::Bind(bind) | Self::BindWithRules(bind, _) => Some(bind),
            _ => None,
        }
    }
}

/// The last pushes queued for a terminal. Urgent pushes overtake ordinary ones, so each priority has its own position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct After {
    /// The last ordinary push.
    pub ordinary: PushId,
    /// The last urgent push.
    pub urgent: PushId,
}

/// A request for a page of retained messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedAsk {
    pub app: AppId,
    /// A valid filter that is not shared.
    pub filter: String,
    /// Omits the messages of pushes accepted after the command with this number: the subscription gets those pushes.
    /// The number comes from [`SessionReplyBody::Changed`], or is `u64::MAX` for all messages stored so far.
    pub upto: u64,
    /// The page starts after this topic; `None` for the first page.
    pub after: Option<String>,
}

/// A subscription's position in its retained messages: those after it have not been written yet. An entry made by
/// `exceptions` lists topics instead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedRest {
    /// The filter, as it was subscribed.
    pub filter: String,
    /// The last command number to include, as in [`RetainedAsk::upto`].
    pub upto: u64,
    /// The topic to continue after, as in [`RetainedAsk::after`].
    pub after: Option<String>,
}

impl RetainedRest {
    /// Creates an entry that lists exceptions to a subscription's position. It must follow the entry with
    /// that position. Needs level 9.
    ///
    /// Normally, the topics up to the position's `after` have been sent, and the later ones remain. For `topics`, the
    /// opposite holds: a topic up to the position must still be sent, and a later topic must not, because its QoS 2
    /// exchange has begun. If there is no position, all of `topics` must still be sent.
    ///
    /// The entry has the same layout as a position. U+0000, which no filter or topic contains, is appended to
    /// `filter` and separates the topics in `after`. An older edge finds no subscription with such a filter,
    /// and ignores the entry.
    pub fn exceptions(filter: &str, upto: u64, topics: &[&str]) -> Self {
        Self { filter: format!("{filter}\0"), upto, after: Some(topics.join("\0")) }
    }

    /// Returns the filter and the topics of an entry from [`Self::exceptions`].
    pub fn as_exceptions(&self) -> Option<(&str, std::str::Split<'_, char>)> {
        Some((self.filter.strip_suffix('\0')?, self.after.as_deref()?.split('\0')))
    }

    fn size(&self) -> usize {
        16 + self.filter.len() + self.after.as_ref().map_or(0, String::len)
    }
}

/// The retained messages that a session has yet to receive when its connection ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedLeft {
    /// The terminal's number.
    pub no: TerminalNo,
    /// The connection, as in [`Bind::bind_no`].
    pub bind_no: u64,
    /// One position per subscription, then their [exceptions](RetainedRest::exceptions). Bounded by [`Self::fit`].
    pub rest: Vec<RetainedRest>,
}

impl RetainedLeft {
    /// Returns the approximate size in bytes.
    pub fn size(&self) -> usize {
        32 + self.rest.iter().map(RetainedRest::size).sum::<usize>()
    }

    /// Removes the entries that a cluster at `level` cannot store. Returns how many were removed for
    /// exceeding the size limit.
    pub fn fit(&mut self, level: Option<Level>) -> usize {
        if !level.is_some_and(|it| it.has(Feature::RetainedRedelivery)) {
            // Lower levels record only positions.
            self.rest.retain(|rest| rest.as_exceptions().is_none());
            return self.rest.drain(self.rest.len().min(SUBSCRIPTIONS_PER_PART_MAX)..).count();
        }
        let mut len = 0;
        let excess = self.rest.iter().position(|rest| {
            len += rest.size();
            len > RETAINED_LEFT_LEN_MAX
        });
        excess.map_or(0, |at| self.rest.drain(at..).count())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
/// Updates whether a connection's will may be published, after re-authentication.
pub struct WillRenewal {
    /// The terminal's number.
    pub no: TerminalNo,
    /// The connection, as in [`Bind::bind_no`].
    pub bind_no: u64,
    /// The right to publish the will under the new credential.
    pub right: WillRight,
}

impl WillRenewal {
    /// Returns the approximate size in bytes.
    pub fn size(&self) -> usize {
        match &self.right {
            WillRight::ByRules(own_rules) => 64 + own_rules.size(),
            WillRight::Allowed | WillRight::Refused => 32,
        }
    }
}

/// The parts of a CONNECT that the leader needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bind {
    pub app: AppId,
    /// The client id, or the id that the edge assigned.
    pub terminal: TerminalId,
    /// The terminal number from the credential; `None` if the client presented no credential, as with a login step
    /// or an anonymous client.
    pub no: Option<TerminalNo>,
    /// The issue time that revocations are compared with, in seconds since the Unix epoch; 0 if anonymous or a bridge.
    pub credential_issued_at: u64,
    /// Whether to discard any existing session ([MQTT-3.1.2-4]).
    pub clean_start: bool,
    /// The session expiry interval in seconds; 0 ends the session with the connection.
    pub session_expiry_s: u32,
    /// Identifies the connection within the edge's incarnation, and grows with every Bind. A resent Bind has the same
    /// number, so it gets the same Session Present flag as the original. The number also keeps an older Bind of this
    /// edge from taking the session from a newer one.
    #[serde(rename = "connection")]
    pub bind_no: u64,
    /// The leader waits, with a timeout, until the edge's receipts up to this sequence number are applied, so that
    /// acknowledged pushes are not sent again.
    pub after_receipts: u64,
    /// The will, which is stored with the session until it is published or discarded.
    pub will: Option<Will>,
}

/// What happens to the will when a connection ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WillFate {
    /// The will is published after its delay ([MQTT-3.1.2-8]).
    Publish,
    /// The will is discarded, for example after a normal DISCONNECT ([MQTT-3.14.4-3]).
    Discard,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unbind {
    pub app: AppId,
    pub terminal: TerminalId,
    /// The binding's epoch, or the default if the edge never received `Bound`. A newer binding is not affected.
    pub epoch: Epoch,
    /// The connection, as in [`Bind::bind_no`]. Its session is detached only if no newer connection holds it.
    #[serde(rename = "connection")]
    pub bind_no: u64,
    /// The session expiry interval in seconds, which an MQTT 5 DISCONNECT may have changed; 0 ends the session at once.
    pub session_expiry_s: u32,
    pub will: WillFate,
    /// The written QoS 1 deliveries that are neither acknowledged nor withdrawn. Except for a share's pushes, they
    /// resume with the same packet ids. `None` leaves the stored list unchanged.
    pub unacknowledged: Option<Vec<Unacknowledged>>,
}

/// Subscriptions to add to a session. Each replaces an existing one with the same filter ([MQTT-3.8.4-3]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscribe {
    /// The sequence number in [`super::Lane::Session`].
    pub seq: u64,
    pub app: AppId,
    /// The terminal's id. A client without a number gets a temporary one.
    pub terminal: TerminalId,
    /// The binding's epoch.
    pub epoch: Epoch,
    /// The connection, as in [`Bind::bind_no`].
    #[serde(rename = "connection")]
    pub bind_no: u64,
    /// The subscriptions, with valid filters and their granted QoS.
    pub subscriptions: Vec<Subscription>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unsubscribe {
    /// The sequence number in [`super::Lane::Session`].
    pub seq: u64,
    pub app: AppId,
    pub terminal: TerminalId,
    /// The binding's epoch.
    pub epoch: Epoch,
    /// The connection, as in [`Bind::bind_no`].
    #[serde(rename = "connection")]
    pub bind_no: u64,
    /// The filters, exactly as they were subscribed.
    pub filters: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The filter, including `$share/NAME/` for a shared subscription.
    pub filter: String,
    /// The granted QoS, which is at most the requested one.
    pub qos: Qos,
    /// The MQTT 5 options and identifier. MQTT 3.1.1 uses the defaults, except for bridges.
    pub options: SubscriptionOptions,
}

/// MQTT 5 subscription options (section 3.8.3.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionOptions {
    /// No Local: do not send the terminal its own messages.
    pub no_local: bool,
    /// Retain As Published: keep the RETAIN flag of live messages.
    pub retain_as_published: bool,
    /// Retain Handling: send retained messages on every subscribe (0), only for a new subscription (1), or never (2).
    pub retain_handling: u8,
    /// The Subscription Identifier, which is sent with every matching message.
    pub identifier: Option<u32>,
}

/// The leader's reply to a [`SessionRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SessionReply {
    pub request: u64,
    pub body: SessionReplyBody,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SessionReplyBody {
    /// The terminal is bound to this edge.
    Bound(Bound),
    /// The request was refused.
    Refused(RefuseReason),
    /// The unbind is complete.
    Unbound,
    /// The subscription change is committed: fsynced on a quorum.
    Changed {
        /// The terminal's current number. Its first subscription may have given it a temporary one.
        no: TerminalNo,
        /// The session that holds the subscriptions.
        session: SessionId,
        /// The number of the command, counted over the whole log, or a later number if the request was a duplicate. The
        /// change applies to all pushes after this command.
        index: u64,
    },
    /// The reply to [`SessionRequestBody::Retained`].
    Retained {
        /// The messages, ordered by topic: at most [`crate::limits::RETAINED_PAGE_LEN_MAX`] bytes, or a single message.
        messages: Vec<RetainedMessage>,
        /// If set, more messages may exist, and the next page starts after this topic.
        next: Option<String>,
    },
    /// Not a complete reply: additional subscriptions for the next [`Self::Bound`] or `Rebound`. Needs
    /// [`crate::Level::V0_2`].
    Subscriptions(Vec<Subscription>),
    /// The reply to [`SessionRequestBody::Login`].
    Login(Box<LoginAnswer>),
    /// Like [`Self::Bound`], with more of a resumed session's state. Also tells the edge that the will or messages of
    /// an earlier connection may still be on their way to subscribers. Needs [`crate::Level::V0_3`].
    Rebound(Bound, Leftovers),
    /// The reply to [`SessionRequestBody::Inbox`].
    Inbox(Box<InboxReply>),
    /// The terminal of a connection without a number has been registered. This is not the reply to any
    /// request; it uses this stream so that it follows the connection's `Bound`. Needs
    /// [`crate::Level::V0_4`].
    Registered(Box<Registered>),
    /// The leader has applied every [`SessionRequestBody::Filters`] that preceded the request.
    FiltersConfirmed,
}

/// The number of a terminal that was registered while it was connected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registered {
    pub app: AppId,
    pub terminal: TerminalId,
    /// The epoch of the connection's binding.
    pub epoch: Epoch,
    /// The terminal's number.
    pub no: TerminalNo,
    /// Whether the id now requires a credential. If the connection is anonymous, the edge must then close it
    /// instead of giving it the number.
    pub refuses_anonymous: bool,
}

/// The state of a resumed session that [`Bound`] has no fields for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leftovers {
    /// The retained messages that the session has yet to receive.
    pub retained: Vec<RetainedRest>,
    /// The pushes of [`Bound::outbound`] in which the terminal is [marked](super::PushDelivery::targets_marked).
    pub marked: Vec<PushId>,
}

/// A new binding, with the state of its session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bound {
    /// The number under which the terminal is bound, if any. With a number, the edge pulls after sending CONNACK.
    pub no: Option<TerminalNo>,
    /// The binding's epoch, which is higher than those of the terminal's earlier bindings.
    pub epoch: Epoch,
    /// The Session Present flag for CONNACK ([MQTT-3.2.2-2]).
    pub session_present: bool,
    /// The replicated session, if there is one.
    pub session: Option<SessionId>,
    /// The granted session expiry interval in seconds, which is at most the requested one.
    pub session_expiry_s: u32,
    pub subscriptions: Vec<Subscription>,
    /// The unfinished deliveries, in the order in which they must be resent.
    pub outbound: Vec<Outbound>,
    /// The packet ids of accepted QoS 2 PUBLISH packets that await their PUBREL.
    pub inbound: Vec<u16>,
}

/// An unfinished delivery of a resumed session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbound {
    /// The packet id with which the delivery continues.
    pub packet_id: u16,
    /// The push or retained message being delivered.
    pub push: PushId,
    /// The number to put in the receipt: the terminal's, or its share's.
    pub target: TerminalNo,
    pub stage: OutboundStage,
    /// The expiry, as in [`super::PushDelivery::expires_at_ms`]; `None` for no expiry. A `Begun` delivery continues
    /// even after it expires ([MQTT-4.3.3-7]).
    pub expires_at_ms: Option<LeaderMs>,
}

/// How far an unfinished delivery has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboundStage {
    /// QoS 1, and PUBLISH was written. It is resent with DUP.
    Sent,
    /// QoS 2, and PUBLISH may have been written. It is resent with DUP.
    Begun,
    /// QoS 2, and PUBREC arrived or the PUBLISH must not be resent, as after a recall. PUBREL is sent.
    Received,
    /// Like [`Self::Begun`], for one copy of a push (see [`super::Step::BeginCopy`]). Needs [`crate::Level::V0_4`].
    BegunCopy {
        /// The Subscription Identifier, or 0 for the subscriptions without one.
        identifier: u32,
        /// The copy's place among the push's QoS 2 copies.
        place: CopyPlace,
    },
}

impl OutboundStage {
    /// Returns whether this is a QoS 2 delivery that waits for PUBREC.
    pub fn is_begun(self) -> bool {
        matches!(self, Self::Begun | Self::BegunCopy { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RetainedMessage {
    /// The message's id, from [`PushId::retained`].
    pub id: PushId,
    pub message: Message,
    /// The expiry, as in [`super::PushDelivery::expires_at_ms`]; `None` for no expiry.
    pub expires_at_ms: Option<LeaderMs>,
}

/// Why the leader, or the edge itself, refuses a session request or a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefuseReason {
    /// The client is not admitted, or no other reason applies.
    NotAuthorized,
    /// A limit is reached, or the leader refuses all new pushes, as when its disk is nearly full.
    Quota,
    /// The connection has been replaced or has lost its binding or session, or a message's predecessor was refused.
    Stale,
    /// A temporary failure, such as a command that could not be committed.
    Unavailable,
    /// The client's credential or login is genuine, but revoked. Needs [`crate::Level::V0_3`].
    Revoked,
    /// The client's credential or login is genuine, but its terminal or app is deleted. Needs [`crate::Level::V0_3`].
    Deleted,
}
