//! Moves terminals between edges: off edges that are drained or shutting down, and, in a rebalance, from fuller edges
//! to emptier ones.
//!
//! The operator's orders are in the tables. This module keeps the rate and progress of the moves, which a new leader
//! determines anew. On each tick it may send an edge `SendAway`, with the number of terminals to disconnect and the
//! weighted addresses to redirect them to.

use std::collections::BTreeMap;

use cluster_proto::{
    Feature, NodeId,
    drain::{Destination, Order, Orders, SendAway},
    link::LeaderControl,
};
use fabric_core::link::pace::{self, Load, Pace};
use raft_store::{Command, CommandBody};

use super::{
    context::Context,
    edges::{Edge, Edges},
    event::TICK_MS,
    output::Waiting,
    roster::Roster,
};
use crate::{DrainInfo, DrainState, Moves, RebalanceInfo};

/// The interval at which the end of a rebalance is proposed again, because a proposal may fail.
const END_AGAIN_AFTER_MS: u64 = 2_000;

#[derive(Debug, Default)]
pub(super) struct Drains {
    orders: Orders,
    pace: Pace,
    /// The edges that accepted terminals at the last tick.
    accepting_edges: BTreeMap<NodeId, Load>,
    /// The rate allowance of each drained edge and of the rebalance (`None`), in thousandths of a terminal.
    credits: BTreeMap<Option<NodeId>, u64>,
    rebalance: Option<Rebalance>,
}

/// A rebalance in progress. It ends even if terminals come back, because no edge sheds more than its initial excess.
#[derive(Debug)]
struct Rebalance {
    since_ms: u64,
    left: BTreeMap<NodeId, u64>,
    end_at_ms: u64,
}

impl Drains {
    /// Reads the drain and rebalance orders from the tables, and notifies each edge whose drained state has changed.
    pub(super) fn follow(&mut self, cx: &mut Context, edges: &mut Edges) {
        self.orders = cx.tables.orders();
        let is_suspended = self.is_suspended(edges);
        edges.set_drained(&mut cx.out, |node| !is_suspended && self.orders.drains.contains_key(&node));
    }

    pub(super) fn tick(&mut self, cx: &mut Context, roster: &mut Roster) {
        self.follow(cx, &mut roster.edges);
        self.forget_ended(roster);
        self.count_arrivals(cx, roster);
        self.rebalance.take_if(|it| self.orders.rebalance.is_none_or(|order| order.since_ms != it.since_ms));
        if !roster.edges.iter().any(|(_, edge)| edge.stays()) {
            let stopping = roster.edges.iter().filter(|(_, edge)| edge.intake.stops);
            stopping
                .filter_map(|(_, edge)| edge.link)
                .for_each(|link| cx.out.control(link, LeaderControl::Alone));
        }
        let leaving: BTreeMap<_, _> = roster
            .edges
            .iter()
            .filter(|(_, edge)| edge.is_live() && edge.intake.refuses && !edge.draining)
            .map(|(node, _)| (node, roster.presence().at(node)))
            .collect();
        let is_draining = leaving.values().any(|terminals| *terminals > 0);
        self.drain(cx, &roster.edges, &leaving);
        match self.orders.rebalance {
            _ if is_draining => {}
            Some(order) => self.rebalance(cx, &roster.edges, order),
            None => (self.pace, self.credits) = Default::default(),
        }
    }

    pub(super) fn moves(&mut self, cx: &mut Context, roster: &mut Roster) -> Moves {
        self.follow(cx, &mut roster.edges);
        self.forget_ended(roster);
        let stopping =
            roster.edges.iter().filter(|(_, edge)| edge.intake.stops).map(|(node, _)| (node, None));
        let ordered = self.orders.drains.iter().map(|(node, order)| (*node, Some(*order)));
        let accepting_edges = accepting_edges(roster);
        let drain = |(node, order)| {
            let terminals = roster.presence().at(node);
            let state = self.state(&roster.edges, &accepting_edges, node, terminals);
            let (reconnected, not_reconnected) = roster.reconnects.of(node);
            DrainInfo { node, order, terminals, reconnected, not_reconnected, state }
        };
        let excess = excess(&roster.edges, &accepting_edges).values().sum();
        let rebalance = |order: Order| {
            let begun = self.rebalance.as_ref().filter(|it| it.since_ms == order.since_ms);
            RebalanceInfo { order, left: begun.map_or(excess, |it| it.left.values().sum()) }
        };
        Moves {
            drains: stopping.chain(ordered).collect::<BTreeMap<_, _>>().into_iter().map(drain).collect(),
            rebalance: self.orders.rebalance.map(rebalance),
            excess,
        }
    }

    fn forget_ended(&self, roster: &mut Roster) {
        let Roster { edges, reconnects, .. } = roster;
        reconnects.retain(|node| {
            self.orders.drains.contains_key(&node) || edges.get(node).is_some_and(|edge| edge.intake.stops)
        });
    }

    fn state(
        &self,
        edges: &Edges,
        accepting_edges: &BTreeMap<NodeId, Load>,
        node: NodeId,
        terminals: u64,
    ) -> DrainState {
        let Some(edge) = edges.get(node) else { return DrainState::Drained };
        match edges.iter().find(|(_, edge)| !edge.is_live()) {
            _ if edge.is_live() && !edge.supports(Feature::Drains) => DrainState::TooOld,
            _ if self.is_suspended(edges) && !edge.intake.stops => DrainState::Suspended,
            _ if !edge.is_live() => DrainState::Unlinked(node),
            _ if !edge.intake.refuses => DrainState::Notice,
            _ if terminals == 0 => DrainState::Drained,
            Some((other, _)) => DrainState::Unlinked(other),
            None if room(accepting_edges) == 0 => DrainState::NoRoom,
            None => DrainState::Moving,
        }
    }

    /// Returns whether every edge is drained or shutting down, in which case the drained ones keep serving terminals.
    /// Whether an edge has a link is ignored. Otherwise every leader change would reopen the drained edges.
    fn is_suspended(&self, edges: &Edges) -> bool {
        !edges.iter().any(|(node, edge)| edge.stays() && !self.orders.drains.contains_key(&node))
    }

    fn count_arrivals(&mut self, cx: &Context, roster: &Roster) {
        let before = std::mem::replace(&mut self.accepting_edges, accepting_edges(roster));
        let both = self
            .accepting_edges
            .iter()
            .filter_map(|(node, now)| Some((before.get(node)?.terminals, now.terminals)));
        // Count only gains: in a rebalance, the fuller edges lose what the others gain.
        let gained = both.map(|(before, now)| now.saturating_sub(before));
        self.pace.arrived(cx.now.mono_ms, gained.sum());
    }

    /// Returns how many terminals may be sent away now. This is 0 while any edge is not live, because that edge's
    /// terminals may be moving too.
    fn allowance(&mut self, cx: &Context, edges: &Edges) -> u64 {
        let allowed = self.pace.allowance(cx.now.mono_ms);
        if edges.all_live() {
            allowed.min(room(&self.accepting_edges).saturating_sub(self.pace.away()))
        } else {
            0
        }
    }

    fn drain(&mut self, cx: &mut Context, edges: &Edges, leaving: &BTreeMap<NodeId, u64>) {
        if leaving.is_empty() {
            return;
        }
        let mut wanted = BTreeMap::new();
        for (node, terminals) in leaving {
            let stops = edges.get(*node).is_some_and(|edge| edge.intake.stops);
            let rate = self.orders.drains.get(node).filter(|_| !stops).map_or(0, |order| order.rate);
            wanted.insert(*node, self.within_rate(Some(*node), rate, *terminals));
        }
        // Count at least one terminal per destination, so that the weights reflect the loads even when the drained
        // edges are empty. Those edges still use the weights to redirect the CONNECTs that they refuse.
        let coming = leaving.values().sum::<u64>().max(self.accepting_edges.len() as u64);
        let to = destinations(edges, &self.accepting_edges, coming, 1);
        for (node, count) in divide(self.allowance(cx, edges), &wanted) {
            self.send_away(cx, edges, node, count, &to);
        }
    }

    fn rebalance(&mut self, cx: &mut Context, edges: &Edges, order: Order) {
        if !edges.all_live() {
            return;
        }
        let begin = || Rebalance {
            since_ms: order.since_ms,
            left: excess(edges, &self.accepting_edges),
            end_at_ms: 0,
        };
        let mut rebalance = self.rebalance.take().unwrap_or_else(begin);
        // An edge stops shedding once a move would not make the loads more even.
        let fewest =
            self.accepting_edges.values().filter(|load| load.room() > 0).map(|load| load.terminals).min();
        let is_fuller = |node: &NodeId| {
            self.accepting_edges.get(node).zip(fewest).is_some_and(|(it, n)| it.terminals > n + 1)
        };
        rebalance.left.retain(|node, left| *left > 0 && is_fuller(node));
        let left: u64 = rebalance.left.values().sum();
        let allowed = self.allowance(cx, edges).min(self.within_rate(None, order.rate, left));
        let mut emptier = self.accepting_edges.clone();
        emptier.retain(|node, _| !rebalance.left.contains_key(node));
        let to = destinations(edges, &emptier, left + self.pace.away(), 0);
        for (node, count) in divide(allowed, &rebalance.left) {
            self.send_away(cx, edges, node, count, &to);
            rebalance.left.entry(node).and_modify(|left| *left -= count);
        }
        if left + self.pace.away() == 0 && cx.now.mono_ms >= rebalance.end_at_ms {
            rebalance.end_at_ms = cx.now.mono_ms + END_AGAIN_AFTER_MS;
            cx.out.propose(
                Command::own(CommandBody::Rebalanced { since_ms: order.since_ms }),
                Waiting::Nothing,
            );
        }
        self.rebalance = Some(rebalance);
    }

    /// Returns how many of the `wanted` terminals may be sent away in this tick, at `rate` per second. A `rate` of 0 is
    /// unlimited. Only a fraction of a terminal carries over to the next tick.
    fn within_rate(&mut self, of: Option<NodeId>, rate: u32, wanted: u64) -> u64 {
        if rate == 0 {
            return wanted;
        }
        let credit = self.credits.entry(of).or_default();
        *credit = *credit % 1_000 + u64::from(rate) * TICK_MS;
        wanted.min(*credit / 1_000)
    }

    fn send_away(&mut self, cx: &mut Context, edges: &Edges, node: NodeId, count: u64, to: &[Destination]) {
        let Some(link) = edges.link(node) else { return };
        self.pace.sent(cx.now.mono_ms, count);
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        cx.out.control(link, LeaderControl::SendAway(SendAway { count, to: to.to_vec() }));
    }
}

fn accepting_edges(roster: &Roster) -> BTreeMap<NodeId, Load> {
    let load = |(node, edge): (NodeId, &Edge)| {
        (node, Load { terminals: roster.presence().at(node), places: edge.intake.places })
    };
    roster.edges.iter().filter(|(_, edge)| edge.takes_terminals()).map(load).collect()
}

fn room(accepting_edges: &BTreeMap<NodeId, Load>) -> u64 {
    accepting_edges.values().map(|load| load.room()).fold(0, u64::saturating_add)
}

/// Returns the excess of each edge whose level supports `SendAway`.
fn excess(edges: &Edges, accepting_edges: &BTreeMap<NodeId, Load>) -> BTreeMap<NodeId, u64> {
    let loads: Vec<_> = accepting_edges.values().copied().collect();
    let can_be_asked = |node| edges.get(node).is_some_and(|edge| edge.supports(Feature::Drains));
    accepting_edges
        .keys()
        .copied()
        .zip(pace::excess(&loads))
        .filter(|(node, _)| can_be_asked(*node))
        .collect()
}

/// Returns the listeners of edges with room, weighted by their share of the `coming` terminals. A `least` weight above
/// 0 keeps the fullest edge in the list, for terminals that need a kind of listener that only it has.
fn destinations(
    edges: &Edges,
    accepting_edges: &BTreeMap<NodeId, Load>,
    coming: u64,
    least: u64,
) -> Vec<Destination> {
    let loads: Vec<_> = accepting_edges.values().copied().collect();
    let mut all = Vec::new();
    for ((node, load), share) in accepting_edges.iter().zip(pace::shares(&loads, coming)) {
        let weight = u32::try_from((share * 100).max(least.min(load.room()))).unwrap_or(u32::MAX);
        let listeners =
            edges.get(*node).filter(|_| weight > 0).map(Edge::redirect_listeners).unwrap_or_default();
        all.extend(listeners.into_iter().map(|(kind, address)| Destination { kind, address, weight }));
    }
    all
}

/// Divides `allowed` among the edges in proportion to `wanted`. No edge gets more than it wants.
fn divide(allowed: u64, wanted: &BTreeMap<NodeId, u64>) -> Vec<(NodeId, u64)> {
    let mut all: u64 = wanted.values().sum();
    let mut allowed = allowed.min(all);
    let part = |(node, wanted): (&NodeId, &u64)| {
        let part = (allowed * wanted).div_ceil(all.max(1));
        (allowed, all) = (allowed - part, all - wanted);
        (*node, part)
    };
    wanted.iter().map(part).collect()
}
