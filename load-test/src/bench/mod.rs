//! `carillon-load bench`: the table of [`rows`], measured and written down.
//!
//! Every measurement has a server of its own, started for it and stopped after it.
//! Those that are compared take turns, so that what else the machine does falls on all of them.

mod document;
mod found;
mod http;
mod machine;
mod ports;
mod process;
mod rows;
mod run;
mod servers;

use std::{
    collections::BTreeMap,
    fmt::Display,
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::{
    found::{Found, Subject},
    rows::{ROWS, Row},
    servers::CLUSTER_SCRIPT,
};
use crate::{outcome::Outcome, report};

/// Medians are taken of so many.
const ROUNDS: u32 = 3;

/// What `carillon-load bench` is told.
#[derive(clap::Args, Debug)]
pub(crate) struct BenchArgs {
    /// The carillon binary
    #[arg(long, value_name = "BIN")]
    carillon: PathBuf,
    /// The mosquitto binary; without it Carillon is measured alone
    #[arg(long, value_name = "BIN")]
    mosquitto: Option<PathBuf>,
    /// A Markdown file to write the results into, between its marks; without it they are printed
    #[arg(long, value_name = "FILE", conflicts_with = "only")]
    docs: Option<PathBuf>,
    /// Only these rows
    #[arg(long, value_name = "NAME[,...]", value_delimiter = ',')]
    only: Vec<String>,
    /// One round instead of three, and 3 seconds each
    #[arg(long)]
    quick: bool,
    /// Where results are kept, a report is written, and servers have their data while they run
    #[arg(long, value_name = "DIR", default_value = "target/bench")]
    out: PathBuf,
}

impl BenchArgs {
    fn rounds(&self) -> u32 {
        if self.quick { 1 } else { ROUNDS }
    }

    /// For one server after the other.
    fn server_dir(&self) -> PathBuf {
        self.out.join("server")
    }
}

/// Measures, and writes down what was found, also where some of it failed.
pub(crate) fn run(args: BenchArgs) -> Result<()> {
    let rows = chosen(&args.only)?;
    ensure!(args.carillon.is_file(), "there is no {}: `make build` makes it", args.carillon.display());
    ensure!(
        Path::new(CLUSTER_SCRIPT).is_file(),
        "there is no {CLUSTER_SCRIPT}: run it in a checkout of Carillon"
    );
    fs::create_dir_all(&args.out).with_context(|| format!("make the directory {}", args.out.display()))?;
    process::catch_signals()?;
    raise_limits()?;
    // Of a run that was killed.
    servers::clear(&args.server_dir());

    let fsync = machine::fsync_time(&args.out)?;
    let conditions = conditions(&args, fsync)?;
    let (mut all, mut failed) = (Vec::new(), 0);
    for row in rows {
        let (found, failures) = measure(&args, row)?;
        all.push(found);
        failed += failures;
    }

    let outcomes: Vec<Outcome> = all.iter().flat_map(Found::all).cloned().collect();
    let (plots, results) = (args.out.join("report.html"), args.out.join("results.md"));
    report::write(&outcomes, &plots)?;
    let summary = document::summary(&all, &conditions, fsync);
    let whole = format!("{summary}{}", document::details(&all));
    fs::write(&results, &whole).with_context(|| format!("write {}", results.display()))?;
    if let Some(path) = &args.docs {
        document::write(path, &summary)?;
        say(format!("\nwritten to {}", path.display()))?;
    } else {
        say(format!("\n{whole}"))?;
    }
    say(format!("with commands and warnings: {}\nwith plots: {}", results.display(), plots.display()))?;
    ensure!(failed == 0, "{failed} measurements failed; why stands above");
    Ok(())
}

fn chosen(only: &[String]) -> Result<Vec<&'static Row>> {
    let names: Vec<&str> = ROWS.iter().map(|row| row.name).collect();
    if let Some(unknown) = only.iter().find(|name| !names.contains(&name.as_str())) {
        bail!("there is no row {unknown:?}; there are {}", names.join(", "));
    }
    Ok(ROWS.iter().filter(|row| only.is_empty() || only.iter().any(|name| name == row.name)).collect())
}

/// Servers inherit how many files they may open, and not all raise it themselves.
fn raise_limits() -> Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).context("raise the limit of open files")
}

fn conditions(args: &BenchArgs, fsync: Duration) -> Result<String> {
    let (machine, rounds) = (machine::conditions(), args.rounds());
    let fsync = report::duration(fsync.as_nanos() as f64);
    let peer = match &args.mosquitto {
        Some(program) => machine::mosquitto_version(program)?,
        None => "no other broker".to_owned(),
    };
    Ok(format!("{machine}\nRounds: {rounds}. An fsync of 4 KiB: {fsync}. Beside Carillon: {peer}."))
}

/// All rounds of a row, and how many of its measurements failed: these are told and left out.
fn measure(args: &BenchArgs, row: &'static Row) -> Result<(Found, u32)> {
    say(row.about)?;
    let (mut outcomes, mut failed) = (BTreeMap::<_, Vec<_>>::new(), 0);
    for round in 1..=args.rounds() {
        for subject in subjects(args, row) {
            let outcome = run::run(args, row, subject, round);
            ensure!(!process::is_interrupted(), "interrupted: all servers are stopped, nothing is written");
            match outcome {
                Ok(outcome) => {
                    say(line(row, &outcome))?;
                    outcomes.entry(subject).or_default().push(outcome);
                }
                Err(error) => {
                    say(format!("  {subject:?} failed: {error:#}"))?;
                    failed += 1;
                }
            }
        }
    }
    Ok((Found { row, outcomes }, failed))
}

fn subjects(args: &BenchArgs, row: &Row) -> Vec<Subject> {
    let mut subjects = vec![Subject::Carillon];
    if row.mosquitto && args.mosquitto.is_some() {
        subjects.push(Subject::Mosquitto);
    }
    if row.limit.is_some() {
        subjects.push(Subject::Limit);
    }
    subjects
}

/// What one measurement found of what the row is about.
fn line(row: &Row, outcome: &Outcome) -> String {
    let figure = |name: &str| outcome.figures.iter().find(|figure| figure.name == name);
    let figures = row.measures.iter().filter_map(|measure| figure(measure.figure));
    let figures = figures.map(|one| format!("{} {}", one.name, report::measured(one.value, &one.unit)));
    format!("  {}: {}", outcome.broker, figures.collect::<Vec<_>>().join(", "))
}

fn say(text: impl Display) -> io::Result<()> {
    writeln!(io::stdout().lock(), "{text}")
}
