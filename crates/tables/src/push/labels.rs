//! Stores the labels of pushes, and the index from a label to its campaign (all pushes with that label).

use cluster_proto::{
    AppId, PushId, State,
    campaign::{PUSHES_IN_AUDIENCE_MAX, PushLabel, PushLabels, Who},
    rows::AudienceRow,
    wake::Mark,
};
use roaring::RoaringBitmap;

use super::{
    broad,
    sets::{Counts, PushSets, sign_outs},
    wake_sets::WakeSet,
};
use crate::{
    Refusal, Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

/// Reading one block of a broad push takes as long as reading this many small pushes.
const PUSHES_LIKE_A_BLOCK: usize = 50;

#[derive(Clone, Debug)]
pub struct CampaignPush {
    pub id: PushId,
    /// When the push was accepted, in log time.
    pub accepted_at_ms: u64,
    /// When the push expires, in log time.
    pub expires_at_ms: u64,
    /// Whether the push is settled, so that no terminal is or will be pending.
    pub is_settled: bool,
    pub counts: Counts,
}

impl Tables {
    /// Returns up to `limit` pushes of a campaign after `after`, oldest first. Does not delay commits.
    pub fn campaign(&self, app: AppId, label: &PushLabel, after: PushId, limit: usize) -> Vec<CampaignPush> {
        self.or_record_failure(self.scan_all(|tables| {
            let mut pushes = Vec::new();
            for id in campaign(tables, app, label, after, limit)? {
                pushes.extend(PushSets::open(tables, id)?.map(|sets| CampaignPush {
                    id,
                    accepted_at_ms: sets.row.accepted_at_ms,
                    expires_at_ms: sets.row.expires_at_ms,
                    is_settled: sets.row.settled_at_ms.is_some(),
                    counts: sets.counts(),
                }));
            }
            Ok(pushes)
        }))
    }
}

pub(crate) fn attach(txn: &mut Txn<'_>, app: AppId, push: PushId, labels: &PushLabels) {
    if !std::mem::replace(&mut txn.agreed.has_labels, true) {
        txn.put(keys::has_labels(), &());
    }
    labels.0.iter().for_each(|label| txn.put(keys::labelled(app, label, push), &()));
    txn.insert(keys::push_labels(push), labels);
}

/// Removes the labels of a purged push, and returns them.
pub(crate) fn forget(txn: &mut Txn<'_>, app: AppId, push: PushId) -> Result<Vec<PushLabel>, StoreError> {
    if txn.agreed.has_labels
        && let Some(PushLabels(labels)) = txn.read(&keys::push_labels(push))?
    {
        labels.iter().for_each(|label| txn.delete(keys::labelled(app, label, push)));
        txn.delete(keys::push_labels(push));
        return Ok(labels);
    }
    Ok(Vec::new())
}

pub(super) fn of(tables: &impl Read, push: PushId) -> Result<PushLabels, StoreError> {
    Ok(read(tables, &keys::push_labels(push))?.unwrap_or_default())
}

/// Returns the ids of up to `limit` pushes of a campaign after `after`, oldest first.
pub(super) fn campaign(
    tables: &impl Read,
    app: AppId,
    label: &PushLabel,
    after: PushId,
    limit: usize,
) -> Result<Vec<PushId>, StoreError> {
    let mut pushes = Vec::new();
    let [first, end] = [after.0 + 1, u64::MAX].map(|id| keys::labelled(app, label, PushId(id)));
    tables.scan(&first, end, &mut |key, _| {
        pushes.push(keys::push_in(key)?);
        Ok(pushes.len() < limit)
    })?;
    Ok(pushes)
}

/// Visits each push of a campaign, oldest first, with its terminals that match `who`. Skips `own`, the push whose
/// audience is being resolved.
pub(crate) fn visit_audience(
    tables: &impl Read,
    app: AppId,
    label: &PushLabel,
    who: Who,
    own: Option<PushId>,
    mut visit: impl FnMut(&PushSets, RoaringBitmap) -> Result<(), StoreError>,
) -> Result<Result<(), Refusal>, StoreError> {
    let mut pushes = campaign(tables, app, label, PushId(0), PUSHES_IN_AUDIENCE_MAX + 2)?;
    pushes.retain(|push| Some(*push) != own);
    // Refuse an unknown label. Otherwise a mistyped label inside a `not` would select everyone.
    if pushes.is_empty() {
        return Ok(Err(Refusal::UnknownLabel(label.to_string())));
    }
    let mut work = pushes.len();
    for push in pushes {
        let Some(sets) = PushSets::open(tables, push)? else { continue };
        if matches!(sets.row.audience, AudienceRow::Broad(_)) {
            work += PUSHES_LIKE_A_BLOCK * broad::blocks(tables, push)?.len();
        }
        if work > PUSHES_IN_AUDIENCE_MAX {
            return Ok(Err(Refusal::CampaignTooLarge(label.to_string())));
        }
        let terminals = match who {
            Who::Pending => {
                sign_outs::without_signed_out(tables, &sets, sets.all_in_state(tables, State::Pending)?)?
            }
            Who::Delivered => sets.all_in_state(tables, State::Delivered)?,
            Who::Reported(what) => sets.reported(tables, what)?,
            Who::Woken => WakeSet::Marked(Mark::Woken).all(tables, sets.id)?,
        };
        visit(&sets, terminals)?;
    }
    Ok(Ok(()))
}
