//! Keys for an app's rules for sending, for what its frequency caps have counted, and for its totals.

use cluster_proto::{AppId, PushId, sending::Cap};

use super::{Builder, Key, tag};

/// Exists once any app has had rules. Also the prefix of [`rules`].
pub(crate) fn has_rules() -> Key {
    Builder::new(tag::SENDING).u8(0).done()
}

pub(crate) fn rules(app: AppId) -> Key {
    Builder(has_rules()).u32(app.0).done()
}

/// Returns the app in a [`rules`] key.
pub(crate) fn app_of_rules(key: &[u8]) -> Option<AppId> {
    super::app_of(key.get(1..)?)
}

/// The prefix of an app's [`cap_place`] keys.
pub(crate) fn cap_places_of(app: AppId) -> Key {
    Builder::new(tag::SENDING).u8(1).u32(app.0).done()
}

/// The prefix of a frequency cap's [`cap_place`] keys in one block.
pub(crate) fn cap_places(app: AppId, cap: &Cap, block: u16) -> Key {
    Builder(cap_places_of(app)).text(&cap.category).u32(cap.period_s).u16(block).done()
}

/// (app, category, period, block, place) → the users, and terminals without a user, who occupy this place.
/// A cap of N pushes gives each user N *places*, and a counted push occupies one of them for the cap's period.
pub(crate) fn cap_place(app: AppId, cap: &Cap, block: u16, place: u8) -> Key {
    Builder(cap_places(app, cap, block)).u8(place).done()
}

/// (app, alias) → the time until which an otherwise unused alias keeps its user number, because frequency
/// caps count by that number. An empty `alias` gives the prefix.
pub(crate) fn counted_user(app: AppId, alias: &str) -> Key {
    Builder::new(tag::SENDING).u8(2).u32(app.0).tail(alias)
}

/// Exists once any app has sent a template.
pub(crate) fn has_templates() -> Key {
    Builder::new(tag::SENDING).u8(3).done()
}

/// The prefix of an app's [`cap_expiry`] keys.
pub(crate) fn cap_expiries(app: AppId) -> Key {
    Builder::new(tag::CAP_EXPIRY).u32(app.0).done()
}

/// (app, time, [`cap_place`] key) → the numbers to remove from that row's set at that time. If `place` is a
/// [`counted_user`] key instead, that row expires then, and the value is a placeholder.
pub(crate) fn cap_expiry(app: AppId, at_ms: u64, place: &[u8]) -> Key {
    let mut key = Builder(cap_expiries(app)).u64(at_ms).done();
    key.extend(place);
    key
}

/// Returns the `at_ms` and the `place` in a [`cap_expiry`] key.
pub(crate) fn cap_expiry_of(key: &[u8]) -> Option<(u64, Key)> {
    let (time, place) = key.get(5..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*time), Key::from(place)))
}

/// app → how many [`totals`] rows it has. Also the prefix of the app's [`totals`], [`totals_by_push`] and
/// [`day`] keys.
pub(crate) fn totals_of(app: AppId) -> Key {
    Builder::new(tag::TOTALS).u32(app.0).done()
}

/// (app, campaign) → the sums over its purged pushes.
pub(crate) fn totals(app: AppId, campaign: &str) -> Key {
    Builder(totals_of(app)).u8(0).tail(campaign)
}

/// (app, newest purged push of a campaign) → the campaign's label.
pub(crate) fn totals_by_push(app: AppId, push: PushId) -> Key {
    Builder(totals_of(app)).u8(1).u64(push.0).done()
}

/// (app, day since 1970) → that day's counts of accepted pushes, of terminals that a push was sent or delivered to, and
/// of terminals that opened one.
pub(crate) fn day(app: AppId, day: u32) -> Key {
    Builder(totals_of(app)).u8(2).u32(day).done()
}
