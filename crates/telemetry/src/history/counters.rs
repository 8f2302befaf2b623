//! What this node has counted since its last sample.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use cluster_grpc::admin::{CountedFigures, CountedStep};
use cluster_proto::{AppId, receipts::ReceiptKind};
use control::Load;
use metrics::{Counter, CounterFn, Gauge, GaugeFn, Key};
use parking_lot::Mutex;
use tables::OwedCount;

use super::figures::{APPS_MAX, entry};

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pushes: Arc<AtomicU64>,
    deliveries: Arc<AtomicU64>,
    connects: Arc<AtomicU64>,
    refusals: Arc<AtomicU64>,
    drops: Arc<AtomicU64>,
    online: Arc<AtomicU64>,
    apps: Arc<Mutex<Vec<CountedFigures>>>,
    levels: Mutex<Levels>,
}

/// What only the leader knows of each app.
#[derive(Debug, Default)]
struct Levels {
    online: Option<BTreeMap<AppId, u64>>,
    backlog: Option<BTreeMap<AppId, u64>>,
}

impl Counters {
    pub(crate) fn tee_counter(&self, key: &Key, counter: Counter) -> Counter {
        let copy = match key.name() {
            "carillon_pushes_accepted_total" => &self.pushes,
            "carillon_edge_deliveries_total" => &self.deliveries,
            "carillon_edge_connects_total" => &self.connects,
            "carillon_edge_connects_refused_total" | "carillon_edge_turned_away_total" => &self.refusals,
            "carillon_edge_transient_dropped_total" | "carillon_link_transient_dropped_total"
                if key.labels().all(|label| label.value() != "quiet-hours") =>
            {
                &self.drops
            }
            _ => return counter,
        };
        Counter::from_arc(Arc::new(Tee(counter, Arc::clone(copy))))
    }

    pub(crate) fn tee_gauge(&self, key: &Key, gauge: Gauge) -> Gauge {
        match key.name() {
            "carillon_edge_bindings" => Gauge::from_arc(Arc::new(Tee(gauge, Arc::clone(&self.online)))),
            _ => gauge,
        }
    }

    /// Returns the counter for `key` if it is one that an edge keeps by app. These are not exported, because an edge
    /// could not remove the series of a deleted app.
    pub(crate) fn app_counter(&self, key: &Key) -> Option<Counter> {
        let add: fn(&mut CountedFigures, u64) = match key.name() {
            "history_connects" => |app, count| app.connects += count,
            "history_refusals" => |app, count| app.refusals += count,
            "history_drops" => |app, count| app.drops += count,
            _ => return None,
        };
        let id = key.labels().next()?.value().parse().ok()?;
        Some(Counter::from_arc(Arc::new(AppCounter { apps: Arc::clone(&self.apps), id, add })))
    }

    /// Counts the pushes and dropped deliveries that this node applied as leader.
    pub(crate) fn count_applied(&self, tally: &[(AppId, ReceiptKind, u64)]) {
        let mut apps = self.apps.lock();
        for (app, kind, count) in tally {
            let (pushes, drops) = match kind {
                ReceiptKind::Accepted => (*count, 0),
                ReceiptKind::State(state) if state.name() == "dropped" => (0, *count),
                _ => continue,
            };
            self.drops.fetch_add(drops, Ordering::Relaxed);
            if let Some(app) = entry(&mut apps, app.0.into(), APPS_MAX) {
                app.pushes += pushes;
                app.drops += drops;
            }
        }
    }

    /// Sets the apps' levels for the next sample. Both arguments are absent unless this node is the leader.
    pub(crate) fn set_levels(&self, load: Option<&Load>, owed: Option<&BTreeMap<AppId, OwedCount>>) {
        let complete = load.filter(|load| load.has_all_bindings);
        *self.levels.lock() = Levels {
            online: complete.map(|load| load.bindings.clone()),
            backlog: owed.map(|owed| owed.iter().map(|(app, owed)| (*app, owed.deliveries)).collect()),
        };
    }

    /// Returns the counts and starts again from zero.
    pub(super) fn take(&self, cpu: Duration, memory_bytes: Option<u64>) -> CountedStep {
        let [pushes, deliveries, connects, refusals, drops] =
            [&self.pushes, &self.deliveries, &self.connects, &self.refusals, &self.drops]
                .map(|count| count.swap(0, Ordering::Relaxed));
        let online = self.online.load(Ordering::Relaxed);
        let mut apps = std::mem::take(&mut *self.apps.lock());
        let levels = std::mem::take(&mut *self.levels.lock());
        for (app, online) in levels.online.iter().flatten() {
            if let Some(app) = entry(&mut apps, app.0.into(), APPS_MAX) {
                app.online = Some(*online);
            }
        }
        for (app, backlog) in levels.backlog.iter().flatten().filter(|(_, backlog)| **backlog > 0) {
            if let Some(app) = entry(&mut apps, app.0.into(), APPS_MAX) {
                app.backlog = Some(*backlog);
            }
        }
        apps.shrink_to_fit();
        let figures = CountedFigures {
            connects,
            refusals,
            drops,
            cpu_us: cpu.as_micros() as u64,
            memory_bytes,
            backlog: levels.backlog.map(|by_app| by_app.values().sum()),
            has_presence: levels.online.is_some(),
            ..Default::default()
        };
        CountedStep { online, pushes, deliveries, figures: Some(figures), apps, ..Default::default() }
    }
}

struct AppCounter {
    apps: Arc<Mutex<Vec<CountedFigures>>>,
    id: u64,
    add: fn(&mut CountedFigures, u64),
}

impl CounterFn for AppCounter {
    fn increment(&self, value: u64) {
        if let Some(app) = entry(&mut self.apps.lock(), self.id, APPS_MAX) {
            (self.add)(app, value);
        }
    }

    fn absolute(&self, _: u64) {}
}

/// A metric whose value is also copied into the history.
struct Tee<M>(M, Arc<AtomicU64>);

impl CounterFn for Tee<Counter> {
    fn increment(&self, value: u64) {
        self.0.increment(value);
        self.1.fetch_add(value, Ordering::Relaxed);
    }

    fn absolute(&self, value: u64) {
        self.0.absolute(value);
    }
}

impl GaugeFn for Tee<Gauge> {
    fn increment(&self, value: f64) {
        self.0.increment(value);
    }

    fn decrement(&self, value: f64) {
        self.0.decrement(value);
    }

    fn set(&self, value: f64) {
        self.0.set(value);
        self.1.store(value as u64, Ordering::Relaxed);
    }
}
