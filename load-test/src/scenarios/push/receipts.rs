//! Measures how long the API takes to report that terminals have received a push.

use std::collections::HashMap;

use cluster_grpc::admin::ReceiptDelta;

use crate::latency::Latencies;

/// The pushes that wait for their receipts.
#[derive(Debug)]
pub(super) struct Receipts {
    /// The number of terminals that must receive each push.
    terminals: u64,
    /// Keyed by push id. Pushes of other senders also get an entry, so there is at most one per push of the app.
    open: HashMap<u64, Open>,
    /// The number of entries in `open` that this run sent.
    waiting: u64,
    times: Latencies,
}

#[derive(Debug, Default)]
struct Open {
    /// `None` if the call has no response yet, or another sender made the push.
    due_ns: Option<u64>,
    /// The number of terminals that have received the push.
    has: u64,
}

impl Receipts {
    pub(super) fn new(terminals: u64) -> Self {
        Self { terminals, open: HashMap::new(), waiting: 0, times: Latencies::default() }
    }

    pub(super) fn accepted(&mut self, push: u64, due_ns: u64, now_ns: u64) {
        self.open.entry(push).or_default().due_ns = Some(due_ns);
        self.waiting += 1;
        self.settle(push, now_ns);
    }

    pub(super) fn told(&mut self, delta: &ReceiptDelta, now_ns: u64) {
        // With QoS 0, `sent` is the final state.
        if delta.state == "delivered" || delta.state == "sent" {
            self.open.entry(delta.push).or_default().has += delta.terminals;
            self.settle(delta.push, now_ns);
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting > 0
    }

    pub(super) fn into_times(self) -> Latencies {
        self.times
    }

    fn settle(&mut self, push: u64, now_ns: u64) {
        if let Some(Open { due_ns: Some(due_ns), has }) = self.open.get(&push)
            && *has >= self.terminals
        {
            self.times.record_ns(now_ns.saturating_sub(*due_ns));
            self.waiting -= 1;
            self.open.remove(&push);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_has_its_receipt_when_all_have_it_whatever_is_told_first() {
        let told = |receipts: &mut Receipts, push, state: &str, terminals| {
            receipts.told(&ReceiptDelta { push, state: state.into(), terminals, ..Default::default() }, 500);
        };
        let mut receipts = Receipts::new(2);
        receipts.accepted(7, 100, 200);
        told(&mut receipts, 7, "accepted", 2);
        told(&mut receipts, 7, "delivered", 1);
        assert_eq!((receipts.waiting, receipts.times.count()), (1, 0));
        told(&mut receipts, 7, "delivered", 1);
        told(&mut receipts, 8, "delivered", 2);
        assert_eq!((receipts.waiting, receipts.times.count()), (0, 1));
        receipts.accepted(8, 300, 600);
        assert_eq!((receipts.waiting, receipts.times.count()), (0, 2));
    }
}
