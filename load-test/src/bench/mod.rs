//! `carillon-load bench`: measures every benchmark in [`rows`], and writes the results.
//!
//! Every measurement starts and stops its own server. The compared programs take turns, so that background load on the
//! machine affects all of them alike.

mod capacity;
mod chart;
mod contestants;
mod document;
mod machine;
mod peers;
mod ports;
mod process;
mod row_results;
mod rows;
mod run;
mod servers;

use std::{
    fmt::Display,
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use bench_report::{
    machine::cores,
    number::{measured, rounded},
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::{
    contestants::{Absence, ContestantArgs, Lineup, Subject},
    document::Reader,
    row_results::RowResults,
    rows::{FORMER_NAMES, ROWS, Row},
    servers::CLUSTER_SCRIPT,
};
use crate::{args::positive, outcome::Outcome, report};

/// The default number of rounds, of which the median is reported.
const ROUNDS: u32 = 3;
/// How long a measurement sends by default, and with `--quick`.
const SECONDS: f64 = 10.0;
const QUICK_SECONDS: f64 = 3.0;

/// The arguments of `carillon-load bench`.
#[derive(clap::Args, Debug)]
pub(crate) struct BenchArgs {
    /// Also write the rounded figures into this Markdown file, between its marks, and a chart of them beside it
    #[arg(long, value_name = "FILE", conflicts_with_all = ["only", "with"])]
    docs: Option<PathBuf>,
    /// Measure only these rows
    #[arg(long, value_name = "NAME[,...]", value_delimiter = ',')]
    only: Vec<String>,
    /// Run one round instead of three, with --seconds 3
    #[arg(long)]
    quick: bool,
    /// Number of rounds, each of which measures every contestant of a row [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,
    /// Number of rounds for secondary rows, which have no aim and include the slow ones [default: as --rounds]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    other_rounds: Option<u32>,
    /// Seconds that each measurement sends for; batches of pushes and idle nodes take three times as long [default: 10]
    #[arg(long, value_name = "S", value_parser = positive)]
    seconds: Option<f64>,
    /// Directory for the results, the report, and the data of running servers
    #[arg(long, value_name = "DIR", default_value = "target/bench")]
    out: PathBuf,
    #[command(flatten)]
    contestants: ContestantArgs,
}

impl BenchArgs {
    fn rounds(&self) -> u32 {
        self.rounds.unwrap_or(if self.quick { 1 } else { ROUNDS })
    }

    fn other_rounds(&self) -> u32 {
        self.other_rounds.unwrap_or(self.rounds())
    }

    fn seconds(&self) -> f64 {
        self.seconds.unwrap_or(if self.quick { QUICK_SECONDS } else { SECONDS })
    }

    /// Returns the directory that each server uses in turn.
    fn server_dir(&self) -> PathBuf {
        self.out.join("server")
    }
}

/// Measures the chosen rows, and writes the results even if some measurements failed.
pub(crate) fn run(args: &BenchArgs) -> Result<()> {
    let rows = chosen(&args.only)?;
    let lineup = Lineup::new(&args.contestants, cores())?;
    if let Some(path) = &args.docs {
        document::check(path)?;
    }
    ensure!(
        Path::new(CLUSTER_SCRIPT).is_file(),
        "{CLUSTER_SCRIPT} was not found; run this command in the root of a Carillon checkout"
    );
    fs::create_dir_all(&args.out).with_context(|| format!("make the directory {}", args.out.display()))?;
    process::catch_signals()?;
    raise_limits()?;
    // A run that was killed may have left a server behind.
    servers::clear(&args.server_dir());

    let fsync = machine::fsync_time(&args.out)?;
    let conditions = conditions(args, &lineup, fsync);
    let mut all = Vec::new();
    let mut failed = 0;
    for row in rows {
        let (found, failures) = measure(args, &lineup, row)?;
        all.push(found);
        failed += failures;
    }

    let outcomes: Vec<Outcome> = all.iter().flat_map(RowResults::all).cloned().collect();
    let plots = args.out.join("report.html");
    let results = args.out.join("results.md");
    report::write(&outcomes, &plots)?;
    let summary = document::summary(&all, &conditions, Reader::Developer);
    let capacity = capacity::tables(&all, cores());
    let whole = format!("{summary}{capacity}{}", document::details(&all));
    fs::write(&results, &whole).with_context(|| format!("write {}", results.display()))?;
    if let Some(path) = &args.docs {
        document::write(path, &document::summary(&all, &conditions, Reader::Documentation), &capacity)?;
        let chart = path.with_extension("svg");
        fs::write(&chart, chart::svg(&all)).with_context(|| format!("write {}", chart.display()))?;
        say(format!("\nwritten to {} and {}", path.display(), chart.display()))?;
    }
    say(format!("\n{whole}"))?;
    say(format!(
        "results with aims, commands and warnings: {}\nplots: {}",
        results.display(),
        plots.display()
    ))?;
    ensure!(failed == 0, "{failed} measurements failed; their errors are printed above");
    Ok(())
}

fn chosen<'a>(only: &'a [String]) -> Result<Vec<&'static Row>> {
    let names: Vec<&str> = ROWS.iter().map(|row| row.name).collect();
    let current =
        |name: &'a String| FORMER_NAMES.iter().find(|(old, _)| old == name).map_or(name.as_str(), |it| it.1);
    let only: Vec<&str> = only.iter().map(current).collect();
    if let Some(unknown) = only.iter().find(|name| !names.contains(name)) {
        bail!("unknown row {unknown:?}; expected one of {}", names.join(", "));
    }
    Ok(ROWS.iter().filter(|row| only.is_empty() || only.contains(&row.name)).collect())
}

/// Raises the limit of open files, which servers inherit. Not all of them raise it themselves.
fn raise_limits() -> Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).context("raise the limit of open files")
}

fn conditions(args: &BenchArgs, lineup: &Lineup, fsync: Duration) -> String {
    let rounds = args.rounds();
    let others = args.other_rounds();
    let seconds = args.seconds();
    let others = if others == rounds { String::new() } else { format!(" ({others} in secondary rows)") };
    format!(
        "{}\nRounds: {rounds}{others}, of {seconds} s each (three times that for batches of pushes and idle nodes). An fsync of 4 KiB: {}. Compared with: {}.",
        bench_report::machine::conditions(),
        rounded(fsync.as_secs_f64() * 1e6, "µs"),
        lineup.versions()
    )
}

/// Runs all rounds of a row. Failed measurements are printed, counted, and left out of the results.
fn measure(args: &BenchArgs, lineup: &Lineup, row: &'static Row) -> Result<(RowResults, u32)> {
    say(row.about)?;
    let (subjects, absent) = lineup.of(row.others(), capacity::cores_to_try(row));
    let mut found = RowResults::new(row, absent);
    let mut failed = 0;
    let rounds = if row.has_aims() { args.rounds() } else { args.other_rounds() };
    for number in 1..=rounds * row.repeats {
        // NATS runs only once: it needs minutes to deliver the outstanding messages, and no aim depends on it.
        for &subject in subjects.iter().filter(|subject| number == 1 || **subject != Subject::Nats) {
            let outcome = run::run(args, lineup, row, subject, number);
            ensure!(
                !process::is_interrupted(),
                "interrupted: all servers were stopped, and no results were written"
            );
            match outcome {
                Ok(outcome) => {
                    say(line(row, &outcome))?;
                    found.outcomes.entry(subject).or_default().push(outcome);
                }
                Err(error) => {
                    say(format!("  {subject} failed: {error:#}"))?;
                    found.absent.insert(subject, Absence::Failed);
                    failed += 1;
                }
            }
        }
    }
    Ok((found, failed))
}

/// Formats the row's figures from one measurement.
fn line(row: &Row, outcome: &Outcome) -> String {
    let figure = |name: &str| outcome.figures.iter().find(|figure| figure.name == name);
    let figures = row.measures.iter().filter_map(|measure| figure(measure.figure));
    let figures = figures.map(|one| format!("{} {}", one.name, measured(one.value, &one.unit)));
    format!("  {}: {}", outcome.broker, figures.collect::<Vec<_>>().join(", "))
}

fn say(text: impl Display) -> io::Result<()> {
    writeln!(io::stdout().lock(), "{text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_removed_row_selects_its_replacement_once() {
        let rows = chosen(&["push-keys", "push-random", "push"].map(str::to_owned)).expect("known names");
        assert_eq!(rows.iter().map(|row| row.name).collect::<Vec<_>>(), ["push"]);
        assert!(chosen(&["push-other".to_owned()]).is_err());
    }
}
