//! Removes [erased](crate::erased) users from an app's pushes, events and audit records, in bounded steps.
//!
//! A push that was only for erased users is recalled and purged, which adds it to its campaign's totals. Other pushes
//! only lose the erased aliases. The sweep of a deleted app goes on, because its audit records stay.

use cluster_proto::{
    AppId, PushId, TerminalSet,
    erasure::{ERASURE_INTERVAL_MS, ErasedRow, SweepPlace, SweepRow},
    rows::AudienceFilterRow,
};

use super::purge;
use crate::{
    Applied, Tables, app,
    cluster::audit,
    deferred,
    erased::{self, Erased},
    events::stream as events,
    fallback::names,
    push::{sets::PushSets, stored, withdraw},
    storage::{
        bundle::{BUNDLE_LEN_MAX, StoredPush},
        bundled_messages,
        db::{Read as _, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
};

// Apply depends on these constants.

/// If no sweep is scheduled or running, an erasure schedules one at least this far ahead, so that one sweep covers a
/// series of erasures.
const DELAY_MS: u64 = 2_000;
/// The cost, in rows, of examining a push. Its message and its aliases cost extra.
const ROWS_PER_PUSH: usize = 6;
/// Reading this many bytes of a message costs as much as a row.
const BYTES_PER_ROW: u64 = 8_192;
const PAGE_LEN: usize = 256;

impl Tables {
    /// Returns the app whose sweep has been due the longest at `now_ms`, and since when.
    pub fn sweep_due(&self, now_ms: u64) -> Option<(u64, AppId)> {
        self.query(|view| {
            let all = if view.agreed.erasing_apps > 0 {
                view.keys(&keys::erasing_apps(), usize::MAX)?
            } else {
                Vec::new()
            };
            let mut due = Vec::new();
            for app in all.iter().filter_map(|key| keys::app_of_sweep(key)) {
                due.extend(
                    read::<SweepRow>(view, &keys::sweep(app))?.and_then(|row| row.due_ms).map(|ms| (ms, app)),
                );
            }
            Ok(due.into_iter().min().filter(|(due_ms, _)| *due_ms <= now_ms))
        })
    }

    /// Returns whether the app has erased a user whom the sweep has yet to remove from all rows.
    pub fn is_erasing(&self, app: AppId) -> bool {
        self.query(|view| Erased::of(view, app)).is_some()
    }
}

/// Returns the current last push id, the app's last event id and the count of commands. An erasure or a sweep
/// covers the data up to these positions.
pub(super) fn newest(txn: &Txn<'_>, app: AppId) -> Result<ErasedRow, StoreError> {
    Ok(ErasedRow {
        push: txn.push_id(txn.head.last_push),
        event: events::count(txn, app)?.last,
        command: txn.head.commands,
    })
}

/// Schedules a sweep for a new erasure.
pub(super) fn request(txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
    let mut row = txn.read::<SweepRow>(&keys::sweep(app))?.unwrap_or_default();
    row.has_more = row.running.is_some();
    if row.due_ms.is_none() {
        let earliest_ms = if row.began_ms == 0 { 0 } else { row.began_ms + ERASURE_INTERVAL_MS };
        row.due_ms = Some(earliest_ms.max(txn.now_ms() + DELAY_MS));
        count_apps(txn, 1);
    }
    txn.put(keys::sweep(app), &row);
    Ok(())
}

fn count_apps(txn: &mut Txn<'_>, more: i32) {
    let count = txn.agreed.erasing_apps.saturating_add_signed(more);
    txn.agreed.erasing_apps = count;
    txn.put(keys::erasing_apps(), &count);
}

/// Applies [`cluster_proto::user::UserChange::Sweep`].
pub(crate) fn step(txn: &mut Txn<'_>, app: AppId) -> Result<Applied, StoreError> {
    let (mut row, now_ms) = (txn.read::<SweepRow>(&keys::sweep(app))?.unwrap_or_default(), txn.now_ms());
    let Some(erased) = Erased::of(txn, app)?.filter(|_| row.due_ms <= Some(now_ms)) else {
        return Ok(Applied::Done);
    };
    let (upto, mut place) = match row.running.take() {
        Some((upto, place)) => (upto, Some(place)),
        None => {
            row.began_ms = now_ms;
            (newest(txn, app)?, Some(SweepPlace::Pushes(txn.push_id(txn.head.oldest_push))))
        }
    };
    txn.budget.grant(txn.agreed.step_rows);
    while !txn.budget.is_spent()
        && let Some(now) = place.take()
    {
        txn.budget.charge(1);
        place = advance(txn, (app, erased), upto, now)?;
    }
    row.running = place.map(|place| (upto, place));
    row.due_ms = Some(now_ms);
    if row.running.is_none() {
        row.due_ms = std::mem::take(&mut row.has_more).then_some(row.began_ms + ERASURE_INTERVAL_MS);
        count_apps(txn, -i32::from(row.due_ms.is_none()));
        let index = txn.head.index;
        txn.put(keys::swept_at(), &index);
    }
    match row.due_ms.is_some() || app::exists(txn, app)? {
        true => txn.put(keys::sweep(app), &row),
        false => txn.delete(keys::sweep(app)),
    }
    Ok(Applied::Done)
}

fn advance(
    txn: &mut Txn<'_>,
    (app, erased): (AppId, Erased),
    upto: ErasedRow,
    place: SweepPlace,
) -> Result<Option<SweepPlace>, StoreError> {
    use SweepPlace::{AppAudit, ClusterAudit, Events, Names, Pushes};
    Ok(Some(match place {
        Pushes(from) => pushes(txn, (app, erased), from, upto.push)?.map_or(Events(0), Pushes),
        Events(from) => {
            events::remove_erased(txn, app, erased, from..upto.event + 1)?.map_or(AppAudit(0), Events)
        }
        AppAudit(from) => {
            audit::redact(txn, (app, erased), Some(app), from)?.map_or(ClusterAudit(0), AppAudit)
        }
        ClusterAudit(from) => {
            audit::redact(txn, (app, erased), None, from)?.map_or(Names(Vec::new()), ClusterAudit)
        }
        Names(from) => {
            let (page, rest) = deferred::page(txn, &keys::erased(app), &Key::from(&from[..]), PAGE_LEN)?;
            txn.budget.charge(2 * page.len());
            for key in page {
                if txn.read::<ErasedRow>(&key)?.is_some_and(|row| row.command <= upto.command) {
                    txn.delete(key);
                }
            }
            return Ok(rest.map(|key| Names(key.into_vec())));
        }
    }))
}

/// Examines a page of pushes, and returns the id at which to continue.
fn pushes(
    txn: &mut Txn<'_>,
    (app, erased): (AppId, Erased),
    from: PushId,
    last: PushId,
) -> Result<Option<PushId>, StoreError> {
    txn.write_bundles();
    let mut page = Vec::new();
    stored::scan_for(txn, app, from..=last, &mut |push| {
        page.push((push.id, push.row.app, push.row.size));
        Ok(page.len() < PAGE_LEN)
    })?;
    for (at, &(id, owner, size)) in page.iter().enumerate() {
        if at > 0 && txn.budget.is_spent() {
            return Ok(Some(id));
        }
        txn.budget.charge(if owner == app { ROWS_PER_PUSH + (size / BYTES_PER_ROW) as usize } else { 1 });
        if owner == app && !txn.charged(|txn| sweep_push(txn, erased, id))? {
            return Ok(Some(id));
        }
    }
    Ok(page.last().filter(|_| page.len() == PAGE_LEN).map(|(id, ..)| PushId(id.0 + 1)))
}

/// Purges a push that was only for erased users, or else removes their aliases from it. Returns `false` if
/// the budget ran out in [`isolate`], so that the push must be examined again.
fn sweep_push(txn: &mut Txn<'_>, erased: Erased, id: PushId) -> Result<bool, StoreError> {
    let Some(push) = PushSets::open_by_own_id(txn, id)? else { return Ok(true) };
    let mut provenance = push.provenance(txn)?;
    txn.budget.charge(provenance.as_ref().map_or(0, erased::count_names));
    if erased.has_push(txn, id, provenance.as_ref(), &push)? {
        if !isolate(txn, id)? {
            return Ok(false);
        }
        if push.row.settled_at_ms.is_none() {
            withdraw::cancel(txn, push.row.app, id, &TerminalSet::new())?;
        }
        txn.write_bundles();
        return purge::Step::default().remove_only(txn, id).map(|()| true);
    }
    if let Some(provenance) = &mut provenance
        && erased.redact_provenance(txn, id, provenance)?
    {
        if !isolate(txn, id)? {
            return Ok(false);
        }
        match txn.find_push(id)? {
            Some(StoredPush::Bundle(_)) => {
                let key = keys::payload(id);
                let message = bundled_messages::find(&key, &txn.get(&key)?.unwrap_or_default(), id)?;
                txn.put_bytes(key, bundled_messages::alone(id, &message, Some(provenance)));
            }
            _ => txn.put(keys::provenance(id), &*provenance),
        }
    }
    // The late audience and the fallback's names are checked even if the provenance has no erased alias,
    // because the provenance may be truncated.
    if push.row.release.is_some()
        && let Some(mut filter) = txn.read::<AudienceFilterRow>(&keys::audience_filter(id))?
        && let Some(late) = &mut filter.late
    {
        txn.budget.charge(erased::aliases(late).count());
        if erased.remove_from(txn, id, late)? {
            txn.put(keys::audience_filter(id), &filter);
        }
    }
    if txn.agreed.has_rules && txn.agreed.has_fallbacks {
        let count = names::remove_erased(txn, &push, erased)?;
        txn.budget.charge(count);
    }
    Ok(true)
}

/// If a push is in a bundle, writes the bundle's owed rows and gives each of its messages a row of its own.
/// Older young bundles must get their owed rows first. Returns `false` if the budget ran out before this
/// bundle's turn.
fn isolate(txn: &mut Txn<'_>, id: PushId) -> Result<bool, StoreError> {
    let Some(StoredPush::Bundle(_)) = txn.find_push(id)? else { return Ok(true) };
    let rows = txn.file_upto(id, txn.budget.items(1).max(BUNDLE_LEN_MAX));
    txn.budget.charge(rows);
    if txn.is_young(id) {
        return Ok(false);
    }
    if let Some(StoredPush::Bundle(bundle)) = txn.find_push(id)?
        && !bundle.are_messages_apart()
    {
        txn.set_messages_apart(&bundle, &bundle.slots().map(|(id, _)| id).collect::<Vec<_>>())?;
    }
    Ok(true)
}
