//! The profile of a run: the size of the world, its latencies and limits, and the kinds of its terminals.

use std::fmt;

use cluster_proto::Level;
use harness::Version;
use rand::{RngExt as _, SeedableRng as _, rngs::ChaCha12Rng, seq::IndexedRandom as _};
use serde::{Deserialize, Serialize};

use crate::scheduler::{MS, Micros};

/// The number of control nodes.
pub(crate) const SEEDS: usize = 3;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) edges: usize,
    pub(crate) shards: u16,
    /// The level at the start.
    pub(crate) level: Level,
    /// Whether connects, disconnects and publishes are recorded as events.
    pub(crate) has_events: bool,
    pub(crate) timing: Timing,
    pub(crate) limits: Limits,
    /// The last one only reads the retained messages at the end.
    pub(crate) terminals: Vec<TerminalKind>,
    /// See [`Self::focus_on_share`].
    pub(super) is_share_only: bool,
    /// See [`Self::add_phones`].
    pub(crate) has_phones: bool,
    /// See [`Self::add_people`].
    pub(crate) has_people: bool,
    /// Terminals are deleted, and registered while they are connected.
    pub(crate) changes_registry: bool,
    /// Pushes with a collapse key also have plans, and pushes for people also have collapse keys.
    #[serde(default)]
    pub(crate) mixes_collapses: bool,
    /// The cluster's settings change, and edges follow them.
    #[serde(default)]
    pub(crate) changes_settings: bool,
    /// A second app has broad pushes pending when the level rises.
    pub(crate) has_idle_app: bool,
    /// See [`Self::wait_when_full`].
    pub(crate) waits_when_full: bool,
    /// See [`Self::add_copies`].
    #[serde(default)]
    pub(crate) has_copies: bool,
    /// Phones are imported with native addresses, some use the webhook, and pushes are notifications.
    #[serde(default)]
    pub(crate) has_imports: bool,
    /// Pushes for people have a fallback per user, and a guest without a device gets some and is erased.
    #[serde(default)]
    pub(crate) has_user_fallbacks: bool,
    /// By edge and by control node: the highest level that it supports. Empty if all support the newest.
    #[serde(default)]
    pub(super) edge_levels: Vec<Level>,
    #[serde(default)]
    pub(super) node_levels: Vec<Level>,
    /// How many wakes the services do not simply accept, until the faults stop.
    pub(crate) wake_failure_percent: u64,
    /// If set, the leader restores a resume item by item, with up to this much time between two steps.
    pub(crate) resume_step: Option<Micros>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Timing {
    /// The usual delay of a frame or packet is below this.
    pub(crate) network: Micros,
    /// The same for a commit.
    pub(crate) commit: Micros,
    /// The same for a message between two threads.
    pub(crate) thread: Micros,
    /// One in so many delays is a stall; 0 for none.
    pub(crate) stall_every: u64,
    pub(crate) stall_max: Micros,
    /// The most that a clock gains or loses, in parts per million.
    pub(crate) drift: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Limits {
    pub(crate) in_flight: u16,
    /// The window for the QoS 1 pushes of shares, if that is larger.
    pub(crate) shared_in_flight: u16,
    pub(crate) receive_maximum: u16,
    pub(crate) payload_cache_bytes: usize,
    pub(crate) shard_inbox: usize,
    pub(crate) socket_bytes: usize,
    pub(crate) owed_per_terminal: u64,
    pub(crate) table_cache_bytes: usize,
    /// The budget of a log entry for work that can be deferred.
    pub(crate) step_rows: u32,
    pub(crate) retention_ms: u64,
    /// The app's rate limit, which here applies to terminals only; 0 for none.
    pub(crate) pushes_per_s: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct TerminalKind {
    #[serde(with = "StoredVersion")]
    pub(crate) version: Version,
    /// Otherwise it is anonymous.
    pub(crate) is_registered: bool,
    /// A durable terminal always resumes its session, and is promised the topics that it subscribes to. Any other
    /// mixes clean and short-lived sessions.
    pub(crate) is_durable: bool,
    /// Its Receive Maximum in MQTT 5.
    pub(crate) window: u16,
    pub(crate) ack_delay: Micros,
    /// It does not connect until the faults have stopped and all wakes and fallbacks are done.
    pub(crate) is_sleeper: bool,
    /// It asks for metadata and recall notices.
    pub(crate) has_metadata: bool,
    /// Its Maximum Packet Size excludes the largest messages.
    #[serde(default)]
    pub(crate) has_packet_limit: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Version")]
enum StoredVersion {
    V31,
    V311,
    V5,
}

/// Returns one of the options.
pub(super) fn one_of<T: Copy>(random: &mut ChaCha12Rng, options: &[T]) -> T {
    *options.choose(random).expect("at least one option")
}

impl Profile {
    pub(super) fn draw(random: &mut ChaCha12Rng) -> Self {
        let count = random.random_range(2..=6);
        let mut terminals: Vec<_> = (0..count).map(|index| TerminalKind::draw(random, index == 0)).collect();
        let (version, window) = (Version::V5, u16::MAX);
        terminals.push(TerminalKind {
            version,
            is_registered: true,
            is_durable: false,
            window,
            ack_delay: 0,
            is_sleeper: false,
            has_metadata: false,
            has_packet_limit: false,
        });
        Self {
            edges: one_of(random, &[1, 2, 2, 3]),
            shards: one_of(random, &[1, 2, 2, 3]),
            level: one_of(
                random,
                &[Level::V0_1, Level::V0_2, Level::V0_3, Level::NEWEST, Level::NEWEST, Level::NEWEST],
            ),
            has_events: random.random_ratio(1, 3),
            timing: Timing {
                network: one_of(random, &[200, 2 * MS, 30 * MS]),
                commit: one_of(random, &[MS, 5 * MS, 60 * MS]),
                thread: one_of(random, &[20, 300, 3 * MS]),
                stall_every: one_of(random, &[0, 1_000, 100, 20]),
                stall_max: one_of(random, &[20 * MS, 200 * MS, 1_200 * MS]),
                drift: one_of(random, &[0, 500, 10_000]),
            },
            limits: Limits {
                in_flight: one_of(random, &[1, 2, 8, 64]),
                shared_in_flight: 0,
                receive_maximum: one_of(random, &[1, 4, 128]),
                payload_cache_bytes: one_of(random, &[0, 2_000, 64 << 20]),
                shard_inbox: one_of(random, &[1, 4, 1_024]),
                socket_bytes: one_of(random, &[32 << 10, 1 << 20]),
                owed_per_terminal: one_of(random, &[4, 10_000, 10_000, 10_000]),
                table_cache_bytes: one_of(random, &[0, 1 << 20]),
                step_rows: tables::STEP_ROWS,
                retention_ms: one_of(random, &[25_000, 3_600_000]),
                // Drawn from a fork of the generator, so that the seeds in tests draw the same operations.
                pushes_per_s: one_of(&mut fork(random), &[0, 0, 0, 0, 0, 0, 3, 20]),
            },
            terminals,
            is_share_only: false,
            has_phones: false,
            has_people: false,
            changes_registry: false,
            mixes_collapses: false,
            changes_settings: false,
            has_idle_app: false,
            waits_when_full: false,
            has_copies: false,
            has_imports: false,
            has_user_fallbacks: false,
            edge_levels: Vec::new(),
            node_levels: Vec::new(),
            wake_failure_percent: 0,
            resume_step: None,
        }
    }

    /// Makes all topic messages QoS 2 messages for the share, and most members slow and their sessions short. Otherwise a
    /// session rarely ends in the middle of such an exchange.
    pub(super) fn focus_on_share(&mut self) {
        self.is_share_only = true;
        let active = self.active();
        for kind in &mut self.terminals[1..active] {
            (kind.is_durable, kind.ack_delay) = (false, 80 * MS);
        }
    }

    /// Turns on wakes, inboxes and fallbacks.
    pub(super) fn add_wakes(&mut self, random: &mut ChaCha12Rng) {
        (self.has_phones, self.level) = (true, Level::NEWEST);
        self.wake_failure_percent = one_of(random, &[0, 20, 50, 90]);
    }

    /// Turns on wakes and metadata, and adds two terminals that depend on wakes.
    pub(super) fn add_phones(&mut self, random: &mut ChaCha12Rng) {
        self.add_wakes(random);
        for _ in 0..2 {
            let sleeper = TerminalKind { is_sleeper: true, ..TerminalKind::draw(random, true) };
            self.terminals.insert(self.active(), sleeper);
        }
        for kind in &mut self.terminals {
            kind.has_metadata = kind.version == Version::V5 && random.random_ratio(4, 5);
        }
    }

    /// Prepares for users who sign in and out. That ends sessions, so no terminal is durable.
    pub(super) fn add_people(&mut self) {
        (self.has_people, self.level, self.limits.owed_per_terminal) = (true, Level::NEWEST, 10_000);
        for kind in &mut self.terminals {
            (kind.is_registered, kind.is_durable) = (true, false);
        }
    }

    /// Sets `--when-full wait`, with backlogs so short that publishers are slowed and refused.
    pub(super) fn wait_when_full(&mut self) {
        (self.waits_when_full, self.level, self.limits.owed_per_terminal) = (true, Level::NEWEST, 2);
        self.limits.shared_in_flight = 4 * self.limits.in_flight;
    }

    /// Sets `mqtt.copy_per_subscription`. MQTT 5 clients give their overlapping subscriptions identifiers, and at least
    /// one of them is durable.
    pub(super) fn add_copies(&mut self) {
        (self.has_copies, self.level) = (true, Level::NEWEST);
        (self.terminals[0].version, self.terminals[0].is_durable) = (Version::V5, true);
    }

    /// Gives some edges an older level. If the cluster's level need not rise, some control nodes may have that level
    /// instead, and the edges then change their frames from link to link.
    pub(super) fn add_older_links(&mut self, random: &mut ChaCha12Rng) {
        let is_of_leaders = self.level < Level::NEWEST && !self.has_idle_app && random.random_bool(0.5);
        let (levels, count, older) = match is_of_leaders {
            true => (&mut self.node_levels, SEEDS, self.level),
            false => (
                &mut self.edge_levels,
                self.edges,
                one_of(random, &[Level::V0_1, Level::V0_2, Level::V0_3, Level::V0_3]),
            ),
        };
        levels.extend((0..count).map(|_| one_of(random, &[older, Level::NEWEST])));
        levels[random.random_range(0..count)] = older;
    }

    /// Returns the lowest level that a link of this edge can have.
    pub(crate) fn oldest_link(&self, edge: usize) -> Level {
        (0..SEEDS).map(|node| self.link_level(edge, node)).fold(Level::NEWEST, Level::min)
    }

    /// Returns the level that an edge and a control node negotiate.
    pub(crate) fn link_level(&self, edge: usize, node: usize) -> Level {
        let both = self.edge_levels.get(edge).into_iter().chain(self.node_levels.get(node));
        both.copied().min().unwrap_or(Level::NEWEST)
    }

    /// Returns the number of terminals that operations use, which is also the index of the reader.
    pub(crate) fn active(&self) -> usize {
        self.terminals.len() - 1
    }
}

impl TerminalKind {
    fn draw(random: &mut ChaCha12Rng, must_register: bool) -> Self {
        Self {
            version: one_of(random, &[Version::V311, Version::V5]),
            is_registered: must_register || random.random_ratio(3, 4),
            is_durable: random.random_ratio(3, 5),
            window: one_of(random, &[1, 3, u16::MAX]),
            ack_delay: one_of(random, &[0, 0, 5 * MS, 80 * MS]),
            is_sleeper: false,
            has_metadata: false,
            has_packet_limit: false,
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { edges, shards, level, has_events, timing, limits, .. } = self;
        writeln!(
            f,
            "{edges} edges of {shards} shards, level {level}, events: {has_events}\n{timing:?}\n{limits:?}"
        )?;
        if self.waits_when_full {
            writeln!(f, "publishers wait for full backlogs")?;
        }
        if self.has_copies {
            writeln!(f, "with a copy for each Subscription Identifier")?;
        }
        for (who, levels) in [("edges", &self.edge_levels), ("control nodes", &self.node_levels)] {
            if !levels.is_empty() {
                writeln!(f, "the {who} support {levels:?}")?;
            }
        }
        if let Some(delay) = self.resume_step {
            writeln!(f, "resumes take steps up to {delay} µs apart")?;
        }
        if self.has_phones {
            writeln!(f, "with phones; {} % of the wakes fail", self.wake_failure_percent)?;
        }
        if self.has_imports {
            writeln!(f, "with native addresses and a webhook")?;
        }
        let mut kinds = self.terminals.iter().take(self.active()).enumerate();
        kinds.try_for_each(|(index, kind)| writeln!(f, "terminal-{index}: {kind:?}"))
    }
}

/// Returns a generator that is seeded from `random`, without advancing `random`.
fn fork(random: &mut ChaCha12Rng) -> ChaCha12Rng {
    let position = random.get_word_pos();
    let fork = ChaCha12Rng::from_rng(random);
    random.set_word_pos(position);
    fork
}
