//! Reports a benchmark: the machine and the commit, then tables of measured values with their targets and verdicts.

#![allow(clippy::print_stdout, reason = "the report is the output of a benchmark")]

pub mod machine;
pub mod markdown;
pub mod number;

use std::time::Duration;

use anyhow::{Result, ensure};

/// A number and its unit, which [`number::measured`] scales for display.
#[derive(Clone, Copy, Debug)]
pub struct Value<'unit>(pub f64, pub &'unit str);

impl Value<'_> {
    pub fn bytes(len: u64) -> Self {
        Self(len as f64 / 1024.0, "KiB")
    }
}

impl From<Duration> for Value<'_> {
    fn from(time: Duration) -> Self {
        Self(time.as_secs_f64() * 1e6, "µs")
    }
}

impl From<u64> for Value<'_> {
    fn from(count: u64) -> Self {
        Self(count as f64, "")
    }
}

/// A bound for every value of a row, in the same unit.
#[derive(Clone, Copy, Debug)]
pub enum Target<V> {
    AtMost(V),
    AtLeast(V),
}

/// Prints each row when it is added, because a benchmark may run for an hour.
#[derive(Debug, Default)]
pub struct Report {
    /// The report for the documentation, which has rounded values and no targets.
    page: String,
    has_table: bool,
    missed: Vec<String>,
}

impl Report {
    /// Starts a report with the machine and the commit.
    pub fn start() -> Self {
        let mut report = Self::default();
        report.note(&machine::conditions());
        report
    }

    /// Adds a paragraph. The next row starts a new table.
    pub fn note(&mut self, text: &str) {
        println!("\n{text}");
        self.page += &format!("\n{text}\n");
        self.has_table = false;
    }

    pub fn section(&mut self, title: &str, about: &str) {
        self.note(&format!("### {title}\n\n{about}"));
    }

    /// Adds a row that has no target.
    pub fn add<'unit, V: Into<Value<'unit>>>(&mut self, what: &str, values: impl IntoIterator<Item = V>) {
        self.row(what, &values.into_iter().map(V::into).collect::<Vec<_>>(), "");
    }

    /// Adds a row with a target and the verdict.
    pub fn check<'unit, V: Into<Value<'unit>>>(
        &mut self,
        what: &str,
        values: impl IntoIterator<Item = V>,
        target: Target<V>,
    ) {
        let values: Vec<Value<'_>> = values.into_iter().map(V::into).collect();
        let (words, is_within, Value(bound, unit)): (_, fn(&f64, &f64) -> bool, _) = match target {
            Target::AtMost(bound) => ("at most", f64::le, bound.into()),
            Target::AtLeast(bound) => ("at least", f64::ge, bound.into()),
        };
        let is_met = values.iter().all(|value| is_within(&value.0, &bound));
        self.missed.extend((!is_met).then(|| what.to_owned()));
        let target = format!("{words} {}", number::measured(bound, unit));
        self.row(what, &values, &verdict(&target, Some(is_met)));
    }

    fn row(&mut self, what: &str, values: &[Value<'_>], verdict: &str) {
        if !std::mem::replace(&mut self.has_table, true) {
            println!("\n| {:72} | {:>24} | target |\n| --- | --- | --- |", "", "measured");
            self.page += "\n| | measured |\n| --- | --- |\n";
        }
        let [measured, rounded] = [number::measured, number::rounded]
            .map(|format| values.iter().map(|value| format(value.0, value.1)).collect::<Vec<_>>().join("; "));
        println!("| {what:72} | {measured:>24} | {verdict} |");
        self.page += &format!("| {what} | {rounded} |\n");
    }

    /// Returns the report for the documentation, with rounded values and without targets.
    pub fn page(&self) -> &str {
        &self.page
    }

    /// Fails if a target was missed. A benchmark whose targets are requirements exits with this result.
    pub fn require_targets(self) -> Result<()> {
        ensure!(self.missed.is_empty(), "these missed their targets:\n  {}", self.missed.join("\n  "));
        Ok(())
    }
}

/// Formats a target with its verdict, which is `None` if a value is missing.
pub fn verdict(target: &str, is_met: Option<bool>) -> String {
    format!("{target}: {}", is_met.map_or("open", |is_met| if is_met { "met" } else { "**not met**" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_value_beyond_its_target_fails_the_report_and_the_page_has_no_targets() {
        let mut report = Report::default();
        report.check("few", [1_234_u64, 2_000], Target::AtMost(2_000));
        report.check("many", [5_u64, 1], Target::AtLeast(2));
        assert_eq!(report.page(), "\n| | measured |\n| --- | --- |\n| few | 1200; 2000 |\n| many | 5; 1 |\n");
        assert!(report.require_targets().unwrap_err().to_string().ends_with("targets:\n  many"));
    }
}
