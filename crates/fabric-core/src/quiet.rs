//! Reads the local clock of a time zone, for quiet hours. Apply must not use this: nodes may differ in their zone
//! databases.
//!
//! A zone that this node does not know counts as UTC.

use cluster_proto::{profile::QuietHours, quiet::MINUTE_MS};
use jiff::{Timestamp, tz::TimeZone};

use crate::profile::time_zone;

/// A clock change may skip all minutes of a day that are not quiet.
const SEARCHED_MINUTES: u64 = 2 * 24 * 60;

/// Returns the minute of the local day at a time in milliseconds since the Unix epoch.
pub fn local_minute(zone: &str, at_ms: u64) -> u16 {
    minute_in(&time_zone(zone).unwrap_or(TimeZone::UTC), at_ms)
}

/// Returns when the quiet hours end, or `None` if they are not under way at `at_ms`.
pub fn end_ms(hours: QuietHours, zone: &str, at_ms: u64) -> Option<u64> {
    let zone = time_zone(zone).unwrap_or(TimeZone::UTC);
    let is_quiet = |at_ms| hours.minutes_left(minute_in(&zone, at_ms)).is_some();
    if !is_quiet(at_ms) {
        return None;
    }
    // Following the clock, as delivery does, needs no rule for an end that is skipped or repeated.
    (1..=SEARCHED_MINUTES).map(|ahead| (at_ms / MINUTE_MS + ahead) * MINUTE_MS).find(|ms| !is_quiet(*ms))
}

fn minute_in(zone: &TimeZone, at_ms: u64) -> u16 {
    let local = zone.to_datetime(Timestamp::from_millisecond(at_ms as i64).unwrap_or_default());
    local.hour() as u16 * 60 + local.minute() as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(time: &str) -> u64 {
        time.parse::<Timestamp>().unwrap().as_millisecond() as u64
    }

    #[test]
    fn quiet_hours_follow_the_local_clock_through_its_changes() {
        for (to_minute, at, end) in [
            (420, "2027-01-01T21:59:59+01:00", None),
            (420, "2027-01-01T22:00:00+01:00", Some("2027-01-02T07:00:00+01:00")),
            (420, "2027-03-27T23:00:30+01:00", Some("2027-03-28T07:00:00+02:00")),
            (150, "2027-03-27T23:00:00+01:00", Some("2027-03-28T03:00:00+02:00")),
            (150, "2027-10-30T23:00:00+02:00", Some("2027-10-31T02:30:00+02:00")),
        ] {
            let hours = QuietHours { from_minute: 1_320, to_minute };
            assert_eq!(end_ms(hours, "Europe/Berlin", ms(at)), end.map(ms), "{at}");
        }
    }

    #[test]
    fn an_unknown_zone_counts_as_utc() {
        let at_ms = ms("2027-01-01T01:00:00Z");
        assert_eq!(["Asia/Kathmandu", "Mars/Olympus"].map(|zone| local_minute(zone, at_ms)), [405, 60]);
    }
}
