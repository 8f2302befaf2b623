//! Builds the report's page: an overview if there are several comparisons, then each comparison with its table, its plots
//! and the commands that reproduce it.

use std::{collections::BTreeSet, fmt::Write as _};

use bench_report::number::date;

use super::{
    compare::{Comparison, comparisons},
    plots::plots,
    table::{overview, table},
    text::escape,
};
use crate::outcome::Outcome;

const STYLE: &str = include_str!("style.css");

pub(super) fn page(outcomes: &[Outcome]) -> String {
    let comparisons = comparisons(outcomes);
    let titles: Vec<(String, String)> = comparisons
        .iter()
        .enumerate()
        .map(|(index, comparison)| (comparison.title(&comparisons), format!("run-{}", index + 1)))
        .collect();
    let mut body = String::new();
    if comparisons.len() > 1 {
        body.push_str(&overview(&comparisons, &titles));
    }
    for (comparison, (title, address)) in comparisons.iter().zip(&titles) {
        let _ = writeln!(
            body,
            "<section id=\"{address}\">\n<h2>{}</h2>\n{}</section>",
            escape(title),
            section(comparison)
        );
    }
    let brokers = escape(&brokers(outcomes).join(", "));
    let began = outcomes.iter().map(|outcome| outcome.began_at_s).min().map(date).unwrap_or_default();
    format!(
        "<!doctype html>\n\
         <html lang=\"en\">\n\
         <head>\n\
         <meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>Load test: {brokers}</title>\n\
         <style>\n{STYLE}</style>\n\
         </head>\n\
         <body>\n\
         <h1>Load test</h1>\n\
         <p>{brokers}. Started {began}.</p>\n\
         {body}\
         <footer>A number with × is the ratio to the first broker.\n\
         For several runs, the median is shown, with the minimum and maximum below it.\n\
         Hover over a point of a curve to see its value.</footer>\n\
         </body>\n\
         </html>\n"
    )
}

fn section(comparison: &Comparison<'_>) -> String {
    let mut html = String::new();
    let conditions = comparison.conditions.iter();
    let conditions: Vec<String> =
        conditions.map(|(name, value)| format!("{} <b>{}</b>", escape(name), escape(value))).collect();
    let _ = writeln!(html, "<p class=\"conditions\">{}</p>", conditions.join(" · "));
    html.push_str(&warnings(comparison));
    html.push_str(&table(comparison));
    let _ = writeln!(html, "<div class=\"plots\">\n{}</div>", plots(comparison));
    html.push_str(&commands(comparison));
    html
}

/// The warnings go above the figures, because they may invalidate them.
fn warnings(comparison: &Comparison<'_>) -> String {
    let mut items = String::new();
    for broker in &comparison.brokers {
        let all: BTreeSet<&String> = broker.runs.iter().flat_map(|run| &run.warnings).collect();
        for warning in all {
            let _ = writeln!(items, "<li>{}: {}</li>", escape(broker.name), escape(warning));
        }
    }
    if items.is_empty() { items } else { format!("<ul class=\"warnings\">\n{items}</ul>\n") }
}

fn commands(comparison: &Comparison<'_>) -> String {
    let runs = comparison.brokers.iter().map(|broker| escape(&broker.typical_run().command));
    let lines: BTreeSet<String> = runs.collect();
    let lines = lines.into_iter().collect::<Vec<_>>().join("\n");
    format!("<details><summary>Commands to reproduce</summary>\n<pre>{lines}</pre></details>\n")
}

/// Returns the distinct broker names, in the order of the results.
fn brokers(outcomes: &[Outcome]) -> Vec<&str> {
    let mut names: Vec<&str> = Vec::new();
    for outcome in outcomes {
        if !names.contains(&outcome.broker.as_str()) {
            names.push(&outcome.broker);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::compare::tests::fan_out;

    #[test]
    fn brokers_stand_side_by_side_with_their_ratio() {
        let html = page(&[fan_out("Carillon", 1000, 2_000_000.0), fan_out("other", 1000, 500_000.0)]);
        assert!(html.contains("<td>2 M/s</td><td>500 k/s <span class=\"ratio\">0.25×</span></td>"), "{html}");
        assert!(html.contains("<strong>Latency: delivery</strong>"), "{html}");
        assert!(html.contains("<strong>Deliveries per second</strong>"), "{html}");
    }

    #[test]
    fn several_comparisons_are_told_apart_by_what_differs() {
        let html = page(&[fan_out("a", 10, 1.0), fan_out("a", 1000, 1.0)]);
        assert!(html.contains("<a href=\"#run-2\">fanout, subscribers 1000</a>"), "{html}");
        assert!(html.contains("<section id=\"run-2\">"), "{html}");
    }

    #[test]
    fn names_and_warnings_are_text_wherever_they_stand() {
        let mut outcome = fan_out("<script>alert(1)</script>", 1, 1.0);
        outcome.warnings.push("\"<b>\" & co".into());
        let html = page(&[outcome]);
        assert!(!html.contains("<script"), "{html}");
        assert!(html.contains("&quot;&lt;b&gt;&quot; &amp; co"), "{html}");
    }

    #[test]
    fn the_page_loads_nothing() {
        let html = page(&[fan_out("a", 10, 1.0)]);
        assert!(
            !["src=", "http:", "https:", "@import", "url("].iter().any(|link| html.contains(link)),
            "{html}"
        );
    }

    #[test]
    fn a_result_without_anything_still_makes_a_page() {
        let mut outcome = fan_out("a", 10, 1.0);
        outcome.figures.clear();
        outcome.latencies.clear();
        outcome.seconds.clear();
        assert!(page(&[outcome]).contains("fanout"));
    }
}
