//! Logs the periods without service, so that fallback deadlines are postponed until terminals have had time to
//! reconnect.
//!
//! The actor reports the periods without a leader or a quorum. This module also logs the periods without any
//! edge, and the terminals whose edge was lost, stopped or drained.

use cluster_proto::{Feature, TerminalSet, fallback::FallbackChange};
use raft_store::CommandBody;
use tables::Queue;

use super::{
    context::Context,
    edges::Edges,
    losses::{BLOCKS_PER_COMMAND, split},
    roster::Roster,
};

/// The shortest interval between two records of an outage while the cluster has no edge.
const RECORD_EVERY_MS: u64 = 5_000;
/// The shortest interval at which ticks log the terminals that have left a stopping or drained edge. This delay is
/// tolerable because fallback deadlines are processed at least `RECEIPTS_LAG_MS` late, and only once every proposed
/// record is applied.
const SENT_AWAY_EVERY_MS: u64 = 500;

#[derive(Debug, Default)]
pub(super) struct Outages {
    /// Whether the cluster has ever had an edge, or `None` until that is looked up. The time before its first edge is
    /// not an outage.
    had_edge: Option<bool>,
    /// When terminals that were sent away may be logged again, in monotonic time.
    next_sent_away_ms: u64,
    /// The monotonic time at which the outage may be logged again. It is `Some` only during an outage that began when
    /// the last edge ended, and that lasts until an edge is live.
    next_record_ms: Option<u64>,
}

impl Outages {
    pub(super) fn tick(&mut self, cx: &mut Context, roster: &mut Roster) {
        let Roster { edges, sent_away, .. } = roster;
        if !sent_away.is_empty() && self.next_sent_away_ms <= cx.now.mono_ms {
            self.next_sent_away_ms = cx.now.mono_ms + SENT_AWAY_EVERY_MS;
            record_lost(cx, edges, std::mem::take(sent_away));
        }
        if edges.iter().next().is_some() {
            self.had_edge = Some(true);
            if edges.iter().any(|(_, edge)| edge.is_live()) && self.next_record_ms.take().is_some() {
                record_end(cx, edges);
            }
        } else if *self.had_edge.get_or_insert_with(|| cx.tables.has_had_edges()) {
            // The edges may never return, so log the outage repeatedly while deadlines are due. Apply limits how far
            // the deadlines are postponed.
            let next_ms = self.next_record_ms.get_or_insert(cx.now.mono_ms);
            if *next_ms <= cx.now.mono_ms
                && edges.losses.are_applied()
                && cx.tables.earliest(Queue::Fallback, cx.now.log_ms).is_some()
            {
                *next_ms = cx.now.mono_ms + RECORD_EVERY_MS;
                record_end(cx, edges);
            }
        }
    }
}

/// Returns whether outages are logged. They concern only fallbacks.
pub(super) fn are_recorded(cx: &Context) -> bool {
    cx.tables.has(Feature::FallbackControl) && cx.tables.has_fallbacks()
}

/// Logs that an outage has lasted until now. No fallback deadline is processed until this record is applied.
pub(super) fn record_end(cx: &mut Context, edges: &mut Edges) {
    if are_recorded(cx) {
        edges.losses.propose(&mut cx.out, CommandBody::Fallback(FallbackChange::OutageEnded));
    }
}

/// Logs that these terminals have lost their edge, so that they get time to reconnect before their pushes are handed
/// over.
pub(super) fn record_lost(cx: &mut Context, edges: &mut Edges, terminals: TerminalSet) {
    if are_recorded(cx) {
        for terminals in split(terminals, BLOCKS_PER_COMMAND) {
            edges.losses.propose(&mut cx.out, CommandBody::Fallback(FallbackChange::EdgeLost(terminals)));
        }
    }
}
