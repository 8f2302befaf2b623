//! A terminal's profile: its language, time zone and quiet hours.
//!
//! Values are canonical before they are logged (see `fabric_core::profile`), so apply compares them as plain text and
//! needs no time zone database.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::attributes::NewTerminal;

/// The most distinct quiet hours in an app that are not [on quarter hours](QuietHours::is_on_quarter_hours). Apply
/// depends on this.
pub const IRREGULAR_QUIET_HOURS_MAX: usize = 1_024;

/// The regions whose Spanish falls back to `es-419`, as in CLDR. Apply depends on this.
const LATIN_AMERICA: [&str; 22] = [
    "AR", "BO", "BR", "BZ", "CL", "CO", "CR", "CU", "DO", "EC", "GT", "HN", "MX", "NI", "PA", "PE", "PR",
    "PY", "SV", "US", "UY", "VE",
];

/// What is known about the person who uses a registered terminal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    /// A language tag of the form `language[-Script][-REGION]`.
    pub language: Option<String>,
    /// An IANA time zone. `None` means the app's default.
    pub time_zone: Option<String>,
    /// `None` means the app's default.
    pub quiet_hours: Option<QuietHours>,
}

impl Profile {
    /// Returns this profile with the change applied.
    pub fn changed(&self, change: &ProfileChange) -> Self {
        Self {
            language: change.language.as_ref().unwrap_or(&self.language).clone(),
            time_zone: change.time_zone.as_ref().unwrap_or(&self.time_zone).clone(),
            quiet_hours: change.quiet_hours.unwrap_or(self.quiet_hours),
        }
    }
}

/// A change to a [`Profile`]. `None` keeps a value, and `Some(None)` removes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProfileChange {
    /// The new [`Profile::language`].
    pub language: Option<Option<String>>,
    /// The new [`Profile::time_zone`].
    pub time_zone: Option<Option<String>>,
    /// The new [`Profile::quiet_hours`].
    pub quiet_hours: Option<Option<QuietHours>>,
}

impl ProfileChange {
    /// Returns whether the change keeps every value.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A terminal to register, with what [`NewTerminal`] cannot express.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// The recorded layouts identify types by name, and `owner` has a `Registration` too.
#[serde(rename = "TerminalRegistration")]
pub struct Registration {
    /// The id, tags and alias.
    pub terminal: NewTerminal,
    /// Whether the terminal keeps its tags with other keys.
    pub merges_tags: bool,
    /// The change to its profile.
    pub profile: ProfileChange,
}

impl From<NewTerminal> for Registration {
    fn from(terminal: NewTerminal) -> Self {
        Self { terminal, merges_tags: false, profile: ProfileChange::default() }
    }
}

/// What an app's terminals use where their profiles have no value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProfileDefaults {
    /// An IANA time zone.
    pub time_zone: String,
    /// Never [`QuietHours::OFF`].
    pub quiet_hours: Option<QuietHours>,
}

impl Default for ProfileDefaults {
    fn default() -> Self {
        Self { time_zone: "UTC".to_owned(), quiet_hours: None }
    }
}

/// A daily period of local time, which may span midnight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QuietHours {
    /// The first quiet minute, counted from midnight; below 1,440.
    pub from_minute: u16,
    /// The first minute that is not quiet any more; below 1,440.
    pub to_minute: u16,
}

impl QuietHours {
    /// No quiet hours, even if the app has a default.
    pub const OFF: Self = Self { from_minute: 0, to_minute: 0 };

    /// Returns whether no minute is quiet.
    pub fn is_off(self) -> bool {
        self.from_minute == self.to_minute
    }

    /// Returns whether both ends are on a quarter hour. There are few such periods, so they need no limit.
    pub fn is_on_quarter_hours(self) -> bool {
        self.from_minute.is_multiple_of(15) && self.to_minute.is_multiple_of(15)
    }
}

impl fmt::Display for QuietHours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_off() {
            return f.write_str("off");
        }
        let Self { from_minute: from, to_minute: to } = *self;
        write!(f, "{:02}:{:02}-{:02}:{:02}", from / 60, from % 60, to / 60, to % 60)
    }
}

/// Returns the tags whose texts suit a canonical language, best first: `pt-BR`, then `pt`. Apply depends on this.
///
/// Browsers report `zh-TW` where phones report `zh-Hant-TW`, so both have the same fallbacks. A text for `zh-HK` does not
/// suit `zh-Hans-HK`, because it is in the other script.
pub fn fallbacks(language: &str) -> Vec<String> {
    let (primary, script, region) = subtags(language);
    let usual_script = match (primary, region) {
        ("zh", Some("TW" | "HK" | "MO")) => Some("Hant"),
        ("zh", _) => Some("Hans"),
        _ => None,
    };
    let script = script.or(usual_script);
    let all = [
        script.zip(region).map(|(script, region)| format!("{primary}-{script}-{region}")),
        script.map(|script| format!("{primary}-{script}")),
        region
            .filter(|_| usual_script.is_none() || script == usual_script)
            .map(|region| format!("{primary}-{region}")),
        region
            .filter(|region| primary == "es" && LATIN_AMERICA.contains(region))
            .map(|_| "es-419".to_owned()),
        Some(primary.to_owned()),
    ];
    let mut tags: Vec<String> = all.into_iter().flatten().collect();
    tags.sort_by_key(|tag| rank(tag));
    tags
}

/// Returns the tags that a push has no text for, each with the index of the text that serves it. Apply depends on this.
///
/// Senders write `zh-CN` and `zh-TW` for the two scripts. As in the CLDR, `zh` is simplified, and Macao follows Hong Kong.
pub fn substitutes(texts: &[String]) -> Vec<(&'static str, usize)> {
    const BEST_FIRST: [(&str, &[&str]); 3] = [
        ("zh-Hans", &["zh", "zh-Hans-CN", "zh-CN", "zh-Hans-SG", "zh-SG"]),
        ("zh-Hant", &["zh-Hant-TW", "zh-TW", "zh-Hant-HK", "zh-HK", "zh-Hant-MO", "zh-MO"]),
        ("zh-MO", &["zh-Hant-HK", "zh-HK"]),
    ];
    let index = |tag: &str| texts.iter().position(|text| text == tag);
    let missing = BEST_FIRST.into_iter().filter(|&(tag, _)| index(tag).is_none());
    missing.filter_map(|(tag, others)| Some((tag, others.iter().copied().find_map(index)?))).collect()
}

/// Orders canonical tags: of those that suit a terminal, the lowest is the best. Apply depends on this.
pub fn rank(tag: &str) -> u8 {
    match subtags(tag) {
        (_, Some(_), Some(_)) => 0,
        // The region implies the script.
        ("zh", None, Some(_)) => 1,
        (_, Some(_), None) => 2,
        (_, None, Some(region)) if region != "419" => 3,
        (_, None, Some(_)) => 4,
        (_, None, None) => 5,
    }
}

/// Splits a canonical tag into language, script and region.
fn subtags(tag: &str) -> (&str, Option<&str>, Option<&str>) {
    let mut parts = tag.split('-').peekable();
    (parts.next().unwrap_or_default(), parts.next_if(|part| part.len() == 4), parts.next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_language_falls_back_to_less_specific_tags() {
        assert_eq!(fallbacks("pt"), ["pt"]);
        assert_eq!(fallbacks("pt-BR"), ["pt-BR", "pt"]);
        assert_eq!(fallbacks("sr-Latn-RS"), ["sr-Latn-RS", "sr-Latn", "sr-RS", "sr"]);
    }

    #[test]
    fn latin_american_spanish_comes_between_the_country_and_the_language() {
        assert_eq!(fallbacks("es-MX"), ["es-MX", "es-419", "es"]);
        assert_eq!(fallbacks("es-ES"), ["es-ES", "es"]);
        assert!(rank("es-MX") < rank("es-419"));
    }

    #[test]
    fn a_chinese_text_for_a_region_serves_its_script_unless_that_has_its_own() {
        let of = |texts: [&str; 3]| substitutes(&texts.map(str::to_owned));
        assert_eq!(of(["zh-CN", "zh-HK", "zh-TW"]), [("zh-Hans", 0), ("zh-Hant", 2), ("zh-MO", 1)]);
        assert_eq!(of(["zh-SG", "zh", "de"]), [("zh-Hans", 1)]);
        assert!(of(["zh-TW", "zh-Hant", "pt-BR"]).is_empty());
    }

    #[test]
    fn a_chinese_region_implies_its_script() {
        assert_eq!(fallbacks("zh-TW"), ["zh-Hant-TW", "zh-TW", "zh-Hant", "zh"]);
        assert_eq!(fallbacks("zh-Hant-TW"), fallbacks("zh-TW"));
        assert_eq!(fallbacks("zh-Hans-HK"), ["zh-Hans-HK", "zh-Hans", "zh"]);
    }
}
