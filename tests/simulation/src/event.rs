//! The events that the scheduler orders. Each belongs to the part of the world that handles it.

use cluster_proto::{
    PushId,
    link::{Deliver, InboxReply, InboxRequest},
    wake::{Response, WakeReply, WakeRequest},
};
use control::machine::{CallFailure, LinkId, PendingReply, ProposalResult, Ticket, Token};
use edge::stepped::{Cause, Task, ToLeader};
use harness::packet::Packet;
use net::link::FromLeader;
use raft_store::Command;
use tables::Effect;

use crate::{plan::Step, scheduler::Micros};

/// A terminal's connection, by its position among all connections of the run.
pub(crate) type Conn = usize;

/// The earliest and the latest time at which a session can have handed out a packet. They differ behind a full socket.
pub(crate) type Handed = (Micros, Micros);

#[derive(Debug)]
pub(crate) enum Event {
    Step(Step),
    /// The faults stop.
    Calm,
    /// Checks whether the run has settled.
    Inspect,
    /// A frame arrives at a control node.
    Up(LinkId, ToLeader),
    /// A frame arrives at an edge.
    Down(LinkId, ToEdge),
    /// A control node notices that a link has ended.
    LinkClosed(LinkId),
    Edge(usize, EdgeEvent),
    /// Something from a terminal arrives at its edge.
    ToSocket(Conn, Segment),
    Terminal(usize, TerminalEvent),
    Phone(usize, PhoneEvent),
    /// The vendor behind the webhook reports that it has delivered a push to a terminal.
    Confirmation(usize, PushId),
    /// A request to the inbox arrives at the leader.
    Inbox(PhoneCall, InboxRequest),
    Control(ControlEvent),
    /// A back-end attempts a call, or looks for its response.
    Call(usize),
    /// The result of a back-end's proposal.
    Response(usize, ProposalResult),
}

#[derive(Debug)]
pub(crate) enum ToEdge {
    Frame(FromLeader),
    Deliver(Deliver),
}

#[derive(Debug)]
pub(crate) enum EdgeEvent {
    /// Starts a process, in place of the one with this number.
    Start(u32),
    /// Work for the process with this number. It is void if that process has ended.
    Run(u32, Work),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    /// The turn of the hub that has this number. It is void if another was scheduled since.
    Wake(u64),
    Hub(Cause),
    /// The result of dialling.
    Dialled(LinkId, bool),
    Shard(u16, Task),
    Accept(Conn),
}

#[derive(Debug)]
pub(crate) enum Segment {
    Open,
    Bytes(Vec<u8>),
    /// The terminal has read so many bytes.
    Read(usize),
    End,
}

#[derive(Debug)]
pub(crate) enum TerminalEvent {
    Arrival(Conn, Arrival),
    /// Reconnects, pings, reads and acknowledges, as far as that is due.
    Wake,
    /// The same, once a second.
    Tick,
}

/// What a terminal reads from its connection.
#[derive(Debug)]
pub(crate) enum Arrival {
    Packet { packet: Packet, len: usize, handed: Handed },
    End,
}

#[derive(Debug)]
pub(crate) enum ControlEvent {
    /// For the leader of this term. It is void if that leader is gone.
    Term(u64, TermEvent),
    Elect,
    /// A follower applies some entries.
    Apply(usize),
}

#[derive(Debug)]
pub(crate) enum TermEvent {
    Tick,
    /// The leader continues the Binds that waited.
    Turn,
    /// The next step of a resume.
    Restore,
    /// The last push of a batch was added.
    BatchEnd,
    /// Receipts that nobody awaits have waited long enough for another command.
    WaitEnd,
    Commit,
    Hint(Effect),
    /// A QoS 0 message that its link has not relayed reaches the leader.
    Detour(LinkId, Box<control::machine::Event>),
    Answer(Token, ProposalResult),
    /// A partitioned leader learns that it was deposed.
    StepDown,
    Sender(SenderEvent),
    InboxAnswer(Box<InboxCommit>, ProposalResult),
    InboxRetry(Box<InboxCommit>),
}

/// For the sender of wakes.
#[derive(Debug)]
pub(crate) enum SenderEvent {
    Round,
    /// The result of one of the round's commands.
    Answer(ProposalResult),
    /// Proposes the round's commands again.
    Retry,
    Response(Ticket, Response),
    /// A call arrives at this node. The reply takes this long, unless it is lost.
    Request(usize, Box<WakeRequest>, Option<Micros>),
    /// The call to this node ends.
    Reply(usize, Result<WakeReply, CallFailure>),
}

#[derive(Debug)]
pub(crate) enum PhoneEvent {
    /// A wake arrives that contains this push.
    Message(PushId),
    /// A wake arrives without its message.
    Signal,
    /// The response to the request with this number.
    Reply(u64, InboxReply),
    Timeout(u64),
}

/// Names a request to the inbox.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PhoneCall {
    pub(crate) terminal: usize,
    pub(crate) number: u64,
}

/// A request to the inbox that waits for the log.
#[derive(Debug)]
pub(crate) struct InboxCommit {
    pub(crate) call: PhoneCall,
    pub(crate) command: Command,
    pub(crate) pending: PendingReply,
    pub(crate) is_repeated: bool,
}
