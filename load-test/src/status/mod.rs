//! `carillon-load status`: measures the cost of tracking the status of broad pushes. It fills real tables with many
//! terminals through real log entries, and then starts a real control node on them.
//!
//! Only work that the product does is timed: decoding and applying an entry, as the apply thread does, and the queries
//! of the API and the leader. CPU time is the thread's, unless a row says otherwise, because the machine may be shared.
//! A missed target does not fail the command.

mod audience;
mod clock;
mod listing;
mod log;
mod node;
mod owed;
mod receipts;
mod registry;
mod rows;
mod sessions;
pub(crate) mod terminals;

use std::{env, fs, path::PathBuf};

use anyhow::Result;
use bench_report::{Report, markdown};

use self::log::Log;

/// The name of the marks in the document.
const MARKS: &str = "make bench-status";

#[derive(clap::Args, Debug)]
pub(crate) struct StatusArgs {
    /// Number of registered terminals
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(10_000..))]
    terminals: u32,
    /// Number of broad pushes that are pending when terminals connect [default: 200, or 10,000 from a million terminals]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pushes: Option<u32>,
    /// Number of terminals that reconnect at once [default: 500, or 20,000 from a million terminals]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    reconnect: Option<u32>,
    /// Directory in which the temporary directory for all data is made
    #[arg(long, default_value_os_t = env::temp_dir())]
    dir: PathBuf,
    /// Also write the rounded figures into this Markdown file, between its marks
    #[arg(long, value_name = "FILE")]
    docs: Option<PathBuf>,
    /// Do not measure sessions
    #[arg(long)]
    no_sessions: bool,
    /// Do not measure broad pushes
    #[arg(long)]
    only_sessions: bool,
}

pub(crate) async fn run(args: &StatusArgs) -> Result<()> {
    let terminals = args.terminals;
    let (pushes, reconnect) = if terminals < 1_000_000 { (200, 500) } else { (10_000, 20_000) };
    let (pushes, reconnect) = (args.pushes.unwrap_or(pushes), args.reconnect.unwrap_or(reconnect));
    fs::create_dir_all(&args.dir)?;
    let (report, dir) = (&mut Report::start(), tempfile::tempdir_in(&args.dir)?);
    report.note(&format!("{terminals} terminals, {pushes} live pushes, {reconnect} reconnecting."));
    let mut cluster = node::prepare(dir.path()).await?;
    let path = cluster.node(1).data_dir().join("tables");

    let mut log = Log::open(&path)?;
    registry::register(&mut log, terminals, report)?;
    if args.only_sessions {
        log.close()?;
    } else {
        audience::measure(&mut log, terminals, report)?;
        receipts::measure(&mut log, terminals, report)?;
        listing::measure(&mut log, terminals, report)?;
        let owed_to = owed::prepare(&mut log, terminals, pushes, report)?;
        // Reopening empties the caches.
        log.close()?;
        let log = Log::open(&path)?;
        owed::measure(&log, owed_to, report)?;
        // The product does not use this design, so the document leaves it out.
        rows::measure(&path, dir.path(), terminals, &mut Report::default())?;
        log.close()?;
        node::measure_start(cluster.node(1), "with the pushes above", report).await?;
        node::measure_api(&mut cluster, report).await?;
        node::measure_storm(&mut cluster, reconnect, owed_to, report).await?;
    }
    if !args.no_sessions {
        let mut log = Log::open(&path)?;
        sessions::measure(&mut log, terminals, report)?;
        log.close()?;
        node::measure_start(cluster.node(1), "with sessions", report).await?;
    }
    if let Some(path) = &args.docs {
        fs::write(path, markdown::filled(path, MARKS, report.page().trim_start())?)?;
        report.note(&format!("written to {}", path.display()));
    }
    Ok(())
}
