//! Measures counting and listing the terminals of a push by delivery state.

use std::{process, time::Duration};

use anyhow::{Result, bail, ensure};
use bench_report::{Report, Target::AtMost, Value};
use chaos_tests::bench::process::resident;
use cluster_proto::{Audience, State, TerminalNo};

use super::{clock::Cost, log::Log};

/// The page length of the API.
const PAGE_LEN: usize = 1_000;

pub(super) fn measure(log: &mut Log, terminals: u32, report: &mut Report) -> Result<()> {
    report.section("Counting and listing", "A push to everyone that no terminal has received.");
    let (push, ..) = log.push(Audience::All)?;
    log.flush()?;
    let (counts, counted) = Cost::of(|| log.tables.counts(push));
    let (set, found) = Cost::of(|| log.tables.targets(push, State::Pending));
    let (Some(_), Some(set)) = (counts, set) else { bail!("the push to list was not found") };
    report.check("counts of all states", [counted.wall], AtMost(Duration::from_millis(10)));
    report.check("the set of pending terminals", [found.wall], AtMost(Duration::from_millis(10)));

    let [before, _] = resident(process::id())?;
    let mut most = before;
    let (listed, cost) = Cost::of(|| {
        let mut listed = 0;
        let mut rest = set.into_bitmap().into_iter();
        loop {
            let page: Vec<_> = rest.by_ref().take(PAGE_LEN).map(TerminalNo).collect();
            if page.is_empty() {
                return listed;
            }
            listed += log.tables.terminal_ids(&page).into_iter().flatten().count();
            if listed % (64 * PAGE_LEN) == 0 {
                most = resident(process::id()).map_or(most, |[now, _]| most.max(now));
            }
        }
    });
    ensure!(listed as u32 == terminals, "the listing returned the wrong number of terminals: {listed}");
    report.add("pending ids listed by name", [Value(listed as f64 / cost.wall.as_secs_f64(), "/s")]);
    report.add("listing all of them", [cost.wall]);
    report.add("additional memory for the listing", [Value::bytes(most - before)]);
    Ok(())
}
