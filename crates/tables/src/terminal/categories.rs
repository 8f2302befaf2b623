//! Stores the category of a push, and each category's opt-out list.
//!
//! The lists are also indexed by terminal id or alias, and by terminal number, so the cost of a sign-in does
//! not grow with the app's categories.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, PushId, TerminalId, TerminalNo, TerminalSet, audience::OptOut, limits::CATEGORIES_MAX,
};
use fabric_core::unicode;
use roaring::RoaringBitmap;

use crate::{
    Tables,
    storage::{
        blocks::by_block,
        bundle::StoredPush,
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::{self, Stored as _},
    },
};

type Categories = BTreeSet<String>;

impl Tables {
    /// Returns the category of a push. `push` must be its own id, not that of one of its waves.
    pub fn category(&self, push: PushId) -> Option<String> {
        self.query(|view| if view.agreed.has_categories { of_push(view, push) } else { Ok(None) })
    }

    /// Returns the categories that a terminal or its alias has opted out of. Deferred work may still change them.
    pub fn opted_out_categories(&self, app: AppId, no: TerminalNo) -> BTreeSet<String> {
        self.query(|view| load(view, &keys::categories_of_terminal(app, no)))
    }

    /// Returns the app's categories that have opt-outs, each with the length of its list.
    pub fn opt_out_categories(&self, app: AppId) -> Vec<(String, u64)> {
        self.query(|view| {
            let prefix = keys::category_list_len(app, "");
            let mut all = Vec::new();
            view.scan_prefix(&prefix, &mut |key, bytes| {
                let category = String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
                all.push((category, u64::decode(key, bytes)?));
                Ok(true)
            })?;
            Ok(all)
        })
    }
}

/// Stores a push's category in a row of its own.
pub(crate) fn attach(txn: &mut Txn<'_>, push: PushId, category: &str) {
    enable(txn);
    txn.insert(keys::push_category(push), &category.to_owned());
}

/// Removes the category of a purged push that is in no bundle.
pub(crate) fn forget(txn: &mut Txn<'_>, push: PushId) -> Result<(), StoreError> {
    if txn.agreed.has_categories && txn.get(&keys::push_category(push))?.is_some() {
        txn.delete(keys::push_category(push));
    }
    Ok(())
}

/// Records that categories are in use. Must be called when a push or an opt-out gets a category.
pub(crate) fn enable(txn: &mut Txn<'_>) {
    if !std::mem::replace(&mut txn.agreed.has_categories, true) {
        txn.put(keys::has_categories(), &());
    }
}

pub(crate) fn of_push(tables: &impl Read, push: PushId) -> Result<Option<String>, StoreError> {
    if let Some(StoredPush::Bundle(bundle)) = tables.find_push(push)?
        && let Some(category) = bundle.category(push)
    {
        return Ok(Some(category.to_owned()));
    }
    read(tables, &keys::push_category(push))
}

/// Returns the categories whose lists have a terminal's id.
pub(crate) fn of_id(tables: &impl Read, app: AppId, id: &TerminalId) -> Result<Categories, StoreError> {
    load(tables, &keys::categories_of_name(app, &OptOut::Terminal(id.clone())))
}

/// Returns the categories whose lists have an alias.
pub(crate) fn of_alias(tables: &impl Read, app: AppId, alias: &str) -> Result<Categories, StoreError> {
    load(tables, &keys::categories_of_name(app, &OptOut::Alias(unicode::composed(alias))))
}

/// Returns whether any category of an app has opt-outs.
pub(super) fn is_used(tables: &impl Read, app: AppId) -> Result<bool, StoreError> {
    Ok(tables.with_value(&keys::categories(app), |_| ())?.is_some())
}

/// Returns whether any opted-out category is stored for a terminal.
pub(super) fn has_any(tables: &impl Read, app: AppId, no: TerminalNo) -> Result<bool, StoreError> {
    Ok(tables.with_value(&keys::categories_of_terminal(app, no), |_| ())?.is_some())
}

/// Returns those of the terminals that have opted out of a category.
pub(super) fn among(
    tables: &impl Read,
    app: AppId,
    category: &str,
    terminals: &TerminalSet,
) -> Result<RoaringBitmap, StoreError> {
    let mut out = RoaringBitmap::new();
    for (block, part) in by_block(&terminals.bitmap()) {
        let key = keys::out_of_category(app, category, block);
        out |= part
            & tables
                .with_value(&key, |bytes| value::decode_set(&key, bytes))?
                .transpose()?
                .unwrap_or_default();
    }
    Ok(out)
}

/// Returns whether the app stays within `CATEGORIES_MAX` if each of these categories has an opt-out list.
pub(crate) fn has_room<'a>(
    txn: &Txn<'_>,
    app: AppId,
    distinct: impl IntoIterator<Item = &'a str>,
) -> Result<bool, StoreError> {
    let mut new = 0;
    for category in distinct {
        new += u64::from(txn.get(&keys::category_list_len(app, category))?.is_none());
    }
    Ok(new == 0 || txn.read::<u64>(&keys::categories(app))?.unwrap_or(0) + new <= CATEGORIES_MAX as u64)
}

/// Adds a terminal id or alias to a category's list, or removes it. Returns whether the list has changed, in which case
/// the caller must [`index`] the terminals with that id or alias.
pub(super) fn set(
    txn: &mut Txn<'_>,
    app: AppId,
    category: &str,
    name: &OptOut,
    is_out: bool,
) -> Result<bool, StoreError> {
    let name = composed(name);
    let key = keys::categories_of_name(app, &name);
    let mut categories = load(txn, &key)?;
    if categories.contains(category) == is_out {
        return Ok(false);
    }
    let entry = keys::opt_out_in(keys::category_list(app, category), &name);
    if is_out {
        enable(txn);
        categories.insert(category.to_owned());
        txn.put(entry, &());
    } else {
        categories.remove(category);
        txn.delete(entry);
    }
    save(txn, key, &categories);
    if count(txn, keys::category_list_len(app, category), is_out)? {
        count(txn, keys::categories(app), is_out)?;
    }
    Ok(true)
}

/// Changes a counter by one, and returns whether it has left or reached zero.
fn count(txn: &mut Txn<'_>, key: Key, is_up: bool) -> Result<bool, StoreError> {
    let before = txn.read::<u64>(&key)?.unwrap_or(0);
    let after = if is_up { before + 1 } else { before.saturating_sub(1) };
    match after {
        0 => txn.delete(key),
        _ => txn.put(key, &after),
    }
    Ok(before.min(after) == 0)
}

/// Updates the category indexes for a terminal whose id and alias are now `names`. Returns the categories that it has
/// opted out of.
pub(super) fn index(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    names: &[OptOut],
) -> Result<Categories, StoreError> {
    let mut after = Categories::new();
    for name in names {
        after.extend(load(txn, &keys::categories_of_name(app, &composed(name)))?);
    }
    let key = keys::categories_of_terminal(app, no);
    let before = load(txn, &key)?;
    for category in before.difference(&after) {
        txn.set_mut(keys::out_of_category(app, category, no.block()))?.remove(no.0);
    }
    for category in after.difference(&before) {
        txn.set_mut(keys::out_of_category(app, category, no.block()))?.insert(no.0);
    }
    if after != before {
        save(txn, key, &after);
    }
    Ok(after)
}

fn composed(name: &OptOut) -> OptOut {
    match name {
        OptOut::Terminal(_) => name.clone(),
        OptOut::Alias(alias) => OptOut::Alias(unicode::composed(alias)),
    }
}

fn load(tables: &impl Read, key: &Key) -> Result<Categories, StoreError> {
    Ok(read(tables, key)?.unwrap_or_default())
}

fn save(txn: &mut Txn<'_>, key: Key, categories: &Categories) {
    if categories.is_empty() { txn.delete(key) } else { txn.put(key, categories) }
}
