//! One wake for one address.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use cluster_proto::wake::{AddressRow, Unwakeable};

use crate::{
    Content, Envelope, Response, Verdict, encryption,
    texts::{Lifetime, Texts},
};

/// FCM's limit, which is the shortest.
const TTL_MAX_S: u64 = 28 * 24 * 3600;

pub(super) struct Attempt<'a> {
    pub(super) to: &'a AddressRow,
    pub(super) envelope: &'a Envelope,
    pub(super) texts: &'a Texts,
    pub(super) now_ms: u64,
    /// See [`crate::Options::collapse_visible`].
    pub(super) collapse_visible: bool,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(to: &'a AddressRow, content: &'a Content, now_ms: u64) -> Result<Self, Response> {
        if !content.is_fit_for(&to.address) {
            return Err(Verdict::Failed(Unwakeable::MessageRejected)
                .because("a native address gets only notifications"));
        }
        Ok(Self {
            to,
            envelope: &content.envelope,
            texts: content.texts(&to.address),
            now_ms,
            collapse_visible: false,
        })
    }

    pub(super) fn lifetime(&self) -> Lifetime {
        Lifetime { ttl_s: self.ttl_s(), now_s: self.now_ms / 1000 }
    }

    /// Returns the remaining time to live, rounded down so that a wake does not outlive its push.
    pub(super) fn ttl_s(&self) -> u64 {
        (self.envelope.expires_at_ms.saturating_sub(self.now_ms) / 1000).min(TTL_MAX_S)
    }

    pub(super) fn encrypt(&self, text: &str) -> Result<Vec<u8>, Response> {
        let key = self.to.address.key.as_ref();
        key.and_then(|key| encryption::encrypt(key, text.as_bytes()).ok()).ok_or_else(|| {
            Verdict::Failed(Unwakeable::MessageRejected)
                .because("cannot encrypt the message: it is too large, or the terminal's key is invalid")
        })
    }

    /// Returns the encrypted envelope for FCM and APNs, if the form has one.
    pub(super) fn sealed(&self) -> Result<Option<String>, Response> {
        if !self.texts.form.is_sealed() {
            return Ok(None);
        }
        Ok(Some(BASE64_STANDARD.encode(self.encrypt(&self.texts.envelope.to_string())?)))
    }
}
