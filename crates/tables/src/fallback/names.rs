//! Stores the aliases that a push's audience names, if the push's fallback is per user.
//!
//! Each name gets a stand-in number that no terminal has. Under that number, it passes through deadlines and
//! the stream like a terminal. So a user is handed over even without a device.

use std::collections::BTreeSet;

use cluster_proto::{Audience, PushId, fallback::NamedUsers};
use roaring::RoaringBitmap;

use super::name_index;
use crate::{
    erased::Erased,
    push::{deadlines, sets::PushSets},
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
    terminal::users::NO_TERMINAL_FIRST,
};

/// The number of names in one row. Apply depends on this.
const ROW_LEN: u32 = name_index::BUCKETS as u32;

/// Returns the keys of all rows about the names of a push.
pub(super) fn stored_keys(txn: &Txn<'_>, push: &PushSets) -> Result<Vec<Key>, StoreError> {
    let mut all = txn.keys(&keys::fallback_per_user(push.id), usize::MAX)?;
    // The first key holds the count of names, and the others hold the names.
    if all.len() > 1 && push.keyed().is_some() {
        let only: Option<NamedUsers> = if all.len() == 2 { txn.read(&all[1])? } else { None };
        all.extend(name_index::index_keys(push, only.as_ref().map(|names| &names.0[..])));
    }
    Ok(all)
}

/// Returns the aliases that an audience names without further conditions, so that it selects all their devices.
pub fn in_audience(audience: &Audience) -> BTreeSet<String> {
    match audience {
        Audience::Aliases(names) => names.iter().cloned().collect(),
        Audience::Or(members) => members.iter().flat_map(in_audience).collect(),
        Audience::Users(of) => in_audience(of),
        _ => BTreeSet::new(),
    }
}

/// Makes the fallback of a new push per user: stores and indexes its `names`, and starts their deadline.
pub(crate) fn attach(txn: &mut Txn<'_>, push: PushId, names: BTreeSet<String>) -> Result<(), StoreError> {
    let (count, names) = (names.len() as u32, Vec::from_iter(names));
    txn.put(keys::fallback_per_user(push), &count);
    for (ordinal, some) in (0..).zip(names.chunks(ROW_LEN as usize)) {
        txn.put(keys::named_users(push, ordinal), &NamedUsers(some.to_vec()));
    }
    match PushSets::open_by_own_id(txn, push)?.filter(|_| count > 0) {
        Some(push) => {
            name_index::index(txn, &push, &names);
            let numbers: RoaringBitmap = (NO_TERMINAL_FIRST..NO_TERMINAL_FIRST + count).collect();
            deadlines::start_for_names(txn, &push, numbers.into())
        }
        None => Ok(()),
    }
}

/// Returns how many users a push names, or `None` if its fallback is per terminal. The count becomes 0 if the push
/// expires while its release is held.
pub(super) fn count(tables: &impl Read, push: PushId) -> Result<Option<u32>, StoreError> {
    read(tables, &keys::fallback_per_user(push))
}

/// Removes the numbers that stand for names from a set, and returns them.
pub(super) fn split_off(numbers: &mut RoaringBitmap) -> RoaringBitmap {
    let named = numbers.range(NO_TERMINAL_FIRST..).collect();
    numbers.remove_range(NO_TERMINAL_FIRST..);
    named
}

/// Returns the names for which these numbers stand, except those of erased users.
pub(super) fn of(
    tables: &impl Read,
    push: &PushSets,
    numbers: &RoaringBitmap,
) -> Result<Vec<(u32, String)>, StoreError> {
    let (app, push) = (push.row.app, push.id);
    let count = if numbers.is_empty() { 0 } else { count(tables, push)?.unwrap_or(0) };
    let indexes: Vec<_> =
        numbers.iter().map(|no| no - NO_TERMINAL_FIRST).filter(|index| *index < count).collect();
    let mut found = Vec::new();
    for of_row in indexes.chunk_by(|one, other| one / ROW_LEN == other / ROW_LEN) {
        let NamedUsers(names) =
            read(tables, &keys::named_users(push, of_row[0] / ROW_LEN))?.unwrap_or_default();
        let name =
            |index: &u32| Some((NO_TERMINAL_FIRST + index, names.get((index % ROW_LEN) as usize)?.clone()));
        found.extend(of_row.iter().filter_map(name).filter(|(_, name)| !name.is_empty()));
    }
    if let Some(erased) = if found.is_empty() { None } else { Erased::of(tables, app)? } {
        for (no, name) in std::mem::take(&mut found) {
            found.extend((!erased.has_user(tables, push, &name)?).then_some((no, name)));
        }
    }
    Ok(found)
}

/// Replaces the erased names of a push with empty strings, and returns how many names it has in all.
pub(crate) fn remove_erased(txn: &mut Txn<'_>, push: &PushSets, erased: Erased) -> Result<usize, StoreError> {
    let mut count = 0;
    // Skip the first key, which holds the count of names.
    for key in txn.keys(&keys::fallback_per_user(push.id), usize::MAX)?.into_iter().skip(1) {
        let (NamedUsers(mut names), mut is_changed) = (txn.read(&key)?.unwrap_or_default(), false);
        for name in &mut names {
            if erased.has_user(txn, push.id, name)? {
                name_index::forget(txn, push, &std::mem::take(name))?;
                is_changed = true;
            }
        }
        count += names.len();
        if is_changed {
            txn.put(key, &NamedUsers(names));
        }
    }
    Ok(count)
}
