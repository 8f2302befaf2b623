//! The hub: the task between the shards and the leader.
//!
//! The hub owns the link's state machine and all state that exists once per edge: bindings, cached payloads and
//! subscription filters. It never waits for a shard or a stream: every queue has a bound, and a rule for what happens
//! when it is full (see [`ports`] and [`net::link`]).
//!
//! - [`bindings`]: maps terminals to connections, and splits deliveries by shard.
//! - [`cache`]: caches payloads by push id.
//! - [`events`]: sends connect and disconnect events, for apps that have enabled them.
//! - [`filters`]: tracks which filters have subscribers on this edge.
//! - [`last_connections`]: reports connections and refusals.
//! - [`leader`]: handles frames from the leader.
//! - [`leaving`]: disconnects terminals gradually.
//! - [`logins`]: receives the login policy, and forwards the requests of logins.
//! - [`terminals`]: handles messages from the shards.
//! - [`publishes`]: forwards what terminals publish.
//! - [`transients`]: relays QoS 0 messages.
//! - [`retained`]: fetches retained messages for new subscriptions.
//! - [`sys`]: generates the `$SYS` topics.

pub(super) mod bindings;
pub(super) mod cache;
mod events;
pub(super) mod filters;
mod last_connections;
mod leader;
mod leaving;
mod logins;
pub(super) mod ports;
mod publishes;
mod retained;
mod sys;
mod terminals;
mod transients;

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    future::pending,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use cluster_proto::{
    AppId, EdgeMs, Epoch, Incarnation, Level, NodeId, PushId, TerminalId, TerminalSet,
    drain::Intake,
    link::{BindingReport, Deliver, EdgeControl, FilterDelta, NodeAddresses, SharedInFlight},
};
use fabric_core::{
    link::{EdgeLink, EdgeLinkOptions, EdgeOutput, EdgeState, departure::Departure},
    mqtt::{CloseCause, RequestNo},
};
use metrics::{counter, gauge};
use net::{
    level::ToldLevel,
    link::{Dialler, FromLeader, LinkStreams},
};
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
    time::sleep,
};

use self::{
    bindings::{Binding, Bindings},
    cache::MessageCache,
    events::Witness,
    filters::FilterCounts,
    logins::LoginAsks,
    ports::Ports,
    publishes::{PendingPublish, Retains},
    retained::RetainedAsks,
    sys::Sys,
    terminals::{Ends, PendingBind, PendingChange},
    transients::Forwarded,
};
use super::{
    Readiness,
    bridges::Bridges,
    clock,
    listener::Kind,
    log_limiter::Notices,
    logins::Question,
    messages::{ConnId, FeedReport, LinkNo, ShardReport, ToHub, ToShard},
    metrics as names,
    shared::EdgeShared,
    timing::Stamp,
};

/// Frames and batches handled before the outputs are carried out: what comes together leaves together.
const BATCH_MAX: usize = 256;
/// Publishes kept while they wait for their commit; beyond, PUBLISH is refused (quota exceeded).
const PUBLISHES_MAX: usize = 64 * 1024;
/// Binds and subscription changes kept while they wait: one per terminal, and some.
const REQUESTS_MAX: usize = 256 * 1024;
/// Gauges are set this often.
const GAUGES_EVERY: Duration = Duration::from_secs(1);
/// An edge that is refused again and again says so this often.
const REFUSAL_TOLD_EVERY_MS: u64 = 60_000;
pub(super) const NO_LINK: &str = "the edge has no link to the leader";

/// What the handle asks of the hub.
#[derive(Debug)]
pub(crate) enum Order {
    /// Send terminals away at a pace, within so many milliseconds. Answered when the rest may go at once.
    Leave(u64, oneshot::Sender<()>),
    /// Close every terminal, have receipts committed, and end. Answered when done.
    Drain(oneshot::Sender<()>),
    /// End now.
    Stop,
}

/// What the hub begins with.
pub(crate) struct HubParts {
    pub(crate) shared: Arc<EdgeShared>,
    pub(crate) dialler: Dialler,
    pub(crate) addresses: NodeAddresses,
    pub(crate) reached: Vec<(Kind, String)>,
    pub(crate) control_seeds: Vec<String>,
    pub(crate) inboxes: Vec<mpsc::Sender<Vec<ToShard>>>,
    pub(crate) from_shards: mpsc::Receiver<Vec<ToHub>>,
    pub(crate) questions: mpsc::Receiver<Question>,
    pub(crate) orders: mpsc::Receiver<Order>,
    pub(crate) ready: watch::Sender<Readiness>,
    pub(crate) drained: watch::Sender<bool>,
    pub(crate) level: ToldLevel,
}

/// The state of the hub task: the link to the leader, the bindings, and the requests that wait for a response.
pub(crate) struct Hub {
    shared: Arc<EdgeShared>,
    dialler: Dialler,
    ports: Ports,
    from_shards: mpsc::Receiver<Vec<ToHub>>,
    orders: mpsc::Receiver<Order>,
    ready: watch::Sender<Readiness>,
    drained: watch::Sender<bool>,
    level: ToldLevel,

    /// Where terminals of other edges may be sent.
    reached: Vec<(Kind, String)>,
    link: EdgeLink,
    link_no: LinkNo,
    streams: Option<LinkStreams>,
    dialling: Option<JoinHandle<anyhow::Result<LinkStreams>>>,

    bindings: Bindings,
    cache: MessageCache,
    filters: FilterCounts,
    binds: HashMap<u64, PendingBind>,
    bind_of: HashMap<ConnId, u64>,
    /// `Bind::bind_no` of the last Bind: a later one takes a session over, so the numbers follow the order of Binds,
    /// whatever shards the connections are on.
    last_bind_no: u64,
    changes: HashMap<u64, PendingChange>,
    publishes: foldhash::HashMap<u64, PendingPublish>,
    publishes_len: usize,
    /// QoS 0 messages dropped here.
    publishes_dropped: u64,
    forwarded: Forwarded,
    /// The highest push id that has come among the deliveries.
    dispatched: PushId,
    /// The last push before the latest reply that came among the deliveries of this link.
    replied_after: PushId,
    retains: Retains,
    witness: Witness,
    unreported: last_connections::Unreported,
    retained: RetainedAsks,
    logins: LoginAsks,
    bridges: Bridges,
    /// Steps that sessions wait for, by the sequence that covers them. Bounded by their windows.
    recording: VecDeque<(u64, ConnId, RequestNo)>,
    sys: Option<Sys>,
    notices: Notices,
    /// Closing because the leader said so: answered with Unbound.
    unbinding: HashMap<ConnId, Epoch>,
    ends: Ends,
    /// Payloads that deliveries wait for, and where.
    fetching: HashMap<PushId, HashSet<u16>>,
    /// Of those among them that were dispatched.
    stamps: HashMap<PushId, Stamp>,
    gathering: Option<Gathering>,
    is_isolated: bool,
    departure: Departure,
    /// What this leader was told.
    told_intake: Option<Intake>,
    /// Waits for the answer to [`Order::Leave`].
    left: Option<oneshot::Sender<()>>,
    refusal_told_ms: Option<EdgeMs>,
    /// Every shard closes all terminals: for a new incarnation, or to shut down.
    ending: Option<Ending>,
    now_ms: EdgeMs,
}

/// Resume is being put together.
struct Gathering {
    awaited: usize,
    terminals: HashMap<ConnId, FeedReport>,
    in_flight: BTreeMap<PushId, TerminalSet>,
    shared: Vec<SharedInFlight>,
}

struct Ending {
    awaited: usize,
    /// `None`: a new incarnation begins.
    drained: Option<oneshot::Sender<()>>,
}

impl Event {
    /// Whether it came over the link.
    fn is_of_link(&self) -> bool {
        matches!(self, Self::Leader(_) | Self::Deliver(_))
    }
}

enum Event {
    Shards(Vec<ToHub>),
    /// On the control stream.
    Heard(FromLeader),
    /// On any other but that of deliveries.
    Leader(FromLeader),
    Deliver(Deliver),
    Dialled(anyhow::Result<LinkStreams>),
    Login(Question),
    Order(Order),
    Timeout,
    Room,
}

/// The link state machine for the edge's first incarnation.
fn first_link(edge: NodeId, addresses: NodeAddresses, seeds: Vec<String>, now_ms: EdgeMs) -> EdgeLink {
    let incarnation = Incarnation(wall_ms());
    let options = EdgeLinkOptions {
        edge,
        incarnation,
        addresses,
        seeds,
        seed: incarnation.0 ^ edge.0.rotate_left(32),
        publishes_max: PUBLISHES_MAX,
        requests_max: REQUESTS_MAX,
    };
    EdgeLink::new(options, now_ms)
}

impl Hub {
    pub(crate) fn new(parts: HubParts) -> Self {
        let now_ms = clock::now_ms();
        let link = first_link(parts.shared.node, parts.addresses, parts.control_seeds, now_ms);
        let sys = Sys::new(parts.shared.node, parts.shared.limits.sys_interval, now_ms);
        let limits = &parts.shared.limits;
        let departure = Departure::new(limits.connections_max as u64, limits.drain_notice.as_millis() as u64);
        Self {
            bindings: Bindings::new(parts.inboxes.len()),
            cache: MessageCache::new(parts.shared.limits.payload_cache_bytes),
            bridges: Bridges::new(Arc::clone(&parts.shared), parts.inboxes[0].clone()),
            shared: parts.shared,
            dialler: parts.dialler,
            ports: Ports::new(parts.inboxes),
            from_shards: parts.from_shards,
            orders: parts.orders,
            ready: parts.ready,
            drained: parts.drained,
            level: parts.level,
            reached: parts.reached,
            link,
            link_no: LinkNo::default(),
            streams: None,
            dialling: None,
            filters: FilterCounts::default(),
            binds: HashMap::new(),
            bind_of: HashMap::new(),
            last_bind_no: 0,
            changes: HashMap::new(),
            publishes: HashMap::default(),
            publishes_len: 0,
            publishes_dropped: 0,
            forwarded: Forwarded::default(),
            dispatched: PushId(0),
            replied_after: PushId(0),
            retains: Retains::default(),
            witness: Witness::default(),
            unreported: last_connections::Unreported::default(),
            retained: RetainedAsks::default(),
            logins: LoginAsks::new(parts.questions),
            recording: VecDeque::new(),
            sys,
            notices: Notices::default(),
            unbinding: HashMap::new(),
            ends: Ends::default(),
            fetching: HashMap::new(),
            stamps: HashMap::new(),
            gathering: None,
            is_isolated: false,
            departure,
            told_intake: None,
            left: None,
            refusal_told_ms: None,
            ending: None,
            now_ms,
        }
    }

    /// Runs until it is told to stop, or drained.
    pub(crate) async fn run(mut self) {
        let mut gauges_at = tokio::time::Instant::now();
        loop {
            let event = self.next_event().await;
            self.now_ms = clock::now_ms();
            if let Event::Order(Order::Stop) = event {
                break;
            }
            // Answers to heartbeats came while a long batch was handled: the link is not silent.
            let event = self.hear(event);
            // Before all else: after a pause (a stopped process, a suspended machine) the lease may be over, and then
            // nothing that waits may be handed out.
            if self.link.poll_timeout() <= self.now_ms {
                self.link.set_stats(self.stats());
            }
            self.link.handle_timeout(self.now_ms);
            self.carry_out();
            // The last word of a link that was given up just now is void: what it answers is asked again, and it would
            // reach the shards behind the news of the loss.
            if self.streams.is_some() || !event.is_of_link() {
                self.handle(event);
            }
            self.handle_more();
            self.notice_isolation();
            self.follow_departure();
            self.show_sys();
            self.finish_batch();
            if self.is_drained() {
                break;
            }
            if gauges_at.elapsed() >= GAUGES_EVERY {
                gauges_at = tokio::time::Instant::now();
                self.set_gauges();
                self.tell_bridges();
                self.report_connections();
            }
        }
        self.ports.push_all(|| ToShard::Stop);
        self.ports.finish().await;
    }

    async fn next_event(&mut self) -> Event {
        let may_deliver = self.may_deliver();
        let deadline_ms =
            self.sys.as_ref().map_or(EdgeMs::NEVER, |sys| sys.next_ms).min(self.link.poll_timeout());
        let timeout_ms = deadline_ms.min(self.departure.poll_timeout()).ms_since(clock::now_ms()).min(60_000);
        let (heard, frames, delivers) = match &mut self.streams {
            Some(LinkStreams { heard, frames, delivers, .. }) => (Some(heard), Some(frames), Some(delivers)),
            None => (None, None, None),
        };
        let others = async {
            tokio::select! {
                Some(batch) = self.from_shards.recv() => Event::Shards(batch),
                Some(question) = self.logins.questions.recv() => Event::Login(question),
                frame = recv(frames) => Event::Leader(frame),
                frame = recv(delivers), if may_deliver => Event::Deliver(frame),
                streams = dialled(&mut self.dialling) => Event::Dialled(streams),
                order = self.orders.recv() => Event::Order(order.unwrap_or(Order::Stop)),
                () = self.ports.room() => Event::Room,
                () = sleep(Duration::from_millis(timeout_ms)) => Event::Timeout,
            }
        };
        tokio::select! {
            biased;
            frame = recv(heard) => Event::Heard(frame),
            event = others => event,
        }
    }

    /// Handles the control frames that have come, and answers what else there is to do.
    fn hear(&mut self, event: Event) -> Event {
        let event = match event {
            Event::Heard(frame) => {
                self.handle_leader(frame);
                Event::Room
            }
            event => event,
        };
        for _ in 0..BATCH_MAX {
            let Some(frame) = self.streams.as_mut().and_then(|s| s.heard.try_recv().ok()) else { break };
            self.handle_leader(frame);
        }
        event
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Shards(batch) => batch.into_iter().for_each(|message| self.handle_shard(message)),
            Event::Heard(frame) | Event::Leader(frame) => self.handle_leader(frame),
            Event::Deliver(frame) => self.handle_deliver(frame),
            Event::Login(question) => self.ask_login(question),
            Event::Dialled(result) => self.handle_dialled(result),
            Event::Order(Order::Leave(within_ms, done)) => self.leave(within_ms, done),
            Event::Order(Order::Drain(done)) => self.drain(done),
            Event::Order(Order::Stop) | Event::Timeout | Event::Room => {}
        }
    }

    /// What has arrived meanwhile, bounded, so that it leaves in the same batches.
    fn handle_more(&mut self) {
        for _ in 0..BATCH_MAX {
            let Ok(batch) = self.from_shards.try_recv() else { break };
            self.handle(Event::Shards(batch));
        }
        for _ in 0..BATCH_MAX {
            let Some(frame) = self.streams.as_mut().and_then(|s| s.frames.try_recv().ok()) else { break };
            self.handle(Event::Leader(frame));
        }
        for _ in 0..BATCH_MAX {
            if !self.may_deliver() {
                break;
            }
            let Some(frame) = self.streams.as_mut().and_then(|s| s.delivers.try_recv().ok()) else { break };
            self.handle(Event::Deliver(frame));
        }
    }

    fn tell_filters(&mut self) {
        // Until the link is live, changes wait: a Resume being put together has taken the filters already.
        if self.link.is_live()
            && let Some(delta) = self.filters.take_delta()
        {
            match self.streams.as_ref().is_some_and(|streams| streams.level >= Level::V0_3) {
                true => self.link.filters_changed_in_order(delta),
                false => self.link.filters_changed(delta),
            }
        }
    }

    fn finish_batch(&mut self) {
        self.tell_filters();
        self.ask_more_retained();
        self.link.flush_receipts(self.now_ms);
        self.carry_out();
        self.renew_lease();
        self.ports.flush();
    }

    fn renew_lease(&mut self) {
        let had_lease = self.shared.has_lease(self.now_ms);
        self.shared.set_lease(if self.link.is_live() { self.link.lease_until_ms() } else { EdgeMs::PAST });
        if !had_lease && self.shared.has_lease(self.now_ms) {
            self.ports.push_all(|| ToShard::Leased);
        }
    }

    /// Deliveries wait on their stream while there is no lease (the answer to a heartbeat may be on its way), while a
    /// shard has no room, and while everything is being closed. An edge that stops reads on, for the answers among them.
    fn may_deliver(&self) -> bool {
        let is_open = self.ending.is_none() || self.is_stopping();
        self.link.may_act(clock::now_ms()) && self.ports.have_room() && is_open
    }

    fn is_stopping(&self) -> bool {
        self.ending.as_ref().is_some_and(|ending| ending.drained.is_some())
    }

    // ------------------------------------------------------------ the link machine's outputs

    fn carry_out(&mut self) {
        while let Some(output) = self.link.poll_output() {
            match output {
                EdgeOutput::Dial { address } => self.dial(address),
                EdgeOutput::Hangup => self.hang_up(),
                EdgeOutput::Control(frame) => self.say(frame),
                EdgeOutput::Session(frame) => self.send(|s| s.session.send(frame).is_ok()),
                EdgeOutput::Publish(frame) => self.send(|s| s.publish.send(frame).is_ok()),
                EdgeOutput::Receipts(frame) => self.send(|s| s.receipts.send(frame).is_ok()),
                EdgeOutput::Welcomed(welcome) => {
                    tracing::info!(leader = %welcome.leader, term = welcome.term, "leader found, resuming");
                    self.shared.set_apps(welcome.apps);
                    // This leader tells of others, if there are any.
                    self.shared.set_peers(Vec::new());
                    // Their answers went with the old link, which tells their end instead.
                    self.binds.retain(|_, bind| !bind.is_over);
                    // Before Resume: a drained edge is told so before it is live.
                    self.told_intake = None;
                    self.follow_departure();
                    self.gather();
                }
                EdgeOutput::Live => self.go_live(),
                EdgeOutput::Lost => self.lose(),
                EdgeOutput::StartNewLife { reason } => self.end_life(&reason),
                EdgeOutput::Refused { reason } => self.refused(reason),
                EdgeOutput::Leader(frame) => self.handle_leader_control(frame),
                EdgeOutput::Recorded { seq } => self.recorded(seq),
                EdgeOutput::PublishAnswered { seq, result } => self.answer_publish(seq, result),
                EdgeOutput::SessionAnswered { request, answer } => self.answer_session(request, answer),
            }
        }
    }

    /// On the control stream. The leader learns more of the edge right after Hello, if the link has words for it.
    fn say(&self, frame: EdgeControl) {
        let begins = matches!(frame, EdgeControl::Hello(_));
        self.send(|streams| streams.control.send(frame).is_ok());
        if begins && self.streams.as_ref().is_some_and(|streams| streams.level >= Level::V0_2) {
            let version = EdgeControl::Version(net::version::full().to_owned());
            let listeners = EdgeControl::Listeners(self.reached.clone());
            self.send(|streams| {
                [version, listeners].into_iter().all(|frame| streams.control.send(frame).is_ok())
            });
        }
    }

    /// A stream that takes nothing has ended: its `Closed` frame is on its way.
    fn send(&self, send: impl FnOnce(&LinkStreams) -> bool) {
        if let Some(streams) = &self.streams {
            send(streams);
        }
    }

    fn dial(&mut self, address: String) {
        let dialler = self.dialler.clone();
        self.dialling = Some(tokio::spawn(async move { dialler.open(&address).await }));
    }

    fn handle_dialled(&mut self, result: anyhow::Result<LinkStreams>) {
        match result {
            Ok(streams) => {
                // A leader of the first level has no word for it.
                if streams.level == Level::V0_1 {
                    self.follow_level(Level::V0_1);
                }
                self.streams = Some(streams);
                self.link_no.0 += 1;
                self.forwarded = Forwarded::default();
                self.link.handle_connected(self.now_ms);
            }
            Err(error) => {
                tracing::debug!("cannot open a link to a control node: {error:#}");
                self.link.handle_disconnected(self.now_ms);
            }
        }
    }

    fn hang_up(&mut self) {
        self.streams = None;
        if let Some(dialling) = self.dialling.take() {
            dialling.abort();
        }
    }

    fn gather(&mut self) {
        self.gathering = Some(Gathering {
            awaited: self.ports.len(),
            terminals: HashMap::new(),
            in_flight: BTreeMap::new(),
            shared: Vec::new(),
        });
        let link_no = self.link_no;
        self.ports.push_all(|| ToShard::Report(link_no));
    }

    fn handle_report(&mut self, link_no: LinkNo, report: ShardReport) {
        let Some(gathering) = self.gathering.as_mut().filter(|_| link_no == self.link_no) else { return };
        gathering.terminals.extend(report.terminals);
        for (push, set) in report.in_flight {
            *gathering.in_flight.entry(push).or_default() |= &set;
        }
        gathering.shared.extend(report.shared);
        gathering.awaited -= 1;
        if gathering.awaited == 0
            && let Some(gathering) = self.gathering.take()
        {
            let bindings = self.binding_reports(&gathering.terminals);
            let filters: FilterDelta = self.filters.all();
            self.link.resume(bindings, filters, gathering.in_flight, gathering.shared);
        }
    }

    fn binding_reports(&self, terminals: &HashMap<ConnId, FeedReport>) -> Vec<BindingReport> {
        let report = |((app, terminal), binding): (&(AppId, TerminalId), &Binding)| {
            // Bound by the last word of the old link, it is in no report, and pulls.
            binding.report(*app, terminal.clone(), terminals.get(&binding.conn).copied().unwrap_or_default())
        };
        let is_replaced = |old: &&BindingReport| self.bindings.get(old.app, &old.terminal).is_some();
        let overtaken = self.ends.overtaken.values().filter(|old| !is_replaced(old)).cloned();
        self.bindings.iter().map(report).chain(overtaken).collect()
    }

    fn go_live(&mut self) {
        tracing::info!(terminals = self.bindings.len(), "link is live");
        gauge!(names::LINK_LIVE).set(1.0);
        let link_no = self.link_no;
        // Before anything of this link is delivered.
        self.shared.set_lease(self.link.lease_until_ms());
        self.ports.push_all(|| ToShard::LinkLive(link_no));
        for push in self.fetching.keys().copied().collect::<Vec<_>>() {
            self.fetch(push);
        }
        self.refusal_told_ms = None;
        self.departure.went_live();
        self.set_ready(Ok(()));
    }

    fn refused(&mut self, reason: String) {
        if self.refusal_told_ms.is_none_or(|told_ms| self.now_ms >= told_ms + REFUSAL_TOLD_EVERY_MS) {
            self.refusal_told_ms = Some(self.now_ms);
            tracing::warn!(reason, "the control group refuses this edge; retrying");
        }
        self.set_ready(Err(format!("{NO_LINK}: {reason}")));
    }

    fn lose(&mut self) {
        tracing::warn!("link to the leader is lost");
        counter!(names::LINK_LOST).increment(1);
        gauge!(names::LINK_LIVE).set(0.0);
        self.set_ready(Err(NO_LINK.to_owned()));
        self.streams = None;
        self.gathering = None;
        self.retained.clear();
        self.replied_after = PushId(0);
        self.logins.link_lost();
        self.shared.set_lease(EdgeMs::PAST);
        self.shared.set_forward_transient(false);
        self.ports.push_all(|| ToShard::LinkLost);
    }

    fn set_ready(&self, now: Readiness) {
        self.ready.send_if_modified(|ready| {
            let is_news = *ready != now;
            *ready = now;
            is_news
        });
    }

    // ------------------------------------------------------------ the end of an incarnation, and shutdown

    /// An edge without a leader keeps its terminals: a new one is being elected. One that hears no control node for long, but
    /// for the one in this process, is cut off, and its terminals do better elsewhere.
    fn notice_isolation(&mut self) {
        let silent_ms = self.now_ms.ms_since(self.link.last_contact_ms());
        let grace_ms = self.shared.limits.isolation_grace.as_millis() as u64;
        let is_isolated = silent_ms >= grace_ms;
        if is_isolated && !self.is_isolated {
            tracing::warn!(
                silent_ms,
                "no control node on another machine is reachable; disconnecting the terminals gradually"
            );
        }
        self.is_isolated = is_isolated;
    }

    fn end_life(&mut self, reason: &str) {
        tracing::warn!(reason, "the leader declared this edge dead; closing all connections");
        self.bridges.stop();
        self.close_all(None, || ToShard::CloseAll(CloseCause::ServerUnavailable));
    }

    fn drain(&mut self, done: oneshot::Sender<()>) {
        self.shared.set_draining();
        self.report_bridges();
        self.bridges.stop();
        self.link.drain();
        self.close_all(Some(done), || ToShard::Drain);
    }

    fn close_all(&mut self, drained: Option<oneshot::Sender<()>>, order: impl Fn() -> ToShard) {
        self.ending = Some(Ending { awaited: self.ports.len(), drained });
        self.ports.push_all(order);
    }

    fn shard_closed_all(&mut self) {
        let Some(ending) = self.ending.as_mut() else { return };
        ending.awaited = ending.awaited.saturating_sub(1);
        if ending.awaited == 0 && ending.drained.is_none() {
            self.ending = None;
            self.begin_new_life();
        }
        self.report_connections();
    }

    fn begin_new_life(&mut self) {
        let incarnation = self.link.next_life(wall_ms());
        tracing::info!(%incarnation, "the edge starts a new incarnation");
        self.bindings.clear();
        self.binds.clear();
        self.bind_of.clear();
        self.changes.clear();
        self.publishes.clear();
        self.publishes_len = 0;
        self.dispatched = PushId(0);
        self.retains.clear();
        self.retained.clear();
        self.replied_after = PushId(0);
        self.recording.clear();
        self.unbinding.clear();
        self.ends = Ends::default();
        self.witness = Witness::default();
        // The next leader may be that of a restored cluster, which never had any.
        self.shared.set_choices(Default::default());
        self.link.start_new_life(self.now_ms, incarnation);
    }

    /// Every terminal is closed, and the leader has committed what they left; or there is no leader to tell.
    fn is_drained(&mut self) -> bool {
        let Some(Ending { awaited: 0, drained: Some(_) }) = &self.ending else { return false };
        if self.link.is_live() && !self.link.is_idle() {
            return false;
        }
        if let Some(Ending { drained: Some(done), .. }) = self.ending.take() {
            // Nobody waits any more: the deadline has passed.
            let _ = done.send(());
        }
        true
    }

    /// Only a cluster whose leaders all have a word for it has any.
    fn tell_bridges(&self) {
        // Read first: a bridge that is shown as connected has reported what it lost before.
        let states = self.bridges.states();
        self.report_bridges();
        if !states.is_empty() && matches!(self.link.state(), EdgeState::Resuming | EdgeState::Live) {
            self.say(EdgeControl::Bridges(states));
        }
    }

    fn report_bridges(&self) {
        let reports = self.bridges.reports();
        if !reports.is_empty()
            && matches!(self.link.state(), EdgeState::Resuming | EdgeState::Live)
            && self.streams.as_ref().is_some_and(|streams| streams.level >= Level::V0_3)
        {
            self.say(EdgeControl::BridgeReports(reports));
        }
    }

    fn set_gauges(&self) {
        let (publishes, receipts, requests) = self.link.waiting();
        gauge!(names::WAITING, "lane" => "publish").set(publishes as f64);
        gauge!(names::WAITING, "lane" => "receipts").set(receipts as f64);
        gauge!(names::WAITING, "lane" => "session").set(requests as f64);
        gauge!(names::BINDINGS).set(self.bindings.len() as f64);
        gauge!(names::CACHE_BYTES).set(self.cache.bytes() as f64);
        self.shared.set_bound(self.bindings.len());
    }
}

/// An incarnation: larger for every later start, as far as the clock is. One that is not is refused by the leader,
/// and taken anew.
fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |since| since.as_millis() as u64)
}

async fn recv<T>(receiver: Option<&mut mpsc::Receiver<T>>) -> T {
    if let Some(receiver) = receiver
        && let Some(frame) = receiver.recv().await
    {
        return frame;
    }
    pending().await
}

/// Waits for the attempt under way; for ever if there is none.
async fn dialled(
    dialling: &mut Option<JoinHandle<anyhow::Result<LinkStreams>>>,
) -> anyhow::Result<LinkStreams> {
    let Some(task) = dialling else { return pending().await };
    let result = task.await;
    *dialling = None;
    result
        .unwrap_or_else(|error| Err(anyhow::Error::new(error).context("the task that opens the link failed")))
}
