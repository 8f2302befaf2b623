//! Draws the operations of a plan.
//!
//! Each seed turns a random subset of the kinds of operation off, because a fault that is always on hides others. Times
//! are clustered and terminals are often reused, because races need operations that are close together.

use cluster_proto::{
    Qos,
    fallback::{FallbackOptions, Proof, Reached, Unless},
    wake::{Form, Service},
};
use rand::{RngExt as _, rngs::ChaCha12Rng, seq::IndexedRandom as _};

use super::{
    Step,
    operation::{
        BackEndOp, ControlFault, EdgeFault, Failure, Farewell, Manner, Operation, PhoneOp, Push, Target,
        TerminalOp, Waking, Will,
    },
    profile::{Profile, one_of},
};
use crate::{
    message::{BURST_MAX, JOBS, NEWS, NEWS_FILTERS, SECRET, SERVICES, SHARE, STATES, WILLS},
    scheduler::{MS, SECOND},
};

/// What the kinds of operation draw from.
struct Drawer<'a> {
    random: &'a mut ChaCha12Rng,
    profile: &'a Profile,
    /// The terminal of the last operation.
    terminal: usize,
    /// The features that this seed uses.
    qos: Vec<Qos>,
    topics: Vec<(&'static str, &'static str)>,
}

type Kind = fn(&mut Drawer<'_>) -> Operation;

/// Each kind with its weight.
const KINDS: &[(u32, Kind)] = &[
    (14, |d| d.of_terminal(|d| TerminalOp::Connect { edge: d.edge(), old: d.farewell() })),
    (4, |d| d.of_terminal(|d| TerminalOp::Leave { how: d.farewell(), for_ms: d.duration_ms() })),
    (8, |d| d.of_terminal(Drawer::subscribe)),
    (3, |d| d.of_terminal(|d| TerminalOp::Unsubscribe { filter: d.topic().1 })),
    (14, |d| d.of_terminal(Drawer::publish)),
    (3, |d| d.of_terminal(Drawer::will)),
    (3, |d| d.of_terminal(|d| TerminalOp::HoldAcknowledgements { for_ms: d.one_of(&[300, 3_000, 600_000]) })),
    (2, |d| d.of_terminal(|d| TerminalOp::StopReading { for_ms: d.duration_ms() })),
    (16, |d| Operation::BackEnd(BackEndOp::Push(d.push(false)))),
    (10, |d| Operation::BackEnd(BackEndOp::Push(d.push(true)))),
    (5, |d| Operation::BackEnd(BackEndOp::Recall { back: d.one_of(&[0, 0, 1, 2, 5]) })),
    (2, |d| Operation::BackEnd(BackEndOp::LogOut { terminal: d.terminal(), everything: d.random.random() })),
    (1, |d| Operation::BackEnd(BackEndOp::Revoke { terminal: d.terminal() })),
    (1, |d| Operation::BackEnd(BackEndOp::Kick { terminal: d.terminal() })),
    (2, |d| Operation::BackEnd(BackEndOp::Rules { deny: d.random.random() })),
    (1, |_| Operation::BackEnd(BackEndOp::RaiseLevel)),
    (5, |d| {
        let after_frames = d.one_of(&[0, 1, 2, 3, 5, 8, 13]);
        Operation::Edge(d.edge(), EdgeFault::CutLink { after_frames, is_silent: d.random.random_ratio(1, 4) })
    }),
    (1, |d| Operation::Edge(d.edge(), EdgeFault::Isolate { for_ms: d.duration_ms() })),
    (2, |d| Operation::Edge(d.edge(), EdgeFault::Pause { for_ms: d.duration_ms() })),
    (1, |d| {
        Operation::Edge(d.edge(), EdgeFault::Kill { for_ms: d.duration_ms(), is_silent: d.random.random() })
    }),
    (1, |d| Operation::Edge(d.edge(), EdgeFault::Stop { for_ms: d.duration_ms() })),
    (3, |d| {
        let partition = Failure::Partition { for_ms: d.duration_ms() };
        let how = d.one_of(&[Failure::Crash, Failure::Crash, Failure::Vanish, partition]);
        let (after_entries, election_ms) = (d.random.random_range(0..4), d.one_of(&[10, 300, 2_000]));
        Operation::Control(ControlFault::ChangeLeader { after_entries, how, election_ms })
    }),
    (1, |d| Operation::Control(ControlFault::LoseQuorum { for_ms: d.one_of(&[300, 2_000, 7_000]) })),
    (2, |d| Operation::Control(ControlFault::RefuseProposals { count: d.random.random_range(1..4) })),
    (2, |d| Operation::Control(ControlFault::LoseResponses { count: d.random.random_range(1..4) })),
    (2, |d| Operation::Control(ControlFault::LoseHints { for_ms: d.one_of(&[5, 100, 2_000]) })),
    (1, |d| Operation::Control(d.one_of(&[ControlFault::Checkpoint, ControlFault::RestartFollower]))),
];

/// The additional kinds of a run in which terminals come and go.
const REGISTRY_KINDS: &[(u32, Kind)] = &[
    (2, |d| Operation::BackEnd(BackEndOp::Register { terminal: d.terminal() })),
    (3, |d| Operation::BackEnd(BackEndOp::Delete { terminal: d.terminal() })),
];

/// The additional kinds of a run with phones.
const PHONE_KINDS: &[(u32, Kind)] = &[
    (5, |d| Operation::Phone(d.terminal(), PhoneOp::Register)),
    (6, |d| Operation::Phone(d.terminal(), PhoneOp::Fetch)),
    (3, |d| Operation::Phone(d.terminal(), PhoneOp::Open)),
    (3, |d| Operation::Phone(d.terminal(), PhoneOp::IgnoreWakes { for_ms: d.one_of(&[3_000, 600_000]) })),
    (4, |d| Operation::BackEnd(BackEndOp::Recall { back: d.one_of(&[0, 0, 1, 5]) })),
    (1, |d| {
        let (service, is_set) = (d.one_of(&SERVICES), d.random.random_ratio(2, 3));
        Operation::BackEnd(BackEndOp::Account { service, is_set })
    }),
];
/// The additional kinds of a run with imports.
const IMPORT_KINDS: &[(u32, Kind)] = &[
    (4, |d| Operation::BackEnd(BackEndOp::Import { terminal: d.terminal() })),
    (1, |d| {
        Operation::BackEnd(BackEndOp::Account {
            service: Service::Webhook,
            is_set: d.random.random_ratio(2, 3),
        })
    }),
];
/// The kind that no run with phones lacks.
const PHONE_PUSH: (u32, Kind) = (20, |d| Operation::BackEnd(BackEndOp::Push(d.phone_push())));

pub(super) fn steps(random: &mut ChaCha12Rng, profile: &Profile) -> Vec<Step> {
    let mut kinds = some_of(random, KINDS);
    if profile.changes_registry {
        kinds.extend(REGISTRY_KINDS);
    }
    if profile.has_phones {
        kinds.extend(some_of(random, PHONE_KINDS));
        kinds.push(PHONE_PUSH);
    }
    if profile.has_imports {
        kinds.extend(IMPORT_KINDS);
    }
    let qos = some_of(random, &[Qos::AtMostOnce, Qos::AtLeastOnce, Qos::AtLeastOnce, Qos::ExactlyOnce]);
    let news = NEWS_FILTERS.map(|filter| (NEWS[0], filter));
    let others = [(NEWS[1], NEWS_FILTERS[1]), (JOBS, SHARE), (JOBS, SHARE), (SECRET, SECRET)];
    let topics = some_of(random, &[&news[..], &others].concat());
    let (mut qos, mut topics) =
        if profile.is_share_only { (vec![Qos::ExactlyOnce], vec![(JOBS, SHARE)]) } else { (qos, topics) };
    if profile.has_copies {
        qos.extend([Qos::ExactlyOnce; 2]);
        topics.extend(news);
    }
    let mut drawer = Drawer { random, profile, terminal: 0, qos, topics };
    let mut operations = Vec::new();
    for terminal in 0..profile.active() {
        let connect = TerminalOp::Connect { edge: drawer.edge(), old: Farewell::Close };
        let first = [drawer.will(), connect, drawer.subscribe(), drawer.subscribe()];
        operations.extend(first.map(|op| (SECOND, Operation::Terminal(terminal, op))));
        for filter in NEWS_FILTERS.into_iter().filter(|_| profile.has_copies) {
            let subscribe = TerminalOp::Subscribe { filter, qos: drawer.qos() };
            operations.push((SECOND, Operation::Terminal(terminal, subscribe)));
        }
        let address = match profile.has_imports && terminal.is_multiple_of(2) {
            true => Operation::BackEnd(BackEndOp::Import { terminal }),
            false => Operation::Phone(terminal, PhoneOp::Register),
        };
        operations.extend(profile.has_phones.then_some((SECOND, address)));
    }
    let mut at = 2 * SECOND;
    for _ in 0..drawer.random.random_range(40..240) {
        let gap_max = drawer.one_of(&[MS, 10 * MS, 10 * MS, 100 * MS, 100 * MS, 1_500 * MS]);
        at += drawer.random.random_range(1..gap_max);
        let (_, kind) =
            kinds.choose_weighted(drawer.random, |(weight, _)| *weight).expect("positive weights");
        operations.push((at, kind(&mut drawer)));
    }
    operations
        .into_iter()
.filter(|(_, operation)| !matches!(operation, Operation::Terminal(index, _) if profile.terminals[*index].is_sleeper))
        .enumerate()
        .map(|(number, (at, operation))| Step { number, at, operation })
        .collect()
}

/// Returns about two thirds of the options, and at least one.
fn some_of<T: Copy>(random: &mut ChaCha12Rng, options: &[T]) -> Vec<T> {
    let mut some: Vec<T> = options.iter().copied().filter(|_| random.random_ratio(2, 3)).collect();
    if some.is_empty() {
        some.push(one_of(random, options));
    }
    some
}

impl Drawer<'_> {
    fn one_of<T: Copy>(&mut self, options: &[T]) -> T {
        one_of(self.random, options)
    }

    fn of_terminal(&mut self, draw: impl FnOnce(&mut Self) -> TerminalOp) -> Operation {
        Operation::Terminal(self.terminal(), draw(self))
    }

    fn terminal(&mut self) -> usize {
        if self.random.random() {
            self.terminal = self.random.random_range(0..self.profile.active());
        }
        self.terminal
    }

    fn edge(&mut self) -> usize {
        self.random.random_range(0..self.profile.edges)
    }

    fn qos(&mut self) -> Qos {
        one_of(self.random, &self.qos)
    }

    /// Returns a topic, and a filter that matches it.
    fn topic(&mut self) -> (&'static str, &'static str) {
        one_of(self.random, &self.topics)
    }

    /// Returns a time below or above the timeouts of takeovers, leases and lost edges.
    fn duration_ms(&mut self) -> u64 {
        let most = self.one_of(&[100, 1_000, 3_000, 7_000, 14_000]);
        self.random.random_range(most / 4..=most)
    }

    fn farewell(&mut self) -> Farewell {
        self.one_of(&[Farewell::Disconnect, Farewell::LateDisconnect, Farewell::Close, Farewell::Vanish])
    }

    /// Returns a number of messages and their padding. A few bursts exceed a page of owed pushes, or a socket's buffer.
    fn burst(&mut self) -> (u64, usize) {
        match self.random.random_range(0..100) {
            0 => (BURST_MAX * 3 / 4, 0),
            1..3 => (8, 20_000),
            3..25 => (self.random.random_range(2..5), 0),
            _ => (1, self.one_of(&[0, 0, 600])),
        }
    }

    fn subscribe(&mut self) -> TerminalOp {
        let filter = self.topic().1;
        TerminalOp::Subscribe {
            filter: self.one_of(&[filter, filter, filter, STATES, WILLS]),
            qos: self.qos(),
        }
    }

    fn publish(&mut self) -> TerminalOp {
        let topic = self.topic().0;
        let topic = self.random.random_ratio(4, 5).then_some(topic);
        let (count, padding) = self.burst();
        TerminalOp::Publish { topic, qos: self.qos(), count, padding }
    }

    fn will(&mut self) -> TerminalOp {
        let will = Will { qos: self.qos(), delay_s: self.one_of(&[0, 0, 0, 2]) };
        TerminalOp::Will(self.random.random_ratio(2, 3).then_some(will))
    }

    /// Returns a push that usually wakes and often has a fallback, without the options that the API refuses then.
    fn phone_push(&mut self) -> Push {
        let push = self.push(true);
        let wake = Waking {
            form: self.one_of(&[Form::Sealed, Form::Sealed, Form::Signal, Form::Plain]),
            grace_ms: self.one_of(&[0, 300, 5_000]),
        };
        let mut fallback = FallbackOptions {
            after_ms: self.one_of(&[1_000, 2_000, 6_000]),
            unless: self.one_of(&[Unless::Delivered, Unless::Delivered, Unless::Opened]),
        };
        if self.profile.has_imports {
            let proof = self.one_of(&[Proof::Delivered, Proof::Displayed, Proof::Opened]);
            fallback.unless = Reached { proof, counts_native: self.random.random_ratio(3, 4) }.into();
        }
        Push {
            to: if matches!(push.to, Target::Topic(_)) { Target::All } else { push.to },
            qos: push.qos.max(Qos::AtLeastOnce),
            padding: push.padding.min(600),
            manner: if push.manner == Manner::NowOrNever { Manner::Plain } else { push.manner },
            wake: self.random.random_ratio(5, 6).then_some(wake),
            fallback: self.random.random_ratio(1, 2).then_some(fallback),
            ..push
        }
    }

    fn push(&mut self, is_special: bool) -> Push {
        let (terminal, topic) = (self.terminal(), Target::Topic(self.topic().0));
        let own = Target::Terminal(terminal);
        let to = self.one_of(&[
            own,
            own,
            Target::Alias(terminal),
            Target::Tag,
            Target::All,
            Target::Online,
            topic,
            topic,
        ]);
        let (count, padding) = self.burst();
        let plain = Push {
            to,
            qos: self.qos(),
            count,
            padding,
            is_urgent: false,
            ttl_ms: None,
            manner: Manner::Plain,
            wake: None,
            fallback: None,
        };
        if !is_special {
            return plain;
        }
        let is_named = !matches!(to, Target::Online | Target::Topic(_));
        let manner = match self.random.random_range(0..10) {
            0..3 if is_named => Manner::Collapse(self.random.random_range(0..2)),
            3 => Manner::NowOrNever,
            4 => Manner::Scheduled {
                after_ms: self.duration_ms(),
                late_audience: is_named && self.random.random(),
            },
            5 => Manner::Paced { over_ms: self.duration_ms() },
            6 if plain.qos != Qos::AtMostOnce => Manner::Staged,
            _ => Manner::Plain,
        };
        let ttl_ms = self.duration_ms();
        let ttl_ms = self.random.random_ratio(2, 5).then_some(ttl_ms);
        Push { is_urgent: self.random.random_ratio(1, 3), ttl_ms, manner, ..plain }
    }
}
