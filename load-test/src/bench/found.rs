//! What a row came to: figures over all rounds, beside those of others, and whether the aims are met.

use std::{collections::BTreeMap, time::Duration};

use super::rows::{Aim, Better, Measure, Row};
use crate::{
    outcome::Outcome,
    report::{Spread, measured},
};

/// What was measured in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Carillon,
    Mosquitto,
    /// The relay that only copies bytes.
    Limit,
}

#[derive(Debug)]
pub(super) struct Found {
    pub(super) row: &'static Row,
    /// One for each round.
    pub(super) outcomes: BTreeMap<Subject, Vec<Outcome>>,
}

/// An aim, and what became of it.
#[derive(Debug, PartialEq)]
pub(super) struct Judged {
    pub(super) aim: String,
    /// None: something to compare with is missing.
    pub(super) met: Option<bool>,
}

impl Found {
    pub(super) fn all(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes.values().flatten()
    }

    /// The median over the rounds.
    pub(super) fn value(&self, subject: Subject, figure: &str) -> Option<f64> {
        let values = self.outcomes.get(&subject)?.iter().filter_map(|outcome| outcome.figure(figure));
        Spread::of(values).map(|spread| spread.median)
    }

    /// A value of this figure as it is read.
    pub(super) fn show(&self, value: f64, figure: &str) -> String {
        let known = self.all().flat_map(|outcome| &outcome.figures).find(|known| known.name == figure);
        measured(value, known.map_or("", |known| known.unit.as_str()))
    }

    /// How many times better Carillon is than something that has `other`.
    pub(super) fn advantage(&self, measure: &Measure, other: Option<f64>) -> Option<f64> {
        let (own, other) = (self.value(Subject::Carillon, measure.figure)?, other?);
        let ratio = if measure.better == Better::More { own / other } else { other / own };
        ratio.is_finite().then_some(ratio)
    }

    pub(super) fn judge(&self, measure: &Measure, aim: Aim, fsync: Duration) -> Judged {
        let bound = self.bound(measure, aim, fsync);
        let own = self.value(Subject::Carillon, measure.figure);
        let met = bound.zip(own).map(|(bound, own)| match measure.better {
            Better::More => own >= bound,
            Better::Less => own <= bound,
        });
        let aim = match aim {
            Aim::Value(value) => self.show(value, measure.figure),
            Aim::Mosquitto(times) => format!("{times}×"),
            Aim::Limit(times) => format!("within {times}× of the limit"),
            Aim::Fsyncs(times) => format!("{times} fsyncs and 1 ms"),
            Aim::Figure(times, figure) => format!("{times}× {figure}"),
        };
        Judged { aim, met }
    }

    fn bound(&self, measure: &Measure, aim: Aim, fsync: Duration) -> Option<f64> {
        let better_than = |subject, times: f64| {
            let value = self.value(subject, measure.figure)?;
            Some(if measure.better == Better::More { value * times } else { value / times })
        };
        match aim {
            Aim::Value(value) => Some(value),
            Aim::Mosquitto(times) => better_than(Subject::Mosquitto, times),
            Aim::Limit(times) => better_than(Subject::Limit, times.recip()),
            // Latencies are figures in microseconds.
            Aim::Fsyncs(times) => Some(times * fsync.as_secs_f64() * 1e6 + 1e3),
            Aim::Figure(times, figure) => self.value(Subject::Carillon, figure).map(|value| times * value),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::{
        bench::rows::ROWS,
        outcome::{Figure, Outcome},
    };

    /// What the row of this name came to with these values of its first figure.
    pub(in crate::bench) fn found(name: &str, values: &[(Subject, &[f64])]) -> Found {
        let row = ROWS.iter().find(|row| row.name == name).expect("a row");
        let outcome = |value: &f64| Outcome {
            scenario: "fanout".into(),
            broker: "a".into(),
            command: String::new(),
            began_at_s: 0,
            conditions: Vec::new(),
            figures: vec![Figure { name: row.measures[0].figure.into(), value: *value, unit: String::new() }],
            latencies: BTreeMap::new(),
            seconds: Vec::new(),
            warnings: Vec::new(),
        };
        let outcomes =
            values.iter().map(|(subject, values)| (*subject, values.iter().map(outcome).collect())).collect();
        Found { row, outcomes }
    }

    fn judged(found: &Found) -> Vec<Judged> {
        let measure = &found.row.measures[0];
        measure.aims.iter().map(|aim| found.judge(measure, *aim, Duration::from_micros(300))).collect()
    }

    #[test]
    fn aims_are_judged_by_medians_against_mosquitto_and_the_limit() {
        let rounds: [(Subject, &[f64]); 3] = [
            (Subject::Carillon, &[2e6, 9e6, 1.9e6]),
            (Subject::Mosquitto, &[136e3]),
            (Subject::Limit, &[3e6]),
        ];
        let aims = judged(&found("fanout", &rounds));
        let wanted = [("14.2×", Some(true)), ("within 1.3× of the limit", Some(false))];
        assert_eq!(aims, wanted.map(|(aim, met)| Judged { aim: aim.into(), met }));
    }

    #[test]
    fn an_aim_is_open_while_there_is_nothing_to_judge() {
        let aims = judged(&found("fanout", &[(Subject::Carillon, &[2e6])]));
        assert_eq!(aims[1], Judged { aim: "within 1.3× of the limit".into(), met: None });
    }

    #[test]
    fn less_is_better_for_times() {
        let found = found("push-latency", &[(Subject::Carillon, &[2_000.0])]);
        assert_eq!(judged(&found)[0].met, Some(false));
        assert_eq!(found.advantage(&found.row.measures[0], Some(4_000.0)), Some(2.0));
    }
}
