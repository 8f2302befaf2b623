//! Updates the leader's state machines when an edge links, loses its link or is declared dead.

use cluster_proto::{Incarnation, NodeId};
use raft_store::CommandBody;

use super::{Leader, LinkId, duplicate_edge::Process, output::Waiting};

impl Leader {
    pub(super) fn hello(&mut self, process: Process) {
        if let Some(process) = self.roster.edges.hello(&mut self.cx.out, process) {
            self.greet(process);
        }
    }

    fn greet(&mut self, process: Process) {
        let node = process.hello.edge;
        let link = process.link;
        match self.roster.edges.get(node) {
            Some(edge) if edge.incarnation != process.hello.incarnation => self.record_loss(node),
            // `EdgeEnded` is being committed, so pushes handed to this edge would be lost without a record.
            // The response to its next `Hello` tells the edge that it was declared dead.
            Some(edge) if edge.is_ending => return self.cx.out.close(link),
            _ => {}
        }
        let is_new_incarnation = self.roster.edges.greet(&mut self.cx, process);
        self.relay.edge_unlinked(node);
        self.binds.edge_greeted(node);
        self.shares.members_unreachable(&self.roster, node);
        match is_new_incarnation {
            true => self.forget_terminals_of(node),
            false => self.welcome(node, link),
        }
    }

    pub(super) fn welcome(&mut self, node: NodeId, link: LinkId) {
        let Some(receipts) = self.roster.edges.welcome(&mut self.cx, node, link) else { return };
        self.relay.edge_welcomed(node, link);
        self.binds.edge_welcomed(node, receipts);
        self.cluster.edge_welcomed(&mut self.cx, &self.roster.edges, &mut self.quotas, node);
    }

    /// Closes a link, and handles its end now instead of at `Event::LinkClosed`.
    pub(super) fn close(&mut self, link: LinkId) {
        self.cx.out.close(link);
        self.link_closed(link);
    }

    pub(super) fn link_closed(&mut self, link: LinkId) {
        let Some((node, duplicate)) = self.roster.edges.link_closed(self.cx.now, link) else { return };
        self.relay.edge_unlinked(node);
        self.shares.members_unreachable(&self.roster, node);
        self.edges_changed();
        self.binds.edge_unlinked(node);
        if let Some(duplicate) = duplicate {
            self.greet(duplicate);
        }
    }

    /// Declares the edges dead that have been without a link for too long.
    pub(super) fn end_lost_edges(&mut self) {
        for (node, incarnation) in self.roster.edges.find_lost(&mut self.cx) {
            self.record_loss(node);
            let body = CommandBody::EdgeEnded { edge: node, incarnation };
            self.roster.edges.losses.propose_after(
                &mut self.cx.out,
                body,
                Waiting::EdgeEnded(node, incarnation),
            );
        }
    }

    fn record_loss(&mut self, node: NodeId) {
        self.unreported().of_lost_edge(node);
        self.shares.receipts_lost(&self.cx, node);
        if let Some(terminals) = self.roster.by_edge().get(&node) {
            self.shares.members_lost(&self.cx, &terminals.bound);
        }
    }

    pub(super) fn edge_ended(&mut self, node: NodeId, incarnation: Incarnation) {
        if self.roster.edges.ended(node, incarnation) {
            self.forget_terminals_of(node);
            self.relay.edge_ended(node);
            self.binds.edge_ended(node);
            self.dispatch.take_unsent(node);
            self.cluster.edge_ended(node);
            self.edges_changed();
        }
    }

    fn forget_terminals_of(&mut self, node: NodeId) {
        let gone = self.roster.unbind_all_at(node);
        self.shares.members_gone(&self.roster, &gone);
    }

    pub(super) fn edges_changed(&mut self) {
        let edges = &self.roster.edges;
        self.relay.tell_who_forwards(&mut self.cx, edges);
        self.cluster.tell_peers(&mut self.cx.out, edges);
        if edges.all_live() {
            self.shares.all_edges_reported();
        }
    }
}
