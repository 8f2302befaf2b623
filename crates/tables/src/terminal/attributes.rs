//! Maintains the indexes from tags and aliases to the terminals that have them.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{AppId, TerminalNo, rows::Attributes};
use roaring::RoaringBitmap;

use super::{spellings, users};
use crate::{
    Tables,
    storage::{
        db::Read,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value,
    },
};

impl Tables {
    /// Returns up to `limit` names that start with `beginning`, shortest first. The names are the app's values of the
    /// tag `key`, or its tag keys if `key` is `None`.
    pub fn tag_names(&self, app: AppId, key: Option<&str>, beginning: &str, limit: usize) -> Vec<String> {
        self.tag_names_after(app, key, beginning, None, limit)
    }

    /// Continues [`Self::tag_names`] after a name, which need not exist any more.
    pub fn tag_names_after(
        &self,
        app: AppId,
        key: Option<&str>,
        beginning: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<String> {
        let all = key.map_or_else(|| keys::tags_of(app), |key| keys::tag_values(app, key));
        self.or_record_failure(self.scan_all(|tables| names(tables, &all, beginning, after, limit)))
    }
}

/// Returns up to `limit` of the names under the key prefix `all` that start with `beginning` and follow `after`. Names
/// are sorted by length first, so this takes one seek per name and at most two per length.
fn names(
    tables: &impl Read,
    all: &Key,
    beginning: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<String>, StoreError> {
    let mut names = Vec::new();
    let mut from = keys::texts_from(all, beginning.len(), beginning);
    if let Some(after) = after {
        from = from.max(keys::prefix_end(&keys::texts_from(all, after.len(), after)));
    }
    while names.len() < limit {
        let mut next = None;
        tables.scan(&from, keys::prefix_end(all), &mut |key, _| {
            next = keys::text_after(all, key).map(str::to_owned);
            Ok(false)
        })?;
        let Some(name) = next else { break };
        if name.starts_with(beginning) {
            from = keys::prefix_end(&keys::texts_from(all, name.len(), &name));
            names.push(name);
        } else {
            from = keys::texts_from(all, name.len() + usize::from(*name > *beginning), beginning);
        }
    }
    Ok(names)
}

/// Updates the indexes after the attributes of a registered terminal have changed.
pub(super) fn follow(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    before: &Attributes,
    after: &Attributes,
) -> Result<(), StoreError> {
    spellings::follow_alias(txn, app, no, before.alias.as_deref(), after.alias.as_deref());
    users::follow(txn, app, no, before.alias.as_deref(), after.alias.as_deref())?;
    if before.alias != after.alias {
        before
            .alias
            .iter()
            .chain(&after.alias)
            .for_each(|alias| txn.memory.devices.write().forget(app, alias));
    }
    let before = rows(app, no, before);
    let after = rows(app, no, after);
    for key in before.iter().filter(|key| !after.contains(key)) {
        txn.set_mut(key.clone())?.remove(no.0);
    }
    for key in after.iter().filter(|key| !before.contains(key)) {
        txn.set_mut(key.clone())?.insert(no.0);
    }
    Ok(())
}

/// Returns the keys of the tag and alias index rows that contain a terminal.
fn rows(app: AppId, no: TerminalNo, attributes: &Attributes) -> Vec<Key> {
    let tagged = attributes.tags.iter().map(|(key, value)| keys::tagged_blocks(app, key, value));
    let aliased = attributes.alias.iter().map(|alias| keys::aliased_blocks(app, alias));
    tagged.chain(aliased).map(|blocks| keys::in_block(blocks, no.block())).collect()
}

/// Returns the terminals that have any of these aliases, by block.
pub(crate) fn aliased(
    tables: &impl Read,
    app: AppId,
    aliases: &[String],
) -> Result<BTreeMap<u16, RoaringBitmap>, StoreError> {
    let mut sets = BTreeMap::<u16, RoaringBitmap>::new();
    for alias in aliases.iter().collect::<BTreeSet<_>>() {
        tables.scan_prefix(&keys::aliased_blocks(app, alias), &mut |key, bytes| {
            let block = keys::block_of(key).ok_or_else(|| StoreError::damaged("set", key))?;
            *sets.entry(block).or_default() |= value::decode_set(key, bytes)?;
            Ok(true)
        })?;
    }
    Ok(sets)
}
