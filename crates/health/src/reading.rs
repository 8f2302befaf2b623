//! The health of a subject at one moment, and which subjects are shown if there are too many.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use crate::catalog::Kind;

/// The most subjects shown of one kind and app.
pub(crate) const PER_KIND_AND_APP_MAX: usize = 100;
/// The most subjects shown in total.
pub(crate) const TOTAL_MAX: usize = 1_000;

/// How urgently somebody should act. The numbers are the values of the metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The subject works, or has failed too briefly to matter.
    Ok = 0,
    /// Somebody should act.
    Warning = 1,
    /// Something does not work, or soon will not.
    Problem = 2,
}

impl Severity {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Problem => "problem",
        }
    }

    pub(crate) fn after(kind: Kind, lasted: Duration) -> Self {
        let rules = kind.rules();
        match lasted.as_secs() {
            seconds if seconds >= rules.problem_s => Self::Problem,
            seconds if seconds >= rules.warning_s => Self::Warning,
            _ => Self::Ok,
        }
    }
}

/// The health of one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading {
    /// What the subject is.
    pub kind: Kind,
    /// The name of the subject's app, or empty.
    pub app: String,
    /// Tells the subjects of one kind and app apart.
    pub name: String,
    /// The verdict.
    pub severity: Severity,
    /// How long the subject has been failing.
    pub lasted: Duration,
    /// The latest failure, or empty after a success.
    pub why: String,
}

impl Reading {
    /// Names the subject for people.
    pub fn subject(&self) -> String {
        let subject = self.fill(self.kind.rules().subject);
        if self.app.is_empty() { subject } else { format!("app {:?}: {subject}", self.app) }
    }

    /// Says what to do about a failure.
    pub fn advice(&self) -> String {
        self.fill(self.kind.rules().advice)
    }

    fn fill(&self, template: &str) -> String {
        template.replace("{app}", &self.app).replace("{name}", &self.name)
    }

    fn key(&self) -> (Kind, &str, &str) {
        (self.kind, &self.app, &self.name)
    }
}

/// Keeps the worst reading of each subject. Healthy subjects are left out first, and apps and kinds then take turns, so
/// that one app cannot hide the failures of another.
pub(crate) fn select(mut readings: Vec<Reading>) -> Vec<Reading> {
    readings.sort_by(|a, b| a.key().cmp(&b.key()).then((b.severity, b.lasted).cmp(&(a.severity, a.lasted))));
    readings.dedup_by(|a, b| a.key() == b.key());
    readings.sort_by_key(|reading| Reverse(reading.severity));
    let mut counts = BTreeMap::<_, usize>::new();
    let with_turn = |reading: Reading| {
        let count = counts.entry((reading.kind, reading.app.clone())).or_default();
        *count += 1;
        (*count <= PER_KIND_AND_APP_MAX).then_some((*count, reading))
    };
    let mut turns: Vec<_> = readings.into_iter().filter_map(with_turn).collect();
    turns.sort_by_key(|(turn, reading)| (Reverse(reading.severity), *turn));
    turns.into_iter().take(TOTAL_MAX).map(|(_, reading)| reading).collect()
}
