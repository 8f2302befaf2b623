//! Runs the edge's side of the link against a leader over connections that are lost at random.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

/// A model of the tables: the last sequence number of every lane, and every command that took effect.
#[derive(Default)]
struct Leader {
    published: Vec<u64>,
    subscribed: Vec<u64>,
    receipts: u64,
    delivered: BTreeMap<PushId, TerminalSet>,
    steps: Vec<u16>,
}

enum ToLeader {
    Publish(Publish),
    Receipts(Receipts),
    Session(SessionRequest),
}

enum ToEdge {
    Published(Published),
    Committed(Committed),
    Reply(SessionReply),
}

impl Leader {
    fn applied(&self) -> Vec<(LaneName, u64)> {
        vec![
            (LaneName::Publish, self.published.len() as u64),
            (LaneName::Session, self.subscribed.len() as u64),
            (LaneName::Receipts, self.receipts),
        ]
    }

    fn handle(&mut self, frame: ToLeader) -> Option<ToEdge> {
        match frame {
            ToLeader::Publish(publish) => {
                let PublishBody::Push { message, .. } = publish.body else { panic!("not a push") };
                let payload = message.payload.as_ref().try_into().expect("8 bytes");
                take_next(&mut self.published, publish.seq, u64::from_be_bytes(payload));
                Some(ToEdge::Published(Published { seq: publish.seq, result: Ok(PublishOutcome::Accepted) }))
            }
            ToLeader::Receipts(batch) => {
                assert!(batch.seq <= self.receipts + 1, "a gap in lane receipts");
                if batch.seq > self.receipts {
                    self.receipts = batch.seq;
                    self.steps.extend(batch.steps.iter().map(|step| step.packet_id));
                }
                for item in batch.items {
                    *self.delivered.entry(item.push).or_default() |= &item.terminals;
                }
                Some(ToEdge::Committed(Committed { seq: batch.seq }))
            }
            ToLeader::Session(request) => {
                let SessionRequestBody::Subscribe(subscribe) = request.body else { return None };
                take_next(&mut self.subscribed, subscribe.seq, request.request);
                let body = SessionReplyBody::Refused(RefuseReason::Quota);
                Some(ToEdge::Reply(SessionReply { request: request.request, body }))
            }
        }
    }
}

fn take_next(applied: &mut Vec<u64>, seq: u64, value: u64) {
    let last = applied.len() as u64;
    assert!(seq <= last + 1, "a gap: {seq} after {last}");
    if seq == last + 1 {
        applied.push(value);
    }
}

/// The edge, the leader and the frames between them. Frames arrive in order, and a lost link drops those in transit.
struct World {
    link: EdgeLink,
    leader: Leader,
    to_leader: VecDeque<ToLeader>,
    to_edge: VecDeque<ToEdge>,
    now_ms: EdgeMs,
    publishes: u64,
    subscribes: Vec<u64>,
    delivered: BTreeMap<PushId, TerminalSet>,
    answered: Vec<u64>,
    /// The sequence number and packet id of every queued step. The first `recorded` of them are committed.
    steps: Vec<(u64, u16)>,
    recorded: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        Self {
            link: EdgeLink::new(EdgeLinkOptions { seed, ..options() }, EdgeMs(0)),
            leader: Leader::default(),
            to_leader: VecDeque::new(),
            to_edge: VecDeque::new(),
            now_ms: EdgeMs(0),
            publishes: 0,
            subscribes: Vec::new(),
            delivered: BTreeMap::new(),
            answered: Vec::new(),
            steps: Vec::new(),
            recorded: 0,
        }
    }

    fn step(&mut self, random: &mut StdRng) {
        self.now_ms += random.random_range(0..20);
        match random.random_range(0..100) {
            0..20 => {
                let payload = self.publishes;
                self.publishes += u64::from(self.link.publish(|seq| publish(seq, payload)).is_some());
            }
            20..40 => self.receipt(random),
            40..50 => self.subscribes.extend(self.link.request(subscribe())),
            50..52 => drop(self.link.request(unbind(0))),
            52..70 => self.leader_reads(),
            70..88 => self.edge_reads(),
            88..90 => self.disconnect(),
            _ => self.progress(),
        }
        self.collect();
    }

    fn receipt(&mut self, random: &mut StdRng) {
        let (push, no) = (PushId(random.random_range(0..10)), TerminalNo(random.random_range(0..1_000)));
        self.link.receipt(push, Outcome::Delivered, no);
        self.delivered.entry(push).or_default().insert(no);
        if random.random_bool(0.3) {
            let packet_id = self.steps.len() as u16;
            self.steps.push((self.link.step(step(packet_id)), packet_id));
        }
        if random.random_bool(0.5) {
            self.link.flush(self.now_ms);
        }
    }

    fn leader_reads(&mut self) {
        if let Some(frame) = self.to_leader.pop_front() {
            let answer = self.leader.handle(frame);
            self.to_edge.extend(answer);
        }
    }

    fn edge_reads(&mut self) {
        match self.to_edge.pop_front() {
            Some(ToEdge::Published(published)) => self.link.handle_published(published),
            Some(ToEdge::Committed(committed)) => self.link.handle_committed(self.now_ms, committed),
            Some(ToEdge::Reply(reply)) => self.link.handle_session_reply(self.now_ms, reply),
            None => {}
        }
    }

    fn disconnect(&mut self) {
        self.to_leader.clear();
        self.to_edge.clear();
        self.link.handle_disconnected(self.now_ms);
    }

    fn progress(&mut self) {
        self.link.handle_timeout(self.now_ms);
        match self.link.state() {
            EdgeState::Dialing => self.link.handle_connected(self.now_ms, Level::NEWEST),
            EdgeState::Greeting => {
                let applied = self.leader.applied();
                self.link.handle_control(self.now_ms, welcome(applied));
                self.link.resume(Vec::new(), FilterDelta::default(), BTreeMap::new(), Vec::new());
            }
            EdgeState::Resuming => self.link.handle_control(self.now_ms, LeaderControl::Resumed),
            _ => {}
        }
    }

    fn collect(&mut self) {
        for output in drain(&mut self.link) {
            match output {
                EdgeOutput::Publish(publish) => self.to_leader.push_back(ToLeader::Publish(publish)),
                EdgeOutput::Receipts(batch) => self.to_leader.push_back(ToLeader::Receipts(batch)),
                EdgeOutput::Session(request) => self.to_leader.push_back(ToLeader::Session(request)),
                EdgeOutput::Control(EdgeControl::Heartbeat { nonce, .. }) => {
                    let ack = LeaderControl::HeartbeatAck {
                        nonce,
                        now_ms: LEADER_MS + self.now_ms.0,
                        cluster: Default::default(),
                    };
                    self.link.handle_control(self.now_ms, ack);
                }
                EdgeOutput::PublishAnswered { seq, .. } => self.answered.push(seq),
                EdgeOutput::Recorded { seq } => {
                    let recorded = self.steps.partition_point(|(covering, _)| *covering <= seq);
                    assert!(recorded <= self.leader.steps.len(), "recorded before it was applied");
                    self.recorded = self.recorded.max(recorded);
                }
                EdgeOutput::Hangup => {
                    self.to_leader.clear();
                    self.to_edge.clear();
                }
                _ => {}
            }
        }
    }

    /// Runs without further faults until the leader has applied all publishes and steps, and read all sent frames.
    fn settle(&mut self) {
        self.link.flush(self.now_ms);
        for _ in 0..100_000 {
            self.now_ms += 5;
            self.progress();
            self.link.flush(self.now_ms);
            self.collect();
            self.leader_reads();
            self.edge_reads();
            self.collect();
            if self.leader.published.len() as u64 == self.publishes
                && self.to_leader.is_empty()
                && self.link.is_live()
                && self.recorded == self.steps.len()
            {
                break;
            }
        }
    }
}

#[test]
fn over_lost_connections_every_numbered_command_takes_effect_exactly_once_in_order() {
    for seed in 0..60 {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new(seed);
        for _ in 0..2_000 {
            world.step(&mut random);
        }
        world.settle();
        let expected: Vec<u64> = (0..world.publishes).collect();
        assert_eq!(world.leader.published, expected, "seed {seed}: publishes");
        assert_eq!(world.leader.subscribed, world.subscribes, "seed {seed}: subscription changes");
        assert_eq!(world.leader.delivered, world.delivered, "seed {seed}: receipts");
        let steps: Vec<u16> = world.steps.iter().map(|(_, packet_id)| *packet_id).collect();
        assert_eq!(world.leader.steps, steps, "seed {seed}: steps");
        let mut answered = world.answered.clone();
        answered.sort_unstable();
        answered.dedup();
        assert_eq!(answered.len(), world.answered.len(), "seed {seed}: an answer was given twice");
    }
}
