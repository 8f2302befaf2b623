//! Finds *outdated* pushes. A push is outdated for a terminal if a newer push with the same collapse key was
//! [dismissed](super::enough) there. The newer push may never have arrived, so the terminal may still show the older.
//!
//! The dismissal cannot name the older push, because [`super::collapse`] indexes only pending pushes. So this module
//! indexes the newer push until its purge, and looks it up when the terminal asks about the pushes that it shows.

use cluster_proto::{Feature, PushId, State, TerminalNo, rows::AudienceRow};
use roaring::RoaringBitmap;

use super::{
    collapse_keys::{BROAD, Keyed},
    sets::PushSets,
    wake_sets::WakeSet,
};
use crate::{
    Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

/// A lookup examines up to this many of the newest dismissed small pushes, and as many broad ones.
const EXAMINED_MAX: usize = 16;

impl Tables {
    /// Returns whether the push was sent or delivered to the terminal, and a later push with the same collapse key was
    /// dismissed for the terminal. Examines only the newest dismissed pushes.
    pub fn is_outdated(&self, push: PushId, no: TerminalNo) -> bool {
        let has_enough = self.view().agreed.has_enough;
        has_enough && self.query_push(push, |view, push| is_outdated(view, push, no)).unwrap_or(false)
    }
}

/// Indexes a push by its collapse key, if it has one. Must be called when the push is dismissed for `terminals`.
pub(super) fn index(txn: &mut Txn<'_>, push: &PushSets, terminals: &RoaringBitmap) {
    let Some(Keyed { app, key }) = push.keyed().filter(|_| txn.has(Feature::CollapseByRelease)) else {
        return;
    };
    if push.is_broad() {
        txn.put(keys::dismissed(app, key, BROAD, push.id), &());
    } else {
        terminals.iter().for_each(|no| txn.put(keys::dismissed(app, key, TerminalNo(no), push.id), &()));
    }
}

/// Deletes the index rows of a purged push, and returns an upper bound on their number.
pub(super) fn forget(txn: &mut Txn<'_>, push: &PushSets) -> u64 {
    let Some(Keyed { app, key }) = push.keyed().filter(|_| txn.has(Feature::CollapseByRelease)) else {
        return 0;
    };
    let entries: Vec<TerminalNo> = match &push.row.audience {
        AudienceRow::Small(targets) => targets.iter().map(|target| TerminalNo(target.no)).collect(),
        AudienceRow::Broad(_) => vec![BROAD],
    };
    entries.iter().for_each(|no| txn.delete(keys::dismissed(app, key, *no, push.id)));
    entries.len() as u64
}

fn is_outdated(tables: &impl Read, shown: &PushSets, no: TerminalNo) -> Result<bool, StoreError> {
    let Some(Keyed { app, key }) = shown.keyed() else { return Ok(false) };
    let mut entries = tables.keys(&keys::dismissed_for(app, key, no), EXAMINED_MAX)?;
    entries.extend(tables.keys(&keys::dismissed_for(app, key, BROAD), EXAMINED_MAX)?);
    if entries.is_empty() || !matches!(shown.state_of(tables, no)?, Some(State::Delivered | State::Sent)) {
        return Ok(false);
    }
    let shown_place = place(tables, shown, no)?;
    for id in entries.iter().filter_map(|entry| keys::dismissed_push_of(entry)) {
        if WakeSet::Dismissed.block(tables, id, no.block())?.contains(no.0)
            && let Some(dismissed) = PushSets::open_by_own_id(tables, id)?
            && place(tables, &dismissed, no)? > shown_place
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the id under which a push was released to a terminal, or the push's own id if it never was.
fn place(tables: &impl Read, push: &PushSets, no: TerminalNo) -> Result<PushId, StoreError> {
    let waves = push.by_wave(tables, &RoaringBitmap::from([no.0]))?;
    Ok(waves.first().map_or(push.id, |(wave, _)| *wave))
}
