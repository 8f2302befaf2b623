//! Collects the leader's actions in order, and records what to continue with when each proposal completes.

use cluster_proto::{
    AppId, Incarnation, NodeId, PushId, TerminalId, TerminalNo, TerminalSet,
    bundle::Bundle,
    link::{
        Deliver, ExchangeStep, LeaderControl, Receipt, Receipts, RefuseReason, SessionReply, SessionReplyBody,
    },
};
use fabric_core::link::Unanswered;
use raft_store::{Command, CommandBody};
use tokio::sync::oneshot;

use super::{
    event::{Action, LinkId, ProposalResult, Token},
    periodic_tasks::PeriodicTask,
    precedence::Slot,
};

/// The work to continue when a proposal completes.
#[derive(Debug)]
pub(super) enum Waiting {
    EdgeStarted(LinkId),
    EdgeEnded(NodeId, Incarnation),
    Bind(AppId, TerminalId),
    Registered(Admission),
    Detached {
        link: LinkId,
        request: u64,
        app: AppId,
        terminal: TerminalId,
    },
    Changed(Change),
    Published(Publishing),
    PublishedBundle(PublishingBundle),
    /// One part of a divided bundle: the bundle's link and sequence number, and the index of the part.
    PublishedPart((LinkId, u64), usize),
    /// An empty command after these publishers' pushes of unknown outcome. Once it is applied, that outcome is final.
    FailedPublishes(Vec<Slot>),
    Receipts(NodeId, LinkId, Receipts),
    /// An empty command after a failed batch of receipts, with the batch's link, sequence number and QoS 2 steps. Once
    /// it is applied, their outcome is final.
    FailedSteps((LinkId, u64), Vec<ExchangeStep>),
    Expired(PeriodicTask, Vec<PushId>),
    Dropped(Vec<Receipt>),
    Cancelled(PushId, oneshot::Sender<ProposalResult>),
    /// A recall without a waiting caller.
    Recalled(PushId),
    LoggedOut(LoggingOut),
    /// An empty command after commands that change users, with the terminals of each.
    UsersChanged(Vec<TerminalSet>),
    /// One command of a collapse, with the push that replaces the older ones.
    Collapsed(PushId),
    /// The terminals that were seen on this day.
    Seen(u32, TerminalSet),
    /// Languages and time zones that the terminals of an edge have reported.
    Profiles(LinkId),
    Connections,
    Connected(Box<ConnectedChange>),
    Loss(LossNo),
    /// A step of a periodic task.
    PeriodicTask(PeriodicTask),
    /// Like `PeriodicTask`, but the task's next step starts as soon as this command is applied.
    Page(PeriodicTask),
    /// See [`Output::propose_until_applied`].
    Retried(Box<(Command, Waiting)>),
    Nothing,
}

impl Waiting {
    fn is_session_write(&self) -> bool {
        matches!(self, Self::Bind(..) | Self::Detached { .. } | Self::Changed(_))
    }
}

/// The sequence number of a command of [`super::losses`]. The first is 1.
pub(super) type LossNo = u64;

#[derive(Debug)]
pub(super) struct ConnectedChange {
    pub(super) added: TerminalSet,
    pub(super) removed: TerminalSet,
    pub(super) may_be_replaced: bool,
}

/// A login to admit. It may first wait for a command, such as the one that registers its terminal.
#[derive(Debug)]
pub(super) struct Admission {
    pub(super) link: LinkId,
    pub(super) request: u64,
    pub(super) app: AppId,
    pub(super) terminal: TerminalId,
    pub(super) issued_at: u64,
}

#[derive(Debug)]
pub(super) struct LoggingOut {
    pub(super) no: TerminalNo,
    /// The pushes to cancel, each with the id under which it is in flight, if it is.
    pub(super) pushes: Vec<(PushId, Option<PushId>)>,
    pub(super) reply: oneshot::Sender<ProposalResult>,
    /// The error of an earlier attempt whose outcome is unknown, if there was one.
    pub(super) unknown: Option<raft_store::NoResult>,
}

#[derive(Debug)]
pub(super) struct Change {
    pub(super) link: LinkId,
    pub(super) request: u64,
    pub(super) seq: u64,
    pub(super) app: AppId,
    pub(super) terminal: TerminalId,
    /// The terminal's number, if it is leaving a share. It is assigned no shared pushes until this change has a result.
    pub(super) paused: Option<TerminalNo>,
}

/// A frame of the publish lane that is being committed.
#[derive(Debug)]
pub(super) struct Publishing {
    pub(super) link: LinkId,
    pub(super) seq: u64,
    /// The reason, if the leader has refused the frame. A command is still proposed, to consume the sequence number.
    pub(super) refused: Option<RefuseReason>,
    /// The app and topic, if the frame is a push.
    pub(super) topic: Option<(AppId, Box<str>)>,
    /// The publisher, if the frame is a push or a QoS 0 message to relay.
    pub(super) publisher: Option<Slot>,
}

/// A bundle of the publish lane that is being committed.
#[derive(Debug)]
pub(super) struct PublishingBundle {
    pub(super) link: LinkId,
    pub(super) seq: u64,
    pub(super) messages: Bundle<Checked>,
}

#[derive(Debug)]
pub(super) struct Checked {
    pub(super) publisher: Slot,
    pub(super) refused: Option<RefuseReason>,
}

#[derive(Debug, Default)]
pub(super) struct Output {
    actions: Vec<Action>,
    token_counter: u64,
    waiting: Unanswered<Waiting>,
    /// The retried commands that have failed since the last tick. Bounded by the proposals that were in progress.
    failed: Vec<(Command, Waiting)>,
    /// The number of proposals in progress for which `Waiting::is_session_write` is true.
    session_writes: usize,
}

impl Output {
    pub(super) fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    pub(super) fn control(&mut self, link: LinkId, frame: LeaderControl) {
        self.push(Action::Control(link, frame));
    }

    pub(super) fn deliver(&mut self, link: LinkId, frame: Deliver) {
        self.push(Action::Deliver(link, frame));
    }

    pub(super) fn reply(&mut self, link: LinkId, request: u64, body: SessionReplyBody) {
        self.push(Action::Session(link, SessionReply { request, body }));
    }

    pub(super) fn refuse(&mut self, link: LinkId, request: u64, reason: RefuseReason) {
        self.reply(link, request, SessionReplyBody::Refused(reason));
    }

    pub(super) fn close(&mut self, link: LinkId) {
        self.push(Action::Close(link));
    }

    pub(super) fn propose(&mut self, command: Command, waiting: Waiting) {
        self.token_counter += 1;
        let token = Token(self.token_counter);
        self.session_writes += usize::from(waiting.is_session_write());
        self.waiting.push(token.0, waiting);
        self.push(Action::Propose(token, Box::new(command)));
    }

    /// Like [`Self::propose`], but the audience of `push` is first resolved on another thread. Later proposals may
    /// overtake this one.
    pub(super) fn propose_resolved(&mut self, push: PushId, body: CommandBody, waiting: Waiting) {
        self.token_counter += 1;
        let token = Token(self.token_counter);
        self.waiting.push(token.0, waiting);
        self.push(Action::ProposeResolved(token, push, Box::new(body)));
    }

    /// Proposes a command, and after each failure proposes it again at the next tick. Also use this to repeat a
    /// proposal whose outcome is unknown: once the repeat is applied, the first attempt can no longer take effect.
    pub(super) fn propose_until_applied(&mut self, command: Command, waiting: Waiting) {
        self.propose(command.clone(), Waiting::Retried(Box::new((command, waiting))));
    }

    pub(super) fn retry_failed(&mut self) {
        for (command, waiting) in std::mem::take(&mut self.failed) {
            self.propose_until_applied(command, waiting);
        }
    }

    /// Proposes receipts that the leader has made itself, unless `items` is empty.
    pub(super) fn settle(&mut self, items: Vec<Receipt>, waiting: Waiting) {
        if !items.is_empty() {
            self.propose(Command::own(CommandBody::RecordReceipts { items, steps: Vec::new() }), waiting);
        }
    }

    /// Takes the work that waited for a completed proposal. Returns `None` if the proposal failed and will be retried.
    pub(super) fn answered(&mut self, token: Token, result: &ProposalResult) -> Option<Waiting> {
        match self.waiting.answer(token.0)? {
            Waiting::Retried(retried) if result.is_err() => {
                self.failed.push(*retried);
                None
            }
            Waiting::Retried(retried) => Some(retried.1),
            waiting => {
                self.session_writes -= usize::from(waiting.is_session_write());
                Some(waiting)
            }
        }
    }

    pub(super) fn session_writes(&self) -> usize {
        self.session_writes
    }

    pub(super) fn take(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }
}
