//! Parses languages, time zones and quiet hours into their canonical forms.
//!
//! Apply must not use this module, because the bundled zone database differs between versions.

mod aliases;
mod zone;

use cluster_proto::profile::{ProfileChange, QuietHours};

pub use self::zone::{all_time_zones, parse_time_zone, time_zone};

/// The longest language tag or zone name, before it is made canonical.
const TEXT_LEN_MAX: usize = 255;

/// The kind of value that could not be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// A malformed language tag.
    #[error("not a language tag: use one such as en, pt-BR or zh-Hant")]
    Language,
    /// A zone that the database lacks.
    #[error("not a known time zone: use an IANA name such as Europe/Berlin or UTC")]
    TimeZone,
    /// Malformed quiet hours.
    #[error("not a period of the day: use two different times such as 22:00-07:00, or off")]
    QuietHours,
}

impl Invalid {
    /// Returns the name of the profile's field in the API.
    pub fn field(self) -> &'static str {
        match self {
            Self::Language => "language",
            Self::TimeZone => "time_zone",
            Self::QuietHours => "quiet_hours",
        }
    }
}

/// Parses the fields of a request. An absent field keeps its value, and an empty one removes it.
pub fn parse_change(
    language: Option<&str>,
    time_zone: Option<&str>,
    quiet_hours: Option<&str>,
) -> Result<ProfileChange, Invalid> {
    fn field<T>(text: &str, parse: fn(&str) -> Result<T, Invalid>) -> Result<Option<T>, Invalid> {
        if text.is_empty() { Ok(None) } else { parse(text).map(Some) }
    }
    Ok(ProfileChange {
        language: language.map(|text| field(text, parse_language)).transpose()?,
        time_zone: time_zone.map(|text| field(text, parse_time_zone)).transpose()?,
        quiet_hours: quiet_hours.map(|text| field(text, parse_quiet_hours)).transpose()?,
    })
}

/// Reduces a BCP 47 tag, or a locale of POSIX, Apple or Java, to `language[-Script][-REGION]`.
pub fn parse_language(text: &str) -> Result<String, Invalid> {
    let text = text.trim();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@=;#".contains(&byte);
    if text.len() > TEXT_LEN_MAX || !text.bytes().all(is_allowed) {
        return Err(Invalid::Language);
    }
    let lower = text.to_ascii_lowercase().replace('_', "-");
    let (subtags, suffix_script) = split_suffix(&lower);
    let mut parts = subtags.split('-').peekable();
    let is_primary = |part: &&str| (is_letters(part, 2) || is_letters(part, 3)) && *part != "und";
    let primary = parts.next_if(is_primary).ok_or(Invalid::Language)?;
    // An extended language replaces its prefix (RFC 5646, section 4.5).
    let extended =
        parts.next_if(|part| primary == "zh" && ["cmn", "hak", "nan", "wuu", "yue"].contains(part));
    let code = extended.unwrap_or(primary);
    let mut tag = aliases::LANGUAGES.get(code).copied().unwrap_or(code).to_owned();
    if let Some(script) = parts.next_if(|part| is_letters(part, 4)).or(suffix_script) {
        let (first, rest) = script.split_at(1);
        tag = format!("{tag}-{}{rest}", first.to_ascii_uppercase());
    }
    if let Some(region) = parts.next_if(|part| is_letters(part, 2) || is_digits(part, 3)) {
        tag = format!("{tag}-{}", region.to_ascii_uppercase());
    }
    are_variants_and_extensions(&parts.collect::<Vec<_>>()).then_some(tag).ok_or(Invalid::Language)
}

/// Returns a locale without its platform's suffix, and the script that the suffix names: Java writes `sr_RS_#Latn`, and
/// POSIX `sr_RS.UTF-8@latin`. `locale` is in lower case, with hyphens.
fn split_suffix(locale: &str) -> (&str, Option<&str>) {
    if let Some((subtags, suffix)) = locale.split_once("-#") {
        return (subtags.trim_end_matches('-'), suffix.split('-').next().filter(|part| is_letters(part, 4)));
    }
    let script = match locale.split_once('@') {
        Some((_, "cyrillic")) => Some("cyrl"),
        Some((_, "devanagari")) => Some("deva"),
        Some((_, "latin" | "iqtelif")) => Some("latn"),
        _ => None,
    };
    (locale.split(['.', '@']).next().unwrap_or_default(), script)
}

fn are_variants_and_extensions(parts: &[&str]) -> bool {
    let is_subtag =
        |part: &&str| (1..=8).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let is_variant =
        |part: &&str| part.len() >= 5 || (part.len() == 4 && part.starts_with(|c: char| c.is_ascii_digit()));
    let extensions_at = parts.iter().position(|part| part.len() == 1).unwrap_or(parts.len());
    let (variants, extensions) = parts.split_at(extensions_at);
    parts.iter().all(is_subtag) && variants.iter().all(is_variant) && extensions.len() != 1
}

fn is_letters(text: &str, len: usize) -> bool {
    text.len() == len && text.bytes().all(|byte| byte.is_ascii_alphabetic())
}

fn is_digits(text: &str, len: usize) -> bool {
    text.len() == len && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Parses `22:00-07:00` or `off`. Equal times are refused, because they could mean always or never.
pub fn parse_quiet_hours(text: &str) -> Result<QuietHours, Invalid> {
    if ["off", "none"].iter().any(|word| text.trim().eq_ignore_ascii_case(word)) {
        return Ok(QuietHours::OFF);
    }
    text.split_once(['-', '–'])
        .and_then(|(from, to)| Some(QuietHours { from_minute: minute(from)?, to_minute: minute(to)? }))
        .filter(|hours| !hours.is_off())
        .ok_or(Invalid::QuietHours)
}

/// Parses `7:00` or `07:00` into minutes since midnight.
fn minute(time: &str) -> Option<u16> {
    let (hour, minute) = time.trim().split_once(':')?;
    let is_well_formed = (is_digits(hour, 1) || is_digits(hour, 2)) && is_digits(minute, 2);
    match (is_well_formed, hour.parse::<u16>().ok()?, minute.parse::<u16>().ok()?) {
        (true, 24, 0) => Some(0),
        (true, hour @ 0..24, minute @ 0..60) => Some(hour * 60 + minute),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_of_a_language_give_one_tag() {
        for (tag, spellings) in [
            ("pt-BR", ["pt_BR", "PT-br", "pt_BR.UTF-8"]),
            ("zh-Hant-TW", ["zh-hant-tw", "ZH_HANT_TW", "zh-Hant-TW-u-ca-roc"]),
            ("de-DE", ["de-DE-1996", "de_DE@euro", "de-DE-u-co-phonebk-x-a"]),
            ("es-419", ["es_419", " es-419\n", "es-419-u-nu-latn"]),
            ("zh-Hans-CN", ["zh_CN_#Hans", "zh_CN_#Hans_u-fw-mon", "zh-cmn-Hans-CN"]),
            ("sr-Latn", ["sr__#Latn", "sr@latin", "sr.UTF-8@latin"]),
            ("en-US", ["en_US_#u-mu-celsius", "en_US@calendar=japanese;rg=gbzzzz", "en_US_POSIX"]),
            ("de", ["deu", "GER", "deu-1996"]),
            ("nb-NO", ["no_NO", "nor-NO", "nob-NO"]),
            ("he", ["iw", "HE", "he-u-rg-uszzzz"]),
        ] {
            for text in spellings.into_iter().chain([tag]) {
                assert_eq!(parse_language(text).as_deref(), Ok(tag), "{text}");
            }
        }
    }

    #[test]
    fn a_malformed_language_is_refused() {
        let long = format!("en-x{}", "-a".repeat(TEXT_LEN_MAX));
        for text in [
            "", "C", "und", "english", "en-", "en-USA", "en-US-GB", "en-u", "en,de", "en;q=0.9", "en-éé",
            &long,
        ] {
            assert_eq!(parse_language(text), Err(Invalid::Language), "{text}");
        }
    }

    #[test]
    fn quiet_hours_are_two_different_times_or_off() {
        for (text, shown) in [("22:00 – 7:05", "22:00-07:05"), ("21:30-24:00", "21:30-00:00"), ("OFF", "off")]
        {
            assert_eq!(parse_quiet_hours(text).map(|hours| hours.to_string()).as_deref(), Ok(shown));
        }
        for text in ["", "22:00", "10-7", "00:00-24:00", "24:01-07:00", "22:60-07:00", "+2:00-07:00"] {
            assert_eq!(parse_quiet_hours(text), Err(Invalid::QuietHours), "{text}");
        }
    }
}
