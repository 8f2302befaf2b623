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

/// A message on its way out. The session copies handles, never payloads; what the caller keeps behind the handle
/// (encoded PUBLISH packets) is its own affair.
pub trait MessageHandle: Clone + From<Message> {
    /// The message.
    fn message(&self) -> &Message;

    /// Returns whether the first user property is the push's metadata already. Only a session that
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

/// When an input happens, and how much may be handed out because of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Never goes back.
    pub ms: EdgeMs,
    /// Bytes of deliveries the connection takes now; one packet may go beyond. 0 while the output is full or the
    /// lease is over: then what arrives is queued, until [`super::Session::handle_writable`].
    pub room: usize,
}

/// Names a request of a session; unique within it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestNo(pub u32);

/// What a session asks of its caller, to be done in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Action<M> {
    /// Check this credential, then call `handle_authenticated`.
    Authenticate(Box<Credentials>),
    /// Ask the leader for a binding of the terminal in [`super::Session::grant`], then call `handle_bound`.
    Bind {
        /// Discard any session there is.
        clean_start: bool,
        /// Seconds the session shall outlive the connection.
        session_expiry_s: u32,
        /// Kept with the session.
        will: Option<Box<Will>>,
    },
    /// Write this packet.
    Send(Packet),
    /// Write this PUBLISH.
    Deliver(Delivery<M>),
    /// A QoS 1 or 2 PUBLISH: have it committed, then call `handle_published`.
    Accept(Box<Incoming>),
    /// PUBREL of a PUBLISH that was accepted with [`Incoming::exchange`]: have it committed, then call
    /// `handle_published`.
    PubRel {
        /// For the answer.
        request: RequestNo,
        /// Of the exchange.
        packet_id: u16,
    },
    /// What the application reports of pushes: have it committed, then call `handle_published` if there is a request.
    AppReceipts {
        /// For the answer; `None`: QoS 0, or there is none to wait for.
        request: Option<RequestNo>,
        /// `None`: a report that means nothing, to be counted.
        receipts: Option<Box<AppReceipts>>,
    },
    /// Fetch the large message of a queued push again, then call `handle_payload`.
    FetchPayload(PushId),
    /// Fetch the metadata of a queued push, then call `handle_metadata`.
    FetchMetadata(PushId),
    /// Find out which of these pushes are recalled, then call `handle_recalls`, and `handle_published` if there is a
    /// request.
    CheckShown {
        /// For the response; `None` with QoS 0.
        request: Option<RequestNo>,
        /// The pushes that the terminal shows.
        pushes: Vec<PushId>,
    },
    /// Store what a registered terminal reports about itself, then call `handle_published` if there is a request.
    ReportProfile {
        /// For the response; `None` with QoS 0.
        request: Option<RequestNo>,
        /// The new language or time zone.
        change: Box<cluster_proto::profile::ProfileChange>,
    },
    /// The terminal may not publish to the topic of a PUBLISH or of its will: count and log that.
    PublishDenied {
        /// Valid.
        topic: Box<str>,
    },
    /// A QoS 0 PUBLISH: show it to whoever subscribes, without an answer; a retained one is kept besides.
    Relay {
        /// Checked.
        message: M,
        /// From Message Expiry Interval.
        expires_at_ms: Option<EdgeMs>,
    },
    /// A QoS 0 PUBLISH that needs a position in the log: have it committed and relayed, then call `handle_published`.
    RelayInOrder(Box<Incoming>),
    /// A subscription is being committed: show QoS 0 messages that match it as [`super::Matching::Pending`].
    Subscribing(Box<str>),
    /// Ends one [`Self::Subscribing`] of this filter.
    SubscribingEnded(Box<str>),
    /// So many messages without status were queued, and are dropped: to be counted.
    Dropped(u32),
    /// A step of an outbound QoS 2 exchange: have it committed, then call `handle_recorded` if there is a request.
    Step {
        /// For the answer, where something waits for it.
        request: Option<RequestNo>,
        /// Of the exchange.
        packet_id: u16,
        /// What happens.
        step: Step,
    },
    /// Ask for retained messages, then call `handle_retained`.
    Retained {
        /// For the answer.
        request: RequestNo,
        /// Valid and plain.
        filter: Box<str>,
        /// See [`cluster_proto::link::RetainedAsk::upto`].
        upto: u64,
        /// See [`cluster_proto::link::RetainedAsk::after`].
        after: Option<String>,
    },
    /// The connection ends: have recorded which retained messages the session is still to get.
    RetainedLeft(Vec<RetainedRest>),
    /// AUTH brought a fresh credential: check it, then call `handle_reauthenticated`.
    Reauthenticate(Bytes),
    /// The fresh credential has other rights for the will: have them committed, then call `handle_will_renewed`.
    RenewWill(Box<WillRight>),
    /// Have these replicated, then call `handle_changed`.
    Subscribe {
        /// For the answer.
        request: RequestNo,
        /// Valid, with granted QoS.
        subscriptions: Vec<Subscription>,
    },
    /// Have these removed from the replicated session, then call `handle_changed`.
    Unsubscribe {
        /// For the answer.
        request: RequestNo,
        /// As subscribed.
        filters: Vec<String>,
    },
    /// From now on the terminal has a subscription of this filter: add it to the index.
    Subscribed {
        /// Valid and plain.
        filter: Box<str>,
        /// Kept by this edge alone: topic pushes are shown to it beside their audience.
        best_effort: bool,
    },
    /// The reverse of `Subscribed`; also emitted for each before `Close`.
    Unsubscribed {
        /// As in `Subscribed`.
        filter: Box<str>,
        /// As in `Subscribed`.
        best_effort: bool,
    },
    /// Wait until the leader has the filters announced so far, or is lost; then call `handle_filters_confirmed`.
    ConfirmFilters(RequestNo),
    /// What became of a push; goes to the outbox.
    Receipt {
        /// The push.
        push: PushId,
        /// Witnessed.
        outcome: Outcome,
        /// The share it was for; `None`: for the terminal itself.
        share: Option<TerminalNo>,
    },
    /// Have the receipts so far committed, then call `handle_recorded`.
    AwaitReceipts(RequestNo),
    /// Ask the leader for what the terminal is owed, then call `handle_owed`.
    Pull {
        /// The last pushes queued here.
        after: After,
        /// At most so many.
        max: u16,
    },
    /// Write what was sent, close the connection, and end the binding if there is one. The last action.
    Close(Close),
}

/// What CONNECT said about who it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// As sent; `None` if it was empty: then a credential's terminal is used, or for anonymous clients `assigned_id`.
    pub client_id: Option<TerminalId>,
    /// Free to give to a client without an id.
    pub assigned_id: TerminalId,
    /// The app's name, if given.
    pub user_name: Option<String>,
    /// The credential, if given: the password, or the data of enhanced authentication.
    pub password: Option<Bytes>,
}

/// Who a terminal is and what it may do: the answer to [`Action::Authenticate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// Its app.
    pub app: AppId,
    /// Its id.
    pub terminal: TerminalId,
    /// From the credential.
    pub no: Option<TerminalNo>,
    /// Seconds since the epoch; 0 if anonymous.
    pub credential_issued_at: u64,
    /// The mark of the key that signed its credential; absent if it showed none.
    pub signed_by: Option<std::num::NonZeroU32>,
    /// When the connection must end.
    pub expires_at_ms: Option<EdgeMs>,
    /// What it may publish and subscribe to.
    pub permissions: Permissions,
    /// Set if a login step let it in. Its id need not be the client id then.
    pub login: Option<Box<LoggedIn>>,
}

impl Grant {
    /// Before anything is known of its dates and rules.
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

    /// The rules that hold for it, in their order, in an app with these.
    pub fn rules<'a>(&'a self, of_app: &'a [TopicRule]) -> [&'a [TopicRule]; 2] {
        rules(self.login.as_deref(), of_app)
    }

    /// What else decides whether it may publish, besides the rules of its app. `None`: no rules do.
    pub fn own_rules(&self) -> Option<OwnRules> {
        let own_rules = || self.login.as_deref().map(LoggedIn::own_rules).unwrap_or_default();
        self.permissions.publishes_by_rules().then(own_rules)
    }

    /// They hold from now on.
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

/// What a login step knew of a terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedIn {
    /// The id of the step.
    pub step: u64,
    /// The user name, if the step has proven it.
    pub user: Option<Box<str>>,
    /// Client id and user name of CONNECT, with which a renewal is checked.
    pub said: (Box<str>, Option<Box<str>>),
    /// [`cluster_proto::login::UserRow::serial`], if it is one of those users.
    pub serial: Option<u64>,
    /// That user is named by the client id.
    pub is_by_client_id: bool,
    /// No rules hold for it.
    pub is_superuser: bool,
    /// Its own, which come before the app's.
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
    /// What.
    pub message: M,
    /// Effective.
    pub qos: Qos,
    /// 0 with QoS 0.
    pub packet_id: u16,
    /// May have been sent before.
    pub dup: bool,
    /// Message Expiry Interval, for MQTT 5.
    pub expiry_s: Option<u32>,
    /// Of matching subscriptions, for MQTT 5.
    pub subscription_ids: Box<[u32]>,
    /// The RETAIN flag: it was kept, or the subscription asks for the flag as published.
    pub retain: bool,
    /// Topic Alias, for MQTT 5.
    pub alias: Option<Alias>,
    /// To be told as the user property [`super::size::PUSH_PROPERTY`], for MQTT 5.
    pub push: Option<PushId>,
    /// See [`super::size::OwnProperties::masks_metadata`].
    pub masks_metadata: bool,
    /// The push that it is, told or not; 0 of a message without status.
    pub id: PushId,
}

/// A topic alias of a PUBLISH to the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alias {
    /// From 1 to the terminal's Topic Alias Maximum.
    pub number: u16,
    /// The terminal knows it: the topic is left out.
    pub known: bool,
}

/// A PUBLISH from the terminal that goes through the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Incoming {
    /// For the answer.
    pub request: RequestNo,
    /// Checked.
    pub message: Message,
    /// From Message Expiry Interval.
    pub ttl_ms: Option<u64>,
    /// The packet id of a QoS 2 PUBLISH, in a session that outlives its connection.
    pub exchange: Option<u16>,
    /// The packet id of an earlier QoS 2 message without which this one must not be accepted.
    pub previous: Option<u16>,
    /// Whether a refusal closes the connection, so that its later messages must be refused too.
    pub is_chained: bool,
}

/// A retained message for a new subscription.
#[derive(Clone, Debug, PartialEq)]
pub struct Kept<M> {
    /// See [`PushId::retained`].
    pub id: PushId,
    /// What is kept.
    pub message: M,
    /// `None`: never.
    pub expires_at_ms: Option<EdgeMs>,
}

/// A push for a live terminal, or one of those it is owed.
#[derive(Clone, Debug, PartialEq)]
pub struct Queued<M> {
    /// What it is. A retained message has one too, which may expire [`EdgeMs::NEVER`].
    pub head: PushHead<EdgeMs>,
    /// `None`: not here yet, `handle_payload` follows. What is queued behind it waits, so that order holds.
    pub message: Option<M>,
    /// See [`cluster_proto::link::PushDelivery::targets_marked`].
    pub marked: bool,
    /// May have been sent before.
    pub dup: bool,
    /// The terminal gets it as a member of a share.
    pub shared: Option<Shared>,
}

impl<M> Queued<M> {
    /// For the terminal itself, not sent before, and with the push's own QoS.
    #[inline]
    pub fn new(head: PushHead<EdgeMs>, message: Option<M>) -> Self {
        Self { head, message, marked: false, dup: false, shared: None }
    }
}

/// For which share a terminal gets a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shared {
    /// The number of the share.
    pub share: TerminalNo,
    /// Granted to this member.
    pub granted: Qos,
    /// Set if the leader has numbered this assignment.
    pub assignment: Option<Assignment>,
}

impl Shared {
    /// Creates one without an assignment.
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
    /// Whether `handle_bound` had been called: the leader must be told. (An answer to Bind that comes later is the
    /// caller's to undo.)
    pub bound: bool,
    /// Seconds the session outlives the connection.
    pub session_expiry_s: u32,
    /// Of the will, if there is one.
    pub will: WillFate,
    /// Written with QoS 1 and not acknowledged, if the connection had a session that outlives it.
    pub unacknowledged: Option<Vec<Unacknowledged>>,
}
