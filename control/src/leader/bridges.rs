//! Which edge runs which bridge. One stays where it is for as long as that edge takes terminals.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    Level, NodeId, TerminalId,
    bridge::{BridgeState, Placed},
    link::LeaderControl,
};

use super::{context::Context, edges::Edges, event::LinkId};

#[derive(Debug, Default)]
pub(super) struct Bridges {
    places: BTreeMap<TerminalId, (NodeId, Option<BridgeState>)>,
    /// What these links know.
    told: (Vec<Placed>, BTreeSet<LinkId>),
}

impl Bridges {
    /// A new leader learns from this where they run.
    pub(super) fn reported(&mut self, edge: NodeId, states: Vec<BridgeState>) {
        for state in states {
            let (place, known) = self.places.entry(state.terminal.clone()).or_insert((edge, None));
            if *place == edge {
                *known = Some(state);
            }
        }
    }

    /// With the edges that are to run them.
    pub(super) fn states(&self) -> Vec<(TerminalId, NodeId, Option<BridgeState>)> {
        self.places.iter().map(|(terminal, (edge, state))| (terminal.clone(), *edge, state.clone())).collect()
    }

    pub(super) fn tick(&mut self, cx: &mut Context, edges: &Edges) {
        let Some(bridges) = cx.tables.bridges() else { return };
        // A bridge without a place is stopped, by edges of every release, and keeps its sessions.
        let is_paused = cx.tables.is_outbound_paused();
        // An edge that is silent may run one still, until it is declared ended.
        if !is_paused && !edges.all_live() {
            return;
        }
        let can = |node: &NodeId| {
            !is_paused
                && edges.get(*node).is_some_and(|it| it.takes_terminals() && it.speaks(Level::SETTINGS))
        };
        self.places
            .retain(|terminal, (edge, _)| can(edge) && bridges.iter().any(|it| it.terminal == *terminal));
        let mut placed = Vec::new();
        for bridge in bridges {
            let load = |node: &NodeId| self.places.values().filter(|(edge, _)| edge == node).count();
            let edge = self.places.get(&bridge.terminal).map(|(edge, _)| *edge);
            let edge = edge.or_else(|| edges.iter().map(|(node, _)| node).filter(can).min_by_key(load));
            if let Some(edge) = edge {
                self.places.entry(bridge.terminal.clone()).or_insert((edge, None));
            }
            placed.push((bridge, edge));
        }
        let links = edges.welcome_links().filter(|(_, level)| *level >= Level::SETTINGS);
        let (before, known) =
            std::mem::replace(&mut self.told, (placed, links.map(|(link, _)| link).collect()));
        let (placed, links) = &self.told;
        for link in links.iter().filter(|link| *placed != before || !known.contains(link)) {
            cx.out.control(*link, LeaderControl::Bridges(placed.clone()));
        }
    }
}
