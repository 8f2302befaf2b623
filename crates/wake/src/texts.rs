//! What a terminal receives through each service, and whether it fits.

use std::sync::OnceLock;

use cluster_proto::wake::Form;
use serde_json::{Value, json};

use crate::{Invalid, encryption::OVERHEAD, endpoint::Endpoint};

/// Mozilla's bridge to Android takes 2,744 bytes, the least of all Web Push services.
const WEB_PUSH_LEN_MAX: usize = 2744 - OVERHEAD;
/// The limit of FCM's data and of APNs' body.
const NATIVE_LEN_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct Texts {
    pub(crate) form: Form,
    /// Null for a signal.
    pub(crate) envelope: Value,
    /// What the services may read in every form.
    pub(crate) signal: Value,
    pub(crate) tag: String,
    pub(crate) placeholder: String,
    /// Whether the terminal shows something. The services penalise high priority otherwise.
    pub(crate) is_visible: bool,
    pub(crate) web_push: OnceLock<String>,
}

impl Texts {
    /// Returns the text to encrypt for Web Push.
    pub(crate) fn web_push(&self) -> &str {
        self.web_push.get_or_init(|| self.encode_web_push())
    }

    fn encode_web_push(&self) -> String {
        if self.form == Form::Signal {
            return self.signal.to_string();
        }
        if self.envelope["notification"]["title"].is_string() {
            let declarative = self.declarative().filter(|text| text.len() <= WEB_PUSH_LEN_MAX);
            return declarative.unwrap_or_else(|| self.envelope.to_string());
        }
        // A browser must show something for every push.
        let mut envelope = self.envelope.clone();
        envelope["placeholder"] = self.placeholder.as_str().into();
        envelope.to_string()
    }

    /// Safari shows this even if the worker fails. Its worker sees only `notification`, so the envelope is in there.
    fn declarative(&self) -> Option<String> {
        let link =
            self.envelope["notification"]["link"].as_str().filter(|_| self.form == Form::Declarative)?;
        Endpoint::parse(link.split('#').next()?).ok()?;
        let mut notification = self.title_and_body();
        notification["navigate"] = link.into();
        notification["tag"] = self.tag.as_str().into();
        // Safari 18.4 to 18.6 read this here, and later versions at the top level.
        notification["mutable"] = true.into();
        notification["data"] = self.envelope.clone();
        Some(json!({ "web_push": 8030, "mutable": true, "notification": notification }).to_string())
    }

    /// Returns FCM's `message.data`, which may hold only strings.
    pub(crate) fn fcm(&self, sealed: Option<&str>) -> Value {
        with_sealed(json!({ "carillon": self.readable().to_string() }), sealed)
    }

    /// Returns the body for APNs.
    pub(crate) fn apns(&self, sealed: Option<&str>) -> String {
        let alert = |alert| json!({ "alert": alert, "mutable-content": 1, "sound": "default" });
        let aps = match (self.is_visible, self.form) {
            (false, _) => json!({ "content-available": 1 }),
            (true, Form::Plain) => alert(self.title_and_body()),
            (true, Form::Sealed | Form::Declarative | Form::Signal) => {
                alert(json!({ "title": self.placeholder }))
            }
        };
        with_sealed(json!({ "aps": aps, "carillon": self.readable() }), sealed).to_string()
    }

    pub(crate) fn check_size(&self) -> Result<(), Invalid> {
        let sealed = self
            .form
            .is_sealed()
            .then(|| "A".repeat((self.envelope.to_string().len() + OVERHEAD).div_ceil(3) * 4));
        let sizes = [
            ("Web Push", self.web_push().len(), WEB_PUSH_LEN_MAX),
            ("APNs", self.apns(sealed.as_deref()).len(), NATIVE_LEN_MAX),
            ("FCM", self.fcm(sealed.as_deref()).to_string().len(), NATIVE_LEN_MAX),
        ];
        let Some((service, len, max)) = sizes.into_iter().find(|(_, len, max)| len > max) else {
            return Ok(());
        };
        let (field, advice) = match self.form {
            Form::Signal => ("placeholder", "shorten the placeholder"),
            Form::Sealed | Form::Declarative | Form::Plain => {
                ("payload", "shorten the message, or use the wake form `signal`")
            }
        };
        let why =
            format!("the wake is too large for {service}: {len} bytes with its metadata, of at most {max}");
        Err(Invalid::new(field, format!("{why}; {advice}")))
    }

    fn readable(&self) -> &Value {
        if self.form == Form::Plain { &self.envelope } else { &self.signal }
    }

    fn title_and_body(&self) -> Value {
        let notification = &self.envelope["notification"];
        let mut shown = json!({ "title": notification["title"].as_str().unwrap_or(&self.placeholder) });
        if let Some(body) = notification["body"].as_str() {
            shown["body"] = body.into();
        }
        shown
    }
}

fn with_sealed(mut json: Value, sealed: Option<&str>) -> Value {
    if let Some(sealed) = sealed {
        json["carillon_sealed"] = sealed.into();
    }
    json
}
