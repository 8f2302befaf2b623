//! Logs the times without service, after which fallback deadlines wait for terminals to reconnect.
//!
//! The actor reports the times without a leader or a quorum. This module adds those without any edge.

use cluster_proto::{Level, fallback::FallbackChange};
use raft_store::CommandBody;
use tables::Queue;

use super::{context::Context, edges::Edges};

/// While no edge is left, that is logged at most this often.
const RECORD_EVERY_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Outages {
    /// Whether this leader has known any edge. A cluster that never had one is not interrupted.
    had_edge: bool,
    /// Set from the end of the last edge until one is live: when the outage may be logged again, in monotonic time.
    next_record_ms: Option<u64>,
}

impl Outages {
    pub(super) fn tick(&mut self, cx: &mut Context, edges: &mut Edges) {
        if edges.iter().next().is_some() {
            self.had_edge = true;
            if edges.iter().any(|(_, edge)| edge.is_live()) && self.next_record_ms.take().is_some() {
                record_end(cx, edges);
            }
        } else if self.had_edge {
            // The edges may never return, so deadlines are postponed as they come due, which apply limits.
            let next_ms = self.next_record_ms.get_or_insert(cx.now.mono_ms);
            if *next_ms <= cx.now.mono_ms
                && edges.losses.are_applied()
                && cx.tables.earliest(Queue::Fallback, cx.now.wall_ms).is_some()
            {
                *next_ms = cx.now.mono_ms + RECORD_EVERY_MS;
                record_end(cx, edges);
            }
        }
    }
}

/// Returns whether outages are logged. They concern only fallbacks.
pub(super) fn are_recorded(cx: &Context) -> bool {
    cx.tables.level() >= Level::V0_4 && cx.tables.has_fallbacks()
}

/// No deadline is processed until the record is applied.
pub(super) fn record_end(cx: &mut Context, edges: &mut Edges) {
    if are_recorded(cx) {
        edges.losses.propose(&mut cx.out, CommandBody::Fallback(FallbackChange::OutageEnded));
    }
}
