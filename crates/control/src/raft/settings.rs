//! Carries a control node's report of its own configuration to the leader. A node with the edge role uses its link instead.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use bytes::Bytes;
use cluster_proto::{
    Feature, NodeId,
    codec::{decode_value, encode_value},
    raft_rpc::RaftCall,
    settings::{NodeSettings, SettingsReport},
};
use raft_store::{Leadership, transport::Transport};
use tokio::{sync::watch, time::sleep};

use crate::ControlHandle;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// Sends the report to every new leader, and again when it changes. Ends with the control group.
pub async fn report_settings(
    control: ControlHandle,
    transport: Arc<dyn Transport>,
    mut report: watch::Receiver<NodeSettings>,
) {
    let check = health::Check::new(health::Kind::Maintenance, "report_settings");
    let mut leadership = control.leadership();
    loop {
        let Leadership { term, leader, .. } = *leadership.borrow_and_update();
        let settings = report.borrow_and_update().clone();
        let sent = match leader.filter(|leader| *leader != control.group().own().0) {
            Some(leader) => send(&control, &*transport, leader, &SettingsReport { term, settings }).await,
            None => Ok(()),
        };
        check.record(&sent);
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() {
                return;
            },
            Ok(()) = report.changed() => {}
            () = sleep(RETRY_AFTER), if sent.is_err() => {}
        }
    }
}

async fn send(
    control: &ControlHandle,
    transport: &dyn Transport,
    leader: NodeId,
    report: &SettingsReport,
) -> anyhow::Result<()> {
    let member = control.group().members().into_iter().find(|member| member.id == leader);
    let addresses = member.context("this node does not know the leader's address yet")?.addresses;
    // An older leader's upgrade begins a new term.
    if transport.ask_level(leader, &addresses).await?.has(Feature::SharedSettings) {
        let body = encode_value(report)?.into();
        transport.call(leader, &addresses, RaftCall::Settings, body, CALL_TIMEOUT).await?;
    }
    Ok(())
}

/// Records a member's report. A node that does not lead would discard it, and therefore refuses it.
pub(super) fn receive(control: &ControlHandle, from: NodeId, body: &[u8]) -> Result<Bytes, String> {
    let report: SettingsReport = decode_value(body).map_err(|error| error.to_string())?;
    let now = *control.group().leadership().borrow();
    if (now.term, now.leader) != (report.term, Some(control.group().own().0)) {
        return Err(format!("the called node is not the leader of term {}", report.term));
    }
    control.reported_settings().record(from, report.settings);
    Ok(Bytes::new())
}
