//! Rebuilds the leader's state when an edge resumes on a new link: it restores the reported terminals,
//! filters and pushes in flight. Terminals that may lack a push are told to pull, and the withdrawals of
//! logouts and opt-outs are repeated.
//!
//! This is done in steps, between which the leader serves the other edges. The edge with the fewest frames of bindings
//! left goes first. Until its last step an edge is not live, so no push is delivered to it. Meanwhile:
//!
//! - Its bindings from before the resume stay valid, until a report replaces them or the last step ends them.
//! - Dispatch notes which of its terminals miss a push, and the last step has them pull.
//! - A Bind for one of its numbered terminals is [postponed](super::postponed).
//!
//! A terminal's publish (`PublishBody::Push*` or `Relay`) that the edge may have read before it resumed is refused as
//! `Stale` if the terminal is bound to another edge: this leader may not know the connection that sent it. An edge of
//! level 8 does not report which publishes those are, so the rule covers all that arrive within one lease (5 s) of its
//! resume. Older edges are exempt.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    AppId, Feature, NodeId, PushId, TerminalNo, TerminalSet,
    limits::OWED_PER_PULL_MAX,
    link::{BindingReport, Deliver, LeaderControl, UnbindReason},
};
use fabric_core::link::{Binding, Who};
use tables::{Meter, OwedRow, Standing, Tables};

use super::{
    Leader,
    edges::Resume,
    event::{LinkId, Now},
    missed_logouts::MissedLogouts,
    roster::Roster,
    unbind::announce_number,
    unreported::Unreported,
};
use crate::quiet::is_quiet;

/// The most terminals or pushes that one step restores. A step restores at most one frame of filters.
pub(super) const STEP_ITEMS: usize = 256;
/// Once the cluster has had quiet hours, a terminal counts as this many items, because its pending pushes may have to
/// be read.
const ITEMS_WITH_QUIET_HOURS: usize = 8;

#[derive(Debug)]
pub(super) struct Restoring {
    node: NodeId,
    link: LinkId,
    /// The edge's reports that have not been restored yet.
    resume: Resume,
    /// The reported pushes in flight that have not been checked for logouts and opt-outs.
    in_flight: BTreeMap<PushId, TerminalSet>,
    /// The shares for which each push was reported in flight.
    of_shares: BTreeMap<PushId, TerminalSet>,
    with_pushes: TerminalSet,
    /// The terminals that were reported as live, but may lack a push and so must pull.
    behind: TerminalSet,
    missed: MissedLogouts,
}

impl Restoring {
    pub(super) fn new(node: NodeId, link: LinkId, resume: Resume) -> Self {
        Self {
            node,
            link,
            resume,
            in_flight: BTreeMap::new(),
            of_shares: BTreeMap::new(),
            with_pushes: TerminalSet::new(),
            behind: TerminalSet::new(),
            missed: MissedLogouts::default(),
        }
    }

    fn has(&self, no: TerminalNo, row: &OwedRow) -> bool {
        self.in_flight.get(&row.head.id()).is_some_and(|set| set.contains(no))
    }
}

impl Leader {
    /// Does one step of a resume, and returns whether there are more. Any event may be handled between two steps.
    pub fn restore(&mut self, now: Now) -> bool {
        self.restoring.retain(|link, _| self.roster.edges.on(*link).is_some());
        let next = self.restoring.values().min_by_key(|edge| edge.resume.bindings.len());
        let Some(mut edge) = next.map(|edge| edge.link).and_then(|link| self.restoring.remove(&link)) else {
            return false;
        };
        self.cx.now = now;
        let meter = Meter::start();
        if self.restore_step(&mut edge) {
            self.finish_restoring(edge);
        } else {
            self.restoring.insert(edge.link, edge);
        }
        self.serve_shares();
        self.budget.charge(meter);
        !self.restoring.is_empty()
    }

    /// Restores the next part of an edge's `Resume`, and returns whether all of it is now restored.
    fn restore_step(&mut self, edge: &mut Restoring) -> bool {
        let items = self.resume_step;
        if let Some(pushes) = take_some(&mut edge.resume.in_flight, items) {
            self.restore_in_flight(edge, pushes);
            return false;
        }
        let items_each = if self.cx.tables.has_quiet_hours() { ITEMS_WITH_QUIET_HOURS } else { 1 };
        if let Some(reports) = take_some(&mut edge.resume.bindings, items.div_ceil(items_each)) {
            self.restore_terminals(edge, reports);
            return false;
        }
        let declined = &mut self.pulls.declined;
        if !edge.missed.step(&self.cx.tables, (&self.roster, edge.node), declined, &mut edge.in_flight, items)
        {
            return false;
        }
        if let Some(delta) = edge.resume.filters.pop_front() {
            self.relay.update(&mut self.cx, &self.roster.edges, edge.node, delta);
        }
        edge.resume.filters.is_empty()
    }

    fn restore_in_flight(&mut self, edge: &mut Restoring, pushes: Vec<(PushId, TerminalSet)>) {
        let shares = self.cx.tables.share_numbers();
        for (push, set) in pushes {
            self.handed.add(push, &set);
            edge.with_pushes |= &set;
            if set.intersection_len(&shares) > 0 {
                *edge.of_shares.entry(push).or_default() |= &(&set & &shares);
            }
            *edge.in_flight.entry(push).or_default() |= &set;
        }
    }

    fn restore_terminals(&mut self, edge: &mut Restoring, mut reports: Vec<BindingReport>) {
        // Sort in the order of the tables' keys, so that one pass finds all terminals.
        reports.sort_unstable_by_key(|report| (report.no, report.epoch));
        let replaced = self.drop_unconfirmed(edge.node, &reports);
        let tables = self.cx.tables.clone();
        let nos: Vec<_> = reports.iter().filter_map(|report| report.no).collect();
        let surely_admitted = tables.surely_admitted(&reports);
        let owed = tables.who_is_owed(&nos);
        let incarnation = self.roster.edges.get(edge.node).map(|edge| edge.incarnation).unwrap_or_default();
        // Find the terminals whose session was last opened at another edge or incarnation. They count as taken over,
        // unless they are bound, in which case the higher epoch wins.
        let elsewhere = tables.connected_elsewhere(&nos, edge.node, incarnation);
        let taken_over: TerminalSet = elsewhere.iter().filter(|no| !self.roster.is_bound(*no)).collect();
        let has_quiet_hours = tables.has_quiet_hours();
        let takes_numbers =
            self.roster.edges.get(edge.node).is_some_and(|it| it.supports(Feature::LiveRegistration));
        let mut to_rewind = TerminalSet::new();
        for (report, is_sure) in reports.into_iter().zip(surely_admitted) {
            let who = match report.no {
                Some(no) if is_sure && !taken_over.contains(no) => Ok(Who::Numbered(no)),
                _ => admit(&tables, &self.roster, &report, &taken_over),
            };
            let bound = who.and_then(|who| self.restore_binding(edge.node, &report, who));
            match bound {
                Ok(Who::Numbered(no)) => {
                    if report.no.is_none() && no.is_registered() && tables.has(Feature::LiveRegistration) {
                        // An older edge learns a number only when it binds, so its client must reconnect.
                        if !takes_numbers {
                            let binding = Binding {
                                app: report.app,
                                edge: edge.node,
                                epoch: report.epoch,
                                live: false,
                            };
                            let (who, id) = (Who::Numbered(no), Some(&report.terminal));
                            self.unbinder().close_and_unbind(&who, id, binding, UnbindReason::Kicked);
                            continue;
                        }
                        let terminal = (report.app, report.terminal.clone());
                        announce_number(&mut self.cx, edge.link, terminal, report.epoch, no);
                    }
                    self.shares.member_restored(&mut self.cx, &self.roster, &mut self.handed, no);
                    self.dispatch.quiet.forget(no);
                    let may_lack = report.no != Some(no) || owed.contains(no);
                    if may_lack && has_quiet_hours && self.must_rewind(edge, report.app, no) {
                        to_rewind.insert(no);
                    } else if may_lack && report.live {
                        edge.behind.insert(no);
                    } else if report.live {
                        self.roster.set_live(no, report.epoch, true);
                    }
                }
                Ok(Who::Unnumbered(..)) => {}
                Err(reason) => {
                    let BindingReport { app, terminal, epoch, .. } = report;
                    if reason == UnbindReason::TakenOver {
                        self.roster.note_replaced(edge.node, app, &terminal);
                    }
                    self.cx.out.control(edge.link, LeaderControl::Unbind { terminal, app, epoch, reason });
                }
            }
        }
        let refused: TerminalSet = replaced.into_iter().filter(|no| !self.roster.is_bound(*no)).collect();
        // Log the pushes in flight to these terminals now: they no longer count as connected, and the last step may
        // come much later, or never.
        if !refused.is_empty() {
            self.unreported().of_ended(&refused);
        }
        for no in refused.iter() {
            self.shares.member_not_restored(&self.cx, &self.roster, edge.node, no);
        }
        self.dispatch.quiet.rewind(&mut self.cx, &mut self.roster, &mut self.shares, &to_rewind);
    }

    /// Removes the bindings that these terminals had at the edge before its resume. Returns their numbers.
    fn drop_unconfirmed(&mut self, node: NodeId, reports: &[BindingReport]) -> Vec<TerminalNo> {
        let mut dropped = Vec::new();
        for BindingReport { app, terminal, no, .. } in reports {
            let no = no.or_else(|| self.cx.tables.terminal_no(*app, terminal));
            for who in no.map(Who::Numbered).into_iter().chain([Who::Unnumbered(*app, terminal.clone())]) {
                dropped.extend(self.roster.drop_unconfirmed(node, &who));
            }
        }
        dropped
    }

    /// Restores a reported binding. Fails if the terminal has a newer one.
    fn restore_binding(
        &mut self,
        node: NodeId,
        report: &BindingReport,
        who: Who,
    ) -> Result<Who, UnbindReason> {
        let BindingReport { app, ref terminal, epoch, .. } = *report;
        let binding = Binding { app, edge: node, epoch, live: false };
        if let Some(older) =
            self.roster.restore(&who, terminal, binding).map_err(|_| UnbindReason::TakenOver)?
        {
            // The edge with the older binding resumed first, and must close that connection.
            self.roster.note_replaced(older.edge, app, terminal);
            self.roster.ask_to_unbind(&mut self.cx.out, app, terminal, older, UnbindReason::TakenOver);
            if let Who::Numbered(no) = who {
                self.unreported().of_ended(&TerminalSet::one(no));
                self.shares.member_superseded(&self.cx, &self.roster, older.edge, no);
            }
        }
        Ok(who)
    }

    /// Returns whether a terminal has to pull from the start, because quiet hours may have held a push that it lacks.
    fn must_rewind(&self, edge: &Restoring, app: AppId, no: TerminalNo) -> bool {
        let (tables, now_ms) = (&self.cx.tables, self.cx.now.log_ms);
        let can_rewind =
            self.roster.edges.get(edge.node).is_some_and(|edge| edge.supports(Feature::QuietHours));
        let may_lack_held_push = || {
            let rows = tables.owed(no, PushId(0), self.dispatch.last(), now_ms, OWED_PER_PULL_MAX);
            rows.len() >= OWED_PER_PULL_MAX
                || rows.iter().any(|row| !edge.has(no, row) && tables.obeys_quiet_hours(row.of))
        };
        no.is_registered()
            && tables.app_has_quiet_hours(app)
            && (can_rewind || is_quiet(tables, app, no, now_ms))
            && may_lack_held_push()
    }

    fn finish_restoring(&mut self, edge: Restoring) {
        let Restoring { node, link, resume, of_shares, with_pushes, mut behind, missed, .. } = edge;
        let Self { cx, roster, handed, shares, dispatch, .. } = self;
        // The terminals that the edge has not reported are gone. It resends their `Unbind` with its other requests.
        let gone = roster.end_unconfirmed(node);
        roster.edges.restored(cx.now, node);
        let unsent = dispatch.take_unsent(node);
        if let Some(terminals) = roster.by_edge().get(&node) {
            // Terminals that missed a dispatch stay live at the leader. After `Deliver::Behind`, the edge skips them
            // until they have pulled.
            behind = (&behind & &terminals.bound) | &(&unsent & &terminals.live);
            // The edge may have reported a push because of an uncommitted receipt of the terminal's last connection.
            roster.note_overlaps(cx.now, node, &(&with_pushes & &terminals.bound));
        }
        let here = roster.by_edge().get(&node).map(|terminals| &terminals.bound);
        let ended = with_pushes - here.unwrap_or(&TerminalSet::new()) - &cx.tables.share_numbers();
        // Find the shares' pushes that no restored member holds. The edge has reported them because of an uncommitted
        // receipt, or for a member whose connection was not restored.
        let mut unheld = of_shares.clone();
        for (held, _) in &resume.shared {
            if roster.is_bound_at(held.member, node) {
                unheld.entry(held.push).and_modify(|shares| _ = shares.remove(held.share));
            } else {
                unheld.entry(held.push).or_default().insert(held.share);
            }
        }
        let mut unreported = Unreported { cx, roster, handed, shares };
        unreported.of_ended(&ended);
        unreported.record_possibly_written(unheld.into_iter().collect());
        shares.members_not_reported(cx, roster, node, &gone);
        shares.members_reachable(roster, node);
        let conflicts = shares.restore(cx, roster, handed, node, &of_shares, &resume.shared);
        missed.withdraw(&mut cx.out, &roster.edges, link);
        self.binder().close_replaced(node);
        let Self { cx, roster, .. } = self;
        cx.out.control(link, LeaderControl::Resumed);
        if !behind.is_empty() {
            cx.out.deliver(link, Deliver::Behind(behind));
        }
        conflicts.into_iter().for_each(|frame| cx.out.deliver(link, frame));
        tracing::info!(edge = %node, terminals = roster.len_at(node), "edge resumed");
        self.binder().edge_resumed(node);
        self.edges_changed();
    }
}

/// Removes up to `limit` items from the first frame.
fn take_some<T>(frames: &mut VecDeque<Vec<T>>, limit: usize) -> Option<Vec<T>> {
    let first = frames.front_mut()?;
    if first.len() > limit { Some(first.drain(..limit).collect()) } else { frames.pop_front() }
}

/// Returns the identity under which to bind a reported terminal, or the reason to disconnect it.
fn admit(
    tables: &Tables,
    roster: &Roster,
    report: &BindingReport,
    taken_over: &TerminalSet,
) -> Result<Who, UnbindReason> {
    match tables.standing(report.app, &report.terminal, report.credential_issued_at) {
        Standing::Admitted => {}
        Standing::Revoked if tables.was_deleted(report.app, &report.terminal, report.no) => {
            return Err(UnbindReason::Deleted);
        }
        Standing::Revoked => return Err(UnbindReason::Revoked),
        Standing::NoApp => return Err(UnbindReason::Deleted),
    }
    let Some(no) = report.no else {
        // The edge reported no number, but the terminal may have one that the edge is about to learn. Use that number
        // if another connection is bound under it, so that the higher epoch wins. Otherwise use a temporary number only
        // if it has a session, and a registered one only from level 9.
        let counts = |no: TerminalNo| match no.is_registered() {
            true => tables.has(Feature::LiveRegistration),
            false => tables.session(no).is_some(),
        };
        let no =
            tables.terminal_no(report.app, &report.terminal).filter(|no| roster.is_bound(*no) || counts(*no));
        return Ok(no.map_or_else(|| Who::Unnumbered(report.app, report.terminal.clone()), Who::Numbered));
    };
    // A terminal that is also bound without a number does not count as taken over here. The higher epoch wins instead.
    let is_named = || roster.binding_of(report.app, &report.terminal, None).is_some();
    match tables.apps_and_ids(&[no]).pop().flatten() {
        _ if taken_over.contains(no) && !is_named() => Err(UnbindReason::TakenOver),
        Some((app, terminal)) if app == report.app && terminal == report.terminal => {
            // A registration replaces a client's temporary number and ends its session, so it must reconnect.
            let is_former =
                tables.has(Feature::LiveRegistration) && tables.terminal_no(app, &terminal) != Some(no);
            if is_former { Err(UnbindReason::Kicked) } else { Ok(Who::Numbered(no)) }
        }
        None if no.is_registered() => Err(UnbindReason::Deleted),
        // The temporary number has been freed, or belongs to another client, so this client must reconnect.
        _ => Err(UnbindReason::TakenOver),
    }
}
