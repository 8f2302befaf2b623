//! The opt-out list of an app: names, which outlive terminals, and an index of the terminals that they mean now.

use cluster_proto::{AppId, TerminalId, TerminalNo, TerminalSet, audience::OptOut, rows::TerminalRow};
use roaring::RoaringBitmap;

use super::{labels, numbers};
use crate::{
    Applied, Refusal,
    tables::{
        Tables, app,
        storage::{
            blocks::by_block,
            db::{Read, read},
            error::StoreError,
            keys,
            txn::Txn,
            value,
        },
    },
};

impl Tables {
    /// The names after `after`: terminals, then aliases.
    pub fn opt_outs(&self, app: AppId, after: Option<&OptOut>, limit: usize) -> Vec<OptOut> {
        self.ask(|view| {
            let all = keys::opt_outs(app);
            let from = after.map_or(all.clone(), |after| keys::after(keys::opt_out(app, after)));
            let mut names = Vec::new();
            view.scan(&from, keys::prefix_end(&all), &mut |key, _| {
                names.push(keys::opt_out_of(key).ok_or_else(|| StoreError::damaged("opt-out", key))?);
                Ok(names.len() < limit)
            })?;
            Ok(names)
        })
    }

    /// Those of a set that the list means.
    pub fn opted_out(&self, app: AppId, terminals: &TerminalSet) -> TerminalSet {
        self.ask_snapshot(|tables| Ok(among(tables, app, terminals)?.into()))
    }
}

/// Those of a set that the list means.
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
                & tables.show(&key, |bytes| value::decode_set(&key, bytes))?.transpose()?.unwrap_or_default();
        }
    }
    Ok(out)
}

pub(crate) fn is_used(tables: &impl Read, app: AppId) -> Result<bool, StoreError> {
    Ok(tables.show(&keys::opt_out_count(app), |_| ())?.is_some())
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
    let (mut changed, mut concerned) = (0, RoaringBitmap::new());
    for name in names {
        let key = keys::opt_out(app, name);
        match (txn.get(&key)?.is_some(), is_out) {
            (false, true) => txn.put(key, &()),
            (true, false) => txn.delete(key),
            _ => continue,
        }
        changed += 1;
        match name {
            OptOut::Terminal(id) => {
                concerned.extend(numbers::find(txn, app, id)?.filter(|no| no.is_registered()).map(|no| no.0));
            }
            OptOut::Alias(alias) => {
                let parts = labels::aliased(txn, app, std::slice::from_ref(alias))?;
                parts.into_values().for_each(|part| concerned |= part);
            }
        }
    }
    if is_out {
        for (block, part) in by_block(&std::mem::take(&mut concerned)) {
            *txn.set_mut(keys::opted_out(app, block))? |= part;
        }
    }
    // Each may be on the list by its other name too.
    for no in concerned.iter().map(TerminalNo) {
        if let Some(row) = txn.read::<TerminalRow>(&keys::terminal(no))? {
            index(txn, app, no, Some((&row.id, row.labels.alias.as_ref())))?;
        }
    }
    let before = read::<u64>(txn, &keys::opt_out_count(app))?.unwrap_or(0);
    match if is_out { before + changed } else { before.saturating_sub(changed) } {
        0 => txn.delete(keys::opt_out_count(app)),
        count => txn.put(keys::opt_out_count(app), &count),
    }
    Ok(Applied::Changed { changed, full: 0, next: None })
}

/// The id and alias that a terminal has from now on; absent: it is deleted.
pub(super) type Names<'a> = Option<(&'a TerminalId, Option<&'a String>)>;

/// A terminal is new, has another alias, or is deleted.
pub(super) fn follow(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    names: Names<'_>,
) -> Result<(), StoreError> {
    if is_used(txn, app)? { index(txn, app, no, names) } else { Ok(()) }
}

fn index(txn: &mut Txn<'_>, app: AppId, no: TerminalNo, names: Names<'_>) -> Result<(), StoreError> {
    let mut is_out = false;
    if let Some((id, alias)) = names {
        for name in [OptOut::Terminal(id.clone())].into_iter().chain(alias.cloned().map(OptOut::Alias)) {
            is_out |= txn.get(&keys::opt_out(app, &name))?.is_some();
        }
    }
    let set = txn.set_mut(keys::opted_out(app, no.block()))?;
    if is_out {
        set.insert(no.0);
    } else {
        set.remove(no.0);
    }
    Ok(())
}
