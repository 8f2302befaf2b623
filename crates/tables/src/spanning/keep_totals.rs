//! Adds the counts of a purged push to the totals of its campaign. Creating totals for a new campaign also removes a
//! few expired ones.

use cluster_proto::{
    AppId, Feature, PushId,
    campaign::{PushLabel, PushLabels},
    totals::{CAMPAIGN_KEY, TotalsRow},
};

use crate::{
    app,
    push::{
        deadlines, funnel, recalls,
        sets::PushSets,
        totals::{of, retention_ms},
        wake_sets,
    },
    storage::{db::Read as _, error::StoreError, keys, txn::Txn, value::Stored as _},
};

// Apply depends on these constants.

/// The maximum number of campaigns per app whose totals are kept. A new campaign then displaces the oldest.
const CAMPAIGNS_MAX: u64 = 100_000;
/// Creating totals for a campaign removes those of up to this many others, if they have expired or the app
/// has too many.
const REMOVED_MAX: usize = 2;

/// Adds the counts of a push that is being purged to its campaign's totals. Must be called before any set of the push
/// is removed.
pub(super) fn add(txn: &mut Txn<'_>, app: AppId, id: PushId, labels: &[PushLabel]) -> Result<(), StoreError> {
    let Some(label) = labels.iter().find(|label| label.key == CAMPAIGN_KEY) else { return Ok(()) };
    if !txn.has(Feature::Totals) || !app::exists(txn, app)? || retention_ms(txn, app)? == 0 {
        return Ok(());
    }
    let Some(push) = PushSets::open_by_own_id(txn, id)? else { return Ok(()) };
    let mut totals = match of(txn, app, label, txn.now_ms())? {
        Some(totals) => totals,
        None => make_room(txn, app, label).map(|()| TotalsRow::default())?,
    };
    if id > totals.newest {
        txn.delete(keys::totals_by_push(app, totals.newest));
        txn.put(keys::totals_by_push(app, id), &PushLabels(vec![label.clone()]));
        (totals.newest, totals.accepted_at_ms) = (id, push.row.accepted_at_ms);
    }
    totals.pushes += 1;
    totals.recalled += u64::from(recalls::is_recalled(txn, &push)?);
    totals.expires_at_ms = totals.expires_at_ms.max(push.row.expires_at_ms);
    totals.purged_at_ms = txn.now_ms();
    for (state, count) in push.counts().by_state {
        *totals.by_state.entry(state.code()).or_default() += count;
    }
    if let Some(wakes) = wake_sets::row(txn, id)?.filter(|row| row.options.is_some()) {
        let sums = totals.marks.get_or_insert_default();
        for (mark, count) in wakes.counts {
            match sums.iter_mut().find(|(other, _)| *other == mark) {
                Some((_, sum)) => *sum += count,
                None => sums.push((mark, count)),
            }
        }
    }
    if let Some(fallback) = deadlines::row(txn, id)? {
        *totals.handed_over.get_or_insert(0) += fallback.handed_over;
    }
    funnel::add_to_totals(txn, &push, &mut totals)?;
    txn.put(keys::totals(app, &label.value), &totals);
    Ok(())
}

/// Counts a new campaign, and removes any expired totals with the same label. Also removes the totals of the oldest
/// campaigns, if they have expired or the app has more than `CAMPAIGNS_MAX`.
fn make_room(txn: &mut Txn<'_>, app: AppId, new: &PushLabel) -> Result<(), StoreError> {
    let mut count = txn.read::<u64>(&keys::totals_of(app))?.unwrap_or(0) + 1;
    let mut labels = vec![new.clone()];
    let [first, end] = [0, u64::MAX].map(|id| keys::totals_by_push(app, PushId(id)));
    txn.scan(&first, end, &mut |key, bytes| {
        labels.extend(PushLabels::decode(key, bytes)?.0);
        Ok(labels.len() <= REMOVED_MAX)
    })?;
    for label in labels {
        let key = keys::totals(app, &label.value);
        if let Some(old) = txn.read::<TotalsRow>(&key)?
            && (count > CAMPAIGNS_MAX || of(txn, app, &label, txn.now_ms())?.is_none())
        {
            txn.delete(key);
            txn.delete(keys::totals_by_push(app, old.newest));
            count -= 1;
        }
    }
    txn.put(keys::totals_of(app), &count);
    Ok(())
}
