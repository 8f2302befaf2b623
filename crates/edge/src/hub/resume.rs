//! Collects the reports of all shards for Resume, which tells a new leader this edge's state.

use std::collections::{BTreeMap, HashMap};

use cluster_proto::{
    PushId, TerminalSet,
    link::{BindingReport, FilterDelta, HeldForShare},
};
use fabric_core::link::EdgeLink;

use super::{bindings::Bindings, ends::Ends};
use crate::messages::{ConnId, FeedReport, ShardReport};

#[derive(Debug, Default)]
pub(super) struct Resume {
    /// The number of shards that have not reported.
    awaited: usize,
    terminals: HashMap<ConnId, FeedReport>,
    in_flight: BTreeMap<PushId, TerminalSet>,
    shared: Vec<HeldForShare>,
}

impl Resume {
    pub(super) fn new(shards: usize) -> Self {
        Self { awaited: shards, ..Self::default() }
    }

    /// Returns whether all shards have reported.
    pub(super) fn add(&mut self, report: ShardReport) -> bool {
        self.terminals.extend(report.terminals);
        for (push, set) in report.in_flight {
            *self.in_flight.entry(push).or_default() |= &set;
        }
        self.shared.extend(report.shared);
        self.awaited -= 1;
        self.awaited == 0
    }

    pub(super) fn send(self, link: &mut EdgeLink, bindings: &Bindings, ends: &Ends, filters: FilterDelta) {
        // A connection bound by the old link's last frame has no report. The default makes it pull its pushes.
        let feed = |conn| self.terminals.get(conn).copied().unwrap_or_default();
        let bound = bindings.iter().map(|((app, id), it)| it.report(*app, id.clone(), feed(&it.conn)));
        let overtaken = ends.overtaken().filter(|old| bindings.get(old.app, &old.terminal).is_none());
        let mut reports: Vec<BindingReport> = bound.chain(overtaken.cloned()).collect();
        // The leader needs this order. It also removes hash order, which would keep a simulation from being replayed.
        reports.sort_unstable_by_key(|report| (report.no, report.epoch));
        link.resume(reports, filters, self.in_flight, self.shared);
    }
}
