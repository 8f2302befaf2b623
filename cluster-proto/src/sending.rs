//! An app's rules for what its back-ends send to users. Needs [`crate::Level::V0_4`].

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};

/// The default for [`SendingRules::totals_retention_ms`]: 13 months.
pub const TOTALS_RETENTION_DEFAULT_MS: u64 = 396 * 86_400_000;
/// The units of a cap's period, longest first, each with its seconds.
pub const PERIOD_UNITS: [(&str, u32); 4] = [("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];

/// An app's rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendingRules {
    /// The categories that pushes and opt-outs may have. Empty allows any.
    pub categories: BTreeSet<String>,
    /// Whether an identity push must have a category.
    pub requires_category: bool,
    /// The frequency caps, sorted. A category has at most one for each period.
    pub caps: Vec<Cap>,
    /// Whether the fallback of a new push hands over users, and not terminals.
    pub is_fallback_per_user: bool,
    /// How long a campaign's totals are kept after its last push was purged.
    pub totals_retention_ms: u64,
}

impl Default for SendingRules {
    fn default() -> Self {
        Self {
            categories: BTreeSet::new(),
            requires_category: false,
            caps: Vec::new(),
            is_fallback_per_user: false,
            totals_retention_ms: TOTALS_RETENTION_DEFAULT_MS,
        }
    }
}

impl Cap {
    /// Returns when a push that is counted at `now_ms` no longer counts. That is rounded up to a 1,440th of the period,
    /// and at least to a second, so that many pushes share one time. Apply depends on this.
    pub fn free_at_ms(&self, now_ms: u64) -> u64 {
        let period_ms = u64::from(self.period_s) * 1_000;
        (now_ms + period_ms).next_multiple_of((period_ms / 1_440).max(1_000))
    }
}

impl SendingRules {
    /// Returns these rules with the change applied.
    #[must_use]
    pub fn changed(self, change: RulesChange) -> Self {
        Self {
            categories: change.categories.unwrap_or(self.categories),
            requires_category: change.requires_category.unwrap_or(self.requires_category),
            caps: change.caps.unwrap_or(self.caps),
            is_fallback_per_user: change.is_fallback_per_user.unwrap_or(self.is_fallback_per_user),
            totals_retention_ms: change.totals_retention_ms.unwrap_or(self.totals_retention_ms),
        }
    }

    /// Returns the caps of a category.
    pub fn caps_of(&self, category: &str) -> Vec<Cap> {
        self.caps.iter().filter(|cap| cap.category == category).cloned().collect()
    }
}

/// A change to [`SendingRules`]. `None` keeps a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesChange {
    /// The new [`SendingRules::categories`].
    pub categories: Option<BTreeSet<String>>,
    /// The new [`SendingRules::requires_category`].
    pub requires_category: Option<bool>,
    /// The new [`SendingRules::caps`].
    pub caps: Option<Vec<Cap>>,
    /// The new [`SendingRules::is_fallback_per_user`].
    pub is_fallback_per_user: Option<bool>,
    /// The new [`SendingRules::totals_retention_ms`].
    pub totals_retention_ms: Option<u64>,
}

/// Limits the pushes of one category that are released to a user within any period of some length.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cap {
    /// The category, in lower case.
    pub category: String,
    /// The length of the period, in seconds.
    pub period_s: u32,
    /// The most pushes, at least 1.
    pub count: u8,
}

/// Displayed as `marketing=2/1d`.
impl fmt::Display for Cap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { category, period_s, count } = self;
        let (unit, unit_s) =
            PERIOD_UNITS.into_iter().find(|(_, unit_s)| period_s.is_multiple_of(*unit_s)).unwrap_or(("s", 1));
        write!(f, "{category}={count}/{}{unit}", period_s / unit_s)
    }
}
