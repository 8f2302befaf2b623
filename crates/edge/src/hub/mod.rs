//! The hub: the state machine between the shards and the leader. It does no I/O, and its driver passes it the time.
//!
//! ```text
//!  Event, Queues ──► Hub ──► Action          for the driver: the link, bridges, readiness
//!                     └────► Ports           batches for the shards
//! ```
//!
//! [`run`] drives the hub with tokio, and [`crate::stepped`] drives it one step at a time. The hub never waits for a
//! shard or a stream. See [`ports`] and [`net::link`] for what bounds their queues.
//!
//! [`Hub`] owns the state of the whole edge: [`settings`], readiness, [`leaving`], shutdown and the [`sys`] topics.
//! [`Linked`] has the link, the bindings and the requests to the leader.

mod bindings;
mod binds;
mod cache;
mod chains;
mod changes;
mod confirmations;
mod context;
mod credits;
mod delays;
mod deliveries;
mod ending;
mod ends;
pub(crate) mod event;
mod events;
mod filters;
mod inbox;
mod invariants;
mod last_connections;
mod leaving;
mod link;
mod linked;
mod logins;
mod lookups;
mod mutes;
mod payloads;
mod ports;
mod publishes;
mod pulls;
mod resume;
mod retained;
pub(crate) mod run;
mod settings;
mod sys;
mod transients;

use std::sync::Arc;

use cluster_proto::{
    EdgeMs, Feature, Incarnation, Level, PushId,
    acme::PublicTlsReport,
    bridge::{BridgeReport, BridgeState},
    link::{Deliver, EdgeControl, LeaderControl, NodeAddresses, Stats, Welcome},
};
use fabric_core::{
    link::{EdgeLink, EdgeLinkOptions, EdgeOutput, EdgeState},
    mqtt::CloseCause,
    sys::is_sys,
};
use metrics::{counter, gauge};
use net::level::ReportedLevel;

use self::{
    context::Context,
    delays::Delays,
    ending::Ending,
    event::{Action, Event, Queues, ToLeader},
    leaving::Leaving,
    link::Link,
    linked::Linked,
    ports::Ports,
    publishes::PUBLISHES_MAX,
    settings::Settings,
    sys::Sys,
};
use crate::{
    Configuration,
    clock::Now,
    listener::Kind,
    log_limiter::Notices,
    messages::{RetainedPage, ToHub, ToShard},
    metrics as names,
    shared::EdgeShared,
};

/// The maximum number of items taken from each queue in one turn. Their outputs are sent together.
const BATCH_MAX: usize = 256;
/// Gauges are set, and bridges and connections are reported, this often.
const REPORT_EVERY_MS: u64 = 1_000;
/// The minimum interval between log messages about a refusal of this edge, unless a link was live in between.
const REFUSAL_LOGGED_EVERY_MS: u64 = 60_000;
pub(crate) const NO_LINK: &str = "the edge has no link to the leader";

#[derive(Debug)]
pub(crate) struct HubOptions {
    pub(crate) shared: Arc<EdgeShared>,
    pub(crate) shards: usize,
    pub(crate) addresses: NodeAddresses,
    pub(crate) reached: Vec<(Kind, String)>,
    /// The kinds of the edge's listeners. The first is the listener of `addresses.mqtt`.
    pub(crate) listeners: Vec<Kind>,
    pub(crate) configuration: Option<Arc<dyn Configuration>>,
    pub(crate) control_seeds: Vec<String>,
    pub(crate) level: ReportedLevel,
}

#[derive(Debug)]
pub(crate) struct Hub {
    cx: Context,
    linked: Linked,
    leaving: Leaving,
    settings: Settings,
    sys: Sys,
    /// The addresses to which other edges may redirect their terminals.
    reached: Vec<(Kind, String)>,
    /// The node's latest ACME report, if it has made one.
    public_tls: Option<PublicTlsReport>,
    /// The wall-clock time of this turn, from which the number of a new incarnation is derived.
    wall_ms: u64,
    report_at_ms: EdgeMs,
}

impl Hub {
    pub(crate) fn new(options: HubOptions, now: Now) -> Self {
        let HubOptions {
            shared,
            shards,
            addresses,
            reached,
            listeners,
            configuration,
            control_seeds: seeds,
            level,
        } = options;
        // If the clock was set back, the leader may know this incarnation or a later one. The edge then picks another.
        let (edge, incarnation) = (shared.node, Incarnation(now.wall_ms.max(1)));
        let options = EdgeLinkOptions {
            edge,
            incarnation,
            addresses,
            seeds,
            seed: incarnation.0 ^ edge.0.rotate_left(32),
            publishes_max: PUBLISHES_MAX,
            requests_max: fabric_core::link::lane::SESSION_REQUESTS_MAX,
        };
        let (ports, notices) = (Ports::new(shards), Notices::default());
        let (delays, actions) = (Delays::default(), Vec::new());
        let limits = Arc::clone(&shared.limits());
        let cx =
            Context { now_ms: now.ms, shared, limits, level, ports, delays, actions, notices, dropped: 0 };
        Self {
            linked: Linked::new(&cx, Link::new(EdgeLink::new(options, now.ms), cx.shared.link.clone())),
            leaving: Leaving::new(&cx.limits),
            settings: Settings::new(configuration, listeners),
            sys: Sys::new(&cx),
            reached,
            public_tls: None,
            wall_ms: now.wall_ms,
            report_at_ms: now.ms + REPORT_EVERY_MS,
            cx,
        }
    }

    /// Handles an event, and a bounded number of items from `queues`. The driver must then carry out [`Self::actions`]
    /// and call [`Self::flush`].
    pub(crate) fn turn(&mut self, now: Now, mut event: Event, queues: &mut impl Queues) {
        (self.cx.now_ms, self.wall_ms) = (now.ms, now.wall_ms);
        self.linked.transients.room = queues.transient_room();
        // Control frames come before timeouts, because a heartbeat response may have arrived during a long turn.
        if matches!(event, Event::Control(_)) {
            self.handle(std::mem::replace(&mut event, Event::Wake));
        }
        self.take(|hub| hub.linked.link.is_open().then(|| queues.control())?.map(Event::Control));
        // Timeouts come next: after a pause of the process the lease may have expired, which must stop deliveries.
        let machine = &mut self.linked.link.machine;
        if machine.poll_timeout() <= now.ms {
            // Take both counts from the bindings, because `$SYS` subtracts one from the other.
            machine.set_stats(Stats {
                connected: self.linked.bindings.len() as u64,
                sessions: self.linked.bindings.unreplicated(),
                ..sys::own_stats(&self.cx).since(self.linked.earlier_stats)
            });
        }
        machine.handle_timeout(now.ms);
        self.handle_link_outputs();
        self.handle(event);
        self.take(|_| queues.shards().map(Event::Shards));
        self.take(|hub| hub.linked.link.is_open().then(|| queues.frame())?.map(Event::Frame));
        self.take(|hub| hub.may_deliver(now.ms).then(|| queues.delivery())?.map(Event::Deliver));
        self.finish_turn();
    }

    /// Removes and returns the actions for the driver, in order.
    pub(crate) fn actions(&mut self) -> impl Iterator<Item = Action> {
        self.cx.actions.drain(..)
    }

    /// See [`Ports::flush`].
    pub(crate) fn flush(&mut self, offer: impl FnMut(u16, &mut Vec<ToShard>)) {
        self.cx.ports.flush(offer);
    }

    /// Returns a shard whose inbox had no room. The hub needs a turn when it has room again.
    pub(crate) fn blocked_shard(&self) -> Option<usize> {
        self.cx.ports.blocked()
    }

    /// Returns when the hub needs its next turn if nothing arrives.
    pub(crate) fn deadline_ms(&self) -> EdgeMs {
        let sys_ms = self.sys.next_ms;
        let link_ms = self.linked.link.machine.poll_timeout().min(self.linked.exit_at_ms());
        sys_ms.min(link_ms).min(self.leaving.departure.poll_timeout()).min(self.cx.delays.next_end_ms())
    }

    /// Returns whether the hub reads the delivery stream. It does not while the edge lacks a live link or a valid
    /// lease, while a shard's queue is full, or while it closes all connections for a new incarnation. An edge that
    /// shuts down keeps reading, because the stream also carries responses to its commands.
    pub(crate) fn may_deliver(&self, now_ms: EdgeMs) -> bool {
        let is_open = self.linked.ending.is_none_or(|ending| ending.is_stopping);
        self.linked.link.machine.may_act(now_ms) && self.cx.ports.have_room() && is_open
    }

    pub(crate) fn link_state(&self) -> EdgeState {
        self.linked.link.machine.state()
    }

    /// Returns how many items of each kind wait for the leader, and how many publishers are delayed.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (&'static str, usize)> + use<> {
        self.linked.waiting().into_iter().chain([("delayed publishers", self.cx.delays.len())])
    }

    /// Sends the bridges' counters and states to the leader, if `Link::is_welcome`. Empty lists are not sent, because a
    /// leader that has assigned no bridges may be too old to know these frames.
    pub(crate) fn report_bridges(&mut self, reports: Vec<BridgeReport>, states: Vec<BridgeState>) {
        let link = &self.linked.link;
        if link.is_welcome() && !reports.is_empty() {
            link.send_control(&mut self.cx, EdgeControl::BridgeReports(reports));
        }
        if link.is_welcome() && !states.is_empty() {
            link.send_control(&mut self.cx, EdgeControl::Bridges(states));
        }
    }

    pub(crate) fn stop_shards(&mut self) {
        self.cx.ports.push_all(|| ToShard::Stop);
    }

    fn take(&mut self, mut next: impl FnMut(&Self) -> Option<Event>) {
        for _ in 0..BATCH_MAX {
            let Some(event) = next(self) else { return };
            self.handle(event);
        }
    }

    fn handle(&mut self, event: Event) {
        let is_stopping = self.linked.ending.is_some_and(|ending| ending.is_stopping);
        let cx = &mut self.cx;
        match event {
            Event::Shards(batch) => batch.into_iter().for_each(|message| self.handle_shard(message)),
            // The link was closed earlier in this turn. Drop its frame, which would otherwise reach the
            // shards after `LinkLost`.
            Event::Control(_) | Event::Frame(_) | Event::Deliver(_) if !self.linked.link.is_open() => {}
            Event::Control(frame) | Event::Frame(frame) => self.linked.handle_frame(cx, frame),
            Event::Deliver(frame @ (Deliver::Relayed(..) | Deliver::Published(..) | Deliver::Reply(..))) => {
                self.linked.handle_deliver(cx, frame);
            }
            // Drop the other deliveries during a shutdown. The terminals will pull from another edge.
            Event::Deliver(_) if is_stopping => {}
            Event::Deliver(frame) => self.linked.handle_deliver(cx, frame),
            Event::Dialled(level) => self.dialled(level),
            Event::Login(question) => self.linked.logins.ask(&mut self.linked.link, question),
            Event::Inbox(forward) => self.linked.inbox.forward(&mut self.linked.link, forward),
            Event::Seeds(seeds) => self.linked.link.machine.set_seeds(seeds),
            Event::PublicTls(report) => {
                self.public_tls = Some(report);
                self.report_public_tls();
            }
            Event::Leave(within_ms) => self.leaving.stop(cx, within_ms),
            Event::Drain => {
                cx.shared.set_draining();
                self.close_all(true);
            }
            Event::Wake => {}
        }
        self.handle_link_outputs();
    }

    fn handle_shard(&mut self, message: ToHub) {
        match message {
            ToHub::AllClosed => self.shard_closed_all(),
            ToHub::Retained { conn, request, ask, .. } if is_sys(&ask.filter) => {
                let cluster = self.linked.link.machine.cluster_stats();
                let messages = self.sys.current(&self.cx, cluster, ask.app, &ask.filter);
                let page = RetainedPage { messages, next: None, after: PushId(0) };
                self.cx.respond(conn, ToShard::Retained(conn, request, Ok(page)));
            }
            other => self.linked.handle_shard(&mut self.cx, other),
        }
    }

    fn finish_turn(&mut self) {
        self.advance_leaving();
        let Self { cx, linked, .. } = self;
        if self.sys.is_due(cx.now_ms, linked.link.machine.cluster_stats().is_some()) {
            self.sys.publish(cx, linked.link.machine.cluster_stats(), linked.filters.sys_apps());
        }
        linked.flush(cx);
        cx.delays.end_upto(&mut cx.ports, cx.now_ms);
        self.handle_link_outputs();
        self.linked.renew_lease(&mut self.cx);
        if self.linked.exit_at_ms() <= self.cx.now_ms {
            ending::warn_of_uncommitted(&self.linked.link.machine);
            self.cx.actions.push(Action::Exit);
        } else if self.report_at_ms <= self.cx.now_ms {
            self.report_at_ms = self.cx.now_ms + REPORT_EVERY_MS;
            self.set_gauges();
            self.cx.actions.push(Action::ReportBridges);
            self.settings.report(&mut self.cx, &self.linked.link);
            self.linked.unreported.report(&mut self.cx, &self.linked.link);
            if cfg!(debug_assertions) {
                self.check_invariants();
            }
        }
    }

    fn advance_leaving(&mut self) {
        self.leaving.advance(&mut self.cx, &mut self.linked.link, self.linked.bindings.len());
    }

    fn set_gauges(&self) {
        let (publishes, receipts, requests) = self.linked.link.machine.waiting();
        gauge!(names::WAITING, "lane" => "publish").set((publishes + self.linked.publishes.bundled()) as f64);
        gauge!(names::WAITING, "lane" => "receipts").set(receipts as f64);
        gauge!(names::WAITING, "lane" => "session").set(requests as f64);
        gauge!(names::BINDINGS).set(self.linked.bindings.len() as f64);
        gauge!(names::CACHE_BYTES).set(self.linked.payloads.cache.bytes() as f64);
        self.cx.shared.set_bound(self.linked.bindings.len());
    }

    fn dialled(&mut self, level: Option<Level>) {
        let link = &mut self.linked.link;
        match level {
            // The attempt timed out in this turn.
            _ if link.machine.state() != EdgeState::Dialing => {}
            None => link.machine.handle_disconnected(self.cx.now_ms),
            Some(level) => {
                link.open(&self.cx, level);
                self.linked.transients.link_opened();
                self.settings.link_opened();
                if !level.has(Feature::AnnouncedLevel) {
                    self.set_level(level);
                }
            }
        }
    }

    fn handle_link_outputs(&mut self) {
        while let Some(output) = self.linked.link.machine.poll_output() {
            let Self { cx, linked, .. } = self;
            match output {
                EdgeOutput::Dial { address } => cx.actions.push(Action::Dial(address)),
                EdgeOutput::Hangup => linked.link.hang_up(cx),
                EdgeOutput::Control(frame @ EdgeControl::Hello(_)) => self.greet(frame),
                EdgeOutput::Control(frame) => linked.link.send_control(cx, frame),
                EdgeOutput::Session(frame) => linked.link.send(cx, ToLeader::Session(frame)),
                EdgeOutput::Publish(frame) => linked.link.send(cx, ToLeader::Publish(frame)),
                EdgeOutput::Receipts(frame) => linked.link.send(cx, ToLeader::Receipts(frame)),
                EdgeOutput::Welcomed(welcome) => self.welcomed(welcome),
                EdgeOutput::Live => self.went_live(),
                EdgeOutput::Lost => self.lost(),
                EdgeOutput::StartIncarnation { reason } => {
                    tracing::warn!(
                        reason,
                        "the leader declared this edge dead, or lost data; closing all connections"
                    );
                    self.close_all(false);
                }
                EdgeOutput::Refused { reason } => self.refused(&reason),
                EdgeOutput::Leader(frame) => {
                    if let Some(frame) = linked.handle_control(cx, frame) {
                        self.configure(frame);
                    }
                }
                EdgeOutput::Recorded { seq } => linked.recorded(cx, seq),
                EdgeOutput::PublishAnswered { seq, result } => linked.publish_answered(cx, seq, result),
                EdgeOutput::SessionAnswered { request, answer } => {
                    linked.session_answered(cx, request, answer)
                }
            }
        }
    }

    fn greet(&mut self, hello: EdgeControl) {
        let link = &self.linked.link;
        link.send_control(&mut self.cx, hello);
        link.send_control(&mut self.cx, EdgeControl::Version(net::version::full().to_owned()));
        link.send_control(&mut self.cx, EdgeControl::Listeners(self.reached.clone()));
    }

    fn welcomed(&mut self, welcome: Welcome) {
        tracing::info!(leader = %welcome.leader, term = welcome.term, "leader found, resuming");
        self.settings.welcomed(&mut self.cx, &self.linked.link);
        self.sys.follow_limits(&self.cx);
        self.cx.shared.set_apps(welcome.apps);
        // The new leader sends its own list of other edges, if there are any.
        self.cx.shared.set_peers(Vec::new());
        // Send `Intake` before the resume. A drained edge then gets the leader's `Drained` before the link is live.
        self.leaving.leader_changed();
        self.advance_leaving();
        self.report_public_tls();
        self.linked.welcomed(&mut self.cx);
    }

    fn report_public_tls(&mut self) {
        let link = &self.linked.link;
        if let Some(report) = self.public_tls.as_ref().filter(|_| link.is_welcome()) {
            link.send_control(&mut self.cx, EdgeControl::PublicTls(report.clone()));
        }
    }

    fn went_live(&mut self) {
        tracing::info!(terminals = self.linked.bindings.len(), "link is live");
        gauge!(names::LINK_LIVE).set(1.0);
        self.linked.went_live(&mut self.cx);
        self.leaving.departure.went_live();
        self.cx.actions.push(Action::Ready(Ok(())));
    }

    fn refused(&mut self, reason: &str) {
        if self.linked.log_refusal_at_ms <= self.cx.now_ms {
            self.linked.log_refusal_at_ms = self.cx.now_ms + REFUSAL_LOGGED_EVERY_MS;
            tracing::warn!(reason, "the control group refuses this edge; retrying");
        }
        self.cx.actions.push(Action::Ready(Err(format!("{NO_LINK}: {reason}"))));
    }

    fn lost(&mut self) {
        tracing::warn!("link to the leader is lost");
        counter!(names::LINK_LOST).increment(1);
        gauge!(names::LINK_LIVE).set(0.0);
        self.cx.actions.push(Action::Ready(Err(NO_LINK.to_owned())));
        self.linked.lost(&mut self.cx);
    }

    fn configure(&mut self, frame: LeaderControl) {
        let cx = &mut self.cx;
        match frame {
            LeaderControl::Bridges(all) => {
                cx.actions
                    .push(Action::RunBridges(all.into_iter().map(|it| (it, Default::default())).collect()));
            }
            LeaderControl::BridgesWithSetup(all) => cx.actions.push(Action::RunBridges(all)),
            LeaderControl::Keys(keys) => {
                self.linked.logins.handle_keys(cx);
                cx.actions.push(Action::ReportBridges);
                if cx.shared.keyring.replace(keys) {
                    cx.ports.push_all(|| ToShard::KeyRetired);
                }
            }
            LeaderControl::RevokedTokens(revocations) => cx.shared.keyring.revoke(revocations),
            // This frame names no transports, so assume plain TCP.
            LeaderControl::Peers(addresses) => {
                cx.shared.set_peers(addresses.into_iter().map(|address| (Kind::Tcp, address)).collect());
            }
            LeaderControl::PeerListeners(peers) => cx.shared.set_peers(peers),
            LeaderControl::PublicTls(public_tls) => drop(cx.shared.public_tls.send_replace(*public_tls)),
            LeaderControl::Level(level) => self.set_level(level),
            LeaderControl::Settings(shared) => {
                self.settings.received(cx, &self.linked.link, shared);
                self.sys.follow_limits(cx);
            }
            LeaderControl::Drained(is_drained) => {
                self.leaving.set_drained(cx, is_drained, self.linked.bindings.len());
                // Advance at once, so that an edge that starts drained refuses terminals before its link is live.
                self.advance_leaving();
            }
            LeaderControl::SendAway(order) => leaving::send_away(cx, order),
            LeaderControl::Alone => self.leaving.departure.set_alone(),
            // Handled by `Linked`, or by the link's state machine.
            LeaderControl::Unbind { .. }
            | LeaderControl::Revoke { .. }
            | LeaderControl::Withdrawn(_)
            | LeaderControl::Logins(..)
            | LeaderControl::ForwardTransient(_)
            | LeaderControl::Events(_)
            | LeaderControl::SubscriptionQuotas(_)
            | LeaderControl::DroppingApps(_)
            | LeaderControl::StepOptions(_)
            | LeaderControl::HasSignOuts
            | LeaderControl::RecentlyVoided(_)
            | LeaderControl::UsersVoided(_)
            | LeaderControl::Welcome(_)
            | LeaderControl::WelcomeBack(_)
            | LeaderControl::Redirect { .. }
            | LeaderControl::Refused { .. }
            | LeaderControl::LifeOver(_)
            | LeaderControl::Resumed
            | LeaderControl::HeartbeatAck { .. } => {}
        }
    }

    fn set_level(&mut self, level: Level) {
        self.cx.level.set(level);
        self.linked.link.set_group_level(level);
        gauge!(names::LEVEL).set(f64::from(level.number()));
    }

    fn close_all(&mut self, is_stopping: bool) {
        // An edge that is declared dead while it shuts down needs no new incarnation.
        if self.linked.ending.is_some_and(|ending| ending.is_stopping) {
            return;
        }
        self.cx.actions.push(Action::StopBridges);
        self.linked.ending = Some(Ending::new(self.cx.ports.len(), is_stopping));
        self.cx.delays.end_upto(&mut self.cx.ports, EdgeMs::NEVER);
        self.cx.ports.push_all(|| match is_stopping {
            true => ToShard::Drain,
            false => ToShard::CloseAll(CloseCause::ServerUnavailable),
        });
    }

    fn shard_closed_all(&mut self) {
        let Some(ending) = self.linked.ending.as_mut() else { return };
        ending.awaited = ending.awaited.saturating_sub(1);
        if ending.awaited == 0 && !ending.is_stopping {
            let incarnation = self.linked.link.machine.next_incarnation(self.wall_ms);
            tracing::info!(%incarnation, "the edge starts a new incarnation");
            self.linked.reincarnate(&self.cx, incarnation);
        }
        self.linked.unreported.report(&mut self.cx, &self.linked.link);
    }
}
