//! Writes the Prometheus text format for metrics that bypass the recorder.
//!
//! Such metrics are rendered afresh each time, so a stale series disappears. Their help texts come from the catalog.

use std::fmt::{Display, Write as _};

use super::catalog::{self, Kind, Metric};

/// The text of several metrics.
#[derive(Debug, Default)]
pub(super) struct Page(String);

/// A metric whose samples are being written.
pub(super) struct Family<'a> {
    text: &'a mut String,
    name: &'a str,
}

impl Page {
    pub(super) fn gauge<'a>(&'a mut self, name: &'a str) -> Family<'a> {
        self.family(name, Kind::Gauge)
    }

    pub(super) fn counter<'a>(&'a mut self, name: &'a str) -> Family<'a> {
        self.family(name, Kind::Counter)
    }

    pub(super) fn histogram<'a>(&'a mut self, name: &'a str) -> Family<'a> {
        self.family(name, Kind::Histogram)
    }

    fn family<'a>(&'a mut self, name: &'a str, kind: Kind) -> Family<'a> {
        let help = catalog::all().find(|metric| metric.name == name).map(Metric::help).unwrap_or_default();
        // Writing to a String does not fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {}", kind.name());
        Family { text: &mut self.0, name }
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }
}

impl Family<'_> {
    /// Writes the metric's only sample.
    pub(super) fn is(&mut self, value: impl Display) {
        self.with(&[], value);
    }

    pub(super) fn with(&mut self, labels: &[(&str, &dyn Display)], value: impl Display) {
        self.part("", labels, value);
    }

    /// Writes a sample whose name has a suffix, such as a histogram's `_bucket`.
    pub(super) fn part(&mut self, suffix: &str, labels: &[(&str, &dyn Display)], value: impl Display) {
        let label = |(name, value): &(&str, &dyn Display)| {
            let value = value.to_string().replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            format!("{name}=\"{value}\"")
        };
        let labels = labels.iter().map(label).collect::<Vec<_>>().join(",");
        let (open, close) = if labels.is_empty() { ("", "") } else { ("{", "}") };
        let _ = writeln!(self.text, "{}{suffix}{open}{labels}{close} {value}", self.name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_of_a_label_stays_text() {
        let mut page = Page::default();
        page.gauge("carillon_app_terminals").with(&[("app", &"a\"b\\c\nd"), ("n", &7)], 1.5);
        assert_eq!(
            page.into_text(),
            "# HELP carillon_app_terminals Leader only. Registered terminals. Labels: `app`.\n\
             # TYPE carillon_app_terminals gauge\n\
             carillon_app_terminals{app=\"a\\\"b\\\\c\\nd\",n=\"7\"} 1.5\n"
        );
    }
}
