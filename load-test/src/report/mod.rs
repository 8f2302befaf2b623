//! `carillon-load report`: turns one or more results into one HTML file.
//!
//! The page needs no network and no scripts, because its style and its plots are inline. Runs with the same options are
//! compared, and several runs of one broker are combined by their medians.

mod axis;
mod chart;
mod compare;
mod page;
mod plots;
mod spread;
mod table;
pub(crate) mod text;

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};

pub(crate) use self::spread::Spread;
use crate::outcome::Outcome;

/// The arguments of `carillon-load report`.
#[derive(clap::Args, Debug)]
pub(crate) struct ReportArgs {
    /// Result files, as --json prints them; the broker of the first file is the baseline
    #[arg(required = true, value_name = "RESULT.json")]
    results: Vec<PathBuf>,
    /// HTML file to write
    #[arg(long, value_name = "FILE", default_value = "report.html")]
    out: PathBuf,
}

pub(crate) fn run(args: ReportArgs) -> Result<()> {
    let outcomes = args.results.iter().map(|path| read(path)).collect::<Result<Vec<_>>>()?;
    write(&outcomes, &args.out)?;
    writeln!(std::io::stdout().lock(), "written to {}", args.out.display())?;
    Ok(())
}

pub(crate) fn read(path: &Path) -> Result<Outcome> {
    let text = carillon_text::read(path).with_context(|| format!("read the result {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| {
        format!("{} is not a valid result; expected the output of one run with --json", path.display())
    })
}

pub(crate) fn write(outcomes: &[Outcome], path: &Path) -> Result<()> {
    fs::write(path, page::page(outcomes)).with_context(|| format!("write the report {}", path.display()))
}
