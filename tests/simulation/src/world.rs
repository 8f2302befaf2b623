//! Runs a plan: routes each event to its part of the world, stops the faults, and waits until everything has settled.

use std::{
    panic::{self, AssertUnwindSafe},
    time::Duration,
};

use cluster_proto::{Qos, credential::SigningKey};
use control::machine::Question;
use fabric_core::link::Who;
use rand::{SeedableRng as _, rngs::ChaCha12Rng};
use tokio::sync::oneshot;

use crate::{
    back_end::{self, BackEnd},
    context::Context,
    control::Control,
    coverage::Coverage,
    edges::{self, Edge},
    event::{EdgeEvent, Event, Segment},
    links::Links,
    message::{self, Key, STATES},
    oracle::{Oracle, REACHED_WITHIN, Violation},
    people,
    phone::Phone,
    plan::{
        Plan, Step,
        operation::{Manner, Operation, Push, Target, TerminalOp},
        people::MORNING,
        profile::TerminalKind,
    },
    scheduler::{MS, Micros, SECOND, Scheduler},
    sockets::Sockets,
    terminal::{self, Terminal},
    trace::Trace,
};

/// Everything must settle within this time after the faults stop. The longest fault in progress takes 18 s more, and
/// the longest chain of timeouts after it about 30 s. The time for further copies is added, because they triple a
/// backlog that may pass through a window of one.
const SETTLES_WITHIN: Micros = 90 * SECOND;
const INSPECT_EVERY: Micros = 500 * MS;
/// The number of the probe among the operations, above that of any plan.
const PROBE: usize = 1_000;
/// A run with more events does not make progress.
const EVENTS_MAX: u64 = 5_000_000;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The first violation, at which the run stopped.
    pub violation: Option<Violation>,
    /// A hash of every frame, packet and log entry, and of their times.
    pub hash: u64,
    /// The simulated time.
    pub duration: Duration,
    /// The number of events.
    pub events: u64,
    /// The rare branches that the run reached.
    pub coverage: Coverage,
    /// A line for each event of note, if the run was recorded.
    pub lines: Vec<String>,
}

struct World {
    cx: Context,
    control: Control,
    links: Links,
    edges: Vec<Edge>,
    sockets: Sockets,
    terminals: Vec<Terminal>,
    phones: Vec<Phone>,
    /// The sleepers have not connected yet.
    has_sleepers: bool,
    back_end: BackEnd,
    key: SigningKey,
    settle_by: Micros,
    /// Set once the run has settled for the first time.
    probe: Option<Key>,
    is_over: bool,
}

/// Runs a plan until it has settled or an invariant is broken. A panic of the product counts as a violation.
pub fn run(plan: &Plan, is_recorded: bool) -> Report {
    let mut world = World::new(plan, is_recorded);
    let mut events = 0;
    let ran = panic::catch_unwind(AssertUnwindSafe(|| {
        while !world.is_over && world.cx.oracle.violation.is_none() {
            events += 1;
            match world.cx.time.pop().filter(|_| events <= EVENTS_MAX) {
                Some(event) => world.handle(event),
                None => world
                    .cx
                    .oracle
                    .fail("progress", format!("the run does not end within {EVENTS_MAX} events")),
            }
        }
    }));
    if let Err(panic) = ran {
        let text = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied());
        world.cx.oracle.fail("panic", text.unwrap_or_default().to_owned());
    }
    let Context { time, trace, oracle, .. } = world.cx;
    Report {
        violation: oracle.violation,
        hash: trace.hash,
        duration: Duration::from_micros(time.now()),
        events,
        coverage: oracle.coverage,
        lines: trace.lines.unwrap_or_default(),
    }
}

impl World {
    fn new(plan: &Plan, is_recorded: bool) -> Self {
        let profile = &plan.profile;
        let mut cx = Context {
            time: Scheduler::new(plan.seed),
            profile: profile.clone(),
            trace: Trace { hash: 0, lines: is_recorded.then(Vec::new) },
            oracle: Oracle::new(profile),
            is_calm: false,
            stalled_until: 0.into(),
        };
        profile.to_string().lines().for_each(|line| cx.note(|| line.to_owned()));
        let key = net::tokens::generate_key(&mut ChaCha12Rng::seed_from_u64(plan.seed));
        let control = Control::bootstrap(&mut cx, back_end::setup(profile, key.clone()));
        (0..profile.edges).for_each(|edge| cx.time.after(MS, Event::Edge(edge, EdgeEvent::Start(0))));
        plan.steps.iter().for_each(|step| cx.time.at(step.at, Event::Step(step.clone())));
        cx.time.at(plan.calm_at, Event::Calm);
        Self {
            control,
            links: Links::new(profile.edges),
            edges: (0..profile.edges).map(Edge::new).collect(),
            sockets: Sockets::default(),
            terminals: (0..profile.terminals.len()).map(|index| Terminal::new(&mut cx, index)).collect(),
            phones: (0..profile.terminals.len()).map(Phone::new).collect(),
            has_sleepers: profile.has_phones,
            back_end: BackEnd::default(),
            key,
            settle_by: plan.calm_at + SETTLES_WITHIN,
            probe: None,
            is_over: false,
            cx,
        }
    }

    fn handle(&mut self, event: Event) {
        let Self { cx, control, links, .. } = self;
        match event {
            Event::Step(step) => self.perform(&step),
            Event::Calm => {
                cx.note(|| "the faults stop".to_owned());
                cx.is_calm = true;
                cx.time.after(INSPECT_EVERY, Event::Inspect);
                self.calm_terminals(|kind| !kind.is_sleeper);
            }
            Event::Inspect => self.inspect(),
            Event::Up(link, frame) if links.arrives_up(cx, link, &frame) => {
                control.receive(cx, links, link, frame)
            }
            Event::Down(link, frame) if links.arrives_down(cx, link, &frame) => {
                self.edges[links.get(link).edge].receive(cx, link, frame);
            }
            Event::Up(..) | Event::Down(..) => {}
            Event::LinkClosed(link) => control.link_closed(cx, links, link),
            Event::Edge(index, event) => self.edge(index, |edge, around| edge.handle(around, event)),
            Event::ToSocket(conn, Segment::Open) => {
                self.edge(self.sockets.edge_of(conn), |edge, around| edge.connect(around, conn));
            }
            Event::ToSocket(conn, segment) => {
                let edge = &mut self.edges[self.sockets.edge_of(conn)];
                if self.sockets.arrive(conn, segment) {
                    edge.wake_connection(conn);
                }
                edge.schedule_work(cx);
            }
            Event::Terminal(index, event) => {
                self.terminal(index, |terminal, around| terminal.handle(around, event))
            }
            Event::Phone(index, event) => self.phones[index].handle(cx, event),
            Event::Confirmation(terminal, push) => self.back_end.confirm(cx, terminal, push),
            Event::Inbox(call, request) => control.serve_inbox(cx, call, &request),
            Event::Control(event) => control.handle(cx, links, event),
            Event::Call(call) => self.back_end.attempt(cx, control, links, call),
            Event::Response(call, answer) => self.back_end.answered(cx, call, &answer),
        }
        self.check_promptness();
    }

    fn check_promptness(&mut self) {
        let (now, is_ready) = (self.cx.now(), self.are_nodes_ready());
        self.cx.oracle.follow_readiness(now, is_ready);
        for (index, terminal) in self.terminals.iter().enumerate() {
            let can_receive = is_ready
                && !self.is_cut_off(index)
                && terminal.idle_connection().is_some_and(|conn| !self.sockets.is_shut_down(conn));
            self.cx.oracle.check_promptness(now, index, can_receive);
        }
    }

    /// Returns whether a terminal's backlog is withheld. With a budget of a few rows, its steps can take seconds.
    fn is_cut_off(&self, terminal: usize) -> bool {
        let Some((_, tables)) = self.control.leader(self.cx.now()) else { return false };
        let no = || tables.terminal_no(cluster_proto::AppId::DEFAULT, &message::id(terminal));
        tables.deferred_len() > 0 && no().is_some_and(|no| tables.is_cut_off(no))
    }

    /// Returns whether every edge has resumed with a leader that can commit, and nothing stalls.
    fn are_nodes_ready(&self) -> bool {
        let now = self.cx.now();
        let Some(term) = self.control.term_with_quorum(now) else { return false };
        let is_served =
            |edge: &Edge| edge.live_link(now).and_then(|link| self.links.served_by(link)) == Some(term);
        self.cx.stalled_until.get() <= now && self.edges.iter().all(is_served)
    }

    fn perform(&mut self, &Step { number, operation, .. }: &Step) {
        self.cx.note(|| format!("#{number} {operation:?}"));
        match operation {
            Operation::Terminal(index, op) => {
                self.terminal(index, |terminal, around| terminal.perform(around, number, op))
            }
            Operation::Phone(index, op) => self.phones[index].perform(&mut self.cx, op),
            Operation::BackEnd(op) => self.back_end.perform(&mut self.cx, number, op),
            Operation::People(op) => {
                if let Some(body) = people::command(&self.cx, number, op) {
                    self.back_end.propose(&mut self.cx, body);
                }
            }
            Operation::Edge(index, fault) => self.edge(index, |edge, around| edge.inject(around, fault)),
            Operation::Control(fault) => self.control.inject(&mut self.cx, &mut self.links, fault),
        }
    }

    fn edge(&mut self, index: usize, act: impl FnOnce(&mut Edge, &mut edges::Around<'_>)) {
        let Self { cx, links, sockets, .. } = self;
        let nodes = self.control.nodes(cx.now());
        act(&mut self.edges[index], &mut edges::Around { cx, links, sockets, nodes });
    }

    fn terminal(&mut self, index: usize, act: impl FnOnce(&mut Terminal, &mut terminal::Around<'_>)) {
        let Self { cx, sockets, key, .. } = self;
        act(&mut self.terminals[index], &mut terminal::Around { cx, sockets, key });
    }

    fn calm_terminals(&mut self, is_chosen: fn(&TerminalKind) -> bool) {
        for index in 0..self.terminals.len() {
            if is_chosen(&self.cx.profile.terminals[index]) {
                self.terminal(index, Terminal::calm);
            }
        }
    }

    /// When the run has settled, sends a probe and reads the retained messages. When it has settled again, ends it.
    fn inspect(&mut self) {
        self.back_end.register_remaining(&mut self.cx);
        if self.settle_by <= self.cx.now() + SETTLES_WITHIN / 2 {
            self.back_end.skip_stuck_stages(&mut self.cx, &self.control);
        }
        // A rate limit lets in a burst long after the faults, and each refusal of an MQTT 3 client may publish a will.
        let for_rate_limit = if self.cx.profile.limits.pushes_per_s > 0 { SETTLES_WITHIN } else { 0 };
        let extra = self.cx.oracle.time_for_further_copies(&self.cx.profile) + for_rate_limit;
        match (self.unsettled(), self.probe) {
            (Some(why), _) if self.settle_by + extra <= self.cx.now() => {
                self.cx.oracle.fail(
                    "progress",
                    format!("{} s after the faults stopped, {why}", (SETTLES_WITHIN + extra) / SECOND),
                );
            }
            (Some(_), _) => self.cx.time.after(INSPECT_EVERY, Event::Inspect),
            // Only now, because a delivery over MQTT would hide a lost wake.
            (None, _) if self.has_sleepers => {
                self.cx.note(|| "all wakes and fallbacks are done; the sleepers connect".to_owned());
                (self.has_sleepers, self.settle_by) = (false, self.cx.now() + SETTLES_WITHIN);
                self.calm_terminals(|kind| kind.is_sleeper);
                self.cx.time.after(INSPECT_EVERY, Event::Inspect);
            }
            (None, None) => {
                self.cx.note(|| "everything has settled; sending the probe".to_owned());
                let (key, qos) = (message::key(PROBE, 0, false), Qos::AtLeastOnce);
                let push = Push {
                    to: Target::All,
                    qos,
                    count: 1,
                    padding: 0,
                    is_urgent: false,
                    ttl_ms: None,
                    manner: Manner::Plain,
                    wake: None,
                    fallback: None,
                };
                self.back_end.push(&mut self.cx, key, &push);
                let subscribe = TerminalOp::Subscribe { filter: STATES, qos };
                self.terminal(self.cx.profile.active(), |reader, around| {
                    reader.perform(around, PROBE, subscribe)
                });
                self.probe = Some(key);
                self.cx.time.after(REACHED_WITHIN, Event::Inspect);
            }
            (None, Some(probe)) => {
                if let Some((_, tables)) = self.control.leader(self.cx.now()) {
                    self.cx.oracle.finish(self.cx.time.now(), tables, probe);
                }
                self.control.compare_replicas(&mut self.cx);
                self.is_over = true;
            }
        }
    }

    /// Returns something that has not settled, if there is anything.
    fn unsettled(&mut self) -> Option<String> {
        let now = self.cx.now();
        let Some((leader, tables)) = self.control.leader(now) else {
            return Some("there is no leader".to_owned());
        };
        if self.cx.profile.has_people && now < MORNING + REACHED_WITHIN {
            return Some("quiet hours would hold the probe".to_owned());
        }
        let for_phones =
            self.cx.oracle.owed_to_phones().or_else(|| self.phones.iter().find_map(Phone::unsettled));
        if for_phones.is_some() || self.has_sleepers {
            return for_phones;
        }
        let is_misplaced = |(index, terminal): (usize, &Terminal)| {
            let edge = message::edge_id(self.sockets.edge_of(terminal.accepted()?));
            let bound = leader.binding(&Who::Numbered(self.cx.oracle.number_of(index)?));
            let name = message::name(index);
            bound
                .is_none_or(|it| it.edge != edge || !it.live)
                .then(|| format!("{name} is at edge {edge}, but bound as {bound:?}"))
        };
        let settings = tables.shared_settings();
        let why = (self.edges.iter().find_map(|edge| edge.unsettled(now, &settings)))
            .or_else(|| self.terminals.iter().find_map(Terminal::unsettled))
            .or_else(|| self.terminals.iter().enumerate().find_map(is_misplaced))
            .or_else(|| (!self.back_end.is_idle()).then(|| "a call has no result".to_owned()))
            .or_else(|| self.cx.oracle.unsettled());
        why.or_else(|| {
            let (reply, mut load) = oneshot::channel();
            self.control.ask(&mut self.cx, &mut self.links, Question::Load(reply));
            let count = load.try_recv().ok()?.pushes_in_flight;
            (count > 0).then(|| format!("the leader counts {count} pushes as in flight"))
        })
    }
}
