//! The results of one benchmark row: medians over all rounds, ratios to the other programs, and whether the aims are met.

use std::collections::BTreeMap;

use bench_report::number::measured;

use super::{
    contestants::{Absence, Subject},
    rows::{Aim, Better, Measure, Row},
};
use crate::{outcome::Outcome, report::Spread};

#[derive(Debug)]
pub(super) struct RowResults {
    pub(super) row: &'static Row,
    /// One outcome for each round.
    pub(super) outcomes: BTreeMap<Subject, Vec<Outcome>>,
    /// Why a subject lacks some or all of its outcomes.
    pub(super) absent: BTreeMap<Subject, Absence>,
}

/// An aim and its verdict.
#[derive(Debug, PartialEq)]
pub(super) struct Judged {
    pub(super) aim: String,
    /// `None` if a value to compare with is missing.
    pub(super) met: Option<bool>,
    /// The other brokers that the aim refers to and that were not measured.
    pub(super) without: Vec<Subject>,
}

impl RowResults {
    pub(super) fn new(row: &'static Row, absent: BTreeMap<Subject, Absence>) -> Self {
        Self { row, outcomes: BTreeMap::new(), absent }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes.values().flatten()
    }

    /// Returns the median over all rounds.
    pub(super) fn value(&self, subject: Subject, figure: &str) -> Option<f64> {
        let values = self.outcomes.get(&subject)?.iter().filter_map(|outcome| outcome.figure(figure));
        Spread::of(values).map(|spread| spread.median)
    }

    /// Formats a value of this figure with its unit.
    pub(super) fn show(&self, value: f64, figure: &str) -> String {
        measured(value, self.unit(figure))
    }

    pub(super) fn unit(&self, figure: &str) -> &str {
        let known = self.all().flat_map(|outcome| &outcome.figures).find(|known| known.name == figure);
        known.map_or("", |known| known.unit.as_str())
    }

    /// Returns how many times better Carillon's value is than `other`.
    pub(super) fn advantage(&self, measure: &Measure, other: Option<f64>) -> Option<f64> {
        let own = self.value(Subject::Carillon, measure.figure)?;
        let other = other?;
        let ratio = if measure.better == Better::More { own / other } else { other / own };
        ratio.is_finite().then_some(ratio)
    }

    pub(super) fn judge(&self, measure: &Measure, aim: Aim) -> Judged {
        let lead = |subject| self.advantage(measure, self.value(subject, measure.figure));
        let reaches = |lead: Option<f64>, times: f64| lead.map(|lead| lead >= times);
        // The lead over the best other broker is the smallest, so it comes first.
        let mut leads: Vec<f64> = self.row.peers.iter().copied().filter_map(lead).collect();
        leads.sort_by(f64::total_cmp);
        let unmeasured =
            self.row.peers.iter().copied().filter(|peer| self.value(*peer, measure.figure).is_none());
        let without = match aim {
            Aim::BestPeer(_) => unmeasured.collect(),
            _ => Vec::new(),
        };
        let (aim, met) = match aim {
            Aim::Value(value) => (self.show(value, measure.figure), self.is_within(measure, Some(value))),
            Aim::Released(times) => (format!("{times}× released"), reaches(lead(Subject::Released), times)),
            Aim::BestPeer(times) => {
                (format!("{times}× the best other broker"), reaches(leads.first().copied(), times))
            }
            Aim::Limit(share) => (format!("{share}× the limit"), reaches(lead(Subject::Limit), share)),
            Aim::Figure(times, figure) => {
                let bound = self.value(Subject::Carillon, figure).map(|value| times * value);
                (format!("{times}× {figure}"), self.is_within(measure, bound))
            }
        };
        Judged { aim, met, without }
    }

    fn is_within(&self, measure: &Measure, bound: Option<f64>) -> Option<bool> {
        let own = self.value(Subject::Carillon, measure.figure)?;
        let bound = bound?;
        Some(if measure.better == Better::More { own >= bound } else { own <= bound })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::{
        bench::rows::ROWS,
        outcome::{Figure, Outcome},
    };

    /// Returns results of the named row in which its first figure has these values.
    pub(in crate::bench) fn found(name: &str, values: &[(Subject, &[f64])]) -> RowResults {
        let row = ROWS.iter().find(|row| row.name == name).expect("a row");
        let outcome = |subject: Subject, value: f64| Outcome {
            scenario: "fanout".into(),
            broker: subject.to_string(),
            command: String::new(),
            began_at_s: 0,
            conditions: Vec::new(),
            figures: vec![Figure { name: row.measures[0].figure.into(), value, unit: String::new() }],
            latencies: BTreeMap::new(),
            seconds: Vec::new(),
            processes: Vec::new(),
            warnings: Vec::new(),
        };
        let mut found = RowResults::new(row, BTreeMap::new());
        for &(subject, values) in values {
            found.outcomes.insert(subject, values.iter().map(|value| outcome(subject, *value)).collect());
        }
        found
    }

    fn judged(found: &RowResults) -> Vec<Judged> {
        let measure = &found.row.measures[0];
        measure.aims.iter().map(|aim| found.judge(measure, *aim)).collect()
    }

    fn met(name: &str, values: &[(Subject, &[f64])]) -> Vec<Option<bool>> {
        judged(&found(name, values)).iter().map(|judged| judged.met).collect()
    }

    #[test]
    fn aims_are_judged_by_medians_against_the_best_other_broker_and_the_limit() {
        let beside = |rumqttd: f64| {
            let rounds: [(Subject, &[f64]); 4] = [
                (Subject::Carillon, &[2e6, 9e6, 1.9e6]),
                (Subject::Mosquitto, &[136e3]),
                (Subject::Rumqttd, &[rumqttd]),
                (Subject::Limit, &[3e6]),
            ];
            met("fanout", &rounds)
        };
        assert_eq!(beside(0.9e6), [Some(true), None, Some(false)]);
        assert_eq!(beside(1e6), [Some(false), None, Some(false)]);
    }

    #[test]
    fn an_aim_is_open_while_there_is_nothing_to_judge() {
        assert_eq!(met("fanout", &[(Subject::Carillon, &[2e6])]), [None, None, None]);
        assert_eq!(
            met("p2p-qos1", &[(Subject::Carillon, &[2e6]), (Subject::Mosquitto, &[1.0])]),
            [None, Some(true)]
        );
    }

    #[test]
    fn an_aim_is_the_same_multiple_of_the_released_carillon_on_a_slower_machine() {
        let beside = |own: f64| {
            judged(&found("p2p-qos2", &[(Subject::Carillon, &[own]), (Subject::Released, &[600.0])]))
        };
        assert_eq!(
            beside(910.0),
            [Judged { aim: "1.5× released".into(), met: Some(true), without: Vec::new() }]
        );
        assert_eq!(beside(890.0)[0].met, Some(false));
    }

    #[test]
    fn less_is_better_for_times() {
        let beside =
            |own: f64| met("push-latency", &[(Subject::Carillon, &[own]), (Subject::Released, &[7_400.0])]);
        assert_eq!((beside(7_390.0), beside(7_410.0)), (vec![Some(true)], vec![Some(false)]));
        let peers: [(Subject, &[f64]); 3] =
            [(Subject::Carillon, &[130.0]), (Subject::Mosquitto, &[112.0]), (Subject::Rumqttd, &[190.0])];
        assert_eq!(met("p2p-latency", &peers), [None, Some(false)]);
    }
}
