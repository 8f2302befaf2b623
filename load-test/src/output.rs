//! Prints the result of a run as a table or as JSON.

use std::{
    fs,
    io::{self, Write as _},
};

use anyhow::{Context as _, Result};
use bench_report::number::measured;

use crate::{args::OutputArgs, outcome::Outcome};

pub(crate) fn write(args: &OutputArgs, outcome: &Outcome) -> Result<()> {
    if let Some(path) = &args.out {
        let text = serde_json::to_string(outcome)?;
        fs::write(path, text + "\n").with_context(|| format!("write the result to {}", path.display()))?;
    }
    let text = if args.json { serde_json::to_string(outcome)? + "\n" } else { table(outcome) };
    io::stdout().lock().write_all(text.as_bytes()).context("print the result")
}

/// Formats the conditions, figures and warnings in columns.
fn table(outcome: &Outcome) -> String {
    let conditions = outcome.conditions.iter().map(|(name, value)| (name.as_str(), value.clone()));
    let figures =
        outcome.figures.iter().map(|figure| (figure.name.as_str(), measured(figure.value, &figure.unit)));
    let (conditions, figures): (Vec<_>, Vec<_>) = (conditions.collect(), figures.collect());
    let width = conditions.iter().chain(&figures).map(|(name, _)| name.chars().count()).max().unwrap_or(0);

    let mut text = format!("{} · {}\n\n", outcome.scenario, outcome.broker);
    let mut add = |rows: &[(&str, String)]| {
        for (name, value) in rows {
            text += &format!("  {name:width$}  {value}\n");
        }
        text.push('\n');
    };
    add(&conditions);
    add(&figures);
    for warning in &outcome.warnings {
        text += &format!("  Warning: {warning}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::outcome::Figure;

    #[test]
    fn columns_are_aligned_and_warnings_come_last() {
        let outcome = Outcome {
            scenario: "p2p".into(),
            broker: "b".into(),
            command: String::new(),
            began_at_s: 0,
            conditions: vec![("QoS".into(), "1".into())],
            figures: vec![Figure { name: "deliveries".into(), value: 500.0, unit: "/s".into() }],
            latencies: BTreeMap::new(),
            seconds: Vec::new(),
            processes: Vec::new(),
            warnings: vec!["w".into()],
        };
        assert_eq!(table(&outcome), "p2p · b\n\n  QoS         1\n\n  deliveries  500/s\n\n  Warning: w\n");
    }
}
