//! Assigns each bridge to an edge. A bridge stays on its edge while that edge is live and neither stopping nor
//! drained. While outbound traffic is paused, no bridge is assigned.
//!
//! Bridges are placed or moved only when every edge is live or declared dead. An MQTT 3.1.1 bridge needs an edge of
//! level 8 or higher.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    Feature, NodeId, TerminalId,
    bridge::{Bridge, BridgeReport, BridgeSetup, BridgeState, Loss, Lost, Placed, Protocol},
    command::BridgeChange,
    link::LeaderControl,
};
use raft_store::{Command, CommandBody};

use super::{context::Context, edges::Edges, event::LinkId, output::Waiting};
use crate::BridgePlace;

/// The shortest interval between two log lines about the same kind of loss of one bridge.
const LOG_EVERY_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Bridges {
    places: BTreeMap<TerminalId, (NodeId, Option<BridgeState>)>,
    /// The placement that was sent last, and the links that have received it.
    last_sent: (Vec<(Placed, BridgeSetup)>, BTreeSet<LinkId>),
    reports: BTreeMap<TerminalId, BridgeReport>,
    /// For each bridge and kind of loss: the count in the last warning, and the log time of that warning.
    logged: BTreeMap<TerminalId, BTreeMap<Loss, (u64, u64)>>,
}

impl Bridges {
    /// Records the bridge states that an edge reports, from which a new leader also learns where bridges run.
    pub(super) fn reported(&mut self, edge: NodeId, states: Vec<BridgeState>) {
        for state in states {
            let (place, known) = self.places.entry(state.terminal.clone()).or_insert((edge, None));
            if *place == edge {
                *known = Some(state);
            }
        }
    }

    pub(super) fn states(&self) -> Vec<BridgePlace> {
        let place = |(terminal, (edge, state)): (&TerminalId, &(NodeId, Option<BridgeState>))| BridgePlace {
            terminal: terminal.clone(),
            edge: *edge,
            state: state.clone(),
            report: self.reports.get(terminal).cloned(),
        };
        self.places.iter().map(place).collect()
    }

    /// Stores an edge's bridge reports, and proposes those that would change the tables. Edges repeat their reports, so
    /// a failed proposal is not retried.
    pub(super) fn record(&mut self, cx: &mut Context, reports: Vec<BridgeReport>) {
        let bridges = cx.tables.bridges().unwrap_or_default();
        for report in
            reports.into_iter().filter(|it| bridges.iter().any(|bridge| bridge.terminal == it.terminal))
        {
            if cx.tables.has(Feature::BridgeRecords)
                && cx.tables.bridge_record(&report.terminal).update(&report, 0)
            {
                let body = CommandBody::Bridge(BridgeChange::Record(report.clone()));
                cx.out.propose(Command::own(body), Waiting::Nothing);
            }
            self.reports.insert(report.terminal.clone(), report);
        }
    }

    /// Warns about each of a bridge's loss counts that has risen since its last warning, at most every `LOG_EVERY_MS`.
    /// A new leader first warns about all stored counts.
    fn log_losses(&mut self, cx: &Context, bridge: &Bridge) {
        let logged = self.logged.entry(bridge.terminal.clone()).or_default();
        let now_ms = cx.now.log_ms;
        for (loss, Lost { count, .. }) in cx.tables.bridge_record(&bridge.terminal).losses {
            if logged
                .get(&loss)
                .is_none_or(|(before, at_ms)| count > *before && now_ms >= at_ms + LOG_EVERY_MS)
            {
                let kind = loss.name();
                let what = loss.description();
                tracing::warn!(bridge = bridge.name, kind, total = count, "a bridge has losses: {what}");
                logged.insert(loss, (count, now_ms));
            }
        }
    }

    /// Drops removed bridges' reports, warns about losses, and marks a bridge as in trouble while its edge is not live.
    fn refresh(&mut self, cx: &Context, edges: &Edges, bridges: &[Bridge]) {
        let exists = |terminal: &TerminalId| bridges.iter().any(|it| it.terminal == *terminal);
        self.reports.retain(|terminal, _| exists(terminal));
        self.logged.retain(|terminal, _| exists(terminal));
        bridges.iter().for_each(|bridge| self.log_losses(cx, bridge));
        for (edge, state) in self.places.values_mut() {
            if let Some(state) =
                state.as_mut().filter(|_| edges.get(*edge).is_none_or(|it| it.live_link().is_none()))
            {
                state.trouble =
                    Some(format!("the bridge's edge, node {}, has no link to the leader", edge.0));
            }
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context, edges: &Edges) {
        let Some(bridges) = cx.tables.bridges() else { return };
        self.refresh(cx, edges, &bridges);
        // While outbound traffic is paused, no bridge is assigned to an edge. Edges of every version stop an
        // unassigned bridge, and the bridge keeps its sessions.
        let is_paused = cx.tables.is_outbound_paused();
        // Move no bridge while an edge is not live: that edge may still be running one until it is declared dead.
        if !is_paused && !edges.all_live() {
            return;
        }
        let can = |node: NodeId, terminal: &TerminalId| {
            let is_v5 = cx.tables.bridge_record(terminal).setup.protocol == Protocol::V5;
            let feature = if is_v5 { Feature::Bridges } else { Feature::BridgeRecords };
            !is_paused && edges.get(node).is_some_and(|it| it.is_in_service() && it.supports(feature))
        };
        self.places.retain(|terminal, (edge, _)| {
            can(*edge, terminal) && bridges.iter().any(|it| it.terminal == *terminal)
        });
        let mut placed = Vec::new();
        for bridge in bridges {
            let load = |node: &NodeId| self.places.values().filter(|(edge, _)| edge == node).count();
            let edge = self.places.get(&bridge.terminal).map(|(edge, _)| *edge);
            let able = edges.iter().map(|(node, _)| node).filter(|node| can(*node, &bridge.terminal));
            let edge = edge.or_else(|| able.min_by_key(load));
            if let Some(edge) = edge {
                self.places.entry(bridge.terminal.clone()).or_insert((edge, None));
            }
            let setup = cx.tables.bridge_record(&bridge.terminal).setup;
            placed.push(((bridge, edge), setup));
        }
        let links = edges.welcome_links().map(|(link, _)| link).collect();
        let (before, known) = std::mem::replace(&mut self.last_sent, (placed, links));
        let placed = &self.last_sent.0;
        for (link, _) in edges.welcome_links().filter(|(link, _)| *placed != before || !known.contains(link))
        {
            cx.out.control(link, LeaderControl::BridgesWithSetup(placed.clone()));
        }
    }
}
