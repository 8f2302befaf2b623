//! `carillon-load report`: one or more results as one HTML file, for people.
//!
//! The page needs no network and no scripts: its style and its plots are inside.
//! Runs that asked for the same are compared; several of one broker count as one, by their medians.

mod axis;
mod chart;
mod compare;
mod number;
mod page;
mod plots;
mod spread;
mod table;
mod text;

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};

pub(crate) use self::{
    number::{duration, measured, ratio},
    spread::Spread,
};
use crate::outcome::Outcome;

/// What `carillon-load report` is told.
#[derive(clap::Args, Debug)]
pub(crate) struct ReportArgs {
    /// Results, as --json prints them; others are compared with the broker of the first
    #[arg(required = true, value_name = "RESULT.json")]
    results: Vec<PathBuf>,
    /// Where to write the page
    #[arg(long, value_name = "FILE", default_value = "report.html")]
    out: PathBuf,
}

/// Reads the results and writes the page.
pub(crate) fn run(args: ReportArgs) -> Result<()> {
    let outcomes = args.results.iter().map(|path| read(path)).collect::<Result<Vec<_>>>()?;
    write(&outcomes, &args.out)?;
    writeln!(std::io::stdout().lock(), "written to {}", args.out.display())?;
    Ok(())
}

/// A result that was kept.
pub(crate) fn read(path: &Path) -> Result<Outcome> {
    let text = carillon_text::read(path).with_context(|| format!("read the result {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| {
        format!("{} is no result: it must hold what one run with --json printed", path.display())
    })
}

/// Writes the page about these results.
pub(crate) fn write(outcomes: &[Outcome], path: &Path) -> Result<()> {
    fs::write(path, page::page(outcomes)).with_context(|| format!("write the report {}", path.display()))
}
