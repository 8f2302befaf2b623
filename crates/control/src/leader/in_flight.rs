//! Determines which terminals have a push in flight, and withdraws a cancelled or expired push from them.
//!
//! A recall or expiry settles the push immediately for all terminals that do not have it in flight. For the others, the
//! leader sends Withdraw to their edges, which report whether they had already written the push to the socket. If the
//! terminal has left its edge by then, the push counts as sent if it may have been written.

use cluster_proto::{
    AppId, Outcome, PushId, TerminalId, TerminalNo, TerminalSet,
    limits::SMALL_AUDIENCE_MAX,
    link::{Deliver, Receipt},
};
use fabric_core::link::{InFlightDeliveries, Who};
use tables::Tables;

use super::{context::Context, drops, output::Waiting, roster::Roster, shares::Shares, withheld::Withheld};
use crate::{InFlightStatus, quiet};

/// A view of the pushes in flight to terminals and shares.
pub(super) struct InFlightPushes<'a> {
    pub(super) roster: &'a Roster,
    pub(super) handed: &'a mut InFlightDeliveries,
    pub(super) shares: &'a mut Shares,
}

impl<'a> InFlightPushes<'a> {
    pub(super) fn new(
        roster: &'a Roster,
        handed: &'a mut InFlightDeliveries,
        shares: &'a mut Shares,
    ) -> Self {
        Self { roster, handed, shares }
    }

    /// Returns whether it is known which terminals may have each push: every edge is live, and all loss commands are
    /// applied.
    pub(super) fn is_known(&self) -> bool {
        self.roster.edges.all_live() && self.roster.edges.losses.are_applied()
    }

    /// Returns the numbered terminals that are bound to any edge, or `None` until every edge has reported its own.
    pub(super) fn online(&self) -> Option<TerminalSet> {
        let is_known = self.roster.edges.all_have_reported();
        let edges = self.roster.by_edge().values();
        let bound = || edges.fold(TerminalSet::new(), |all, edge| all | &edge.bound);
        // Exclude shares. A client that was just registered may still be bound under its former temporary
        // number, which a share may have taken since.
        is_known.then(|| bound() - self.shares.numbers())
    }

    pub(super) fn status_of(
        &self,
        tables: &Tables,
        app: AppId,
        terminal: &TerminalId,
        push: PushId,
    ) -> InFlightStatus {
        let bound = self.roster.bound_as(tables, app, terminal);
        let holds = match &bound {
            Some((Who::Numbered(no), _)) => self.handed.holds(push, *no),
            _ => false,
        };
        InFlightStatus { edge: bound.map(|(_, binding)| binding.edge), holds, known: self.is_known() }
    }

    /// Returns the terminals and shares that may have `push` in flight.
    pub(super) fn holders(&self, tables: &Tables, push: PushId) -> TerminalSet {
        let mut all = TerminalSet::new();
        for id in tables.dispatched_as(push) {
            let is_held = |share: &TerminalNo| {
                self.shares.holder(*share, id).is_some_and(|member| self.roster.is_bound(member))
                    || self.shares.awaits_receipt(*share, id)
            };
            let handed = self.handed.of(id);
            all |= &self.roster.bound_among(&handed);
            all |= &(&handed & self.shares.numbers()).iter().filter(is_held).collect();
        }
        all
    }

    /// Withdraws an expired or recalled push from every terminal for which it is still pending.
    pub(super) fn withdraw(&mut self, cx: &mut Context, push: PushId) {
        for (id, pending) in cx.tables.pending_by_every_id(push) {
            if pending.is_empty() {
                self.handed.forget(id);
            } else if self.is_known() {
                // If the pushes in flight are not known yet, a periodic task does this later.
                self.ask_about(cx, id, &pending);
            }
        }
    }

    /// Withdraws `push` from the edges that may hold it for the targets in `pending`, and settles the other targets as
    /// sent or not written.
    pub(super) fn ask_about(&self, cx: &mut Context, push: PushId, pending: &TerminalSet) {
        let by_edge = self.roster.split(pending);
        let unbound = by_edge.values().fold(pending.clone(), |rest, part| rest - part);
        let shares = &unbound & self.shares.numbers();
        let mut unwritten = unbound - &shares;
        let mut sent = written_without_record(cx, self.handed, push, &unwritten);
        unwritten -= &sent;
        for share in shares.iter() {
            if self.shares.withdraw(cx, self.roster, push, share) {
                // The edge of the member that holds the push will send a receipt.
            } else if self.shares.is_unwritten(share, push) || cx.tables.records_writes_of(push) {
                unwritten.insert(share);
            } else {
                sent.insert(share);
            }
        }
        for (node, targets) in by_edge {
            if let Some(link) = self.roster.edges.link(node) {
                cx.out.deliver(link, Deliver::Withdraw { push, targets });
            }
        }
        let settled = [(Outcome::Sent, sent), (Outcome::NotWritten, unwritten)];
        let items: Vec<_> = settled
            .into_iter()
            .filter(|(_, terminals)| !terminals.is_empty())
            .map(|(outcome, terminals)| Receipt { push, outcome, terminals })
            .collect();
        cx.out.settle(items, Waiting::Nothing);
    }

    /// Drops a QoS 0 push for the terminals that are offline, or whose quiet hours keep it from being sent.
    pub(super) fn settle_offline(
        &self,
        cx: &mut Context,
        withheld: &mut Withheld,
        push: PushId,
        pending: &TerminalSet,
    ) {
        let mut offline = pending.clone() - &self.roster.bound_among(pending);
        offline -= &self.online_shares(&cx.tables, &offline);
        if cx.tables.has_quiet_hours()
            && cx.tables.obeys_quiet_hours(push)
            && let Some((app, _)) = cx.tables.app_and_own_id(push)
        {
            let unsent = pending.clone() - &offline - &self.handed.of(push);
            offline |= &quiet::among(&cx.tables, app, &unsent, cx.now.log_ms);
        }
        if !offline.is_empty() {
            drops::propose(cx, withheld, vec![Receipt { push, outcome: drops::OFFLINE, terminals: offline }]);
        }
    }

    /// Returns the shares among `nos` that have a connected member.
    fn online_shares(&self, tables: &Tables, nos: &TerminalSet) -> TerminalSet {
        // A new share may be in the tables before `self.shares` knows it.
        let is_online = |no: &TerminalNo| {
            self.shares.is_online(*no)
                || (!no.is_registered()
                    && tables.is_share(*no)
                    && tables.share_members(*no).iter().any(|(member, _)| self.roster.is_bound(*member)))
        };
        if nos.len() <= SMALL_AUDIENCE_MAX as u64 {
            return nos.iter().filter(is_online).collect();
        }
        (nos & &(tables.share_numbers() | self.shares.numbers())).iter().filter(is_online).collect()
    }
}

/// Returns those of `terminals` to whose earlier connections `push` may have been written without a record in the
/// tables. The result is empty unless the push is from before level 9.
pub(super) fn written_without_record(
    cx: &Context,
    handed: &InFlightDeliveries,
    push: PushId,
    terminals: &TerminalSet,
) -> TerminalSet {
    if cx.tables.records_writes_of(push) {
        TerminalSet::new()
    } else if push <= cx.term.inherited {
        terminals.clone()
    } else {
        &handed.of(push) & terminals
    }
}
