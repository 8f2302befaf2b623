//! What the control group has agreed on: its level, its settings, and what time it is.

use cluster_proto::{
    Level, PushId,
    raft_rpc::ClusterId,
    rows::TimeRow,
    settings::{ClusterSettings, SettingsChange},
};

use crate::{
    Applied, Effect,
    tables::{error::StoreError, keys, release, txn::Txn},
};

/// From here on apply does what the level says. Repeating it, or a lower one, changes nothing.
pub(super) fn raise(
    txn: &mut Txn<'_>,
    level: Level,
    settings: ClusterSettings,
) -> Result<Applied, StoreError> {
    let before = txn.level();
    if level > before {
        txn.effects.push(Effect::AgreementChanged);
        txn.put(keys::format(), &level.number());
        txn.agreed.level = level;
        if before < Level::SETTINGS {
            set(txn, settings);
            let id = ClusterId(txn.head.at_ms);
            txn.put(keys::cluster_id(), &id);
            txn.agreed.id = Some(id);
        }
    }
    Ok(Applied::Done)
}

pub(super) fn change_settings(txn: &mut Txn<'_>, change: &SettingsChange) -> Result<Applied, StoreError> {
    debug_assert!(txn.level() >= Level::SETTINGS, "no leader proposes it before");
    txn.effects.push(Effect::AgreementChanged);
    set(txn, txn.settings().changed(change));
    Ok(Applied::Done)
}

pub(super) fn set_time(txn: &mut Txn<'_>, ahead_ms: i64, limit: u32) -> Result<Applied, StoreError> {
    debug_assert!(txn.level() >= Level::SETTINGS, "no leader proposes it before");
    let before = txn.agreed.time;
    let from = if ahead_ms == before.ahead_ms { before.next } else { Some((0, PushId(0))) };
    if let Some(from) = from {
        txn.agreed.time.ahead_ms = ahead_ms;
        let next = release::follow_time(txn, from, limit)?;
        txn.agreed.time = TimeRow { ahead_ms, next };
        txn.put(keys::time(), &TimeRow { ahead_ms, next });
    }
    Ok(Applied::Done)
}

fn set(txn: &mut Txn<'_>, settings: ClusterSettings) {
    txn.put(keys::settings(), &settings);
    txn.agreed.settings = settings;
}
