//! What a terminal receives through each service, and whether it fits.

use std::sync::OnceLock;

use cluster_proto::wake::{Form, NativeApp, Overrides, Service};
use serde_json::{Value, json};

use crate::{
    Invalid,
    encryption::OVERHEAD,
    endpoint::Endpoint,
    native::Native,
    notification::{Notification, without_empty},
    overrides::merge,
};

/// Mozilla's bridge to Android takes 2,744 bytes, the least of all Web Push services.
const WEB_PUSH_LEN_MAX: usize = 2744 - OVERHEAD;
/// The limit of FCM's data and of APNs' body.
const BODY_LEN_MAX: usize = 4096;
/// What FCM adds to a message that it passes on to APNs.
const FCM_MEMBERS_LEN: usize = 256;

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
    pub(crate) has_collapse_key: bool,
    /// `None` in the form `signal`.
    pub(crate) notification: Option<Notification>,
    /// For a native address: what shows the notification, and OneSignal's id of the push.
    pub(crate) native: Option<(NativeApp, String)>,
    pub(crate) overrides: Overrides,
    pub(crate) web_push: OnceLock<String>,
}

/// How long a service may keep a wake.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lifetime {
    pub(crate) ttl_s: u64,
    pub(crate) now_s: u64,
}

impl Texts {
    /// Returns the text to encrypt for Web Push.
    pub(crate) fn web_push(&self) -> &str {
        self.web_push.get_or_init(|| self.encode_web_push())
    }

    fn encode_web_push(&self) -> String {
        if let Some(native) = self.native() {
            return self.patched(native.web_push(), Service::WebPush).to_string();
        }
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

    /// Returns FCM's `message`, without the address. The token may be that of an Android phone, an iPhone or a browser.
    pub(crate) fn fcm(&self, sealed: Option<&str>, lifetime: Lifetime) -> Value {
        let mut message = self.native().map_or_else(|| self.fcm_for_library(sealed), |native| native.fcm());
        let priority = if self.is_visible { "high" } else { "normal" };
        message["android"]["priority"] = priority.into();
        message["android"]["ttl"] = format!("{}s", lifetime.ttl_s).into();
        if let Some(web) = message.get_mut("webpush") {
            web["headers"] = json!({ "TTL": lifetime.ttl_s.to_string(), "Urgency": priority });
        }
        if let Some(apns) = message.get_mut("apns") {
            let headers = self.apns_headers(self.is_visible, lifetime).into_iter();
            apns["headers"] = headers.collect();
        }
        let is_data_message = message.get("notification").is_none();
        let mut message = self.patched(message, Service::Fcm);
        // With either `notification`, Android would show the message without starting the app that must read it.
        if is_data_message && !self.overrides.0.is_empty() {
            merge(&mut message, &json!({ "notification": null, "android": { "notification": null } }));
        }
        message
    }

    fn fcm_for_library(&self, sealed: Option<&str>) -> Value {
        let data = self.data(sealed);
        let aps = self.aps();
        let fits_apns = data.to_string().len() + aps.to_string().len() + FCM_MEMBERS_LEN <= BODY_LEN_MAX;
        // FCM throttles messages that have a collapse key, so visible ones have none: the device replaces them by their
        // tag.
        let collapse_key = self.fcm_collapse_key().filter(|_| !self.is_visible);
        let apns = fits_apns.then(|| json!({ "payload": { "aps": aps } }));
        without_empty(
            json!({ "data": data, "android": without_empty(json!({ "collapse_key": collapse_key })), "apns": apns }),
        )
    }

    /// Returns the key under which FCM may keep only the last wake. Any signal fetches all that is owed.
    pub(crate) fn fcm_collapse_key(&self) -> Option<&str> {
        match self.form {
            Form::Signal if self.is_visible => Some("signal-high"),
            Form::Signal => Some("signal-normal"),
            _ => self.has_collapse_key.then_some(self.tag.as_str()),
        }
    }

    /// Returns what a library reads from FCM's `data`, which may hold only strings.
    pub(crate) fn data(&self, sealed: Option<&str>) -> Value {
        with_sealed(json!({ "carillon": self.readable().to_string() }), sealed)
    }

    /// Returns the body for APNs.
    pub(crate) fn apns(&self, sealed: Option<&str>) -> Value {
        let for_library = || with_sealed(json!({ "aps": self.aps(), "carillon": self.readable() }), sealed);
        self.patched(self.native().map_or_else(for_library, |native| native.apns()), Service::Apns)
    }

    pub(crate) fn apns_headers(
        &self,
        is_alert: bool,
        Lifetime { ttl_s, now_s }: Lifetime,
    ) -> [(&'static str, String); 4] {
        let (push_type, priority) = if is_alert { ("alert", "10") } else { ("background", "5") };
        [
            ("apns-push-type", push_type.to_owned()),
            ("apns-priority", priority.to_owned()),
            ("apns-expiration", if ttl_s == 0 { 0 } else { now_s + ttl_s }.to_string()),
            ("apns-collapse-id", self.tag.clone()),
        ]
    }

    fn aps(&self) -> Value {
        if !self.is_visible {
            return json!({ "content-available": 1 });
        }
        let mut aps =
            self.notification.as_ref().map_or_else(|| json!({ "sound": "default" }), Notification::aps);
        aps["mutable-content"] = 1.into();
        aps["alert"] = if self.form == Form::Plain {
            self.title_and_body()
        } else {
            json!({ "title": self.placeholder })
        };
        if let Some(shown) =
            self.notification.as_ref().filter(|it| self.form == Form::Plain && !it.thread.is_empty())
        {
            aps["thread-id"] = shown.thread.as_str().into();
        }
        aps
    }

    fn native(&self) -> Option<Native<'_>> {
        let ((app, uuid), notification) = self.native.as_ref().zip(self.notification.as_ref())?;
        let (id, tag, has_collapse_key) = (&self.signal["id"], self.tag.as_str(), self.has_collapse_key);
        Some(Native { app: *app, notification, id, tag, uuid, has_collapse_key })
    }

    /// Merges a service's override into `json`.
    pub(crate) fn patched(&self, mut json: Value, service: Service) -> Value {
        if let Some(Ok(patch)) = self.overrides.of(service).map(serde_json::from_str) {
            merge(&mut json, &patch);
        }
        json
    }

    pub(crate) fn check_size(&self) -> Result<(), Invalid> {
        let sealed = self
            .form
            .is_sealed()
            .then(|| "A".repeat((self.envelope.to_string().len() + OVERHEAD).div_ceil(3) * 4));
        let for_fcm = match self.overrides.of(Service::Fcm) {
            None if self.native.is_none() => self.data(sealed.as_deref()).to_string().len(),
            _ => {
                let message = self.fcm(sealed.as_deref(), Lifetime { ttl_s: 0, now_s: 0 });
                ["data", "notification"]
                    .iter()
                    .filter_map(|name| message.get(name))
                    .map(|it| it.to_string().len())
                    .sum()
            }
        };
        let sizes = [
            ("Web Push", self.web_push().len(), WEB_PUSH_LEN_MAX),
            ("APNs", self.apns(sealed.as_deref()).to_string().len(), BODY_LEN_MAX),
            ("FCM", for_fcm, BODY_LEN_MAX),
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
