//! A push as terminals see it in wakes and in the inbox.

use std::sync::{Arc, OnceLock};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use cluster_proto::{
    Message, PushId,
    wake::{Form, NOTIFICATION_TYPE, WakeOptions},
};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::{Invalid, texts::Texts};

/// A message and its metadata. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug)]
pub struct Envelope {
    /// The id of the whole push.
    pub id: PushId,
    /// The id that the terminal sees over MQTT.
    pub wave: PushId,
    /// When the push was released.
    pub time_ms: u64,
    /// When the push expires.
    pub expires_at_ms: u64,
    /// Whether the push is urgent.
    pub urgent: bool,
    /// The push's collapse key.
    pub collapse_key: Option<String>,
    /// The message.
    pub message: Arc<Message>,
}

impl Envelope {
    /// Returns the documented JSON without the topic and content, which MQTT carries itself.
    pub fn metadata(&self) -> Value {
        let mut json = json!({
            "id": self.id.to_string(),
            "time": self.time_ms,
            "expires": self.expires_at_ms,
            "urgent": self.urgent,
            "tag": self.tag(),
        });
        if self.wave != self.id {
            json["wave"] = self.wave.to_string().into();
        }
        if let Some(key) = &self.collapse_key {
            json["collapse_key"] = key.as_str().into();
        }
        json
    }

    /// Returns the documented JSON. A notification that is not a JSON object is treated like any other payload.
    pub fn to_json(&self) -> Value {
        let mut json = self.metadata();
        json["topic"] = self.message.topic.as_str().into();
        let content_type = self.message.properties.content_type.as_deref();
        if content_type == Some(NOTIFICATION_TYPE)
            && let Ok(notification @ Value::Object(_)) = serde_json::from_slice(&self.message.payload)
        {
            json["notification"] = notification;
        } else {
            json["payload"] = BASE64_STANDARD.encode(&self.message.payload).into();
            if let Some(content_type) = content_type {
                json["content_type"] = content_type.into();
            }
        }
        json
    }

    /// Checks that the wake fits every service, whatever ids and times the push gets.
    pub fn check_size(&self, options: &WakeOptions) -> Result<(), Invalid> {
        let longest = Self {
            id: PushId(u64::MAX),
            wave: PushId(u64::MAX - 1),
            time_ms: u64::MAX,
            expires_at_ms: u64::MAX,
            ..self.clone()
        };
        longest.texts(options, options.form).check_size()
    }

    pub(crate) fn texts(&self, options: &WakeOptions, form: Form) -> Texts {
        let tag = self.tag();
        let mut signal = json!({ "id": self.id.to_string(), "tag": tag, "placeholder": options.placeholder });
        if self.wave != self.id {
            signal["wave"] = self.wave.to_string().into();
        }
        Texts {
            form,
            // A signal's payload may be large, so it is not encoded.
            envelope: if form == Form::Signal { Value::Null } else { self.to_json() },
            signal,
            tag,
            placeholder: options.placeholder.clone(),
            web_push: OnceLock::new(),
            is_visible: self.message.properties.content_type.as_deref() == Some(NOTIFICATION_TYPE),
        }
    }

    /// Returns 32 hexadecimal digits, which every service accepts as the name under which a wake replaces another.
    fn tag(&self) -> String {
        let app = self.message.app;
        let name = match &self.collapse_key {
            Some(key) => format!("{app}/key/{key}"),
            None => format!("{app}/push/{}", self.id),
        };
        let hash = digest(&SHA256, name.as_bytes());
        format!("{:032x}", hash.as_ref()[..16].iter().fold(0, |tag, &byte| tag << 8 | u128::from(byte)))
    }
}
