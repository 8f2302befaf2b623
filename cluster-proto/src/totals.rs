//! The counts that outlive pushes. They contain no personal data. Needs [`crate::Level::V0_4`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{PushId, wake::Mark};

/// The key of the label whose totals are kept. Other labels may name a person or an order.
pub const CAMPAIGN_KEY: &str = "campaign";

/// The counts of a funnel: delivered, sent, pending, expired, dropped, cancelled, collapsed, displayed, opened, and
/// delivered but not opened.
pub type Stages = [u64; 10];

/// The sums over the purged pushes of a campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TotalsRow {
    /// The number of pushes.
    pub pushes: u64,
    /// The number of recalled pushes.
    pub recalled: u64,
    /// The newest push.
    pub newest: PushId,
    /// When the newest push was accepted, in log time.
    pub accepted_at_ms: u64,
    /// The latest expiry, in log time.
    pub expires_at_ms: u64,
    /// When a push was last added, in log time.
    pub purged_at_ms: u64,
    /// The terminals by [`crate::State::code`].
    pub by_state: BTreeMap<u8, u64>,
    /// The terminals by wake mark, if a push has woken.
    pub marks: Option<Vec<(Mark, u64)>>,
    /// The items of fallbacks, if a push had one.
    pub handed_over: Option<u64>,
    /// The funnel of all terminals.
    pub total: Stages,
    /// The funnels by language, by channel and by variant.
    pub rows: [BTreeMap<String, Stages>; 3],
}

/// What happened to an app's pushes on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DayRow {
    /// The pushes that were accepted.
    pub pushes: u64,
    /// The terminals for which a push was delivered, or settled as sent.
    pub sent: u64,
    /// The terminals that opened a push.
    pub opened: u64,
}
