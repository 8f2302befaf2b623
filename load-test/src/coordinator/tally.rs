//! Adds up the counts that the workers report.

use std::collections::BTreeMap;

use crate::step::Tally;

impl Tally {
    /// Adds another worker's tally of the same step.
    pub(crate) fn add_worker(&mut self, other: &Self) {
        self.began_ns = self.began_ns.min(other.began_ns);
        self.ended_ns = self.ended_ns.max(other.ended_ns);
        self.missing += other.missing;
        self.busy = self.busy.max(other.busy);
        self.resident_kib += other.resident_kib;
        add_each(&mut self.sent, &other.sent);
        self.add_counts(other);
    }

    /// Adds the tally of a later step, so that the result spans both.
    pub(crate) fn add_step(&mut self, later: &Self) {
        let first = self.seconds();
        let second = later.seconds();
        if first + second > 0.0 {
            self.busy = (self.busy * first + later.busy * second) / (first + second);
        }
        self.ended_ns = self.ended_ns.max(later.ended_ns);
        self.missing = later.missing;
        self.resident_kib = later.resident_kib;
        if !later.sent.is_empty() {
            self.sent.clone_from(&later.sent);
        }
        self.add_counts(later);
    }

    pub(crate) fn seconds(&self) -> f64 {
        self.ended_ns.saturating_sub(self.began_ns) as f64 / 1e9
    }

    fn add_counts(&mut self, other: &Self) {
        self.last_connected_ns = self.last_connected_ns.max(other.last_connected_ns);
        self.connected += other.connected;
        self.connecting.add(&other.connecting);
        self.away.add(&other.away);
        self.resumed += other.resumed;
        add_reasons(&mut self.failed, &other.failed);
        add_reasons(&mut self.lost, &other.lost);
        self.subscribed += other.subscribed;
        self.published += other.published;
        self.acknowledged += other.acknowledged;
        self.received += other.received;
        self.bytes_received += other.bytes_received;
        self.latency.add(&other.latency);
        self.duplicates += other.duplicates;
        self.out_of_order += other.out_of_order;
        self.cpu_s += other.cpu_s;
    }
}

fn add_each(sums: &mut Vec<u64>, others: &[u64]) {
    if sums.len() < others.len() {
        sums.resize(others.len(), 0);
    }
    for (sum, other) in sums.iter_mut().zip(others) {
        *sum += other;
    }
}

fn add_reasons(sums: &mut BTreeMap<String, u64>, others: &BTreeMap<String, u64>) {
    for (reason, count) in others {
        *sums.entry(reason.clone()).or_default() += count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(began_s: u64, ended_s: u64, busy: f64, sent: &[u64]) -> Tally {
        let (began_ns, ended_ns) = (began_s * 1_000_000_000, ended_s * 1_000_000_000);
        Tally { began_ns, ended_ns, busy, sent: sent.to_vec(), received: 5, missing: 1, ..Tally::default() }
    }

    #[test]
    fn workers_take_a_step_side_by_side() {
        let mut sum = tally(10, 12, 0.5, &[3, 0]);
        sum.add_worker(&tally(11, 14, 0.9, &[0, 4]));
        assert_eq!((sum.seconds(), sum.busy), (4.0, 0.9));
        assert_eq!((sum.sent, sum.received, sum.missing), (vec![3, 4], 10, 2));
    }

    #[test]
    fn steps_follow_each_other_and_only_the_last_knows_what_is_missing() {
        let mut sum = tally(10, 13, 1.0, &[3]);
        sum.add_step(&tally(13, 14, 0.0, &[3]));
        assert_eq!((sum.seconds(), sum.busy), (4.0, 0.75));
        assert_eq!((sum.sent, sum.received, sum.missing), (vec![3], 10, 1));
    }
}
