//! Implements the push option `enough`: once one device of a user has acknowledged, displayed or opened a push, as the
//! option specifies, the push is stopped for the user's other devices.
//!
//! This happens in the log entry that records the first device's receipt. So it needs no hint, and no later
//! pull, wave or wake includes the other devices. The push is [taken back](super::take_back) from them, and
//! they are told to [dismiss](super::dismissals) it. Exactly one device is first, even if several report in
//! one entry. Receipts beyond the entry's budget are [deferred](crate::deferred), as if they had arrived
//! later.

use std::collections::BTreeMap;

use cluster_proto::{
    DropReason, PushId, State, TerminalNo, TerminalSet,
    enough::Enough,
    rows::{AudienceRow, QueueId, TerminalRow, Work},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::{
    dismissals, outdated,
    recipients::{self, Recipients},
    sets::PushSets,
    wake_sets::WakeSet,
};
use crate::{
    Tables,
    deferred::{self, Rest},
    storage::{
        blocks::by_block,
        bundle::StoredPush,
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
    terminal::attributes::aliased,
};

// Apply depends on these constants.

/// The number of receipts for a push that are acted on even if the entry's budget is spent, unless the app's
/// `QueueId::Pushes` queue already has deferred work.
const FEW_RECEIPTS: usize = 16;
/// The cost, in rows, of finding the other devices of a terminal's user.
const ROWS_PER_RECEIPT: usize = 6;

impl Tables {
    /// Returns the push's `enough` option: the receipt from one device that settles it for the user's other devices.
    pub fn enough(&self, push: PushId) -> Option<Enough> {
        self.query(|view| if view.agreed.has_enough { read(view, &keys::enough(push)) } else { Ok(None) })
    }

    /// Returns whether the push is dismissed for this terminal, because another device of its user met the push's
    /// `enough` option.
    pub fn is_dismissed(&self, push: PushId, no: TerminalNo) -> bool {
        let has_enough = self.view().agreed.has_enough;
        has_enough
            && self
                .query_push(push, |view, push| {
                    Ok(WakeSet::Dismissed.block(view, push.id, no.block())?.contains(no.0))
                })
                .unwrap_or(false)
    }
}

/// Stores the `enough` option of a new push. The push must not be stored in a bundle.
pub(super) fn attach(txn: &mut Txn<'_>, push: PushId, enough: Enough) {
    if !std::mem::replace(&mut txn.agreed.has_enough, true) {
        txn.put(keys::has_enough(), &());
    }
    txn.put(keys::enough(push), &enough);
}

/// Deletes the `enough` option of a purged push, with its wake sets and index rows. Returns roughly how many sets and
/// index rows there were.
pub(crate) fn forget(txn: &mut Txn<'_>, push: &PushSets) -> Result<u64, StoreError> {
    if !txn.agreed.has_enough || txn.get(&keys::enough(push.id))?.is_none() {
        return Ok(0);
    }
    txn.delete(keys::enough(push.id));
    let indexed = outdated::forget(txn, push);
    let sets = txn.keys(&keys::wake_sets(push.id), usize::MAX)?;
    let count = indexed + sets.len() as u64;
    sets.into_iter().for_each(|key| txn.delete(key));
    Ok(count)
}

#[derive(Default)]
struct Receipts {
    enough: RoaringBitmap,
    delivered: RoaringBitmap,
}

/// For each receipt of the current entry that meets its push's `enough` option, dismisses the push on the user's other
/// devices, or defers that. Must be called before the receipts are written to the receipt streams.
pub(crate) fn settle_other_devices(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    if !txn.agreed.has_enough {
        return Ok(());
    }
    let by_push = receipts_of_entry(txn)?;
    // An entry adds about one dismissal notice for each push. Removing up to twice as many keeps their queue short
    // between purges.
    dismissals::trim(txn, 2 * by_push.len())?;
    for (id, receipts) in by_push {
        let Some(push) = PushSets::open_by_own_id(txn, id)? else { continue };
        // These terminals have acknowledged the push after it was dismissed for them. The notice may have
        // arrived before the push, so it is sent again.
        let late = WakeSet::Dismissed.among(txn, id, &receipts.delivered)?;
        let queue = QueueId::Pushes(push.row.app);
        // A receipt must not overtake a deferred one, which may be that of the user's first device.
        let has_queue = txn.agreed.deferred.items > 0 && txn.get(&keys::work_queue(queue))?.is_some();
        let room = if has_queue { 0 } else { FEW_RECEIPTS + txn.budget.items(ROWS_PER_RECEIPT) };
        let (now, later) = split_at(receipts.enough, room);
        txn.budget.charge((now.len() as usize).saturating_sub(FEW_RECEIPTS) * ROWS_PER_RECEIPT);
        dismiss_others(txn, push, now, late)?;
        if !later.is_empty() {
            deferred::append(txn, queue, Work::SettleOtherDevices(id, later.into()))?;
        }
    }
    Ok(())
}

/// Continues with the deferred receipts of `terminals`, from `cursor` on.
pub(crate) fn step(
    txn: &mut Txn<'_>,
    push: PushId,
    terminals: &TerminalSet,
    cursor: &Key,
) -> Result<Rest, StoreError> {
    let Some(push) = PushSets::open_by_own_id(txn, push)? else { return Ok(None) };
    let mut left = terminals.bitmap().into_owned();
    left.remove_range(..keys::no_of(cursor).map_or(0, |no| no.0));
    let (now, later) = split_at(left, txn.budget.items(ROWS_PER_RECEIPT));
    txn.budget.charge(now.len() as usize * ROWS_PER_RECEIPT);
    dismiss_others(txn, push, now, RoaringBitmap::new())?;
    Ok(later.min().map(|no| keys::terminal(TerminalNo(no))))
}

/// Returns the `len` lowest terminals, and the others.
fn split_at(mut terminals: RoaringBitmap, len: usize) -> (RoaringBitmap, RoaringBitmap) {
    let Some(first_later) = u32::try_from(len).ok().and_then(|len| terminals.select(len)) else {
        return (terminals, RoaringBitmap::new());
    };
    let now = terminals.range(..first_later).collect();
    terminals.remove_range(..first_later);
    (now, terminals)
}

/// Dismisses the push on the other devices of the users of the terminals in `enough`. Also repeats the dismissal notice
/// for the terminals in `late`, which acknowledged the push after it was dismissed for them.
fn dismiss_others(
    txn: &mut Txn<'_>,
    mut push: PushSets,
    enough: RoaringBitmap,
    late: RoaringBitmap,
) -> Result<(), StoreError> {
    let (first, others) = split_users(txn, &push, enough)?;
    WakeSet::First.add(txn, push.id, &first)?;
    WakeSet::Dismissed.add(txn, push.id, &others)?;
    dismissals::queue(txn, &push, &(late | &others))?;
    if !others.is_empty() {
        outdated::index(txn, &push, &others);
        push.take_back(txn, &others, State::Dropped(DropReason::OtherDevice))?;
        push.close(txn)?;
    }
    Ok(())
}

fn receipts_of_entry(txn: &Txn<'_>) -> Result<BTreeMap<PushId, Receipts>, StoreError> {
    let mut by_push: BTreeMap<PushId, Receipts> = BTreeMap::new();
    let mut last_found: Option<StoredPush> = None;
    for ((_, push, code), terminals) in txn.noted.gains() {
        // Skip the lookup for a push in the bundle that was found last. No bundled push has the option, and the
        // receipts of a bundle tend to arrive together.
        let is_bundled = matches!(&last_found, Some(StoredPush::Bundle(bundle)) if bundle.covers(push));
        if is_bundled || !Enough::Delivered.is_met_by(code) {
            continue;
        }
        last_found = txn.find_push(push)?;
        if !matches!(last_found, Some(StoredPush::Row(_))) {
            continue;
        }
        let Some(enough) = txn.read::<Enough>(&keys::enough(push))? else { continue };
        let receipts = by_push.entry(push).or_default();
        if enough.is_met_by(code) {
            receipts.enough |= &*terminals.bitmap();
        }
        if code == State::Delivered.code() {
            receipts.delivered |= &*terminals.bitmap();
        }
    }
    Ok(by_push)
}

/// Returns the `candidates` that are the first device of their user to meet the `enough` option, and those users' other
/// devices in the audience.
fn split_users(
    tables: &impl Read,
    push: &PushSets,
    candidates: RoaringBitmap,
) -> Result<(RoaringBitmap, RoaringBitmap), StoreError> {
    // Ignore terminals whose user has changed since the release: their receipts say nothing about either user.
    let candidates = Recipients::of(tables, push, undecided(tables, push.id, candidates)?)?.current;
    let mut first_by_user: BTreeMap<String, u32> = BTreeMap::new();
    for no in candidates {
        let terminal = read::<TerminalRow>(tables, &keys::terminal(TerminalNo(no)))?;
        if let Some(alias) = terminal.and_then(|row| row.attributes.alias) {
            first_by_user.entry(alias).or_insert(no);
        }
    }
    let first: RoaringBitmap = first_by_user.values().copied().collect();
    let users: Vec<String> = first_by_user.into_keys().collect();
    let devices: RoaringBitmap = aliased(tables, push.row.app, &users)?.into_values().union();
    let others = undecided(tables, push.id, in_audience(tables, push, &(devices - &first))?)?;
    let others = Recipients::of(tables, push, others)?.current;
    Ok((first, others))
}

/// Returns the terminals in `set` that are neither their user's first device nor dismissed. A terminal gets
/// one of these two roles at most once, so two devices never dismiss the push for each other.
fn undecided(tables: &impl Read, push: PushId, mut set: RoaringBitmap) -> Result<RoaringBitmap, StoreError> {
    for role in [WakeSet::First, WakeSet::Dismissed] {
        let decided = role.among(tables, push, &set)?;
        set -= decided;
    }
    Ok(set)
}

pub(crate) fn in_audience(
    tables: &impl Read,
    push: &PushSets,
    set: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    if let AudienceRow::Small(_) = push.row.audience {
        return Ok(push.audience(tables)? & set);
    }
    let mut found = RoaringBitmap::new();
    for (block, part) in by_block(set) {
        found |= part & &tables.block(push.id, block)?.audience;
    }
    Ok(found)
}

/// Returns those of `terminals` that need no fallback. `reached` returns the terminals of a set that have themselves
/// been reached. If the push has the `enough` option, reaching another device of the same user counts too.
pub(crate) fn reached_on_any_device(
    tables: &impl Read,
    push: &PushSets,
    terminals: &RoaringBitmap,
    reached: impl Fn(&RoaringBitmap) -> Result<RoaringBitmap, StoreError>,
) -> Result<RoaringBitmap, StoreError> {
    let own = reached(terminals)?;
    if tables.get(&keys::enough(push.id))?.is_none() {
        return Ok(own);
    }
    let known = own | WakeSet::Dismissed.among(tables, push.id, terminals)?;
    let devices = recipients::devices_of(tables, push, &(terminals - &known))?;
    let elsewhere = reached(&in_audience(tables, push, &devices)?)?;
    Ok(known | (recipients::devices_of(tables, push, &elsewhere)? & terminals))
}
