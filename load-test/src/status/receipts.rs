//! Measures applying the receipts of a whole audience, in batches and in random order.

use anyhow::{Context as _, Result, ensure};
use bench_report::{
    Report,
    Target::{AtLeast, AtMost},
    Value,
};
use cluster_proto::{Audience, State, TerminalSet};
use rand::{SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use roaring::RoaringBitmap;

use super::{clock::Cost, log::Log};

const BATCHES: [usize; 3] = [1_000, 10_000, 50_000];

pub(super) fn measure(log: &mut Log, terminals: u32, report: &mut Report) -> Result<()> {
    report.section("Receipts", "Of a push to everyone, in random order, one batch per log entry.");
    let mut order: Vec<u32> = (1..=terminals).collect();
    order.shuffle(&mut StdRng::seed_from_u64(2));
    let mut runs = Vec::new();
    for batch in BATCHES {
        log.tables.compact()?;
        let before = log.status_on_disk()?;
        let (push, ..) = log.push(Audience::All)?;
        let mut cost = Cost::default();
        let mut len = 0;
        let mut slowest = std::time::Duration::ZERO;
        for some in order.chunks(batch) {
            let terminals = TerminalSet::from(some.iter().copied().collect::<RoaringBitmap>());
            let entry = log.delivered(push, terminals)?;
            cost.add(entry.cost);
            len += entry.len;
            slowest = slowest.max(entry.cost.wall);
        }
        let counts = log.tables.counts(push).context("the push has no counts")?;
        let all_delivered = [(State::Pending, 0), (State::Delivered, terminals.into())];
        ensure!(counts.by_state == all_delivered, "receipts were lost: {counts:?}");
        log.flush()?;
        let uncompacted = log.status_on_disk()?.saturating_sub(before);
        log.tables.compact()?;
        let compacted = log.status_on_disk()?.saturating_sub(before);
        runs.push([
            cost.rate(terminals),
            (cost.process / terminals).into(),
            Value(len as f64 / f64::from(terminals), "bytes"),
            Value::bytes(uncompacted),
            Value::bytes(compacted),
            slowest.into(),
        ]);
    }
    let row = |at: usize| runs.iter().map(move |run| run[at]);
    report.add("receipts per batch", BATCHES.map(|len| len as u64));
    report.check("receipts applied per core", row(0), AtLeast(Value(1e6, "/s")));
    report.add("CPU per receipt, compaction included", row(1));
    report.check("log per receipt", row(2), AtMost(Value(4.0, "bytes")));
    report.check("status on disk, uncompacted", row(3), AtMost(Value::bytes(40_000_000)));
    report.check("status on disk, compacted", row(4), AtMost(Value::bytes(10_000_000)));
    report.add("slowest batch", row(5));
    Ok(())
}
