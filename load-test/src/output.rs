//! Prints the result of a run as a report or as JSON.

use std::{
    fs,
    io::{self, Write as _},
};

use anyhow::{Context as _, Result};
use bench_report::{Report, Value};

use crate::{args::OutputArgs, outcome::Outcome};

pub(crate) fn write(args: &OutputArgs, outcome: &Outcome) -> Result<()> {
    let json = serde_json::to_string(outcome)? + "\n";
    if let Some(path) = &args.out {
        fs::write(path, &json).with_context(|| format!("write the result to {}", path.display()))?;
    }
    if args.json {
        return io::stdout().lock().write_all(json.as_bytes()).context("print the result");
    }
    let conditions: Vec<_> =
        outcome.conditions.iter().map(|(name, value)| format!("- {name}: {value}")).collect();
    let mut report = Report::default();
    report.section(&format!("{} · {}", outcome.scenario, outcome.broker), &conditions.join("\n"));
    for figure in &outcome.figures {
        report.add(&figure.name, [Value(figure.value, &figure.unit)]);
    }
    for warning in &outcome.warnings {
        report.note(&format!("Warning: {warning}"));
    }
    Ok(())
}
