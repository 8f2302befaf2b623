//! Stores the opt-out list of an app, and an index of the terminals that the list currently matches.
//!
//! The list holds terminal ids and aliases, and its entries outlive the terminals. From level 8 on, an alias
//! on the list matches all its Unicode [spellings]. Besides this general list, each of the app's [categories]
//! has its own list.
//!
//! An opt-out takes effect at once, except that below level 9 one for a category may be [deferred](crate::deferred). An
//! opt-in must first check each terminal against the rest of the list, because the list may have both its id and its
//! alias. Checks that exceed the entry budget are deferred.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, Feature, PushId, TerminalId, TerminalNo, TerminalSet,
    audience::OptOut,
    rows::{QueueId, TerminalRow, Work},
};
use fabric_core::unicode;
use roaring::RoaringBitmap;

use super::{attributes, categories, numbers, spellings};
use crate::{
    Applied, Effect, Refusal, Tables, app,
    deferred::{self, Rest},
    storage::{
        blocks::by_block,
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value,
    },
};

/// The cost of checking one terminal against a list. Apply depends on this.
const ROWS_PER_TERMINAL: usize = 6;

impl Tables {
    /// Returns up to `limit` entries after `after` on the general opt-out list, or on that of `category`. Terminal ids
    /// come before aliases.
    pub fn opt_outs(
        &self,
        app: AppId,
        category: Option<&str>,
        after: Option<&OptOut>,
        limit: usize,
    ) -> Vec<OptOut> {
        self.query(|view| {
            let all = category.map_or_else(|| keys::opt_outs(app), |name| keys::category_list(app, name));
            let from = after.map_or(all.clone(), |after| keys::after(keys::opt_out_in(all.clone(), after)));
            let mut names = Vec::new();
            view.scan(&from, keys::prefix_end(&all), &mut |key, _| {
                names.push(keys::opt_out_of(&all, key).ok_or_else(|| StoreError::damaged("opt-out", key))?);
                Ok(names.len() < limit)
            })?;
            Ok(names)
        })
    }

    /// Returns whether the general list has `alias`, and the categories whose lists have it.
    pub fn opt_outs_of_user(&self, app: AppId, alias: &str) -> (bool, BTreeSet<String>) {
        self.query(|view| Ok((has_alias(view, app, alias)?, categories::of_alias(view, app, alias)?)))
    }

    /// Returns those of the terminals that the general list matches.
    pub fn opted_out(&self, app: AppId, terminals: &TerminalSet) -> TerminalSet {
        self.opted_out_of(app, None, terminals)
    }

    /// Returns those of the terminals that the general list, or the list of `category`, matches.
    pub fn opted_out_of(&self, app: AppId, category: Option<&str>, terminals: &TerminalSet) -> TerminalSet {
        self.query_snapshot(|tables| Ok(on_either_list(tables, app, category, terminals)?.into()))
    }

    /// Returns whether an opt-out may stop a push to this terminal. If not, [`Self::is_declined`] is `false` for every
    /// push.
    pub fn may_decline(&self, app: AppId, no: TerminalNo) -> bool {
        no.is_registered()
            && self.query(|view| {
                // Deferred work may not have stored this terminal's categories yet. So while any work is deferred,
                // assume that the terminal has opted out of a category.
                let has_category = view.agreed.has_categories
                    && (view.agreed.deferred.items > 0 || categories::has_any(view, app, no)?);
                Ok(has_category || !among(view, app, &TerminalSet::one(no))?.is_empty())
            })
    }

    /// Returns whether a terminal's opt-out stops a push even after the push's release. `push` must be its own id, not
    /// that of one of its waves.
    pub fn is_declined(&self, app: AppId, push: PushId, no: TerminalNo) -> bool {
        !self.declining(app, push, &TerminalSet::one(no)).is_empty()
    }

    /// Returns those of `terminals` for which [`Self::is_declined`] holds.
    pub fn declining(&self, app: AppId, push: PushId, terminals: &TerminalSet) -> TerminalSet {
        let out = self.query(|view| of_push(view, app, push, terminals));
        if !out.is_empty() && self.obeys_opt_outs(push) { out.into() } else { TerminalSet::new() }
    }
}

/// Returns those of the terminals that the general list, or the list of the push's category, matches. `push` must be
/// its own id, not that of one of its waves.
pub(crate) fn of_push(
    tables: &impl Read,
    app: AppId,
    push: PushId,
    terminals: &TerminalSet,
) -> Result<RoaringBitmap, StoreError> {
    let category = if categories::is_used(tables, app)? { categories::of_push(tables, push)? } else { None };
    on_either_list(tables, app, category.as_deref(), terminals)
}

/// Returns whether the general list has any spelling of `alias`.
pub(crate) fn has_alias(tables: &impl Read, app: AppId, alias: &str) -> Result<bool, StoreError> {
    if !is_used(tables, app)? {
        return Ok(false);
    }
    let composed = unicode::composed(alias);
    let mut is_out = unicode::may_have_other_spellings(alias)
        && !tables.keys(&keys::mixed_opt_out(app, &composed, ""), 1)?.is_empty();
    for spelling in BTreeSet::from([alias.to_owned(), composed, unicode::decomposed(alias)]) {
        is_out |= tables.get(&keys::opt_out(app, &OptOut::Alias(spelling)))?.is_some();
    }
    Ok(is_out)
}

/// Returns those of the terminals that the general list, or the list of `category`, matches.
pub(crate) fn on_either_list(
    tables: &impl Read,
    app: AppId,
    category: Option<&str>,
    terminals: &TerminalSet,
) -> Result<RoaringBitmap, StoreError> {
    let mut out = among(tables, app, terminals)?;
    if let Some(category) = category {
        out |= categories::among(tables, app, category, terminals)?;
    }
    Ok(out)
}

/// Like [`on_either_list`], with apply's cache of the indexes.
pub(crate) fn on_either_list_cached(
    txn: &mut Txn<'_>,
    app: AppId,
    category: Option<&str>,
    terminals: &TerminalSet,
) -> Result<RoaringBitmap, StoreError> {
    let (mut out, has_general) = (RoaringBitmap::new(), is_used(txn, app)?);
    if has_general || category.is_some() {
        for (block, part) in by_block(&terminals.bitmap()) {
            for key in index_keys(app, has_general, category, block) {
                out |= txn.show_opt_out_index(key, |listed| &part & listed)?;
            }
        }
    }
    Ok(out)
}

/// Returns whether [`on_either_list`] would find any of `terminals`. Meant for small sets. `has_general` is
/// the result of [`is_used`] for the app.
#[inline]
pub(crate) fn stops_any(
    txn: &mut Txn<'_>,
    app: AppId,
    has_general: bool,
    category: Option<&str>,
    terminals: &TerminalSet,
) -> Result<bool, StoreError> {
    let mut previous = None;
    let blocks =
        terminals.iter().map(TerminalNo::block).filter(|block| previous.replace(*block) != Some(*block));
    for block in blocks {
        for key in index_keys(app, has_general, category, block) {
            if txn.show_opt_out_index(key, |listed| terminals.iter().any(|no| listed.contains(no.0)))? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the keys of one block in the general list's index (if `has_general`) and in the index of `category`.
#[inline]
fn index_keys(
    app: AppId,
    has_general: bool,
    category: Option<&str>,
    block: u16,
) -> impl Iterator<Item = Key> {
    let general = has_general.then(|| keys::opted_out(app, block));
    general.into_iter().chain(category.map(|name| keys::out_of_category(app, name, block)))
}

/// Returns whether the app has any opt-outs. If not, [`of_push`] finds no terminal.
pub(crate) fn may_apply(txn: &Txn<'_>, app: AppId) -> Result<bool, StoreError> {
    Ok((txn.agreed.has_categories && categories::is_used(txn, app)?) || is_used(txn, app)?)
}

/// Returns those of the terminals that the general list matches.
pub(crate) fn among(
    tables: &impl Read,
    app: AppId,
    terminals: &TerminalSet,
) -> Result<RoaringBitmap, StoreError> {
    let mut out = RoaringBitmap::new();
    if is_used(tables, app)? {
        for (block, part) in by_block(&terminals.bitmap()) {
            let key = keys::opted_out(app, block);
            out |= part
                & tables
                    .with_value(&key, |bytes| value::decode_set(&key, bytes))?
                    .transpose()?
                    .unwrap_or_default();
        }
    }
    Ok(out)
}

pub(crate) fn is_used(tables: &impl Read, app: AppId) -> Result<bool, StoreError> {
    Ok(tables.with_value(&keys::opt_out_count(app), |_| ())?.is_some())
}

pub(crate) fn set(
    txn: &mut Txn<'_>,
    app: AppId,
    names: &[OptOut],
    is_out: bool,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let mut changed = 0;
    let mut concerned = RoaringBitmap::new();
    for name in &if is_out { names.to_vec() } else { with_spellings(txn, app, names)? } {
        let key = keys::opt_out(app, name);
        match (txn.get(&key)?.is_some(), is_out) {
            (false, true) => txn.put(key, &()),
            (true, false) => txn.delete(key),
            _ => continue,
        }
        changed += 1;
        spellings::follow_opt_out(txn, app, name, is_out);
        concerned |= named(txn, app, name)?;
    }
    if is_out {
        notify_leader(txn, app, &concerned);
        add_to_index(txn, app, &std::mem::take(&mut concerned))?;
    }
    // After an opt-in, a terminal may still be on the list under its other name (its id or its alias).
    begin_indexing(txn, app, None, concerned)?;
    let before = read::<u64>(txn, &keys::opt_out_count(app))?.unwrap_or(0);
    match if is_out { before + changed } else { before.saturating_sub(changed) } {
        0 => txn.delete(keys::opt_out_count(app)),
        count => txn.put(keys::opt_out_count(app), &count),
    }
    Ok(Applied::Changed { changed, full: 0, next: None })
}

pub(crate) fn set_for_category(
    txn: &mut Txn<'_>,
    app: AppId,
    category: &str,
    names: &[OptOut],
    is_out: bool,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    if is_out && !categories::has_room(txn, app, [category])? {
        return Ok(Applied::Refused(Refusal::TooManyCategories));
    }
    let mut changed = 0;
    let mut concerned = RoaringBitmap::new();
    for name in names {
        if categories::set(txn, app, category, name, is_out)? {
            changed += 1;
            concerned |= named(txn, app, name)?;
        }
    }
    if is_out && txn.has(Feature::PromptOptOuts) {
        notify_leader(txn, app, &concerned);
        for (block, part) in by_block(&concerned) {
            *txn.set_mut(keys::out_of_category(app, category, block))? |= part;
        }
    }
    begin_indexing(txn, app, Some(category), concerned)?;
    Ok(Applied::Changed { changed, full: 0, next: None })
}

fn notify_leader(txn: &mut Txn<'_>, app: AppId, opted_out: &RoaringBitmap) {
    if !opted_out.is_empty() && txn.has(Feature::PromptOptOuts) {
        txn.effects.push(Effect::OptedOut(app, opted_out.clone().into()));
    }
}

/// Tells the leader that a terminal is opted out because of its new alias. Unlike [`notify_leader`], this
/// extends the previous hint if it can, so that a command for many terminals emits only one hint.
pub(super) fn notify_leader_of(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) {
    if !txn.has(Feature::PromptOptOuts) {
        return;
    }
    match txn.effects.iter_mut().rfind(|effect| !matches!(effect, Effect::AttributesChanged(_))) {
        Some(Effect::OptedOut(of, terminals)) if *of == app => {
            terminals.insert(no);
        }
        _ => txn.effects.push(Effect::OptedOut(app, TerminalSet::one(no))),
    }
}

fn begin_indexing(
    txn: &mut Txn<'_>,
    app: AppId,
    category: Option<&str>,
    terminals: RoaringBitmap,
) -> Result<(), StoreError> {
    let terminals = TerminalSet::from(terminals);
    if index_step(txn, app, category, &terminals, &Key::new())?.is_some() {
        let work = Work::IndexOptOuts { category: category.map(str::to_owned), terminals };
        deferred::append(txn, QueueId::OptOuts(app), work)?;
    }
    Ok(())
}

/// Checks terminals against the general list or a category's, from `cursor` on, and updates that list's index.
pub(crate) fn index_step(
    txn: &mut Txn<'_>,
    app: AppId,
    category: Option<&str>,
    terminals: &TerminalSet,
    cursor: &Key,
) -> Result<Rest, StoreError> {
    for no in terminals.bitmap().range(keys::no_of(cursor).map_or(0, |no| no.0)..).map(TerminalNo) {
        if txn.budget.is_spent() {
            return Ok(Some(keys::terminal(no)));
        }
        txn.budget.charge(ROWS_PER_TERMINAL);
        let row = txn.read::<TerminalRow>(&keys::terminal(no))?;
        let names = row.as_ref().map(|row| (&row.id, row.attributes.alias.as_ref()));
        match category {
            None => _ = index(txn, app, no, names)?,
            Some(category) => {
                let categories = categories::index(txn, app, no, &entries(names))?;
                // An opt-out adds its terminals to the index at once. Undo that if the list no longer matches `no`.
                if !categories.contains(category) && txn.has(Feature::PromptOptOuts) {
                    txn.set_mut(keys::out_of_category(app, category, no.block()))?.remove(no.0);
                }
            }
        }
    }
    Ok(None)
}

/// Returns the registered terminals whose id or alias is `name`.
fn named(txn: &Txn<'_>, app: AppId, name: &OptOut) -> Result<RoaringBitmap, StoreError> {
    match name {
        OptOut::Terminal(id) => {
            Ok(numbers::find(txn, app, id)?.iter().filter(|no| no.is_registered()).map(|no| no.0).collect())
        }
        OptOut::Alias(alias) => aliased(txn, app, alias),
    }
}

/// Returns the list entries that would match a terminal: its alias and its id.
fn entries(names: Names<'_>) -> Vec<OptOut> {
    let Some((id, alias)) = names else { return Vec::new() };
    alias.cloned().map(OptOut::Alias).into_iter().chain([OptOut::Terminal(id.clone())]).collect()
}

/// Returns the names, and every other spelling of their aliases that may be on the list.
fn with_spellings(txn: &Txn<'_>, app: AppId, names: &[OptOut]) -> Result<Vec<OptOut>, StoreError> {
    let mut all = Vec::new();
    let mut seen = BTreeSet::new();
    for name in names {
        let OptOut::Alias(alias) = name else {
            all.push(name.clone());
            continue;
        };
        all.extend(spellings::computed(txn, alias).into_iter().map(OptOut::Alias));
        if seen.insert(unicode::composed(alias)) {
            all.extend(
                spellings::mixed_opt_outs(txn, app, alias, usize::MAX)?.into_iter().map(OptOut::Alias),
            );
        }
    }
    Ok(all)
}

/// Returns the terminals that have `alias`, in any spelling.
fn aliased(txn: &Txn<'_>, app: AppId, alias: &str) -> Result<RoaringBitmap, StoreError> {
    let parts = attributes::aliased(txn, app, &spellings::computed(txn, alias))?;
    Ok(parts.into_values().fold(spellings::mixed_terminals(txn, app, alias)?, |all, part| all | part))
}

fn add_to_index(txn: &mut Txn<'_>, app: AppId, terminals: &RoaringBitmap) -> Result<(), StoreError> {
    for (block, part) in by_block(terminals) {
        *txn.set_mut(keys::opted_out(app, block))? |= part;
    }
    Ok(())
}

/// Makes the aliases on each app's general list match all their spellings, when the cluster reaches level 8.
pub(crate) fn index_spellings(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    for app in txn.keys(&keys::apps(), usize::MAX)?.iter().filter_map(|key| keys::app_of(key)) {
        let mut aliases = Vec::new();
        txn.scan_prefix(&keys::opt_out(app, &OptOut::Alias(String::new())), &mut |key, _| {
            if let Some(OptOut::Alias(alias)) = keys::opt_out_of(&keys::opt_outs(app), key)
                && !alias.is_ascii()
            {
                aliases.push(alias);
            }
            Ok(true)
        })?;
        for alias in aliases {
            let terminals = aliased(txn, app, &alias)?;
            add_to_index(txn, app, &terminals)?;
            spellings::follow_opt_out(txn, app, &OptOut::Alias(alias), true);
        }
    }
    Ok(())
}

/// A terminal's id and current alias, or `None` if the terminal is deleted.
pub(super) type Names<'a> = Option<(&'a TerminalId, Option<&'a String>)>;

/// Updates the indexes for a terminal that is new, has a new alias, or is deleted. Returns whether any list matches it.
pub(super) fn follow(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    names: Names<'_>,
) -> Result<bool, StoreError> {
    let mut is_out = false;
    if txn.agreed.has_categories && categories::is_used(txn, app)? {
        is_out = !categories::index(txn, app, no, &entries(names))?.is_empty();
    }
    if is_used(txn, app)? {
        is_out |= index(txn, app, no, names)?;
    }
    Ok(is_out)
}

/// Updates the index of the general list, and returns whether that list matches the terminal.
fn index(txn: &mut Txn<'_>, app: AppId, no: TerminalNo, names: Names<'_>) -> Result<bool, StoreError> {
    let mut is_out = false;
    if let Some((id, alias)) = names {
        let mut aliases = Vec::new();
        if let Some(alias) = alias {
            aliases = spellings::computed(txn, alias);
            is_out = !spellings::mixed_opt_outs(txn, app, alias, 1)?.is_empty();
        }
        for name in aliases.into_iter().map(OptOut::Alias).chain([OptOut::Terminal(id.clone())]) {
            is_out |= txn.get(&keys::opt_out(app, &name))?.is_some();
        }
    }
    let set = txn.set_mut(keys::opted_out(app, no.block()))?;
    if is_out {
        set.insert(no.0);
    } else {
        set.remove(no.0);
    }
    Ok(is_out)
}
