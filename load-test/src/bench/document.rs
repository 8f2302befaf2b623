//! Formats the results as Markdown: rounded figures for the benchmark page, and the full results for the output of `make
//! bench`. The full results add aims, verdicts, commands and the profiles recorded in `profiles.md`.

use std::{collections::BTreeSet, fmt::Write as _, fs, path::Path};

use anyhow::{Context as _, Result};
use bench_report::{
    markdown,
    number::{measured, ratio, rounded, rounded_ratio},
};

use super::{
    contestants::Subject,
    row_results::{Judged, RowResults},
    rows::{Measure, Row},
};
use crate::outcome::HARNESS_WAS_BUSY;

const SUMMARY: &str = "make bench";
const CAPACITY: &str = "make bench, one control group";

/// Where the CPU time went on one earlier commit, and what further gains would take.
const PROFILES: &str = include_str!("profiles.md");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    /// The benchmark page shows only what was measured, to two significant digits.
    Documentation,
    /// The output of the run shows three digits, the aims with their verdicts, and why a broker is missing.
    Developer,
}

/// Returns the tables of figures, and the warnings of their runs.
pub(super) fn summary(all: &[RowResults], conditions: &str, reader: Reader) -> String {
    let (alone, compared): (Vec<_>, Vec<_>) = all.iter().partition(|results| results.row.peers.is_empty());
    [
        format!("{conditions}\n"),
        table(&["row", "figure", "Carillon", "released", "others"], &compared, reader),
        table(&["row", "figure", "Carillon", "released"], &alone, reader),
        rows_limited_by_the_generator(all),
        other_warnings(all),
    ]
    .concat()
}

/// Returns the command of each row, and the recorded profiles.
pub(super) fn details(all: &[RowResults]) -> String {
    format!("{}\n{PROFILES}", commands(all))
}

/// Fails if the document lacks its marks, so that no run is wasted.
pub(super) fn check(path: &Path) -> Result<()> {
    filled(path, "", "").map(drop)
}

/// Replaces the text between the marks of the document.
pub(super) fn write(path: &Path, summary: &str, capacity: &str) -> Result<()> {
    fs::write(path, filled(path, summary, capacity)?).with_context(|| format!("write {}", path.display()))
}

fn filled(path: &Path, summary: &str, capacity: &str) -> Result<String> {
    let document = markdown::filled(path, SUMMARY, summary)?;
    // A document without marks for the capacity gets only the summary.
    Ok(markdown::replaced(&document, CAPACITY, capacity).unwrap_or(document))
}

fn table(columns: &[&str], rows: &[&RowResults], reader: Reader) -> String {
    let mut columns = columns.to_vec();
    if reader == Reader::Developer {
        columns.push("aim");
    }
    let mut lines = Vec::new();
    for results in rows {
        let mut title = Some(format!("`{}`: {}", results.row.name, results.row.about));
        for measure in results.row.measures {
            lines.push(cells(title.take().unwrap_or_default(), results, measure, reader));
        }
    }
    markdown::table(&columns, &lines)
}

fn cells(title: String, results: &RowResults, measure: &Measure, reader: Reader) -> Vec<String> {
    let shown = |subject| shown(results, measure, subject, reader);
    let mut cells = vec![
        title,
        measure.figure.to_owned(),
        cell(shown(Subject::Carillon)),
        cell(shown(Subject::Released)),
    ];
    if !results.row.peers.is_empty() {
        let named = |subject: Subject| {
            // The outcome's name may say more than the subject's, such as whether NATS ran with fsync.
            let first = results.outcomes.get(&subject).and_then(|outcomes| outcomes.first());
            let name = first.filter(|_| subject != Subject::Limit).map(|outcome| outcome.broker.clone());
            Some(format!("{}: {}", name.unwrap_or_else(|| subject.to_string()), shown(subject)?))
        };
        cells.push(results.row.others().filter_map(named).collect::<Vec<_>>().join("<br>"));
    }
    if reader == Reader::Developer {
        let aims = measure.aims.iter().map(|aim| verdict(&results.judge(measure, *aim)));
        cells.push(aims.collect::<Vec<_>>().join("<br>"));
    }
    cells
}

/// Formats a subject's value, and how many times better Carillon is. Without a value, a developer gets the reason.
fn shown(results: &RowResults, measure: &Measure, subject: Subject, reader: Reader) -> Option<String> {
    let Some(value) = results.value(subject, measure.figure) else {
        return (reader == Reader::Developer)
            .then(|| cell(results.absent.get(&subject).map(ToString::to_string)));
    };
    let unit = results.unit(measure.figure);
    let advantage = results.advantage(measure, Some(value)).filter(|_| subject != Subject::Carillon);
    let (text, factor) = match reader {
        Reader::Documentation => (rounded(value, unit), advantage.map(rounded_ratio)),
        Reader::Developer => (measured(value, unit), advantage.map(ratio)),
    };
    Some(match factor {
        Some(factor) => format!("{text} ({factor})"),
        None => text,
    })
}

fn verdict(Judged { aim, met, without }: &Judged) -> String {
    let without: Vec<_> = without.iter().map(ToString::to_string).collect();
    let without =
        if without.is_empty() { String::new() } else { format!(", without {}", without.join(" and ")) };
    bench_report::verdict(aim, *met) + if met.is_some() { &without } else { "" }
}

fn is_about_the_generator(warning: &str) -> bool {
    warning.starts_with(HARNESS_WAS_BUSY)
}

fn rows_limited_by_the_generator(all: &[RowResults]) -> String {
    let warned =
        |found: &&RowResults| found.all().flat_map(|run| &run.warnings).any(|it| is_about_the_generator(it));
    let names: Vec<_> = all.iter().filter(warned).map(|found| format!("`{}`", found.row.name)).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!("\nThe load generator limited the rate in {}.\n", names.join(", "))
    }
}

fn commands(all: &[RowResults]) -> String {
    let mut text = String::from(
        "\n### Commands\n\n\
         Each command starts the servers of one row, runs the scenario shown in its comment, and prints the results.\n\n\
         ```sh\n",
    );
    for RowResults { row, .. } in all {
        let _ = writeln!(text, "{}", command(row));
    }
    text.push_str("```\n");
    text
}

/// Returns the command that repeats a row.
pub(super) fn command(row: &Row) -> String {
    format!("make bench ONLY={:<16} # carillon-load {}", row.name, row.scenario)
}

fn other_warnings(all: &[RowResults]) -> String {
    let mut lines = BTreeSet::new();
    for found in all {
        for outcome in found.all() {
            let of = |warning: &String| format!("- `{}`, {}: {warning}", found.row.name, outcome.broker);
            lines.extend(outcome.warnings.iter().filter(|it| !is_about_the_generator(it)).map(of));
        }
    }
    if lines.is_empty() {
        return String::new();
    }
    let lines: Vec<String> = lines.into_iter().collect();
    format!("\nWarnings of single rounds:\n\n{}\n", lines.join("\n"))
}

pub(super) fn cell(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::{contestants::Absence, row_results::tests::found};

    fn results() -> [RowResults; 1] {
        let values: [(Subject, &[f64]); 4] = [
            (Subject::Carillon, &[136e4]),
            (Subject::Released, &[68e4]),
            (Subject::Mosquitto, &[136e3]),
            (Subject::Limit, &[4e6]),
        ];
        let mut found = found("fanout", &values);
        found.absent =
            [(Subject::Flashmq, Absence::NotInstalled), (Subject::Rumqttd, Absence::Failed)].into();
        let outcome = &mut found.outcomes.get_mut(&Subject::Carillon).expect("a subject")[0];
        outcome.warnings.push("3 messages were lost".into());
        [found]
    }

    #[test]
    fn ratios_say_how_many_times_better_and_whether_that_is_enough() {
        let text = summary(&results(), "Here.", Reader::Developer);
        for wanted in
            ["| 1.36 M | 680 k (2×) | mosquitto: 136 k (10×)<br>", "<br>0.77× the limit: **not met** |"]
        {
            assert!(text.contains(wanted), "{text}");
        }
    }

    #[test]
    fn a_broker_that_was_not_measured_is_named_in_its_row_and_in_the_verdict() {
        let text = summary(&results(), "Here.", Reader::Developer);
        assert!(text.contains("<br>FlashMQ: not installed<br>rumqttd: failed<br>"), "{text}");
        assert!(
            text.contains("| 2.2× the best other broker: met, without FlashMQ and rumqttd<br>"),
            "{text}"
        );
    }

    #[test]
    fn the_documentation_has_rounded_figures_without_aims_or_missing_brokers() {
        let text = summary(&results(), "Here.", Reader::Documentation);
        assert!(text.contains("| row | figure | Carillon | released | others |\n"), "{text}");
        let cells = "| 1.4 M | 680 k (2×) | mosquitto: 140 k (10×)<br>limit: 4 M (0.34×) |\n";
        assert!(text.contains(cells), "{text}");
    }

    #[test]
    fn every_figure_has_its_command() {
        let text = details(&results());
        assert!(text.contains("make bench ONLY=fanout "), "{text}");
    }

    #[test]
    fn the_documentation_quotes_the_warnings() {
        let text = summary(&results(), "Here.", Reader::Documentation);
        assert!(text.ends_with("- `fanout`, Carillon: 3 messages were lost\n"), "{text}");
    }

    #[test]
    fn the_benchmarks_page_has_a_place_for_each_part() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/benchmarks.md");
        let page = filled(&path, "THE SUMMARY", "THE CAPACITY").expect("it has the marks");
        assert!(page.contains("THE SUMMARY") && page.contains("THE CAPACITY"));
    }
}
