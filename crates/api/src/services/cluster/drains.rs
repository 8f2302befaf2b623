//! Validates and proposes drains and rebalances, and reports their progress.

use cluster_grpc::admin;
use cluster_proto::{Feature, NodeId, audit::Act};
use control::{DrainInfo, DrainState, EdgeInfo, Moves, RebalanceInfo};
use raft_store::CommandBody;
use tables::{Applied, Refusal};
use tonic::Status;

use super::members::unfinished;
use crate::{auth::Caller, reason::Reason, services::Services, status};

impl Services {
    pub(super) async fn drain_node(
        &self,
        act: Act,
        node: NodeId,
        rate: u32,
    ) -> Result<admin::Drains, Status> {
        self.may_order()?;
        self.moves().await?;
        let edges = self.control.edge_infos().await;
        let edge = edges.iter().find(|edge| edge.node == node);
        if edge.is_some_and(|edge| edge.linked && !edge.level.has(Feature::Drains)) {
            return Err(Reason::UpgradeUnfinished.status(format!("node {node} {TOO_OLD}")));
        }
        let is_edge = self.tables.last_incarnation(node).is_some();
        let relies_on = self.stand_ins(node, is_edge, &edges)?;
        let terminals = edge.map_or(0, |edge| edge.connected);
        tracing::info!(%node, rate, terminals, "draining a node");
        let act = Act { what: format!("{}, {}", act.what, moved(terminals, rate)), ..act };
        match self.propose_as(act, CommandBody::Drain { node, rate, terminals, relies_on }).await? {
            Applied::Done => self.drains().await,
            Applied::Refused(Refusal::LastNode(_)) => Err(last(node, is_edge)),
            other => Err(status::unexpected(&other)),
        }
    }

    pub(super) async fn undrain_node(&self, act: Act, node: NodeId) -> Result<admin::Drains, Status> {
        self.may_order()?;
        self.linearize().await?;
        if self.tables.is_drained(node) {
            tracing::info!(%node, "undraining a node");
            self.commit_as(act, CommandBody::Undrain { node }).await?;
        } else if self.tables.last_incarnation(node).is_none() && !self.is_member(node) {
            return Err(unknown(node));
        }
        self.drains().await
    }

    pub(super) async fn begin_rebalance(&self, caller: &Caller, rate: u32) -> Result<admin::Drains, Status> {
        self.may_order()?;
        let terminals = self.moves().await?.excess;
        tracing::info!(rate, terminals, "rebalancing the edges");
        let act = caller.act("rebalance.start", "", moved(terminals, rate));
        self.commit_as(act, CommandBody::Rebalance { rate, terminals }).await?;
        self.drains().await
    }

    pub(super) async fn end_rebalance(&self, caller: &Caller) -> Result<admin::Drains, Status> {
        self.may_order()?;
        tracing::info!("aborting the rebalance");
        self.commit_as(caller.act("rebalance.abort", "", ""), CommandBody::AbortRebalance).await?;
        self.drains().await
    }

    pub(super) async fn drains(&self) -> Result<admin::Drains, Status> {
        Ok(self.to_proto(self.moves().await?))
    }

    /// For the status of the cluster, which a node also answers when it does not lead.
    pub(super) async fn drains_if_known(&self) -> Option<admin::Drains> {
        Some(self.to_proto(self.control.moves().await?))
    }

    /// It would hand the lead on at once.
    pub(super) fn check_may_lead(&self, node: NodeId) -> Result<(), Status> {
        match self.tables.is_drained(node) {
            true => Err(Reason::MembershipRefused.status(format!(
                "node {node} is drained, and becomes the leader only if no other node can: first run `carillon \
                 cluster undrain {node}`"
            ))),
            false => Ok(()),
        }
    }

    fn may_order(&self) -> Result<(), Status> {
        if self.tables.has(Feature::Drains) {
            return Ok(());
        }
        let members = self.group().members();
        let replicas = self.group().replicas();
        let waits_for = unfinished(self.tables.level(), &members, &replicas.borrow());
        Err(status::upgrade_unfinished(Feature::Drains.level(), &waits_for))
    }

    async fn moves(&self) -> Result<Moves, Status> {
        self.linearize().await?;
        self.control.moves().await.ok_or_else(|| status::unavailable("there is no leader now"))
    }

    /// The nodes that would do the work of this one: edges, or, if it has never been one, voters.
    fn stand_ins(&self, node: NodeId, is_edge: bool, edges: &[EdgeInfo]) -> Result<Vec<NodeId>, Status> {
        let all: Vec<_> = if is_edge {
            let others = || edges.iter().filter(|edge| edge.node != node);
            if !others().any(|edge| edge.takes_terminals) && others().any(|edge| !edge.linked) {
                return Err(Reason::PresenceUnknown
                    .status("the other edges are not linked to the leader yet: try again"));
            }
            others().filter(|edge| edge.takes_terminals).map(|edge| edge.node).collect()
        } else if self.is_member(node) {
            self.group().members().iter().filter(|member| member.voter).map(|member| member.id).collect()
        } else {
            return Err(unknown(node));
        };
        Ok(all.into_iter().filter(|other| *other != node).collect())
    }

    pub(super) fn is_member(&self, node: NodeId) -> bool {
        self.group().members().iter().any(|member| member.id == node)
    }

    fn to_proto(&self, moves: Moves) -> admin::Drains {
        let rebalance = |RebalanceInfo { order, left }| admin::Rebalancing {
            terminals: left,
            terminals_at_start: order.terminals,
            rate: order.rate,
            since_ms: self.tables.true_ms(order.since_ms),
        };
        admin::Drains {
            nodes: moves.drains.into_iter().map(|drain| self.told_drain(drain)).collect(),
            rebalance: moves.rebalance.map(rebalance),
            excess: moves.excess,
        }
    }

    fn told_drain(&self, drain: DrainInfo) -> admin::NodeDrain {
        let DrainInfo { node, order, terminals, reconnected, not_reconnected, state } = drain;
        let leads = order.is_some() && node == self.group().own().0;
        let (state, detail) = match state {
            DrainState::Drained if leads && self.group().has_successor() => {
                ("waiting", "the node is transferring leadership".to_owned())
            }
            DrainState::Drained if leads => {
                ("drained", "the node stays the leader, because no other node can lead".to_owned())
            }
            state => in_words(state),
        };
        admin::NodeDrain {
            id: node.0,
            state: state.to_owned(),
            detail,
            terminals,
            terminals_at_start: order.map_or(0, |order| order.terminals),
            rate: order.map_or(0, |order| order.rate),
            since_ms: order.map_or(0, |order| self.tables.true_ms(order.since_ms)),
            stopping: order.is_none(),
            reconnected,
            not_reconnected,
        }
    }
}

const TOO_OLD: &str = "runs release 0.1.0, which cannot be drained: upgrade it; stopping it disconnects all its \
     terminals at once";

fn in_words(state: DrainState) -> (&'static str, String) {
    let (state, detail) = match state {
        DrainState::Notice => (
            "notice",
            "the node reports that it is not ready, and gives load balancers time to notice (drain.notice)",
        ),
        DrainState::Moving => ("moving", ""),
        DrainState::Drained => ("drained", ""),
        DrainState::Unlinked(edge) => return ("waiting", format!("edge {edge} has no link to the leader")),
        DrainState::NoRoom => ("waiting", "the other edges are full (mqtt.connections_max): start another"),
        DrainState::TooOld => return ("suspended", format!("the node {TOO_OLD}")),
        DrainState::Suspended => {
            ("suspended", "no other edge is left, so the node serves terminals until another edge is back")
        }
    };
    (state, detail.to_owned())
}

/// For the audit log.
fn moved(terminals: u64, rate: u32) -> String {
    match rate {
        0 => format!("{terminals} terminals"),
        _ => format!("{terminals} terminals, at most {rate} a second"),
    }
}

fn last(node: NodeId, is_edge: bool) -> Status {
    let (what, remedy) = match is_edge {
        true => ("edge that takes terminals", "start another"),
        false => ("control node that may lead", "add and promote another"),
    };
    Reason::LastNode.status(format!(
        "node {node} is the last {what}: {remedy}, or undrain one (carillon cluster undrain NODE); to end the service, \
         stop the node"
    ))
}

fn unknown(node: NodeId) -> Status {
    Reason::NodeNotFound
        .status(format!("the cluster has no node {node}: `carillon cluster status` lists its nodes"))
}
