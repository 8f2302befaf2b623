//! Handles strings that differ only in Unicode normalisation, such as `é` as one character and as `e` with a combining
//! accent.

use unicode_normalization::{UNICODE_VERSION, UnicodeNormalization as _, is_nfc, is_nfd};

// Apply derives keys from these forms, so every member must compute the same ones. Later tables change the forms of
// characters that are unassigned in this version: they need a new level, with these tables kept for the levels before.
const _: () = assert!(matches!(UNICODE_VERSION, (18, 0, 0)), "other Unicode tables need a new level");

/// The composed form (NFC), which is the same for all spellings of a text.
pub fn composed(text: &str) -> String {
    text.nfc().collect()
}

/// The decomposed form (NFD).
pub fn decomposed(text: &str) -> String {
    text.nfd().collect()
}

/// Whether a text is in its composed form, as all ASCII is.
pub fn is_composed(text: &str) -> bool {
    text.is_ascii() || is_nfc(text)
}

/// Whether a text is in neither form, so that its spelling cannot be computed from another.
pub fn is_mixed(text: &str) -> bool {
    !is_composed(text) && !is_nfd(text)
}

/// Returns `false` if no other text has the same composed form. Three ASCII characters have an equivalent outside ASCII,
/// such as the Kelvin sign.
pub fn may_have_other_spellings(text: &str) -> bool {
    !text.is_ascii() || text.contains(['K', ';', '`'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_another_character_decomposes_to_may_have_other_spellings() {
        for text in (char::MIN..=char::MAX).map(String::from).filter(|text| !is_nfd(text)) {
            assert!(may_have_other_spellings(&decomposed(&text)), "{text:?}");
        }
        assert!(!may_have_other_spellings("user-7"));
    }
}
