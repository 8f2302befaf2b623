//! The leader's task that stores the nodes' reports, and the settings that the cluster adopts from them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use cluster_proto::{
    Feature, NodeId,
    audit::{Act, Actor, Shelf},
    settings::{CLIENT_AUTH, CLIENT_CA, NodeSettings, SettingReports, SettingValues, SharedChange},
};
use control::{ControlHandle, ReportedSettings};
use health::{Check, Kind};
use raft_store::{Command, CommandBody, ControlGroup, ProposeError};
use tokio::time::{Instant, sleep};

use super::{
    Settings,
    adoption::{self, Nodes},
    history::Minimums,
};
use crate::config::{RETENTION, history_kept, shown};

/// The pause after a step. The reports of many edges that link together thus need few log entries.
const PAUSE: Duration = Duration::from_millis(50);
/// How soon the task notices a new level, a reset setting or a node that has left.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn run(control: ControlHandle, settings: Settings) {
    let check = Check::new(Kind::Maintenance, "adopt_settings");
    let (group, own) = (control.group(), settings.report());
    let mut leadership = group.leadership();
    // The reports of this term. An older one may describe a configuration that has been edited since.
    let (mut term, mut reports, mut leads_since) = (0, BTreeMap::new(), Instant::now());
    // Stands in for the stored reports until the cluster has any, so that the first step knows of stopped edges.
    let mut unstored = SettingReports::default();
    loop {
        let arrived = control.reported_settings().take();
        let now = *leadership.borrow_and_update();
        if now.term != term || !now.is_leader {
            leads_since = Instant::now();
        }
        if now.term != term {
            (term, reports) = (now.term, BTreeMap::new());
        }
        if now.leader == Some(group.own().0) {
            reports.extend(arrived);
            reports.insert(group.own().0, own.borrow().clone());
        }
        if now.is_leader {
            reports.extend(of_old_edges(&control).await);
        }
        let (nodes, stored) = (nodes(group), group.tables().setting_reports());
        if stored.cluster.is_none() && !nodes.members.is_empty() {
            unstored = next_unstored(group, unstored, &reports, &nodes);
        }
        let known = if stored.cluster.is_none() { &unstored } else { &stored };
        let voters: Vec<_> = group.members().iter().filter(|it| it.voter).map(|it| it.id).collect();
        if !voters.is_empty() {
            *settings.0.history.lock() = Arc::new(Minimums::of(known, &voters, leads_since.elapsed()));
        }
        if now.is_leader && group.tables().has(Feature::SharedSettings) {
            check.record(&step(group, known, &reports, &nodes).await);
        } else {
            check.ok();
        }
        if now.is_leader {
            reports.retain(|node, _| nodes.is_running(*node));
        }
        sleep(PAUSE).await;
        tokio::select! {
            () = control.reported_settings().arrived() => {}
            Ok(()) = leadership.changed() => {}
            () = sleep(LOOK_EVERY) => {}
        }
    }
}

/// Returns a report for each linked edge that is too old to send one, and is no member.
async fn of_old_edges(control: &ControlHandle) -> Vec<(NodeId, NodeSettings)> {
    let values = [(ReportedSettings::UNKNOWN.to_owned(), String::new())].into();
    let (report, members) =
        (NodeSettings { is_control: false, is_edge: true, values }, control.group().members());
    let old = control
        .edge_infos()
        .await
        .into_iter()
        .filter(|edge| edge.linked && !edge.level.has(Feature::SharedSettings));
    old.filter(|edge| members.iter().all(|it| it.id != edge.node))
        .map(|edge| (edge.node, report.clone()))
        .collect()
}

/// Continues the reports of a cluster that stores none yet. At first, every earlier edge counts as just stopped, because
/// it may be waiting for its upgrade.
fn next_unstored(
    group: &ControlGroup,
    last: SettingReports,
    reports: &BTreeMap<NodeId, NodeSettings>,
    nodes: &Nodes,
) -> SettingReports {
    let mut nodes = nodes.clone();
    if last.groups.is_empty() {
        nodes.edges.extend(group.tables().known_edges(adoption::ABSENT_MAX));
    }
    // The cluster may have got its id meanwhile.
    let last = SettingReports { cluster: nodes.cluster, ..last };
    adoption::adopt(&SettingValues::new(), &last, reports, &nodes).1
}

fn nodes(group: &ControlGroup) -> Nodes {
    let tables = group.tables();
    Nodes {
        cluster: tables.cluster_id(),
        members: group.members().iter().map(|member| member.id).collect(),
        edges: tables.edges().into_iter().map(|(edge, _)| edge).collect(),
        now_ms: group.now_ms(),
        retention_ms: history_kept(RETENTION, tables.shared_settings().get(RETENTION)).unwrap_or(u64::MAX),
    }
}

async fn step(
    group: &ControlGroup,
    known: &SettingReports,
    reports: &BTreeMap<NodeId, NodeSettings>,
    nodes: &Nodes,
) -> Result<(), ProposeError> {
    let tables = group.tables();
    let shared = tables.shared_settings();
    let (mut adopted, next) = adoption::adopt(&shared.adopted, known, reports, nodes);
    if shared.enforces_certificates() {
        // No edit of the nodes' files ends a requirement that a command has made.
        adopted.retain(|key, value| match key.as_str() {
            CLIENT_CA => value.as_ref().is_some_and(|ca| !ca.is_empty()),
            CLIENT_AUTH => value.as_deref() != Some("optional"),
            _ => true,
        });
    }
    if !adopted.is_empty() || next != tables.setting_reports() {
        let change = SharedChange { adopted, reports: Some(next), ..SharedChange::default() };
        let act = act(group.own().0, &change);
        group.propose(Command::own(CommandBody::ChangeShared(Box::new(change)).audited(act))).await?;
    }
    Ok(())
}

fn act(leader: NodeId, change: &SharedChange) -> Option<Act> {
    let each = change.adopted.iter().map(|(key, value)| match value {
        Some(value) => format!("{key}={}", shown(value)),
        None => format!("{key} reset"),
    });
    let what = each.collect::<Vec<_>>().join(" ");
    (!what.is_empty()).then(|| Act {
        actor: Actor { name: format!("node {}", leader.0), ..Actor::default() },
        action: "cluster.adopt-settings".to_owned(),
        app: String::new(),
        what,
        shelf: Shelf::Administration,
    })
}
