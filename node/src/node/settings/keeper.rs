//! The leader's task that stores the nodes' reports, and the settings that the cluster adopts from them.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{
    Level, NodeId,
    audit::{Act, Actor, Shelf},
    settings::{CLIENT_AUTH, CLIENT_CA, NodeSettings, SharedChange},
};
use control::ControlHandle;
use health::{Check, Kind};
use raft_store::{Command, CommandBody, ControlGroup, ProposeError};
use tokio::{sync::watch, time::sleep};

use super::adoption::{self, Nodes};
use crate::config::shown;

/// The pause after a step. The reports of many edges that link together thus need few log entries.
const PAUSE: Duration = Duration::from_millis(50);
/// How soon the task notices a new level, a reset setting or a node that has left.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn run(control: ControlHandle, own: watch::Receiver<NodeSettings>) {
    let check = Check::new(Kind::Maintenance, "adopt_settings");
    let group = control.group();
    let mut leadership = group.leadership();
    // The reports of this term. An older one may describe a configuration that has been edited since.
    let (mut term, mut reports) = (0, BTreeMap::new());
    loop {
        let arrived = control.reported_settings().take();
        let now = *leadership.borrow_and_update();
        if now.term != term {
            (term, reports) = (now.term, BTreeMap::new());
        }
        if now.leader == Some(group.own().0) {
            reports.extend(arrived);
            reports.insert(group.own().0, own.borrow().clone());
        }
        if now.is_leader && group.tables().level() >= Level::V0_4 {
            check.record(&step(group, &mut reports).await);
        } else {
            check.ok();
        }
        sleep(PAUSE).await;
        tokio::select! {
            () = control.reported_settings().arrived() => {}
            Ok(()) = leadership.changed() => {}
            () = sleep(LOOK_EVERY) => {}
        }
    }
}

async fn step(
    group: &ControlGroup,
    reports: &mut BTreeMap<NodeId, NodeSettings>,
) -> Result<(), ProposeError> {
    let tables = group.tables();
    let nodes = Nodes {
        cluster: tables.cluster_id(),
        members: group.members().iter().map(|member| member.id).collect(),
        edges: tables.edges().into_iter().map(|(edge, _)| edge).collect(),
        now_ms: group.now_ms(),
    };
    let stored = tables.setting_reports();
    let shared = tables.shared_settings();
    let (mut adopted, next) = adoption::adopt(&shared.adopted, &stored, reports, &nodes);
    if shared.enforces_certificates() {
        // No edit of the nodes' files ends a requirement that a command has made.
        adopted.retain(|key, value| match key.as_str() {
            CLIENT_CA => value.as_ref().is_some_and(|ca| !ca.is_empty()),
            CLIENT_AUTH => value.as_deref() != Some("optional"),
            _ => true,
        });
    }
    if !adopted.is_empty() || next != stored {
        let change = SharedChange { adopted, reports: Some(next), ..SharedChange::default() };
        let act = act(group.own().0, &change);
        group.propose(Command::own(CommandBody::ChangeShared(Box::new(change)).audited(act))).await?;
    }
    reports.retain(|node, _| nodes.is_running(*node));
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
