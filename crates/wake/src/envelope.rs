//! A push as terminals see it in wakes, in the inbox, and in the metadata of MQTT.

use std::{
    fmt::{self, Write as _},
    sync::{Arc, OnceLock},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use cluster_proto::{
    AppId, Message, PushId,
    link::PushMetadata,
    wake::{Form, NOTIFICATION_TYPE, NativeApp, Overrides, WakeOptions},
};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::{Invalid, notification::Notification, texts::Texts};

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
    /// Returns the documented JSON without the topic and content. [`metadata_text`] must have the same fields.
    fn metadata(&self) -> Value {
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
    pub fn check_size(&self, options: &WakeOptions, overrides: &Overrides) -> Result<(), Invalid> {
        let longest = Self {
            id: PushId(u64::MAX),
            wave: PushId(u64::MAX - 1),
            time_ms: u64::MAX,
            expires_at_ms: u64::MAX,
            ..self.clone()
        };
        longest.texts(options, overrides, options.form).check_size()?;
        // Without overrides, native wakes are smaller than the others.
        let has_native = !overrides.0.is_empty()
            && options.form != Form::Signal
            && Notification::of(&self.message).is_some();
        let mut apps = [NativeApp::Platform, NativeApp::OneSignal].into_iter().filter(|_| has_native);
        apps.try_for_each(|app| longest.native_texts(options, overrides, app).check_size())
    }

    pub(crate) fn native_texts(&self, options: &WakeOptions, overrides: &Overrides, app: NativeApp) -> Texts {
        // The time tells one test from the next.
        let Tag(hash) = Tag::new(self.message.app, self.id, Some(&format!("/{}/{}", self.id, self.time_ms)));
        let hex = format!("{hash:032x}");
        let uuid =
            format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..]);
        Texts { native: Some((app, uuid)), ..self.texts(options, overrides, Form::Plain) }
    }

    pub(crate) fn texts(&self, options: &WakeOptions, overrides: &Overrides, form: Form) -> Texts {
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
            has_collapse_key: self.collapse_key.is_some(),
            notification: (options.form != Form::Signal).then(|| Notification::of(&self.message)).flatten(),
            native: None,
            overrides: overrides.clone(),
            web_push: OnceLock::new(),
            is_visible: self.message.properties.content_type.as_deref() == Some(NOTIFICATION_TYPE),
        }
    }

    fn tag(&self) -> String {
        Tag::new(self.message.app, self.id, self.collapse_key.as_deref()).to_string()
    }
}

/// Displayed as 32 hexadecimal digits, which every service accepts as the name under which a wake replaces another.
struct Tag(u128);

impl Tag {
    fn new(app: AppId, id: PushId, collapse_key: Option<&str>) -> Self {
        let mut name = String::with_capacity(64);
        match collapse_key {
            Some(key) => write!(name, "{app}/key/{key}"),
            None => write!(name, "{app}/push/{id}"),
        }
        .expect("a string takes any text");
        let hash = digest(&SHA256, name.as_bytes());
        Self(hash.as_ref()[..16].iter().fold(0, |tag, &byte| tag << 8 | u128::from(byte)))
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// Returns the documented JSON without the topic and content, which MQTT carries itself. `wave` is the id that the
/// terminal sees over MQTT.
///
/// The text is printable ASCII, because a collapse key may have characters at which MQTT clients disconnect (section 1.5.4).
pub fn metadata_text(app: AppId, wave: PushId, metadata: &PushMetadata) -> String {
    let mut text = String::with_capacity(160);
    write_metadata(&mut text, app, wave, metadata).expect("a string takes any text");
    text
}

fn write_metadata(text: &mut String, app: AppId, wave: PushId, metadata: &PushMetadata) -> fmt::Result {
    let PushMetadata { id, time_ms, expires_at_ms, urgent, ref collapse_key, is_recalled: _ } = *metadata;
    text.push('{');
    if let Some(key) = collapse_key {
        text.push_str(r#""collapse_key":"#);
        for unit in Value::from(key.as_str()).to_string().encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte @ b' '..=b'~') => text.push(byte.into()),
                _ => write!(text, "\\u{unit:04x}")?,
            }
        }
        text.push(',');
    }
    let tag = Tag::new(app, id, collapse_key.as_deref());
    write!(
        text,
        r#""expires":{expires_at_ms},"id":"{id}","tag":"{tag}","time":{time_ms},"urgent":{urgent}"#
    )?;
    if wave != id {
        write!(text, r#","wave":"{wave}""#)?;
    }
    text.write_char('}')
}

#[cfg(test)]
mod tests {
    use cluster_proto::{MessageProperties, PushKind, Qos};

    use super::*;

    /// Returns the text, and the JSON of the envelope.
    fn both(wave: u64, collapse_key: Option<&str>) -> (String, Value) {
        let (id, wave, app) = (PushId(42), PushId(wave), AppId(3));
        let (time_ms, expires_at_ms, urgent) = (7, u64::MAX, wave != id);
        let collapse_key = collapse_key.map(str::to_owned);
        let message = Arc::new(Message {
            app,
            kind: PushKind::Identity,
            topic: "t".to_owned(),
            qos: Qos::AtLeastOnce,
            payload: "x".into(),
            properties: MessageProperties::default(),
            retain: false,
            tells_expiry: false,
            publisher: None,
        });
        let metadata = PushMetadata { id, time_ms, expires_at_ms, urgent, collapse_key, is_recalled: false };
        let text = metadata_text(app, wave, &metadata);
        let collapse_key = metadata.collapse_key;
        (text, Envelope { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message }.metadata())
    }

    #[test]
    fn the_text_for_mqtt_is_the_compact_json_of_the_envelope() {
        for (wave, collapse_key) in [(42, None), (43, None), (42, Some("")), (43, Some("a \"b\"\\\n\0"))] {
            let (text, json) = both(wave, collapse_key);
            assert_eq!(text, json.to_string());
        }
    }

    #[test]
    fn any_collapse_key_survives_as_printable_ascii() {
        let (text, json) = both(42, Some("\u{7f}\u{85}\u{ffff}\u{1f514}"));
        assert!(text.starts_with(r#"{"collapse_key":"\u007f\u0085\uffff\ud83d\udd14","#), "{text}");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), json);
    }
}
