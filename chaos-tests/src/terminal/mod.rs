//! The terminals of a run. They record each message before they acknowledge it, and reconnect after every lost
//! connection.

pub(crate) mod connection;
mod newcomer;

use std::{
    net::SocketAddrV4,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{sync::watch, task::JoinHandle, time::sleep};

use self::connection::{Connection, Incoming, Login, Message, Receipt, is_denied};
pub use self::newcomer::retained;
use crate::{
    evidence::{COPIES, Key, Origin, Push, Reception, Terminal, now_ms},
    world::World,
};

/// Topics that back-ends push to.
pub const NEWS_TOPICS: u32 = 3;
/// The password of every user that logs in with one.
pub(crate) const PASSWORD: &str = "correct-horse";
/// The topic that terminals publish to.
pub const CHAT: &str = "chat/room";
/// The topic that comes in over the bridge.
pub const OUTSIDE: &str = "outside/news";
/// The topic of wills.
pub(crate) const WILLS: &str = "wills";
/// The topic of large messages.
const LARGE: &str = "large";
/// The only terminal that publishes them.
const LARGE_PUBLISHER: Terminal = Terminal(1);
/// Each terminal that publishes keeps a retained message in a topic below it.
pub(crate) const KEPT: &str = "kept";
/// Terminals are registered with this tag; its values are the numbers below [`GROUPS`].
pub const GROUP: &str = "group";
/// How many groups there are.
pub const GROUPS: u32 = 6;

/// What `docs/devices/reconnecting.md` recommends: a takeover may take 10 s.
const CONNACK_LIMIT_S: u64 = 15;
const BETWEEN_PUBLISHES: Duration = Duration::from_millis(300);
/// All commits wait behind a large message, so they are rare.
const BETWEEN_LARGE_MESSAGES: Duration = Duration::from_secs(30);
/// One in so many messages is not acknowledged: the terminal hangs up instead.
const HANG_UP_ONE_IN: u32 = 40;
/// A terminal that hangs up on a push that may be withdrawn stays away so long, unless the calm begins.
const ABSENCE: Duration = Duration::from_secs(3);

/// What kind of terminal it is: a pure function of its number.
#[derive(Clone, Debug)]
pub struct Profile {
    /// Which.
    pub terminal: Terminal,
    /// Whether its session outlives its connection.
    pub persistent: bool,
    /// MQTT 5, or else 3.1.1.
    pub v5: bool,
    /// What it subscribes to.
    pub filters: Vec<String>,
    /// A filter that overlaps one of those, and has another Subscription Identifier.
    pub overlap: Option<String>,
    /// Whether it publishes.
    pub publishes: bool,
    /// Whether it has a will.
    pub has_will: bool,
}

impl Profile {
    /// Three in four persistent; both versions; most subscribe to one topic, some to none; one in eight publishes, one
    /// in six has a will.
    pub fn of(terminal: Terminal) -> Self {
        let n = terminal.0;
        let persistent = n % 4 != 3;
        let mut filters = Vec::new();
        if n % 5 != 4 {
            filters.push(news_topic(n));
        }
        if persistent && n.is_multiple_of(6) {
            filters.push(CHAT.into());
        }
        if persistent && n % 9 == 1 {
            filters.push(WILLS.into());
        }
        if persistent && n % 7 == 2 {
            filters.push(OUTSIDE.into());
        }
        let publishes = n % 8 == 1;
        let has_will = n % 6 == 5;
        Self {
            terminal,
            persistent,
            v5: (n / 2).is_multiple_of(2),
            filters,
            overlap: None,
            publishes,
            has_will,
        }
    }

    /// The same for a run that begins at level 9: some terminals receive both the messages and the wills of others, some
    /// have overlapping subscriptions, and some receive large messages.
    pub fn at_level_9(terminal: Terminal) -> Self {
        let (n, mut profile) = (terminal.0, Self::of(terminal));
        if n.is_multiple_of(12) {
            profile.filters.push(WILLS.into());
        }
        if profile.persistent && n % 21 == LARGE_PUBLISHER.0 {
            profile.filters.push(LARGE.into());
        }
        if profile.persistent && profile.v5 && n % 8 == 4 && profile.filters.contains(&news_topic(n)) {
            profile.overlap = Some(format!("{}/#", news_topic(n)));
        }
        profile
    }

    fn has_large_messages(&self) -> bool {
        self.filters.iter().any(|filter| filter == LARGE)
    }
}

/// The group of a terminal.
pub fn group(terminal: Terminal) -> u32 {
    terminal.0 % GROUPS
}

/// One of the topics that back-ends push to.
pub fn news_topic(n: u32) -> String {
    format!("news/{}", n % NEWS_TOPICS)
}

/// A running terminal. Dropping it ends its task.
#[derive(Debug)]
pub struct Handle {
    /// Which.
    pub terminal: Terminal,
    wanted: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Handle {
    /// Starts a terminal that wants to be online.
    pub fn start(
        profile: Profile,
        token: String,
        edges: Vec<SocketAddrV4>,
        world: Arc<World>,
        seed: u64,
    ) -> Self {
        let terminal = profile.terminal;
        world.hand_out([(terminal, token)]);
        world.evidence().overlapping.extend(profile.overlap.is_some().then_some(terminal));
        let large_due = (terminal == LARGE_PUBLISHER && profile.has_large_messages()).then(Instant::now);
        let (wanted, wants) = watch::channel(true);
        let rng = StdRng::seed_from_u64(seed ^ u64::from(terminal.0).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let actor = Actor {
            profile,
            edges,
            world,
            wants,
            rng,
            subscribed: false,
            publishing: None,
            absent_until: Instant::now(),
            subacks_due: 0,
            large_due,
        };
        Self { terminal, wanted, task: tokio::spawn(actor.live()) }
    }

    /// Switches it on or off (without a DISCONNECT).
    pub fn set_online(&self, online: bool) {
        self.wanted.send_replace(online);
    }

    /// Whether it wants to be online.
    pub fn wants_online(&self) -> bool {
        *self.wanted.borrow()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Actor {
    profile: Profile,
    edges: Vec<SocketAddrV4>,
    world: Arc<World>,
    wants: watch::Receiver<bool>,
    rng: StdRng,
    /// Its persistent session exists and has its subscriptions: from now on it must never be gone.
    subscribed: bool,
    /// The PUBLISH that waits for its PUBACK, and when the last one was sent.
    publishing: Option<(Option<Key>, Instant)>,
    absent_until: Instant,
    /// SUBSCRIBE packets of this connection that have no response yet.
    subacks_due: usize,
    /// When it publishes its next large message, if it has any.
    large_due: Option<Instant>,
}

impl Actor {
    async fn live(mut self) {
        loop {
            if self.wants.wait_for(|wanted| *wanted).await.is_err() {
                return;
            }
            self.connect().await;
            self.world.went_offline(self.profile.terminal);
            let pause = self.rng.random_range(50..250);
            sleep(Duration::from_millis(pause)).await;
            while Instant::now() < self.absent_until && !self.world.is_calm() {
                sleep(Duration::from_millis(pause)).await;
            }
        }
    }

    /// One connection, from CONNECT to whatever ends it. Why it ended is not interesting: the oracle looks at what
    /// arrived, not at how.
    async fn connect(&mut self) {
        let will = self.profile.has_will.then(|| {
            let promised = self.world.subscribers(WILLS);
            self.world.propose(Push::new(Origin::Will(self.profile.terminal), promised))
        });
        let credential = self.world.credential(self.profile.terminal);
        let mut connection = self.dial(credential.clone(), will).with_connect_limit(CONNACK_LIMIT_S);
        let session_present = match connection.next().await {
            Ok(Incoming::Connected { session_present }) => session_present,
            Err(error) => {
                if credential.as_deref() == Some(PASSWORD) && is_denied(&error) {
                    self.world.evidence().features.denied.push((self.profile.terminal, now_ms()));
                }
                return self.world.failed_to_connect(self.profile.terminal, error.to_string());
            }
            Ok(_) => return self.world.failed_to_connect(self.profile.terminal, "no CONNACK".to_owned()),
        };
        let connected_at_ms = now_ms();
        if self.begin(&connection, session_present) {
            self.stay(&mut connection).await;
        }
        // It ends without DISCONNECT, whoever ends it. But a credential that was replaced may have been voided, which
        // discards the will.
        if let Some(key) = will.filter(|_| self.world.credential(self.profile.terminal) == credential) {
            self.world.will_is_due(key, connected_at_ms);
        }
    }

    fn dial(&mut self, token: Option<String>, will: Option<Key>) -> Connection {
        let will = will.map(|key| Message { topic: WILLS.into(), payload: key.payload(), retain: false });
        let login = Login {
            id: self.profile.terminal.to_string(),
            token,
            address: self.edges[self.rng.random_range(0..self.edges.len())],
            persistent: self.profile.persistent,
            will,
        };
        let connection = if self.profile.v5 { Connection::v5(&login) } else { Connection::v4(&login) };
        if self.profile.has_large_messages() { connection.with_large_packets() } else { connection }
    }

    async fn stay(&mut self, connection: &mut Connection) {
        let number = self.world.went_online(self.profile.terminal);
        if let Some((key, _)) = &mut self.publishing {
            // Its outcome stays unknown: a new client does not repeat what an old one sent.
            *key = None;
        }
        let mut wants = self.wants.clone();
        loop {
            tokio::select! {
                incoming = connection.next() => {
                    let Ok(incoming) = incoming else { return };
                    if !self.take(connection, number, incoming) { return }
                }
                _ = wants.wait_for(|wanted| !*wanted) => return,
            }
        }
    }

    /// After CONNACK. False: hang up.
    fn begin(&mut self, connection: &Connection, session_present: bool) -> bool {
        if self.profile.persistent && self.subscribed && !session_present {
            self.world.lost_session(self.profile.terminal);
        }
        let has_them = session_present && self.subscribed;
        has_them || self.profile.filters.is_empty() || self.subscribe(connection).is_ok()
    }

    fn subscribe(&mut self, connection: &Connection) -> Result<()> {
        self.subacks_due = 1 + usize::from(self.profile.overlap.is_some());
        let Some(overlap) = &self.profile.overlap else { return connection.subscribe(&self.profile.filters) };
        connection.subscribe_as(COPIES[0], &self.profile.filters)?;
        connection.subscribe_as(COPIES[1], std::slice::from_ref(overlap))
    }

    /// False: hang up.
    fn take(&mut self, connection: &Connection, number: u64, incoming: Incoming) -> bool {
        match incoming {
            Incoming::Subscribed if self.subacks_due > 1 => {
                self.subacks_due -= 1;
                true
            }
            Incoming::Subscribed => {
                self.subscribed = true;
                if self.profile.persistent {
                    self.world.subscribed(self.profile.terminal, &self.profile.filters);
                }
                true
            }
            Incoming::Published => {
                if let Some(key) = self.publishing.as_mut().and_then(|(key, _)| key.take()) {
                    self.world.accepted(key, None, None);
                }
                true
            }
            Incoming::Message { payload, receipt } => self.receive(connection, number, &payload, &receipt),
            Incoming::Connected { .. } | Incoming::Other => true,
        }
    }

    fn receive(
        &mut self,
        connection: &Connection,
        connection_number: u64,
        payload: &[u8],
        receipt: &Receipt,
    ) -> bool {
        let hangs_up = !self.world.is_calm() && self.rng.random_ratio(1, HANG_UP_ONE_IN);
        let key = Key::from_payload(payload).unwrap_or(Key(u64::MAX));
        if hangs_up {
            let evidence = self.world.evidence();
            if evidence.is_level_9 && evidence.pushes.get(&key).is_some_and(Push::may_be_withdrawn) {
                self.absent_until = Instant::now() + ABSENCE;
            }
        }
        self.world.received(Reception {
            terminal: self.profile.terminal,
            connection: connection_number,
            key,
            copy: receipt.identifier(),
            at_ms: now_ms(),
            acknowledged: !hangs_up,
        });
        !hangs_up && connection.acknowledge(receipt).is_ok() && self.publish(connection)
    }

    /// Publishes now and then, one at a time.
    fn publish(&mut self, connection: &Connection) -> bool {
        let busy = self
            .publishing
            .as_ref()
            .is_some_and(|(key, at)| key.is_some() || at.elapsed() < BETWEEN_PUBLISHES);
        if !self.profile.publishes || busy || self.world.is_calm() {
            return true;
        }
        let terminal = self.profile.terminal;
        let is_large = self.large_due.is_some_and(|due| due <= Instant::now());
        let retain = !is_large && self.rng.random_bool(0.5);
        let (origin, topic) = if is_large {
            self.large_due = Some(Instant::now() + BETWEEN_LARGE_MESSAGES);
            (Origin::Topic, LARGE.to_owned())
        } else if retain {
            (Origin::Retain(terminal), format!("{KEPT}/{terminal}"))
        } else {
            (Origin::Publish(terminal), CHAT.to_owned())
        };
        let key = self.world.propose(Push::new(origin, self.world.subscribers(&topic)));
        self.publishing = Some((Some(key), Instant::now()));
        let payload = if is_large { key.large_payload() } else { key.payload() };
        connection.publish(Message { topic, payload, retain }).is_ok()
    }
}
