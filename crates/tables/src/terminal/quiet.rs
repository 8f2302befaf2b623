//! Finds the terminals that are in their quiet hours. Callers pass the local times, as apply has no zone database.

use std::collections::BTreeMap;

use cluster_proto::{AppId, TerminalNo, TerminalSet, limits::SMALL_AUDIENCE_MAX, profile::QuietHours};
use roaring::{MultiOps as _, RoaringBitmap};

use super::profile;
use crate::{
    Tables,
    storage::{db::Read, error::StoreError},
};

impl Tables {
    /// Returns the quiet hours that apply to a terminal, and its time zone.
    pub fn quiet_hours_of(&self, app: AppId, no: TerminalNo) -> Option<(QuietHours, String)> {
        self.query(|view| {
            if !view.quiet_apps.contains(&app) || !no.is_registered() {
                return Ok(None);
            }
            let (own, defaults) = (profile::of(view, no)?, profile::defaults(view, app)?);
            let hours = own.quiet_hours.or(defaults.quiet_hours).filter(|hours| !hours.is_off());
            Ok(hours.map(|hours| (hours, own.time_zone.unwrap_or(defaults.time_zone))))
        })
    }

    /// Returns how many profile changes this node has counted, and the terminals that have changed since that
    /// number was `count`. The terminals are `None` without a `count`, or if they are no longer known. Changes
    /// are counted only once the cluster has had quiet hours.
    ///
    /// A change of an app's defaults counts as a change whose terminals are unknown.
    pub fn profile_changes(&self, count: Option<u64>) -> (u64, Option<TerminalSet>) {
        let view = self.view();
        (view.profile_changes.count(), count.and_then(|count| view.profile_changes.after(count)))
    }

    /// Returns those of `terminals` that are in their quiet hours, which are extended by up to `extra_minutes`.
    pub fn quiet_among(
        &self,
        app: AppId,
        terminals: &TerminalSet,
        extra_minutes: u16,
        local_minute: impl Fn(&str) -> u16,
    ) -> TerminalSet {
        if terminals.is_empty() {
            return TerminalSet::new();
        }
        let (all, clock) = (terminals.bitmap(), |zone: &str| Some(local_minute(zone)));
        let groups = match all.len() <= SMALL_AUDIENCE_MAX as u64 {
            true => self.query(|view| by_minutes_left(view, app, &all, extra_minutes, clock)),
            false => self.query_snapshot(|tables| by_minutes_left(tables, app, &all, extra_minutes, clock)),
        };
        groups.into_values().union().into()
    }
}

/// Groups those of `terminals` that are in their quiet hours, extended by `extra_minutes`, by the minutes that are
/// left. If the local time of a zone is unknown, its terminals with quiet hours count as quiet for one more minute.
pub(crate) fn by_minutes_left(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
    extra_minutes: u16,
    local_minute: impl Fn(&str) -> Option<u16>,
) -> Result<BTreeMap<u16, RoaringBitmap>, StoreError> {
    let defaults = profile::defaults(tables, app)?;
    let by_hours = by_hours(tables, app, terminals, defaults.quiet_hours)?;
    let with_hours: RoaringBitmap = by_hours.values().union();

    // Group by local time, because there are far fewer distinct local times than zones.
    let mut by_minute = BTreeMap::<Option<u16>, RoaringBitmap>::new();
    let own_zones = profile::by_zone(tables, app, &with_hours)?;
    for (zone, group) in with_default(own_zones, with_hours, defaults.time_zone) {
        *by_minute.entry(local_minute(&zone)).or_default() |= group;
    }
    let mut found = BTreeMap::<u16, RoaringBitmap>::new();
    for (hours, of_hours) in &by_hours {
        let hours = hours.extended_by(extra_minutes);
        for (minute, of_minute) in &by_minute {
            if let Some(left) = minute.map_or(Some(1), |minute| hours.minutes_left(minute)) {
                *found.entry(left).or_default() |= of_hours & of_minute;
            }
        }
    }
    found.retain(|_, group| !group.is_empty());
    Ok(found)
}

/// Returns those of `terminals` that have quiet hours, whether or not these are in effect now.
pub(crate) fn with_hours(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let default = profile::defaults(tables, app)?.quiet_hours;
    Ok(by_hours(tables, app, terminals, default)?.into_values().union())
}

/// Groups terminals by the quiet hours that apply to them. Those without any are in no group.
fn by_hours(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
    default: Option<QuietHours>,
) -> Result<BTreeMap<QuietHours, RoaringBitmap>, StoreError> {
    let mut registered = terminals.clone();
    let temporary = terminals.iter().rev().take_while(|no| !TerminalNo(*no).is_registered());
    registered.remove_biggest(temporary.count() as u64);

    let own_hours = profile::by_quiet_hours(tables, app, &registered)?;
    let mut groups = with_default(own_hours, registered, default.unwrap_or(QuietHours::OFF));
    groups.retain(|hours, _| !hours.is_off());
    Ok(groups)
}

/// Adds those of `all` that are in no group to the group of the default value.
fn with_default<T: Ord>(
    mut groups: BTreeMap<T, RoaringBitmap>,
    all: RoaringBitmap,
    default: T,
) -> BTreeMap<T, RoaringBitmap> {
    let rest = groups.values().fold(all, |rest, group| rest - group);
    if !rest.is_empty() {
        *groups.entry(default).or_default() |= rest;
    }
    groups
}
