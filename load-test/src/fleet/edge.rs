//! A synthetic edge, without I/O: the real state machine of the link, with terminals that acknowledge at once.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    time::{SystemTime, UNIX_EPOCH},
};

use cluster_proto::{
    AppId, EdgeMs, Epoch, Outcome, PushId, Qos, TerminalId, TerminalNo, TerminalSet,
    limits::OWED_PER_PULL_MAX,
    link::{
        After, Bind, BindingReport, Bound, Deliver, FilterDelta, FilterUse, LeaderControl, Owed, PAGES_MAX,
        PageRequest, SessionReplyBody, SessionRequestBody, Subscribe, Subscription, Unbind, UnbindReason,
        Welcome, WillFate,
    },
};
use fabric_core::link::{EdgeLink, EdgeOutput, SessionAnswer};
use roaring::RoaringBitmap;

use super::terminals::{self, Feed, Terminal, Terminals};
use crate::clock::now_ns;

/// A terminal whose CONNECT was refused tries again after this time.
const RETRY_MS: u64 = 250;

/// All edges share one thread, which pauses this long after preparing a resume so that the others can send heartbeats.
const RESUME_PAUSE_MS: u64 = 20;

/// For the same reason, an edge delivers to only this many terminals at a time.
const DELIVERIES_PER_TURN: usize = 1_024;

/// The settings that all edges of a run share.
#[derive(Clone, Debug)]
pub(super) struct Behaviour {
    pub(super) app: String,
    pub(super) session_expiry_s: u32,
    /// See `--subscribe`.
    pub(super) topic: Option<String>,
    /// The most Binds and subscriptions that one edge has under way.
    pub(super) connecting_max: usize,
}

/// A request that waits for the leader, with the index of its terminal.
#[derive(Clone, Copy, Debug)]
enum PendingRequest {
    Bind { index: u32, bind_no: u32, issued_at: u32 },
    Subscribe(u32),
}

/// All sets hold indexes of terminals, except `unacknowledged`.
#[derive(Debug)]
pub(super) struct Edge {
    pub(super) link: EdgeLink,
    behaviour: Behaviour,
    pub(super) app: AppId,
    /// The topic on which this edge receives QoS 0 messages.
    pub(super) relay_topic: String,
    bound: RoaringBitmap,
    to_connect: RoaringBitmap,
    to_start_clean: RoaringBitmap,
    refused: RoaringBitmap,
    retry_at_ms: EdgeMs,
    /// The Welcome that this edge has yet to respond to, and when it tries next.
    welcomed: Option<(Welcome, EdgeMs)>,
    asked: HashMap<u64, PendingRequest>,
    last_bind_no: u32,
    /// The sequence number that covers the receipts of all connections that have ended.
    ended_receipts: u64,
    pulls: Vec<PageRequest>,
    filter_changes: FilterDelta,
    unacknowledged: BTreeMap<PushId, TerminalSet>,
    /// The remaining deliveries of the last live frame. The next frame waits for them.
    undelivered: VecDeque<(PushId, TerminalNo)>,
}

impl Edge {
    pub(super) fn new(link: EdgeLink, behaviour: Behaviour, relay_topic: String) -> Self {
        Self {
            link,
            behaviour,
            app: AppId::DEFAULT,
            relay_topic,
            bound: RoaringBitmap::new(),
            to_connect: RoaringBitmap::new(),
            to_start_clean: RoaringBitmap::new(),
            refused: RoaringBitmap::new(),
            retry_at_ms: EdgeMs::NEVER,
            welcomed: None,
            asked: HashMap::new(),
            last_bind_no: 0,
            ended_receipts: 0,
            pulls: Vec::new(),
            filter_changes: FilterDelta::default(),
            unacknowledged: BTreeMap::new(),
            undelivered: VecDeque::new(),
        }
    }

    pub(super) fn connect(&mut self, indexes: impl Iterator<Item = u32>) {
        self.to_connect.extend(indexes);
    }

    pub(super) fn start_clean(&mut self) {
        self.to_start_clean = self.bound.clone();
    }

    /// Forgets the pushes that were received while the terminals were stalled, once those are settled.
    pub(super) fn forget_backlog(&mut self) {
        self.unacknowledged.clear();
    }

    /// Ends all connections without informing the leader, and returns the terminals that were here or about to be.
    pub(super) fn lose_terminals(&mut self, all: &mut Terminals) -> RoaringBitmap {
        let mut lost = std::mem::take(&mut self.bound);
        lost.iter().for_each(|index| all.set_feed(index, Feed::Offline));
        lost |= std::mem::take(&mut self.to_connect) | std::mem::take(&mut self.refused);
        let asked = self.asked.drain().map(|(_, asked)| asked);
        lost.extend(
            asked.map(|(PendingRequest::Bind { index, .. } | PendingRequest::Subscribe(index))| index),
        );
        self.ended_receipts = 0;
        self.unacknowledged.clear();
        lost
    }

    /// Returns whether the edge is linked, and nothing waits to be sent or committed.
    pub(super) fn is_idle(&self) -> bool {
        let waiting = [&self.to_connect, &self.to_start_clean, &self.refused];
        self.link.is_live() && self.link.is_idle() && waiting.iter().all(|set| set.is_empty())
    }

    pub(super) fn deadline_ms(&self) -> EdgeMs {
        let resume_at_ms = self.welcomed.as_ref().map_or(EdgeMs::NEVER, |(_, at_ms)| *at_ms);
        self.link.poll_timeout().min(self.retry_at_ms).min(resume_at_ms)
    }

    /// Handles the link's outputs and sends what is due, until there is an output for the network.
    pub(super) fn poll_output(&mut self, now_ms: EdgeMs, all: &mut Terminals) -> Option<EdgeOutput> {
        loop {
            let output = self.link.poll_output().or_else(|| {
                self.flush(now_ms, all);
                self.link.poll_output()
            })?;
            match output {
                EdgeOutput::Welcomed(welcome) => self.welcomed = Some((welcome, now_ms)),
                EdgeOutput::Live => self.pull_again(all),
                EdgeOutput::Lost => {
                    all.counts.links_lost += 1;
                    self.undelivered.clear();
                }
                EdgeOutput::StartIncarnation { .. } => {
                    all.counts.edges_declared_dead += 1;
                    self.to_connect = self.lose_terminals(all);
                    self.link.start_incarnation(now_ms, self.link.next_incarnation(wall_ms()));
                }
                EdgeOutput::Refused { reason } => all.fail(format!("the leader refused an edge: {reason}")),
                EdgeOutput::Leader(LeaderControl::Unbind { terminal, epoch, reason, .. }) => {
                    self.unbind(&terminal, epoch, reason, all);
                }
                EdgeOutput::SessionAnswered { request, answer } => {
                    self.answered(now_ms, request, answer, all)
                }
                EdgeOutput::Leader(_) | EdgeOutput::Recorded { .. } | EdgeOutput::PublishAnswered { .. } => {}
                for_network => return Some(for_network),
            }
        }
    }

    fn flush(&mut self, now_ms: EdgeMs, all: &mut Terminals) {
        match self.welcomed.take() {
            Some((welcome, _)) if now_ms >= all.next_resume_ms => {
                self.resume(&welcome, all);
                all.next_resume_ms = EdgeMs(now_ns() / 1_000_000 + RESUME_PAUSE_MS);
            }
            waiting => self.welcomed = waiting.map(|(welcome, _)| (welcome, all.next_resume_ms)),
        }
        if now_ms >= self.retry_at_ms {
            self.retry_at_ms = EdgeMs::NEVER;
            self.to_connect |= std::mem::take(&mut self.refused);
        }
        while self.link.is_live() && self.asked.len() < self.behaviour.connecting_max {
            if let Some(index) = pop(&mut self.to_start_clean) {
                if self.close(index, all) {
                    self.bind(index, true);
                }
            } else if let Some(index) = pop(&mut self.to_connect) {
                self.bind(index, self.behaviour.session_expiry_s == 0);
            } else {
                break;
            }
        }
        // Without a link these are dropped, and the next resume makes up for them.
        self.link.filters_changed(std::mem::take(&mut self.filter_changes));
        for pulls in std::mem::take(&mut self.pulls).chunks(PAGES_MAX) {
            self.link.request(SessionRequestBody::Pulls(pulls.to_vec()));
        }
        self.link.flush(now_ms);
    }

    // ------------------------------------------------------------ connections

    fn bind(&mut self, index: u32, clean_start: bool) {
        self.last_bind_no += 1;
        let (bind_no, issued_at) = (self.last_bind_no, (wall_ms() / 1_000) as u32);
        let bind = Bind {
            app: self.app,
            terminal: terminals::id(index),
            no: None,
            credential_issued_at: issued_at.into(),
            clean_start,
            session_expiry_s: self.behaviour.session_expiry_s,
            bind_no: bind_no.into(),
            after_receipts: self.ended_receipts,
            will: None,
        };
        self.ask(SessionRequestBody::Bind(bind), PendingRequest::Bind { index, bind_no, issued_at });
    }

    fn ask(&mut self, body: SessionRequestBody, asked: PendingRequest) {
        let request = self.link.request(body).expect("the link keeps any number of requests");
        self.asked.insert(request, asked);
    }

    fn answered(&mut self, now_ms: EdgeMs, request: u64, answer: SessionAnswer, all: &mut Terminals) {
        use SessionReplyBody::{Bound as Plain, Changed, Rebound, Refused};
        let Some(asked) = self.asked.remove(&request) else { return };
        match (asked, answer) {
            (
                PendingRequest::Bind { index, bind_no, issued_at },
                SessionAnswer::Reply(
                    Plain(Bound { no: Some(no), epoch, subscriptions, .. })
                    | Rebound(Bound { no: Some(no), epoch, subscriptions, .. }, _),
                ),
            ) if no.is_registered() => {
                all.bind(index, no, epoch, bind_no, issued_at);
                self.bound.insert(index);
                self.filter_changes.added.extend(self.own_filter(index));
                self.pull(all.get(index));
                if subscriptions.is_empty() {
                    self.subscribe(index, all.get(index));
                }
            }
            (PendingRequest::Bind { index, .. }, SessionAnswer::Reply(Refused(_))) => {
                self.refused.insert(index);
                self.retry_at_ms = self.retry_at_ms.min(now_ms + RETRY_MS);
            }
            (
                PendingRequest::Subscribe(_),
                SessionAnswer::Reply(Changed { .. }) | SessionAnswer::AlreadyCommitted,
            ) => {}
            (asked, answer) => all.fail(format!("the leader responded to {asked:?} with {answer:?}")),
        }
    }

    fn subscribe(&mut self, index: u32, terminal: &Terminal) {
        let Some(topic) = &self.behaviour.topic else { return };
        let filter = topic.replace("{n}", &index.to_string());
        let subscribe = Subscribe {
            seq: 0,
            app: self.app,
            terminal: terminals::id(index),
            epoch: terminal.epoch,
            bind_no: terminal.bind_no.into(),
            subscriptions: vec![Subscription { filter, qos: Qos::AtLeastOnce, options: Default::default() }],
        };
        self.ask(SessionRequestBody::Subscribe(subscribe), PendingRequest::Subscribe(index));
    }

    /// Returns the filter that only this terminal has, if terminals have such filters.
    fn own_filter(&self, index: u32) -> Option<(AppId, String, FilterUse)> {
        let topic = self.behaviour.topic.as_ref().filter(|topic| topic.contains("{n}"))?;
        Some((self.app, topic.replace("{n}", &index.to_string()), FilterUse::Any))
    }

    /// The leader ends a connection. The terminal connects again, unless it was deleted.
    fn unbind(&mut self, id: &TerminalId, epoch: Epoch, reason: UnbindReason, all: &mut Terminals) {
        let index = terminals::index_in(id).filter(|index| self.bound.contains(*index));
        self.link.unbound(epoch, None);
        if let Some(index) = index.filter(|index| all.get(*index).epoch == epoch) {
            self.close(index, all);
            all.counts.closed_by_leader += 1;
            if reason != UnbindReason::Deleted {
                self.to_connect.insert(index);
            }
        }
    }

    /// Returns whether the terminal was connected.
    fn close(&mut self, index: u32, all: &mut Terminals) -> bool {
        if !self.bound.remove(index) {
            return false;
        }
        all.set_feed(index, Feed::Offline);
        self.ended_receipts = self.link.receipts_seq();
        self.filter_changes.removed.extend(self.own_filter(index));
        let Terminal { epoch, bind_no, no, .. } = *all.get(index);
        for held in self.unacknowledged.values_mut() {
            held.remove(TerminalNo(no));
        }
        self.link.request(SessionRequestBody::Unbind(Unbind {
            app: self.app,
            terminal: terminals::id(index),
            epoch,
            bind_no: bind_no.into(),
            session_expiry_s: self.behaviour.session_expiry_s,
            will: WillFate::Discard,
            unacknowledged: None,
        }));
        true
    }

    // ------------------------------------------------------------ resuming

    fn resume(&mut self, welcome: &Welcome, all: &mut Terminals) {
        match welcome.apps.iter().find(|(_, name)| *name == self.behaviour.app) {
            Some((app, _)) => self.app = *app,
            None => return all.fail(format!("the leader does not know the app {}", self.behaviour.app)),
        }
        let report = |index| {
            let Terminal { no, epoch, after, issued_at, .. } = *all.get(index);
            BindingReport {
                app: self.app,
                terminal: terminals::id(index),
                no: Some(TerminalNo(no)),
                epoch,
                after,
                live: all.feed(index) == Feed::Live,
                credential_issued_at: issued_at.into(),
            }
        };
        let mut reports: Vec<_> = self.bound.iter().map(report).collect();
        reports.sort_unstable_by_key(|report| report.no);
        let common = self.behaviour.topic.iter().filter(|topic| !topic.contains("{n}"));
        let added =
            (common.chain([&self.relay_topic]).map(|topic| (self.app, topic.clone(), FilterUse::Any)))
                .chain(self.bound.iter().map_while(|index| self.own_filter(index)))
                .collect();
        let filters = FilterDelta { added, removed: Vec::new() };
        self.link.resume(reports, filters, self.unacknowledged.clone(), Vec::new());
    }

    /// Repeats the pulls of terminals that are catching up, because pulls on the previous link get no response.
    fn pull_again(&mut self, all: &Terminals) {
        let catching_up = self.bound.iter().filter(|index| all.feed(*index) == Feed::CatchingUp);
        self.pulls = catching_up.map(|index| page_request(all.get(index))).collect();
    }

    fn pull(&mut self, terminal: &Terminal) {
        self.pulls.push(page_request(terminal));
    }

    // ------------------------------------------------------------ deliveries

    pub(super) fn is_delivering(&self) -> bool {
        !self.undelivered.is_empty()
    }

    /// Does the deliveries of one turn, and takes as many frames as that needs.
    pub(super) fn deliver_some(
        &mut self,
        now_ms: EdgeMs,
        mut frames: impl Iterator<Item = Deliver>,
        all: &mut Terminals,
    ) {
        let mut done = 0;
        while done < DELIVERIES_PER_TURN {
            done += 1;
            if let Some((push, no)) = self.undelivered.pop_front() {
                self.receive_if_live(no, push, all);
            } else if let Some(frame) = frames.next() {
                let before = all.counts.deliveries;
                self.deliver(now_ms, frame, all);
                done += (all.counts.deliveries - before) as usize;
            } else {
                return;
            }
        }
    }

    /// Takes a frame, which must not come while the edge [is delivering](Self::is_delivering).
    pub(super) fn deliver(&mut self, now_ms: EdgeMs, frame: Deliver, all: &mut Terminals) {
        match frame {
            Deliver::Push(push) | Deliver::Timed(push, _) => {
                self.undelivered.extend(push.targets.iter().map(|no| (push.push, no)));
            }
            Deliver::Bundle(bundle) => {
                self.undelivered.extend(bundle.pushes.heads().map(|push| (push.push, push.target)));
            }
            Deliver::Owed(page) => self.page(&page, all),
            Deliver::OwedMany(many) => match many.pages() {
                Some(pages) => pages.iter().for_each(|page| self.page(page, all)),
                None => all.fail("the leader sent malformed pages".to_owned()),
            },
            Deliver::Behind(nos) => {
                for no in nos.iter() {
                    let Some(index) = self.index_with(no, Feed::Live, all) else { continue };
                    all.set_feed(index, Feed::CatchingUp);
                    self.pull(all.get(index));
                }
            }
            Deliver::Reply(_, reply) => self.link.handle_session_reply(now_ms, reply),
            Deliver::Transient(_, message) => {
                all.counts.relayed += u64::from(message.topic == self.relay_topic)
            }
            // These repeat control frames, or belong to features that no step uses.
            _ => {}
        }
    }

    fn index_with(&self, no: TerminalNo, feed: Feed, all: &Terminals) -> Option<u32> {
        all.index_of(no).filter(|index| all.feed(*index) == feed && self.bound.contains(*index))
    }

    fn page(&mut self, page: &Owed, all: &mut Terminals) {
        let index = self.index_with(page.no, Feed::CatchingUp, all);
        let Some(index) = index.filter(|index| all.get(*index).epoch == page.epoch) else { return };
        page.pushes.iter().for_each(|owed| self.receive(index, page.no, owed.push, all));
        match page.live {
            true => all.set_feed(index, Feed::Live),
            false => self.pull(all.get(index)),
        }
    }

    /// Like a real edge, this skips a terminal that is catching up.
    fn receive_if_live(&mut self, no: TerminalNo, push: PushId, all: &mut Terminals) {
        if let Some(index) = self.index_with(no, Feed::Live, all) {
            self.receive(index, no, push, all);
        }
    }

    fn receive(&mut self, index: u32, no: TerminalNo, push: PushId, all: &mut Terminals) {
        all.receive(index, push);
        match all.are_stalled {
            true => drop(self.unacknowledged.entry(push).or_default().insert(no)),
            false => self.link.receipt(push, Outcome::Delivered, no),
        }
    }
}

fn page_request(terminal: &Terminal) -> PageRequest {
    let after = After { ordinary: terminal.after, urgent: PushId(0) };
    PageRequest { no: TerminalNo(terminal.no), epoch: terminal.epoch, after, max: OWED_PER_PULL_MAX as u16 }
}

fn pop(set: &mut RoaringBitmap) -> Option<u32> {
    let first = set.min()?;
    set.remove(first);
    Some(first)
}

pub(super) fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
