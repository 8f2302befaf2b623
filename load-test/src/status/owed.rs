//! Measures finding a terminal's backlog at CONNECT while many nearly settled broad pushes are active.

use std::time::Duration;

use anyhow::Result;
use bench_report::{Report, Target::AtMost, Value};
use cluster_proto::{Audience, PushId, TerminalNo, TerminalSet, limits::OWED_PER_PULL_MAX};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use roaring::RoaringBitmap;

use super::{
    clock::Cost,
    log::{Log, now_ms},
    registry::cell,
};

/// The pushes are spread over this many blocks of 65,536 terminals.
const BLOCKS: u32 = 8;
/// The number of blocks in the audience of one push.
const BLOCKS_OF_PUSH: u32 = 2;
/// One terminal in this many stays pending.
const PENDING_OF: u32 = 100;
/// The number of backlogs to read, unless that takes longer than `PULLS_MAX`.
const PULLS: usize = 5_000;
const PULLS_MAX: Duration = Duration::from_secs(20);

/// Leaves pushes pending for terminals from number 1 up to the returned number.
pub(super) fn prepare(log: &mut Log, terminals: u32, pushes: u32, report: &mut Report) -> Result<u32> {
    let last = terminals.min(BLOCKS * 65_536 - 1);
    let blocks = (last >> 16) + 1;
    let span = BLOCKS_OF_PUSH.min(blocks);
    let about = format!(
        "{pushes} broad pushes, each to {span} neighbouring of {blocks} blocks of 65,536 terminals, 1 of {PENDING_OF} pending."
    );
    report.section("Owed at CONNECT", &about);
    let before = log.status_on_disk()?;
    let mut rng = StdRng::seed_from_u64(3);
    let mut settle = Cost::default();
    for n in 0..pushes {
        let first = n % (blocks - span + 1);
        let cells = (first..first + span).map(cell).collect::<Vec<_>>();
        let audience = if span == 1 { cell(first) } else { Audience::Or(cells) };
        let (push, ..) = log.push(audience)?;
        let mut delivered = RoaringBitmap::new();
        delivered.insert_range((first << 16).max(1)..=(((first + span) << 16) - 1).min(last));
        let pending = delivered.len() as u32 / PENDING_OF;
        for _ in 0..pending {
            delivered.remove(rng.random_range(first << 16..(first + span) << 16));
        }
        settle.add(log.delivered(push, TerminalSet::from(delivered))?.cost);
    }
    log.flush()?;
    report.add("settling 99 % of a push in one batch, CPU", [settle.cpu / pushes]);
    report.add("status of all pushes on disk", [Value::bytes(log.status_on_disk()?.saturating_sub(before))]);
    Ok(last)
}

pub(super) fn measure(log: &Log, last: u32, report: &mut Report) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(4);
    let mut times = Vec::new();
    let mut rows = 0;
    let mut sum = Cost::default();
    while times.len() < PULLS && sum.wall < PULLS_MAX {
        let no = TerminalNo(rng.random_range(1..=last));
        let (found, cost) = Cost::of(|| everything_owed(log, no));
        rows += found;
        times.push(cost.cpu);
        sum.add(cost);
    }
    times.sort_unstable();
    let pulls = times.len();
    report.add("pushes owed to a terminal, mean", [Value(rows as f64 / pulls as f64, "")]);
    let what = "CPU to read a backlog, tables just opened: median; 99th percentile";
    report.check(what, [times[pulls / 2], times[pulls * 99 / 100]], AtMost(Duration::from_millis(1)));
    report.add("CPU of the tables for 20,000 terminals", [sum.cpu * 20_000 / pulls as u32]);
    Ok(())
}

fn everything_owed(log: &Log, no: TerminalNo) -> usize {
    let mut found = 0;
    let mut after = PushId(0);
    loop {
        let page = log.tables.owed(no, after, PushId(u64::MAX), now_ms(), OWED_PER_PULL_MAX);
        found += page.len();
        match page.last() {
            Some(last) if page.len() == OWED_PER_PULL_MAX => after = last.head.id(),
            _ => return found,
        }
    }
}
