//! Records and reads the results of wakes.

use cluster_proto::{
    AppId, NodeId, PushId, State, TerminalNo, TerminalSet,
    event::What,
    rows::TerminalRow,
    wake::{AddressRow, Attempt, AttemptResult, BackOff, Mark, Overrides, WakePushRow},
};
use roaring::RoaringBitmap;

use crate::{
    Applied, Tables,
    events::stream,
    push::{
        sets::PushSets,
        wake_sets::{self, WakeSet},
    },
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
    terminal::wake_address,
};

impl Tables {
    /// Returns the wake options and counts of a push. `push` must be its own id, not that of one of its waves.
    pub fn wake_status(&self, push: PushId) -> WakePushRow {
        self.query(|view| if view.agreed.has_wakes { read(view, &keys::wake_push(push)) } else { Ok(None) })
            .unwrap_or_default()
    }

    /// Returns the wake overrides of a push. `push` must be its own id, not that of one of its waves.
    pub fn wake_overrides(&self, push: PushId) -> Overrides {
        self.query(|view| read(view, &keys::wake_overrides(push))).unwrap_or_default()
    }

    pub fn wake_marked(&self, push: PushId, mark: Mark) -> TerminalSet {
        self.query_snapshot(|tables| WakeSet::Marked(mark).all(tables, push)).into()
    }

    /// Returns those of `terminals` that may have received a push's message in a wake or from their inbox.
    pub fn sent_outside_mqtt(&self, push: PushId, terminals: &TerminalSet) -> TerminalSet {
        self.query(|view| wake_sets::claimed_or_exposed(view, push, &terminals.bitmap())).into()
    }

    /// Returns whether a service accepted a push for a terminal's native address.
    pub fn is_sent_natively(&self, push: PushId, no: TerminalNo) -> bool {
        self.query(|view| WakeSet::Native.block(view, push, no.block())).contains(no.0)
    }

    /// Returns the terminals for whose native address a service accepted a push.
    pub fn sent_natively(&self, push: PushId) -> TerminalSet {
        self.query_snapshot(|tables| WakeSet::Native.all(tables, push)).into()
    }

    pub fn wake_mark_of(&self, push: PushId, no: TerminalNo) -> Option<Mark> {
        let has = |mark: &Mark| {
            self.query(|view| WakeSet::Marked(*mark).block(view, push, no.block())).contains(no.0)
        };
        self.wake_status(push).counts.into_iter().map(|(mark, _)| mark).find(has)
    }
}

pub(super) fn unmarked(
    tables: &impl Read,
    push: PushId,
    row: &WakePushRow,
    mut terminals: RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    for (mark, _) in &row.counts {
        terminals -= WakeSet::Marked(*mark).among(tables, push, &terminals)?;
    }
    Ok(terminals)
}

pub(super) fn record(
    txn: &mut Txn<'_>,
    job: PushId,
    results: Vec<AttemptResult>,
) -> Result<Applied, StoreError> {
    let Some(mut push) = PushSets::open(txn, job)? else { return Ok(Applied::Done) };
    let mut has_settled = false;
    for result in results {
        match result {
            AttemptResult::Marked(mark, terminals) => {
                add(txn, push.row.app, push.id, mark, terminals.into_bitmap())?
            }
            AttemptResult::Unclaimed(terminals) => {
                WakeSet::Claimed.remove(txn, push.id, &terminals.bitmap())?
            }
            AttemptResult::AcceptedBy(service, terminals) => {
                if wake_sets::row(txn, push.id)?.is_some() {
                    WakeSet::AcceptedBy(service).add(txn, push.id, &terminals.bitmap())?;
                }
            }
            AttemptResult::SentNatively(terminals) => {
                if wake_sets::row(txn, push.id)?.is_some() {
                    WakeSet::Native.add(txn, push.id, &terminals.bitmap())?;
                    push.settle(txn, &terminals.bitmap(), State::Sent)?;
                    has_settled = true;
                }
            }
            AttemptResult::Gone(attempt) => remove_address(txn, attempt)?,
            AttemptResult::Rejected(attempt) => {
                update_address(txn, attempt, |row| row.suspended_for = Some(attempt.account))?
            }
            AttemptResult::BackOff(attempt, until_ms) => update_address(txn, attempt, |row| {
                row.back_off = row.back_off.max(Some(BackOff { account: attempt.account, until_ms }));
            })?,
        }
    }
    if has_settled {
        push.close(txn)?;
    }
    Ok(Applied::Done)
}

pub(super) fn add(
    txn: &mut Txn<'_>,
    app: AppId,
    push: PushId,
    mark: Mark,
    terminals: RoaringBitmap,
) -> Result<(), StoreError> {
    let Some(mut row) = wake_sets::row(txn, push)? else { return Ok(()) };
    let gained = unmarked(txn, push, &row, terminals)?;
    if gained.is_empty() {
        return Ok(());
    }
    match row.counts.binary_search_by_key(&mark, |(mark, _)| *mark) {
        Ok(at) => row.counts[at].1 += gained.len(),
        Err(at) => row.counts.insert(at, (mark, gained.len())),
    }
    txn.put(keys::wake_push(push), &row);
    WakeSet::Marked(mark).add(txn, push, &gained)?;
    txn.note(app, push, mark.code(), gained.into());
    Ok(())
}

/// Returns the address that an attempt used, unless it has since been replaced or removed.
fn address_of(txn: &Txn<'_>, attempt: Attempt) -> Result<Option<AddressRow>, StoreError> {
    Ok(txn.read::<AddressRow>(&keys::wake_address(attempt.no))?.filter(|row| row.version == attempt.address))
}

fn update_address(
    txn: &mut Txn<'_>,
    attempt: Attempt,
    change: impl FnOnce(&mut AddressRow),
) -> Result<(), StoreError> {
    if let Some(mut row) = address_of(txn, attempt)? {
        change(&mut row);
        txn.put(keys::wake_address(attempt.no), &row);
    }
    Ok(())
}

fn remove_address(txn: &mut Txn<'_>, attempt: Attempt) -> Result<(), StoreError> {
    let Some(row) = address_of(txn, attempt)? else { return Ok(()) };
    let Some(terminal) = txn.read::<TerminalRow>(&keys::terminal(attempt.no))? else { return Ok(()) };
    wake_address::remove(txn, terminal.app, attempt.no)?;
    stream::append(
        txn,
        terminal.app,
        terminal.id,
        NodeId(0),
        What::AddressRemoved(row.address.target.service()),
    )
}
