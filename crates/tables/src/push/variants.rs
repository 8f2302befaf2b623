//! Reads the variants of a push, and records which terminals are assigned to each.

use cluster_proto::{
    PushId, TerminalNo,
    command::Translation,
    rows::LocalizedRow,
    variant::{Variant, VariantRow, VariantsRow},
};
use roaring::RoaringBitmap;

use super::sets::PushSets;
use crate::{
    Tables,
    storage::{
        blocks::by_block,
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::decode_set,
    },
};

impl Tables {
    pub fn variants(&self, push: PushId) -> Vec<Variant> {
        let all = self.query_push(push, |view, push| {
            let mut index =
                read::<LocalizedRow>(view, &keys::localized(push.id))?.map_or(0, |row| row.languages.len());
            let mut all = Vec::new();
            for VariantRow { name, percent, is_holdout, languages } in of(view, push)?.0 {
                let mut texts = Vec::new();
                for _ in languages {
                    texts.extend(read::<Translation>(view, &keys::translation(push.id, index as u8))?);
                    index += 1;
                }
                all.push(Variant { name, percent, is_holdout, texts });
            }
            Ok(all)
        });
        all.unwrap_or_default()
    }

    /// Returns the name of a terminal's variant, once the push has assigned one.
    pub fn variant_of(&self, push: PushId, no: TerminalNo) -> Option<String> {
        let groups = self.query_push(push, |view, push| by_name(view, push, &RoaringBitmap::from([no.0])))?;
        groups.into_iter().find(|(_, group)| !group.is_empty()).map(|(name, _)| name)
    }
}

pub(crate) fn of(tables: &impl Read, push: &PushSets) -> Result<VariantsRow, StoreError> {
    let row = if push.row.release.is_some() { read(tables, &keys::variants(push.id))? } else { None };
    Ok(row.unwrap_or_default())
}

/// Assigns each terminal its user's variant, and returns the terminals in a holdout variant. `persons` pairs
/// each terminal number with the number of its *person*: its user, or the terminal itself if it has no alias.
pub(super) fn assign(
    txn: &mut Txn<'_>,
    push: PushId,
    variants: &VariantsRow,
    persons: &[(u32, u32)],
) -> Result<RoaringBitmap, StoreError> {
    let mut groups = vec![Vec::new(); variants.0.len()];
    if !groups.is_empty() {
        persons.iter().for_each(|(no, person)| groups[variants.choose(push, *person)].push(*no));
    }
    let mut held_out = RoaringBitmap::new();
    for ((index, variant), group) in (0..).zip(&variants.0).zip(groups) {
        let group: RoaringBitmap = group.into_iter().collect();
        for (block, part) in by_block(&group) {
            *txn.set_mut(keys::in_block(keys::variant_members(push, index), block))? |= part;
        }
        if variant.is_holdout {
            held_out |= group;
        }
    }
    Ok(held_out)
}

pub(super) fn among(
    tables: &impl Read,
    push: PushId,
    variant: u8,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut found = RoaringBitmap::new();
    for (block, part) in by_block(terminals) {
        let key = keys::in_block(keys::variant_members(push, variant), block);
        found |=
            tables.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default() & part;
    }
    Ok(found)
}

/// Returns each variant's name, and those of `terminals` that have it.
pub(super) fn by_name(
    tables: &impl Read,
    push: &PushSets,
    terminals: &RoaringBitmap,
) -> Result<Vec<(String, RoaringBitmap)>, StoreError> {
    let all = (0..).zip(of(tables, push)?.0);
    all.map(|(index, variant)| Ok((variant.name, among(tables, push.id, index, terminals)?))).collect()
}
