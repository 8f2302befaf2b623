//! Parses time zones, and looks them up by their canonical names.

use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};

use super::{Invalid, TEXT_LEN_MAX, aliases, is_digits};

/// The offsets in use that have no IANA name. A push at a local time lists every zone, so others are refused.
const FRACTIONAL_OFFSETS: [&str; 13] = [
    "-09:30", "-03:30", "-02:30", "+03:30", "+04:30", "+05:30", "+05:45", "+06:30", "+08:45", "+09:30",
    "+10:30", "+12:45", "+13:45",
];

/// Returns the canonical name for an IANA name, a Windows name or an offset, whatever the case of `text`.
pub fn parse_time_zone(text: &str) -> Result<String, Invalid> {
    let text = text.trim();
    if text.len() > TEXT_LEN_MAX {
        return Err(Invalid::TimeZone);
    }
    let lower = text.to_ascii_lowercase().replace(' ', "_");
    let offset = lower.strip_prefix("gmt").or_else(|| lower.strip_prefix("utc")).unwrap_or(&lower);
    let fixed = offset_minutes(offset).map(fixed_name);
    let name = fixed.as_deref().or_else(|| aliases::ZONES.get(&lower).copied()).unwrap_or(&lower);
    // `Factory` is the database's name for a zone that nobody has set.
    let zone = time_zone(name).filter(|_| name != "factory").ok_or(Invalid::TimeZone)?;
    Ok(zone.iana_name().unwrap_or(name).to_owned())
}

/// Looks a zone up. The bundled database may lack a name that a newer version has stored.
pub fn time_zone(name: &str) -> Option<TimeZone> {
    if FRACTIONAL_OFFSETS.contains(&name) {
        return Offset::from_seconds(offset_minutes(name)? * 60).ok().map(TimeZone::fixed);
    }
    TimeZoneDatabase::bundled().get(name).ok().filter(|zone| !zone.is_unknown())
}

/// Returns every zone that [`time_zone`] knows, with its name.
pub fn all_time_zones() -> Vec<(String, TimeZone)> {
    let database = TimeZoneDatabase::bundled();
    let names = database
        .available()
        .map(|name| name.as_str().to_owned())
        .chain(FRACTIONAL_OFFSETS.map(str::to_owned));
    names.filter_map(|name| time_zone(&name).map(|zone| (name, zone))).collect()
}

/// Parses `+8`, `+0530` or `+05:30` into minutes east of UTC.
fn offset_minutes(text: &str) -> Option<i32> {
    let time = text.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match time.split_once(':') {
        Some(parts) => parts,
        None if is_digits(time, 4) => time.split_at(2),
        None => (time, "00"),
    };
    let is_well_formed = (is_digits(hours, 1) || is_digits(hours, 2)) && is_digits(minutes, 2);
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
    let sign = if text.starts_with('-') { -1 } else { 1 };
    (is_well_formed && minutes < 60).then(|| sign * (i32::from(hours) * 60 + i32::from(minutes)))
}

fn fixed_name(offset_minutes: i32) -> String {
    match (offset_minutes / 60, offset_minutes.abs() % 60) {
        (0, 0) => "UTC".to_owned(),
        // These names count hours to the west.
        (hours, 0) => format!("Etc/GMT{:+}", -hours),
        (hours, minutes) => format!("{hours:+03}:{minutes:02}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quiet::local_minute;

    #[test]
    fn all_names_of_a_zone_give_its_current_one() {
        let spellings = [
            ("europe/berlin", "Europe/Berlin"),
            ("W. Europe Standard Time", "Europe/Berlin"),
            ("America/New York", "America/New_York"),
            ("Japan", "Asia/Tokyo"),
            ("europe/oslo", "Europe/Oslo"),
        ];
        for (given, name) in
            aliases::ZONES.iter().map(|(alias, name)| (alias.as_str(), *name)).chain(spellings)
        {
            for text in [given, name] {
                assert_eq!(parse_time_zone(text).as_deref(), Ok(name), "{text}");
            }
        }
    }

    #[test]
    fn an_offset_is_a_fixed_zone_east_of_utc() {
        let all = all_time_zones();
        for (text, name, minute) in [
            ("GMT+05:30", "+05:30", 330),
            ("-0330", "-03:30", 1_230),
            ("+01:00", "Etc/GMT-1", 60),
            ("UTC+8", "Etc/GMT-8", 480),
            ("gmt-03", "Etc/GMT+3", 1_260),
            ("+00:00", "UTC", 0),
        ] {
            for text in [text, name] {
                assert_eq!(parse_time_zone(text).as_deref(), Ok(name), "{text}");
            }
            assert_eq!(local_minute(name, 0), minute);
            assert!(all.iter().any(|(known, _)| known == name), "{name}");
        }
    }

    #[test]
    fn an_unknown_zone_or_an_unused_offset_is_refused() {
        for text in [
            "",
            "Berlin",
            "Europe",
            "+15",
            "+01:07",
            "+01:60",
            "++1",
            "+1é1",
            "GMT-128:00",
            "Etc/Unknown",
            "Factory",
        ] {
            assert_eq!(parse_time_zone(text), Err(Invalid::TimeZone), "{text}");
        }
    }
}
