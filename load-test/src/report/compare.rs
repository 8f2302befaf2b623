//! Groups the results that can be compared: those of the same scenario with the same options.

use std::collections::BTreeSet;

use super::Spread;
use crate::{latency::Latencies, outcome::Outcome};

#[derive(Debug)]
pub(super) struct Comparison<'a> {
    pub(super) scenario: &'a str,
    pub(super) conditions: &'a [(String, String)],
    /// In the order of the results. The first broker is the baseline.
    pub(super) brokers: Vec<Broker<'a>>,
}

/// One broker's runs within a comparison.
#[derive(Debug)]
pub(super) struct Broker<'a> {
    pub(super) name: &'a str,
    /// The broker's index on the page, which gives it the same colour in every plot.
    pub(super) colour: usize,
    /// Never empty.
    pub(super) runs: Vec<&'a Outcome>,
}

pub(super) fn comparisons(outcomes: &[Outcome]) -> Vec<Comparison<'_>> {
    let mut names: Vec<&str> = Vec::new();
    let mut all: Vec<Comparison<'_>> = Vec::new();
    for outcome in outcomes {
        let scenario = outcome.scenario.as_str();
        let name = outcome.broker.as_str();
        let conditions = outcome.conditions.as_slice();
        let colour = find_or_add(&mut names, |known| *known == name, || name);
        let place = find_or_add(
            &mut all,
            |known| known.scenario == scenario && known.conditions == conditions,
            || Comparison { scenario, conditions, brokers: Vec::new() },
        );
        let brokers = &mut all[place].brokers;
        let place = find_or_add(
            brokers,
            |known| known.colour == colour,
            || Broker { name, colour, runs: Vec::new() },
        );
        brokers[place].runs.push(outcome);
    }
    all
}

fn find_or_add<T>(all: &mut Vec<T>, is: impl Fn(&T) -> bool, new: impl FnOnce() -> T) -> usize {
    all.iter().position(is).unwrap_or_else(|| {
        all.push(new());
        all.len() - 1
    })
}

impl<'a> Comparison<'a> {
    /// Returns the scenario's name, with the conditions that distinguish this comparison from others on the page.
    pub(super) fn title(&self, all: &[Self]) -> String {
        let same: Vec<&Self> = all.iter().filter(|other| other.scenario == self.scenario).collect();
        let tells =
            |condition: &&(String, String)| same.iter().any(|other| !other.conditions.contains(condition));
        let differing = self.conditions.iter().filter(tells).map(|(name, value)| format!(", {name} {value}"));
        std::iter::once(self.scenario.to_owned()).chain(differing).collect()
    }

    /// Returns the names of the operations that have latencies.
    pub(super) fn timed(&self) -> BTreeSet<&'a str> {
        let runs = self.brokers.iter().flat_map(|broker| broker.runs.iter().copied());
        runs.flat_map(|run| run.latencies.keys()).map(String::as_str).collect()
    }
}

impl<'a> Broker<'a> {
    /// Returns the spread of a figure over all runs, or `None` if no run has it.
    pub(super) fn figure(&self, name: &str) -> Option<Spread> {
        Spread::of(self.runs.iter().filter_map(|run| run.figure(name)))
    }

    /// Returns the merged latencies of all runs.
    pub(super) fn latencies(&self, what: &str) -> Latencies {
        let mut all = Latencies::default();
        for latencies in self.runs.iter().filter_map(|run| run.latencies.get(what)) {
            all.add(latencies);
        }
        all
    }

    /// Returns the run that the plots over time show: the one whose first figure is closest to the median.
    pub(super) fn typical_run(&self) -> &'a Outcome {
        let first = self.runs[0];
        let Some(name) = first.figures.first().map(|figure| figure.name.as_str()) else { return first };
        let median = self.figure(name).map_or(0.0, |spread| spread.median);
        let distance = |run: &Outcome| run.figure(name).map_or(f64::INFINITY, |value| (value - median).abs());
        let nearest = self.runs.iter().copied().min_by(|a, b| distance(a).total_cmp(&distance(b)));
        nearest.unwrap_or(first)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::outcome::{Figure, Second};

    pub(in crate::report) fn fan_out(broker: &str, subscribers: u32, rate: f64) -> Outcome {
        let mut latencies = Latencies::default();
        (1..=1000).for_each(|number| latencies.record_ns(number * 100_000));
        let second = |at: u32| Second {
            at_s: f64::from(at),
            connected: subscribers.into(),
            received: rate as u64,
            server_cpu_s: 0.9,
            server_resident_kib: 20 * 1024,
            ..Second::default()
        };
        Outcome {
            scenario: "fanout".into(),
            broker: broker.into(),
            command: format!("carillon-load fanout --subscribers {subscribers}"),
            began_at_s: 1_735_689_600,
            conditions: vec![("subscribers".into(), subscribers.to_string())],
            figures: vec![Figure { name: "deliveries/s".into(), value: rate, unit: "/s".into() }],
            latencies: [("delivery".to_owned(), latencies)].into(),
            seconds: (1..=10).map(second).collect(),
            processes: Vec::new(),
            warnings: Vec::new(),
        }
    }

    #[test]
    fn runs_under_other_conditions_are_not_compared() {
        let outcomes = [fan_out("a", 10, 1.0), fan_out("a", 1000, 1.0), fan_out("b", 10, 1.0)];
        let compared = comparisons(&outcomes);
        let names: Vec<Vec<&str>> =
            compared.iter().map(|one| one.brokers.iter().map(|broker| broker.name).collect()).collect();
        assert_eq!(names, [vec!["a", "b"], vec!["a"]]);
    }

    #[test]
    fn several_runs_of_a_broker_count_as_one_by_their_median() {
        let outcomes = [fan_out("a", 10, 100.0), fan_out("a", 10, 900.0), fan_out("a", 10, 110.0)];
        let compared = comparisons(&outcomes);
        let broker = &compared[0].brokers[0];
        assert_eq!(
            broker.figure("deliveries/s"),
            Some(Spread { lowest: 100.0, median: 110.0, highest: 900.0 })
        );
        assert_eq!(broker.latencies("delivery").count(), 3000);
        assert_eq!(broker.typical_run().figure("deliveries/s"), Some(110.0));
    }
}
