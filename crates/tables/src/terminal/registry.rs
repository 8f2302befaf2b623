//! Adds, changes, lists and removes the registered terminals of an app.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, Feature, TerminalId, TerminalNo, TerminalSet,
    command::{AttributeChange, NewTerminal, ValueChange},
    limits::TAGS_MAX,
    rows::{AppRow, Attributes, TerminalRow},
};
use roaring::RoaringBitmap;

use super::{attributes, numbers, opt_out, overlay, seen, sign_ins, wake_address};
use crate::{
    Applied, Effect, Refusal, Tables,
    app::{self, quotas},
    storage::{
        blocks::by_block,
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::{self, Stored as _},
    },
};

/// The most terminals in one `AttributesChanged` hint. Their attributes, including their users' tags, must fit in one
/// frame.
const ATTRIBUTES_PER_EFFECT_MAX: usize = 128;

/// A terminal with a registered or temporary number, or a share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TerminalRecord {
    pub no: TerminalNo,
    pub app: AppId,
    pub id: TerminalId,
    /// The tags, as sorted `(key, value)` pairs.
    pub tags: Vec<(String, String)>,
    pub alias: Option<String>,
    /// When the terminal was registered or got its temporary number, in log time.
    pub registered_at_ms: u64,
    /// The terminal's credentials issued up to this time, in seconds since the epoch, are revoked.
    pub revoked_until: u64,
}

impl Tables {
    /// Returns a terminal by its id, whether its number is registered or temporary.
    pub fn terminal_by_id(&self, app: AppId, id: &TerminalId) -> Option<TerminalRecord> {
        self.query(|view| match read::<TerminalNo>(view, &keys::terminal_id(app, id))? {
            Some(no) => terminal(view, no),
            None => Ok(None),
        })
    }

    pub fn terminal_by_no(&self, no: TerminalNo) -> Option<TerminalRecord> {
        self.query(|view| terminal(view, no))
    }

    /// Returns up to `limit` of an app's registered terminals whose ids follow `after`, sorted by id.
    pub fn list_terminals(
        &self,
        app: AppId,
        after: Option<&TerminalId>,
        limit: usize,
    ) -> Vec<TerminalRecord> {
        self.query_snapshot(|tables| {
            let prefix = keys::terminal_ids(app);
            let from = after.map_or(prefix.clone(), |id| keys::after(keys::terminal_id(app, id)));
            let mut terminals = Vec::new();
            if limit == 0 {
                return Ok(terminals);
            }
            tables.scan(&from, keys::prefix_end(&prefix), &mut |key, bytes| {
                let no = TerminalNo::decode(key, bytes)?;
                if no.is_registered() {
                    terminals.extend(terminal(tables, no)?);
                }
                Ok(terminals.len() < limit)
            })?;
            Ok(terminals)
        })
    }
}

fn terminal(tables: &impl Read, no: TerminalNo) -> Result<Option<TerminalRecord>, StoreError> {
    let Some(row) = read::<TerminalRow>(tables, &keys::terminal(no))? else { return Ok(None) };
    let revoked_until = read(tables, &keys::revoked(row.app, &row.id))?.unwrap_or(0);
    let TerminalRow { app, id, attributes: Attributes { tags, alias }, registered_at_ms, .. } = row;
    Ok(Some(TerminalRecord { no, app, id, tags, alias, registered_at_ms, revoked_until }))
}

/// Checks the terminal quota for a whole command, so that a command that would exceed it registers nothing.
pub(crate) fn check_quota(
    txn: &Txn<'_>,
    app: AppId,
    row: &AppRow,
    terminals: &[NewTerminal],
) -> Result<Result<(), Refusal>, StoreError> {
    if row.quotas.terminals == 0 {
        return Ok(Ok(()));
    }
    let mut new = BTreeSet::new();
    for terminal in terminals {
        if numbers::find(txn, app, &terminal.id)?.is_none_or(|no| !no.is_registered()) {
            new.insert(&terminal.id);
        }
    }
    quotas::check_terminals(txn, app, row, new.len() as u64)
}

/// Gives a new terminal its number and its attributes. The caller must then call [`admit`].
pub(crate) fn add(txn: &mut Txn<'_>, app: AppId, terminal: &NewTerminal) -> Result<TerminalNo, StoreError> {
    let no = numbers::take_registered(txn);
    let attributes = overlay::apply(txn, app, no, given(terminal, &Attributes::default()))?;
    numbers::insert(txn, app, &terminal.id, no, attributes.clone());
    attributes::follow(txn, app, no, &Attributes::default(), &attributes)?;
    opt_out::follow(txn, app, no, Some((&terminal.id, attributes.alias.as_ref())))?;
    sign_ins::note_device(txn, app, &attributes)?;
    Ok(no)
}

/// Marks added terminals, given by block, as registered and seen, and returns their count.
pub(crate) fn admit(
    txn: &mut Txn<'_>,
    app: AppId,
    new: BTreeMap<u16, RoaringBitmap>,
) -> Result<u64, StoreError> {
    let count = new.values().map(RoaringBitmap::len).sum();
    for (block, added) in new {
        seen::registered(txn, block, &added)?;
        *txn.set_mut(keys::registered(app, block))? |= added;
    }
    quotas::count_terminals(txn, app, count as i64)?;
    Ok(count)
}

pub(crate) fn update(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    terminal: &NewTerminal,
) -> Result<TerminalNo, StoreError> {
    if let Some(row) = txn.read::<TerminalRow>(&keys::terminal(no))? {
        let own = overlay::own(txn, no, &row.attributes)?;
        let attributes = given(terminal, &sign_ins::inherited(txn, no, &own, terminal.alias.as_deref())?);
        if attributes != own {
            set_own_attributes(txn, no, row, attributes)?;
        }
    }
    Ok(no)
}

/// Recomputes a terminal's tags and profile from its user's record. Must be called when that record has changed.
pub(super) fn apply_record(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    let Some(row) = txn.read::<TerminalRow>(&keys::terminal(no))? else { return Ok(()) };
    let own = overlay::own(txn, no, &row.attributes)?;
    set_own_attributes(txn, no, row, own)
}

/// Replaces a terminal's own attributes, lays its user's record over them, and updates the indexes.
fn set_own_attributes(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    row: TerminalRow,
    own: Attributes,
) -> Result<(), StoreError> {
    let attributes = overlay::apply(txn, row.app, no, own)?;
    attributes::follow(txn, row.app, no, &row.attributes, &attributes)?;
    if attributes.alias != row.attributes.alias {
        sign_ins::alias_changed(txn, row.app, no, &row.attributes, &attributes)?;
        if opt_out::follow(txn, row.app, no, Some((&row.id, attributes.alias.as_ref())))? {
            opt_out::notify_leader_of(txn, row.app, no);
        }
        if row.attributes.alias.is_some() {
            log_out(txn, row.app, no)?;
            super::departures::record(txn, row.app, &TerminalSet::one(no), false)?;
        }
    }
    txn.put(keys::terminal(no), &TerminalRow { attributes, ..row });
    // `AttributesChanged` only makes edges re-evaluate ACL rules, and without a login configuration there are none.
    if txn.get(&keys::login_counts())?.is_none() {
        return Ok(());
    }
    match txn.effects.last_mut() {
        Some(Effect::AttributesChanged(nos)) if nos.len() < ATTRIBUTES_PER_EFFECT_MAX => nos.push(no),
        _ => txn.effects.push(Effect::AttributesChanged(vec![no])),
    }
    Ok(())
}

/// Returns `before` with its tags and its alias each replaced if `terminal` gives them. An empty alias means none.
pub(crate) fn given(terminal: &NewTerminal, before: &Attributes) -> Attributes {
    let Attributes { tags, alias } = before.clone();
    Attributes {
        tags: terminal.tags.clone().unwrap_or(tags),
        alias: terminal.alias.clone().map_or(alias, |alias| Some(alias).filter(|alias| !alias.is_empty())),
    }
}

pub(crate) fn clear_alias(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    only: Option<&String>,
) -> Result<Applied, StoreError> {
    if let Some(row) = txn
        .read::<TerminalRow>(&keys::terminal(no))?
        .filter(|row| row.app == app && row.attributes.alias.is_some())
    {
        if only.is_some() && row.attributes.alias.as_ref() != only {
            return Ok(Applied::Refused(Refusal::AliasChanged));
        }
        let own = overlay::own(txn, no, &row.attributes)?;
        let attributes = Attributes { alias: None, ..sign_ins::inherited(txn, no, &own, Some(""))? };
        set_own_attributes(txn, no, row, attributes)?;
    }
    // Without `only`, log out even if the terminal had no alias. A command with `only` may be a late retry,
    // and must not remove the next user's wake address.
    if only.is_none() {
        log_out(txn, app, no)?;
    }
    Ok(Applied::LastPush(txn.push_id(txn.head.last_push)))
}

/// Records that a user has left a terminal, which ends that user's fallbacks there. Also removes the wake address and
/// the inbox secret, unless the address is native.
fn log_out(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    if txn.agreed.has_fallbacks && txn.get(&keys::terminal(no))?.is_some() {
        let commands = txn.head.commands;
        txn.put(keys::user_left(no), &commands);
    }
    wake_address::log_out(txn, app, no)
}

/// Changes the tags and aliases of registered terminals.
pub(crate) fn change_attributes(
    txn: &mut Txn<'_>,
    app: AppId,
    terminals: &TerminalSet,
    change: &AttributeChange,
) -> Result<Applied, StoreError> {
    change_values(txn, app, terminals, change, &ValueChange::default())
}

/// Like `change_attributes`, and then removes and adds individual tag values.
pub(crate) fn change_values(
    txn: &mut Txn<'_>,
    app: AppId,
    terminals: &TerminalSet,
    change: &AttributeChange,
    values: &ValueChange,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let (mut changed, mut full) = (0, 0);
    for no in registered_of(txn, app, terminals)? {
        let Some(row) = txn.read::<TerminalRow>(&keys::terminal(no))? else { continue };
        let own = overlay::own(txn, no, &row.attributes)?;
        let inherited = sign_ins::inherited(txn, no, &own, change.alias.as_deref())?;
        let attributes = changed_by(change, values, &inherited);
        if attributes.tags.len() > TAGS_MAX && attributes.tags.len() > own.tags.len() {
            full += 1;
        } else if attributes != own {
            set_own_attributes(txn, no, row, attributes)?;
            changed += 1;
        }
    }
    Ok(Applied::Changed { changed, full, next: None })
}

fn changed_by(change: &AttributeChange, values: &ValueChange, before: &Attributes) -> Attributes {
    let goes = |key: &String| change.remove.contains(key) || change.set.iter().any(|(set, _)| set == key);
    let kept = before.tags.iter().filter(|(key, _)| !goes(key));
    let all = kept.chain(&change.set).filter(|tag| !values.remove.contains(tag)).chain(&values.add);
    let tags: BTreeSet<_> = all.cloned().collect();
    let alias = match &change.alias {
        Some(alias) => Some(alias.clone()).filter(|alias| !alias.is_empty()),
        None => before.alias.clone(),
    };
    Attributes { tags: tags.into_iter().collect(), alias }
}

/// Removes registered terminals, and returns their numbers and ids. The caller must have ended their sessions, and
/// settled their pending pushes or deferred that.
pub(crate) fn remove(
    txn: &mut Txn<'_>,
    app: AppId,
    nos: &[TerminalNo],
) -> Result<Vec<(TerminalNo, TerminalId)>, StoreError> {
    let mut removed = Vec::with_capacity(nos.len());
    for no in nos {
        let Some(row) = txn.read::<TerminalRow>(&keys::terminal(*no))? else { continue };
        attributes::follow(txn, app, *no, &row.attributes, &Attributes::default())?;
        opt_out::follow(txn, app, *no, None)?;
        txn.delete(keys::terminal_id(app, &row.id));
        txn.memory.numbers.forget(&row.id);
        txn.delete(keys::terminal(*no));
        if txn.has(Feature::Owners) {
            txn.delete(keys::owner(app, &row.id));
            txn.delete(keys::last_connection(*no));
            super::profile::forget(txn, app, *no)?;
            txn.delete(keys::logged_out_at(*no));
            txn.delete(keys::sign_in(*no));
        }
        if txn.has(Feature::UserRecords) && txn.get(&keys::last_event_of_former_user(*no))?.is_some() {
            txn.delete(keys::last_event_of_former_user(*no));
        }
        super::users::abandoned::forget(txn, app, *no)?;
        wake_address::forget(txn, app, *no)?;
        if txn.agreed.has_fallbacks {
            txn.delete(keys::user_left(*no));
        }
        removed.push((*no, row.id));
    }
    for (block, part) in by_block(&nos.iter().map(|no| no.0).collect()) {
        *txn.set_mut(keys::registered(app, block))? -= part;
    }
    quotas::count_terminals(txn, app, -(removed.len() as i64))?;
    Ok(removed)
}

/// Returns those of the terminals that are registered in the app, in ascending order.
pub(crate) fn registered_of(
    txn: &Txn<'_>,
    app: AppId,
    terminals: &TerminalSet,
) -> Result<Vec<TerminalNo>, StoreError> {
    let mut nos = Vec::new();
    for (block, part) in by_block(&terminals.bitmap()) {
        let key = keys::registered(app, block);
        if let Some(bytes) = txn.get(&key)? {
            nos.extend((part & value::decode_set(&key, &bytes)?).iter().map(TerminalNo));
        }
    }
    Ok(nos)
}
