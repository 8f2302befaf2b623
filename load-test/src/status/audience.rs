//! Measures how long a broad push to an audience expression takes to be resolved and stored.

use std::time::Duration;

use anyhow::Result;
use bench_report::{Report, Target::AtMost, Value};
use cluster_proto::{Audience, TerminalNo};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{log::Log, registry::tag};

pub(super) fn measure(log: &mut Log, terminals: u32, report: &mut Report) -> Result<()> {
    report.section("A broad push", "`tag:plan=free and not tag:os=tv and not delivered:N`.");
    let (earlier, ..) = log.push(Audience::All)?;
    let mut rng = StdRng::seed_from_u64(1);
    let some = (1..=terminals).filter(|_| rng.random_ratio(1, 3));
    log.delivered(earlier, some.map(TerminalNo).collect())?;
    log.flush()?;

    let not = |audience| Audience::Not(Box::new(audience));
    let members = vec![tag("plan", "free"), not(tag("os", "tv")), not(Audience::Delivered(earlier))];
    let before = log.status_on_disk()?;
    let (_, audience, first) = log.push(Audience::And(members.clone()))?;
    log.flush()?;
    let stored = log.status_on_disk()?.saturating_sub(before);
    let mut warm = Vec::new();
    for _ in 0..5 {
        warm.push(log.push(Audience::And(members.clone()))?.2.cost);
    }
    warm.sort_unstable_by_key(|cost| cost.wall);

    let (.., all) = log.push(Audience::All)?;
    report.add("terminals in the audience", [audience]);
    for (what, cost) in [
        ("audience resolved and stored, cold cache", first.cost),
        ("the same with a warm cache (median of 5)", warm[2]),
        ("a push to `all`", all.cost),
    ] {
        report.check(&format!("{what}; CPU"), [cost.wall, cost.cpu], AtMost(Duration::from_millis(100)));
    }
    report.add("log entry; the push's sets on disk", [first.len, stored].map(Value::bytes));
    Ok(())
}
