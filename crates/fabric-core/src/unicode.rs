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
