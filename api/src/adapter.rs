//! The control group as the API sees it: conversions, no decisions. Times become true ones here: those in the tables are the
//! log's.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{
    AppId, AppReceipt, Audience, Level, NodeId, PushId, State, TerminalId, TerminalNo, TerminalSet,
    credential::SigningKey,
    link::{NodeAddresses, UnbindReason},
    raft_rpc::Clocks,
};
use control::{ControlHandle, EdgeInfo};
use futures_util::future::try_join_all;
use raft_store::{
    Applied, ClusterSettings, Command, CommandBody, MembershipError as GroupMembershipError, Positions,
    ProposeError as GroupProposeError, Refusal, Replica, Standing,
    receipts::{PageLimits, ReceiptCursor, ReceiptPage},
    tables::{AppRecord, ReleaseRecord, Tables, WebhookRecord},
};
use tokio::sync::watch;

use crate::{
    backend::{
        Control, Counts, Edge, Holding, Leadership, Member, MembershipError, Position, ProposeError,
        PushView, ReadError, TerminalView,
    },
    services::cluster::newcomers::check_api,
};

impl Control for ControlHandle {
    fn own(&self) -> (NodeId, NodeAddresses) {
        self.group().own()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        ControlHandle::leadership(self)
    }

    fn members(&self) -> Vec<Member> {
        let replicas = self.group().replicas();
        self.group().members().into_iter().map(|m| member(m, &replicas.borrow())).collect()
    }

    async fn ask_members(&self) -> Vec<Member> {
        let members = self.group().ask_members().await;
        let replicas = self.group().replicas();
        members.into_iter().map(|m| member(m, &replicas.borrow())).collect()
    }

    fn obstacles(&self) -> String {
        self.group().obstacles()
    }

    fn clocks(&self) -> Clocks {
        self.group().clocks()
    }

    fn is_disk_full(&self) -> bool {
        self.group().disk_full()
    }

    fn level(&self) -> Level {
        self.group().tables().level()
    }

    fn settings(&self) -> ClusterSettings {
        self.group().tables().settings()
    }

    async fn linearize(&self) -> Result<(), ReadError> {
        self.group().linearize().await.map(drop).map_err(|_| ReadError)
    }

    async fn propose(&self, body: CommandBody) -> Result<Applied, ProposeError> {
        self.group().propose(Command::own(body)).await.map_err(propose_error)
    }

    async fn cancel(&self, app: AppId, push: PushId) -> Result<Applied, ProposeError> {
        self.cancel_push(app, push).await.map_err(propose_error)
    }

    async fn presence(&self, app: AppId, id: &TerminalId) -> Option<NodeId> {
        self.where_is(app, id).await
    }

    async fn online(&self) -> Option<TerminalSet> {
        self.who_is_online().await
    }

    async fn holding(&self, app: AppId, id: &TerminalId, push: PushId) -> Holding {
        self.holding_of(app, id, push).await
    }

    async fn admit(&self, app: AppId) -> Result<(), u64> {
        // Most apps have no such quota, and need not ask.
        match self.group().tables().quotas_of(app).pushes_per_s {
            0 => Ok(()),
            _ => self.admit_push(app).await,
        }
    }

    async fn connected(&self, app: AppId) -> u64 {
        self.connected_to(app).await
    }

    async fn kick(&self, app: AppId, id: &TerminalId) -> Option<bool> {
        self.disconnect(app, id, UnbindReason::Kicked).await
    }

    async fn edges(&self) -> Vec<Edge> {
        let linked = self.edge_infos().await.into_iter().filter(|edge| edge.linked && !edge.draining);
        let edge = |e: EdgeInfo| Edge {
            node: e.node,
            terminals: e.terminals,
            addresses: e.addresses,
            level: e.level,
            release: e.release,
        };
        linked.map(edge).collect()
    }

    async fn initialize(&self, nodes: Vec<(NodeId, NodeAddresses)>) -> Result<(), MembershipError> {
        let checks = nodes.iter().map(|(id, addresses)| check_api(self.group(), *id, addresses));
        try_join_all(checks).await.map_err(membership_error)?;
        self.group().initialize(nodes).await.map_err(membership_error)
    }

    async fn accept_loss(&self) -> Result<(), MembershipError> {
        self.group().accept_loss().await.map_err(membership_error)
    }

    async fn add_learner(&self, id: NodeId, addresses: NodeAddresses) -> Result<(), MembershipError> {
        check_api(self.group(), id, &addresses).await.map_err(membership_error)?;
        self.group().add_learner(id, addresses).await.map_err(membership_error)
    }

    async fn promote(&self, id: NodeId) -> Result<(), MembershipError> {
        self.group().promote(id).await.map_err(membership_error)
    }

    async fn remove(&self, id: NodeId) -> Result<(), MembershipError> {
        self.group().remove(id).await.map_err(membership_error)
    }

    async fn transfer_leader(&self, to: Option<NodeId>) -> Result<(), MembershipError> {
        self.group().transfer_leader(to).await.map_err(membership_error)
    }

    fn position(&self) -> Position {
        let applied = self.group().tables().applied();
        Position { index: applied.index, digest: applied.digest }
    }

    fn app(&self, name: &str) -> Option<AppId> {
        self.group().tables().app_by_name(name)
    }

    fn apps(&self) -> Vec<(AppId, String)> {
        self.group().tables().apps()
    }

    fn app_record(&self, app: AppId) -> Option<AppRecord> {
        self.group().tables().app_record(app)
    }

    fn terminal(&self, app: AppId, id: &TerminalId) -> Option<TerminalView> {
        let tables = self.group().tables();
        tables.terminal_by_id(app, id).map(|record| terminal_view(record, &tables))
    }

    fn list_terminals(&self, app: AppId, after: Option<&TerminalId>, limit: usize) -> Vec<TerminalView> {
        let tables = self.group().tables();
        let records = tables.list_terminals(app, after, limit).into_iter();
        records.map(|record| terminal_view(record, &tables)).collect()
    }

    fn terminal_by_no(&self, no: TerminalNo) -> Option<TerminalView> {
        let tables = self.group().tables();
        tables.terminal_by_no(no).map(|record| terminal_view(record, &tables))
    }

    fn last_seen(&self, terminals: &TerminalSet) -> BTreeMap<TerminalNo, u32> {
        self.group().tables().last_seen(terminals, self.group().now_ms())
    }

    fn terminal_ids(&self, nos: &[TerminalNo]) -> Vec<Option<TerminalId>> {
        self.group().tables().terminal_ids(nos)
    }

    fn former_no(&self, app: AppId, id: &TerminalId) -> Option<TerminalNo> {
        self.group().tables().former_no(app, id)
    }

    fn revoked_until(&self, app: AppId, id: &TerminalId) -> u64 {
        self.group().tables().revoked_until(app, id)
    }

    fn has_session(&self, no: TerminalNo) -> bool {
        self.group().tables().session(no).is_some_and(|session| session.expiry_s > 0)
    }

    fn subscriptions(&self, no: TerminalNo) -> Vec<(String, u8)> {
        let subscriptions = self.group().tables().subscriptions(no);
        subscriptions.into_iter().map(|s| (s.filter, s.qos as u8)).collect()
    }

    fn owed_len(&self, no: TerminalNo, limit: usize) -> usize {
        self.group().tables().owed_len(no, limit)
    }

    fn push(&self, push: PushId) -> Option<PushView> {
        let tables = self.group().tables();
        tables.push(push).map(|record| PushView {
            app: record.message.app,
            qos: record.message.qos,
            topic: record.message.topic.clone(),
            accepted_at_ms: tables.true_ms(record.accepted_at_ms),
            expires_at_ms: tables.true_ms(record.expires_at_ms),
            replaced_by: record.replaced_by,
            release: record
                .release
                .map(|release| ReleaseRecord { due_ms: tables.true_ms(release.due_ms), ..release }),
        })
    }

    fn counts(&self, push: PushId) -> Option<Counts> {
        let counts = self.group().tables().counts(push)?;
        Some(Counts { audience: counts.audience, by_state: counts.by_state, reported: counts.reported })
    }

    fn state_of(&self, push: PushId, no: TerminalNo) -> Option<State> {
        self.group().tables().state_of(push, no)
    }

    fn group_in_audience(&self, push: PushId, no: TerminalNo) -> Option<(TerminalNo, String)> {
        let tables = self.group().tables();
        let group = tables.groups_of(no).into_iter().find(|group| tables.state_of(push, *group).is_some())?;
        Some((group, tables.terminal_by_no(group)?.id.into()))
    }

    fn offline_since_ms(&self, no: TerminalNo) -> Option<u64> {
        let tables = self.group().tables();
        tables.session(no)?.detached_at_ms.map(|at_ms| tables.true_ms(at_ms))
    }

    fn dispatched_to(&self, push: PushId, no: TerminalNo) -> Option<PushId> {
        self.group().tables().dispatched_to(push, no)
    }

    fn owed_before(&self, no: TerminalNo, push: PushId, limit: usize) -> usize {
        let tables = self.group().tables();
        let is_urgent = tables.push(push).is_some_and(|record| record.options.urgent);
        tables.owed_before(no, push, is_urgent, limit)
    }

    fn reported(&self, push: PushId, what: AppReceipt) -> Option<TerminalSet> {
        self.group().tables().reported(push, what)
    }

    fn reported_by(&self, push: PushId, no: TerminalNo) -> Vec<AppReceipt> {
        self.group().tables().reported_by(push, no)
    }

    fn targets(&self, push: PushId, state: State) -> Option<TerminalSet> {
        self.group().tables().targets(push, state)
    }

    fn resolve(
        &self,
        audience: &Audience,
        app: AppId,
        topic: &str,
        online: Option<&TerminalSet>,
    ) -> Result<TerminalSet, Refusal> {
        self.group().tables().resolve(audience, app, topic, online, self.group().now_ms())
    }

    fn signing_key(&self) -> Option<SigningKey> {
        self.group().tables().signing_key()
    }

    fn positions(&self) -> watch::Receiver<Positions> {
        self.group().positions()
    }

    fn receipts_begin(&self, app: AppId) -> ReceiptCursor {
        self.group().tables().receipts_begin(app)
    }

    fn receipts_end(&self, app: AppId) -> ReceiptCursor {
        self.group().tables().receipts_end(app)
    }

    fn receipts(&self, from: ReceiptCursor, limits: PageLimits) -> ReceiptPage {
        let tables = self.group().tables();
        let mut page = tables.receipts(from, limits);
        page.rows.iter_mut().for_each(|row| row.at_ms = tables.true_ms(row.at_ms));
        page
    }

    fn named_at(&self, no: TerminalNo, at_ms: u64) -> Option<TerminalId> {
        let tables = self.group().tables();
        let record = tables.terminal_by_no(no)?;
        (no.is_registered() || record.registered_at_ms <= tables.log_ms(at_ms)).then_some(record.id)
    }

    fn webhook(&self, app: AppId) -> Option<WebhookRecord> {
        let tables = self.group().tables();
        let record = tables.webhook(app)?;
        Some(WebhookRecord { set_at_ms: tables.true_ms(record.set_at_ms), ..record })
    }
}

fn member(m: raft_store::Member, replicas: &[Replica]) -> Member {
    let replica = replicas.iter().find(|replica| replica.node == m.id);
    let silent = replica.and_then(|replica| replica.silent.as_ref());
    Member {
        id: m.id,
        addresses: m.addresses,
        voter: m.voter,
        matched: m.matched,
        level: m.level,
        release: replica.and_then(|replica| Some(replica.report.as_ref()?.release.clone())),
        tables: replica.map_or(Standing::Unknown, |replica| replica.standing),
        silent: silent.map_or(Duration::ZERO, |silent| silent.since.elapsed()),
        why_silent: silent.map(|silent| silent.why.clone()).unwrap_or_default(),
        part: replica.and_then(|replica| Some(replica.report.as_ref()?.part)),
    }
}

fn terminal_view(record: raft_store::tables::TerminalRecord, tables: &Tables) -> TerminalView {
    TerminalView {
        no: record.no,
        id: record.id,
        tags: record.tags,
        alias: record.alias,
        registered_at_ms: tables.true_ms(record.registered_at_ms),
    }
}

fn propose_error(error: GroupProposeError) -> ProposeError {
    match error {
        GroupProposeError::NotLeader { .. } => ProposeError::NotLeader,
        GroupProposeError::Unknown => ProposeError::Unknown,
        GroupProposeError::Full => ProposeError::Full,
        GroupProposeError::DiskFull => ProposeError::DiskFull,
        GroupProposeError::Level(needed) => ProposeError::Level(needed),
        GroupProposeError::Stopped => ProposeError::Stopped,
    }
}

fn membership_error(error: GroupMembershipError) -> MembershipError {
    match error {
        GroupMembershipError::NotLeader { .. } => MembershipError::NotLeader,
        GroupMembershipError::UnknownNode(id) => MembershipError::NoSuchNode(id),
        GroupMembershipError::Unknown => MembershipError::Unknown,
        other => MembershipError::Refused(other.to_string()),
    }
}
