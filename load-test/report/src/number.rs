//! Formats numbers, durations and dates for people.

/// Formats the digits of a number that is already in its display unit.
type Digits = fn(f64) -> String;

/// Formats a value with its unit, to three significant digits.
pub fn measured(value: f64, unit: &str) -> String {
    with_unit(value, unit, significant)
}

/// Formats a value with its unit, to the two significant digits that the documentation shows.
pub fn rounded(value: f64, unit: &str) -> String {
    with_unit(value, unit, two_digits)
}

fn with_unit(value: f64, unit: &str, digits: Digits) -> String {
    match unit {
        "µs" => with_time_unit(value * 1e3, digits),
        "KiB" if value >= 1024.0 * 1024.0 => format!("{} GiB", digits(value / 1024.0 / 1024.0)),
        "KiB" if value >= 1024.0 => format!("{} MiB", digits(value / 1024.0)),
        "" => with_prefix(value, digits),
        suffix if suffix.starts_with(['/', '×']) => format!("{}{suffix}", with_prefix(value, digits)),
        other => format!("{} {other}", with_prefix(value, digits)),
    }
}

/// Formats nanoseconds in the unit that suits their size.
pub fn duration(ns: f64) -> String {
    with_time_unit(ns, significant)
}

fn with_time_unit(ns: f64, digits: Digits) -> String {
    if ns >= 1e9 {
        format!("{} s", digits(ns / 1e9))
    } else if ns >= 1e6 {
        format!("{} ms", digits(ns / 1e6))
    } else {
        format!("{} µs", digits(ns / 1e3))
    }
}

/// Formats a factor to two significant digits.
pub fn rounded_ratio(ratio: f64) -> String {
    format!("{}×", two_digits(ratio))
}

/// Formats a factor: `2.5×`.
pub fn ratio(ratio: f64) -> String {
    format!("{}×", significant(ratio))
}

/// Formats a value above 9,999 with an SI prefix: `1.29 M`.
pub fn short(value: f64) -> String {
    with_prefix(value, significant)
}

fn with_prefix(value: f64, digits: Digits) -> String {
    match value.abs() {
        size if size >= 1e9 => format!("{} G", digits(value / 1e9)),
        size if size >= 1e6 => format!("{} M", digits(value / 1e6)),
        size if size >= 1e4 => format!("{} k", digits(value / 1e3)),
        _ => digits(value),
    }
}

fn two_digits(value: f64) -> String {
    significant(format!("{value:.1e}").parse().unwrap_or(value))
}

/// Formats at least three significant digits, without trailing zeros in the fraction.
fn significant(value: f64) -> String {
    if value == 0.0 {
        return "0".into();
    }
    let decimals = (2.0 - value.abs().log10().floor()).clamp(0.0, 9.0) as usize;
    let text = format!("{value:.decimals$}");
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

/// Formats seconds since the epoch as a day and minute in UTC.
pub fn date(seconds: u64) -> String {
    // Days are counted from 1 March of the year 0, so that a leap day is the last of its year.
    let days = seconds / 86_400 + 719_468;
    let era = days / 146_097;
    let day_of_era = days % 146_097;
    let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    let year = era * 400 + year_of_era + u64::from(month <= 2);
    let hour = seconds / 3_600 % 24;
    let minute = seconds / 60 % 60;
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02} UTC")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_digits_are_enough_and_units_fit_the_size() {
        assert_eq!(measured(1_288_431.0, "/s"), "1.29 M/s");
        assert_eq!(measured(823.0, "/s"), "823/s");
        assert_eq!(measured(10_000.0, ""), "10 k");
        assert_eq!(measured(0.0, ""), "0");
        assert_eq!(measured(0.0324, "s"), "0.0324 s");
        assert_eq!(measured(1.04, "KiB"), "1.04 KiB");
        assert_eq!(measured(55_296.0, "KiB"), "54 MiB");
        assert_eq!(measured(7_500.0, "µs"), "7.5 ms");
        assert_eq!(duration(109_700.0), "110 µs");
        assert_eq!(ratio(2.0), "2×");
    }

    #[test]
    fn the_documentation_gets_two_significant_digits() {
        assert_eq!(rounded(1_288_431.0, "/s"), "1.3 M/s");
        assert_eq!(rounded(6_531.0, "/s"), "6500/s");
        assert_eq!(rounded(0.0, ""), "0");
        assert_eq!(rounded(0.0892, "s"), "0.089 s");
        assert_eq!(rounded(55_600.0, "KiB"), "54 MiB");
        assert_eq!(rounded(159.0, "µs"), "160 µs");
        assert_eq!(rounded_ratio(0.999), "1×");
    }

    #[test]
    fn dates_are_right_around_leap_days() {
        assert_eq!(date(0), "1970-01-01 00:00 UTC");
        assert_eq!(date(951_782_400), "2000-02-29 00:00 UTC");
        assert_eq!(date(951_868_740), "2000-02-29 23:59 UTC");
        assert_eq!(date(1_735_689_600), "2025-01-01 00:00 UTC");
    }
}
