//! The variants of a push, among which its users are split. Needs [`crate::Level::V0_4`].

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::PushId;
pub use crate::command::Variant;

/// The most variants of a push.
pub const VARIANTS_MAX: usize = 10;
/// The most texts of a push beside its own, in all variants and languages.
pub const ALL_TEXTS_MAX: usize = 255;

/// One variant of a stored push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VariantRow {
    /// As in [`Variant`].
    pub name: String,
    /// As in [`Variant`].
    pub percent: u8,
    /// As in [`Variant`].
    pub is_holdout: bool,
    /// The languages of [`Variant::texts`].
    pub languages: Vec<String>,
}

/// The variants of a stored push. Their texts follow the push's own translations, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VariantsRow(pub Vec<VariantRow>);

impl VariantsRow {
    /// Returns the index of a person's variant. Each push splits its users anew. Apply depends on this.
    pub fn choose(&self, push: PushId, person: u32) -> usize {
        let mut point = xxh3_64_with_seed(&person.to_le_bytes(), push.0) % 100;
        let is_within = |variant: &VariantRow| match point.checked_sub(variant.percent.into()) {
            Some(rest) => {
                point = rest;
                false
            }
            None => true,
        };
        self.0.iter().position(is_within).unwrap_or(0)
    }
}
