//! Holds pushes back from connected terminals during their quiet hours, and has them pull those pushes afterwards.
//!
//! ```text
//!  open ──a push is held──► held ──not quiet at a review: Rewind──► rewinding ──pull from the start──► open
//! ```
//!
//! A held push just stays pending. The terminal still gets urgent pushes and other terminals' messages, so
//! its session's pull position moves past the held ids. To find them, the session must rewind (pull again
//! from the start). Until then newer pushes are held too, which keeps the order. A review periodically checks
//! whose quiet hours have ended.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, Feature, NodeId, PushId, TerminalNo, TerminalSet,
    link::{After, Deliver, Outbound, OutboundStage, UnbindReason},
};
use roaring::RoaringBitmap;
use tables::OwedRow;

use super::{
    context::Context,
    quiet_profiles::{AppHours, QuietProfiles},
    roster::Roster,
    shares::Shares,
};
use crate::quiet;

/// The most terminals that one tick rewinds after their quiet hours. A million take about 50 s.
pub(super) const RELEASED_PER_TICK: usize = 4_096;
/// The most pages of held terminals that one tick reviews. A page has up to `RELEASED_PER_TICK` terminals.
const PAGES_PER_TICK: usize = 8;

/// The terminals whose pushes are held, or that are rewinding. Both sets are bounded by the registered terminals.
#[derive(Debug, Default)]
pub(super) struct QuietGate {
    held: RoaringBitmap,
    rewinding: RoaringBitmap,
    /// The terminal number at which the current review of `held` continues, if one is in progress.
    review_from: Option<u32>,
    next_review_ms: u64,
    profiles: QuietProfiles,
}

impl QuietGate {
    pub(super) fn held_terminals(&self) -> u64 {
        self.held.len()
    }

    /// Forgets that a terminal has held pushes or is rewinding. Must be called when the terminal is bound or restored.
    pub(super) fn forget(&mut self, no: TerminalNo) {
        self.held.remove(no.0);
        self.rewinding.remove(no.0);
    }

    /// Returns an app's default quiet hours for [`Self::is_closed_under`], valid during one event. Returns `None` if
    /// the app and its terminals have never had quiet hours.
    pub(super) fn hours_of(&mut self, cx: &Context, app: AppId) -> Option<AppHours> {
        self.profiles.begin(&cx.tables, app, cx.now.log_ms)
    }

    /// Returns whether a terminal is in quiet hours or still has held pushes. Unlike [`Self::is_closed`], this usually
    /// does not read the tables.
    pub(super) fn is_closed_under(&mut self, cx: &Context, hours: AppHours, no: TerminalNo) -> bool {
        self.held.contains(no.0) || self.profiles.is_quiet(&cx.tables, hours, no)
    }

    pub(super) fn hold(&mut self, no: TerminalNo) {
        self.held.insert(no.0);
    }

    fn is_closed(&self, cx: &Context, app: AppId, no: TerminalNo) -> bool {
        self.held.contains(no.0) || quiet::is_quiet(&cx.tables, app, no, cx.now.log_ms)
    }

    /// Filters the targets of a push that obeys quiet hours: removes the terminals for which the push is held.
    pub(super) fn filter_targets(
        &mut self,
        cx: &Context,
        app: AppId,
        by_edge: &mut BTreeMap<NodeId, TerminalSet>,
    ) {
        let all = by_edge.values().fold(TerminalSet::new(), |all, part| all | part).into_bitmap();
        let open = TerminalSet::from(&all - &self.held);
        self.held |= quiet::among(&cx.tables, app, &open, cx.now.log_ms).into_bitmap();
        let held = TerminalSet::from(all & &self.held);
        by_edge.values_mut().for_each(|part| *part -= &held);
    }

    /// Removes the pushes that must wait from a terminal's page.
    pub(super) fn filter_page(&mut self, cx: &Context, app: AppId, no: TerminalNo, rows: &mut Vec<OwedRow>) {
        let len = rows.len();
        if len > 0 && self.is_closed(cx, app, no) {
            rows.retain(|row| !cx.tables.obeys_quiet_hours(row.of));
        }
        if rows.len() < len {
            self.held.insert(no.0);
        }
    }

    /// Returns whether a pull may be served. A rewinding terminal must pull from the start: any other pull was sent
    /// before its edge got `Rewind`, and its page would move the session past the held pushes again.
    pub(super) fn admits(&mut self, no: TerminalNo, after: After) -> bool {
        if after.ordinary == PushId(0) {
            self.rewinding.remove(no.0);
        }
        !self.rewinding.contains(no.0)
    }

    /// Checks one tick's batch of the held terminals, and returns those whose quiet hours have ended. The caller must
    /// pass them to [`Self::rewind`].
    pub(super) fn review(&mut self, cx: &Context, roster: &Roster) -> TerminalSet {
        let now_ms = cx.now.log_ms;
        if self.review_from.is_none() && !self.held.is_empty() && now_ms >= self.next_review_ms {
            self.review_from = Some(0);
            self.next_review_ms = quiet::next_review_ms(&cx.tables, now_ms, self.held.len());
        }
        let mut released = TerminalSet::new();
        for _ in 0..PAGES_PER_TICK {
            let room = RELEASED_PER_TICK - released.len() as usize;
            let Some(from) = self.review_from.filter(|_| room > 0) else { break };
            let mut rest = self.held.range(from..);
            let page: Vec<_> = rest.by_ref().take(room).map(TerminalNo).collect();
            self.review_from = rest.next();
            let mut by_app = BTreeMap::<AppId, TerminalSet>::new();
            for no in page {
                match roster.presence().numbered(no) {
                    Some(binding) => by_app.entry(binding.app).or_default().insert(no),
                    None => self.held.remove(no.0),
                };
            }
            for (app, terminals) in by_app {
                let still_quiet = quiet::among(&cx.tables, app, &terminals, now_ms);
                released |= &(terminals - &still_quiet);
            }
        }
        released
    }

    /// Tells the edges that these terminals must pull their ordinary pushes again from the start. If an edge misses the
    /// frame, the leader repeats it when that edge resumes.
    pub(super) fn rewind(
        &mut self,
        cx: &mut Context,
        roster: &mut Roster,
        shares: &mut Shares,
        terminals: &TerminalSet,
    ) {
        let mut by_link = BTreeMap::<_, TerminalSet>::new();
        for no in terminals.iter() {
            let Some(binding) = roster.presence().numbered(no).copied() else { continue };
            self.held.remove(no.0);
            self.rewinding.insert(no.0);
            roster.set_live(no, binding.epoch, false);
            shares.set_live(no, false);
            let Some(edge) = roster.edges.get(binding.edge) else { continue };
            // An edge that is being restored reads `Rewind` once it is live.
            let Some(link) = edge.link.filter(|_| edge.is_live() || edge.is_restoring()) else { continue };
            if edge.supports(Feature::QuietHours) {
                by_link.entry(link).or_default().insert(no);
            } else if let Some(terminal) = cx.tables.terminal_by_no(no) {
                // An older edge cannot rewind, but a new connection pulls from the start.
                roster.ask_to_unbind(&mut cx.out, binding.app, &terminal.id, binding, UnbindReason::Kicked);
            }
        }
        for (link, part) in by_link {
            cx.out.deliver(link, Deliver::Rewind(part));
        }
    }
}

/// Filters the deliveries that a resumed session resends: those that quiet hours hold are removed, and pulled later.
///
/// A begun QoS 2 exchange is kept, because the terminal may hold its packet id; so are the pushes before it (I12). A
/// push's QoS 1 copy is also kept if its QoS 2 copy has the stage `Received`. A recall may have set that stage, and the
/// edge abandons a recalled push only if the leader sends both copies.
pub(super) fn filter_resumed(cx: &Context, app: AppId, no: TerminalNo, outbound: &mut Vec<Outbound>) {
    if outbound.is_empty() || !quiet::is_quiet(&cx.tables, app, no, cx.now.log_ms) {
        return;
    }
    let obeys =
        |it: &Outbound| it.target == no && !it.push.is_retained() && cx.tables.obeys_quiet_hours(it.push);
    let last_begun = outbound.iter().filter(|it| it.stage.is_begun() && obeys(it)).map(|it| it.push).max();
    let has_ended = |it: &&Outbound| it.target == no && it.stage == OutboundStage::Received;
    let ended: BTreeSet<PushId> = outbound.iter().filter(has_ended).map(|it| it.push).collect();
    outbound.retain(|it| {
        Some(it.push) < last_begun
            || it.stage != OutboundStage::Sent
            || ended.contains(&it.push)
            || !obeys(it)
    });
}
