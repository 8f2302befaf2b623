//! The values of the push options for buttons, interruption levels and overrides.

use clap::ValueEnum;
use cluster_grpc::admin;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use crate::cli::input::{files, key_value};

/// A button of a notification.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Action {
    id: String,
    title: String,
    #[serde(default)]
    link: String,
}

impl Action {
    /// Parses `ID=TITLE`, or a JSON object.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.trim_start().starts_with('{') {
            return files::json(text);
        }
        let (id, title) =
            key_value(text).map_err(|_| format!("{text:?} is not ID=TITLE or a JSON object"))?;
        Ok(Self { id, title, link: String::new() })
    }
}

impl From<Action> for admin::NotificationAction {
    fn from(Action { id, title, link }: Action) -> Self {
        Self { id, title, link }
    }
}

#[derive(Clone, Copy, Debug, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Interruption {
    /// No sound, and the screen stays dark
    #[serde(alias = "INTERRUPTION_PASSIVE")]
    Passive,
    /// Show the notification at once
    #[serde(alias = "INTERRUPTION_ACTIVE")]
    Active,
    /// Also break through a Focus
    #[serde(alias = "INTERRUPTION_TIME_SENSITIVE")]
    TimeSensitive,
    /// Also override the mute switch; needs an entitlement from Apple
    #[serde(alias = "INTERRUPTION_CRITICAL")]
    Critical,
}

impl From<Interruption> for i32 {
    fn from(level: Interruption) -> Self {
        Self::from(match level {
            Interruption::Passive => admin::Interruption::Passive,
            Interruption::Active => admin::Interruption::Active,
            Interruption::TimeSensitive => admin::Interruption::TimeSensitive,
            Interruption::Critical => admin::Interruption::Critical,
        })
    }
}

/// Reads an object with a JSON object for each service.
pub(super) fn read_overrides<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<(String, String)>, D::Error> {
    let all = Map::<String, Value>::deserialize(json)?;
    Ok(all.into_iter().map(|(service, object)| (service, object.to_string())).collect())
}

pub(super) fn overrides(given: &[(String, String)]) -> Result<Option<admin::WakeOverrides>, String> {
    let mut all = admin::WakeOverrides::default();
    for (service, json) in given {
        let text = match service.as_str() {
            "webpush" => &mut all.webpush,
            "fcm" => &mut all.fcm,
            "apns" => &mut all.apns,
            "webhook" => &mut all.webhook,
            _ => return Err(format!("{service:?} has no override: name webpush, fcm, apns or webhook")),
        };
        if !std::mem::replace(text, json.clone()).is_empty() {
            return Err(format!("{service} has two overrides: merge them into one"));
        }
    }
    Ok((!given.is_empty()).then_some(all))
}
