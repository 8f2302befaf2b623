//! A fast path for the most common bundled push: one that is pending for all of its few terminals. It is stored without
//! building a `PushRow` first. The tables change exactly as by [`super::accept::insert`].

use cluster_proto::{
    Feature, LeaderMs, PushHead, State,
    command::BundledPush,
    rows::{Sender, Slot, SmallTarget},
};

use super::{
    accept::{Content, remember},
    full, owed_count,
    resolved::Resolved,
    spans,
};
use crate::{
    effect::DIRECT_TARGETS_MAX,
    storage::{
        bundle::{Attributes, NewSlot},
        error::StoreError,
        txn::Txn,
    },
    terminal::categories,
};

/// Stores a push in the open bundle, and returns its head. Returns `None` and changes nothing if the audience is empty,
/// a terminal is over its quota, or a separate row is needed for the push's category or the terminals named by alias.
/// The audience must have at most [`DIRECT_TARGETS_MAX`] terminals, and no opt-out may apply to any of them.
#[inline(always)]
pub(crate) fn insert(
    txn: &mut Txn<'_>,
    Content { app, kind, size, message }: Content<'_>,
    audience: &Resolved,
    &BundledPush { ttl_ms, urgent, ref idempotency, .. }: &BundledPush,
    sender: Sender,
    category: Option<&str>,
) -> Result<Option<PushHead<LeaderMs>>, StoreError> {
    let (len, is_personal) = (audience.len(), !audience.personal.is_empty());
    let needs_rows = (is_personal && audience.personal.len() < len)
        || ((is_personal || category.is_some()) && !txn.has(Feature::BundleOptions));
    if len == 0 || needs_rows {
        return Ok(None);
    }
    let mut targets =
        [SmallTarget { no: 0, marked: false, state: State::Pending.code(), reported: 0 }; DIRECT_TARGETS_MAX];
    for (target, no) in targets.iter_mut().zip(audience.terminals.iter()) {
        if full::is_over_quota(txn, app, no)? {
            return Ok(None);
        }
        (target.no, target.marked) = (no.0, audience.marked.contains(no));
    }
    let id = txn.take_push_id();
    let expires_at_ms = txn.now_ms().saturating_add(ttl_ms);
    if let Some(key) = idempotency {
        remember(txn, app, key, id, len);
    }
    if category.is_some() {
        categories::enable(txn);
    }
    txn.note_accepted(app, id, len);
    spans::add(txn, app, id)?;
    for no in audience.terminals.iter() {
        // `increment` needs the cached count, which loading another terminal's count may have evicted.
        if len > 1 {
            owed_count::get(txn, no)?;
        }
        owed_count::increment(txn, no);
    }
    let slot = Slot {
        offset: 0,
        targets_end: 0,
        kind,
        reaches_best_effort: audience.reaches_best_effort,
        urgent,
        has_personal: false,
        has_category: false,
        size,
        ttl_ms: expires_at_ms - txn.now_ms(),
        withdrawn: None,
        settled_after_ms: None,
        idempotency: idempotency.as_ref().map(|key| key.key.as_str().into()),
    };
    let (targets, attributes) = (&targets[..len as usize], Attributes { is_personal, category });
    txn.add_to_bundle(NewSlot { id, app, sender, slot, targets, attributes }, message);
    Ok(Some(PushHead::new(id, LeaderMs(expires_at_ms)).with_urgency(urgent)))
}
