//! Encodes the wakes for an app's own receiver. The crate `outbound` signs and posts them, like other webhooks.

use std::fmt;

use cluster_proto::wake::{AddressRow, Form, NativeApp, Service};
use serde_json::{Value, json};

use super::attempt::Attempt;
use crate::{Content, Response, notification::without_empty};

/// Where an app's wakes for other vendors are posted.
pub struct Receiver {
    /// May contain a secret.
    pub url: String,
    /// Signs the requests.
    pub secret: Vec<u8>,
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").finish_non_exhaustive()
    }
}

impl Content {
    /// Returns the documented JSON of one wake, without its key and terminal.
    pub fn webhook_item(&self, to: &AddressRow, now_ms: u64) -> Result<Value, Response> {
        let attempt = Attempt::new(to, self, now_ms)?;
        let Attempt { envelope, texts, .. } = attempt;
        let sealed = attempt.sealed()?;
        Ok(without_empty(json!({
            "push": envelope.id.0,
            "token": to.address.target.channel().map(|(_, token)| token),
            "expires_at_ms": envelope.expires_at_ms,
            "tag": texts.tag,
            "urgent": envelope.urgent,
            "visible": texts.is_visible,
            "category": self.category,
            "notification": texts.notification.as_ref().filter(|_| texts.form == Form::Plain),
            "sdk": to.address.target.native().map(|app| if app == NativeApp::OneSignal { "onesignal" } else { "platform" }),
            "data": texts.native.is_none().then(|| texts.data(sealed.as_deref())),
            "options": texts.patched(Value::Null, Service::Webhook),
        })))
    }
}
