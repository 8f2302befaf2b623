//! The handle through which the API calls the control role on this node.

use cluster_proto::{
    AppId, NodeId, PushId, TerminalId, TerminalNo, TerminalSet, audit::Act, link::UnbindReason,
    sign_in::HandedPushes,
};
use net::{Live, live_trace::LiveTraces, tokens::Keyring};
use raft_store::{Command, CommandBody, ControlGroup, Leadership, ProposeError, Proposed};
use tables::{Applied, Effect};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot, watch},
};

use crate::{
    EdgeInfo, Holding, Load, Moves, ReportedSettings, UnregisteredFrom, UnregisteredPart,
    actor::{Actor, ActorHandle},
    inbox::Inboxes,
    leader::{Question, Settings},
    leadership,
};

/// Cheap to clone. The questions below are answered by the leader only; elsewhere they find nobody.
#[derive(Clone, Debug)]
pub struct ControlHandle {
    group: ControlGroup,
    actor: ActorHandle,
    inboxes: Inboxes,
    leadership: watch::Receiver<Leadership>,
    relay_thread: Handle,
    reported_settings: ReportedSettings,
}

impl ControlHandle {
    /// The control role of a member of `group`, and its actor, which the caller runs on a thread of its choice. `keyring` is
    /// kept up to date with the tables.
    pub fn new(
        group: ControlGroup,
        effects: mpsc::Receiver<Effect>,
        settings: impl Into<Live<Settings>>,
        keyring: Keyring,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (task, actor) = Actor::new(group.own().0, group.clone(), effects, settings.into(), keyring);
        let leadership = leadership::follow(group.clone());
        let inboxes = Inboxes::new(group.clone(), actor.questions.clone());
        let (relay_thread, reported_settings) = (Handle::current(), ReportedSettings::default());
        (Self { group, actor, inboxes, leadership, relay_thread, reported_settings }, task.run())
    }

    /// Has QoS 0 messages relayed on `thread`, instead of on the runtime that created the handle.
    #[must_use]
    pub fn relaying_on(self, thread: Handle) -> Self {
        Self { relay_thread: thread, ..self }
    }

    pub(crate) fn relay_thread(&self) -> &Handle {
        &self.relay_thread
    }

    /// Who leads, while there are signs of it.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Returns where the reports of nodes about their own configurations are recorded.
    pub fn reported_settings(&self) -> &ReportedSettings {
        &self.reported_settings
    }

    /// The replicated group.
    pub fn group(&self) -> &ControlGroup {
        &self.group
    }

    /// Who follows terminals and pushes through the leader; an edge of the same node is given these.
    pub fn live_traces(&self) -> LiveTraces {
        self.actor.live_traces.clone()
    }

    pub(crate) fn actor(&self) -> &ActorHandle {
        &self.actor
    }

    pub(crate) fn inboxes(&self) -> &Inboxes {
        &self.inboxes
    }

    /// Where a terminal is connected.
    pub async fn where_is(&self, app: AppId, terminal: &TerminalId) -> Option<NodeId> {
        self.ask(|reply| Question::Presence(app, terminal.clone(), reply)).await.flatten()
    }

    /// The numbered terminals that are connected, if all edges have told whom they hold.
    pub async fn who_is_online(&self) -> Option<TerminalSet> {
        self.ask(Question::Online).await.flatten()
    }

    /// Where a terminal is connected, and whether its edge may hold a push.
    pub async fn holding_of(&self, app: AppId, terminal: &TerminalId, push: PushId) -> Holding {
        self.ask(|reply| Question::Holding(app, terminal.clone(), push, reply)).await.unwrap_or_default()
    }

    /// Ends a terminal's connection; returns whether it was online. `None`: nobody knows yet where it is.
    pub async fn disconnect(&self, app: AppId, terminal: &TerminalId, reason: UnbindReason) -> Option<bool> {
        self.ask(|reply| Question::Kick(app, terminal.clone(), reason, reply)).await
    }

    /// Recalls a push: settles at once whoever does not hold it; the others' edges are asked. `act` is recorded with it.
    pub async fn cancel_push(
        &self,
        app: AppId,
        push: PushId,
        act: Option<Act>,
    ) -> Result<Applied, ProposeError> {
        self.take_back(|reply| Question::Cancel(app, push, act.map(Box::new), reply)).await
    }

    /// Takes pushes from one terminal; its edge stops those that it has not written yet.
    pub async fn log_out(&self, no: TerminalNo, pushes: Vec<PushId>) -> Result<Applied, ProposeError> {
        self.take_back(|reply| Question::LogOut(no, pushes, reply)).await
    }

    /// Queues a command that may sign out, delete or register these terminals, with the list of the pushes in flight to them.
    pub async fn change_users(&self, terminals: TerminalSet, mut body: CommandBody) -> Proposed {
        // The leader keeps the list complete until a command that is queued before this channel closes has been applied.
        let (proposing, mut open) = oneshot::channel();
        if !terminals.is_empty() {
            let handed = self.ask(|reply| Question::ChangeUsers(terminals.clone(), proposing, reply)).await;
            // A leader that has closed the channel keeps no list any more, and a later one may have handed out pushes.
            let handed = handed.filter(|_| open.try_recv() == Err(oneshot::error::TryRecvError::Empty));
            let handed = handed.unwrap_or_else(|| HandedPushes::unknown(terminals));
            body = CommandBody::WithHanded(Box::new(handed), Box::new(body));
        }
        self.group.propose_all(&[Command::own(body)])
    }

    async fn take_back(
        &self,
        question: impl FnOnce(oneshot::Sender<Result<Applied, ProposeError>>) -> Question,
    ) -> Result<Applied, ProposeError> {
        let (reply, answer) = oneshot::channel();
        if self.actor.questions.send(question(reply)).await.is_err() {
            return Err(ProposeError::Stopped);
        }
        // Leadership was lost with it: it may have been proposed.
        answer.await.unwrap_or(Err(ProposeError::LEADER_LOST))
    }

    /// Returns the edges that have QoS 0 subscribers of a topic which are not in the tables.
    pub async fn unlisted_subscribers(&self, app: AppId, topic: String) -> Vec<NodeId> {
        self.ask(|reply| Question::UnlistedSubscribers(app, topic, reply)).await.unwrap_or_default()
    }

    /// The bridges that have an edge, with what that has told of them.
    pub async fn bridges(&self) -> Vec<crate::BridgePlace> {
        self.ask(Question::Bridges).await.unwrap_or_default()
    }

    /// Charges a push to its app; else, for how many milliseconds it must wait. Elsewhere than on the leader nothing is
    /// charged: nothing can be proposed there either.
    pub async fn admit_push(&self, app: AppId) -> Result<(), u64> {
        // Most apps have no such quota, and need not ask.
        if self.group.tables().quotas_of(app).pushes_per_s == 0 {
            return Ok(());
        }
        self.ask(|reply| Question::Admit(app, reply)).await.unwrap_or(Ok(()))
    }

    /// How many terminals of an app are connected.
    pub async fn connected_to(&self, app: AppId) -> u64 {
        self.ask(|reply| Question::Connected(app, reply)).await.unwrap_or(0)
    }

    /// Connected clients that are not registered, if all edges have told whom they hold.
    pub async fn unregistered(
        &self,
        app: AppId,
        from: UnregisteredFrom,
        limit: usize,
    ) -> Option<UnregisteredPart> {
        self.ask(|reply| Question::Unregistered(app, from, limit, reply)).await.flatten()
    }

    /// What the leader has in hand; `None` where this node does not lead.
    pub async fn load(&self) -> Option<Load> {
        self.ask(Question::Load).await
    }

    /// Returns all edges that have not been declared dead.
    pub async fn edge_infos(&self) -> Vec<EdgeInfo> {
        self.known_edges().await.unwrap_or_default()
    }

    /// Like [`Self::edge_infos`], but `None` if this node does not lead.
    pub async fn known_edges(&self) -> Option<Vec<EdgeInfo>> {
        self.ask(Question::Edges).await
    }

    /// How far the drains and the rebalance are.
    pub async fn moves(&self) -> Option<Moves> {
        self.ask(Question::Moves).await
    }

    /// `None` where this node does not lead.
    async fn ask<T>(&self, question: impl FnOnce(oneshot::Sender<T>) -> Question) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.actor.questions.send(question(reply)).await.ok()?;
        answer.await.ok()
    }
}
