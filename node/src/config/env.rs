//! Reads settings from environment variables, such as `CARILLON_MQTT__ADDRESS` for `mqtt.address`.

use super::{ConfigError, Problem, file::RawSetting, value::Raw};

const PREFIX: &str = "CARILLON_";
/// Separates section and key. Variables without it (`CARILLON_API`, `CARILLON_TOKEN`) belong to the command line.
const SEPARATOR: &str = "__";
/// Another name for `cluster.hold_level`. It has no separator, so the older version to which an operator rolls back
/// ignores it instead of refusing an unknown setting.
const HOLD_LEVEL: &str = "CARILLON_HOLD_LEVEL";

/// The variables of this process that are settings. All others may hold whatever bytes they like.
pub fn variables() -> Result<impl Iterator<Item = (String, String)>, ConfigError> {
    let named = std::env::vars_os().map(|(name, value)| (name.to_string_lossy().into_owned(), value));
    let ours = named.filter(|(name, _)| key(name).is_some());
    let read = ours.map(|(name, value)| match value.into_string() {
        // A file of variables may have been saved with the line ends of Windows.
        Ok(value) => Ok((name, value.trim_end_matches('\r').to_owned())),
        Err(_) => Err(ConfigError(vec![Problem::new(format!(
            "the value of {name} is not UTF-8: set the variable again"
        ))])),
    });
    Ok(read.collect::<Result<Vec<_>, _>>()?.into_iter())
}

/// The settings among these variables, in the order of their names.
pub(super) fn settings(variables: impl Iterator<Item = (String, String)>) -> Vec<RawSetting> {
    let mut found: Vec<_> = variables
        .filter_map(|(name, value)| {
            Some(RawSetting { key: key(&name)?, raw: Raw::Text(value), origin: name })
        })
        .collect();
    found.sort_by(|a, b| a.origin.cmp(&b.origin));
    found
}

/// Returns the key that a variable names, if the variable has the form of a setting.
fn key(name: &str) -> Option<String> {
    if name == HOLD_LEVEL {
        return Some("cluster.hold_level".to_owned());
    }
    let (section, key) = name.strip_prefix(PREFIX)?.split_once(SEPARATOR)?;
    Some(format!("{}.{}", section.to_lowercase(), key.to_lowercase()))
}

/// The variable of a setting.
pub(super) fn variable(key: &str) -> String {
    format!("{PREFIX}{}", key.replacen('.', SEPARATOR, 1).to_uppercase())
}
