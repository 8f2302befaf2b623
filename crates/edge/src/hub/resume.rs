//! Collects the reports of all shards for the resume, which tells the leader this edge's state on a new link.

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

    /// Adds one shard's report, and returns whether all shards have now reported.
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
        // A shard reports only open connections with a terminal number. The others count as not live.
        let feed = |conn| self.terminals.get(conn).copied().unwrap_or_default();
        let bound = bindings.iter().map(|((app, id), it)| it.report(*app, id.clone(), feed(&it.conn)));
        let overtaken = ends.overtaken().filter(|old| bindings.get(old.app, &old.terminal).is_none());
        let mut reports: Vec<BindingReport> = bound.chain(overtaken.cloned()).collect();
        // Sort in the order in which the leader restores bindings. Sorting also keeps simulated runs replayable.
        reports.sort_unstable_by_key(|report| (report.no, report.epoch));
        link.resume(reports, filters, self.in_flight, self.shared);
    }
}
