//! Stores the usual push of a bundle, which is pending for one terminal, without building its row first. The tables change
//! exactly as by [`super::accept::insert`].

use cluster_proto::{
    LeaderMs, State,
    command::BundledPush,
    link::DirectPush,
    rows::{Sender, Slot, SmallTarget},
};

use super::{
    accept::{Content, remember},
    full, owed_count,
    resolved::Resolved,
    spans,
};
use crate::storage::{bundle::NewSlot, error::StoreError, txn::Txn};

/// Returns `None`, and changes nothing, for any other push. Opt-outs must not apply to the push.
#[inline(always)]
pub(crate) fn insert(
    txn: &mut Txn<'_>,
    Content { app, kind, size, message }: Content<'_>,
    audience: &Resolved,
    &BundledPush { ttl_ms, urgent, ref idempotency, .. }: &BundledPush,
    sender: Sender,
) -> Result<Option<DirectPush>, StoreError> {
    let Some(target) = audience.any.only().filter(|_| audience.personal.is_empty()) else { return Ok(None) };
    if full::is_over_quota(txn, app, target)? {
        return Ok(None);
    }
    let id = txn.take_push_id();
    let (expires_at_ms, marked) = (txn.now_ms().saturating_add(ttl_ms), audience.marked.contains(target));
    if let Some(key) = idempotency {
        remember(txn, app, key, id, 1);
    }
    txn.note_accepted(app, id, 1);
    spans::add(txn, app, id)?;
    owed_count::increment(txn, target);
    let slot = Slot {
        offset: 0,
        targets_end: 0,
        kind,
        shown: audience.shown,
        urgent,
        has_personal: false,
        has_category: false,
        size,
        ttl_ms: expires_at_ms - txn.now_ms(),
        withdrawn: None,
        settled_after_ms: None,
        idempotency: idempotency.as_ref().map(|key| key.key.clone()),
    };
    let targets = &[SmallTarget { no: target.0, marked, state: State::Pending.code(), reported: 0 }];
    txn.add_to_bundle(NewSlot { id, app, sender, slot, targets }, message);
    let expires_at_ms = LeaderMs(expires_at_ms);
    Ok(Some(DirectPush { push: id, target, marked, best_effort: audience.shown, expires_at_ms, urgent }))
}
