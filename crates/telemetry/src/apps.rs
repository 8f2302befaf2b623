//! Per-app metrics, labelled with the app's name.
//!
//! The number of series is bounded, and the series of a deleted app disappear.

use std::collections::BTreeMap;

use cluster_proto::{AppId, State, receipts::ReceiptKind};
use tables::{AppRecord, OwedCount};

use super::page::Page;

/// How many apps, oldest first, have their own series.
const NAMED_MAX: usize = 100;
/// The label for the sum of all other apps. No app can have this name.
const OTHERS: &str = "(others)";

/// The existing apps, and the counts that this node collected for them as leader.
#[derive(Debug, Default)]
pub(super) struct Apps {
    labels: BTreeMap<AppId, String>,
    counted: BTreeMap<String, Counted>,
}

#[derive(Debug)]
struct Counted {
    pushes: u64,
    handed_over: u64,
    by_state: BTreeMap<&'static str, u64>,
}

impl Default for Counted {
    /// Starts every series at 0, because Prometheus would otherwise miss its first increase.
    fn default() -> Self {
        let ends = State::ALL.into_iter().filter(|state| *state != State::Pending);
        Self { pushes: 0, handed_over: 0, by_state: ends.map(|state| (state.name(), 0)).collect() }
    }
}

impl Apps {
    /// Updates the list of apps. `apps` holds all of them, ordered by number.
    pub(super) fn follow(&mut self, apps: Vec<(AppId, String)>) {
        let label = |(place, (app, name))| (app, if place < NAMED_MAX { name } else { OTHERS.to_owned() });
        self.labels = apps.into_iter().enumerate().map(label).collect();
        let mut before = std::mem::take(&mut self.counted);
        for label in self.labels.values().take(NAMED_MAX + 1) {
            self.counted.insert(label.clone(), before.remove(label).unwrap_or_default());
        }
    }

    pub(super) fn count(&mut self, tally: Vec<(AppId, ReceiptKind, u64)>) {
        for (app, kind, count) in tally {
            let Some(counted) = self.labels.get(&app).and_then(|label| self.counted.get_mut(label)) else {
                continue;
            };
            match kind {
                ReceiptKind::Accepted => counted.pushes += count,
                ReceiptKind::State(state) => *counted.by_state.entry(state.name()).or_default() += count,
                ReceiptKind::HandedOver => counted.handed_over += count,
                ReceiptKind::Reported(_) | ReceiptKind::Marked(_) | ReceiptKind::Purged => {}
            }
        }
    }

    pub(super) fn show_counted(&self, page: &mut Page) {
        let mut pushes = page.counter("carillon_app_pushes_total");
        self.counted.iter().for_each(|(app, counted)| pushes.with(&[("app", app)], counted.pushes));
        let mut handed_over = page.counter("carillon_app_handed_over_total");
        self.counted.iter().for_each(|(app, counted)| handed_over.with(&[("app", app)], counted.handed_over));
        let mut outcomes = page.counter("carillon_app_outcomes_total");
        for (app, counted) in &self.counted {
            for (state, count) in &counted.by_state {
                outcomes.with(&[("app", app), ("state", state)], count);
            }
        }
    }

    pub(super) fn show_bindings(&self, page: &mut Page, bindings: &BTreeMap<AppId, u64>) {
        self.gauge(page, "carillon_app_bindings", bindings, |count| *count);
    }

    pub(super) fn show_records(&self, page: &mut Page, records: &BTreeMap<AppId, AppRecord>) {
        self.gauge(page, "carillon_app_terminals", records, |app| app.terminals);
        self.gauge(page, "carillon_app_stored_bytes", records, |app| app.stored_bytes);
    }

    pub(super) fn show_owed(&self, page: &mut Page, owed: &BTreeMap<AppId, OwedCount>) {
        self.gauge(page, "carillon_app_owed_pushes", owed, |owed| owed.pushes);
        self.gauge(page, "carillon_app_owed_deliveries", owed, |owed| owed.deliveries);
    }

    fn gauge<T>(&self, page: &mut Page, name: &str, of: &BTreeMap<AppId, T>, value: fn(&T) -> u64) {
        let mut sums = BTreeMap::<_, u64>::new();
        for (app, label) in &self.labels {
            *sums.entry(label).or_default() += of.get(app).map_or(0, value);
        }
        let mut family = page.gauge(name);
        sums.into_iter().for_each(|(app, sum)| family.with(&[("app", app)], sum));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(numbers: impl Iterator<Item = u32>) -> Vec<(AppId, String)> {
        numbers.map(|number| (AppId(number), format!("app-{number}"))).collect()
    }

    fn shown(apps: &Apps) -> String {
        let mut page = Page::default();
        apps.show_counted(&mut page);
        apps.show_bindings(&mut page, &(0..1_000).map(|number| (AppId(number), 2)).collect());
        page.into_text()
    }

    #[test]
    fn apps_beyond_the_first_hundred_are_added_up() {
        let mut apps = Apps::default();
        apps.follow(named(0..1_000));
        apps.count([99, 100, 999].map(|app| (AppId(app), ReceiptKind::Accepted, 5)).into());
        let text = shown(&apps);
        assert_eq!(text.matches("carillon_app_pushes_total{").count(), NAMED_MAX + 1);
        for line in
            ["pushes_total{app=\"app-99\"} 5", "pushes_total{app=\"(others)\"} 10", "{app=\"(others)\"} 1800"]
        {
            assert!(text.contains(line), "{line}");
        }
    }

    #[test]
    fn a_deleted_app_has_no_series_and_the_others_keep_their_counts() {
        let mut apps = Apps::default();
        apps.follow(named(0..2));
        apps.count([0, 1].map(|app| (AppId(app), ReceiptKind::State(State::Expired), 7)).into());
        apps.follow(named(0..1));
        let text = shown(&apps);
        assert!(text.contains("{app=\"app-0\",state=\"expired\"} 7\n") && !text.contains("app-1"), "{text}");
    }
}
