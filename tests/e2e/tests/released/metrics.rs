//! Checks that the metrics of `docs/reference/metrics.md` are those of a running server, and include all released ones.
//!
//! Dashboards and alerts depend on names, types, labels and label values. A series that appears only after some event is
//! looked for as a string literal in the source code instead.

use std::{fs, path::Path};

use harness::{eventually, site::dev};
use recorded::kept::{self, Facts};

#[test]
fn every_released_metric_is_documented_and_shown_with_its_type_and_labels() {
    // The metrics that only the leader exports appear a moment after its election.
    let of_leader = ["carillon_edges{", "carillon_member_reachable{", "carillon_member_clock_ahead_seconds{"];
    eventually("the leader's metrics", || of_leader.iter().all(|series| page().contains(series)));
    let (page, documented) = (page(), documented());
    let mut code = String::new();
    [
        "../../node/src",
        "../../crates/api/src",
        "../../crates/net/src",
        "../../crates/login/src",
        "../../crates/edge/src",
        "../../crates/control/src",
        "../../crates/tables/src",
        "../../crates/telemetry/src",
        "../../crates/outbound/src",
        "../../crates/backups/src",
        "../../raft-store/src",
    ]
    .iter()
    .for_each(|dir| read_all(Path::new(dir), &mut code));
    let texts = |facts: Vec<&Fact>| facts.iter().map(|fact| fact.text.clone()).collect::<Facts>();
    let (hold, made_up) = documented.iter().partition(|fact| fact.holds(&page, &code));
    assert_eq!(
        texts(made_up),
        Facts::new(),
        "docs/reference/metrics.md lists these, but neither the server nor the code has them"
    );
    let shown: Facts =
        page.lines().filter_map(|line| Some(line.strip_prefix("# TYPE ")?.to_owned())).collect();
    let hold = texts(hold);
    assert_eq!(
        shown.difference(&hold).collect::<Vec<_>>(),
        [""; 0],
        "add these to crates/telemetry/src/catalog.rs, and run `make reference`"
    );
    kept::compare("metrics.txt", &hold);
}

/// One statement of the reference page about a metric: its type, a label, or a value of a label.
struct Fact {
    metric: String,
    text: String,
    /// The text that proves the fact, if it is on a line of `/metrics` about the metric.
    shown: String,
    /// The text that proves the fact in the source code, if no such line exists yet.
    literal: String,
    /// Whether this is a label value, which may be missing while the metric is exported with other values.
    is_value: bool,
}

impl Fact {
    fn holds(&self, page: &str, code: &str) -> bool {
        let mut about = page.lines().filter(|line| is_about(line, &self.metric)).peekable();
        let may_come = self.is_value || about.peek().is_none();
        about.any(|line| line.contains(&self.shown)) || (may_come && code.contains(&self.literal))
    }
}

/// Returns whether `line` is the `# TYPE` line or a sample of `metric`.
fn is_about(line: &str, metric: &str) -> bool {
    let rest = line.strip_prefix("# TYPE ").unwrap_or(line).strip_prefix(metric);
    rest.is_some_and(|rest| rest.starts_with([' ', '{']) || rest.starts_with("_bucket{"))
}

/// Returns the facts in the tables of the reference page.
fn documented() -> Vec<Fact> {
    let text = fs::read_to_string("../../docs/reference/metrics.md").expect("the reference page");
    let rows = text.lines().filter(|line| line.starts_with("| `"));
    rows.flat_map(|row| {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let [_, names, kind, labels, ..] = cells[..] else { panic!("{row} has too few cells") };
        quoted(names).flat_map(|name| facts(name, kind, labels)).collect::<Vec<_>>()
    })
    .collect()
}

/// `labels` has the form: `app`; `outcome`: `taken`, `failed`; `file`.
fn facts(metric: &str, kind: &str, labels: &str) -> Vec<Fact> {
    let fact =
        |text, shown, literal, is_value| Fact { metric: metric.to_owned(), text, shown, literal, is_value };
    let is = format!("{metric} {kind}");
    let mut facts = vec![fact(is.clone(), is, format!("\"{metric}\""), false)];
    for part in labels.split(';') {
        let (names, values) = part.split_once(':').unwrap_or((part, ""));
        for name in quoted(names) {
            facts.push(fact(
                format!("{metric}{{{name}}}"),
                format!("{name}=\""),
                format!("\"{name}\" =>"),
                false,
            ));
        }
        for (name, value) in
            quoted(names).last().into_iter().flat_map(|name| quoted(values).map(move |v| (name, v)))
        {
            let shown = format!("{name}=\"{value}\"");
            facts.push(fact(format!("{metric}{{{shown}}}"), shown, format!("\"{value}\""), true));
        }
    }
    facts
}

/// Returns the pieces of `text` that are in backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

fn page() -> String {
    dev().page(1, "/metrics")
}

/// Appends the source files under `dir`, except the catalog: it is the source of the page, so it proves nothing.
fn read_all(dir: &Path, into: &mut String) {
    for entry in fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path()) {
        if entry.is_dir() {
            read_all(&entry, into);
        } else if !entry.ends_with("telemetry/catalog.rs") {
            *into += &fs::read_to_string(entry).expect("text");
        }
    }
}
