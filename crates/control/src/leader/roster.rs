//! Tracks the edges, and which terminal is connected to which edge.
//!
//! Numbered bindings are indexed twice: by terminal, and in a set per edge, with which a large audience is intersected.
//! Only this module changes the two indexes, so they stay consistent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_proto::{
    AppId, Epoch, Feature, NodeId, TerminalId, TerminalNo, TerminalSet,
    limits::SMALL_AUDIENCE_MAX,
    link::{Deliver, LeaderControl, UnbindReason},
};
use fabric_core::link::{Binding, Presence, Who};
use tables::Tables;

use super::{
    connected::Connected,
    context::Context,
    edges::{Edge, Edges},
    event::{LinkId, Now},
    missed_registrations::MissedRegistrations,
    output::Output,
    reconnects::Reconnects,
    seen::Seen,
};
use crate::EdgeInfo;

/// How long receipts of a terminal's previous connection may still arrive after it has reconnected (an overlap).
const OVERLAP_MS: u64 = 10_000;
/// The overlaps that begin within this time are kept in one set of `overlapping`, and all end with the first of them.
const OVERLAPS_GROUPED_MS: u64 = 1_000;
/// For how many ticks a disconnected terminal is remembered. The Unbinds of a stopping edge may overtake its report
/// that it is stopping, and are assumed to do so by fewer ticks.
const JUST_LEFT_TICKS: usize = 5;

#[derive(Debug, Default)]
pub(super) struct Terminals {
    pub(super) bound: TerminalSet,
    /// The bound terminals that receive pushes as they are dispatched.
    pub(super) live: TerminalSet,
    /// The terminals that were bound before the edge's last resume, and that the resume has not confirmed yet.
    unconfirmed: TerminalSet,
    /// The terminals for which receipts of a previous connection may still arrive, grouped by the deadline for those
    /// receipts, in ascending order.
    overlapping: VecDeque<(u64, TerminalSet)>,
    /// The terminals that disconnected in each of the last ticks, newest first. Kept only in a cluster with fallbacks.
    just_left: [TerminalSet; JUST_LEFT_TICKS],
    /// Whether the pushes in flight at this edge have been logged as possibly written since it last resumed.
    is_loss_logged: bool,
}

#[derive(Debug)]
pub(super) struct Roster {
    pub(super) edges: Edges,
    pub(super) connected: Connected,
    pub(super) missed_registrations: MissedRegistrations,
    pub(super) seen: Seen,
    pub(super) reconnects: Reconnects,
    /// The terminals that have disconnected from a stopping or drained edge, until that is logged.
    pub(super) sent_away: TerminalSet,
    /// The deleted apps whose revocation `disconnect_deleted_apps` has sent to the edges.
    pub(super) revoked_apps: BTreeSet<AppId>,
    presence: Presence,
    by_edge: BTreeMap<NodeId, Terminals>,
    /// The connections that count as taken over, and whose edge has not reported their end.
    replaced: BTreeMap<NodeId, BTreeSet<(AppId, TerminalId)>>,
}

impl Roster {
    pub(super) fn new(cx: &Context) -> Self {
        let seen = Seen::new(cx.tables.day(cx.now.log_ms));
        Self {
            edges: Edges::new(cx),
            connected: Connected::new(&cx.tables),
            missed_registrations: MissedRegistrations::default(),
            seen,
            reconnects: Reconnects::default(),
            sent_away: TerminalSet::new(),
            revoked_apps: BTreeSet::new(),
            presence: Presence::default(),
            by_edge: BTreeMap::new(),
            replaced: BTreeMap::new(),
        }
    }

    pub(super) fn presence(&self) -> &Presence {
        &self.presence
    }

    pub(super) fn by_edge(&self) -> &BTreeMap<NodeId, Terminals> {
        &self.by_edge
    }

    /// Returns how many numbered terminals are bound to an edge.
    pub(super) fn len_at(&self, node: NodeId) -> u64 {
        self.by_edge.get(&node).map_or(0, |terminals| terminals.bound.len())
    }

    pub(super) fn edge_of(&self, no: TerminalNo) -> Option<NodeId> {
        self.presence.numbered(no).map(|binding| binding.edge)
    }

    pub(super) fn is_bound(&self, no: TerminalNo) -> bool {
        self.edge_of(no).is_some()
    }

    pub(super) fn is_bound_at(&self, no: TerminalNo, node: NodeId) -> bool {
        self.edge_of(no) == Some(node)
    }

    /// Returns those of `nos` that are bound, by edge.
    pub(super) fn split(&self, nos: &TerminalSet) -> BTreeMap<NodeId, TerminalSet> {
        let mut parts: BTreeMap<NodeId, TerminalSet> = BTreeMap::new();
        if nos.len() > SMALL_AUDIENCE_MAX as u64 {
            let all = self.by_edge.iter().map(|(node, edge)| (*node, &edge.bound & nos));
            parts.extend(all.filter(|(_, part)| !part.is_empty()));
        } else {
            for (node, no) in nos.iter().filter_map(|no| Some((self.edge_of(no)?, no))) {
                parts.entry(node).or_default().insert(no);
            }
        }
        parts
    }

    pub(super) fn bound_among(&self, nos: &TerminalSet) -> TerminalSet {
        self.split(nos).values().fold(TerminalSet::new(), |all, part| all | part)
    }

    /// Returns the link of a terminal's edge, if that edge is live.
    pub(super) fn link_of(&self, no: TerminalNo) -> Option<LinkId> {
        self.edges.get(self.edge_of(no)?)?.live_link()
    }

    pub(super) fn link_supporting(&self, no: TerminalNo, feature: Feature) -> Option<LinkId> {
        self.edges.get(self.edge_of(no)?).filter(|edge| edge.supports(feature))?.live_link()
    }

    /// Returns a terminal's binding, which is under its number or, if it was bound without one, under its app
    /// and id.
    pub(super) fn bound_as(
        &self,
        tables: &Tables,
        app: AppId,
        terminal: &TerminalId,
    ) -> Option<(Who, Binding)> {
        self.binding_of(app, terminal, tables.terminal_no(app, terminal))
    }

    /// Like `bound_as`, for a caller that has already looked up the number.
    pub(super) fn binding_of(
        &self,
        app: AppId,
        terminal: &TerminalId,
        no: Option<TerminalNo>,
    ) -> Option<(Who, Binding)> {
        let named = Who::Unnumbered(app, terminal.clone());
        [Some(named), no.map(Who::Numbered)].into_iter().flatten().find_map(|who| {
            let binding = *self.presence.get(&who)?;
            Some((who, binding))
        })
    }

    /// Returns the terminals in `nos` that are bound but not live. They may pull any of their pending pushes.
    pub(super) fn catching_up(&self, nos: &TerminalSet) -> TerminalSet {
        self.by_edge.values().fold(TerminalSet::new(), |all, edge| all | &((&edge.bound & nos) - &edge.live))
    }

    pub(super) fn edge_infos(&self) -> Vec<EdgeInfo> {
        let info = |(node, edge): (NodeId, &Edge)| EdgeInfo {
            node,
            linked: edge.is_live(),
            draining: edge.draining,
            terminals: self.len_at(node),
            connected: self.presence.at(node),
            takes_terminals: edge.takes_terminals(),
            addresses: edge.served_addresses(),
            listeners: edge.public_listeners().unwrap_or_default(),
            public_tls: edge.public_tls.clone(),
            level: edge.caller.level,
            version: edge.version.clone(),
        };
        self.edges.iter().map(info).collect()
    }

    /// Asks the edge of a binding to end its connection; returns whether that edge is linked.
    pub(super) fn ask_to_unbind(
        &self,
        out: &mut Output,
        app: AppId,
        terminal: &TerminalId,
        binding: Binding,
        reason: UnbindReason,
    ) -> bool {
        let Binding { edge, epoch, .. } = binding;
        let Some(link) = self.edges.link(edge) else { return false };
        out.control(link, LeaderControl::Unbind { terminal: terminal.clone(), app, epoch, reason });
        true
    }

    /// Like `ask_to_unbind`, for a connection that must get no push that is accepted from now on. The streams of a link
    /// can overtake each other, especially at an edge that was paused, so the request is also sent on the deliver
    /// stream.
    pub(super) fn close_on_both_streams(
        &self,
        out: &mut Output,
        terminal: &TerminalId,
        binding: Binding,
        reason: UnbindReason,
    ) -> bool {
        let Binding { app, edge, epoch, .. } = binding;
        if let Some(link) = self.edges.link(edge) {
            out.deliver(link, Deliver::Close(app, terminal.clone(), epoch, reason));
        }
        self.ask_to_unbind(out, app, terminal, binding, reason)
    }

    /// Sends a revocation to the linked edges. If `terminal` is `None`, it covers the whole app.
    pub(super) fn revoke(
        &self,
        cx: &mut Context,
        app: AppId,
        terminal: Option<TerminalId>,
        issued_until: u64,
    ) {
        for (link, _) in self.edges.welcome_links() {
            cx.out.deliver(link, Deliver::Revoke(app, terminal.clone(), issued_until));
        }
        self.edges.tell_all(&mut cx.out, &LeaderControl::Revoke { app, terminal, issued_until });
    }

    /// Asserts that both indexes have the same numbered bindings (I6).
    pub(super) fn check_invariants(&self) {
        let mut all = TerminalSet::new();
        for (node, Terminals { bound, live, unconfirmed, .. }) in &self.by_edge {
            for no in bound.iter() {
                let binding = self.presence.numbered(no).map(|binding| (binding.edge, binding.live));
                assert_eq!(binding, Some((*node, live.contains(no))), "the binding of {no:?}");
                let is_earlier = self.presence.earlier(&Who::Numbered(no)).is_some();
                assert_eq!(unconfirmed.contains(no), is_earlier, "whether {no:?} is unconfirmed");
            }
            assert_eq!(live.intersection_len(bound), live.len(), "live but not bound");
            assert_eq!(unconfirmed.intersection_len(bound), unconfirmed.len(), "unconfirmed but not bound");
            all |= bound;
        }
        assert_eq!(all.len(), self.presence.count_numbered(), "a binding is in no set of an edge");
        self.connected.check_invariants(&all);
    }

    /// Binds a new connection, and replaces any earlier binding of `who`.
    pub(super) fn bind(&mut self, who: Who, binding: Binding) {
        let numbered = match who {
            Who::Numbered(no) => Some(no),
            Who::Unnumbered(..) => None,
        };
        // The epoch is new, so a binding with a higher one can only come from a newer leader.
        let Ok(old) = self.presence.bind(who, binding) else { return };
        if let Some(no) = numbered {
            if let Some(old) = old {
                self.remove(old.edge, no);
            }
            self.add(binding.edge, no);
            if self.may_be_replaced() {
                self.connected.add_again(no);
            }
        }
    }

    /// Records that a terminal's connection at `node` counts as taken over, although it may still be open.
    pub(super) fn note_replaced(&mut self, node: NodeId, app: AppId, terminal: &TerminalId) {
        self.replaced.entry(node).or_default().insert((app, terminal.clone()));
    }

    /// Forgets a terminal's replaced connection at `node`, because that edge has reported its end, or the terminal has
    /// connected there again.
    pub(super) fn end_replaced(&mut self, node: NodeId, app: AppId, terminal: &TerminalId) {
        if let Some(all) = self.replaced.get_mut(&node)
            && all.remove(&(app, terminal.clone()))
            && all.is_empty()
        {
            self.replaced.remove(&node);
        }
    }

    pub(super) fn has_replaced(&self, node: NodeId) -> bool {
        self.replaced.contains_key(&node)
    }

    pub(super) fn is_replaced(&self, node: NodeId, app: AppId, terminal: &TerminalId) -> bool {
        self.replaced.get(&node).is_some_and(|all| all.contains(&(app, terminal.clone())))
    }

    fn may_be_replaced(&self) -> bool {
        !self.replaced.is_empty() || !self.edges.all_have_reported()
    }

    /// Takes the terminals that earlier leaders recorded as connected, and that may be at an edge that has not resumed.
    pub(super) fn take_unreported(&mut self) -> TerminalSet {
        let edges = self.by_edge.values();
        self.connected
            .take_unreported(|all| edges.fold(TerminalSet::new(), |bound, it| bound | &(&it.bound & all)))
    }

    /// Returns the next clients without a number whose registration the leader may have missed.
    pub(super) fn next_possibly_registered(&mut self) -> Vec<(AppId, TerminalId)> {
        self.missed_registrations.next_clients(&self.presence)
    }

    /// Proposes additions to and removals from the connected set. Must be called at the end of each turn.
    pub(super) fn record_connected(&mut self, cx: &mut Context) {
        if self.connected.has_unreported() && self.edges.all_have_reported() {
            // Every edge has reported. So the connections of earlier terms that are not bound have ended, and all that
            // was written to them is known.
            self.take_unreported();
        }
        if self.connected.is_due(&cx.tables) {
            let may_remove = self.edges.are_writes_known();
            // Keep the `sent_away` terminals in the connected set until they are logged as having lost their
            // edge. If this node stops first, together with its own edge, the next leader finds them there.
            self.connected.propose(cx, may_remove, &self.sent_away, self.may_be_replaced());
        }
    }

    /// Notes the end of a connection, for the progress of its edge's drain.
    pub(super) fn note_departure(&mut self, terminal: &TerminalId, binding: Binding) {
        if self.edges.get(binding.edge).is_some_and(|edge| edge.intake.refuses) {
            self.reconnects.left(binding.edge, binding.app, terminal);
        }
    }

    /// Notes that a terminal has disconnected from an edge: in `sent_away` if the edge is leaving, else in `just_left`.
    pub(super) fn note_left(&mut self, node: NodeId, no: TerminalNo) {
        if self.edges.get(node).is_some_and(Edge::is_leaving) {
            self.sent_away.insert(no);
        } else if let Some(terminals) = self.by_edge.get_mut(&node) {
            terminals.just_left[0].insert(no);
        }
    }

    /// Returns the terminals that disconnected from an edge just before it reported that it is leaving.
    pub(super) fn take_just_left(&mut self, node: NodeId) -> TerminalSet {
        let is_leaving = self.edges.get(node).is_some_and(Edge::is_leaving);
        let terminals = self.by_edge.get_mut(&node).filter(|_| is_leaving);
        let ticks = terminals.into_iter().flat_map(|terminals| std::mem::take(&mut terminals.just_left));
        ticks.fold(TerminalSet::new(), |all, tick| all | &tick)
    }

    /// Records that receipts of these terminals' previous connections may still arrive from `node`, for `OVERLAP_MS`.
    pub(super) fn note_overlaps(&mut self, now: Now, node: NodeId, nos: &TerminalSet) {
        let overlapping = &mut self.by_edge.entry(node).or_default().overlapping;
        let until_ms = now.mono_ms + OVERLAP_MS;
        match overlapping.back_mut().filter(|(last_ms, _)| until_ms < last_ms + OVERLAPS_GROUPED_MS) {
            Some((_, last)) => *last |= nos,
            None => overlapping.push_back((until_ms, nos.clone())),
        }
    }

    /// Notes that the pushes in flight at an unreachable edge are being logged as possibly written. Returns whether the
    /// caller must log them, which is the case at most once between two resumes.
    pub(super) fn note_loss_logged(&mut self, node: NodeId) -> bool {
        self.by_edge
            .get_mut(&node)
            .is_some_and(|terminals| !std::mem::replace(&mut terminals.is_loss_logged, true))
    }

    /// Frees the expired entries of `overlapping` and `just_left`, and some of the bindings that ended with their edge.
    pub(super) fn sweep(&mut self, now: Now) {
        self.presence.sweep();
        for terminals in self.by_edge.values_mut() {
            terminals.overlapping.retain(|(until_ms, _)| now.mono_ms < *until_ms);
            terminals.just_left.rotate_right(1);
            terminals.just_left[0] = TerminalSet::new();
        }
    }

    /// Returns whether a receipt from this edge may come from an earlier connection than the one that is bound.
    pub(super) fn may_have_reconnected(&self, now: Now, node: NodeId, no: TerminalNo) -> bool {
        let overlaps = |(until_ms, nos): &(u64, TerminalSet)| now.mono_ms < *until_ms && nos.contains(no);
        self.edge_of(no).is_some_and(|at| at != node)
            || self.by_edge.get(&node).is_some_and(|terminals| terminals.overlapping.iter().any(overlaps))
    }

    /// Marks an edge's bindings as unconfirmed when the leader begins to restore its resume. They stay until
    /// [`Self::end_unconfirmed`], unless the resume replaces them.
    pub(super) fn begin_confirming(&mut self, node: NodeId) {
        self.presence.begin_generation(node);
        if let Some(terminals) = self.by_edge.get_mut(&node) {
            terminals.unconfirmed = terminals.bound.clone();
        }
    }

    /// Removes a binding from before an edge's resume, so that the edge's report can take its place even with a lower
    /// epoch. Returns the number it was bound under.
    pub(super) fn drop_unconfirmed(&mut self, node: NodeId, who: &Who) -> Option<TerminalNo> {
        let binding = *self.presence.earlier(who).filter(|binding| binding.edge == node)?;
        self.unbind(who, binding)
    }

    /// Ends the bindings that an edge has not reported again, and returns the numbered ones.
    pub(super) fn end_unconfirmed(&mut self, node: NodeId) -> TerminalSet {
        self.presence.end_earlier(node);
        let Some(terminals) = self.by_edge.get_mut(&node) else { return TerminalSet::new() };
        let gone = std::mem::take(&mut terminals.unconfirmed);
        terminals.bound -= &gone;
        terminals.live -= &gone;
        terminals.overlapping.clear();
        terminals.is_loss_logged = false;
        self.connected.remove(&gone);
        gone
    }

    /// Restores a binding that a resuming edge has reported. Returns the older binding that it replaces at another
    /// edge, if any. If the terminal has a newer binding, that one stays and is returned as the error.
    pub(super) fn restore(
        &mut self,
        who: &Who,
        terminal: &TerminalId,
        binding: Binding,
    ) -> Result<Option<Binding>, Binding> {
        // The terminal may also be bound as `Who::Unnumbered`, from before it got this number or after it lost it.
        let named = Who::Unnumbered(binding.app, terminal.clone());
        let unnumbered = self.presence.get(&named).copied().filter(|_| *who != named);
        if let Some(newer) = unnumbered.filter(|other| other.epoch > binding.epoch) {
            return Err(newer);
        }
        let older = self.presence.bind(who.clone(), binding)?;
        let older = older.or_else(|| self.presence.unbind(&named, unnumbered?.epoch));
        let elsewhere = older.filter(|older| older.edge != binding.edge);
        if let Who::Numbered(no) = *who {
            if let Some(older) = elsewhere {
                self.remove(older.edge, no);
            }
            self.add(binding.edge, no);
            self.connected.reported(no);
        }
        Ok(elsewhere)
    }

    /// Moves a client's binding from `Who::Unnumbered` to the number `no`, so that it can be owed pushes. Returns
    /// whether a binding was moved. A connected client gets a number when it is registered, or with its first
    /// replicated subscription.
    pub(super) fn give_number(&mut self, app: AppId, terminal: &TerminalId, no: TerminalNo) -> bool {
        let replaced = self.edge_of(no);
        let is_new = self.presence.give_number(app, terminal, no);
        if is_new && let Some(node) = self.edge_of(no) {
            replaced.into_iter().for_each(|replaced| self.remove(replaced, no));
            self.add(node, no);
            if self.presence.earlier(&Who::Numbered(no)).is_some() {
                self.by_edge.entry(node).or_default().unconfirmed.insert(no);
            }
        }
        is_new
    }

    /// Sets whether a terminal is live. Does nothing unless the terminal is bound with this epoch.
    pub(super) fn set_live(&mut self, no: TerminalNo, epoch: Epoch, live: bool) {
        let Some(node) = self.presence.set_live(no, epoch, live) else { return };
        let Some(terminals) = self.by_edge.get_mut(&node) else { return };
        if live {
            terminals.live.insert(no);
        } else {
            terminals.live.remove(no);
        }
    }

    /// Removes a binding, and returns its terminal number, if it has one.
    pub(super) fn unbind(&mut self, who: &Who, binding: Binding) -> Option<TerminalNo> {
        self.presence.unbind(who, binding.epoch);
        let Who::Numbered(no) = *who else { return None };
        self.remove(binding.edge, no);
        Some(no)
    }

    /// Removes all bindings of an edge, and returns the numbered terminals among them.
    pub(super) fn unbind_all_at(&mut self, node: NodeId) -> TerminalSet {
        self.presence.begin_generation(node);
        self.presence.end_earlier(node);
        self.replaced.remove(&node);
        let gone = self.by_edge.remove(&node).unwrap_or_default().bound;
        self.connected.remove(&gone);
        gone
    }

    pub(super) fn follow_day(&mut self, cx: &mut Context) {
        self.seen.follow_day(cx, self.by_edge.values().map(|terminals| &terminals.bound));
    }

    fn add(&mut self, node: NodeId, no: TerminalNo) {
        let terminals = self.by_edge.entry(node).or_default();
        terminals.bound.insert(no);
        terminals.unconfirmed.remove(no);
        self.connected.add(no);
        self.seen.note(no);
    }

    fn remove(&mut self, node: NodeId, no: TerminalNo) {
        self.connected.remove(&TerminalSet::one(no));
        if let Some(terminals) = self.by_edge.get_mut(&node) {
            terminals.bound.remove(no);
            terminals.live.remove(no);
            terminals.unconfirmed.remove(no);
            for (_, nos) in &mut terminals.overlapping {
                nos.remove(no);
            }
        }
    }
}
