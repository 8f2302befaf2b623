//! The evidence of a run, as plain data: what the cluster acknowledged and what the clients observed. The checks read
//! nothing else.

mod record;
mod rollback;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::{SystemTime, UNIX_EPOCH},
};

pub use self::{
    record::{Posted, Record},
    rollback::Rollback,
};

/// The Subscription Identifiers of overlapping subscriptions.
pub const COPIES: [usize; 2] = [1, 2];

/// A terminal of the run, by number; its terminal id is its [`fmt::Display`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Terminal(pub u32);

impl Terminal {
    /// The terminal of this id.
    pub fn from_id(id: &str) -> Option<Self> {
        id.strip_prefix("terminal-")?.parse().ok().map(Self)
    }
}

impl fmt::Display for Terminal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "terminal-{}", self.0)
    }
}

/// Our own number of a push, written in its payload: it identifies the push even when nobody learned its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub u64);

impl Key {
    /// About twice the default of `mqtt.packet_size_max`.
    const LARGE_LEN: usize = 2 << 20;

    /// The payload of this push.
    pub fn payload(self) -> Vec<u8> {
        format!("push {}", self.0).into_bytes()
    }

    /// The same as a large message.
    pub fn large_payload(self) -> Vec<u8> {
        let mut payload = self.payload();
        payload.extend_from_slice(&vec![b' '; Self::LARGE_LEN - payload.len()]);
        payload
    }

    /// Every fifth push of a back-end overtakes the ordinary ones.
    pub fn is_urgent(self) -> bool {
        self.0 % 5 == 2
    }

    /// The push of this payload.
    pub fn from_payload(payload: &[u8]) -> Option<Self> {
        let payload = if payload.len() == Self::LARGE_LEN { payload.trim_ascii_end() } else { payload };
        std::str::from_utf8(payload).ok()?.strip_prefix("push ")?.parse().ok().map(Self)
    }
}

/// A state of the conservation law (`dropped` whatever the reason).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// Still owed.
    Pending,
    /// The terminal acknowledged.
    Delivered,
    /// Written, and no acknowledgement will come.
    Sent,
    /// Time to live over first.
    Expired,
    /// Recalled.
    Cancelled,
    /// Replaced.
    Collapsed,
    /// Will not be delivered.
    Dropped,
}

impl State {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::Pending,
        Self::Delivered,
        Self::Sent,
        Self::Expired,
        Self::Cancelled,
        Self::Collapsed,
        Self::Dropped,
    ];

    /// Those that prove that the terminal did not get the push.
    pub const MISSED: [Self; 4] = [Self::Expired, Self::Cancelled, Self::Collapsed, Self::Dropped];
}

/// Who made a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A back-end, to terminals that are known beforehand: owed to them whatever becomes of their sessions.
    Identity,
    /// A back-end, to whoever is connected: who that was, the cluster decides.
    Online,
    /// A back-end, to a topic: owed to sessions. Also a large message, which has no known id and no other consumers.
    Topic,
    /// A terminal's QoS 1 PUBLISH: a topic push whose id nobody learns.
    Publish(Terminal),
    /// The same with RETAIN, to a topic of its own.
    Retain(Terminal),
    /// The will of one connection of a terminal: the same again, made by the cluster.
    Will(Terminal),
    /// A client of the broker behind the bridge; accepted when that broker acknowledges.
    Bridge,
}

/// A push that was proposed, and what is known of it.
#[derive(Clone, Debug)]
pub struct Push {
    /// Who made it.
    pub origin: Origin,
    /// Every push id answered for it: one, unless a rollback lost it or the cluster accepted it twice.
    pub ids: BTreeSet<u64>,
    /// Whether it was answered as accepted (PUBACK, for a PUBLISH).
    pub accepted: bool,
    /// When it was first proposed, ms since the epoch.
    pub proposed_at_ms: u64,
    /// When the cluster first confirmed that it is durable; for a will, that is the CONNACK.
    pub confirmed_at_ms: u64,
    /// Terminals that must be in its audience.
    pub promised: BTreeSet<Terminal>,
    /// Terminals that need not receive it although it does not expire: for example, it has QoS 0 or was recalled.
    pub excused: BTreeSet<Terminal>,
    /// Nobody may receive it for the first time after this moment, ms since the epoch.
    pub expires_at_ms: Option<u64>,
    /// A push with the same one that is released later replaces it for whoever was not handed it.
    pub collapse_key: Option<u32>,
    /// Of a push with a schedule, a pace or stages: nobody may receive it before this moment, ms since the epoch.
    pub released_from_ms: Option<u64>,
    /// Its label, as `KEY=VALUE`.
    pub label: Option<String>,
}

impl Push {
    /// One that is about to be made, with nothing special.
    pub fn new(origin: Origin, promised: BTreeSet<Terminal>) -> Self {
        Self {
            origin,
            ids: BTreeSet::new(),
            accepted: false,
            proposed_at_ms: now_ms(),
            confirmed_at_ms: 0,
            promised,
            excused: BTreeSet::new(),
            expires_at_ms: None,
            collapse_key: None,
            released_from_ms: None,
            label: None,
        }
    }

    /// Whether a recall, its expiry or a later push may end it before it is acknowledged.
    pub fn may_be_withdrawn(&self) -> bool {
        !self.excused.is_empty() || self.expires_at_ms.is_some() || self.collapse_key.is_some()
    }
}

/// One PUBLISH as a terminal received it, written down before the acknowledgement was sent.
#[derive(Clone, Copy, Debug)]
pub struct Reception {
    /// Who received it.
    pub terminal: Terminal,
    /// On which of the run's connections.
    pub connection: u64,
    /// Which push.
    pub key: Key,
    /// Its Subscription Identifier, if it has exactly one.
    pub copy: Option<usize>,
    /// When, ms since the epoch.
    pub at_ms: u64,
    /// Whether the terminal then acknowledged (some are told to hang up instead).
    pub acknowledged: bool,
}

/// The answer of `Status` for a push.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Terminals it is for.
    pub audience: u64,
    /// By state.
    pub by_state: BTreeMap<State, u64>,
}

/// Where every terminal of a push stands, when all is quiet.
#[derive(Clone, Debug, Default)]
pub struct FinalStatus {
    /// The counts.
    pub counts: Counts,
    /// The lists behind them.
    pub terminals: BTreeMap<State, BTreeSet<Terminal>>,
}

/// Terminals listed as delivered at some moment of the run; receptions up to `receptions` had been written down when
/// the answer arrived.
#[derive(Clone, Debug)]
pub struct Observation {
    /// Which push.
    pub key: Key,
    /// Its counts then.
    pub counts: Counts,
    /// Who is listed as delivered.
    pub delivered: BTreeSet<Terminal>,
    /// How much of [`Evidence::receptions`] there was.
    pub receptions: usize,
    /// When the list was asked for, ms since the epoch.
    pub asked_at_ms: u64,
    /// When the list and the counts had arrived.
    pub answered_at_ms: u64,
}

/// A push made while every node was ready, to terminals that had their CONNACK.
#[derive(Clone, Debug)]
pub struct Probe {
    /// Which push.
    pub key: Key,
    /// When it was accepted, ms since the epoch.
    pub accepted_at_ms: u64,
    /// Who was connected.
    pub connected: BTreeSet<Terminal>,
}

/// What somebody new was told of retained messages while nobody published.
#[derive(Clone, Debug)]
pub struct Look {
    /// The last one of each terminal whose PUBLISH was acknowledged.
    pub kept: BTreeMap<Terminal, Key>,
    /// What came.
    pub found: BTreeSet<Key>,
}

/// A node's applied position and the digest of its tables there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The node.
    pub node: u64,
    /// Its applied log position.
    pub applied: u64,
    /// The digest.
    pub digest: String,
}

/// Everything a run leaves.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// Whether the cluster had level 9 from the start of the run, so that `docs/start/guarantees.md` applies throughout.
    pub is_level_9: bool,
    /// Terminals that subscribe to their topic of news once for each of [`COPIES`].
    pub overlapping: BTreeSet<Terminal>,
    /// All pushes.
    pub pushes: BTreeMap<Key, Push>,
    /// All receptions, in order of time.
    pub receptions: Vec<Reception>,
    /// Made while faults went on.
    pub observations: Vec<Observation>,
    /// Made in the calm after each fault.
    pub probes: Vec<Probe>,
    /// Of pushes with a known id, at the end.
    pub finals: BTreeMap<Key, FinalStatus>,
    /// Of replicas, whenever asked.
    pub digests: Vec<Digest>,
    /// At retained messages, in the calm after each fault.
    pub looks: Vec<Look>,
    /// Persistent sessions that were gone at a CONNECT: (terminal, when).
    pub lost_sessions: Vec<(Terminal, u64)>,
    /// Restores and recoveries, the earliest first.
    pub rollbacks: Vec<Rollback>,
    /// Ids of accepted pushes that the cluster reported as not found.
    pub not_found: BTreeSet<u64>,
    /// Ids of lost pushes that it still has at the end.
    pub found_again: BTreeSet<u64>,
    /// What the other ends of the features saw.
    pub features: Record,
}

impl Evidence {
    /// The last message that each terminal retained, of those that were acknowledged and cannot be lost.
    pub fn retained(&self) -> BTreeMap<Terminal, Key> {
        let accepted = self.pushes.iter().filter(|(_, push)| self.is_kept(push));
        accepted.filter_map(|(key, _)| Some((self.retained_by(*key)?, *key))).collect()
    }

    /// The pushes that the cluster must have, with their ids, the oldest first.
    pub fn kept_ids(&self) -> impl DoubleEndedIterator<Item = (Key, u64)> {
        let kept = |push: &Push| push.ids.iter().copied().find(|id| !self.is_lost(*id));
        self.pushes.iter().filter_map(move |(key, push)| Some((*key, kept(push)?)))
    }

    /// The ids of the pushes that rollbacks lost.
    pub fn lost_ids(&self) -> impl Iterator<Item = u64> {
        self.pushes.values().flat_map(|push| &push.ids).copied().filter(|id| self.is_lost(*id))
    }

    /// The accepted pushes that were proposed while all features were on.
    pub fn accepted_with_features(&self) -> impl Iterator<Item = (Key, &Push)> {
        let counts =
            |push: &Push| push.accepted && self.features.since_ms.is_some_and(|ms| push.proposed_at_ms > ms);
        self.pushes.iter().filter(move |(_, push)| counts(push)).map(|(key, push)| (*key, push))
    }

    /// Who retained this message.
    pub fn retained_by(&self, key: Key) -> Option<Terminal> {
        match self.pushes.get(&key)?.origin {
            Origin::Retain(terminal) => Some(terminal),
            _ => None,
        }
    }
}

/// Milliseconds since the epoch.
pub fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis().try_into().unwrap_or(u64::MAX))
}
