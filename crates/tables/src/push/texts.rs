//! Decides which of a push's texts each terminal gets. The terminal's wave records the decision.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, PushId, TerminalSet,
    command::Translation,
    profile::{fallbacks, substitutes},
    variant::VariantsRow,
};
use roaring::RoaringBitmap;

use super::{localized, members, sets::PushSets, variants, waves};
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
    pub fn languages_of(&self, push: PushId) -> Vec<String> {
        self.query_push(push, languages).unwrap_or_default()
    }

    pub fn translations(&self, push: PushId) -> Vec<Translation> {
        self.query_push(push, |view, push| {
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
        let parts = self.query_snapshot(|tables| {
            PushSets::open(tables, push)?.map(|push| by_language(tables, &push)).transpose()
        });
        parts.into_iter().flatten().map(|(language, part)| (language, part.into())).collect()
    }
}

/// See [`Tables::by_language`]. A language may occur several times in the result, once for each variant.
pub(crate) fn by_language(
    tables: &impl Read,
    push: &PushSets,
) -> Result<Vec<(Option<String>, RoaringBitmap)>, StoreError> {
    let (own, variants) = (languages(tables, push)?, variants::of(tables, push)?);
    let texts = Texts { own: &own, variants: &variants };
    let audience = push.audience(tables)?;
    let unreleased = &audience - members::released(tables, push.id, &audience)?;
    let mut parts = texts.choose(tables, push, unreleased)?;
    for (wave, part) in members::by_wave(tables, push.id, &audience)? {
        *parts.entry(waves::find(tables, wave)?.and_then(|wave| wave.slice.text())).or_default() |= part;
    }
    Ok(parts.into_iter().map(|(text, part)| (texts.language(text).map(str::to_owned), part)).collect())
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Texts<'a> {
    /// The languages of the push's own translations, as opposed to those of its variants.
    pub(super) own: &'a [String],
    pub(super) variants: &'a VariantsRow,
}

/// The texts among which the terminals of one variant choose.
struct Choice<'a> {
    default: Option<u8>,
    /// The text index of `languages[0]`.
    first: usize,
    languages: &'a [String],
}

impl<'a> Texts<'a> {
    /// Returns the language of each text, in the order of the text indexes. A variant's default text has the empty
    /// string.
    pub(super) fn all(self) -> impl Iterator<Item = &'a String> {
        self.own.iter().chain(self.variants.0.iter().flat_map(|variant| &variant.languages))
    }

    /// Returns the language of the text with this index, or `None` for a default text.
    pub(super) fn language(self, text: Option<u8>) -> Option<&'a str> {
        self.all().nth(usize::from(text?)).map(String::as_str).filter(|language| !language.is_empty())
    }

    /// Groups `terminals` by the text that they get, given their variants and current languages. No group is empty.
    pub(super) fn choose(
        self,
        tables: &impl Read,
        push: &PushSets,
        mut terminals: RoaringBitmap,
    ) -> Result<ByText, StoreError> {
        let mut groups = Vec::new();
        for (index, _) in (0..).zip(&self.variants.0).filter(|(_, variant)| !variant.languages.is_empty()) {
            let group = variants::among(tables, push.id, index, &terminals)?;
            terminals -= &group;
            groups.push((self.choice(Some(index.into())), group));
        }
        groups.push((self.choice(None), terminals));
        let mut parts = ByText::new();
        for (Choice { default, first, languages }, mut group) in groups {
            if !languages.is_empty() {
                for (index, part) in (first..).zip(readers(tables, push.row.app, &group, languages)?) {
                    group -= &part;
                    parts.insert(Some(index as u8), part);
                }
            }
            parts.insert(default, group);
        }
        parts.retain(|_, part| !part.is_empty());
        Ok(parts)
    }

    /// Returns the index of the text that suits `language` best, within the variant of terminal `no`.
    pub(super) fn choose_by_language(
        self,
        tables: &impl Read,
        push: &PushSets,
        no: u32,
        language: Option<&str>,
    ) -> Result<Option<u8>, StoreError> {
        let mut variant = None;
        for index in 0..self.variants.0.len() {
            if !variants::among(tables, push.id, index as u8, &[no].into())?.is_empty() {
                variant = Some(index);
            }
        }
        let Choice { default, first, languages } = self.choice(variant);
        let substitutes = substitutes(languages);
        let index_of = |tag: &String| {
            let substitute = || substitutes.iter().find(|(served, _)| served == tag).map(|(_, index)| *index);
            languages.iter().position(|given| given == tag).or_else(substitute)
        };
        Ok(language
            .map(fallbacks)
            .iter()
            .flatten()
            .find_map(index_of)
            .map(|index| (first + index) as u8)
            .or(default))
    }

    fn choice(self, variant: Option<usize>) -> Choice<'a> {
        let all = &self.variants.0;
        let Some((index, [_, languages @ ..])) = variant.map(|index| (index, &all[index].languages[..]))
        else {
            return Choice { default: None, first: 0, languages: self.own };
        };
        let default =
            self.own.len() + all[..index].iter().map(|earlier| earlier.languages.len()).sum::<usize>();
        Choice { default: Some(default as u8), first: default + 1, languages }
    }
}

/// Returns, for each of `languages`, those of `terminals` that get its text. That includes the terminals whose own
/// language has no text, but has this one as its [substitute](substitutes).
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

fn languages(tables: &impl Read, push: &PushSets) -> Result<Vec<String>, StoreError> {
    Ok(localized::row(tables, push)?.map(|row| row.languages).unwrap_or_default())
}
