//! Decides which of a push's texts each terminal gets. The terminal's wave records the decision.

use std::collections::BTreeMap;

use cluster_proto::{AppId, PushId, TerminalSet, command::Translation, profile::substitutes};
use roaring::RoaringBitmap;

use super::{localized, members, sets::PushSets, waves};
use crate::{
    Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
    },
    terminal::profile,
};

/// Terminals by the index of their translation. The default text is `None`, and comes first.
pub(super) type ByText = BTreeMap<Option<u8>, RoaringBitmap>;

impl Tables {
    /// Returns the languages of a push's translations.
    pub fn languages_of(&self, push: PushId) -> Vec<String> {
        self.ask_push(push, languages).unwrap_or_default()
    }

    /// Returns a push's translations.
    pub fn translations(&self, push: PushId) -> Vec<Translation> {
        self.ask_push(push, |view, push| {
            let mut texts = Vec::new();
            for index in (0..=u8::MAX).take(languages(view, push)?.len()) {
                texts.extend(read::<Translation>(view, &keys::translation(push.id, index))?);
            }
            Ok(texts)
        })
        .unwrap_or_default()
    }

    /// Splits the audience by the language of the text that each terminal got, or would get now. `None` is the default.
    pub fn by_language(&self, push: PushId) -> Vec<(Option<String>, TerminalSet)> {
        let parts = self.ask_snapshot(|tables| {
            PushSets::open(tables, push)?.map(|push| by_language(tables, &push)).transpose()
        });
        parts.into_iter().flatten().map(|(language, part)| (language, part.into())).collect()
    }
}

/// See [`Tables::by_language`].
pub(crate) fn by_language(
    tables: &impl Read,
    push: &PushSets,
) -> Result<Vec<(Option<String>, RoaringBitmap)>, StoreError> {
    let languages = languages(tables, push)?;
    let audience = push.audience(tables)?;
    let unreleased = &audience - members::released(tables, push.id, &audience)?;
    let mut parts = choose(tables, push.row.app, &languages, unreleased)?;
    for (wave, part) in members::by_wave(tables, push.id, &audience)? {
        *parts.entry(waves::find(tables, wave)?.and_then(|wave| wave.slice.text())).or_default() |= part;
    }
    Ok(parts.into_iter().map(|(text, part)| (language(&languages, text), part)).collect())
}

/// Splits terminals by their current languages. No part is empty.
pub(super) fn choose(
    tables: &impl Read,
    app: AppId,
    languages: &[String],
    mut terminals: RoaringBitmap,
) -> Result<ByText, StoreError> {
    let mut parts = ByText::new();
    if !languages.is_empty() {
        for (index, part) in (0..=u8::MAX).zip(readers(tables, app, &terminals, languages)?) {
            terminals -= &part;
            parts.insert(Some(index), part);
        }
    }
    parts.insert(None, terminals);
    parts.retain(|_, part| !part.is_empty());
    Ok(parts)
}

/// Returns the terminals that each translation suits best, also as a substitute.
fn readers(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
    languages: &[String],
) -> Result<Vec<RoaringBitmap>, StoreError> {
    let substitutes = substitutes(languages);
    let mut tags: Vec<&str> = languages.iter().map(String::as_str).collect();
    tags.extend(substitutes.iter().map(|(tag, _)| *tag));
    let mut parts = profile::by_language(tables, app, terminals, &tags)?;
    let served = parts.split_off(languages.len());
    for ((_, index), part) in substitutes.into_iter().zip(served) {
        parts[index] |= part;
    }
    Ok(parts)
}

pub(super) fn language(languages: &[String], text: Option<u8>) -> Option<String> {
    languages.get(usize::from(text?)).cloned()
}

fn languages(tables: &impl Read, push: &PushSets) -> Result<Vec<String>, StoreError> {
    Ok(localized::row(tables, push)?.map(|row| row.languages).unwrap_or_default())
}
