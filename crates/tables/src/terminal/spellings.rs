//! Finds the spellings of an alias or tag that differ only in Unicode normalisation.
//!
//! Terminals and the general opt-out list store aliases as they were given. The composed and the decomposed spelling
//! can be computed from any other. A *mixed* spelling, which is neither, cannot be computed, so from level 8 on it is
//! indexed under the composed spelling.

use std::collections::BTreeSet;

use cluster_proto::{AppId, Feature, PushId, TerminalNo, audience::OptOut, campaign::PushLabel};
use fabric_core::unicode::{composed, decomposed, is_mixed, may_have_other_spellings};
use roaring::RoaringBitmap;

use crate::{
    Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns whether any terminal has another spelling of this composed alias.
    pub fn has_alias_variant(&self, app: AppId, alias: &str) -> bool {
        let other = Some(decomposed(alias)).filter(|other| other != alias);
        let prefixes = other.map(|other| keys::aliased_blocks(app, &other));
        self.has_any(prefixes.into_iter().chain([keys::mixed_aliases(app, alias)]))
    }

    /// Returns whether any terminal has this composed tag with its key or value decomposed.
    pub fn has_tag_variant(&self, app: AppId, key: &str, value: &str) -> bool {
        self.has_any(variants(key, value).iter().map(|(key, value)| keys::tagged_blocks(app, key, value)))
    }

    /// Returns whether any push has this composed label with its key or value decomposed.
    pub fn has_label_variant(&self, app: AppId, label: &PushLabel) -> bool {
        variants(&label.key, &label.value).into_iter().any(|(key, value)| {
            let label = PushLabel { key, value };
            let [first, end] = [0, u64::MAX].map(|id| keys::labelled(app, &label, PushId(id)));
            self.query(|view| view.any(&first, end))
        })
    }

    fn has_any(&self, mut prefixes: impl Iterator<Item = keys::Key>) -> bool {
        prefixes.any(|prefix| self.query(|view| view.any(&prefix, keys::prefix_end(&prefix))))
    }
}

fn variants(key: &str, value: &str) -> BTreeSet<(String, String)> {
    let given = (key.to_owned(), value.to_owned());
    let other = (decomposed(key), decomposed(value));
    let all = [(given.0.clone(), other.1.clone()), (other.0.clone(), given.1.clone()), other];
    all.into_iter().filter(|variant| *variant != given).collect()
}

/// Returns whether the cluster's level treats all spellings of an alias as equal in opt-outs.
fn is_active(txn: &Txn<'_>) -> bool {
    txn.has(Feature::UserIndex)
}

/// The alias as given and, from level 8, its composed and decomposed spellings.
pub(super) fn computed(txn: &Txn<'_>, alias: &str) -> Vec<String> {
    let mut all = vec![alias.to_owned()];
    if is_active(txn) && !alias.is_ascii() {
        all.extend([composed(alias), decomposed(alias)]);
        all.sort();
        all.dedup();
    }
    all
}

/// The terminals that have this alias in a mixed spelling.
pub(super) fn mixed_terminals(txn: &Txn<'_>, app: AppId, alias: &str) -> Result<RoaringBitmap, StoreError> {
    if !is_active(txn) || !may_have_other_spellings(alias) {
        return Ok(RoaringBitmap::new());
    }
    let rows = txn.keys(&keys::mixed_aliases(app, &composed(alias)), usize::MAX)?;
    Ok(rows.iter().filter_map(|key| keys::no_of(key)).map(|no| no.0).collect())
}

/// At most `limit` mixed spellings of this alias that are on the opt-out list.
pub(super) fn mixed_opt_outs(
    txn: &Txn<'_>,
    app: AppId,
    alias: &str,
    limit: usize,
) -> Result<Vec<String>, StoreError> {
    if !is_active(txn) || !may_have_other_spellings(alias) {
        return Ok(Vec::new());
    }
    let prefix = keys::mixed_opt_out(app, &composed(alias), "");
    let spelling = |key: &keys::Key| match key.get(prefix.len()..).map(str::from_utf8) {
        Some(Ok(spelling)) => Ok(spelling.to_owned()),
        _ => Err(StoreError::damaged("opt-out", key)),
    };
    txn.keys(&prefix, limit)?.iter().map(spelling).collect()
}

/// Updates the index of mixed spellings when a terminal's alias changes from `before` to `after`.
pub(super) fn follow_alias(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    before: Option<&str>,
    after: Option<&str>,
) {
    if !is_active(txn) {
        return;
    }
    if let Some(alias) = before.filter(|alias| before != after && is_mixed(alias)) {
        txn.delete(keys::mixed_alias(app, &composed(alias), no));
    }
    if let Some(alias) = after.filter(|alias| is_mixed(alias)) {
        txn.put(keys::mixed_alias(app, &composed(alias), no), &());
    }
}

/// Updates the index of mixed spellings when `name` is added to the general opt-out list (`is_out`) or removed from it.
pub(super) fn follow_opt_out(txn: &mut Txn<'_>, app: AppId, name: &OptOut, is_out: bool) {
    if let OptOut::Alias(alias) = name
        && is_active(txn)
        && is_mixed(alias)
    {
        let key = keys::mixed_opt_out(app, &composed(alias), alias);
        if is_out { txn.put(key, &()) } else { txn.delete(key) }
    }
}
