//! Cluster-wide state: the level, the settings and the cluster id.
//!
//! The submodules hold the other cluster-wide state, such as signing keys, API tokens, edges and the audit log.

pub(super) mod access;
pub(super) mod audit;
mod audit_pages;
pub(super) mod certificates;
pub(super) mod drains;
pub(super) mod edges;
mod issuers;
pub(super) mod joins;
pub(super) mod monitoring;
pub(super) mod publish_ttl;
pub(super) mod refusals;
pub(super) mod restoration;
pub(super) mod revisions;
pub(super) mod revocations;
pub(super) mod shared_settings;
pub(super) mod signing;

use cluster_proto::{
    Feature, Level, Partition,
    raft_rpc::{ClusterId, Lineage},
    rows::TimeRow,
    settings::{ClusterSettings, SettingsChange, UnknownIds},
};

use super::{
    Tables,
    storage::{error::StoreError, keys, txn::Txn},
};
use crate::{Applied, Effect};

impl Tables {
    pub fn partition(&self) -> Partition {
        self.view().agreed.partition
    }

    /// Returns the cluster's level, which is also the format version of the tables.
    pub fn level(&self) -> Level {
        self.view().agreed.level
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.level().has(feature)
    }

    /// Returns the cluster id, which exists from [`Level::V0_2`] on.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.view().agreed.id
    }

    /// Returns the cluster id, and the id of the original cluster that the data comes from.
    pub fn lineage(&self) -> Option<Lineage> {
        let agreed = self.view().agreed;
        agreed.id.map(|id| Lineage { origin: agreed.origin.unwrap_or(id), id })
    }

    /// Returns the cluster settings that apply uses.
    pub fn settings(&self) -> ClusterSettings {
        self.view().agreed.settings
    }

    /// Returns the offset between log time and wall-clock time.
    pub fn time(&self) -> TimeRow {
        self.view().agreed.time
    }

    /// Converts a log time to milliseconds since the epoch.
    pub fn true_ms(&self, log_ms: u64) -> u64 {
        self.time().true_ms(log_ms)
    }

    /// Converts milliseconds since the epoch to log time.
    pub fn log_ms(&self, true_ms: u64) -> u64 {
        self.time().log_ms(true_ms)
    }
}

/// Raises the level. Raising to the current level or a lower one changes nothing.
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
        if !before.has(Feature::ClusterSettings) {
            set(txn, settings);
            let id = ClusterId(txn.head.at_ms);
            txn.put(keys::cluster_id(), &id);
            txn.agreed.id = Some(id);
        }
        // Version 0.1.0 refused pushes to unknown terminal ids. A cluster that goes from it straight to level 8 or
        // higher keeps that default. A new cluster also starts at `Level::V0_1`, but has no signing key yet.
        if before == Level::V0_1 && level >= Level::V0_3 && txn.head.signing_keys > 0 {
            txn.put(keys::unknown_ids_default(), &UnknownIds::Refuse);
        }
    }
    Ok(Applied::Done)
}

pub(super) fn change_settings(txn: &mut Txn<'_>, change: &SettingsChange) -> Result<Applied, StoreError> {
    debug_assert!(txn.has(Feature::ClusterSettings), "no leader proposes this command below level 7");
    txn.effects.push(Effect::AgreementChanged);
    set(txn, txn.settings().changed(change));
    if change.ttl_default_ms.is_some() && txn.has(Feature::PublishTtl) {
        txn.put(keys::ttl_default_is_set(), &());
    }
    Ok(Applied::Done)
}

fn set(txn: &mut Txn<'_>, settings: ClusterSettings) {
    txn.put(keys::settings(), &settings);
    txn.agreed.settings = settings;
}
