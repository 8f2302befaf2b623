//! Converts the value of one key to its field. Each error says what was expected.

use std::time::Duration;

use api::STORED_SECRET;
use toml::de::DeValue;

use super::{
    reference::{Reference, Surroundings},
    schema::{Reading, Unit},
};
use crate::{
    cli::commands::{cluster::settings::parse_publish_ttl, login::add::decode_secret},
    config::{self, SettingInfo, parse_duration, parse_size},
};

pub(super) fn text(value: &DeValue<'_>) -> Result<String, String> {
    value.as_str().map(str::to_owned).ok_or_else(|| "must be text in quotes".to_owned())
}

pub(super) fn flag(value: &DeValue<'_>) -> Result<bool, String> {
    value.as_bool().ok_or_else(|| "must be true or false, without quotes".to_owned())
}

pub(super) fn list(value: &DeValue<'_>) -> Result<Vec<String>, String> {
    let items =
        value.as_array().and_then(|items| items.iter().map(|item| text(item.get_ref()).ok()).collect());
    items.ok_or_else(|| r#"must be a list of texts, like ["a", "b"]"#.to_owned())
}

pub(super) fn word(value: &DeValue<'_>, words: &[(&str, i32)]) -> Result<i32, String> {
    let found = words.iter().find(|(word, _)| Some(*word) == value.as_str());
    found.map(|(_, number)| *number).ok_or_else(|| {
        let all: Vec<_> = words.iter().map(|(word, _)| format!("{word:?}")).collect();
        format!("must be {}", all.join(" or "))
    })
}

fn whole(value: &DeValue<'_>) -> Option<u64> {
    value.as_integer().and_then(|number| u64::from_str_radix(number.as_str(), number.radix()).ok())
}

pub(super) fn number(value: &DeValue<'_>, unit: Unit) -> Result<u64, String> {
    let text = value.as_str().unwrap_or_default();
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    match unit {
        Unit::Count => whole(value).ok_or_else(|| "must be a whole number from 0, without quotes".to_owned()),
        Unit::Bytes => whole(value).map_or_else(|| parse_size(text), Ok),
        Unit::Milliseconds => parse_duration(text).map(ms),
        Unit::PublishTtl => parse_publish_ttl(text).map(ms),
    }
}

pub(super) fn url(value: &DeValue<'_>, around: Surroundings<'_>) -> Result<String, String> {
    if value.is_table() {
        Reference::parse(value, &[])?.resolve(around, Reading::Trimmed)
    } else {
        text(value)
    }
}

pub(super) fn pem(value: &DeValue<'_>, around: Surroundings<'_>) -> Result<String, String> {
    let pem = if value.is_table() {
        Reference::parse(value, &[])?.resolve(around, Reading::Public)?
    } else {
        text(value)?
    };
    if pem.contains("PRIVATE KEY-----") {
        return Err(
            "contains a private key, which is never sent: remove it, and keep the public part".to_owned()
        );
    }
    if !(pem.is_empty() || pem.contains("-----BEGIN") || pem.contains('{')) {
        return Err(r#"must be the PEM text itself: to name a file, write { file = "PATH" }"#.to_owned());
    }
    Ok(pem)
}

pub(super) fn secret(
    value: &DeValue<'_>,
    around: Surroundings<'_>,
    reading: Reading,
) -> Result<String, String> {
    Reference::parse(value, &["or_stored"])?.resolve(around, reading)
}

pub(super) fn binary_secret(value: &DeValue<'_>, around: Surroundings<'_>) -> Result<Vec<u8>, String> {
    let reference = Reference::parse(value, &["or_stored", "base64"])?;
    let secret = reference.resolve(around, Reading::Line)?;
    if reference.base64 && secret != STORED_SECRET {
        return decode_secret(secret.as_bytes())
            .map_err(|why| format!("{why}: correct it, or remove base64"));
    }
    Ok(secret.into_bytes())
}

/// Returns the value as the cluster stores it.
pub(super) fn setting(
    value: &DeValue<'_>,
    setting: &SettingInfo,
    around: Surroundings<'_>,
) -> Result<String, String> {
    let given = match value {
        _ if setting.is_pem => pem(value, around)?,
        DeValue::Integer(number) => {
            whole(value).map_or_else(|| number.as_str().to_owned(), |it| it.to_string())
        }
        DeValue::Float(number) => number.as_str().to_owned(),
        DeValue::Boolean(is_on) => is_on.to_string(),
        DeValue::Array(_) if setting.default.starts_with('[') => list(value)?.join(","),
        DeValue::String(text) => text.to_string(),
        _ => return Err(format!("must be a value like its default, {}", setting.default)),
    };
    config::normalised(setting.key, &given).map_err(|why| why.replacen(&format!("`{}` ", setting.key), "", 1))
}
