//! Resume: what an edge tells of its terminals when it links, and what follows from it.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, NodeId, PushId, TerminalId, TerminalNo, TerminalSet,
    limits::OWED_PER_PULL_MAX,
    link::{BindingReport, Deliver, LeaderControl, SharedInFlight, UnbindReason},
};
use fabric_core::link::{Binding, Who};
use raft_store::tables::{OwedRow, Standing};

use super::{Action, Edge, Leader, LinkId, Now, Phase};

/// What an edge has told so far.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Resume {
    pub(super) bindings: Vec<BindingReport>,
    pub(super) in_flight: BTreeMap<PushId, TerminalSet>,
    pub(super) shared: Vec<SharedInFlight>,
}

/// Terminals taken in between two looks at heartbeats: some milliseconds.
const RESTORED_TOGETHER_MAX: usize = 512;

/// Pushes that an edge is sent again for all who lack them. Each is read with its message, and heartbeats wait meanwhile;
/// who lacks others pulls.
const SENT_AGAIN_MAX: usize = 1_024;

/// An edge whose terminals are being taken in.
#[derive(Debug)]
pub(super) struct Restoring {
    node: NodeId,
    link: LinkId,
    since_ms: u64,
    bindings: std::vec::IntoIter<BindingReport>,
    in_flight: BTreeMap<PushId, TerminalSet>,
    shared: Vec<SharedInFlight>,
    /// Whom it had before.
    before: TerminalSet,
    /// What its terminals are owed and do not have.
    missing: BTreeMap<PushId, TerminalSet>,
    /// Terminals that were live, and have to pull.
    behind: TerminalSet,
}

impl Leader {
    pub(super) fn resuming(&mut self, node: NodeId, add: impl FnOnce(&mut Resume)) {
        if let Some(Edge { phase: Phase::Resuming(resume), .. }) = self.edges.get_mut(&node) {
            add(resume);
        }
    }

    /// Resume is complete: rebuild presence, and send what the edge's terminals are owed and do not have. For that,
    /// [`Leader::restore`] is to be called until it is done.
    pub(super) fn resume(&mut self, now: Now, node: NodeId, link: LinkId) {
        let Some(edge) = self.edges.get_mut(&node) else { return };
        let Phase::Resuming(resume) = std::mem::replace(&mut edge.phase, Phase::Live) else {
            return self.actions.push(Action::Close(link));
        };
        edge.told = true;
        let Resume { mut bindings, in_flight, shared } = resume;
        bindings.sort_unstable_by_key(|report| report.no);
        // Whom it does not report any more is gone; their Unbind comes again with its other requests.
        let before = self.forget_bindings_of(node);
        for (push, set) in &in_flight {
            self.handed.add(*push, set);
        }
        self.restoring = Some(Restoring {
            node,
            link,
            since_ms: now.mono_ms,
            bindings: bindings.into_iter(),
            in_flight,
            shared,
            before,
            missing: BTreeMap::new(),
            behind: TerminalSet::new(),
        });
    }

    /// Takes in some more terminals of the edge that resumes; says whether there is one. Until it is done, only heartbeats
    /// may be handled: for everything else an edge resumes at once.
    pub(crate) fn restore(&mut self, now: Now) -> bool {
        let Some(mut edge) = self.restoring.take() else { return false };
        let reports: Vec<_> = edge.bindings.by_ref().take(RESTORED_TOGETHER_MAX).collect();
        // In the order of the tables: one pass finds all of them.
        let nos: Vec<_> = reports.iter().filter_map(|report| report.no).collect();
        let (mut holders, owed) = (self.tables.holders(&nos).into_iter(), self.tables.who_is_owed(&nos));
        for report in reports {
            let holder = report.no.and_then(|_| holders.next()?);
            self.restore_binding(now, &mut edge, report, holder, &owed);
        }
        if edge.bindings.len() > 0 {
            self.restoring = Some(edge);
        } else {
            self.restored(now, edge);
            self.serve_groups(now);
        }
        true
    }

    fn restored(&mut self, now: Now, edge: Restoring) {
        let Restoring { node, link, since_ms, in_flight, shared, before, missing, behind, .. } = edge;
        self.members_gone(&before);
        let conflicts = self.restore_shared(node, &in_flight, &shared);
        self.actions.push(Action::Control(link, LeaderControl::Resumed));
        for (push, targets) in missing {
            self.send_again(node, push, targets);
        }
        if !behind.is_empty() {
            self.actions.push(Action::Deliver(link, Deliver::Behind(behind)));
        }
        for held in conflicts {
            self.actions.push(Action::Deliver(link, Deliver::WithdrawShared(held)));
        }
        self.edges_changed();
        // Meanwhile no other edge could link, nor link again.
        for edge in self.edges.values_mut() {
            match edge.link {
                Some(_) => edge.heard_ms = now.mono_ms,
                None => edge.lost_at_ms += now.mono_ms - since_ms,
            }
        }
        tracing::info!(edge = %node, terminals = self.edges.get(&node).map_or(0, |e| e.bound.len()), "edge resumed");
    }

    /// `holder`: of the number it is reported with. `owed`: who, of the numbers reported, may be owed something.
    fn restore_binding(
        &mut self,
        now: Now,
        edge: &mut Restoring,
        report: BindingReport,
        holder: Option<(AppId, TerminalId)>,
        owed: &TerminalSet,
    ) {
        let (node, link) = (edge.node, edge.link);
        match self.tables.standing(report.app, &report.terminal, report.credential_issued_at) {
            Standing::Admitted => {}
            Standing::Revoked => return self.unbind(link, report, UnbindReason::Revoked),
            Standing::NoApp => return self.unbind(link, report, UnbindReason::Deleted),
        }
        if let Some(no) = report.no {
            match holder {
                Some((app, terminal)) if app == report.app && terminal == report.terminal => {}
                None if no.is_registered() => return self.unbind(link, report, UnbindReason::Deleted),
                // A number it was lent, and that is somebody else's by now: it gets the right one when it connects again.
                _ => return self.unbind(link, report, UnbindReason::TakenOver),
            }
        }
        let who = report.no.map_or_else(|| self.who(report.app, &report.terminal), Who::Numbered);
        let binding = Binding { app: report.app, edge: node, epoch: report.epoch, live: report.live };
        // From before it had this number, or from after it had lost it.
        let named = Who::Named(report.app, report.terminal.clone());
        let unnumbered = self.presence.get(&named).copied().filter(|_| who != named);
        if unnumbered.is_some_and(|other| other.epoch > report.epoch) {
            return self.unbind(link, report, UnbindReason::TakenOver);
        }
        let older = match self.presence.bind(who.clone(), binding) {
            // A newer binding won while this edge was away.
            Err(_) => return self.unbind(link, report, UnbindReason::TakenOver),
            Ok(older) => older.or_else(|| self.presence.unbind(&named, unnumbered?.epoch)),
        };
        if let Some(older) = older.filter(|older| older.edge != node) {
            // That edge resumed first.
            if let Some(link) = self.edges.get(&older.edge).and_then(|edge| edge.link) {
                let older = BindingReport { epoch: older.epoch, ..report.clone() };
                self.unbind(link, older, UnbindReason::TakenOver);
            }
            if let Who::Numbered(no) = who {
                self.set_bound(older.edge, no, false);
                self.shared.gone(no);
            }
        }
        let Who::Numbered(no) = who else { return };
        self.set_bound(node, no, true);
        self.leaving.remove(&no);
        self.refresh_member(no);
        let lacks_nothing = report.no == Some(no) && !owed.contains(no);
        // Otherwise it pulls.
        let is_live = report.live && (lacks_nothing || self.send_what_it_lacks(now, edge, no));
        self.set_live(no, report.epoch, is_live);
    }

    /// Notes what a terminal that was live is owed and does not have. `false`: that is too much to sort out here, or not
    /// certain yet, and the terminal has to pull.
    fn send_what_it_lacks(&self, now: Now, edge: &mut Restoring, no: TerminalNo) -> bool {
        let rows = self.tables.owed(no, PushId(0), self.dispatched, now.wall_ms, OWED_PER_PULL_MAX);
        let has = |row: &&OwedRow| edge.in_flight.get(&row.push).is_some_and(|set| set.contains(no));
        let lacks: Vec<_> = rows.iter().filter(|row| !has(row)).map(|row| row.push).collect();
        let more = lacks.iter().filter(|push| !edge.missing.contains_key(push)).count();
        let is_decided = !rows.iter().any(|row| self.is_taken_back(row.of, no));
        if rows.len() >= OWED_PER_PULL_MAX || !is_decided || edge.missing.len() + more > SENT_AGAIN_MAX {
            edge.behind.insert(no);
            return false;
        }
        for push in lacks {
            edge.missing.entry(push).or_default().insert(no);
        }
        true
    }

    /// What the edge's members hold for their groups. Answers what another member has been given meanwhile.
    fn restore_shared(
        &mut self,
        node: NodeId,
        in_flight: &BTreeMap<PushId, TerminalSet>,
        reported: &[SharedInFlight],
    ) -> Vec<SharedInFlight> {
        let members: Vec<_> = self.shared.members().filter(|no| self.is_bound_at(*no, node)).collect();
        let mut told: BTreeSet<(PushId, TerminalNo)> =
            reported.iter().map(|held| (held.push, held.group)).collect();
        // A receipt that is not committed names the group alone.
        for (push, set) in in_flight {
            let groups = TerminalSet(&set.0 & &self.shared.numbers().0);
            told.extend(groups.iter().map(|group| (*push, group)));
        }
        for member in &members {
            self.shared.has_only(*member, |push, group| told.contains(&(push, group)));
        }
        let mut conflicts = Vec::new();
        for held in reported {
            if self.is_bound_at(held.member, node) && !self.claim(held.group, held.push, held.member, false) {
                conflicts.push(*held);
            }
        }
        for (push, group) in told {
            // Whoever is to answer: until then nobody else gets it.
            let member = members.iter().find(|no| self.shared.groups_of(**no).contains(&group));
            if let Some(member) = member.filter(|_| self.shared.holder(group, push).is_none()) {
                self.claim(group, push, *member, false);
            }
        }
        conflicts
    }

    fn unbind(&mut self, link: LinkId, report: BindingReport, reason: UnbindReason) {
        let BindingReport { app, terminal, epoch, .. } = report;
        self.actions.push(Action::Control(link, LeaderControl::Unbind { terminal, app, epoch, reason }));
    }
}
