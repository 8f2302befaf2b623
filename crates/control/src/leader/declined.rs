//! Drops the pushes that a terminal has opted out of since their release.
//!
//! These are called declined pushes. They are found when the terminal pulls or fetches them, so an opt-out
//! does not have to read any pending pushes. A declined push in flight is withdrawn from the edge, and
//! dropped unless the edge has written it. An edge without a link writes nothing, and gets the withdrawal
//! when it resumes.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, DropReason, Feature, NodeId, Outcome, PushId, TerminalNo, TerminalSet,
    limits::OWED_PER_PULL_MAX,
    link::{After, Deliver, Outbound, OutboundStage, Receipt},
};
use fabric_core::link::InFlightDeliveries;
use tables::{OwedRow, Tables};

use super::{
    context::Context,
    drops,
    in_flight::{InFlightPushes, written_without_record},
    roster::Roster,
    unreported::receipts_by_command,
    withheld::Withheld,
};

/// The work budget of one step of a `Search`. Each push in flight costs 1, plus 1 for every `STEP_WORK` terminals that
/// have it in flight.
const STEP_WORK: u64 = 4_096;
/// The cost against `STEP_WORK` of looking a push up in the tables or withdrawing it. Each terminal concerned adds 1.
const PUSH_WORK: u64 = 16;

/// The pushes that are being withdrawn or dropped because terminals have opted out. Both maps are keyed by the id under
/// which a push was dispatched.
#[derive(Debug, Default)]
pub(super) struct Declined {
    /// The drops to propose. Bounded by the pending pushes, and emptied in the same turn unless [`Self::settle`] has to
    /// wait.
    to_drop: BTreeMap<PushId, TerminalSet>,
    /// The withdrawals that await an edge's receipt. Bounded by the pushes in flight.
    withdrawn: BTreeMap<PushId, TerminalSet>,
    search: Option<Search>,
    /// The terminals of the next search.
    to_search: TerminalSet,
}

/// A search for the pushes in flight that `terminals` have opted out of. Pushes that are handed to them during the
/// search have already been checked against the opt-outs.
#[derive(Debug)]
struct Search {
    terminals: TerminalSet,
    /// The pushes up to this one have been searched.
    after: PushId,
    last: PushId,
    /// The declined pushes found so far, with their terminals. The key (whether the push is ordinary, and its
    /// dispatched id) sorts them like an edge's queues. Bounded by the pushes in flight.
    found: BTreeMap<(bool, PushId), TerminalSet>,
}

impl Search {
    /// Searches until the end, or until `work` is used up.
    fn advance(&mut self, tables: &Tables, handed: &InFlightDeliveries, work: &mut u64) {
        let last = self.last;
        for (push, holders) in handed.iter_after(self.after).take_while(|(push, _)| *push <= last) {
            if *work == 0 {
                return;
            }
            self.after = push;
            *work = work.saturating_sub(1 + holders.len() / STEP_WORK);
            let held = holders & &self.terminals;
            if held.is_empty() {
                continue;
            }
            *work = work.saturating_sub(PUSH_WORK + held.len());
            let Some((app, whole)) = tables.app_and_own_id(push) else { continue };
            let declining = tables.declining(app, whole, &held);
            if !declining.is_empty() {
                self.found.insert((!tables.is_urgent(push), push), declining);
            }
        }
        self.after = last;
    }
}

/// Removes the pushes that a terminal has opted out of from the deliveries that its resumed session resends, so that
/// its first pull settles them. A begun QoS 2 exchange is kept, because the terminal may hold its packet id.
pub(super) fn filter_resumed(tables: &Tables, app: AppId, no: TerminalNo, outbound: &mut Vec<Outbound>) {
    if outbound.is_empty() || !tables.has(Feature::PromptOptOuts) || !tables.may_decline(app, no) {
        return;
    }
    let exchanges: BTreeSet<PushId> =
        outbound.iter().filter(|it| it.stage != OutboundStage::Sent).map(|it| it.push).collect();
    outbound.retain(|it| {
        let may_stop = it.target == no && !it.push.is_retained() && !exchanges.contains(&it.push);
        !may_stop
            || !tables.app_and_own_id(it.push).is_some_and(|(_, whole)| tables.is_declined(app, whole, no))
    });
}

/// Stops counting a reconnecting terminal's declined pushes as in flight, so that a push that was only queued
/// for an earlier connection is dropped rather than counted as sent. The tables record which pushes were
/// written. Checks only the first page of pending pushes, and does nothing until the pushes in flight are known.
///
/// Must be called before the terminal is bound, because `InFlightDeliveries` does not say which connection got a push.
pub(super) fn forget_handed(
    cx: &Context,
    flight: &mut InFlightPushes<'_>,
    (app, no): (AppId, TerminalNo),
    resumed: &[Outbound],
) {
    let tables = &cx.tables;
    if flight.handed.is_empty()
        || flight.roster.is_bound(no)
        || !flight.is_known()
        || !tables.may_decline(app, no)
    {
        return;
    }
    let upto = tables.applied().last_push;
    let rows = tables.owed_page(no, After::default(), upto, cx.now.log_ms, OWED_PER_PULL_MAX, 1);
    for row in rows.into_iter().flatten() {
        let push = row.head.id();
        if flight.handed.holds(push, no)
            && tables.records_writes_of(push)
            && resumed.iter().all(|it| it.push != push)
            && tables.is_declined(app, row.of, no)
        {
            flight.handed.settle(push, &TerminalSet::one(no));
        }
    }
}

impl Declined {
    /// Removes the pushes that a terminal has opted out of from its page, and queues them to be dropped.
    /// [`Self::settle`] must follow.
    pub(super) fn filter_page(
        &mut self,
        tables: &Tables,
        app: AppId,
        no: TerminalNo,
        rows: &mut Vec<OwedRow>,
    ) {
        // A push that waits to be dropped stays out even after an opt-in, because later pushes may have overtaken it.
        rows.retain(|row| !self.to_drop.get(&row.head.id()).is_some_and(|terminals| terminals.contains(no)));
        if rows.is_empty() || !tables.may_decline(app, no) {
            return;
        }
        rows.retain(|row| {
            let is_declined = tables.is_declined(app, row.of, no);
            if is_declined {
                self.add(row.head.id(), no);
            }
            !is_declined
        });
    }

    pub(super) fn add(&mut self, push: PushId, no: TerminalNo) {
        self.to_drop.entry(push).or_default().insert(no);
    }

    /// Queues a search, in which [`Self::step`] withdraws the pushes in flight that these terminals have opted out of.
    pub(super) fn search_for(&mut self, roster: &Roster, terminals: &TerminalSet) {
        self.to_search |= &roster.bound_among(terminals);
    }

    /// Like [`Self::search_for`], for all connected terminals.
    pub(super) fn search_for_all(&mut self, roster: &Roster) {
        for edge in roster.by_edge().values() {
            self.to_search |= &edge.bound;
        }
    }

    pub(super) fn is_searching(&self) -> bool {
        self.search.is_some() || !self.to_search.is_empty()
    }

    /// Does one step of a search, or of the withdrawals that follow it.
    pub(super) fn step(&mut self, cx: &mut Context, roster: &Roster, handed: &InFlightDeliveries) {
        let mut search = self.search.take().unwrap_or_else(|| Search {
            terminals: std::mem::take(&mut self.to_search),
            after: PushId::default(),
            last: cx.tables.applied().last_push,
            found: BTreeMap::new(),
        });
        let mut work = STEP_WORK;
        search.advance(&cx.tables, handed, &mut work);
        while work > 0 {
            // Withdraw from the back of each queue first. Withdrawing the front push would let the edge write the next.
            let Some(((_, push), terminals)) = search.found.pop_last() else { return };
            work = work.saturating_sub(PUSH_WORK + terminals.len());
            for (node, targets) in roster.split(&terminals) {
                if let Some(link) = roster.edges.link(node) {
                    *self.withdrawn.entry(push).or_default() |= &targets;
                    cx.out.deliver(link, Deliver::Withdraw { push, targets });
                }
            }
        }
        self.search = Some(search);
    }

    /// Returns the terminals of a resuming edge that have opted out of a push that it has reported in flight. The
    /// caller must withdraw the push from them.
    pub(super) fn check_reported(
        &mut self,
        tables: &Tables,
        (roster, edge): (&Roster, NodeId),
        push: PushId,
        reported: &TerminalSet,
    ) -> Option<TerminalSet> {
        if !tables.has(Feature::PromptOptOuts) {
            return None;
        }
        let (app, whole) = tables.app_and_own_id(push)?;
        let targets = roster.split(&tables.declining(app, whole, reported)).remove(&edge)?;
        *self.withdrawn.entry(push).or_default() |= &targets;
        Some(targets)
    }

    /// Queues drops for the withdrawn pushes that these committed receipts report as not written. [`Self::settle`] must
    /// follow.
    pub(super) fn receipts_committed(&mut self, receipts: &[Receipt]) {
        if self.withdrawn.is_empty() {
            return;
        }
        for receipt in receipts.iter().filter(|receipt| receipt.outcome == Outcome::NotWritten) {
            let unwritten = self.withdrawn.get(&receipt.push).map(|asked| asked & &receipt.terminals);
            if let Some(unwritten) = unwritten.filter(|it| !it.is_empty()) {
                *self.to_drop.entry(receipt.push).or_default() |= &unwritten;
            }
        }
    }

    /// Forgets the withdrawals of pushes that are no longer in flight.
    pub(super) fn tick(&mut self, handed: &InFlightDeliveries) {
        self.withdrawn.retain(|push, terminals| {
            *terminals = &*terminals & &handed.of(*push);
            !terminals.is_empty()
        });
    }

    /// Proposes the queued drops; a push that may have been written is settled as sent instead. Does nothing until
    /// every edge has resumed and all loss commands are applied, because only then is it known what may have been
    /// written.
    pub(super) fn settle(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        handed: &InFlightDeliveries,
        withheld: &mut Withheld,
    ) {
        if self.to_drop.is_empty() || !roster.edges.are_writes_known() {
            return;
        }
        let mut receipts = Vec::new();
        while let Some((push, terminals)) = self.to_drop.pop_first() {
            // A dropped push must never have been written, so any that may have been counts as sent.
            let held: TerminalSet = terminals.iter().filter(|no| handed.holds(push, *no)).collect();
            let sent = written_without_record(cx, handed, push, &terminals) | &held;
            let unsent = terminals - &sent;
            for (outcome, terminals) in
                [(Outcome::Sent, sent), (Outcome::Dropped(DropReason::OptedOut), unsent)]
            {
                if !terminals.is_empty() {
                    receipts.push(Receipt { push, outcome, terminals });
                }
            }
        }
        for receipts in receipts_by_command(receipts) {
            drops::propose(cx, withheld, receipts);
        }
    }
}
