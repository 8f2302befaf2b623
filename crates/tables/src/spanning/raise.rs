//! Raises the cluster's level, and builds the indexes that the new level needs.

use cluster_proto::{Level, settings::ClusterSettings};

use crate::{
    Applied, cluster,
    push::{index_by_app, scheduled, spans},
    storage::{budget::Budget, error::StoreError, txn::Txn},
    terminal::{opt_out, users, wake_address},
    timers,
};

pub(crate) fn raise(
    txn: &mut Txn<'_>,
    level: Level,
    settings: ClusterSettings,
) -> Result<Applied, StoreError> {
    let before = txn.level();
    let answer = cluster::raise(txn, level, settings)?;
    if before < Level::V0_3 && level >= Level::V0_3 {
        opt_out::index_spellings(txn)?;
        users::begin(txn)?;
        scheduled::begin_index(txn);
    }
    if before < Level::V0_4 && level >= Level::V0_4 {
        txn.budget = Budget::of(txn.agreed.step_rows);
        spans::begin(txn);
        index_by_app::begin(txn)?;
        timers::begin_index(txn)?;
        wake_address::index::begin(txn)?;
    }
    Ok(answer)
}
