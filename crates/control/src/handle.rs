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
    EdgeInfo, InFlightStatus, Load, Moves, ReportedSettings, UnregisteredFrom, UnregisteredPart,
    actor::{Actor, ActorHandle},
    inbox::Inboxes,
    leader::{Question, Settings},
    leadership,
};

/// A handle to the control role, cheap to clone. Only the leader answers queries; on other nodes they find nothing.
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
    /// Creates the control role for a member of `group`. Returns the handle and the actor's future, which the caller
    /// runs on a thread of its choice. The actor keeps `keyring` up to date with the tables.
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

    /// Relays QoS 0 messages on `thread`, instead of on the runtime that created the handle.
    #[must_use]
    pub fn relaying_on(self, thread: Handle) -> Self {
        Self { relay_thread: thread, ..self }
    }

    pub(crate) fn relay_thread(&self) -> &Handle {
        &self.relay_thread
    }

    /// Watches which node is the leader. No leader is reported without recent evidence of one.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Returns the store for the nodes' reports of their own configurations.
    pub fn reported_settings(&self) -> &ReportedSettings {
        &self.reported_settings
    }

    /// Returns the Raft group.
    pub fn group(&self) -> &ControlGroup {
        &self.group
    }

    /// Returns the live traces of terminals and pushes, which the leader shares with an edge on the same node.
    pub fn live_traces(&self) -> LiveTraces {
        self.actor.live_traces.clone()
    }

    pub(crate) fn actor(&self) -> &ActorHandle {
        &self.actor
    }

    pub(crate) fn inboxes(&self) -> &Inboxes {
        &self.inboxes
    }

    /// Returns the edge to which a terminal is connected.
    pub async fn where_is(&self, app: AppId, terminal: &TerminalId) -> Option<NodeId> {
        self.ask(|reply| Question::Presence(app, terminal.clone(), reply)).await.flatten()
    }

    /// Returns the connected terminals that have a number, or `None` until every edge has reported its terminals.
    pub async fn who_is_online(&self) -> Option<TerminalSet> {
        self.ask(Question::Online).await.flatten()
    }

    /// Returns a terminal's edge, and whether that edge may have the push in flight.
    pub async fn in_flight_status(&self, app: AppId, terminal: &TerminalId, push: PushId) -> InFlightStatus {
        self.ask(|reply| Question::InFlightStatus(app, terminal.clone(), push, reply))
            .await
            .unwrap_or_default()
    }

    /// Closes a terminal's connection, and returns whether it had one. Returns `None` until every edge has resumed.
    pub async fn disconnect(&self, app: AppId, terminal: &TerminalId, reason: UnbindReason) -> Option<bool> {
        self.ask(|reply| Question::Kick(app, terminal.clone(), reason, reply)).await
    }

    /// Recalls a push, and records `act` in the audit log. The commit settles the push, except for terminals that have
    /// it in flight, whose edges are asked to withdraw it.
    pub async fn cancel_push(
        &self,
        app: AppId,
        push: PushId,
        act: Option<Act>,
    ) -> Result<Applied, ProposeError> {
        self.take_back(|reply| Question::Cancel(app, push, act.map(Box::new), reply)).await
    }

    /// Cancels pushes for one terminal. Its edge withdraws those that it has not written yet.
    pub async fn log_out(&self, no: TerminalNo, pushes: Vec<PushId>) -> Result<Applied, ProposeError> {
        self.take_back(|reply| Question::LogOut(no, pushes, reply)).await
    }

    /// Proposes a command that may sign out, delete or register `terminals`, with the list of their pushes in flight.
    pub async fn change_users(&self, terminals: TerminalSet, mut body: CommandBody) -> Proposed {
        // The leader keeps the list complete until a command queued before this channel closes has been applied.
        let (proposing, mut open) = oneshot::channel();
        if !terminals.is_empty() {
            let handed = self.ask(|reply| Question::ChangeUsers(terminals.clone(), proposing, reply)).await;
            // If the leader has closed the channel, the list is stale: a later leader may have dispatched pushes.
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
        // The reply is dropped when leadership is lost. The command may have been proposed by then.
        answer.await.unwrap_or(Err(ProposeError::LEADER_LOST))
    }

    /// Returns the edges that have QoS 0 subscribers of a topic which are not in the tables.
    pub async fn unlisted_subscribers(&self, app: AppId, topic: String) -> Vec<NodeId> {
        self.ask(|reply| Question::UnlistedSubscribers(app, topic, reply)).await.unwrap_or_default()
    }

    /// Returns the bridges that are assigned to an edge, with that edge's latest reports.
    pub async fn bridges(&self) -> Vec<crate::BridgePlace> {
        self.ask(Question::Bridges).await.unwrap_or_default()
    }

    /// Charges a push to its app's rate quota. The error is the time to wait, in milliseconds. A node that is not the
    /// leader charges nothing, because it cannot propose the push either.
    pub async fn admit_push(&self, app: AppId) -> Result<(), u64> {
        // Most apps have no such quota, so skip the round trip to the actor.
        if self.group.tables().quotas_of(app).pushes_per_s == 0 {
            return Ok(());
        }
        self.ask(|reply| Question::Admit(app, reply)).await.unwrap_or(Ok(()))
    }

    /// Returns the number of an app's connected terminals.
    pub async fn connected_to(&self, app: AppId) -> u64 {
        self.ask(|reply| Question::Connected(app, reply)).await.unwrap_or(0)
    }

    /// Returns a page of an app's connected, unregistered clients, or `None` until every edge has reported its clients.
    pub async fn unregistered(
        &self,
        app: AppId,
        from: UnregisteredFrom,
        limit: usize,
    ) -> Option<UnregisteredPart> {
        self.ask(|reply| Question::Unregistered(app, from, limit, reply)).await.flatten()
    }

    /// Returns the leader's workload, or `None` if this node is not the leader.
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

    /// Returns the progress of the drains and the rebalance.
    pub async fn moves(&self) -> Option<Moves> {
        self.ask(Question::Moves).await
    }

    /// Sends a query to the actor. Returns `None` if the actor drops it, as it does when this node is not the leader.
    async fn ask<T>(&self, question: impl FnOnce(oneshot::Sender<T>) -> Question) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.actor.questions.send(question(reply)).await.ok()?;
        answer.await.ok()
    }
}
