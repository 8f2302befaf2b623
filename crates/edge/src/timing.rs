//! Measures the time from accepting a push to writing it to a terminal, and creates the edge's trace spans.
//!
//! A dispatched message carries a [`Stamp`]. For each PUBLISH, a shard only increments a count. It reads the clock and
//! updates the histogram once per batch, after it has written to its sockets.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    time::{Duration, SystemTime},
};

use cluster_proto::{EdgeMs, limits::INFLIGHT_PER_TERMINAL_MAX, trace::TraceContext};
use net::spans::{self, Span};

use crate::metrics::WRITTEN_SECONDS;

/// The maximum number of spans for one dispatch on one edge, however many terminals and turns it takes.
const SPANS_MAX: u8 = 16;

/// When a push was accepted, and whether it is traced.
#[derive(Clone, Debug)]
pub(crate) struct Stamp {
    accepted_ms: EdgeMs,
    traced: Option<Arc<Traced>>,
}

#[derive(Debug)]
struct Traced {
    dispatch: TraceContext,
    arrived: SystemTime,
    spans_left: AtomicU8,
}

impl Stamp {
    /// Creates the stamp of a push that has just arrived.
    pub(crate) fn new(accepted_ms: EdgeMs, dispatch: Option<TraceContext>) -> Self {
        let traced = dispatch.filter(|_| spans::are_on()).map(|dispatch| {
            Arc::new(Traced { dispatch, arrived: SystemTime::now(), spans_left: AtomicU8::new(SPANS_MAX) })
        });
        Self { accepted_ms, traced }
    }
}

/// The PUBLISH packets that a shard has written in this turn.
pub(crate) struct Written {
    histogram: metrics::Histogram,
    /// Packets, counted by the time at which their pushes were accepted, in ascending order.
    runs: Vec<(EdgeMs, usize)>,
    traced: Vec<(Arc<Traced>, u64)>,
}

impl Written {
    pub(crate) fn new() -> Self {
        Self { histogram: metrics::histogram!(WRITTEN_SECONDS), runs: Vec::new(), traced: Vec::new() }
    }

    /// Counts one PUBLISH.
    #[inline]
    pub(crate) fn add(&mut self, stamp: &Stamp) {
        match self.runs.binary_search_by_key(&stamp.accepted_ms, |(accepted_ms, _)| *accepted_ms) {
            Ok(at) => self.runs[at].1 += 1,
            Err(at) => self.runs.insert(at, (stamp.accepted_ms, 1)),
        }
        if let Some(traced) = &stamp.traced {
            self.add_traced(traced);
        }
    }

    #[cold]
    fn add_traced(&mut self, traced: &Arc<Traced>) {
        // Search one window's worth of entries: the previous terminal may have been written that many pushes, and this
        // terminal is likely to get the same ones.
        match self
            .traced
            .iter_mut()
            .rev()
            .take(INFLIGHT_PER_TERMINAL_MAX)
            .find(|(known, _)| Arc::ptr_eq(known, traced))
        {
            Some((_, count)) => *count += 1,
            _ if traced.take_span() => self.traced.push((Arc::clone(traced), 1)),
            _ => {}
        }
    }

    /// Records the latencies of this turn. The clock is read only if there are any.
    pub(crate) fn tell(&mut self, clock: impl FnOnce() -> EdgeMs) {
        if self.runs.is_empty() {
            return;
        }
        let now_ms = clock();
        for (accepted_ms, count) in self.runs.drain(..) {
            self.histogram.record_many(Duration::from_millis(now_ms.ms_since(accepted_ms)), count);
        }
        for (traced, count) in self.traced.drain(..) {
            let Some(span) = Span::below(traced.dispatch, "write") else { continue };
            Span { start: traced.arrived, ..span }.with("carillon.terminals", count).finish();
        }
    }
}

impl Traced {
    fn take_span(&self) -> bool {
        self.spans_left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traced() -> Stamp {
        let dispatch = TraceContext { trace: 1, span: 1, sampled: true };
        let traced = Traced { dispatch, arrived: SystemTime::now(), spans_left: AtomicU8::new(SPANS_MAX) };
        Stamp { accepted_ms: EdgeMs(7), traced: Some(Arc::new(traced)) }
    }

    #[test]
    fn terminals_that_get_the_same_pushes_share_their_counts() {
        let mut written = Written::new();
        (0..300).for_each(|n| written.add(&Stamp::new(EdgeMs(n % 100), None)));
        assert_eq!(written.runs, Vec::from_iter((0..100).map(|ms| (EdgeMs(ms), 3))));
    }

    #[test]
    fn a_fan_out_is_one_count_and_one_span() {
        let (mut written, stamp) = (Written::new(), traced());
        (0..1_000_000).for_each(|_| written.add(&stamp));
        assert_eq!(written.runs, [(EdgeMs(7), 1_000_000)]);
        assert!(matches!(written.traced[..], [(_, 1_000_000)]));
    }

    #[test]
    fn a_push_that_takes_many_turns_has_a_bounded_number_of_spans() {
        let (mut written, stamp, mut spans) = (Written::new(), traced(), 0);
        for _ in 0..1_000 {
            written.add(&stamp);
            spans += written.traced.len();
            written.tell(|| EdgeMs(8));
        }
        assert_eq!(spans, usize::from(SPANS_MAX));
    }
}
