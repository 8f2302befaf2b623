//! The audit log: on each shelf the newest records, under consecutive ordinals.

use std::ops::Range;

use cluster_proto::audit::{Act, AuditRow, RECORDS_MAX, Shelf};

use crate::tables::{
    Tables,
    storage::{
        db::{Read, Snapshot, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

impl Tables {
    /// The first records whose number is above `after` and whose time is not before `since_ms`, oldest first.
    pub fn audit(&self, since_ms: u64, after: u64, limit: usize) -> Vec<AuditRow> {
        let is_wanted = |row: &AuditRow| row.no > after && row.at_ms >= since_ms;
        let mut rows = self.audit_rows(|tables, shelf| {
            let Range { start, end } = wanted(tables, shelf, is_wanted)?;
            Ok(start..end.min(start.saturating_add(limit as u64)))
        });
        rows.truncate(limit);
        rows
    }

    /// The last records whose number is below `before` and whose time is not before `since_ms`, newest first.
    pub fn audit_back(&self, since_ms: u64, before: u64, limit: usize) -> Vec<AuditRow> {
        let rows = self.audit_rows(|tables, shelf| {
            let start = wanted(tables, shelf, |row| row.at_ms >= since_ms)?.start;
            let end = wanted(tables, shelf, |row| row.no >= before)?.start;
            Ok(start.max(end.saturating_sub(limit as u64))..end)
        });
        rows.into_iter().rev().take(limit).collect()
    }

    /// Those with these ordinals on each shelf, oldest first.
    fn audit_rows(
        &self,
        ordinals: impl Fn(&Snapshot<'_>, Shelf) -> Result<Range<u64>, StoreError>,
    ) -> Vec<AuditRow> {
        self.answered(self.scan_all(|tables| {
            let mut rows = Vec::new();
            for shelf in Shelf::ALL {
                let Range { start, end } = ordinals(tables, shelf)?;
                if start < end {
                    tables.scan(&keys::audit(shelf, start), keys::audit(shelf, end), &mut |key, bytes| {
                        rows.push(AuditRow::decode(key, bytes)?);
                        Ok(true)
                    })?;
                }
            }
            rows.sort_by_key(|row| row.no);
            Ok(rows)
        }))
    }
}

/// The ordinals from the first wanted record on, found by halving.
fn wanted(
    tables: &impl Read,
    shelf: Shelf,
    is_wanted: impl Fn(&AuditRow) -> bool,
) -> Result<Range<u64>, StoreError> {
    let count: u64 = read(tables, &keys::audit_count(shelf))?.unwrap_or(0);
    let (mut low, mut high) = (count.saturating_sub(RECORDS_MAX), count);
    while low < high {
        let middle = low.midpoint(high);
        match read(tables, &keys::audit(shelf, middle))? {
            Some(row) if is_wanted(&row) => high = middle,
            _ => low = middle + 1,
        }
    }
    Ok(low..count)
}

pub(crate) fn record(txn: &mut Txn<'_>, act: Act) -> Result<(), StoreError> {
    let shelf = act.shelf;
    let count: u64 = txn.read(&keys::audit_count(shelf))?.unwrap_or(0);
    txn.insert(keys::audit(shelf, count), &AuditRow { no: txn.head.commands, at_ms: txn.true_ms(), act });
    txn.put(keys::audit_count(shelf), &(count + 1));
    if let Some(oldest) = count.checked_sub(RECORDS_MAX) {
        txn.delete(keys::audit(shelf, oldest));
    }
    Ok(())
}
