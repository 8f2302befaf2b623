//! The test fixture: a leader, its tables, and the frames that it sent on each link.

use std::collections::BTreeMap;

use cluster_proto::{
    Assignment, MessageProperties,
    bundle::Bundle,
    command::{NewTerminal, PushOptions, Quotas},
    link::{
        After, AssignedPush, Bind, Bound, Hello, Owed, PushDelivery, Receipt, SessionReplyBody,
        SessionRequestBody, SharedDelivery, SharedInFlight, Subscribe, Subscription, Unacknowledged, Unbind,
        Unsubscribe, WillFate,
    },
};
use raft_store::CommandBatch;
use tables::{Effect, EntryPosition, StateMachine};

use super::*;

pub(super) const APP: AppId = AppId::DEFAULT;
pub(super) const START: Now = Now { mono_ms: 1_000, log_ms: 1_000_000 };
pub(super) const SETTINGS: Settings = Settings {
    ttl_max_ms: 600_000,
    retention_ms: 60_000,
    publish_retention_ms: 30_000,
    receipts_retention_ms: 60_000,
    receipts_bytes_max: 1 << 30,
    timeouts: Timeouts::PRODUCTION,
};

/// Applies commands to real tables.
pub(super) struct Log {
    machine: StateMachine,
    index: u64,
    _dir: tempfile::TempDir,
}

impl Log {
    pub(super) fn open(settings: ClusterSettings) -> (Self, Tables) {
        let dir = tempfile::tempdir().expect("tempdir");
        let options = TablesOptions { settings, ..TablesOptions::default() };
        let (tables, machine) = tables::open(dir.path(), options).expect("open");
        (Self { machine, index: 0, _dir: dir }, tables)
    }

    pub(super) fn commit(&mut self, term: u64, now: Now, command: Command) -> (Applied, Vec<Effect>) {
        self.index += 1;
        let batch = CommandBatch { at_ms: now.log_ms, commands: vec![command] };
        let position = EntryPosition { term, index: self.index };
        let mut effects = Vec::new();
        let mut applied =
            self.machine.apply(vec![(position, Some(batch))], None, &mut effects).expect("apply");
        let answer = applied.pop().and_then(|mut answers| answers.pop()).expect("one answer");
        (answer, effects)
    }
}

pub(super) struct World {
    pub(super) tables: Tables,
    pub(super) leader: Leader,
    term: u64,
    pub(super) now: Now,
    sent: BTreeMap<LinkId, Vec<Sent>>,
    levels: BTreeMap<LinkId, Level>,
    /// The latest assignment of each push, by link.
    pub(super) assignments: BTreeMap<(LinkId, PushId), Assignment>,
    /// The length of each bundle of assignments.
    pub(super) assigned_bundles: Vec<usize>,
    /// The requests that were answered with `Rebound`.
    pub(super) rebounds: Vec<u64>,
    requests: u64,
    /// The last sequence number used in each lane of each edge.
    seqs: BTreeMap<(u64, Lane), u64>,
    /// Whether each `Action::Propose` is committed at once. Otherwise they collect in `held`.
    pub(super) commits: bool,
    pub(super) held: Vec<(Token, Command)>,
    /// Dropped last, because closing a database whose files are already deleted takes a second.
    log: Log,
}

#[derive(Debug, Clone)]
pub(super) enum Sent {
    Control(LeaderControl),
    Session(SessionReply),
    Published(Published),
    Committed(Committed),
    Deliver(Deliver),
    Transient(Transient),
    Closed,
}

impl World {
    pub(super) fn new() -> Self {
        Self::with(ClusterSettings { ttl_default_ms: 60_000, ..Default::default() })
    }

    pub(super) fn with(settings: ClusterSettings) -> Self {
        let (log, tables) = Log::open(settings);
        let leader = Leader::new(NodeId(9), 1, tables.clone(), SETTINGS, START);
        let mut world = Self {
            log,
            tables,
            leader,
            term: 1,
            now: START,
            sent: BTreeMap::new(),
            levels: BTreeMap::new(),
            assignments: BTreeMap::new(),
            assigned_bundles: Vec::new(),
            requests: 0,
            seqs: BTreeMap::new(),
            commits: true,
            held: Vec::new(),
            rebounds: Vec::new(),
        };
        world.apply(CommandBody::CreateApp { name: "default".to_owned(), quotas: Quotas::default() });
        world
    }

    /// Commits a command as the API would, and runs the leader until it is idle.
    pub(super) fn apply(&mut self, body: CommandBody) -> Applied {
        let applied = self.commit(Command::own(body));
        self.run();
        applied
    }

    pub(super) fn commit(&mut self, command: Command) -> Applied {
        let (applied, effects) = self.commit_unseen(command);
        self.hint(effects);
        applied
    }

    pub(super) fn hint(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Accepted(push) => self.leader.handle(self.now, Event::Accepted(push)),
                Effect::Direct(pushes) => self.leader.handle(self.now, Event::Direct(pushes)),
                Effect::Relayed(relayed) => self.leader.handle(self.now, Event::Relayed(relayed)),
                Effect::Cancelled(push) => self.leader.handle(self.now, Event::Cancelled(push)),
                effect @ (Effect::OptedOut(..) | Effect::Registered(..)) => {
                    self.leader.handle(self.now, effect.into())
                }
                Effect::AppsChanged => self.leader.handle(self.now, Event::AppsChanged),
                Effect::AgreementChanged => self.leader.handle(self.now, Event::AgreementChanged),
                Effect::Deleted { app, terminals, .. } => {
                    self.leader.handle(self.now, Event::Deleted(app, terminals));
                }
                _ => {}
            }
        }
    }

    /// Commits a command, and returns its hints instead of passing them to the leader.
    pub(super) fn commit_unseen(&mut self, command: Command) -> (Applied, Vec<Effect>) {
        self.log.commit(self.term, self.now, command)
    }

    pub(super) fn commit_held(&mut self) {
        let (token, command) = self.held.remove(0);
        let applied = self.commit(command);
        self.event(Event::Applied(token, Ok(applied)));
    }

    pub(super) fn event(&mut self, event: Event) {
        if let Event::Opened(link, caller, _) = &event {
            self.levels.insert(*link, caller.level);
        }
        self.leader.handle(self.now, event);
        while self.leader.restore(self.now) {}
        self.run();
    }

    /// Carries out the leader's actions until it is idle.
    pub(super) fn run(&mut self) {
        loop {
            let has_more = self.leader.advance_queued_work(self.now);
            let actions = self.leader.take_actions();
            if actions.is_empty() && !has_more {
                return;
            }
            for action in actions {
                let Some(action) = self.translate(action) else { continue };
                match action {
                    Action::Control(link, frame) => self.record(link, Sent::Control(frame)),
                    // Record `Rebound` as `Bound`. Its extra fields are tested with real edges.
                    Action::Session(
                        link,
                        SessionReply { request, body: SessionReplyBody::Rebound(bound, _) },
                    ) => {
                        self.rebounds.push(request);
                        self.record(
                            link,
                            Sent::Session(SessionReply { request, body: SessionReplyBody::Bound(bound) }),
                        );
                    }
                    Action::Deliver(link, Deliver::Reply(_, frame)) | Action::Session(link, frame) => {
                        self.record(link, Sent::Session(frame))
                    }
                    Action::Published(link, frame) => self.record(link, Sent::Published(frame)),
                    Action::Committed(link, frame) => self.record(link, Sent::Committed(frame)),
                    Action::Deliver(link, Deliver::Assigned(delivery, assignment)) => {
                        self.assignments.insert((link, delivery.to.push), assignment);
                        self.record(link, Sent::Deliver(Deliver::Shared(delivery)));
                    }
                    Action::Deliver(link, Deliver::AssignedBundle(all)) => self.record_assigned(link, &all),
                    Action::Deliver(link, Deliver::WithdrawAssigned(held, assignment)) => {
                        assert_eq!(self.assignments[&(link, held.push)], assignment);
                        self.record(link, Sent::Deliver(Deliver::WithdrawShared(held)));
                    }
                    Action::Deliver(link, frame) => self.record(link, Sent::Deliver(frame)),
                    Action::Transient(link, frame, _) => self.record(link, Sent::Transient(frame)),
                    Action::EndDetour(_) => {}
                    Action::Close(link) => self.record(link, Sent::Closed),
                    Action::Propose(token, command) if self.commits => {
                        let applied = self.commit(*command);
                        self.leader.handle(self.now, Event::Applied(token, Ok(applied)));
                    }
                    Action::Propose(token, command) => self.held.push((token, *command)),
                    Action::ProposeResolved(token, push, body) => {
                        let body = self.tables.with_late_audience(push, self.now.log_ms, *body);
                        let applied = self.commit(Command::own(body));
                        self.leader.handle(self.now, Event::Applied(token, Ok(applied)));
                    }
                }
            }
        }
    }

    /// Translates a frame for the level of its link, as the link's task does.
    fn translate(&self, action: Action) -> Option<Action> {
        let level = |link| self.levels.get(&link).copied().unwrap_or(Level::NEWEST);
        Some(match action {
            Action::Control(link, frame) => Action::Control(link, frame.for_level(level(link))?),
            Action::Session(link, frame) => Action::Session(link, frame.for_level(level(link))?),
            Action::Published(link, frame) => Action::Published(link, frame.for_level(level(link))?),
            Action::Deliver(link, frame) => Action::Deliver(link, frame.for_level(level(link))?),
            other => other,
        })
    }

    fn record_assigned(&mut self, link: LinkId, all: &Bundle<AssignedPush>) {
        self.assigned_bundles.push(all.len());
        for (push, message) in all.iter() {
            self.assignments.insert((link, push.to.push), push.assignment);
            let delivery = SharedDelivery::new(push.head(), push.to.share, push.to.member, push.granted);
            let delivery = SharedDelivery { dup: push.dup, message: Some(message.decode()), ..delivery };
            self.record(link, Sent::Deliver(Deliver::Shared(delivery)));
        }
    }

    fn record(&mut self, link: LinkId, sent: Sent) {
        self.sent.entry(link).or_default().push(sent);
    }

    pub(super) fn take(&mut self, link: LinkId) -> Vec<Sent> {
        self.sent.remove(&link).unwrap_or_default()
    }

    /// Removes the first frame that `wanted` matches, and leaves the others.
    fn find<T>(&mut self, link: LinkId, wanted: impl Fn(&Sent) -> Option<T>) -> Option<T> {
        let sent = self.sent.get_mut(&link)?;
        let at = sent.iter().position(|sent| wanted(sent).is_some())?;
        wanted(&sent.remove(at))
    }

    pub(super) fn pass(&mut self, ms: u64) {
        self.now.mono_ms += ms;
        self.now.log_ms += ms;
        self.event(Event::Tick);
    }

    /// Replaces the leader with one of the next term, which has only the tables.
    pub(super) fn change_leader(&mut self) {
        self.term += 1;
        self.leader = Leader::new(NodeId(9), self.term, self.tables.clone(), SETTINGS, self.now);
        self.sent.clear();
    }

    pub(super) fn hello(&mut self, link: LinkId, edge: u64) {
        self.hello_at(link, edge, Level::NEWEST);
    }

    pub(super) fn hello_at(&mut self, link: LinkId, edge: u64, level: Level) {
        let addresses = NodeAddresses { mqtt: format!("edge-{edge}:1883"), ..NodeAddresses::default() };
        let hello = Hello { edge: NodeId(edge), incarnation: Incarnation(1), addresses };
        self.event(Event::Opened(link, Caller { level, address: None }, hello));
    }

    pub(super) fn hello_of(&mut self, link: LinkId, edge: u64, incarnation: u64, port: u16) {
        let hello = Hello {
            edge: NodeId(edge),
            incarnation: Incarnation(incarnation),
            addresses: Default::default(),
        };
        let caller = Caller { level: Level::NEWEST, address: Some(([10, 0, 0, 7], port).into()) };
        self.event(Event::Opened(link, caller, hello));
    }

    /// Links and resumes an edge without terminals.
    pub(super) fn link_edge(&mut self, edge: u64) -> LinkId {
        self.link_edge_at(edge, Level::NEWEST)
    }

    pub(super) fn link_edge_at(&mut self, edge: u64, level: Level) -> LinkId {
        let link = LinkId(edge * 100 + self.term);
        self.hello_at(link, edge, level);
        self.event(Event::Control(link, EdgeControl::ResumeDone));
        link
    }

    /// Resumes an edge on a new link, with these bindings and the pushes that its members hold.
    pub(super) fn relink(
        &mut self,
        edge: u64,
        bindings: Vec<BindingReport>,
        shared: Vec<SharedInFlight>,
    ) -> LinkId {
        let link = LinkId(edge * 100 + 50 + self.term);
        self.hello(link, edge);
        self.event(Event::Control(link, EdgeControl::Bindings(bindings)));
        self.event(Event::Control(link, EdgeControl::SharedInFlight(shared)));
        self.event(Event::Control(link, EdgeControl::ResumeDone));
        link
    }

    pub(super) fn next_seq(&mut self, link: LinkId, lane: Lane) -> u64 {
        let seq = self.seqs.entry((link.0 / 100, lane)).or_default();
        *seq += 1;
        *seq
    }

    pub(super) fn request(&mut self, link: LinkId, body: SessionRequestBody) -> u64 {
        self.requests += 1;
        let request = self.requests;
        self.event(Event::Session(link, SessionRequest { request, body }));
        request
    }

    /// Takes the reply to the last request.
    pub(super) fn reply(&mut self, link: LinkId) -> SessionReplyBody {
        let request = self.requests;
        let reply = self.find(link, |sent| match sent {
            Sent::Session(reply) if reply.request == request => Some(reply.body.clone()),
            _ => None,
        });
        reply.expect("a reply")
    }

    pub(super) fn publish(
        &mut self,
        link: LinkId,
        body: PublishBody,
    ) -> Result<PublishOutcome, RefuseReason> {
        let seq = self.next_seq(link, Lane::Publish);
        self.publish_as(link, seq, body)
    }

    pub(super) fn publish_as(
        &mut self,
        link: LinkId,
        seq: u64,
        body: PublishBody,
    ) -> Result<PublishOutcome, RefuseReason> {
        self.event(Event::Publish(link, Publish { seq, terminal: terminal("publisher"), body }));
        let answer = self.find(link, |sent| match sent {
            Sent::Published(published) if published.seq == seq => Some(published.result),
            _ => None,
        });
        answer.expect("an answer")
    }

    pub(super) fn receipt(&mut self, link: LinkId, seq: u64, push: PushId, no: TerminalNo, outcome: Outcome) {
        let items = vec![Receipt { push, outcome, terminals: TerminalSet::one(no) }];
        self.event(Event::Receipts(link, Receipts { seq, items, steps: Vec::new() }));
    }

    /// Sends a receipt with the edge's next sequence number.
    pub(super) fn answer(&mut self, link: LinkId, push: PushId, no: TerminalNo, outcome: Outcome) {
        let seq = self.next_seq(link, Lane::Receipts);
        self.receipt(link, seq, push, no, outcome);
    }

    /// Sends the receipt that gives a push back to its share, for the latest assignment on this link.
    pub(super) fn give_back(&mut self, link: LinkId, push: PushId, share: TerminalNo) {
        let outcome = Outcome::returned(self.assignments.get(&(link, push)).copied());
        self.answer(link, push, share, outcome);
    }

    pub(super) fn step(&mut self, link: LinkId, step: ExchangeStep) {
        let seq = self.next_seq(link, Lane::Receipts);
        self.event(Event::Receipts(link, Receipts { seq, items: Vec::new(), steps: vec![step] }));
    }

    pub(super) fn register(&mut self, ids: &[&str]) -> Vec<TerminalNo> {
        match self.apply(registration(ids)) {
            Applied::Registered { nos, .. } => nos,
            other => panic!("{other:?}"),
        }
    }

    /// Returns a Bind for a clean session without expiry. Its `bind_no` is the id of the next request.
    pub(super) fn bind(&self, id: &str) -> Bind {
        Bind {
            app: APP,
            terminal: terminal(id),
            no: None,
            credential_issued_at: 0,
            clean_start: true,
            session_expiry_s: 0,
            bind_no: self.requests + 1,
            after_receipts: 0,
            will: None,
        }
    }

    pub(super) fn persistent(&self, id: &str) -> Bind {
        Bind { clean_start: false, session_expiry_s: 60, ..self.bind(id) }
    }

    pub(super) fn bind_request(&mut self, link: LinkId, id: &str, after_receipts: u64) -> u64 {
        let bind = Bind { after_receipts, ..self.bind(id) };
        self.request(link, SessionRequestBody::Bind(bind))
    }

    pub(super) fn bound(&mut self, link: LinkId) -> Option<Bound> {
        self.take(link).into_iter().find_map(|sent| match sent {
            Sent::Session(SessionReply { body: SessionReplyBody::Bound(bound), .. }) => Some(bound),
            _ => None,
        })
    }

    /// Binds a terminal and, if it has a number, pulls its first page, which makes it live unless more follow.
    pub(super) fn connect(&mut self, link: LinkId, bind: Bind) -> Client {
        let (id, bind_no) = (bind.terminal.clone(), bind.bind_no);
        self.request(link, SessionRequestBody::Bind(bind));
        let bound = self.bound(link).expect("bound");
        if let Some(no) = bound.no {
            self.pull(link, no, bound.epoch, PushId(0));
        }
        Client { link, id, bind_no, bound }
    }

    pub(super) fn online(&mut self, link: LinkId, id: &str) -> Bound {
        let bind = self.bind(id);
        self.connect(link, bind).bound
    }

    pub(super) fn pull(&mut self, link: LinkId, no: TerminalNo, epoch: Epoch, after: PushId) -> Owed {
        self.ask_for_page(link, no, epoch, after);
        self.page(link).expect("a page")
    }

    pub(super) fn ask_for_page(&mut self, link: LinkId, no: TerminalNo, epoch: Epoch, after: PushId) {
        let after = After { ordinary: after, ..After::default() };
        self.request(link, SessionRequestBody::Pull { no, epoch, after, max: 64 });
    }

    pub(super) fn page(&mut self, link: LinkId) -> Option<Owed> {
        self.find(link, |sent| match sent {
            Sent::Deliver(Deliver::Owed(owed)) => Some(owed.clone()),
            _ => None,
        })
    }

    pub(super) fn ask_to_subscribe(&mut self, client: &Client, filter: &str, qos: Qos) {
        let subscription = Subscription { filter: filter.to_owned(), qos, options: Default::default() };
        let subscribe = Subscribe {
            seq: self.next_seq(client.link, Lane::Session),
            app: APP,
            terminal: client.id.clone(),
            epoch: client.bound.epoch,
            bind_no: client.bind_no,
            subscriptions: vec![subscription],
        };
        self.request(client.link, SessionRequestBody::Subscribe(subscribe));
    }

    pub(super) fn subscribe(&mut self, client: &mut Client, filter: &str, qos: Qos) -> (TerminalNo, u64) {
        self.ask_to_subscribe(client, filter, qos);
        match self.reply(client.link) {
            SessionReplyBody::Changed { no, index, .. } => {
                if client.bound.no.replace(no).is_none() {
                    self.pull(client.link, no, client.bound.epoch, PushId(0));
                }
                (no, index)
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn unsubscribe(&mut self, client: &Client, filter: &str) {
        let unsubscribe = Unsubscribe {
            seq: self.next_seq(client.link, Lane::Session),
            app: APP,
            terminal: client.id.clone(),
            epoch: client.bound.epoch,
            bind_no: client.bind_no,
            filters: vec![filter.to_owned()],
        };
        self.request(client.link, SessionRequestBody::Unsubscribe(unsubscribe));
    }

    pub(super) fn unbind(&mut self, client: &Client, session_expiry_s: u32) {
        self.unbind_with(client, session_expiry_s, WillFate::Discard, Vec::new());
    }

    pub(super) fn unbind_with(
        &mut self,
        client: &Client,
        session_expiry_s: u32,
        will: WillFate,
        unacknowledged: Vec<Unacknowledged>,
    ) {
        let unbind = Unbind {
            app: APP,
            terminal: client.id.clone(),
            epoch: client.bound.epoch,
            bind_no: client.bind_no,
            session_expiry_s,
            will,
            unacknowledged: Some(unacknowledged),
        };
        self.request(client.link, SessionRequestBody::Unbind(unbind));
    }

    /// Sends the edge's response to the leader's `Unbind`.
    pub(super) fn unbound(
        &mut self,
        client: &Client,
        receipts_seq: u64,
        unacknowledged: Vec<Unacknowledged>,
    ) {
        let (epoch, unacknowledged) = (client.bound.epoch, Some(unacknowledged));
        let frame = EdgeControl::Unbound { epoch, receipts_seq, unacknowledged };
        self.event(Event::Control(client.link, frame));
    }

    pub(super) fn push(&mut self, audience: Audience, qos: Qos) -> PushId {
        match self.apply(CommandBody::AcceptPush(accept(audience, qos))) {
            Applied::Accepted { push, .. } => push,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn push_to(&mut self, ids: &[&str]) -> PushId {
        self.push(terminals(ids), Qos::AtLeastOnce)
    }

    /// Sends a push to the subscribers of `news`.
    pub(super) fn push_news(&mut self, qos: Qos) -> PushId {
        self.push(Audience::Topic, qos)
    }

    pub(super) fn state_has(&self, push: PushId, state: State, no: TerminalNo) -> bool {
        self.tables.targets(push, state).is_some_and(|set| set.contains(no))
    }
}

#[derive(Debug, Clone)]
pub(super) struct Client {
    pub(super) link: LinkId,
    pub(super) id: TerminalId,
    pub(super) bind_no: u64,
    pub(super) bound: Bound,
}

impl Client {
    pub(super) fn no(&self) -> TerminalNo {
        self.bound.no.expect("a number")
    }

    /// Returns the binding as its edge reports it in a resume.
    pub(super) fn report(&self, after: PushId, live: bool) -> BindingReport {
        BindingReport {
            app: APP,
            terminal: self.id.clone(),
            no: self.bound.no,
            epoch: self.bound.epoch,
            after,
            live,
            credential_issued_at: 0,
        }
    }
}

pub(super) fn terminal(id: &str) -> TerminalId {
    TerminalId::new(id).expect("id")
}

pub(super) fn registration(ids: &[&str]) -> CommandBody {
    let terminals = ids.iter().map(|id| NewTerminal { id: terminal(id), tags: None, alias: None }).collect();
    CommandBody::RegisterTerminals { app: APP, terminals }
}

pub(super) fn terminals(ids: &[&str]) -> Audience {
    Audience::Terminals(ids.iter().map(|id| terminal(id)).collect())
}

pub(super) fn message(qos: Qos) -> Message {
    Message {
        app: APP,
        kind: PushKind::Identity,
        topic: "news".to_owned(),
        qos,
        payload: "hello".into(),
        properties: MessageProperties::default(),
        retain: false,
        publisher: None,
        tells_expiry: false,
    }
}

/// Returns a message as a terminal publishes it.
pub(super) fn published(topic: &str, qos: Qos) -> Message {
    Message { kind: PushKind::Topic, topic: topic.to_owned(), ..message(qos) }
}

pub(super) fn accept(audience: Audience, qos: Qos) -> AcceptPush {
    AcceptPush {
        message: Message { kind: audience.kind(), ..message(qos) },
        audience,
        online: None,
        ttl_ms: 10_000,
        options: PushOptions::default(),
        retained_ttl_ms: None,
        exchange: None,
        idempotency: None,
    }
}

pub(super) fn owed(page: Option<Owed>) -> Option<Vec<PushId>> {
    page.map(|page| page.pushes.iter().map(|owed| owed.push).collect())
}

pub(super) fn deliveries(sent: &[Sent]) -> Vec<PushDelivery> {
    let push = |sent: &Sent| match sent {
        Sent::Deliver(Deliver::Push(delivery) | Deliver::Timed(delivery, _)) => Some(delivery.clone()),
        _ => None,
    };
    sent.iter().filter_map(push).collect()
}

pub(super) fn withdrawals(sent: &[Sent]) -> Vec<(PushId, TerminalSet)> {
    let withdraw = |sent: &Sent| match sent {
        Sent::Deliver(Deliver::Withdraw { push, targets }) => Some((*push, targets.clone())),
        _ => None,
    };
    sent.iter().filter_map(withdraw).collect()
}

pub(super) fn shared_deliveries(sent: &[Sent]) -> Vec<SharedDelivery> {
    let shared = |sent: &Sent| match sent {
        Sent::Deliver(Deliver::Shared(delivery)) => Some(delivery.clone()),
        _ => None,
    };
    sent.iter().filter_map(shared).collect()
}

pub(super) fn shared_withdrawals(sent: &[Sent]) -> Vec<SharedInFlight> {
    let withdraw = |sent: &Sent| match sent {
        Sent::Deliver(Deliver::WithdrawShared(held)) => Some(*held),
        _ => None,
    };
    sent.iter().filter_map(withdraw).collect()
}

pub(super) fn controls(sent: &[Sent]) -> Vec<LeaderControl> {
    let control = |sent: &Sent| match sent {
        Sent::Control(frame) => Some(frame.clone()),
        _ => None,
    };
    sent.iter().filter_map(control).collect()
}
