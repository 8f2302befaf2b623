//! Adds and removes bridges. Each bridge has a persistent session, which collects the messages to forward to the remote
//! broker.

use cluster_proto::{
    AppId, Feature, Qos, TerminalId,
    bridge::{
        BRIDGES_MAX, Bridge, BridgeRecord, Bridges, Protocol, Remote, SESSION_EXPIRY_S, TERMINAL_PREFIX,
    },
    command::ImportedSession,
    link::{Subscription, SubscriptionOptions},
};
use fabric_core::subscriptions::filter::overlaps;

use crate::{
    Applied, Refusal, Tables, app,
    session::{ending, imported},
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns the bridges, without those of deleted apps, or `None` if the cluster has never had a bridge.
    pub fn bridges(&self) -> Option<Vec<Bridge>> {
        let Bridges(all) = self.query(|view| read(view, &keys::bridges()))?;
        Some(all.into_iter().filter(|bridge| self.has_app(bridge.app)).collect())
    }

    /// Returns the app's bridge with this terminal id. Most ids are ruled out without a read.
    pub fn bridge_with(&self, app: AppId, id: &TerminalId) -> Option<Bridge> {
        let all = id.as_str().starts_with(TERMINAL_PREFIX).then(|| self.bridges())??;
        all.into_iter().find(|bridge| bridge.app == app && bridge.terminal == *id)
    }
}

pub(crate) fn add(txn: &mut Txn<'_>, bridge: Bridge, protocol: Protocol) -> Result<Applied, StoreError> {
    let Bridges(mut all) = txn.read(&keys::bridges())?.unwrap_or_default();
    let refusal = match all.iter().find(|other| other.name == bridge.name || is_rival(other, &bridge)) {
        _ if !app::exists(txn, bridge.app)? => Some(Refusal::UnknownApp),
        Some(other) if other.name == bridge.name => Some(Refusal::BridgeExists(other.name.clone())),
        Some(other) => Some(Refusal::BridgesOverlap(other.name.clone())),
        None => (all.len() >= BRIDGES_MAX).then_some(Refusal::BridgesFull),
    };
    if let Some(refusal) = refusal {
        return Ok(Applied::Refused(refusal));
    }
    let options = SubscriptionOptions {
        no_local: true,
        retain_as_published: true,
        retain_handling: 2,
        identifier: None,
    };
    let subscription =
        |filter: &String| Subscription { filter: filter.clone(), qos: Qos::AtLeastOnce, options };
    let subscriptions = bridge.outward.iter().map(subscription).collect();
    let session = ImportedSession { expiry_s: SESSION_EXPIRY_S, subscriptions };
    imported::put(txn, bridge.app, bridge.terminal.clone(), &session)?;
    if protocol != Protocol::V5 {
        txn.put(keys::bridge_record(&bridge.terminal), &BridgeRecord::new(protocol));
    }
    all.insert(all.partition_point(|other| other.name < bridge.name), bridge);
    txn.put(keys::bridges(), &Bridges(all));
    Ok(Applied::Done)
}

/// Returns whether two bridges would take over each other's connection at the remote broker, or forward a message
/// twice.
pub fn is_rival(one: &Bridge, other: &Bridge) -> bool {
    let filters = |bridge: &Bridge| [bridge.inward.clone(), bridge.outward.clone()].concat();
    let theirs = filters(other);
    let has_common = filters(one).iter().any(|ours| theirs.iter().any(|theirs| overlaps(ours, theirs)));
    (&one.remote.host, one.remote.port) == (&other.remote.host, other.remote.port)
        && (one.remote.client_id == other.remote.client_id || (one.app == other.app && has_common))
}

pub(crate) fn set_remote(txn: &mut Txn<'_>, name: String, remote: Remote) -> Result<Applied, StoreError> {
    let Bridges(mut all) = txn.read(&keys::bridges())?.unwrap_or_default();
    let Some(at) = all.iter().position(|bridge| bridge.name == name) else {
        return Ok(Applied::Refused(Refusal::UnknownBridge(name)));
    };
    let bridge = Bridge { remote, ..all.remove(at) };
    if let Some(other) = all.iter().find(|other| is_rival(other, &bridge)) {
        return Ok(Applied::Refused(Refusal::BridgesOverlap(other.name.clone())));
    }
    all.insert(at, bridge);
    txn.put(keys::bridges(), &Bridges(all));
    Ok(Applied::Done)
}

pub(crate) fn remove(txn: &mut Txn<'_>, name: String) -> Result<Applied, StoreError> {
    let Bridges(mut all) = txn.read(&keys::bridges())?.unwrap_or_default();
    let Some(bridge) = all.extract_if(.., |bridge| bridge.name == name).next() else {
        return Ok(Applied::Refused(Refusal::UnknownBridge(name)));
    };
    if let Some(no) = imported::session_number(txn, bridge.app, &bridge.terminal)? {
        ending::end_at_once(txn, no, false)?;
    }
    forget_record(txn, &bridge);
    txn.put(keys::bridges(), &Bridges(all));
    Ok(Applied::Done)
}

/// Removes the bridges of a deleted app. Their sessions were removed with the app's other sessions.
pub(super) fn forget_app(txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
    if let Some(Bridges(mut all)) = txn.read(&keys::bridges())? {
        all.extract_if(.., |bridge| bridge.app == app).for_each(|bridge| forget_record(txn, &bridge));
        txn.put(keys::bridges(), &Bridges(all));
    }
    Ok(())
}

fn forget_record(txn: &mut Txn<'_>, bridge: &Bridge) {
    if txn.has(Feature::BridgeRecords) {
        txn.delete(keys::bridge_record(&bridge.terminal));
    }
}
