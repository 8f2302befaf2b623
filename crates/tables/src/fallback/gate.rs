//! Stores each app's *gate*: its fallback settings, and the budget and pause that decide which items of its
//! stream may be posted.

use cluster_proto::{
    AppId,
    fallback::GateRow,
    receipts::{Feed, StreamCursor},
    rows::QueueId,
};

use crate::{
    Applied, Refusal, Tables, app, deferred,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

impl Tables {
    pub fn fallback_gate(&self, app: AppId) -> GateRow {
        self.query(|view| of(view, app))
    }

    /// Returns the stored gates. An app that is not listed has the default gate.
    pub fn fallback_gates(&self) -> Vec<(AppId, GateRow)> {
        self.query(|view| {
            let mut all = Vec::new();
            view.scan_prefix(&keys::fallback_gates(), &mut |key, bytes| {
                let row = GateRow::decode(key, bytes)?;
                all.extend(keys::fallback_app_of(key).map(|app| (app, row)));
                Ok(true)
            })?;
            Ok(all)
        })
    }

    /// Returns whether deadlines and posts must wait, because the deferred work that holds fallbacks after a loss of
    /// data is unfinished.
    pub fn is_holding_fallbacks(&self) -> bool {
        self.deferred_by(QueueId::Fallbacks).is_some()
    }
}

pub(super) fn of(tables: &impl Read, app: AppId) -> Result<GateRow, StoreError> {
    Ok(read(tables, &keys::fallback_gate(app))?.unwrap_or_default())
}

/// See [`Tables::is_holding_fallbacks`].
pub(super) fn is_holding(tables: &impl Read) -> Result<bool, StoreError> {
    Ok(!deferred::ordinals(tables, QueueId::Fallbacks)?.is_empty())
}

/// Returns a key by which the positions in one stream can be compared.
pub(super) fn rank(place: StreamCursor) -> (u64, u64) {
    (place.index(), place.skip())
}

pub(super) fn later(place: StreamCursor, other: Option<StreamCursor>) -> StreamCursor {
    other.filter(|other| rank(*other) > rank(place)).unwrap_or(place)
}

/// Returns the position before which all items are known to be posted or discarded, if the app has a webhook.
pub(super) fn committed(tables: &impl Read, app: AppId) -> Result<Option<StreamCursor>, StoreError> {
    let place = read(tables, &keys::webhook_place(app, Feed::Fallback))?;
    place.map(|place| Ok(of(tables, app)?.skip_discarded(place))).transpose()
}

pub(super) fn change(
    txn: &mut Txn<'_>,
    app: AppId,
    change: impl FnOnce(&mut GateRow),
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let mut gate = of(txn, app)?;
    change(&mut gate);
    txn.put(keys::fallback_gate(app), &gate);
    Ok(Applied::Done)
}

pub(super) fn discard(gate: &mut GateRow, from: StreamCursor, end_batch: u64, items: u64) {
    let end = StreamCursor::fallback(from.app(), end_batch);
    let start = match gate.discarded {
        Some((_, before)) if rank(before) >= rank(end) => return,
        Some((start, before)) if rank(before) >= rank(from) => start,
        _ => from,
    };
    gate.discarded = Some((start, end));
    gate.discarded_items = gate.discarded_items.saturating_add(items);
}
