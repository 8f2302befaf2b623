//! The outputs of the session machine: the actions that its caller must perform, such as writing a packet or sending a
//! request to the leader.

use bytes::Bytes;
use cluster_proto::{
    AppId, Assignment, EdgeMs, Message, Outcome, PushHead, PushId, Qos, TerminalId, TerminalNo, Will,
    link::{After, AppReceipts, RetainedRest, Step, Subscription, Unacknowledged, WillFate},
    login::{OwnRules, TopicRule, WillRight},
    rows::Attributes,
};

use super::{packet::Packet, permissions::Permissions, reason::CloseCause, rules::Subject};

/// A handle to an outgoing message. The session clones handles, never payloads. The caller may keep more behind a
/// handle, such as encoded PUBLISH packets.
pub trait MessageHandle: Clone + From<Message> {
    fn message(&self) -> &Message;

    /// Returns whether the message already has the push's metadata as its first user property. Only a session that
    /// [wants metadata](super::Session::wants_metadata) may be given such a message.
    fn has_metadata(&self) -> bool {
        false
    }
}

impl MessageHandle for std::sync::Arc<Message> {
    fn message(&self) -> &Message {
        self
    }
}

/// The time at which the session is called, and the room for deliveries during that call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The current time, which never decreases.
    pub ms: EdgeMs,
    /// How many bytes of deliveries may be written now. The last packet may exceed this. If it is 0, for example
    /// because the output buffer is full, queued deliveries wait for [`super::Session::handle_writable`].
    pub room: usize,
}

/// The number of a request, unique within its session. The caller passes it back with the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestNo(pub u32);

/// An action that the session's caller must perform. Actions must be performed in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Action<M> {
    /// Authenticate the client, then call `handle_authenticated`.
    Authenticate(Box<Credentials>),
    /// Ask the leader to bind the terminal in [`super::Session::grant`], then call `handle_bound`.
    Bind {
        clean_start: bool,
        session_expiry_s: u32,
        will: Option<Box<Will>>,
    },
    Send(Packet),
    Deliver(Delivery<M>),
    /// Commit this QoS 1 or 2 PUBLISH, then call `handle_published`.
    Accept(Box<Incoming>),
    /// Commit the PUBREL for a PUBLISH that was accepted with [`Incoming::exchange`], then call `handle_published`.
    PubRel {
        request: RequestNo,
        packet_id: u16,
    },
    /// Commit these application receipts, then call `handle_published` if there is a request.
    AppReceipts {
        /// `None` if the PUBLISH had QoS 0, or if there is nothing to commit.
        request: Option<RequestNo>,
        /// `None` if the session has ignored the terminal's report. The caller then only counts it.
        receipts: Option<Box<AppReceipts>>,
    },
    /// Fetch the large message of a queued push again, then call `handle_payload`.
    FetchPayload(PushId),
    /// Fetch the metadata of a queued push, then call `handle_metadata`.
    FetchMetadata(PushId),
    /// Fetch the terminal's values for a queued template, then call `handle_values`.
    FetchValues(PushId),
    /// Find out which of these pushes are recalled, then call `handle_recalls`, and `handle_published` if there is a
    /// request.
    CheckShown {
        /// `None` if the PUBLISH had QoS 0.
        request: Option<RequestNo>,
        /// The pushes that the device still displays, from its PUBLISH to `$carillon/shown`.
        pushes: Vec<PushId>,
    },
    /// Store what a registered terminal reports about itself, then call `handle_published` if there is a request.
    ReportProfile {
        /// `None` if the PUBLISH had QoS 0.
        request: Option<RequestNo>,
        change: Box<cluster_proto::profile::ProfileChange>,
    },
    /// Count and log a PUBLISH or will on a topic that the terminal may not publish to.
    PublishDenied {
        topic: Box<str>,
    },
    /// Relay this QoS 0 PUBLISH to its subscribers, and store it if it is retained. There is no response.
    Relay {
        message: M,
        /// The expiry time, from the Message Expiry Interval.
        expires_at_ms: Option<EdgeMs>,
    },
    /// Relay this QoS 0 PUBLISH through the log, so that it keeps its order relative to logged messages. Then
    /// call `handle_published`.
    RelayInOrder(Box<Incoming>),
    /// A subscription to this filter is being committed: pass matching QoS 0 messages to the session with
    /// [`super::Matching::Pending`].
    Subscribing(Box<str>),
    /// Undo one [`Self::Subscribing`] for this filter, because its SUBSCRIBE is no longer pending.
    SubscribingEnded(Box<str>),
    /// Add this number to the count of dropped messages without status.
    Dropped(u32),
    /// Commit a step of an outbound QoS 2 exchange, then call `handle_recorded` if there is a request.
    Step {
        /// `None` if the session does not wait for the commit.
        request: Option<RequestNo>,
        packet_id: u16,
        step: Step,
    },
    /// Request a page of retained messages, then call `handle_retained`.
    Retained {
        request: RequestNo,
        /// A valid filter that is not shared.
        filter: Box<str>,
        /// See [`cluster_proto::link::RetainedAsk::upto`].
        upto: u64,
        /// See [`cluster_proto::link::RetainedAsk::after`].
        after: Option<String>,
    },
    /// Record which retained messages the session has yet to receive, because its connection is ending.
    RetainedLeft(Vec<RetainedRest>),
    /// Check the new credential from an AUTH packet, then call `handle_reauthenticated`.
    Reauthenticate(Bytes),
    /// Commit whether the will may be published under the new credential, then call `handle_will_renewed`.
    RenewWill(Box<WillRight>),
    /// Replicate these subscriptions, then call `handle_changed`.
    Subscribe {
        request: RequestNo,
        /// The validated subscriptions, each with its granted QoS.
        subscriptions: Vec<Subscription>,
    },
    /// Remove these subscriptions from the replicated session, then call `handle_changed`.
    Unsubscribe {
        request: RequestNo,
        filters: Vec<String>,
    },
    /// Add a subscription that has taken effect to the caller's index.
    Subscribed {
        /// A valid filter that is not shared.
        filter: Box<str>,
        /// Whether the subscription is not replicated. It then receives topic pushes as messages without
        /// status.
        best_effort: bool,
    },
    /// Remove a subscription from the caller's index. Also emitted for each indexed subscription before `Close`.
    Unsubscribed {
        filter: Box<str>,
        best_effort: bool,
    },
    /// Wait until the leader has received every filter that this edge has reported so far, or until the link
    /// is lost. Then call `handle_filters_confirmed`.
    ConfirmFilters(RequestNo),
    /// Put a receipt into the outbox.
    Receipt {
        push: PushId,
        outcome: Outcome,
        /// The share that the push was for, or `None` if it was for the terminal itself.
        share: Option<TerminalNo>,
    },
    /// Wait until all earlier receipts are committed, then call `handle_recorded`.
    AwaitReceipts(RequestNo),
    /// Request a page of the pushes that the terminal is owed, then call `handle_owed`.
    Pull {
        /// For each priority, the push after which the page starts.
        after: After,
        max: u16,
    },
    /// Write the remaining output if the terminal may still read it, close the connection, and end the binding if there
    /// is one. This is the last action.
    Close(Close),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// `None` if the client id was empty. The terminal then gets the id that authentication establishes, or else
    /// `assigned_id`.
    pub client_id: Option<TerminalId>,
    /// A random id for a client that has none.
    pub assigned_id: TerminalId,
    /// The User Name, if given: the app's name, or a user name for a login step.
    pub user_name: Option<String>,
    /// A credential or a secret for a login step, if given. It is the Password, or the data of enhanced
    /// authentication.
    pub password: Option<Bytes>,
}

/// A terminal's identity and permissions: the result of [`Action::Authenticate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub app: AppId,
    pub terminal: TerminalId,
    /// The terminal's number, if authentication has established it.
    pub no: Option<TerminalNo>,
    /// The issue time that revocations are compared with, in seconds since the Unix epoch. It is 0 for an anonymous
    /// client or a bridge.
    pub credential_issued_at: u64,
    /// The first four bytes of the public key that signed the credential; `None` if the grant is not from a credential.
    pub signed_by: Option<std::num::NonZeroU32>,
    /// The time at which the connection must be closed, for example because its credential expires.
    pub expires_at_ms: Option<EdgeMs>,
    pub permissions: Permissions,
    /// Set if a login step admitted the terminal. `terminal` may then differ from the client id.
    pub login: Option<Box<LoggedIn>>,
}

impl Grant {
    pub fn of_login(app: AppId, terminal: TerminalId, login: LoggedIn) -> Self {
        Self {
            app,
            terminal,
            no: None,
            credential_issued_at: 0,
            signed_by: None,
            expires_at_ms: None,
            permissions: Permissions::everything(),
            login: Some(Box::new(login)),
        }
    }

    /// Returns the terminal's ACL rules in order: its own, then `of_app`. A superuser has none.
    pub fn rules<'a>(&'a self, of_app: &'a [TopicRule]) -> [&'a [TopicRule]; 2] {
        rules(self.login.as_deref(), of_app)
    }

    /// Returns the terminal's own ACL rules, which precede its app's. Returns `None` if the credential lists
    /// the topics that the terminal may publish to, so that no rules apply to publishing.
    pub fn own_rules(&self) -> Option<OwnRules> {
        let own_rules = || self.login.as_deref().map(LoggedIn::own_rules).unwrap_or_default();
        self.permissions.publishes_by_rules().then(own_rules)
    }

    /// Replaces the rules in `permissions` with the terminal's own rules and `of_app`.
    pub fn apply_rules(&mut self, of_app: &[TopicRule], attributes: &Attributes) {
        let login = self.login.as_deref();
        let user = login.and_then(|login| login.user.as_deref());
        let subject = Subject { terminal: self.terminal.as_str(), user, attributes };
        self.permissions.set_rules(rules(login, of_app).into_iter().flatten(), &subject);
    }
}

fn rules<'a>(login: Option<&'a LoggedIn>, of_app: &'a [TopicRule]) -> [&'a [TopicRule]; 2] {
    match login {
        Some(login) if login.is_superuser => [&[], &[]],
        Some(login) => [&login.rules, of_app],
        None => [&[], of_app],
    }
}

/// The result of a successful login step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedIn {
    pub step: u64,
    /// The user name, if the step has authenticated it.
    pub user: Option<Box<str>>,
    /// The client id (possibly assigned) and user name of CONNECT, against which a re-authentication is checked.
    pub connect_identity: (Box<str>, Option<Box<str>>),
    /// The [`cluster_proto::login::UserRow::serial`], if the terminal logged in as a stored user.
    pub serial: Option<u64>,
    /// Whether the stored user was looked up by the client id instead of the user name.
    pub is_by_client_id: bool,
    pub is_superuser: bool,
    pub rules: Box<[TopicRule]>,
}

impl LoggedIn {
    fn own_rules(&self) -> OwnRules {
        let (client_id, user_name) = &self.connect_identity;
        let name = if self.is_by_client_id { Some(client_id) } else { user_name.as_ref() };
        OwnRules {
            user: self.user.as_deref().map(str::to_owned),
            rules: self.rules.to_vec(),
            is_superuser: self.is_superuser,
            step: Some(self.step),
            account: name.map(ToString::to_string).zip(self.serial),
        }
    }
}

/// A PUBLISH to the terminal.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery<M> {
    pub message: M,
    pub qos: Qos,
    /// The packet id; 0 with QoS 0.
    pub packet_id: u16,
    pub dup: bool,
    pub expiry_s: Option<u32>,
    /// The Subscription Identifiers to write; empty before MQTT 5.
    pub subscription_ids: Box<[u32]>,
    /// The RETAIN flag: set for a new subscription's retained message, or preserved by Retain As Published.
    pub retain: bool,
    pub alias: Option<Alias>,
    /// The push id to write as the user property [`super::size::PUSH_PROPERTY`], for MQTT 5.
    pub push: Option<PushId>,
    /// Whether to write an empty metadata property first, so that the sender's own cannot pass for the edge's.
    pub masks_metadata: bool,
    /// The push id. Unlike `push`, it is set even if the terminal has not requested push ids. It is 0 for a
    /// retained message or a message without status.
    pub id: PushId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alias {
    /// The alias, from 1 to the terminal's Topic Alias Maximum.
    pub number: u16,
    /// Whether the terminal already knows the alias, so that the topic is omitted.
    pub known: bool,
}

/// A PUBLISH from the terminal that goes through the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Incoming {
    pub request: RequestNo,
    pub message: Message,
    /// The time to live, from the Message Expiry Interval.
    pub ttl_ms: Option<u64>,
    /// The packet id of a QoS 2 PUBLISH in a persistent session.
    pub exchange: Option<u16>,
    /// The packet id of the terminal's previous QoS 2 message, if that still waits for its PUBREC. If the
    /// leader refuses that message, it must refuse this one too. Set only with `exchange`, and only before MQTT 5.
    pub previous: Option<u16>,
    /// Whether the leader must refuse the connection's later messages if it refuses this one. Set for QoS 1 and 2
    /// before MQTT 5, where a refusal closes the connection and the terminal resends all its unacknowledged messages.
    pub refusal_closes: bool,
}

/// A retained message for a new subscription.
#[derive(Clone, Debug, PartialEq)]
pub struct RetainedPublish<M> {
    /// See [`PushId::retained`].
    pub id: PushId,
    pub message: M,
    pub expires_at_ms: Option<EdgeMs>,
}

/// A push, retained message or message without status in a connection's delivery queue.
#[derive(Clone, Debug, PartialEq)]
pub struct Queued<M> {
    /// The id, priority and expiry. The expiry is [`EdgeMs::NEVER`] if there is none.
    pub head: PushHead<EdgeMs>,
    /// The message, or `None` until `handle_payload` supplies it. The entries behind it in the queue wait meanwhile.
    pub message: Option<M>,
    /// See [`cluster_proto::link::PushDelivery::targets_marked`].
    pub marked: bool,
    /// Whether the push may have been sent before.
    pub dup: bool,
    /// Set if the terminal receives the push as a member of a share.
    pub shared: Option<Shared>,
}

impl<M> Queued<M> {
    /// Creates a delivery that is not for a share, with `marked` and `dup` unset.
    #[inline]
    pub fn new(head: PushHead<EdgeMs>, message: Option<M>) -> Self {
        Self { head, message, marked: false, dup: false, shared: None }
    }
}

/// The share through which a terminal receives a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shared {
    pub share: TerminalNo,
    /// The QoS granted to this member.
    pub granted: Qos,
    /// The number of this assignment of the push to the member, if the leader has sent a number.
    pub assignment: Option<Assignment>,
}

impl Shared {
    pub fn new(share: TerminalNo, granted: Qos) -> Self {
        Self { share, granted, assignment: None }
    }

    /// Returns the receipt outcome that tells the leader that this member has not written the push.
    pub fn not_written_outcome(self) -> Outcome {
        Outcome::returned(self.assignment)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Close {
    pub cause: CloseCause,
    /// Whether the session had accepted a binding, which the leader must be told to end. If not, the leader may still
    /// have granted a `Bind`, and the caller must undo it.
    pub bound: bool,
    pub session_expiry_s: u32,
    pub will: WillFate,
    /// The unacknowledged QoS 1 deliveries to resend; `None` unless the session is persistent and `bound` is set.
    pub unacknowledged: Option<Vec<Unacknowledged>>,
}
