//! Stores the audience of a push in the small or the broad form, depending on its size. Once stored, the audience is
//! *frozen*: it never changes.

use cluster_proto::{
    TerminalSet,
    limits::SMALL_AUDIENCE_MAX,
    rows::{AudienceRow, OwedValue},
};

use super::{
    broad,
    collapse_keys::{self, Keyed},
    resolved::Resolved,
    sets::{PushSets, personal},
    small::{self, OVER_QUOTA, SmallIndex},
    waves::Waves,
};
use crate::storage::{error::StoreError, txn::Txn};

/// Stores `audience` and its index rows. Returns the pending terminals, and whether the push is now marked as having
/// older ones with its collapse key to replace. A push with waves is not marked until a wave is released.
pub(super) fn store(
    txn: &mut Txn<'_>,
    sets: &mut PushSets,
    audience: Resolved,
) -> Result<(TerminalSet, bool), StoreError> {
    let all = &audience.terminals;
    txn.note_accepted(sets.row.app, sets.id, sets.row.audience_len);
    let value = sets.owed_value();
    personal::store(txn, sets, &audience);
    let key = sets.row.options.collapse_key.clone();
    let keyed = key.as_deref().map(|key| Keyed { app: sets.row.app, key });
    let none = Waves::default();
    let of = SmallIndex {
        push: sets.id,
        urgent: sets.row.options.urgent,
        is_young: sets.is_young(txn),
        keyed,
        waves: &none,
    };
    let is_small = all.len() <= SMALL_AUDIENCE_MAX as u64;
    let mut collapses = false;
    if let Some(keyed) = keyed.filter(|_| !all.is_empty() && sets.row.release.is_none()) {
        let small: Vec<u32> = if is_small { all.iter().map(|no| no.0).collect() } else { Vec::new() };
        collapses = collapse_keys::mark(txn, keyed, sets.id, &small)?;
    }
    let pending = if is_small {
        let value = OwedValue { held: sets.row.release.is_some(), ..value };
        let targets = small::accept(txn, sets.row.app, of, &audience, value)?;
        let over_quota = small::in_state(&targets, OVER_QUOTA);
        let pending = audience.terminals - &over_quota;
        txn.note(sets.row.app, sets.id, OVER_QUOTA.code(), over_quota);
        sets.row.audience = AudienceRow::Small(targets);
        pending
    } else {
        keyed.into_iter().for_each(|keyed| keyed.insert(txn, collapse_keys::BROAD, sets.id));
        sets.row.audience = AudienceRow::Broad(broad::accept(txn, sets.index(), &audience, value)?);
        audience.terminals
    };
    Ok((pending, collapses))
}
