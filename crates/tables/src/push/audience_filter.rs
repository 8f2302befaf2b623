//! Filters an audience at the moment of release. Terminals that have opted out are dropped, and so are terminals that a
//! *late* audience (one that is evaluated at release, not at acceptance) no longer selects.

use cluster_proto::{
    AppId, Audience, DropReason, PushId, PushKind, State, TerminalSet, limits::SMALL_AUDIENCE_MAX,
    rows::AudienceFilterRow,
};
use roaring::RoaringBitmap;

use super::{
    deadlines, frozen, full, localized,
    resolved::Resolved,
    sets::{PushSets, sign_outs, verdict},
};
use crate::{
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    terminal::{categories, opt_out},
};

/// A function that resolves the late audience of a push. It is passed in to avoid a cycle, because the `audience`
/// module depends on `push`.
pub(crate) type Resolve = fn(&mut Txn<'_>, PushId, &Audience, Matching) -> Result<Resolved, StoreError>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Matching {
    Now,
    /// The terminals that match now or may match later. For example, `delivered:P` also selects the terminals
    /// for which the push P is still pending.
    Eventually,
}

/// The filter for the next wave of a push.
pub(super) struct AudienceFilter {
    ignores_opt_out: bool,
    /// The terminals that a late audience selects now. `None` if there is no need to check.
    meant: Option<TerminalSet>,
}

impl AudienceFilter {
    /// Like [`Self::new`], for a push that the current command has accepted. Its audience was just resolved,
    /// so it is not evaluated again.
    pub(super) fn of_new_push(txn: &Txn<'_>, sets: &PushSets) -> Result<Self, StoreError> {
        let filter = txn.read::<AudienceFilterRow>(&keys::audience_filter(sets.id))?.unwrap_or_default();
        Ok(Self { ignores_opt_out: filter.ignores_opt_out || sets.row.kind == PushKind::Topic, meant: None })
    }

    /// Returns the filter of a push. If the push still awaits its audience, resolves and stores that first.
    pub(super) fn new(txn: &mut Txn<'_>, sets: &mut PushSets, resolve: Resolve) -> Result<Self, StoreError> {
        let filter = txn.read::<AudienceFilterRow>(&keys::audience_filter(sets.id))?.unwrap_or_default();
        let ignores_opt_out = filter.ignores_opt_out || sets.row.kind == PushKind::Topic;
        let Some(late) = &filter.late else { return Ok(Self { ignores_opt_out, meant: None }) };
        let meant = resolve(txn, sets.id, late, Matching::Now)?;
        if !filter.awaits_audience {
            return Ok(Self { ignores_opt_out, meant: Some(meant.terminals) });
        }
        // A stored audience cannot grow, so a push at a local time also stores the terminals that may match
        // later. For example, a reminder for those who got a campaign may begin in eastern zones before that
        // campaign has reached the western zones.
        let has_local_time = localized::row(txn, sets)?.is_some_and(|row| row.local_time.is_some());
        let eventual =
            has_local_time.then(|| resolve(txn, sets.id, late, Matching::Eventually)).transpose()?;
        let (audience, meant) = match eventual {
            Some(eventual) if eventual.len() > meant.len() => (
                without_unmatched_over_quota(txn, sets.row.app, eventual, &meant.terminals)?,
                Some(meant.terminals),
            ),
            _ => (meant, None),
        };
        txn.put(keys::audience_filter(sets.id), &AudienceFilterRow { awaits_audience: false, ..filter });
        (sets.row.audience_len, sets.row.reaches_best_effort) =
            (audience.len(), audience.reaches_best_effort);
        frozen::store(txn, sets, audience)?;
        verdict::note_frozen(txn, sets.id);
        deadlines::start_for_over_quota(txn, sets)?;
        Ok(Self { ignores_opt_out, meant })
    }

    /// Drops the terminals of a wave that must not receive it, and returns the others.
    pub(super) fn pass(
        &self,
        txn: &mut Txn<'_>,
        sets: &mut PushSets,
        pending: RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        let taken = sign_outs::settle(txn, sets, &pending)?;
        let mut pending = TerminalSet::from(pending - taken);
        if let Some(left) =
            self.meant.as_ref().map(|meant| pending.clone() - meant).filter(|left| !left.is_empty())
        {
            sets.settle(txn, &left.bitmap(), State::Dropped(DropReason::LeftAudience))?;
            pending -= &left;
        }
        if !self.ignores_opt_out {
            let category = if txn.agreed.has_categories { categories::of_push(txn, sets.id)? } else { None };
            drop_opted_out(txn, sets, category.as_deref(), &mut pending)?;
        }
        Ok(pending.into_bitmap())
    }
}

/// Removes from `audience` the terminals that are over their quota and not in `matching`. Storing the
/// audience would drop them as over quota before any filter runs. The fallback would then hand them over,
/// although the audience has never selected them.
fn without_unmatched_over_quota(
    txn: &mut Txn<'_>,
    app: AppId,
    mut audience: Resolved,
    matching: &TerminalSet,
) -> Result<Resolved, StoreError> {
    // The quota does not apply to broad audiences.
    if audience.len() > SMALL_AUDIENCE_MAX as u64 {
        return Ok(audience);
    }
    let mut over_quota = TerminalSet::new();
    for no in audience.terminals.iter().filter(|no| !matching.contains(*no)) {
        if full::is_over_quota(txn, app, no)? {
            over_quota.insert(no);
        }
    }
    for set in [&mut audience.terminals, &mut audience.marked, &mut audience.personal] {
        *set -= &over_quota;
    }
    Ok(audience)
}

pub(super) fn drop_opted_out(
    txn: &mut Txn<'_>,
    sets: &mut PushSets,
    category: Option<&str>,
    pending: &mut TerminalSet,
) -> Result<(), StoreError> {
    let out = opt_out::on_either_list_cached(txn, sets.row.app, category, pending)?;
    if !out.is_empty() {
        sets.settle(txn, &out, State::Dropped(DropReason::OptedOut))?;
        *pending -= &out.into();
    }
    Ok(())
}

/// Deletes a push's audience filter, the record of when its late audience was stored, and the set of
/// terminals that the audience selects by alias or through `users`.
pub(crate) fn forget(txn: &mut Txn<'_>, sets: &PushSets) -> Result<(), StoreError> {
    let filter = sets.row.release.map(|_| [keys::audience_filter(sets.id), keys::frozen_at(sets.id)]);
    for key in filter.into_iter().flatten().chain([keys::personal(sets.id)]) {
        if txn.get(&key)?.is_some() {
            txn.delete(key);
        }
    }
    Ok(())
}
