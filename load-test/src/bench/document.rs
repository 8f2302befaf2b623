//! The results as Markdown: a summary for the documentation, and details for whoever ran it.

use std::{collections::BTreeSet, fmt::Write as _, fs, path::Path, time::Duration};

use anyhow::{Context as _, Result};

use super::{
    found::{Found, Subject},
    rows::{Aim, Measure, Row},
};
use crate::{outcome::HARNESS_WAS_BUSY, report::ratio};

const BEGIN: &str = "<!-- make bench: begin -->";
const END: &str = "<!-- make bench: end -->";

/// Each figure once, and which rows to doubt.
pub(super) fn summary(all: &[Found], conditions: &str, fsync: Duration) -> String {
    let (compared, alone): (Vec<_>, Vec<_>) = all.iter().partition(|found| found.row.mosquitto);
    let is_of_harness = |warning: &str| warning.starts_with(HARNESS_WAS_BUSY);
    [
        format!("{conditions}\n"),
        table(&["row", "figure", "Carillon", "mosquitto", "aim"], &compared, fsync),
        table(&["row", "figure", "Carillon", "aim"], &alone, fsync),
        rows_that_warned(all, "The harness limited the rate in", is_of_harness),
        rows_that_warned(all, "There were other warnings in", |warning| !is_of_harness(warning)),
    ]
    .concat()
}

/// The command of each row, and the warnings of single runs.
pub(super) fn details(all: &[Found]) -> String {
    commands(all) + &warnings(all)
}

/// Replaces what stands between the marks of the document.
pub(super) fn write(path: &Path, text: &str) -> Result<()> {
    let document = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    let document = replaced(&document, text).with_context(|| {
        format!("{} must have the marks {BEGIN} and {END}, to write between them", path.display())
    })?;
    fs::write(path, document).with_context(|| format!("write {}", path.display()))
}

fn replaced(document: &str, text: &str) -> Option<String> {
    let (before, rest) = document.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}\n{text}\n{END}{after}"))
}

fn table(columns: &[&str], rows: &[&Found], fsync: Duration) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut table = format!("\n| {} |\n{}|\n", columns.join(" | "), "| --- ".repeat(columns.len()));
    for found in rows {
        let mut title = Some(format!("`{}`: {}", found.row.name, found.row.about));
        for measure in found.row.measures {
            let cells = cells(found, measure, fsync).join(" | ");
            let _ = writeln!(table, "| {} | {cells} |", title.take().unwrap_or_default());
        }
    }
    table
}

fn cells(found: &Found, measure: &Measure, fsync: Duration) -> Vec<String> {
    let value = |subject| found.value(subject, measure.figure);
    let shown = |subject| cell(value(subject).map(|value| found.show(value, measure.figure)));
    let mut cells = vec![measure.figure.to_owned(), shown(Subject::Carillon)];
    if found.row.mosquitto {
        let advantage = found.advantage(measure, value(Subject::Mosquitto));
        cells.push(format!("{} ({})", shown(Subject::Mosquitto), cell(advantage.map(ratio))));
    }
    let aims = measure.aims.iter().map(|aim| {
        let judged = found.judge(measure, *aim, fsync);
        let met = match judged.met {
            Some(true) => "met",
            Some(false) => "**not met**",
            None => "open",
        };
        match aim {
            Aim::Limit(_) => format!("{} ({}): {met}", judged.aim, shown(Subject::Limit)),
            _ => format!("{}: {met}", judged.aim),
        }
    });
    cells.push(aims.collect::<Vec<_>>().join("<br>"));
    cells
}

fn rows_that_warned(all: &[Found], opening: &str, counts: impl Fn(&str) -> bool) -> String {
    let warned = |found: &&Found| found.all().flat_map(|run| &run.warnings).any(|warning| counts(warning));
    let names: Vec<_> = all.iter().filter(warned).map(|found| format!("`{}`", found.row.name)).collect();
    if names.is_empty() { String::new() } else { format!("\n{opening} {}.\n", names.join(", ")) }
}

fn commands(all: &[Found]) -> String {
    let mut text = String::from(
        "\n### Commands\n\n\
         Each starts the servers of its row, runs what stands behind it against them, and prints its lines.\n\n\
         ```sh\n",
    );
    for Found { row, .. } in all {
        let _ = writeln!(text, "{}", command(row));
    }
    text.push_str("```\n");
    text
}

/// What repeats a row.
pub(super) fn command(row: &Row) -> String {
    format!("make bench ONLY={:<16} # carillon-load {}", row.name, row.scenario)
}

fn warnings(all: &[Found]) -> String {
    let mut lines = BTreeSet::new();
    for found in all {
        for outcome in found.all() {
            let of = |warning: &String| format!("- {}, {}: {warning}", found.row.name, outcome.broker);
            lines.extend(outcome.warnings.iter().map(of));
        }
    }
    if lines.is_empty() {
        return String::new();
    }
    let lines: Vec<String> = lines.into_iter().collect();
    format!("\n### What the runs warned of\n\n{}\n", lines.join("\n"))
}

fn cell(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::found::tests::found;

    fn results() -> [Found; 1] {
        let mut found = found(
            "fanout",
            &[(Subject::Carillon, &[136e4]), (Subject::Mosquitto, &[136e3]), (Subject::Limit, &[4e6])],
        );
        let outcome = &mut found.outcomes.get_mut(&Subject::Carillon).expect("a subject")[0];
        outcome.warnings.push("3 messages were lost".into());
        [found]
    }

    #[test]
    fn ratios_say_how_many_times_better_and_whether_that_is_enough() {
        let text = summary(&results(), "Here.", Duration::ZERO);
        let wanted =
            "| 1.36 M | 136 k (10×) | 14.2×: **not met**<br>within 1.3× of the limit (4 M): **not met** |";
        assert!(text.contains(wanted), "{text}");
    }

    #[test]
    fn every_figure_has_its_command_and_every_doubt_is_told() {
        let text = details(&results());
        assert!(text.contains("make bench ONLY=fanout "), "{text}");
        assert!(text.contains("- fanout, a: 3 messages were lost"), "{text}");
    }

    #[test]
    fn the_summary_names_rows_that_warned_and_leaves_out_the_details() {
        let text = summary(&results(), "Here.", Duration::ZERO);
        assert!(text.ends_with("|\n\nThere were other warnings in `fanout`.\n"), "{text}");
    }

    #[test]
    fn only_what_stands_between_the_marks_is_replaced() {
        let document = format!("before {BEGIN} old {END} after");
        assert_eq!(replaced(&document, "new"), Some(format!("before {BEGIN}\nnew\n{END} after")));
        assert_eq!(replaced("no marks", "new"), None);
    }
}
