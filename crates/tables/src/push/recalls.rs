//! Records recalls in order, so that terminals can be told of them even if the push had settled, or their
//! edge had no link. A recall's position is the number of its command. [`dismissals`] are like recalls for
//! only some of a push's terminals, and are read together with the recalls.

use cluster_proto::{
    Feature, PushId, TerminalNo, TerminalSet,
    enough::DismissalRow,
    link::{PushMetadata, Recall},
    rows::Withdrawn,
};

use super::{dismissals, release, sets::PushSets};
use crate::{
    Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        view::View,
    },
};

const PAGE_LEN_MAX: usize = 256;
/// A page ends once it names this many terminals.
const PAGE_AUDIENCE_MAX: u64 = 16 * 1024;
/// A purge reads recalls in pages of these growing sizes, because it usually stops at the first recall.
/// Apply depends on this.
const FORGET_PAGES: [usize; 4] = [1, 32, 1_024, 16 * 1024];
/// The most dismissals that a purge removes. Apply depends on this.
const FORGET_DISMISSALS_MAX: usize = 4_096;

impl Tables {
    /// Returns whether a push was recalled. A dismissal does not count.
    pub fn is_recalled(&self, push: PushId) -> bool {
        self.query_push(push, is_recalled).unwrap_or(false)
    }

    /// Returns the recall or dismissal of a push, if the push had been released to this terminal. A sent or delivered
    /// push also counts as dismissed if a newer push with its collapse key was dismissed.
    pub fn recall_for(&self, push: PushId, no: TerminalNo) -> Option<Recall> {
        let is_dismissed = self.is_dismissed(push, no) || self.is_outdated(push, no);
        let id = self.query_push(push, |view, push| {
            Ok((is_dismissed || is_recalled(view, push)? && push.state_of(view, no)?.is_some())
                .then_some(push.id))
        })??;
        let wave = self.dispatched_to(id, no)?;
        Some(Recall { id: self.shown_as(wave)?, wave })
    }

    /// Returns the id by which terminals know the push that is dispatched under `wave`.
    pub fn shown_as(&self, wave: PushId) -> Option<PushId> {
        self.query_push(wave, |view, push| shown_as(view, push, wave))
    }

    /// Returns the metadata of a push, without reading its message.
    pub fn push_metadata(&self, id: PushId) -> Option<PushMetadata> {
        self.query_push(id, |view, push| {
            Ok(PushMetadata {
                id: shown_as(view, push, id)?,
                time_ms: release::released_at_ms(view, id, push)?,
                expires_at_ms: view.agreed.time.true_ms(push.expires_at_ms()),
                urgent: push.row.options.urgent,
                collapse_key: push.row.options.collapse_key.clone(),
                is_recalled: is_recalled(view, push)?,
            })
        })
    }

    /// Returns the next page of recalls after the position `after`: the position at which the page ends, and
    /// each recall with the terminals to notify. Returns `None` if no recall follows.
    pub fn recalls_after(&self, after: u64) -> Option<(u64, Vec<(Recall, TerminalSet)>)> {
        let page = self.query(|view| page_after(view, after));
        if page.is_empty() {
            return None;
        }
        self.query_snapshot(|tables| {
            let (mut upto, mut recalls, mut audience_len) = (after, Vec::new(), 0);
            for (position, id) in page {
                upto = position;
                let push = PushSets::open_by_own_id(tables, id)?;
                for (wave, part) in recipients(tables, position, id)? {
                    audience_len += part.len();
                    let id = push.as_ref().map_or(Ok(id), |push| shown_as(tables, push, wave))?;
                    recalls.push((Recall { id, wave }, part));
                }
                if audience_len >= PAGE_AUDIENCE_MAX {
                    break;
                }
            }
            Ok(Some((upto, recalls)))
        })
    }
}

/// Returns the id by which terminals know a push that is dispatched under `wave`. That is normally the push's
/// own id.
///
/// The exception is a push with a collapse key that was released later than it was accepted, which uses its
/// wave's id. Among pushes with one collapse key, terminals show the one with the highest id, and that must
/// be the one released last. A `wave_time` row marks such a wave. Waves that were released below level 9 have
/// none, so an upgrade changes no existing id.
fn shown_as(tables: &impl Read, push: &PushSets, wave: PushId) -> Result<PushId, StoreError> {
    let is_late = wave != push.id && push.keyed().is_some() && tables.get(&keys::wave_time(wave))?.is_some();
    Ok(if is_late { wave } else { push.id })
}

fn page_after(view: &View, after: u64) -> Result<Vec<(u64, PushId)>, StoreError> {
    let next = after.saturating_add(1);
    let recalls = Some((keys::recall(next, PushId(0)), keys::recalls()));
    let dismissals = view.agreed.has_enough.then(|| (keys::dismissal(next, PushId(0)), keys::dismissals()));
    let mut page = Vec::new();
    for (from, queue) in [recalls, dismissals].into_iter().flatten() {
        let len_max = page.len() + PAGE_LEN_MAX;
        view.scan(&from, keys::prefix_end(&queue), &mut |key, _| {
            page.extend(keys::time_of(key).zip(keys::push_of(key)));
            Ok(page.len() < len_max)
        })?;
    }
    page.sort_unstable();
    page.truncate(PAGE_LEN_MAX);
    Ok(page)
}

/// Returns the terminals to notify of the recall or dismissal at a position, by wave.
fn recipients(
    tables: &impl Read,
    position: u64,
    id: PushId,
) -> Result<Vec<(PushId, TerminalSet)>, StoreError> {
    if tables.get(&keys::recall(position, id))?.is_none() {
        let dismissal = read::<DismissalRow>(tables, &keys::dismissal(position, id))?;
        return Ok(dismissal.map(|row| row.by_wave).unwrap_or_default());
    }
    let Some(push) = PushSets::open_by_own_id(tables, id)? else { return Ok(Vec::new()) };
    let parts = push.by_wave(tables, &push.audience(tables)?)?.into_iter();
    Ok(parts.filter(|(_, part)| !part.is_empty()).map(|(wave, part)| (wave, part.into())).collect())
}

/// Returns whether a push was recalled. Below level 8, a recall is recorded only in the push's row.
pub(crate) fn is_recalled(tables: &impl Read, push: &PushSets) -> Result<bool, StoreError> {
    Ok(push.row.withdrawn == Some(Withdrawn::Cancelled) || tables.get(&keys::recalled(push.id))?.is_some())
}

/// Records a push's first recall.
pub(super) fn record(txn: &mut Txn<'_>, push: PushId) -> Result<(), StoreError> {
    if txn.has(Feature::Recalls) && txn.get(&keys::recalled(push))?.is_none() {
        txn.put(keys::recalled(push), &());
        txn.put(keys::recall(txn.head.commands, push), &());
    }
    Ok(())
}

/// Deletes old dismissals and the oldest recalls. Stops at the first recall whose push is not purged yet, which is
/// cheaper than looking for a recall of every purged push. A recalled push soon settles and is purged after the
/// retention time, so it delays the deletion of later recalls by about that long at most.
pub(crate) fn forget_purged(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    dismissals::trim(txn, FORGET_DISMISSALS_MAX)?;
    for limit in FORGET_PAGES {
        let page = txn.keys(&keys::recalls(), limit)?;
        if page.is_empty() {
            break;
        }
        for key in page {
            let push = keys::push_in(&key)?;
            if PushSets::open_by_own_id(txn, push)?.is_some() {
                return Ok(());
            }
            txn.delete(keys::recalled(push));
            txn.delete(key);
        }
    }
    Ok(())
}
