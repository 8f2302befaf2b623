//! An edge with one shard, whose leader and terminals the caller plays. Time passes only while it reconnects.

use std::{cell::RefCell, io, net::SocketAddr, rc::Rc};

use bytes::BytesMut;
use cluster_proto::{
    AppId, EdgeMs, Epoch, LeaderMs, Level, Message, NodeId, PushHead, PushId, SessionId, TerminalNo,
    link::{
        Bind, Bound, Committed, Deliver, EdgeControl, LeaderControl, Lookup, Owed, OwedMany, OwedPush,
        Publish, Receipts, SessionReply, SessionReplyBody, SessionRequest, SessionRequestBody, Subscription,
        UnbindReason, Welcome,
    },
};
use edge::{
    Kind, Limits,
    stepped::{Action, Cause, Now, Options, SteppedEdge, Task, ToLeader, Transport},
};
use net::link::FromLeader;

const NOW: Now = Now { ms: EdgeMs(1_000), wall_ms: 1_000 };

pub(crate) struct Script {
    edge: SteppedEdge<Pipe>,
    now: Now,
    /// What the leader has received. It grants every Bind.
    pub(crate) binds: Vec<Bind>,
    /// How often it orders the takeover of each binding before it sends the Bound.
    pub(crate) early_takeovers: usize,
    pub(crate) receipts: Vec<Receipts>,
    /// The leader does not respond to these by itself.
    pub(crate) publishes: Vec<Publish>,
    pub(crate) fetches: Vec<PushId>,
    pub(crate) lookups: Vec<Lookup>,
    /// The number of `Intake` reports.
    pub(crate) intakes: usize,
    /// What every pull gets, with its messages.
    pub(crate) owed: Vec<(PushId, Message)>,
    /// If there are any, every Bind resumes a persistent session that has them.
    pub(crate) subscriptions: Vec<Subscription>,
}

pub(crate) struct Terminal {
    slot: u32,
    pipe: Pipe,
}

#[derive(Clone, Default)]
struct Pipe {
    to_edge: Rc<RefCell<Vec<u8>>>,
    from_edge: Rc<RefCell<Vec<u8>>>,
}

impl Script {
    /// Returns an edge whose link is live.
    pub(crate) fn new() -> Self {
        Self::with(Limits::default())
    }

    pub(crate) fn with(limits: Limits) -> Self {
        let control_seeds = vec!["leader:1".to_owned()];
        let options = Options {
            node: NodeId(2),
            control_seeds,
            shards: 1,
            anonymous: true,
            limits,
            configuration: None,
            inbox_max: 16,
            seed: 0,
        };
        let mut script = Self {
            edge: SteppedEdge::new(options, NOW),
            now: NOW,
            binds: Vec::new(),
            early_takeovers: 0,
            receipts: Vec::new(),
            publishes: Vec::new(),
            fetches: Vec::new(),
            lookups: Vec::new(),
            intakes: 0,
            owed: Vec::new(),
            subscriptions: Vec::new(),
        };
        script.run();
        script
    }

    /// Connects an MQTT 3.1.1 client, whose id is its number.
    pub(crate) fn connect(&mut self, no: u32) -> Terminal {
        let terminal = self.open(format!("\x10\x10\0\x04MQTT\x04\x02\0\0\0\x04{no:04}").as_bytes());
        assert_eq!(terminal.pipe.from_edge.borrow_mut().drain(..4).as_slice(), [0x20, 2, 0, 0]);
        terminal
    }

    /// Opens a connection with this CONNECT.
    pub(crate) fn open(&mut self, connect: &[u8]) -> Terminal {
        let pipe = Pipe::default();
        let terminal = Terminal { slot: self.edge.accept(self.now, 0, pipe.clone()).expect("room"), pipe };
        self.send(&terminal, connect);
        self.run();
        terminal
    }

    pub(crate) fn send(&mut self, from: &Terminal, bytes: &[u8]) {
        from.pipe.to_edge.borrow_mut().extend_from_slice(bytes);
        self.edge.wake(0, from.slot);
    }

    pub(crate) fn deliver(&mut self, frame: Deliver) {
        self.edge.receive_delivery(frame);
    }

    pub(crate) fn tell(&mut self, frame: FromLeader) {
        self.edge.receive(frame);
        self.run();
    }

    /// Makes the edge connect to a leader again.
    pub(crate) fn redirect(&mut self) {
        self.find_leader_after(1_000);
    }

    /// Ends the link, and lets the edge find a leader after this time.
    pub(crate) fn find_leader_after(&mut self, ms: u64) {
        self.tell(FromLeader::Control(LeaderControl::Redirect { leader: None }));
        self.now.ms = self.now.ms.saturating_add(ms);
        self.run();
    }

    /// Runs the hub and the shard until neither has work.
    pub(crate) fn run(&mut self) {
        loop {
            match [Task::Receive, Task::Serve, Task::Send]
                .into_iter()
                .find(|task| self.edge.has_work(0, *task))
            {
                Some(task) => self.edge.run_shard(self.now, 0, task),
                None if self.edge.hub_deadline(self.now.ms) <= self.now.ms => self.run_hub(Cause::Wake),
                None => return,
            }
        }
    }

    fn run_hub(&mut self, cause: Cause) {
        for action in self.edge.run_hub(self.now, cause) {
            match action {
                Action::Dial(_) => self.run_hub(Cause::Dialled(Some(Level::NEWEST))),
                Action::Send(ToLeader::Control(frame)) => {
                    self.intakes += usize::from(matches!(frame, EdgeControl::Intake(_)));
                    responses_to(&frame)
                        .into_iter()
                        .for_each(|frame| self.edge.receive(FromLeader::Control(frame)));
                }
                Action::Send(ToLeader::Session(request)) => self.reply(request),
                Action::Send(ToLeader::Publish(publish)) => self.publishes.push(publish),
                Action::Send(ToLeader::Fetch(fetch)) => self.fetches.push(fetch.push),
                Action::Send(ToLeader::Receipts(receipts)) => {
                    self.edge.receive(FromLeader::Committed(Committed { seq: receipts.seq }));
                    self.receipts.push(receipts);
                }
                _ => {}
            }
        }
    }

    fn reply(&mut self, SessionRequest { request, body }: SessionRequest) {
        let body = match body {
            SessionRequestBody::Bind(bind) => {
                let bound = bound(&bind, &self.subscriptions);
                for _ in 0..self.early_takeovers {
                    let (app, terminal, reason) = (bind.app, bind.terminal.clone(), UnbindReason::TakenOver);
                    let order = LeaderControl::Unbind { terminal, app, epoch: bound.epoch, reason };
                    self.edge.receive(FromLeader::Control(order));
                }
                self.binds.push(bind);
                SessionReplyBody::Bound(bound)
            }
            SessionRequestBody::Unbind(_) => SessionReplyBody::Unbound,
            SessionRequestBody::Pulls(pulls) => {
                let pushes =
                    self.owed.iter().map(|(id, _)| OwedPush::new(PushHead::new(*id, LeaderMs(60_000))));
                let pages = pulls.iter().map(|it| Owed {
                    no: it.no,
                    epoch: it.epoch,
                    pushes: pushes.clone().collect(),
                    live: true,
                });
                let mut many = OwedMany::new(pages.collect(), |_, _| false);
                many.messages.clone_from(&self.owed);
                return self.deliver(Deliver::OwedMany(many));
            }
            SessionRequestBody::Lookup(lookup) => return self.lookups.push(lookup),
            _ => return,
        };
        self.edge.receive(FromLeader::Session(SessionReply { request, body }));
    }
}

fn responses_to(frame: &EdgeControl) -> Vec<LeaderControl> {
    let now_ms = LeaderMs(NOW.wall_ms);
    match *frame {
        EdgeControl::Hello(_) => {
            let (applied, apps) = (Vec::new(), vec![(AppId::DEFAULT, "default".to_owned())]);
            let welcome = Welcome {
                leader: NodeId(1),
                term: 1,
                lease_ms: 3_000,
                heartbeat_ms: 500,
                applied,
                apps,
                now_ms,
            };
            vec![
                LeaderControl::Welcome(welcome),
                LeaderControl::Level(Level::NEWEST),
                LeaderControl::Keys(Vec::new()),
            ]
        }
        EdgeControl::Heartbeat { nonce, stats } => {
            vec![LeaderControl::HeartbeatAck { nonce, now_ms, cluster: stats }]
        }
        EdgeControl::ResumeDone => vec![LeaderControl::Resumed],
        _ => Vec::new(),
    }
}

fn bound(bind: &Bind, subscriptions: &[Subscription]) -> Bound {
    let is_resumed = !subscriptions.is_empty();
    Bound {
        no: bind.terminal.as_str().parse().ok().map(TerminalNo),
        epoch: Epoch { term: 1, counter: bind.bind_no },
        session_present: is_resumed,
        session: is_resumed.then_some(SessionId(1)),
        session_expiry_s: if is_resumed { 60 } else { 0 },
        subscriptions: subscriptions.to_vec(),
        outbound: Vec::new(),
        inbound: Vec::new(),
    }
}

impl Terminal {
    /// Takes what the edge has written.
    pub(crate) fn read(&self) -> Vec<u8> {
        self.pipe.from_edge.take()
    }
}

impl Transport for Pipe {
    fn kind(&self) -> Kind {
        Kind::Tcp
    }

    fn peer(&self) -> SocketAddr {
        ([127, 0, 0, 1], 1).into()
    }

    fn try_read(&mut self, buffer: &mut BytesMut, _: usize) -> io::Result<usize> {
        let bytes = self.to_edge.take();
        buffer.extend_from_slice(&bytes);
        if bytes.is_empty() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(bytes.len()) }
    }

    fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.from_edge.borrow_mut().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn shutdown(&mut self) {}

    fn is_readable(&self) -> bool {
        !self.to_edge.borrow().is_empty()
    }

    fn is_writable(&self) -> bool {
        true
    }
}

/// Returns a PUBACK for each packet id.
pub(crate) fn pubacks(ids: impl IntoIterator<Item = u8>) -> Vec<u8> {
    ids.into_iter().flat_map(|id| [0x40, 2, 0, id]).collect()
}
