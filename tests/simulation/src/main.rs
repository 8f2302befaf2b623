//! `carillon-simulate`: replays one seed of the simulation, or searches for a seed that fails.

use std::{
    fs,
    io::{self, Write as _},
    num::NonZero,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::{Duration, Instant, SystemTime},
};

use clap::{CommandFactory as _, Parser, error::ErrorKind};
use simulation::{Plan, Summary, remove_leftovers, run, search, shrink};

/// Prints a line. Unlike `println`, it does not panic when the reader has closed the pipe.
macro_rules! say {
    ($($text:tt)*) => { drop(writeln!(io::stdout(), $($text)*)) };
}

/// A search that is at least this long must reach every rare branch.
const LONG_SEARCH: Duration = Duration::from_secs(300);

/// Simulates terminals, edges and leaders under faults: docs/internals/simulation.md.
#[derive(Debug, Parser)]
#[command(name = "carillon-simulate")]
enum Command {
    /// Runs one seed, and prints its last events.
    Replay {
        /// The seed from which the whole run is drawn, or the file of a kept finding.
        #[arg(value_name = "SEED", value_parser = plan)]
        whole: Box<Plan>,
        /// Writes the operations that were run to this file.
        #[arg(long, value_name = "FILE")]
        save: Option<PathBuf>,
        /// Runs only the operations with these numbers.
        #[arg(long, value_delimiter = ',', value_name = "N,N")]
        keep: Option<Vec<usize>>,
        /// Shrinks the plan first, if it fails.
        #[arg(long)]
        shrink: bool,
        /// How many of the last events to print.
        #[arg(long, default_value_t = 60)]
        events: usize,
    },
    /// Runs seeds until one fails, and shrinks that.
    Search {
        /// How long to search.
        #[arg(long, value_parser = minutes)]
        minutes: Duration,
        /// The first seed; by default one that depends on the time.
        #[arg(long)]
        from: Option<u64>,
        /// Lists the failing seeds instead of shrinking one.
        #[arg(long)]
        no_shrink: bool,
        /// Continues after a failure; implies --no-shrink.
        #[arg(long)]
        all: bool,
    },
}

fn plan(text: &str) -> Result<Box<Plan>, String> {
    if let Ok(seed) = text.parse() {
        return Ok(Box::new(Plan::draw(seed)));
    }
    let json = fs::read_to_string(text).map_err(|error| format!("expected a number or a file: {error}"))?;
    Plan::from_json(json).map(Box::new).map_err(|error| format!("the file is not a plan: {error}"))
}

fn minutes(text: &str) -> Result<Duration, String> {
    let minutes =
        text.parse::<f64>().ok().and_then(|minutes| Duration::try_from_secs_f64(60.0 * minutes).ok());
    minutes
        .filter(|it| !it.is_zero())
        .ok_or_else(|| "expected a positive number of minutes, such as 5 or 0.5".to_owned())
}

fn main() -> ExitCode {
    remove_leftovers();
    let has_passed = match Command::parse() {
        Command::Replay { whole, save, keep, shrink, events } => {
            let (seed, count) = (whole.seed(), whole.numbers().len());
            if let Some(number) = keep.iter().flatten().find(|number| !whole.numbers().contains(number)) {
                let text = format!(
                    "seed {seed} has no operation #{number}, only {count} from #0 on; shrink it again for a new list"
                );
                Command::command().error(ErrorKind::InvalidValue, text).exit();
            }
            replay(
                &keep.map_or_else(|| (*whole).clone(), |numbers| whole.keep(&numbers)),
                shrink,
                events,
                save.as_deref(),
            )
        }
        Command::Search { minutes, from, no_shrink, all } => {
            let by_time = || SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64);
            search_for(minutes, from.unwrap_or_else(by_time), all, !(no_shrink || all))
        }
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(plan: &Plan, must_shrink: bool, events: usize, save: Option<&Path>) -> bool {
    let report = run(plan, true);
    if let Some(violation) = report.violation.as_ref().filter(|_| must_shrink) {
        say!("seed {} fails, {violation}\nshrinking {} operations", plan.seed(), plan.numbers().len());
        let short = shrink(plan, violation.check);
        say!("\n{short}");
        let has_passed = replay(&short, false, events, save);
        let numbers: Vec<_> = short.numbers().iter().map(usize::to_string).collect();
        say!("replay it with: make simulate SEED={} KEEP={} EVENTS=500", plan.seed(), numbers.join(","));
        return has_passed;
    }
    if let Some((path, Err(error))) = save.map(|path| (path, fs::write(path, plan.to_json()))) {
        say!("FAILED, cannot write {}: {error}", path.display());
        return false;
    }
    if must_shrink {
        say!("seed {} does not fail, so there is nothing to shrink\n", plan.seed());
    }
    report.lines[report.lines.len().saturating_sub(events)..].iter().for_each(|line| say!("{line}"));
    let verdict = report.violation.as_ref().map_or_else(|| "passed".to_owned(), |it| format!("FAILED, {it}"));
    let (seed, seconds) = (plan.seed(), report.duration.as_secs_f64());
    say!(
        "\nseed {seed}: {seconds:.1} simulated seconds, {} steps, trace {:016x}\n{verdict}",
        report.events,
        report.hash
    );
    report.violation.is_none()
}

fn search_for(duration: Duration, first: u64, lists_all: bool, must_shrink: bool) -> bool {
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    say!("searching from seed {first} on {threads} threads");
    let began = Instant::now();
    let mut listed = 0;
    let continues = |summary: &Summary| {
        summary.failures[listed..]
            .iter()
            .for_each(|(seed, violation)| say!("seed {seed} fails, {violation}"));
        listed = summary.failures.len();
        began.elapsed() < duration && (lists_all || listed == 0)
    };
    let Summary { runs, duration: simulated, events, coverage, failures } = search(first, threads, continues);
    let (seconds, hours) = (began.elapsed().as_secs_f64(), simulated.as_secs_f64() / 3_600.0);
    say!("{coverage}\n{runs} seeds, {events} steps and {hours:.1} simulated hours in {seconds:.0} s");
    if let Some((seed, _)) = failures.first().filter(|_| must_shrink) {
        return replay(&Plan::draw(*seed), true, 60, None);
    }
    let missed = coverage.missed();
    let is_incomplete = duration >= LONG_SEARCH && !missed.is_empty();
    if is_incomplete {
        say!("FAILED, no seed reached {missed:?}: extend the workload in tests/simulation/src/plan");
    }
    let has_passed = failures.is_empty() && !is_incomplete;
    match failures.len() {
        0 if has_passed => say!("passed"),
        0 => {}
        count => say!("FAILED, {count} of the seeds violated an invariant"),
    }
    has_passed
}
