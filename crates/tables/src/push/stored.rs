//! Scans stored pushes in the order of their ids, whether they have rows of their own or are in bundles.

use std::ops::RangeInclusive;

use cluster_proto::{AppId, PushId};

use super::{sets::PushSets, spans};
use crate::storage::{
    bundle::{StoredPush, end_of_bundles},
    db::{Read, Snapshot},
    error::StoreError,
    keys,
};

/// A callback that receives a push, and returns whether the scan continues.
type Visit<'a> = &'a mut dyn FnMut(PushSets) -> Result<bool, StoreError>;

pub(crate) fn scan(
    tables: &impl Read,
    ids: RangeInclusive<PushId>,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    if ids.is_empty() {
        return Ok(());
    }
    tables.scan(&keys::push(*ids.start()), end_of_bundles(*ids.end()), &mut |key, bytes| {
        visit_all(&ids, of_row(key, bytes)?.into_iter(), visit)
    })
}

/// Like [`scan`], but skips the indexed [spans] in which `app` has no push. Any pushes of other apps that the scan
/// reads are visited too, so that the caller can count its work.
pub(crate) fn scan_for(
    tables: &impl Read,
    app: AppId,
    ids: RangeInclusive<PushId>,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    let first_indexed = spans::first_indexed(tables)?;
    let mut next = Some(*ids.start());
    while let Some(from) = next.take() {
        let from = if from < first_indexed { Some(from) } else { spans::next(tables, app, from)? };
        let Some(from) = from else { break };
        let mut run = Run { app, span: spans::span_of(from), first_indexed, left_at: None };
        scan(tables, from..=*ids.end(), &mut |push| run.visit(push, visit))?;
        next = run.left_at.map(|id| PushId(id.0 + 1));
    }
    Ok(())
}

/// Like [`scan_for`], in descending order.
pub(super) fn scan_back_for(
    tables: &Snapshot<'_>,
    app: AppId,
    ids: RangeInclusive<PushId>,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    let first_indexed = spans::first_indexed(tables)?;
    let last_unindexed = PushId(first_indexed.0.saturating_sub(1));
    let mut next = Some(*ids.end());
    while let Some(upto) = next.take() {
        let upto =
            spans::previous(tables, app, upto)?.unwrap_or(last_unindexed).max(last_unindexed).min(upto);
        let mut run = Run { app, span: spans::span_of(upto), first_indexed, left_at: None };
        scan_back(tables, *ids.start()..=upto, &mut |push| run.visit(push, visit))?;
        next = run.left_at.map(|id| PushId(id.0 - 1));
    }
    Ok(())
}

/// One uninterrupted range of a scan for one app. The run ends if the first push that it visits in a new, indexed span
/// belongs to another app. The scan then asks the index for the app's next span.
struct Run {
    app: AppId,
    span: PushId,
    first_indexed: PushId,
    /// The last push that was visited, if the scan is to continue with another run.
    left_at: Option<PushId>,
}

impl Run {
    fn visit(&mut self, push: PushSets, visit: Visit<'_>) -> Result<bool, StoreError> {
        let id = push.id;
        if push.row.app == self.app || id < self.first_indexed {
            self.span = spans::span_of(id);
        }
        let goes_on = visit(push)?;
        self.left_at = (goes_on && spans::span_of(id) != self.span).then_some(id);
        Ok(goes_on && self.left_at.is_none())
    }
}

fn scan_back(tables: &Snapshot<'_>, ids: RangeInclusive<PushId>, visit: Visit<'_>) -> Result<(), StoreError> {
    if ids.is_empty() {
        return Ok(());
    }
    tables.scan_back(&keys::push(*ids.start()), end_of_bundles(*ids.end()), &mut |key, bytes| {
        visit_all(&ids, of_row(key, bytes)?.into_iter().rev(), visit)
    })
}

/// Returns the pushes behind a key of the expiry queue: a single push, or those of a bundle that expire by `upto_ms`.
pub(super) fn expiring(tables: &impl Read, key: &[u8], upto_ms: u64) -> Result<Vec<PushSets>, StoreError> {
    let id = keys::push_in(key)?;
    Ok(match tables.find_push(id)? {
        Some(StoredPush::Bundle(bundle)) => {
            let due = bundle.expiring().filter(|(_, at_ms)| *at_ms <= upto_ms);
            due.filter_map(|(id, _)| PushSets::in_bundle(&bundle, id)).collect()
        }
        Some(StoredPush::Row(row)) => vec![PushSets::of_row(id, row)],
        None => Vec::new(),
    })
}

fn visit_all(
    ids: &RangeInclusive<PushId>,
    pushes: impl Iterator<Item = PushSets>,
    visit: Visit<'_>,
) -> Result<bool, StoreError> {
    for push in pushes.filter(|push| ids.contains(&push.id)) {
        if !visit(push)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn of_row(key: &[u8], bytes: &[u8]) -> Result<Vec<PushSets>, StoreError> {
    Ok(match StoredPush::decode(key, bytes)? {
        StoredPush::Row(row) => vec![PushSets::of_row(keys::push_in(key)?, row)],
        StoredPush::Bundle(bundle) => {
            bundle.slots().filter_map(|(id, _)| PushSets::in_bundle(&bundle, id)).collect()
        }
    })
}
