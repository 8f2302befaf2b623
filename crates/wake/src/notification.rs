//! The payload of a push with the content type [`NOTIFICATION_TYPE`].

use std::collections::BTreeMap;

use cluster_proto::{Message, wake::NOTIFICATION_TYPE};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The members of a notification, in alphabetical order. Empty ones are left out of the JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Notification {
    /// The buttons.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<Action>,
    /// The number on the app's icon.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub badge: Option<u32>,
    /// The text below the title.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub body: String,
    /// The id of an Android notification channel.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub channel: String,
    /// Values for the application.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub data: BTreeMap<String, String>,
    /// The URL of an image.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image: String,
    /// How much the notification interrupts the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interruption: Option<Interruption>,
    /// The URL to open.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub link: String,
    /// The name of a sound file, or `none`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub sound: String,
    /// The group in which the notification is shown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub thread: String,
    /// The first line.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub title: String,
}

/// A button.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Action {
    /// Names the button.
    pub id: String,
    /// The URL to open instead of the notification's.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub link: String,
    /// The label.
    pub title: String,
}

/// The interruption levels of Apple's systems, in Apple's spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Interruption {
    /// No sound, and the screen stays dark.
    Passive,
    /// The default.
    Active,
    /// Breaks through a Focus.
    TimeSensitive,
    /// Overrides the mute switch.
    Critical,
}

impl Notification {
    /// Returns the notification of a message. A back-end can give any payload the content type, so there may be none.
    pub fn of(message: &Message) -> Option<Self> {
        message.properties.content_type.as_deref().filter(|name| *name == NOTIFICATION_TYPE)?;
        serde_json::from_slice::<Self>(&message.payload).ok().filter(|it| !it.title.is_empty())
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.sound == "none" || self.interruption == Some(Interruption::Passive)
    }

    /// Returns the members of Apple's `aps` that contain no text of the message.
    pub(crate) fn aps(&self) -> Value {
        let name = if self.sound.is_empty() { "default" } else { &self.sound };
        let sound = match self.interruption {
            _ if self.is_silent() => Value::Null,
            Some(Interruption::Critical) => json!({ "critical": 1, "name": name, "volume": 1.0 }),
            _ => name.into(),
        };
        without_empty(json!({ "sound": sound, "badge": self.badge, "interruption-level": self.interruption }))
    }
}

/// Removes the members of an object that are null or empty.
pub(crate) fn without_empty(mut object: Value) -> Value {
    if let Value::Object(members) = &mut object {
        members.retain(|_, value| match value {
            Value::Null => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(members) => !members.is_empty(),
            Value::Bool(_) | Value::Number(_) => true,
        });
    }
    object
}
