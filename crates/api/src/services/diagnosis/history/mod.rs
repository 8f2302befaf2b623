//! `Diagnosis/History`: turns the collected samples into time series for the cluster, its nodes or its apps.

mod collect;

use std::{cmp::Reverse, collections::BTreeMap};

use cluster_grpc::admin::{self, CollectedStep, CountedFigures};
use telemetry::{
    history::{
        HOUR_MS, RECENT_MS,
        figures::{APPS_MAX, add_counts, find},
    },
    stages::quantile,
};
use tonic::Status;

pub(super) use self::collect::keep_collecting;
use super::nodes::Nodes;
use crate::{reason::Reason, services::validate};

const POINTS_MAX: u64 = 720;
const GROUPS_MAX: usize = 8;
const STEP_MAX_MS: u64 = 6 * HOUR_MS;

/// A node or an app with a series of its own.
struct Group {
    id: u64,
    name: String,
    /// The most connections in the period. Absent for an app without any activity.
    peak: Option<u64>,
    read: fn(&CollectedStep, u64) -> Option<admin::HistoryFigures>,
}

pub(super) fn of_all(
    nodes: &Nodes,
    asked: &admin::HistoryRequest,
    now_ms: u64,
) -> Result<admin::HistoryResponse, Status> {
    if !matches!((asked.by.as_str(), asked.only.as_str()), ("node" | "app", _) | ("", "")) {
        return Err(validate::invalid(Reason::FieldInvalid, "by", "by must be `node` or `app`"));
    }
    let archive = nodes.here.history.archive();
    let since_ms = start_ms(asked, archive.oldest_ms(), now_ms);
    let step_ms = asked.step_ms.max(now_ms.saturating_sub(since_ms).div_ceil(POINTS_MAX));
    let step_ms = step_ms.clamp(1, STEP_MAX_MS).next_multiple_of(archive.resolution_ms(since_ms));
    let (steps, silent_nodes) = (archive.since(since_ms, step_ms), archive.silent().to_vec());
    drop(archive);

    let mut shown = all_groups(nodes, asked, &steps);
    let groups = shown.iter().map(|group| group.name.clone()).collect();
    shown.retain(|group| asked.only.is_empty() || group.name == asked.only);
    shown.sort_by_key(|group| Reverse(group.peak));
    shown.truncate(GROUPS_MAX);
    let points = steps.iter().map(|step| point(step, &shown)).collect();
    Ok(admin::HistoryResponse { step_ms, points, silent_nodes, now_ms, groups })
}

fn start_ms(asked: &admin::HistoryRequest, oldest_ms: Option<u64>, now_ms: u64) -> u64 {
    let oldest_ms = oldest_ms.filter(|_| asked.extended).unwrap_or(now_ms);
    asked.since_ms.max(oldest_ms.min(now_ms.saturating_sub(RECENT_MS)))
}

fn all_groups(nodes: &Nodes, asked: &admin::HistoryRequest, steps: &[CollectedStep]) -> Vec<Group> {
    match asked.by.as_str() {
        "node" => {
            let peaks = peaks(steps.iter().flat_map(|step| &step.nodes)).into_iter();
            peaks
                .map(|(id, peak)| Group { id, name: id.to_string(), peak: Some(peak), read: of_node })
                .collect()
        }
        "app" => {
            let peaks = peaks(steps.iter().flat_map(|step| &step.apps));
            let apps = nodes.services.tables.apps();
            let are_few = apps.len() <= APPS_MAX;
            let groups = apps.into_iter().map(|(app, name)| {
                let id = u64::from(app.0);
                Group { id, name, peak: peaks.get(&id).copied(), read: of_app }
            });
            groups.filter(|group| are_few || group.peak.is_some() || group.name == asked.only).collect()
        }
        _ => Vec::new(),
    }
}

fn peaks<'a>(all: impl Iterator<Item = &'a CountedFigures>) -> BTreeMap<u64, u64> {
    let mut peaks = BTreeMap::new();
    for figures in all {
        let peak = peaks.entry(figures.id).or_insert(0);
        *peak = figures.online.unwrap_or(0).max(*peak);
    }
    peaks
}

fn point(step: &CollectedStep, groups: &[Group]) -> admin::HistoryPoint {
    let total = total(step);
    let of_group = |group: &Group| Some((group.name.clone(), (group.read)(step, group.id)?));
    admin::HistoryPoint {
        at_ms: step.at_ms,
        online: total.online.unwrap_or(0),
        pushes_per_s: per_s(step, total.pushes),
        deliveries_per_s: per_s(step, step.deliveries),
        acknowledged_p50_ms: quantile(&step.acknowledged, 0.5).map(|seconds| seconds * 1e3),
        acknowledged_p99_ms: quantile(&step.acknowledged, 0.99).map(|seconds| seconds * 1e3),
        partial: !step.missing_nodes.is_empty(),
        missing_nodes: step.missing_nodes.clone(),
        total: Some(rates(step, &total)),
        groups: groups.iter().filter_map(of_group).collect(),
    }
}

fn total(step: &CollectedStep) -> CountedFigures {
    let nodes = || step.nodes.iter();
    let mut sum = CountedFigures {
        online: nodes().filter_map(|node| node.online).reduce(u64::saturating_add),
        memory_bytes: nodes().filter_map(|node| node.memory_bytes).reduce(u64::saturating_add),
        // Around a failover, two leaders may report the same backlog.
        backlog: nodes().filter_map(|node| node.backlog).max(),
        ..Default::default()
    };
    nodes().for_each(|node| add_counts(&mut sum, node));
    sum
}

fn of_node(step: &CollectedStep, id: u64) -> Option<admin::HistoryFigures> {
    Some(rates(step, find(&step.nodes, id)?))
}

/// A step leaves out an app without activity. Its figures are 0 only if some node would have reported them.
fn of_app(step: &CollectedStep, id: u64) -> Option<admin::HistoryFigures> {
    if step.apps.get(APPS_MAX - 1).is_some_and(|last| last.id < id) {
        // The step was full.
        return None;
    }
    let mut app = find(&step.apps, id).copied().unwrap_or_default();
    for node in &step.nodes {
        app.online = app.online.or(node.has_presence.then_some(0));
        app.backlog = app.backlog.or(node.backlog.and(Some(0)));
        app.pushes_only |= node.pushes_only;
    }
    let figures = rates(step, &app);
    let pushes_per_s = figures.pushes_per_s.filter(|_| !app.pushes_only);
    Some(admin::HistoryFigures { pushes_per_s, cpu_cores: None, ..figures })
}

fn rates(step: &CollectedStep, counted: &CountedFigures) -> admin::HistoryFigures {
    let if_known = |count| (!counted.pushes_only).then(|| per_s(step, count));
    admin::HistoryFigures {
        online: counted.online,
        pushes_per_s: Some(per_s(step, counted.pushes)),
        connects_per_s: if_known(counted.connects),
        refusals_per_s: if_known(counted.refusals),
        drops_per_s: if_known(counted.drops),
        backlog: counted.backlog,
        cpu_cores: if_known(counted.cpu_us).map(|us_per_s| us_per_s / 1e6),
        memory_bytes: counted.memory_bytes.filter(|_| !counted.pushes_only),
    }
}

fn per_s(step: &CollectedStep, count: u64) -> f64 {
    count as f64 * 1e3 / step.covered_ms.max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64) -> CountedFigures {
        CountedFigures { id, online: Some(3), connects: 10, memory_bytes: Some(100), ..Default::default() }
    }

    fn step(nodes: &[CountedFigures]) -> CollectedStep {
        CollectedStep { covered_ms: 5_000, nodes: nodes.to_vec(), ..Default::default() }
    }

    #[test]
    fn only_an_extended_request_reaches_beyond_six_hours() {
        let start_h = |since_h: u64, extended| {
            let asked = admin::HistoryRequest { since_ms: since_h * HOUR_MS, extended, ..Default::default() };
            start_ms(&asked, Some(10 * HOUR_MS), 100 * HOUR_MS) / HOUR_MS
        };
        assert_eq!([0, 50, 99].map(|since_h| start_h(since_h, false)), [94, 94, 99]);
        assert_eq!([0, 50, 99].map(|since_h| start_h(since_h, true)), [10, 50, 99]);
    }

    #[test]
    fn an_idle_app_has_levels_of_zero_under_a_leader_and_unknown_ones_without() {
        let levels = |node| of_app(&step(&[node]), 7).map(|app| (app.online, app.backlog));
        let leader = CountedFigures { has_presence: true, backlog: Some(9), ..node(1) };
        assert_eq!(levels(leader), Some((Some(0), Some(0))));
        assert_eq!(levels(node(1)), Some((None, None)));
    }

    #[test]
    fn any_app_has_figures_unless_older_active_apps_fill_the_step() {
        let apps = (1..=APPS_MAX as u64).map(|n| node(n * 1_000)).collect();
        let full = CollectedStep { apps, ..step(&[node(1)]) };
        let connects = [100_000, 99_999, 100_001].map(|id| of_app(&full, id)?.connects_per_s);
        assert_eq!(connects, [Some(2.0), Some(0.0), None]);
    }

    #[test]
    fn a_sum_is_unknown_while_an_older_node_does_not_count_its_part() {
        let sums = |other| {
            let total = point(&step(&[node(1), other]), &[]).total.unwrap();
            (total.online, total.connects_per_s, total.memory_bytes)
        };
        assert_eq!(sums(node(2)), (Some(6), Some(4.0), Some(200)));
        assert_eq!(sums(CountedFigures { pushes_only: true, ..node(2) }), (Some(6), None, None));
    }
}
