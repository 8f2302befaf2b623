//! Enforces the frequency caps of categories, by counting the pushes that are released to each
//! [person](column::persons): a user, or a terminal that has no user.
//!
//! A cap of N gives each person N *places*. A push takes a free place, which becomes free again after the
//! cap's period. Place number k is stored as the set of persons who have taken it, so a push to millions
//! changes few rows.

use std::collections::BTreeSet;

use cluster_proto::{AppId, PushId, TerminalSet, rows::AliasRow, sending::Cap};
use roaring::RoaringBitmap;

use crate::{
    Applied, Tables,
    storage::{
        blocks::by_block,
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::decode_set,
    },
    terminal::users::{aliases, column},
};

impl Tables {
    /// Returns those of `terminals` that have reached one of these caps, or whose users have.
    pub fn capped(&self, app: AppId, caps: &[Cap], terminals: &TerminalSet) -> TerminalSet {
        if caps.is_empty() {
            return TerminalSet::new();
        }
        let capped = self.query_snapshot(|tables| {
            let mut capped = RoaringBitmap::new();
            for (_, part) in by_block(&terminals.bitmap()) {
                let persons = column::persons(tables, app, &part)?;
                let mut full = RoaringBitmap::new();
                for (block, some) in by_block(&distinct(&persons)) {
                    full |= at_any_cap(tables, app, caps, block, &some)?;
                }
                capped |= terminals_of(&persons, &full);
            }
            Ok(capped)
        });
        capped.into()
    }

    /// Returns how many of these users have no device, and have reached one of these caps.
    pub fn capped_without_device(&self, app: AppId, caps: &[Cap], users: &BTreeSet<String>) -> u64 {
        self.query_snapshot(|tables| {
            let mut persons = RoaringBitmap::new();
            for user in users.iter().filter(|_| !caps.is_empty()) {
                let row = read::<AliasRow>(tables, &keys::alias(app, user))?;
                persons.extend(row.filter(|row| row.devices == 0).map(|row| row.user));
            }
            by_block(&persons)
                .into_iter()
                .map(|(block, some)| Ok(at_any_cap(tables, app, caps, block, &some)?.len()))
                .sum()
        })
    }

    /// Returns the earliest due time, up to `now_ms`, at which a push stops counting against a frequency cap,
    /// and the app of that cap.
    pub fn caps_due(&self, now_ms: u64) -> Option<(u64, AppId)> {
        self.query(|view| {
            let all =
                if view.agreed.has_rules { view.keys(&keys::has_rules(), usize::MAX)? } else { Vec::new() };
            let mut firsts = Vec::new();
            for app in all.iter().filter_map(|key| keys::app_of_rules(key)) {
                let first = due(view, app, now_ms, 1)?.pop();
                firsts.extend(
                    first.and_then(|(key, _)| keys::cap_expiry_of(&key)).map(|(at_ms, _)| (at_ms, app)),
                );
            }
            Ok(firsts.into_iter().min())
        })
    }
}

/// Counts a push against `caps` for each person, unless an earlier wave has done so. Returns the terminals of
/// the persons who are already at a cap; the push is not counted for them. `persons` is the result of
/// [`column::persons`].
pub(crate) fn admit(
    txn: &mut Txn<'_>,
    (app, push): (AppId, PushId),
    caps: &[Cap],
    persons: &[(u32, u32)],
) -> Result<RoaringBitmap, StoreError> {
    let mut full = RoaringBitmap::new();
    for (block, mut new) in by_block(&distinct(persons)) {
        let counted = keys::in_block(keys::counted_persons(push), block);
        new -=
            txn.with_value(&counted, |bytes| decode_set(&counted, bytes))?.transpose()?.unwrap_or_default();
        full |= at_any_cap(txn, app, caps, block, &new)?;
        new -= &full;
        if !new.is_empty() {
            caps.iter().try_for_each(|cap| take_places(txn, app, cap, block, new.clone()))?;
            *txn.set_mut(counted)? |= new;
        }
    }
    Ok(terminals_of(persons, &full))
}

/// Applies [`cluster_proto::user::UserChange::ExpireCaps`].
pub(crate) fn expire(txn: &mut Txn<'_>, app: AppId, limit: u32) -> Result<Applied, StoreError> {
    for (key, persons) in due(txn, app, txn.now_ms(), limit as usize)? {
        let (_, place) =
            keys::cap_expiry_of(&key).ok_or_else(|| StoreError::damaged("expiry of a cap", &key))?;
        match place.strip_prefix(&keys::counted_user(app, "")[..]) {
            Some(alias) => aliases::release(txn, app, &String::from_utf8_lossy(alias))?,
            None => *txn.set_mut(place)? -= persons,
        }
        txn.delete(key);
    }
    Ok(Applied::Done)
}

fn due(
    tables: &impl Read,
    app: AppId,
    now_ms: u64,
    limit: usize,
) -> Result<Vec<(Key, RoaringBitmap)>, StoreError> {
    let mut found = Vec::new();
    let end = keys::cap_expiry(app, now_ms.saturating_add(1), &[]);
    tables.scan(&keys::cap_expiries(app), end, &mut |key, bytes| {
        found.push((Key::from(key), decode_set(key, bytes)?));
        Ok(found.len() < limit)
    })?;
    Ok(found)
}

/// Returns those of `persons`, which must all be in `block`, that have reached any of `caps`. If a cap was
/// lowered, the pushes that were counted under the higher cap still count.
fn at_any_cap(
    tables: &impl Read,
    app: AppId,
    caps: &[Cap],
    block: u16,
    persons: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut full = RoaringBitmap::new();
    for cap in caps.iter().filter(|_| !persons.is_empty()) {
        // `at_least[n]` holds the persons who have taken at least n places.
        let mut at_least = vec![RoaringBitmap::new(); usize::from(cap.count) + 1];
        at_least[0] = persons.clone();
        tables.scan_prefix(&keys::cap_places(app, cap, block), &mut |key, bytes| {
            let taken = decode_set(key, bytes)?;
            for n in (1..at_least.len()).rev() {
                let more = &at_least[n - 1] & &taken;
                at_least[n] |= more;
            }
            Ok(true)
        })?;
        full |= at_least.pop().unwrap_or_default();
    }
    Ok(full)
}

fn take_places(
    txn: &mut Txn<'_>,
    app: AppId,
    cap: &Cap,
    block: u16,
    mut persons: RoaringBitmap,
) -> Result<(), StoreError> {
    let free_ms = cap.free_at_ms(txn.now_ms());
    for place in 0..cap.count {
        if persons.is_empty() {
            break;
        }
        let key = keys::cap_place(app, cap, block, place);
        let taken = txn.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default();
        let taking = &persons - &taken;
        persons &= taken;
        if !taking.is_empty() {
            *txn.set_mut(keys::cap_expiry(app, free_ms, &key))? |= &taking;
            *txn.set_mut(key)? |= taking;
        }
    }
    Ok(())
}

fn distinct(persons: &[(u32, u32)]) -> RoaringBitmap {
    let mut all: Vec<_> = persons.iter().map(|(_, person)| *person).collect();
    all.sort_unstable();
    all.into_iter().collect()
}

fn terminals_of(persons: &[(u32, u32)], some: &RoaringBitmap) -> RoaringBitmap {
    persons.iter().filter(|(_, person)| some.contains(*person)).map(|(no, _)| *no).collect()
}
