//! Queues the notices that tell some of a push's terminals to stop showing it. The leader sends them to edges as
//! [recalls](super::recalls).
//!
//! A notice serves only the terminals that stay connected, so it is kept briefly. When other terminals reconnect, they
//! ask about the pushes that they show.

use cluster_proto::{PushId, TerminalSet, enough::DismissalRow};
use roaring::RoaringBitmap;

use super::sets::PushSets;
use crate::storage::{
    db::Read,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
    value::Stored as _,
};

/// How long a notice is kept, so that an edge that regains its link still gets the notices that it has missed. An
/// isolated edge disconnects its terminals long before this time has passed. Apply depends on this.
const KEPT_MS: u64 = 3_600_000;

/// Queues a notice for those of `terminals` to which the push has been released.
pub(super) fn queue(txn: &mut Txn<'_>, push: &PushSets, terminals: &RoaringBitmap) -> Result<(), StoreError> {
    if terminals.is_empty() {
        return Ok(());
    }
    let parts = push.by_wave(txn, terminals)?.into_iter().filter(|(_, part)| !part.is_empty());
    let by_wave: Vec<_> = parts.map(|(wave, part)| (wave, TerminalSet::from(part))).collect();
    if !by_wave.is_empty() {
        // Each notice gets a command number of its own, so that a page of recalls can end after any notice.
        txn.head.commands += 1;
        txn.put(keys::dismissal(txn.head.commands, push.id), &DismissalRow { at_ms: txn.now_ms(), by_wave });
    }
    Ok(())
}

/// Removes up to `limit` of the oldest notices. Stops at the first that is younger than `KEPT_MS` and whose push is not
/// purged.
pub(super) fn trim(txn: &mut Txn<'_>, limit: usize) -> Result<(), StoreError> {
    if !txn.agreed.has_enough {
        return Ok(());
    }
    let mut from = keys::dismissals();
    for _ in 0..limit {
        let Some((key, push, at_ms)) = first_from(txn, &from)? else { break };
        if at_ms.saturating_add(KEPT_MS) > txn.now_ms() && txn.get(&keys::enough(push))?.is_some() {
            break;
        }
        from = keys::after(key.clone());
        txn.delete(key);
    }
    Ok(())
}

fn first_from(tables: &impl Read, from: &Key) -> Result<Option<(Key, PushId, u64)>, StoreError> {
    let mut first = None;
    tables.scan(from, keys::prefix_end(&keys::dismissals()), &mut |key, bytes| {
        first = Some((Key::from(key), keys::push_in(key)?, DismissalRow::decode(key, bytes)?.at_ms));
        Ok(false)
    })?;
    Ok(first)
}
