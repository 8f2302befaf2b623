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
    /// Returns the message.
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

/// The time of an input, and how many bytes the session may write in response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The current time, which never decreases.
    pub ms: EdgeMs,
    /// The bytes of deliveries that the connection accepts now; one packet may exceed this. It is 0 while the output is
    /// full or the lease has expired. Deliveries are then queued until [`super::Session::handle_writable`].
    pub room: usize,
}

/// The number of a request, unique within its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestNo(pub u32);

/// An action that the session's caller must perform. Actions must be performed in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Action<M> {
    /// Check this credential, then call `handle_authenticated`.
    Authenticate(Box<Credentials>),
    /// Ask the leader to bind the terminal in [`super::Session::grant`], then call `handle_bound`.
    Bind {
        /// Whether an existing session is discarded.
        clean_start: bool,
        /// The Session Expiry Interval, in seconds.
        session_expiry_s: u32,
        /// The will to store with the session.
        will: Option<Box<Will>>,
    },
    /// Write this packet.
    Send(Packet),
    /// Write this PUBLISH.
    Deliver(Delivery<M>),
    /// Commit this QoS 1 or 2 PUBLISH, then call `handle_published`.
    Accept(Box<Incoming>),
    /// Commit the PUBREL for a PUBLISH that was accepted with [`Incoming::exchange`], then call `handle_published`.
    PubRel {
        /// The number to pass with the response.
        request: RequestNo,
        /// The packet id of the exchange.
        packet_id: u16,
    },
    /// Commit these application receipts, then call `handle_published` if there is a request.
    AppReceipts {
        /// The number to pass with the response; `None` with QoS 0, or if there is nothing to commit.
        request: Option<RequestNo>,
        /// The receipts, or `None` for an ignored report, which is only counted.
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
        /// The number to pass with the response; `None` with QoS 0.
        request: Option<RequestNo>,
        /// The pushes that the terminal shows.
        pushes: Vec<PushId>,
    },
    /// Store what a registered terminal reports about itself, then call `handle_published` if there is a request.
    ReportProfile {
        /// The number to pass with the response; `None` with QoS 0.
        request: Option<RequestNo>,
        /// The new language or time zone.
        change: Box<cluster_proto::profile::ProfileChange>,
    },
    /// The terminal may not publish to the topic of a PUBLISH or of its will: count and log that.
    PublishDenied {
        /// The denied topic, which is a valid Topic Name.
        topic: Box<str>,
    },
    /// Relay this QoS 0 PUBLISH to its subscribers, and store it if it is retained. There is no response.
    Relay {
        /// The validated message.
        message: M,
        /// The expiry time, from the Message Expiry Interval.
        expires_at_ms: Option<EdgeMs>,
    },
    /// A QoS 0 PUBLISH that needs a position in the log: have it committed and relayed, then call `handle_published`.
    RelayInOrder(Box<Incoming>),
    /// A subscription to this filter is being committed: pass matching QoS 0 messages to the session with
    /// [`super::Matching::Pending`].
    Subscribing(Box<str>),
    /// Ends one [`Self::Subscribing`] of this filter.
    SubscribingEnded(Box<str>),
    /// Add this number to the count of dropped messages without status.
    Dropped(u32),
    /// Commit a step of an outbound QoS 2 exchange, then call `handle_recorded` if there is a request.
    Step {
        /// The number to pass with the response, if the session waits for the commit.
        request: Option<RequestNo>,
        /// The packet id of the exchange.
        packet_id: u16,
        /// The step to commit.
        step: Step,
    },
    /// Request a page of retained messages, then call `handle_retained`.
    Retained {
        /// The number to pass with the response.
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
    /// Commit the will's rights under the new credential, then call `handle_will_renewed`.
    RenewWill(Box<WillRight>),
    /// Replicate these subscriptions, then call `handle_changed`.
    Subscribe {
        /// The number to pass with the response.
        request: RequestNo,
        /// The validated subscriptions, each with its granted QoS.
        subscriptions: Vec<Subscription>,
    },
    /// Remove these subscriptions from the replicated session, then call `handle_changed`.
    Unsubscribe {
        /// The number to pass with the response.
        request: RequestNo,
        /// The filters, as they were subscribed.
        filters: Vec<String>,
    },
    /// Add a subscription that has taken effect to the caller's index.
    Subscribed {
        /// A valid filter that is not shared.
        filter: Box<str>,
        /// Whether only this edge keeps the subscription, which then receives topic pushes without status.
        best_effort: bool,
    },
    /// Remove a subscription from the caller's index. Also emitted for each indexed subscription before `Close`.
    Unsubscribed {
        /// As in `Subscribed`.
        filter: Box<str>,
        /// As in `Subscribed`.
        best_effort: bool,
    },
    /// Wait until the leader has the filters announced so far, or is lost; then call `handle_filters_confirmed`.
    ConfirmFilters(RequestNo),
    /// Put a receipt into the outbox.
    Receipt {
        /// The push.
        push: PushId,
        /// The outcome that the session observed.
        outcome: Outcome,
        /// The share that the push was for, or `None` if it was for the terminal itself.
        share: Option<TerminalNo>,
    },
    /// Wait until all earlier receipts are committed, then call `handle_recorded`.
    AwaitReceipts(RequestNo),
    /// Request a page of the pushes that the terminal is owed, then call `handle_owed`.
    Pull {
        /// The last push of each priority that the session has queued.
        after: After,
        /// The maximum number of pushes in the page.
        max: u16,
    },
    /// Write the remaining output, close the connection, and end the binding if there is one. This is the last action.
    Close(Close),
}

/// The identity that a CONNECT claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The client id, or `None` if it was empty. The credential's terminal or, without one, `assigned_id` is then used.
    pub client_id: Option<TerminalId>,
    /// A random id for a client that has none.
    pub assigned_id: TerminalId,
    /// The app's name, if given.
    pub user_name: Option<String>,
    /// The credential, if given: the password, or the data of enhanced authentication.
    pub password: Option<Bytes>,
}

/// A terminal's identity and permissions: the result of [`Action::Authenticate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The terminal's app.
    pub app: AppId,
    /// The terminal's id.
    pub terminal: TerminalId,
    /// The terminal's number, if authentication has established it.
    pub no: Option<TerminalNo>,
    /// When the credential was issued, in seconds since the Unix epoch; 0 if the client is anonymous.
    pub credential_issued_at: u64,
    /// The first four bytes of the public key that signed the credential; `None` if the client presented none.
    pub signed_by: Option<std::num::NonZeroU32>,
    /// When the connection must end.
    pub expires_at_ms: Option<EdgeMs>,
    /// The topics that the terminal may publish and subscribe to.
    pub permissions: Permissions,
    /// Set if a login step admitted the terminal. `terminal` may then differ from the client id.
    pub login: Option<Box<LoggedIn>>,
}

impl Grant {
    /// Creates the grant for a login, without a number, an expiry or rules.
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

    /// Returns the rules that apply to the terminal, in order: its own, then `of_app`. A superuser has none.
    pub fn rules<'a>(&'a self, of_app: &'a [TopicRule]) -> [&'a [TopicRule]; 2] {
        rules(self.login.as_deref(), of_app)
    }

    /// Returns the terminal's own rules, which precede its app's, or `None` if rules do not decide what it may publish.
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
    /// The id of the step.
    pub step: u64,
    /// The user name, if the step has proven it.
    pub user: Option<Box<str>>,
    /// The client id and user name from CONNECT, against which a re-authentication is checked.
    pub said: (Box<str>, Option<Box<str>>),
    /// The [`cluster_proto::login::UserRow::serial`], if the terminal logged in as a stored user.
    pub serial: Option<u64>,
    /// Whether the stored user is named by the client id instead of the user name.
    pub is_by_client_id: bool,
    /// Whether the terminal is exempt from all rules.
    pub is_superuser: bool,
    /// The terminal's own rules, which precede the app's.
    pub rules: Box<[TopicRule]>,
}

impl LoggedIn {
    fn own_rules(&self) -> OwnRules {
        let (client_id, user_name) = &self.said;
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
    /// The message.
    pub message: M,
    /// The effective QoS.
    pub qos: Qos,
    /// The packet id; 0 with QoS 0.
    pub packet_id: u16,
    /// The DUP flag: the PUBLISH may have been sent before.
    pub dup: bool,
    /// The Message Expiry Interval, for MQTT 5.
    pub expiry_s: Option<u32>,
    /// The Subscription Identifiers of the matching subscriptions, for MQTT 5.
    pub subscription_ids: Box<[u32]>,
    /// The RETAIN flag: set for a new subscription's retained message, or preserved by Retain As Published.
    pub retain: bool,
    /// The Topic Alias, for MQTT 5.
    pub alias: Option<Alias>,
    /// The push id to write as the user property [`super::size::PUSH_PROPERTY`], for MQTT 5.
    pub push: Option<PushId>,
    /// See [`super::size::OwnProperties::masks_metadata`].
    pub masks_metadata: bool,
    /// The push id, even if `push` is `None`; 0 for a message without status.
    pub id: PushId,
}

/// A topic alias of a PUBLISH to the terminal.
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
    /// The number to pass with the response.
    pub request: RequestNo,
    /// The validated message.
    pub message: Message,
    /// The time to live, from the Message Expiry Interval.
    pub ttl_ms: Option<u64>,
    /// The packet id of a QoS 2 PUBLISH in a persistent session.
    pub exchange: Option<u16>,
    /// The packet id of an earlier QoS 2 message that waits for its PUBREC. If that message is refused, this one must
    /// be refused too.
    pub previous: Option<u16>,
    /// Whether a refusal closes the connection, so that its later messages must be refused too.
    pub is_chained: bool,
}

/// A retained message for a new subscription.
#[derive(Clone, Debug, PartialEq)]
pub struct RetainedPublish<M> {
    /// See [`PushId::retained`].
    pub id: PushId,
    /// The retained message.
    pub message: M,
    /// The expiry time, or `None` if the message never expires.
    pub expires_at_ms: Option<EdgeMs>,
}

/// A push to queue, either dispatched to a live terminal or pulled.
#[derive(Clone, Debug, PartialEq)]
pub struct Queued<M> {
    /// The id, priority and expiry. A retained message has a head too, whose expiry may be [`EdgeMs::NEVER`].
    pub head: PushHead<EdgeMs>,
    /// The message, or `None` until `handle_payload` supplies it. Later pushes wait meanwhile, to keep their order.
    pub message: Option<M>,
    /// See [`cluster_proto::link::PushDelivery::targets_marked`].
    pub marked: bool,
    /// Whether the push may have been sent before.
    pub dup: bool,
    /// Set if the terminal receives the push as a member of a share.
    pub shared: Option<Shared>,
}

impl<M> Queued<M> {
    /// Creates an unmarked first delivery for the terminal itself.
    #[inline]
    pub fn new(head: PushHead<EdgeMs>, message: Option<M>) -> Self {
        Self { head, message, marked: false, dup: false, shared: None }
    }
}

/// The share through which a terminal receives a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shared {
    /// The number of the share.
    pub share: TerminalNo,
    /// The QoS granted to this member.
    pub granted: Qos,
    /// Set if the leader has numbered this assignment.
    pub assignment: Option<Assignment>,
}

impl Shared {
    /// Creates a `Shared` without an assignment number.
    pub fn new(share: TerminalNo, granted: Qos) -> Self {
        Self { share, granted, assignment: None }
    }

    /// Returns the outcome that gives the push back to the leader.
    pub fn returned(self) -> Outcome {
        Outcome::returned(self.assignment)
    }
}

/// How a connection ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Close {
    /// Why the connection ends.
    pub cause: CloseCause,
    /// Whether the session had accepted a binding, which the leader must be told to end. If the response to `Bind`
    /// arrives after the close, the caller must undo that binding.
    pub bound: bool,
    /// The Session Expiry Interval, in seconds.
    pub session_expiry_s: u32,
    /// Whether the will, if there is one, is published or discarded.
    pub will: WillFate,
    /// The unacknowledged QoS 1 deliveries of a persistent session; `None` for other sessions.
    pub unacknowledged: Option<Vec<Unacknowledged>>,
}
