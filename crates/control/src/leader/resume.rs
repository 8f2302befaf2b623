//! Rebuilds the leader's state when an edge resumes on a new link: restores the terminals that the edge reports, sends
//! them the pending pushes that they do not have, and repeats the withdrawals of logouts.
//!
//! This handles about 60,000 terminals per second. Other edges wait their turn while their heartbeats get responses, and
//! that time does not count towards declaring an edge dead. For 5 s after an edge has resumed, its `Push` and `Relay` are
//! refused as `Stale` if their terminal is bound to another edge.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Level, NodeId, PushId, TerminalId, TerminalNo, TerminalSet,
    limits::OWED_PER_PULL_MAX,
    link::{BindingReport, Deliver, HeldForShare, LeaderControl, UnbindReason},
};
use fabric_core::link::{Binding, Handed, Who};
use tables::{OwedRow, Standing, Tables};

use super::{
    context::Context,
    dispatch,
    edges::Resume,
    event::{LinkId, Now},
    missed_logouts::MissedLogouts,
    quiet_gate::QuietGate,
    roster::Roster,
    shares::Shares,
    withheld::Offer,
};
use crate::quiet::is_quiet;

/// The terminals that are restored between two checks for heartbeats: some milliseconds.
const RESTORED_TOGETHER_MAX: usize = 512;

/// Pushes that an edge is sent again for all who lack them. Each is read with its message, and heartbeats wait meanwhile;
/// who lacks others pulls.
const SENT_AGAIN_MAX: usize = 1_024;

/// An edge whose terminals are being taken in.
#[derive(Debug)]
pub(super) struct Restoring {
    pub(super) node: NodeId,
    link: LinkId,
    since_ms: u64,
    bindings: std::vec::IntoIter<BindingReport>,
    in_flight: BTreeMap<PushId, TerminalSet>,
    shared: Vec<HeldForShare>,
    /// The terminals that `in_flight` names.
    with_pushes: TerminalSet,
    /// Whom it had before.
    before: TerminalSet,
    /// What its terminals are owed and do not have.
    missing: BTreeMap<PushId, TerminalSet>,
    /// Terminals that were live, and have to pull.
    behind: TerminalSet,
    /// Terminals that have to pull from the start, because quiet hours may have held what they lack.
    to_rewind: TerminalSet,
    missed: MissedLogouts,
}

impl Restoring {
    pub(super) fn new(
        now: Now,
        roster: &mut Roster,
        handed: &mut Handed,
        node: NodeId,
        link: LinkId,
        resume: Resume,
    ) -> Self {
        let Resume { mut bindings, in_flight, shared } = resume;
        bindings.sort_unstable_by_key(|report| report.no);
        // Whom it does not report any more is gone; their Unbind comes again with its other requests.
        let before = roster.unbind_all_at(node);
        let mut with_pushes = TerminalSet::new();
        for (push, set) in &in_flight {
            handed.add(*push, set);
            with_pushes |= set;
        }
        Self {
            node,
            link,
            since_ms: now.mono_ms,
            bindings: bindings.into_iter(),
            missed: MissedLogouts::new(&in_flight),
            in_flight,
            shared,
            with_pushes,
            before,
            missing: BTreeMap::new(),
            behind: TerminalSet::new(),
            to_rewind: TerminalSet::new(),
        }
    }

    /// Takes in some more terminals; returns whether that was all.
    pub(super) fn step(
        &mut self,
        cx: &mut Context,
        roster: &mut Roster,
        handed: &mut Handed,
        shares: &mut Shares,
        quiet: &mut QuietGate,
        offer: Offer<'_>,
    ) -> bool {
        let reports: Vec<_> = self.bindings.by_ref().take(RESTORED_TOGETHER_MAX).collect();
        // In the order of the tables: one pass finds all of them.
        let nos: Vec<_> = reports.iter().filter_map(|report| report.no).collect();
        let mut holders = cx.tables.holders(&nos).into_iter();
        let owed = cx.tables.who_is_owed(&nos);
        let incarnation = roster.edges.get(self.node).map(|edge| edge.incarnation).unwrap_or_default();
        // Another connection has opened their session. If an edge has reported that connection, the epochs decide.
        let elsewhere = cx.tables.connected_elsewhere(&nos, self.node, incarnation);
        let taken_over: TerminalSet = elsewhere.iter().filter(|no| !roster.is_bound(*no)).collect();
        let has_quiet_hours = cx.tables.has_quiet_hours();
        let can_rewind = roster.edges.get(self.node).is_some_and(|edge| edge.speaks(Level::V0_3));
        for report in reports {
            let holder = report.no.and_then(|_| holders.next()?);
            let bound = admit(&cx.tables, roster, &report, holder, &taken_over)
                .and_then(|who| self.bind(cx, roster, shares, &report, who));
            match bound {
                Ok(Who::Numbered(no)) => {
                    // An uncommitted receipt may be of the terminal's previous connection.
                    if self.with_pushes.contains(no) {
                        roster.note_overlap(cx.now, self.node, no);
                    }
                    shares.member_restored(cx, roster, handed, no);
                    let lacks_nothing = report.no == Some(no) && !owed.contains(no);
                    quiet.forget(no);
                    let must_rewind = has_quiet_hours
                        && !lacks_nothing
                        && no.is_registered()
                        && cx.tables.app_has_quiet_hours(report.app)
                        && (can_rewind || is_quiet(&cx.tables, report.app, no, cx.now.wall_ms))
                        && self.may_lack_held_push(cx, offer, no);
                    if must_rewind {
                        self.to_rewind.insert(no);
                    }
                    // Otherwise it pulls.
                    let is_live = report.live
                        && !must_rewind
                        && (lacks_nothing || self.note_what_it_lacks(cx, offer, no));
                    roster.set_live(no, report.epoch, is_live);
                    shares.set_live(no, is_live);
                }
                Ok(Who::Named(..)) => {}
                Err(reason) => {
                    let BindingReport { app, terminal, epoch, .. } = report;
                    cx.out.control(self.link, LeaderControl::Unbind { terminal, app, epoch, reason });
                }
            }
        }
        self.bindings.len() == 0 && self.missed.step(&cx.tables, roster, self.node, &self.in_flight)
    }

    /// An error: a newer binding won while this edge was away.
    fn bind(
        &self,
        cx: &mut Context,
        roster: &mut Roster,
        shares: &mut Shares,
        report: &BindingReport,
        who: Who,
    ) -> Result<Who, UnbindReason> {
        let BindingReport { app, ref terminal, epoch, live, .. } = *report;
        let binding = Binding { app, edge: self.node, epoch, live };
        if let Some(older) = roster.restore(&who, terminal, binding).map_err(|_| UnbindReason::TakenOver)? {
            // That edge resumed first.
            roster.ask_to_unbind(&mut cx.out, app, terminal, older, UnbindReason::TakenOver);
            if let Who::Numbered(no) = who {
                shares.member_gone(no);
            }
        }
        Ok(who)
    }

    fn may_lack_held_push(&self, cx: &Context, offer: Offer<'_>, no: TerminalNo) -> bool {
        let rows = cx.tables.owed(no, PushId(0), offer.upto, cx.now.wall_ms, OWED_PER_PULL_MAX);
        rows.len() >= OWED_PER_PULL_MAX
            || rows.iter().any(|row| !self.has(no, row) && cx.tables.obeys_quiet_hours(row.of))
    }

    fn has(&self, no: TerminalNo, row: &OwedRow) -> bool {
        self.in_flight.get(&row.head.id()).is_some_and(|set| set.contains(no))
    }

    /// Notes what a terminal that was live is owed and does not have. `false`: that is too much to sort out here, or not
    /// certain yet, and the terminal has to pull.
    fn note_what_it_lacks(&mut self, cx: &Context, offer: Offer<'_>, no: TerminalNo) -> bool {
        let rows = cx.tables.owed(no, PushId(0), offer.upto, cx.now.wall_ms, OWED_PER_PULL_MAX);
        let lacks: Vec<_> = rows.iter().filter(|row| !self.has(no, row)).map(|row| row.head.id()).collect();
        let more = lacks.iter().filter(|push| !self.missing.contains_key(push)).count();
        let is_decided = rows.iter().all(|row| offer.withheld.awaited_by(row, no).is_none());
        if rows.len() >= OWED_PER_PULL_MAX
            || !is_decided
            || cx.tables.is_cut_off(no)
            || self.missing.len() + more > SENT_AGAIN_MAX
        {
            self.behind.insert(no);
            return false;
        }
        for push in lacks {
            self.missing.entry(push).or_default().insert(no);
        }
        true
    }

    /// All terminals are taken in: the edge is told so, and gets what they lack.
    pub(super) fn finish(
        self,
        cx: &mut Context,
        roster: &mut Roster,
        handed: &mut Handed,
        shares: &mut Shares,
        quiet: &mut QuietGate,
    ) {
        let Self {
            node, link, since_ms, in_flight, shared, before, missing, behind, to_rewind, missed, ..
        } = self;
        shares.members_gone(roster, &before);
        let conflicts = shares.restore(cx, roster, handed, node, &in_flight, &shared);
        missed.withdraw(&mut cx.out, &roster.edges, link);
        cx.out.control(link, LeaderControl::Resumed);
        for (push, targets) in missing {
            dispatch::send_again(cx, &roster.edges, handed, node, push, targets);
        }
        if !behind.is_empty() {
            cx.out.deliver(link, Deliver::Behind(behind));
        }
        quiet.rewind(cx, roster, shares, &to_rewind);
        for frame in conflicts {
            cx.out.deliver(link, frame);
        }
        roster.edges.excuse(cx.now, since_ms);
        tracing::info!(edge = %node, terminals = roster.len_at(node), "edge resumed");
    }
}

/// Who a reported terminal is by the tables, or why it must go. `holder`: of the number it is reported with.
fn admit(
    tables: &Tables,
    roster: &Roster,
    report: &BindingReport,
    holder: Option<(AppId, TerminalId)>,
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
        // The edge is about to learn a temporary number, but not that of a client that was registered while connected.
        // Such a client is restored by name, unless another connection has the number and the epochs must decide.
        let no = tables
            .terminal_no(report.app, &report.terminal)
            .filter(|no| !no.is_registered() || roster.is_bound(*no));
        return Ok(no.map_or_else(|| Who::Named(report.app, report.terminal.clone()), Who::Numbered));
    };
    // If an edge has reported the other connection by name, the epochs decide.
    let is_named = || roster.binding_of(report.app, &report.terminal, None).is_some();
    match holder {
        _ if taken_over.contains(no) && !is_named() => Err(UnbindReason::TakenOver),
        Some((app, terminal)) if app == report.app && terminal == report.terminal => Ok(Who::Numbered(no)),
        None if no.is_registered() => Err(UnbindReason::Deleted),
        // Its temporary number now belongs to another client. It gets the right one when it reconnects.
        _ => Err(UnbindReason::TakenOver),
    }
}
