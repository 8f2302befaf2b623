//! The frames of the link's streams for receipts, publishes, payloads and QoS 0 messages.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{RefuseReason, RetainedLeft, WillRenewal};
use crate::{
    AppId, AppReceipt, Message, NodeId, Outcome, PushId, TerminalId, TerminalNo, TerminalSet, bundle::Bundle,
    event::Witnessed,
};

/// A batch of delivery outcomes from an edge to the leader. The edge keeps it until it receives [`Committed`] (I9).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Receipts {
    /// The sequence number in [`super::Lane::Receipts`].
    pub seq: u64,
    pub items: Vec<Receipt>,
    /// The steps of QoS 2 exchanges in persistent sessions, in order.
    pub steps: Vec<ExchangeStep>,
}

impl Receipts {
    /// The longest time that the leader delays a batch, so that it can share a log entry with another
    /// command.
    pub const WAIT_MS_MAX: u64 = 20;
    const WAITING_ITEMS_MAX: usize = 512;
    const WAITING_TERMINALS_MAX: u64 = 2_048;

    /// Returns whether the leader may delay the batch: it is small, and reports only delivered or sent
    /// pushes. Leaders do so from [`crate::Level::V0_4`], unless the edge sends
    /// [`super::EdgeControl::AwaitReceipts`].
    pub fn may_wait(&self) -> bool {
        self.steps.is_empty()
            && self.items.len() <= Self::WAITING_ITEMS_MAX
            && self.items.iter().all(|item| matches!(item.outcome, Outcome::Delivered | Outcome::Sent))
            && self.items.iter().map(|item| item.terminals.len()).sum::<u64>() <= Self::WAITING_TERMINALS_MAX
    }
}

/// A step of a QoS 2 delivery. It is committed so that the exchange can continue on whichever edge the session resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExchangeStep {
    pub no: TerminalNo,
    /// The connection, as in [`super::Bind::bind_no`]. The step leaves the session unchanged if a newer
    /// connection has taken it over.
    #[serde(rename = "connection")]
    pub bind_no: u64,
    pub packet_id: u16,
    pub step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Assigns the packet id to a push. PUBLISH is written after the commit.
    Begin {
        /// The id of the push, or of a [retained message](PushId::retained).
        push: PushId,
        /// The number to put in the receipt: the terminal's, or its share's.
        target: TerminalNo,
    },
    /// The exchange is past its PUBLISH, usually because PUBREC arrived. PUBREL is written after the commit.
    Receive,
    /// The exchange has ended or was abandoned. The packet id is free.
    Complete,
    /// Like [`Self::Begin`], for one *copy* of a push. A terminal may get a push once for each matching
    /// Subscription Identifier. Not used for shares. Needs [`crate::Level::V0_4`].
    BeginCopy {
        /// The push.
        push: PushId,
        /// The Subscription Identifier, or 0 for the subscriptions without one.
        identifier: u32,
        /// The copy's place among the push's QoS 2 copies.
        place: CopyPlace,
    },
    /// The terminal has refused a copy of the push. This step changes the [`CopyPlace`] of the last copy so that it
    /// is no longer recorded as the last. A resumed session then reports the push as sent instead of delivered.
    /// Needs [`crate::Level::V0_4`].
    MarkIncomplete,
}

/// The place of a copy among the QoS 2 copies of its push, in the order of writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyPlace {
    Middle,
    First,
    Last,
    Only,
}

impl CopyPlace {
    pub fn of(index: usize, count: usize) -> Self {
        match (index == 0, index + 1 == count) {
            (false, false) => Self::Middle,
            (true, false) => Self::First,
            (false, true) => Self::Last,
            (true, true) => Self::Only,
        }
    }

    pub fn is_first(self) -> bool {
        matches!(self, Self::First | Self::Only)
    }

    pub fn is_last(self) -> bool {
        matches!(self, Self::Last | Self::Only)
    }

    /// Returns the place after [`Step::MarkIncomplete`].
    #[must_use]
    pub fn incomplete(self) -> Self {
        if self.is_first() { Self::First } else { Self::Middle }
    }
}

impl ExchangeStep {
    /// Converts [`Step::BeginCopy`] to [`Step::Begin`], and leaves other steps unchanged.
    #[must_use]
    pub fn without_identifier(self) -> Self {
        match self.step {
            Step::BeginCopy { push, .. } => Self { step: Step::Begin { push, target: self.no }, ..self },
            _ => self,
        }
    }
}

/// The terminals for which one push had the same outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Receipt {
    /// The id of the push or wave.
    pub push: PushId,
    pub outcome: Outcome,
    pub terminals: TerminalSet,
}

/// The leader's confirmation that receipts are fsynced on a quorum and applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// All sequence numbers of the lane up to and including this one are committed.
    pub seq: u64,
}

/// A frame from an edge to the leader on the publish stream, usually with a terminal's message to commit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Publish {
    /// The sequence number in [`super::Lane::Publish`].
    pub seq: u64,
    /// The publishing terminal; in a bundle, each message names its own. The leader names the terminal in
    /// events, keeps its messages in order, and refuses those of a connection that a takeover has replaced.
    pub terminal: TerminalId,
    pub body: PublishBody,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PublishBody {
    /// A PUBLISH with QoS 1 or 2, which becomes a topic push. With RETAIN, it is also stored as a retained message.
    Push {
        /// The message, whose `kind` is `Topic`.
        message: Message,
        /// The time to live in milliseconds, from the Message Expiry Interval; `None` for the default.
        ttl_ms: Option<u64>,
        /// Set for QoS 2 in a persistent session, so that a resent PUBLISH is accepted only once.
        exchange: Option<Inbound>,
    },
    /// A retained PUBLISH with QoS 0. It is stored, but reaches current subscribers without passing through the log.
    Retain {
        /// The message.
        message: Message,
        /// The time to live in milliseconds; `None` for no expiry.
        ttl_ms: Option<u64>,
    },
    /// The PUBREL of an inbound QoS 2 exchange in a persistent session. PUBCOMP is written after the commit.
    #[serde(rename = "Release")]
    PubRel(Inbound),
    /// Application receipts for pushes that the terminal received.
    AppReceipts(AppReceipts),
    /// An event. Sent only after [`super::LeaderControl::Events`] has selected it.
    Event(Witnessed),
    /// A PUBLISH with QoS 0 that needs a position in the log, because it is retained or follows a logged
    /// message. After the commit, the leader relays it to the edges with subscribers, including the
    /// publisher's. This and the following variants need [`crate::Level::V0_3`].
    Relay {
        /// The message.
        message: Message,
        /// The time to live in milliseconds; `None` for no expiry.
        ttl_ms: Option<u64>,
        /// The push that the connection's earlier QoS 0 messages were ordered after.
        after: PushId,
    },
    /// Does nothing. The response confirms that everything before it is committed.
    Mark,
    /// Makes the leader pause this stream until it has read this many frames from the link's transient stream. A fence
    /// has no sequence number, gets no response and is not resent.
    Fence(u64),
    /// Replaces the record of the retained messages that a session has yet to receive.
    RetainedLeft(RetainedLeft),
    /// Updates the permission for the connection's will, after AUTH brought a new credential.
    RenewWill(Box<WillRenewal>),
    /// Several messages like [`Self::Push`], of any terminals, under one sequence number. The response is
    /// [`PublishOutcome::Each`].
    Bundle(Bundle<BundledPublish>),
    /// Like [`Self::Push`], for a QoS 2 message that is accepted only if the connection's previous one was.
    /// See [`crate::command::CommandBody::AfterExchange`].
    PushAfter {
        /// The message.
        message: Message,
        /// The time to live in milliseconds; `None` for the default.
        ttl_ms: Option<u64>,
        /// The message's own exchange.
        exchange: Inbound,
        /// The packet id of the connection's previous QoS 2 message, which has no PUBREC yet.
        previous: u16,
    },
    /// Like [`Self::Push`] or [`Self::PushAfter`], for a message with a [`Predecessor`]. This and the
    /// following variants need [`crate::Level::V0_4`].
    PushBehind {
        /// The message.
        message: Message,
        /// The time to live in milliseconds; `None` for the default.
        ttl_ms: Option<u64>,
        /// As in [`Self::Push`].
        exchange: Option<Inbound>,
        /// As in [`Self::PushAfter`].
        previous: Option<u16>,
        /// The connection's previous message.
        predecessor: Predecessor,
    },
    /// Like [`Self::Bundle`], with each message's predecessor and options at the message's index. A list may
    /// be shorter than the bundle; the missing entries are `None`.
    BundleWith(Bundle<BundledPublish>, Vec<Option<Predecessor>>, Vec<Option<PublishOptions>>),
    /// Several [`Self::PubRel`], of any terminals, under one sequence number and with one result.
    PubRels(Vec<Inbound>),
}

/// The place in the publish lane of an MQTT 3 connection's previous QoS 1 or 2 message, which has no response yet.
///
/// Apply refuses a message whose predecessor was refused. MQTT 3 cannot report a refusal, so the edge
/// disconnects the client, which then resends both messages. If the second had been accepted, subscribers
/// would receive it before the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    /// How many sequence numbers earlier it is; 0 within one bundle.
    pub distance: u32,
    /// Its index in its bundle; 0 outside a bundle.
    pub index: u8,
}

impl Predecessor {
    /// The tables remember the refusals among this many of the publish lane's latest sequence numbers. A more distant
    /// predecessor counts as refused. The value is twice an edge's limit on uncommitted messages. Apply depends on
    /// this value.
    pub const DISTANCE_MAX: u32 = 128 * 1024;
    /// Stands for a predecessor that the edge knows to be refused.
    pub const REFUSED: Self = Self { distance: u32::MAX, index: 0 };
}

/// The head of a message in [`PublishBody::Bundle`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundledPublish {
    /// The publishing terminal.
    pub terminal: TerminalId,
    /// The time to live in milliseconds; `None` for the default.
    pub ttl_ms: Option<u64>,
}

/// The options of a bundled message that is retained, or has QoS 2 in a persistent session. Every such message has
/// them, even if all fields are `None`, because their presence adds to the command's weight. Needs level 9.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishOptions {
    /// As in [`PublishBody::Push`].
    pub exchange: Option<Inbound>,
    /// As in [`PublishBody::PushAfter`].
    pub previous: Option<u16>,
    /// As in [`crate::command::AcceptPush`].
    pub retained_ttl_ms: Option<u64>,
}

impl PublishOptions {
    #[inline]
    pub fn at(all: &[Option<Self>], index: usize) -> Self {
        all.get(index).copied().flatten().unwrap_or_default()
    }

    /// Returns the exchange whose message must have been accepted before this one.
    #[inline]
    pub fn previous_exchange(&self) -> Option<Inbound> {
        Some(Inbound { packet_id: self.previous?, ..self.exchange? })
    }
}

/// Receipts that the application on a terminal sends for pushes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppReceipts {
    /// The terminal's app, which must own the pushes.
    pub app: AppId,
    pub no: TerminalNo,
    pub what: AppReceipt,
    /// The pushes, at most [`crate::limits::APP_RECEIPTS_PER_PUBLISH_MAX`].
    pub pushes: Vec<PushName>,
}

impl AppReceipts {
    /// Removes the buttons from the receipts, for a cluster below level 9, whose pushes have no buttons.
    pub fn forget_buttons(&mut self) {
        for name in &mut self.pushes {
            if let PushName::Click(click) = name {
                *name = PushName::Id(click.push);
            }
        }
    }

    /// Returns the approximate size in bytes.
    pub fn size(&self) -> usize {
        let key_len = |name: &PushName| match name {
            PushName::Id(_) | PushName::Click(_) => 0,
            PushName::Key(key) => key.len(),
        };
        32 + self.pushes.iter().map(|name| 16 + key_len(name)).sum::<usize>()
    }
}

/// How an application identifies a push that it received.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PushName {
    /// By the push id.
    Id(PushId),
    /// By the idempotency key, which the back-end chose and put into the payload.
    Key(String),
    /// By the push id, with the button that opened the push. Needs [`crate::Level::V0_4`].
    Click(crate::wake::Click),
}

/// Identifies an inbound QoS 2 exchange in a persistent session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inbound {
    pub no: TerminalNo,
    /// The connection, as in [`super::Bind::bind_no`].
    #[serde(rename = "connection")]
    pub bind_no: u64,
    /// The packet id that the terminal chose.
    pub packet_id: u16,
}

/// The leader's response to [`Publish`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// The sequence number of the request.
    pub seq: u64,
    pub result: PublishResult,
}

pub type PublishResult = Result<PublishOutcome, RefuseReason>;

/// The outcome of a `Publish` that was not refused as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PublishOutcome {
    /// The request succeeded, and no other variant applies.
    Accepted,
    /// The message has no subscribers, or application receipts name no known push (MQTT 5: 0x10).
    NoSubscribers,
    /// The results of a [`PublishBody::Bundle`] or [`PublishBody::BundleWith`].
    Each(BundleResults),
    /// Asks the edge to hold back acknowledgements, because a subscriber's backlog is full. The actual response
    /// follows in another frame. Needs [`crate::Level::V0_4`].
    Delay {
        /// A bit for each message whose connection must wait. A message outside a bundle has the lowest bit.
        messages: u64,
        /// How long those connections must wait.
        ms: u16,
    },
}

/// The results of a bundle's messages. Each field has a bit per message, and a message without any bit is accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleResults {
    no_subscribers: u64,
    over_quota: u64,
    stale: u64,
    not_authorized: u64,
    /// The messages that have best-effort subscribers on the publisher's edge, and must not be acknowledged
    /// before they are delivered there. If there are any, [`super::Deliver::Published`] completes the
    /// response.
    pub deferred: u64,
}

impl BundleResults {
    pub fn set(&mut self, index: usize, result: PublishResult) {
        *match result {
            Ok(PublishOutcome::NoSubscribers) => &mut self.no_subscribers,
            Ok(_) => return,
            Err(RefuseReason::Quota) => &mut self.over_quota,
            Err(RefuseReason::Stale) => &mut self.stale,
            Err(_) => &mut self.not_authorized,
        } |= 1 << index;
    }

    /// Returns a bit for each refused message.
    pub fn refused(&self) -> u64 {
        self.over_quota | self.stale | self.not_authorized
    }

    pub fn is_refused(&self, index: u8) -> bool {
        self.refused().checked_shr(index.into()).is_some_and(|bits| bits & 1 == 1)
    }

    #[inline]
    pub fn get(&self, index: usize) -> PublishResult {
        match [self.over_quota, self.stale, self.not_authorized, self.no_subscribers]
            .map(|bits| bits >> index & 1)
        {
            [1, ..] => Err(RefuseReason::Quota),
            [_, 1, ..] => Err(RefuseReason::Stale),
            [.., 1, _] => Err(RefuseReason::NotAuthorized),
            [.., 1] => Ok(PublishOutcome::NoSubscribers),
            _ => Ok(PublishOutcome::Accepted),
        }
    }
}

/// An edge's request for a message that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fetch {
    pub push: PushId,
}

/// The leader's response to [`Fetch`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Payload {
    pub push: PushId,
    /// The message; `None` if the tables no longer have it, or it is too large for an edge below level 9.
    pub message: Option<Message>,
}

/// A QoS 0 message on its way between edges. The leader relays it without decoding `body`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transient {
    /// The publisher's edge, which has already served its own unshared subscriptions. For a message that went
    /// through the log, this is the leader's node instead.
    pub origin: NodeId,
    pub app: AppId,
    /// The topic, by which the leader routes the message.
    pub topic: String,
    /// The time to live in milliseconds, from the Message Expiry Interval.
    pub ttl_ms: Option<u64>,
    /// If the leader sets this, the edge delivers the message to these members of shares, not to all of its
    /// subscribers.
    pub members: Option<Vec<TerminalNo>>,
    /// An encoded [`Message`]. From [`crate::Level::V0_3`] on, an edge appends the message's [`Order`] to it.
    pub body: Bytes,
}

/// The position of a QoS 0 message relative to pushes. Both fields are 0 until the publishing connection has sent a
/// QoS 0 message in the publish lane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The message counts as published after this push. A subscription that was committed before this push
    /// therefore receives the message.
    pub position: PushId,
    /// The last push that the message must not overtake. It is at most `position`, if that is set.
    pub after: PushId,
}

impl Order {
    /// Returns the order of a message that follows everything up to `position`.
    pub fn behind(position: PushId) -> Self {
        Self { position, after: position }
    }

    #[inline]
    pub fn is_set(self) -> bool {
        self.position != PushId(0)
    }
}

impl Transient {
    pub fn append_order(body: &mut Vec<u8>, Order { position, after }: Order) {
        body.extend_from_slice(&position.0.to_be_bytes());
        body.extend_from_slice(&after.0.to_be_bytes());
    }

    /// Removes and returns the order that [`Self::append_order`] added. Returns `None` if the body is too short.
    pub fn take_order(&mut self) -> Option<Order> {
        let (rest, after) = self.body.split_last_chunk()?;
        let (message, position) = rest.split_last_chunk()?;
        let [position, after] = [position, after].map(|bytes| PushId(u64::from_be_bytes(*bytes)));
        self.body.truncate(message.len());
        Some(Order { position, after })
    }
}
