//! Cluster-wide metrics of a control node: members, edges, apps and pending deliveries.
//!
//! A background task renders them once a second, so a scrape never waits for the tables or the leader. Each rendering
//! replaces the previous one, so no series remains of a removed member, or after this node has lost the leadership.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use cluster_proto::{AppId, fallback::GateRow, receipts::Feed};
use control::{ControlHandle, Load};
use raft_store::ControlGroup;
use tables::{OwedCount, PendingCount, Tables};
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use super::{apps::Apps, history::Counters, metrics::Metrics, page::Page};

const EVERY: Duration = Duration::from_secs(1);
/// If the leader takes longer to report its load, those metrics are left out.
const ASK_LEADER_MAX: Duration = Duration::from_secs(2);
/// The pause between two counts of pending deliveries.
const PENDING_COUNT_PAUSE: Duration = Duration::from_secs(5);
/// Pushes counted in one step.
const PENDING_COUNT_PAGE: usize = 1_024;
/// A count rests this many times as long as a step took: it takes a twentieth of a core at most.
const PENDING_COUNT_REST_FACTOR: u32 = 19;
/// The apps share this many batches when their waiting fallback items are counted.
const FALLBACK_BATCHES_MAX: usize = 2_000;

/// The pending deliveries of each app, and when counting them began.
type Counted = (BTreeMap<AppId, OwedCount>, SystemTime);

/// Keeps the cluster-wide values in `metrics` up to date until the future is dropped.
pub async fn watch_cluster(control: ControlHandle, metrics: Metrics) {
    let (owed, counted) = watch::channel(None);
    tokio::join!(keep_counting(&control, owed), keep_telling(&control, &metrics, counted));
}

async fn keep_telling(control: &ControlHandle, metrics: &Metrics, counted: watch::Receiver<Option<Counted>>) {
    let mut apps = Apps::default();
    let mut tick = interval(EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let check = health::Check::new(health::Kind::Task, "cluster_metrics");
    let mut periodic_tasks = health::Checks::default();
    loop {
        tick.tick().await;
        let _step = check.step();
        let load = timeout(ASK_LEADER_MAX, control.load()).await.ok().flatten();
        let leads = control.leadership().borrow().is_leader;
        // A leader that is too busy to respond has not caught up.
        if load.is_some() || !leads {
            report_overdue(&mut periodic_tasks, load.as_ref());
        }
        let (group, counted) = (control.group().clone(), counted.borrow().clone());
        let history = metrics.history();
        history
            .counters()
            .set_levels(load.as_ref().filter(|_| leads), counted.as_ref().map(|(owed, _)| owed));
        let written = spawn_blocking(move || {
            let mut page = Page::default();
            show_apps(&mut page, &mut apps, history.counters(), &group.tables(), leads);
            if leads {
                show_members(&mut page, &group);
                show_pauses(&mut page, &group.tables());
                show_backups(&mut page, &group.tables());
                show_fallbacks(&mut page, &group.tables(), group.now_ms());
                load.inspect(|load| show_load(&mut page, &apps, &group.tables(), load));
                counted.inspect(|counted| show_owed(&mut page, &apps, counted));
            }
            (apps, page)
        });
        let Ok((kept, page)) = written.await else { return };
        apps = kept;
        metrics.tell_of_cluster(page);
    }
}

fn report_overdue(checks: &mut health::Checks, load: Option<&Load>) {
    for (task, by) in load.iter().flat_map(|load| &load.overdue) {
        let check = checks.get(health::Kind::Overdue, "", task);
        if by.is_zero() { check.ok() } else { check.failed_for(*by, "its oldest item is overdue") }
    }
    checks.sweep();
}

/// Every member applies every entry, but only the leader counts, so that the sum over all nodes is the cluster's value.
fn show_apps(page: &mut Page, apps: &mut Apps, history: &Counters, tables: &Tables, leads: bool) {
    let tally = tables.take_tally();
    let all = tables.apps();
    if leads {
        let records = all.iter().filter_map(|(app, _)| Some((*app, tables.app_record(*app)?))).collect();
        apps.follow(all);
        history.count_applied(&tally);
        apps.count(tally);
        apps.show_records(page, &records);
    } else {
        apps.follow(all);
    }
    apps.show_counted(page);
}

fn show_pauses(page: &mut Page, tables: &Tables) {
    let mut paused = page.gauge("carillon_paused");
    paused.with(&[("what", &"outbound")], u8::from(tables.is_outbound_paused()));
    paused.with(&[("what", &"delivery")], u8::from(tables.is_delivery_paused()));
    let held = tables.restoration().map_or(0, |state| tables.still_held(&state.held).len());
    page.gauge("carillon_held_releases").is(held);
}

fn show_backups(page: &mut Page, tables: &Tables) {
    if let Some(at_ms) = tables.last_backup_ms() {
        page.gauge("carillon_backup_last_timestamp_seconds").with(&[], tables.true_ms(at_ms) / 1_000);
    }
    if let Some(stored) = tables.stored_backup() {
        page.gauge("carillon_backup_size_bytes").with(&[], stored.len);
    }
}

fn show_fallbacks(page: &mut Page, tables: &Tables, now_ms: u64) {
    let gates = tables.fallback_gates();
    if gates.is_empty() {
        return;
    }
    let show = |page: &mut Page, name: &str, value: &dyn Fn(AppId, &GateRow) -> Option<u64>| {
        let mut family = if name.ends_with("_total") { page.counter(name) } else { page.gauge(name) };
        for (app, gate) in &gates {
            if let Some(value) = value(*app, gate) {
                family.with(&[("app", app)], value);
            }
        }
    };
    show(page, "carillon_fallback_paused", &|_, gate| Some(gate.paused_at_ms.is_some().into()));
    show(page, "carillon_fallback_budget_items", &|_, gate| gate.budget.map(|budget| budget.items));
    show(page, "carillon_fallback_budget_used", &|_, gate| gate.budget.map(|_| gate.used_at(now_ms)));
    show(page, "carillon_fallback_discarded_total", &|_, gate| Some(gate.discarded_items));
    show(page, "carillon_fallback_waiting", &|app, _| {
        let place = tables.webhook(app, Feed::Fallback)?.cursor;
        Some(tables.waiting_hand_overs(place, FALLBACK_BATCHES_MAX.div_ceil(gates.len())).items)
    });
}

fn show_members(page: &mut Page, group: &ControlGroup) {
    let (members, replicas) = (group.members(), group.replicas().borrow().clone());
    let mut voter = page.gauge("carillon_member_voter");
    members.iter().for_each(|member| voter.with(&[("member", &member.id)], u8::from(member.voter)));

    let mut reachable = page.gauge("carillon_member_reachable");
    for replica in replicas.iter().filter(|replica| members.iter().any(|member| member.id == replica.node)) {
        reachable.with(&[("member", &replica.node)], u8::from(replica.silent.is_none()));
    }

    let committed = group.positions().borrow().committed.unwrap_or(0);
    let mut lag = page.gauge("carillon_member_lag_entries");
    for member in &members {
        lag.with(&[("member", &member.id)], committed.saturating_sub(member.matched.unwrap_or(0)));
    }

    let mut clock = page.gauge("carillon_member_clock_ahead_seconds");
    for (member, ahead_ms) in group.clocks().ahead_ms {
        clock.with(&[("member", &member)], ahead_ms as f64 / 1_000.0);
    }
}

fn show_load(page: &mut Page, apps: &Apps, tables: &Tables, load: &Load) {
    apps.show_bindings(page, &load.bindings);
    let mut position = page.gauge("carillon_dispatch_position");
    position.with(&[("position", &"accepted")], tables.applied().last_push.0);
    position.with(&[("position", &"dispatched")], load.dispatched.0);
    page.gauge("carillon_in_flight_pushes").is(load.pushes_in_flight);
    page.gauge("carillon_in_flight_deliveries").is(load.deliveries_in_flight);
    page.gauge("carillon_quiet_held_terminals").is(load.quiet_terminals);
    let linked = load.edges.iter().filter(|edge| edge.linked).count();
    let mut edges = page.gauge("carillon_edges");
    edges.with(&[("state", &"linked")], linked);
    edges.with(&[("state", &"awaited")], load.edges.len() - linked);
    let mut overdue = page.gauge("carillon_task_overdue_seconds");
    load.overdue.iter().for_each(|(task, by)| overdue.with(&[("task", task)], by.as_secs_f64()));
}

fn show_owed(page: &mut Page, apps: &Apps, (owed, at): &Counted) {
    apps.show_owed(page, owed);
    let at_s = at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    page.gauge("carillon_owed_counted_timestamp").is(at_s);
}

async fn keep_counting(control: &ControlHandle, owed: watch::Sender<Option<Counted>>) {
    let mut leadership = control.leadership();
    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        let count_again_and_again = async {
            while let Some(counted) = count(control.group().tables()).await {
                owed.send_replace(Some(counted));
                sleep(PENDING_COUNT_PAUSE).await;
            }
        };
        tokio::select! {
            () = count_again_and_again => return,
            _ = leadership.wait_for(|now| !now.is_leader) => {}
        }
        owed.send_replace(None);
    }
}

/// Returns `None` if the node is stopping.
async fn count(tables: Tables) -> Option<Counted> {
    let mut pending_count = PendingCount::default();
    let at = SystemTime::now();
    loop {
        let tables = tables.clone();
        let began = Instant::now();
        let step = spawn_blocking(move || {
            (tables.count_owed(&mut pending_count, PENDING_COUNT_PAGE), pending_count)
        });
        let (is_done, further) = step.await.ok()?;
        sleep(began.elapsed() * PENDING_COUNT_REST_FACTOR).await;
        if is_done {
            return Some((further.by_app, at));
        }
        pending_count = further;
    }
}
