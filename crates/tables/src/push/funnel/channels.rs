//! Groups the terminals of a push by how they were reached, from what was recorded at the time.

use std::collections::BTreeMap;

use cluster_proto::{PushId, wake::Service};
use roaring::RoaringBitmap;

use super::stages::{Stage, Stages};
use crate::{
    push::wake_sets::WakeSet,
    storage::{db::Read, error::StoreError, keys},
};

/// The name of the funnel row for the terminals that no channel has reached.
const NONE: &str = "none";

/// Returns the terminals of each channel. A woken terminal counts for its push service even if it then acknowledges
/// over MQTT.
///
/// A terminal in `fallback` is also in one other group. If it were removed from the channel that failed to
/// reach it, that channel's rates would look too good.
pub(super) fn of(
    tables: &impl Read,
    push: PushId,
    stages: &Stages,
) -> Result<Vec<(String, RoaringBitmap)>, StoreError> {
    let mut groups = vec![("fallback".to_owned(), WakeSet::HandedOver.all(tables, push)?)];
    let mut rest = stages.audience();
    let mut take = |name: &str, terminals: RoaringBitmap| {
        let group = terminals & &rest;
        rest -= &group;
        groups.push((name.to_owned(), group));
    };
    let delivered = stages.get(Stage::Delivered);
    let mut sent = stages.get(Stage::Sent).clone();
    if tables.get(&keys::wake_push(push))?.is_some() {
        for service in Service::ALL {
            take(service.name(), WakeSet::AcceptedBy(service).all(tables, push)?);
        }
        take("inbox", WakeSet::Fetched.all(tables, push)?);
        // Exclude from `mqtt` the terminals that may count as sent only because a wake got no response.
        sent -= WakeSet::Claimed.all(tables, push)? | WakeSet::Exposed.all(tables, push)?;
    }
    take("mqtt", sent | delivered);
    groups.push((NONE.to_owned(), rest));
    Ok(groups)
}

/// Removes from the row `none` the terminals that are in any other row, because another push of the campaign
/// has reached them or they were handed over.
pub(super) fn remove_reached_from_none(rows: &mut BTreeMap<String, Stages>) {
    let Some(none) = rows.remove(NONE) else { return };
    let unreached = rows.values().fold(none.audience(), |rest, row| rest - row.audience());
    if !unreached.is_empty() {
        rows.insert(NONE.to_owned(), none.among(&unreached));
    }
}
