//! Stores the translations, variants and local time of a *localized* push. A push is also localized if it has a
//! template, if it has both stages and a category, or if a frequency cap applies to it when it is accepted. Each wave
//! of a localized push stores the set of its terminals.

use cluster_proto::{
    PushId,
    command::{LocalTime, PushOptions, ReleasePlan, Translation, ZoneHash},
    rows::{LocalizedRow, Slice},
    variant::{Variant, VariantRow, VariantsRow},
};

use super::{sets::PushSets, variants};
use crate::storage::{
    db::{Read, read},
    error::StoreError,
    keys,
    txn::Txn,
};

#[derive(Debug)]
pub(crate) struct Localized {
    texts: Vec<Translation>,
    row: LocalizedRow,
    variants: VariantsRow,
}

impl Localized {
    pub(crate) fn new(
        mut texts: Vec<Translation>,
        variants: Vec<Variant>,
        local_time: Option<LocalTime>,
        ttl_ms: u64,
    ) -> Self {
        let languages_of = |texts: &[Translation]| texts.iter().map(|text| text.language.clone()).collect();
        let row = LocalizedRow { languages: languages_of(&texts), local_time, ttl_ms };
        let variants = variants.into_iter().map(|Variant { name, percent, is_holdout, texts: own }| {
            let languages = languages_of(&own);
            texts.extend(own);
            VariantRow { name, percent, is_holdout, languages }
        });
        let variants = VariantsRow(variants.collect());
        Self { texts, row, variants }
    }

    /// Adds a release plan to `options` if it has none, because a localized push needs waves. Returns the
    /// options and the push's total time to live. With a local time, that lasts from the start of the release
    /// to the expiry in the last zone.
    pub(super) fn plan(&self, txn: &Txn<'_>, mut options: PushOptions) -> (PushOptions, u64) {
        let plan = options.release.get_or_insert(ReleasePlan::IMMEDIATE);
        let mut ttl_ms = self.row.ttl_ms;
        if let Some((first, last)) =
            self.row.local_time.as_ref().and_then(|it| it.groups.first().zip(it.groups.last()))
        {
            // Keep the start in the future, so that accepting the push neither releases it nor evaluates a
            // late audience.
            plan.not_before_ms = first.at_ms.max(txn.true_ms() + 1);
            ttl_ms = last.at_ms.saturating_add(ttl_ms).saturating_sub(plan.not_before_ms);
        }
        (options, ttl_ms)
    }

    /// Returns the bytes that count against the app's quota.
    pub(crate) fn size(&self) -> u64 {
        let texts = self.texts.iter().map(|text| text.language.len() + text.payload.len());
        let groups = self.row.local_time.iter().flat_map(|local| &local.groups);
        texts.chain(groups.map(|group| group.zones.len() * size_of::<ZoneHash>())).sum::<usize>() as u64
    }

    pub(super) fn insert(&self, txn: &mut Txn<'_>, push: PushId) {
        txn.insert(keys::localized(push), &self.row);
        if !self.variants.0.is_empty() {
            txn.insert(keys::variants(push), &self.variants);
        }
        for (index, text) in (0..=u8::MAX).zip(&self.texts) {
            txn.insert(keys::translation(push, index), text);
        }
    }
}

/// Returns a push's `LocalizedRow`, if it is localized. Reads nothing for a push without a plan.
pub(crate) fn row(tables: &impl Read, push: &PushSets) -> Result<Option<LocalizedRow>, StoreError> {
    if push.row.release.is_some() { read(tables, &keys::localized(push.id)) } else { Ok(None) }
}

/// Deletes a purged push's translations, variants, wave members and frequency cap records, and returns how many rows
/// there were. Must be called before the rows of its waves are deleted.
pub(super) fn forget(txn: &mut Txn<'_>, push: &PushSets) -> Result<u64, StoreError> {
    let row = row(txn, push)?;
    // A push that is not localized may still have frequency cap records. A cap that was set after the push
    // was accepted applies to its later waves and to its fallback.
    if row.is_none() && !(txn.agreed.has_rules && (push.row.release.is_some() || txn.agreed.has_fallbacks)) {
        return Ok(0);
    }
    let mut all = txn.keys(&keys::localized(push.id), usize::MAX)?;
    all.extend(txn.keys(&keys::all_wave_members(push.id), usize::MAX)?);
    let of_variants: usize = variants::of(txn, push)?.0.iter().map(|variant| variant.languages.len()).sum();
    let texts = row.map_or(0, |row| row.languages.len()) + of_variants;
    all.extend((0..=u8::MAX).take(texts).map(|index| keys::translation(push.id, index)));
    let expiries: Vec<_> =
        push.waves(txn)?.iter().filter_map(|(_, slice)| early_expiry(push, *slice)).collect();
    let count = (all.len() + expiries.len()) as u64;
    expiries.into_iter().for_each(|at_ms| txn.delete_timer(push.row.app, keys::expiry(at_ms, push.id)));
    all.into_iter().for_each(|key| txn.delete(key));
    Ok(count)
}

/// Returns when a wave expires, if that is before its push does. The expiry queue has an extra entry for the
/// push at that time.
pub(super) fn early_expiry(push: &PushSets, wave: Slice) -> Option<u64> {
    Some(wave.expires_at_ms(push.row.expires_at_ms)).filter(|at_ms| *at_ms < push.row.expires_at_ms)
}
