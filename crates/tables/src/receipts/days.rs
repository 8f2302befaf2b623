//! Counts each app's pushes, sends and opens by day, from level 9.

use cluster_proto::{AppId, AppReceipt, Feature, State, totals::DayRow};

use crate::{
    Tables, app,
    storage::{
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        noted::Note,
        txn::Txn,
        value::Stored as _,
    },
};

/// How many days before the current one keep their counts. Apply depends on this.
const DAYS_MAX: u32 = 400;
const DAY_MS: u64 = 86_400_000;

impl Tables {
    /// Returns an app's counts for each day from `first` on that has any. Days are numbered in UTC, from 1970.
    pub fn days(&self, app: AppId, first: u32) -> Vec<(u32, DayRow)> {
        self.query(|view| {
            let mut days = Vec::new();
            view.scan(&keys::day(app, first), keys::day(app, u32::MAX), &mut |key, bytes| {
                let day = key.last_chunk().copied().map_or(0, u32::from_be_bytes);
                days.push((day, DayRow::decode(key, bytes)?));
                Ok(true)
            })?;
            Ok(days)
        })
    }
}

#[inline]
pub(super) fn count(counts: &mut DayRow, kind: u8, note: &Note) {
    match note {
        Note::Accepted(_) => counts.pushes += 1,
        Note::Gained(set) if kind == State::Delivered.code() || kind == State::Sent.code() => {
            counts.sent += set.len()
        }
        Note::Gained(set) if kind == AppReceipt::Opened.code() => counts.opened += set.len(),
        Note::Gained(_) => {}
    }
}

/// Adds `more` to the app's counts for the current day. Starting a new day deletes the days beyond `DAYS_MAX`.
pub(super) fn add(txn: &mut Txn<'_>, app: AppId, more: DayRow) -> Result<(), StoreError> {
    if !txn.has(Feature::Totals) || more == DayRow::default() {
        return Ok(());
    }
    let today = (txn.true_ms() / DAY_MS) as u32;
    let before = txn.read::<DayRow>(&keys::day(app, today))?;
    if before.is_none() {
        if !app::exists(txn, app)? {
            return Ok(());
        }
        let mut old = Vec::new();
        txn.scan(&keys::day(app, 0), keys::day(app, today.saturating_sub(DAYS_MAX)), &mut |key, _| {
            old.push(Key::from(key));
            Ok(true)
        })?;
        old.into_iter().for_each(|key| txn.delete(key));
    }
    let DayRow { pushes, sent, opened } = before.unwrap_or_default();
    let after = DayRow { pushes: pushes + more.pushes, sent: sent + more.sent, opened: opened + more.opened };
    txn.put(keys::day(app, today), &after);
    Ok(())
}
