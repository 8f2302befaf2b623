//! Resolves the local time of a push for every time zone, so that apply needs no zone database.

use std::{collections::BTreeMap, sync::LazyLock};

use cluster_grpc::admin::{self, release::Pace};
use cluster_proto::{
    PushId,
    command::{IfPast, LocalTime, ZoneGroup, ZoneHash},
    limits::SCHEDULE_AHEAD_MAX,
};
use fabric_core::profile::{all_time_zones, time_zone};
use jiff::{Timestamp, civil::DateTime, fmt::temporal::Pieces, tz::TimeZone};
use tables::Tables;
use tonic::Status;

use crate::{reason::Reason, services::validate::wrong};

const FIELD: &str = "release.at_local";
/// Zones are up to 26 hours apart, so "today" in one can be two days back in another.
const DAYS_LATER_MAX: usize = 3;

/// Includes the zones that no terminal has, because one may travel there before the release.
static ZONES: LazyLock<Vec<(ZoneHash, TimeZone)>> =
    LazyLock::new(|| all_time_zones().into_iter().map(|(name, zone)| (ZoneHash::of(&name), zone)).collect());

/// Returns the local time of a request, if it has one.
pub(super) fn read(asked: Option<&admin::Release>, now_ms: u64) -> Result<Option<LocalTime>, Status> {
    let Some(asked) = asked else { return Ok(None) };
    let if_past = match admin::IfPast::try_from(asked.if_past) {
        Ok(admin::IfPast::Send) => IfPast::Send,
        Ok(admin::IfPast::Skip) => IfPast::Skip,
        Ok(admin::IfPast::NextDay) => IfPast::NextDay,
        Err(_) => {
            let why = "must be IF_PAST_SEND, IF_PAST_SKIP or IF_PAST_NEXT_DAY";
            return Err(wrong(Reason::ReleaseInvalid, "release.if_past", why));
        }
    };
    if asked.at_local.is_empty() {
        return match if_past {
            IfPast::Send => Ok(None),
            _ => Err(wrong(Reason::FieldsConflict, "release.if_past", "needs release.at_local")),
        };
    }
    if !asked.at.is_empty() {
        return Err(wrong(Reason::FieldsConflict, FIELD, "release.at is set too: give only one of them"));
    }
    if matches!(asked.pace, Some(Pace::Stages(_))) {
        let why = "a stage cannot be judged while its terminals wait for their local time: use a pace, or release.at";
        return Err(wrong(Reason::FieldsConflict, FIELD, why));
    }
    let time = parse(&asked.at_local).ok_or_else(|| {
        let why = "give a date and a time without offset or zone, such as 2027-01-02T09:00; for one instant, use release.at";
        wrong(Reason::ReleaseInvalid, FIELD, why)
    })?;
    if instant_ms(&TimeZone::UTC, time) > now_ms.saturating_add(SCHEDULE_AHEAD_MAX.as_millis() as u64) {
        return Err(wrong(Reason::ReleaseInvalid, FIELD, format!("{time} is more than 366 days ahead")));
    }
    Ok(Some(LocalTime { text: text(time), if_past, groups: groups(time, if_past, now_ms) }))
}

fn parse(text: &str) -> Option<DateTime> {
    let pieces = Pieces::parse(text).ok()?;
    let time =
        pieces.time().filter(|_| pieces.offset().is_none() && pieces.time_zone_annotation().is_none())?;
    Some(pieces.date().to_datetime(time))
}

fn text(time: DateTime) -> String {
    let text = time.to_string();
    text.strip_suffix(":00").unwrap_or(&text).to_owned()
}

fn groups(time: DateTime, if_past: IfPast, now_ms: u64) -> Vec<ZoneGroup> {
    let days = if if_past == IfPast::NextDay { 1 + DAYS_LATER_MAX } else { 1 };
    let mut by_instant = BTreeMap::<u64, Vec<ZoneHash>>::new();
    for (hash, zone) in &*ZONES {
        let times = std::iter::successors(Some(time), |time| time.tomorrow().ok()).take(days);
        let next_ms = times.map(|time| instant_ms(zone, time)).find(|at_ms| *at_ms >= now_ms);
        by_instant.entry(next_ms.unwrap_or_else(|| instant_ms(zone, time))).or_default().push(*hash);
    }
    by_instant
        .into_iter()
        .map(|(at_ms, zones)| ZoneGroup {
            at_ms,
            is_skipped: if_past != IfPast::Send && at_ms < now_ms,
            zones,
        })
        .collect()
}

/// A time that a clock change repeats means its first occurrence, and a skipped time moves by the gap.
fn instant_ms(zone: &TimeZone, time: DateTime) -> u64 {
    match zone.to_timestamp(time) {
        Ok(at) => u64::try_from(at.as_millisecond()).unwrap_or(0),
        Err(_) if time.year() < 0 => 0,
        Err(_) => u64::MAX,
    }
}

/// Refuses a time so far back that it must be a mistake.
pub(super) fn check_not_over(local: &LocalTime, ttl_ms: u64, now_ms: u64) -> Result<(), Status> {
    let is_over = |group: &ZoneGroup| group.is_skipped || group.at_ms.saturating_add(ttl_ms) <= now_ms;
    let why = match local.if_past {
        IfPast::NextDay if local.groups.iter().any(is_over) => "was days ago",
        _ if local.groups.iter().all(is_over) => "is over in every time zone, so nobody would get the push",
        _ => return Ok(()),
    };
    Err(wrong(Reason::FieldsConflict, FIELD, format!("{} {why}: correct the date", local.text)))
}

/// Replaces the time of a plan by the push's local time, if it has one.
pub(super) fn describe(tables: &Tables, push: PushId, plan: &mut admin::Release) {
    let Some((text, if_past)) = tables.local_time_of(push) else { return };
    plan.at.clear();
    plan.at_local = text;
    plan.set_if_past(match if_past {
        IfPast::Send => admin::IfPast::Send,
        IfPast::Skip => admin::IfPast::Skip,
        IfPast::NextDay => admin::IfPast::NextDay,
    });
}

/// Formats an instant like `2027-01-02T09:00 in Asia/Tokyo`.
pub(super) fn words(at_ms: u64, zone: &str) -> String {
    let at =
        i64::try_from(at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
    match time_zone(zone) {
        Some(known) => format!("{} in {zone}", text(known.to_datetime(at))),
        None => at.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    /// 22:00 in Tokyo, and 08:00 in New York.
    const NOW: &str = "2027-01-02T13:00Z";

    fn ms(time: &str) -> u64 {
        time.parse::<Timestamp>().unwrap().as_millisecond() as u64
    }

    fn resolved(time: &str, if_past: admin::IfPast) -> Result<LocalTime, Status> {
        let asked =
            admin::Release { at_local: time.to_owned(), if_past: if_past.into(), ..Default::default() };
        read(Some(&asked), ms(NOW)).map(Option::unwrap)
    }

    fn in_zone(local: &LocalTime, zone: &str) -> (u64, bool) {
        let group = &local.groups[local.group_of(zone).unwrap()];
        (group.at_ms, group.is_skipped)
    }

    #[test]
    fn no_two_zones_share_a_hash() {
        assert_eq!(ZONES.iter().map(|(hash, _)| hash).collect::<BTreeSet<_>>().len(), ZONES.len());
    }

    #[test]
    fn a_skipped_time_moves_by_the_gap_and_a_repeated_time_is_the_first() {
        for (time, utc) in
            [("2027-03-28T02:30", "2027-03-28T01:30Z"), ("2027-10-31T02:30", "2027-10-31T00:30Z")]
        {
            assert_eq!(in_zone(&resolved(time, admin::IfPast::Send).unwrap(), "Europe/Berlin").0, ms(utc));
        }
    }

    #[test]
    fn if_past_affects_only_the_zones_where_the_time_has_passed() {
        for (if_past, tokyo) in [
            (admin::IfPast::Send, (ms("2027-01-02T00:00Z"), false)),
            (admin::IfPast::Skip, (ms("2027-01-02T00:00Z"), true)),
            (admin::IfPast::NextDay, (ms("2027-01-03T00:00Z"), false)),
        ] {
            let local = resolved("2027-01-02T09:00", if_past).unwrap();
            assert_eq!(in_zone(&local, "Asia/Tokyo"), tokyo);
            assert_eq!(in_zone(&local, "America/New_York"), (ms(NOW) + HOUR_MS, false));
            assert!(check_not_over(&local, HOUR_MS, ms(NOW)).is_ok());
            assert!(
                check_not_over(&resolved("2026-01-02T09:00", if_past).unwrap(), HOUR_MS, ms(NOW)).is_err()
            );
        }
    }

    #[test]
    fn a_local_time_has_a_date_and_a_time_but_no_zone() {
        for time in
            ["09:00", "2027-01-02", "2027-01-02T09:00Z", "2027-01-02T09:00[Asia/Tokyo]", "9999-12-31T23:59"]
        {
            assert!(resolved(time, admin::IfPast::Send).unwrap_err().message().starts_with(FIELD), "{time}");
        }
        assert_eq!(resolved("2027-01-02 09:00:00", admin::IfPast::Send).unwrap().text, "2027-01-02T09:00");
    }
}
