//! Feeds a session with events from the terminal, the leader and the socket, and checks it against a model.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::support::*;

/// The approximate limit on pushes per conversation, because the model scans all pushes repeatedly.
const PUSHES_MAX: u64 = 2_000;

#[derive(Clone, Debug)]
pub enum Input {
    Packet(Packet),
    /// Acknowledges the nth delivery in flight, with PUBACK or PUBREC and this reason code, or with PUBCOMP.
    Answered(usize, u8),
    Authenticated(bool),
    Bound(bool),
    /// Completes the nth pending request, successfully or not.
    Answer(usize, bool),
    Push {
        qos: Qos,
        urgent: bool,
        missing: bool,
        ttl_ms: Option<u64>,
        /// The number of further pushes with the same parameters.
        more: u8,
    },
    /// Answers a pull.
    Owed {
        count: u8,
        live: bool,
    },
    Payload {
        back: u8,
        gone: bool,
    },
    Withdraw {
        back: u8,
    },
    Untracked,
    Room(usize),
    Tick(u64),
    LinkLost,
    LinkReady,
    Unbind,
    Lost,
}

/// A delivery, as the terminal sees it.
#[derive(Clone, Copy, Debug)]
struct InFlight {
    push: PushId,
    qos: Qos,
    /// Whether the terminal has sent PUBREC.
    received: bool,
    got_pubrel: bool,
}

/// The model of the terminal and the leader, against which the session's actions are checked.
struct World {
    terminal: Terminal,
    window: usize,
    last_push: u64,
    /// Every push dispatched so far, with its message.
    pushes: BTreeMap<PushId, Queued<Arc<Message>>>,
    in_flight: BTreeMap<u16, InFlight>,
    /// The outcome that the terminal's PUBACK or PUBREC implies for each push.
    acknowledged: BTreeMap<PushId, Outcome>,
    /// Whether the leader considers the terminal live.
    live: bool,
    withdrawn: BTreeSet<PushId>,
    settled: BTreeSet<PushId>,
    not_written: BTreeSet<PushId>,
    requests: Vec<Out>,
    pulled: Option<(After, u16)>,
    /// The last push of each priority whose PUBLISH was written.
    last_written: After,
    closed: bool,
}

impl World {
    fn new(connect: Connect) -> Self {
        let receive_maximum = connect.properties.receive_maximum.unwrap_or(u16::MAX);
        let mut world = Self {
            terminal: Terminal::new(SessionConfig::default()),
            window: usize::from(receive_maximum).min(64),
            last_push: 0,
            pushes: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            live: false,
            withdrawn: BTreeSet::new(),
            settled: BTreeSet::new(),
            not_written: BTreeSet::new(),
            requests: Vec::new(),
            pulled: None,
            last_written: After::default(),
            closed: false,
        };
        let out = world.terminal.send(Packet::Connect(Box::new(connect)));
        world.observe(out);
        world
    }

    fn back(&self, back: u8) -> PushId {
        PushId(self.last_push.saturating_sub(u64::from(back)))
    }

    /// Dispatches a push.
    fn next(&mut self, qos: Qos, urgent: bool, ttl_ms: Option<u64>) -> Queued<Arc<Message>> {
        self.last_push += 1;
        let payload = self.last_push.to_be_bytes().to_vec().into();
        let message = Message { payload, kind: PushKind::Identity, ..(*message(qos)).clone() };
        let expires_at_ms = ttl_ms.map_or(EdgeMs::NEVER, |ttl_ms| self.terminal.now + ttl_ms);
        let head = PushHead::new(PushId(self.last_push), expires_at_ms).with_urgency(urgent);
        let queued = Queued::new(head, Some(Arc::new(message)));
        self.pushes.insert(queued.head.id(), queued.clone());
        queued
    }

    /// Returns whether the leader still owes this push to the terminal.
    fn is_owed(&self, queued: &Queued<Arc<Message>>) -> bool {
        let expired = queued.head.expires_at_ms() <= self.terminal.now;
        !expired && !self.settled.contains(&queued.head.id()) && !self.withdrawn.contains(&queued.head.id())
    }

    fn apply(&mut self, input: Input) {
        let at = self.terminal.at();
        let out = match input {
            Input::Packet(packet) => self.send(packet),
            Input::Answered(n, code) => {
                let Some((packet_id, entry)) = self.in_flight.iter().nth(n) else { return };
                let ack = Ack { packet_id: *packet_id, reason: Reason(code) };
                let complete = Ack { reason: Reason::SUCCESS, ..ack };
                match entry {
                    InFlight { qos: QOS1, .. } => self.send(Packet::PubAck(ack)),
                    InFlight { got_pubrel: true, .. } => self.send(Packet::PubComp(complete)),
                    InFlight { received: false, .. } => self.send(Packet::PubRec(ack)),
                    _ => return,
                }
            }
            Input::Authenticated(true) => self.terminal.authenticate(),
            Input::Authenticated(false) => self
                .terminal
                .answer(|session, at, out| session.handle_authenticated(at, Err(AuthRefusal::Busy), out)),
            Input::Bound(ok) => {
                let result = if ok { Ok((bound(), Vec::new())) } else { Err(RefuseReason::Unavailable) };
                self.terminal.answer(|session, at, out| session.handle_bound(at, result, out))
            }
            Input::Answer(n, ok) => self.answer(n, ok),
            Input::Push { .. } if self.last_push > PUSHES_MAX => return,
            Input::Push { qos, urgent, missing, ttl_ms, more } => {
                self.push(qos, urgent, missing, ttl_ms, more)
            }
            Input::Owed { count, live } => self.owed(count, live),
            Input::Payload { back, gone } => self.payload(self.back(back), gone),
            Input::Withdraw { back } => {
                let push = self.back(back);
                self.withdrawn.insert(push);
                self.terminal.answer(|session, at, out| session.withdraw(at, push, None, out))
            }
            Input::Untracked => return self.offer_untracked(),
            Input::Room(room) => {
                self.terminal.room = room;
                self.terminal.answer(|session, at, out| session.handle_writable(at, out))
            }
            Input::Tick(ms) => self.terminal.tick(at.ms.0 + ms),
            Input::LinkLost => {
                self.terminal.session.link_lost();
                self.forget_link();
                return;
            }
            Input::LinkReady => {
                self.forget_link();
                self.resume()
            }
            Input::Unbind => self.close(CloseCause::Unbound(UnbindReason::TakenOver)),
            Input::Lost => self.close(CloseCause::ConnectionLost),
        };
        self.observe(out);
    }

    fn close(&mut self, cause: CloseCause) -> Vec<Out> {
        self.terminal.answer(|session, _, out| session.close(cause, out))
    }

    fn push(&mut self, qos: Qos, urgent: bool, missing: bool, ttl_ms: Option<u64>, more: u8) -> Vec<Out> {
        let mut out = Vec::new();
        for _ in 0..=more {
            let mut queued = self.next(qos, urgent, ttl_ms);
            if missing {
                queued.message = None;
            }
            // The leader sends ordinary pushes only to live terminals, and urgent pushes to all.
            if self.live || urgent {
                out.extend(self.terminal.queue(queued));
            }
        }
        out
    }

    fn offer_untracked(&mut self) {
        let news = message(Qos::AtMostOnce);
        let result =
            self.terminal.session.offer_untracked(self.terminal.at(), &news, false, Matching::Any, None);
        assert!(!self.closed || result == OfferResult::NotWanted);
    }

    /// Forgets the pull and the requests for retained messages, which the session repeats on a new link.
    fn forget_link(&mut self) {
        self.pulled = None;
        self.live = false;
        self.requests.retain(|request| !matches!(request, Action::Retained { .. }));
    }

    /// Models a resume. The leader sends a paused terminal its missing pushes, or makes it pull if there are too many.
    fn resume(&mut self) -> Vec<Out> {
        let is_paused = self.terminal.session.is_paused();
        let held: BTreeSet<_> = self.terminal.session.in_flight().map(|(push, _)| push).collect();
        let is_missing =
            |queued: &&Queued<Arc<Message>>| self.is_owed(queued) && !held.contains(&queued.head.id());
        let missing: Vec<_> = self.pushes.values().filter(is_missing).cloned().collect();
        let mut out = self.terminal.answer(|session, at, out| session.link_ready(at, out));
        if !is_paused {
            return out;
        }
        assert!(!out.iter().any(|action| matches!(action, Action::Pull { .. })), "a pull of a live terminal");
        self.live = missing.len() < OWED_PER_PULL_MAX;
        if self.live {
            missing.into_iter().for_each(|queued| out.extend(self.terminal.queue(queued)));
        } else {
            out.extend(self.terminal.answer(|session, at, out| session.handle_owed(at, [], false, out)));
        }
        out
    }

    fn payload(&mut self, push: PushId, gone: bool) -> Vec<Out> {
        let message = self.pushes.get(&push).and_then(|queued| queued.message.clone()).filter(|_| !gone);
        if gone {
            // A payload is gone only if its push was settled or purged.
            self.withdrawn.insert(push);
        }
        self.terminal.answer(|session, at, out| session.handle_payload(at, push, message, out))
    }

    /// Sends a packet from the terminal, after recording it in the model if it acknowledges a delivery.
    fn send(&mut self, packet: Packet) -> Vec<Out> {
        match &packet {
            Packet::PubAck(ack) if self.qos_of(ack.packet_id) == Some(QOS1) => self.acknowledge(*ack, true),
            Packet::PubRec(ack) if self.qos_of(ack.packet_id) == Some(QOS2) => {
                self.acknowledge(*ack, ack.reason.is_error());
            }
            Packet::PubComp(ack) if self.in_flight.get(&ack.packet_id).is_some_and(|e| e.got_pubrel) => {
                self.in_flight.remove(&ack.packet_id);
            }
            _ => {}
        }
        self.terminal.send(packet)
    }

    fn qos_of(&self, packet_id: u16) -> Option<Qos> {
        self.in_flight.get(&packet_id).map(|entry| entry.qos)
    }

    fn acknowledge(&mut self, ack: Ack, ends: bool) {
        let Some(entry) = self.in_flight.get_mut(&ack.packet_id) else { return };
        let refused = Outcome::Dropped(DropReason::Refused);
        if !std::mem::replace(&mut entry.received, true) {
            let outcome = if ack.reason.is_error() { refused } else { Outcome::Delivered };
            self.acknowledged.insert(entry.push, outcome);
        }
        if ends {
            self.in_flight.remove(&ack.packet_id);
        }
    }

    fn answer(&mut self, n: usize, ok: bool) -> Vec<Out> {
        if self.requests.is_empty() {
            let request = RequestNo(n as u32 + 1_000);
            return self.terminal.answer(|session, at, out| {
                session.handle_published(at, request, Ok(PublishOutcome::Accepted), out);
                session.handle_recorded(at, request, out);
            });
        }
        let request = self.requests.remove(n % self.requests.len());
        self.terminal.answer(|session, at, out| match request {
            Action::Accept(incoming) => {
                let result = if ok { Ok(PublishOutcome::Accepted) } else { Err(RefuseReason::Unavailable) };
                session.handle_published(at, incoming.request, result, out);
            }
            Action::PubRel { request, .. } => {
                session.handle_published(at, request, Ok(PublishOutcome::Accepted), out);
            }
            Action::Step { request, .. } => session.handle_recorded(at, request.unwrap(), out),
            Action::AwaitReceipts(request) => session.handle_recorded(at, request, out),
            Action::Retained { request, after, .. } => {
                let message = Arc::new(Message { retain: true, ..(*message(QOS2)).clone() });
                let kept = RetainedPublish { id: PushId::retained(1), message, expires_at_ms: None };
                let more = after.is_none().then(|| "news/today".to_owned());
                let page = if ok { Ok((vec![kept; n], more)) } else { Err(RefuseReason::Unavailable) };
                session.handle_retained(at, request, page, out);
            }
            Action::Subscribe { request, .. } | Action::Unsubscribe { request, .. } => {
                let changed = Changed { no: NO, session: SessionId(1), index: 1, after: PushId(0) };
                let result = if ok { Ok(changed) } else { Err(RefuseReason::Quota) };
                session.handle_changed(at, request, result, out);
            }
            other => panic!("not a request: {other:?}"),
        })
    }

    fn owed(&mut self, count: u8, live: bool) -> Vec<Out> {
        let Some((after, max)) = self.pulled.take() else { return Vec::new() };
        let is_next = |queued: &&Queued<Arc<Message>>| {
            queued.head.id() > if queued.head.is_urgent() { after.urgent } else { after.ordinary }
                && self.is_owed(queued)
        };
        let mut page: Vec<_> = self.pushes.values().filter(is_next).cloned().collect();
        // The sort is stable, so each priority keeps its order.
        page.sort_by_key(|queued| !queued.head.is_urgent());
        let count = usize::from(count.min(max as u8));
        let live = live && page.len() <= count;
        page.truncate(count);
        self.live = live;
        self.terminal.answer(|session, at, out| session.handle_owed(at, page, live, out))
    }

    /// Restores the socket and the link, acknowledges everything, and checks that every owed push is delivered.
    fn heal(&mut self) {
        self.apply(Input::Room(ROOM));
        self.apply(Input::LinkReady);
        // With a window of one, each round delivers only one push.
        for _ in 0..2_000 + 2 * self.last_push {
            let quiet = self.pulled.is_none() && self.requests.is_empty() && self.in_flight.is_empty();
            if self.closed || (quiet && self.terminal.session.in_flight().next().is_none()) {
                break;
            }
            for (push, _) in self.terminal.session.in_flight().collect::<Vec<_>>() {
                let out = self.payload(push, false);
                self.observe(out);
            }
            for _ in 0..self.requests.len() {
                self.apply(Input::Answer(0, true));
            }
            for n in (0..self.in_flight.len()).rev() {
                self.apply(Input::Answered(n, 0));
            }
            self.apply(Input::Owed { count: 64, live: true });
        }
        if !self.terminal.session.is_live() || self.terminal.session.no().is_none() {
            return;
        }
        let lost: Vec<_> =
            self.pushes.values().filter(|queued| self.is_owed(queued)).map(|q| q.head.id()).collect();
        assert_eq!(lost, [], "owed, and never delivered");
        assert!(self.in_flight.is_empty(), "exchanges that never end: {:?}", self.in_flight);
    }

    fn observe(&mut self, out: Vec<Out>) {
        for action in out {
            assert!(!self.closed, "after the end: {action:?}");
            match action {
                Action::Deliver(delivery) => self.check_delivery(&delivery),
                Action::Send(Packet::PubRel(ack)) => {
                    if let Some(entry) = self.in_flight.get_mut(&ack.packet_id) {
                        assert!(entry.received, "PUBREL before PUBREC");
                        entry.got_pubrel = true;
                    }
                }
                Action::Receipt { push, outcome, .. } => self.check_receipt(push, outcome),
                Action::Accept(_)
                | Action::PubRel { .. }
                | Action::Step { request: Some(_), .. }
                | Action::AwaitReceipts(_)
                | Action::Retained { .. }
                | Action::Subscribe { .. }
                | Action::Unsubscribe { .. } => self.requests.push(action),
                Action::Pull { after, max } => {
                    self.live = false;
                    assert_eq!(self.pulled.replace((after, max)), None, "one pull at a time");
                }
                Action::Close(_) => self.closed = true,
                _ => {}
            }
        }
        assert_eq!(self.closed, self.terminal.session.is_closed());
        let retained =
            self.requests.iter().filter(|request| matches!(request, Action::Retained { .. })).count();
        assert!(retained <= 1, "one page of retained messages at a time");
        assert!(self.requests.len() <= 128 + 16 + 64, "requests are bounded");
        assert!(
            self.terminal.session.in_flight().count() <= self.window + 128 + 32,
            "deliveries are bounded"
        );
    }

    fn check_delivery(&mut self, delivery: &Delivery<Arc<Message>>) {
        let mut push = PushId(0);
        if !delivery.retain {
            push = PushId(u64::from_be_bytes(delivery.message.payload[..].try_into().unwrap()));
            let urgent = self.pushes[&push].head.is_urgent();
            let last = if urgent { &mut self.last_written.urgent } else { &mut self.last_written.ordinary };
            assert!(push > *last, "first deliveries of a priority come in order (I12)");
            assert!(!self.not_written.contains(&push), "written after NotWritten (I3)");
            *last = push;
        }
        if delivery.packet_id != 0 {
            let entry = InFlight { push, qos: delivery.qos, received: false, got_pubrel: false };
            assert!(self.in_flight.insert(delivery.packet_id, entry).is_none(), "packet id in use");
            assert!(self.in_flight.len() <= self.window, "window exceeded");
        }
    }

    fn check_receipt(&mut self, push: PushId, outcome: Outcome) {
        match outcome {
            // The session forgets a settled push, so withdrawing it reports `NotWritten`, which changes nothing.
            Outcome::NotWritten => {
                assert!(self.withdrawn.contains(&push));
                self.not_written.insert(push);
            }
            Outcome::Unacknowledged => {
                assert!(!self.settled.contains(&push), "{push} is unacknowledged after it was settled");
            }
            outcome => {
                assert!(self.settled.insert(push), "{push} was settled before {outcome:?}");
                match self.acknowledged.get(&push) {
                    Some(acknowledged) => assert_eq!(outcome, *acknowledged),
                    None => {
                        assert_ne!(outcome, Outcome::Delivered, "delivered without PUBACK or PUBREC (I2)")
                    }
                }
            }
        }
    }
}

/// The scripted inputs of one connection.
#[derive(Clone, Debug)]
pub struct Conversation {
    pub connect: Connect,
    /// Whether the terminal gets CONNACK and catches up before `inputs` are applied.
    pub opened: bool,
    pub inputs: Vec<Input>,
}

impl Conversation {
    /// Runs the conversation, and panics if a check fails.
    pub fn hold(self) {
        let mut world = World::new(self.connect);
        if self.opened {
            world.apply(Input::Authenticated(true));
            world.apply(Input::Bound(true));
            world.apply(Input::Owed { count: 0, live: true });
        }
        for input in self.inputs {
            world.apply(input);
        }
        world.heal();
    }
}
