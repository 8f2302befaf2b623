//! Sets the offset between log time and true time, and adjusts the schedules of pushes to it in bounded steps.

use cluster_proto::{Feature, PushId, rows::TimeRow};

use crate::{
    Applied,
    push::release,
    storage::{error::StoreError, keys, txn::Txn},
};

pub(crate) fn set(txn: &mut Txn<'_>, ahead_ms: i64, limit: u32) -> Result<Applied, StoreError> {
    debug_assert!(txn.has(Feature::LogTime), "no leader proposes this command below level 7");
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
