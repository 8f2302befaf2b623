//! Metrics by app, under its name. Their number is bounded, and those of a deleted app end.

use std::collections::BTreeMap;

use cluster_proto::{AppId, State, receipts::ReceiptKind};
use raft_store::tables::{AppRecord, OwedCount};

use super::page::Page;

/// The oldest apps have series of their own.
const NAMED_MAX: usize = 100;
/// All further ones together. No app can have this name.
const OTHERS: &str = "(others)";

/// The apps that there are, and what this node counted of them while it led.
#[derive(Debug, Default)]
pub(super) struct Apps {
    labels: BTreeMap<AppId, String>,
    counted: BTreeMap<String, Counted>,
}

#[derive(Debug)]
struct Counted {
    pushes: u64,
    by_state: BTreeMap<&'static str, u64>,
}

impl Default for Counted {
    /// Every series is there before it grows, or its first increase would be missed.
    fn default() -> Self {
        let ends = State::ALL.into_iter().filter(|state| *state != State::Pending);
        Self { pushes: 0, by_state: ends.map(|state| (state.name(), 0)).collect() }
    }
}

impl Apps {
    /// `apps`: all, by number.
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
                ReceiptKind::Reported(_) | ReceiptKind::Purged => {}
            }
        }
    }

    pub(super) fn show_counted(&self, page: &mut Page) {
        let mut pushes = page.counter("carillon_app_pushes_total", "pushes accepted while this node led");
        self.counted.iter().for_each(|(app, counted)| pushes.with(&[("app", app)], counted.pushes));
        let help = "terminals for which a push reached a state while this node led";
        let mut outcomes = page.counter("carillon_app_outcomes_total", help);
        for (app, counted) in &self.counted {
            for (state, count) in &counted.by_state {
                outcomes.with(&[("app", app), ("state", state)], count);
            }
        }
    }

    pub(super) fn show_bindings(&self, page: &mut Page, bindings: &BTreeMap<AppId, u64>) {
        self.gauge(page, "carillon_app_bindings", "terminals that are connected", bindings, |count| *count);
    }

    pub(super) fn show_records(&self, page: &mut Page, records: &BTreeMap<AppId, AppRecord>) {
        self.gauge(page, "carillon_app_terminals", "registered terminals", records, |app| app.terminals);
        let help = "bytes of pushes and retained messages that are kept";
        self.gauge(page, "carillon_app_stored_bytes", help, records, |app| app.stored_bytes);
    }

    pub(super) fn show_owed(&self, page: &mut Page, owed: &BTreeMap<AppId, OwedCount>) {
        let help = "pushes that some terminal must still get";
        self.gauge(page, "carillon_app_owed_pushes", help, owed, |owed| owed.pushes);
        let help = "terminals that must still get a push, added up over the pushes";
        self.gauge(page, "carillon_app_owed_deliveries", help, owed, |owed| owed.deliveries);
    }

    fn gauge<T>(
        &self,
        page: &mut Page,
        name: &str,
        help: &str,
        of: &BTreeMap<AppId, T>,
        value: fn(&T) -> u64,
    ) {
        let mut sums = BTreeMap::<_, u64>::new();
        for (app, label) in &self.labels {
            *sums.entry(label).or_default() += of.get(app).map_or(0, value);
        }
        let mut family = page.gauge(name, help);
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
