//! One wake for one address.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use cluster_proto::wake::{AddressRow, Unwakeable};

use crate::{Envelope, Response, Verdict, encryption, texts::Texts};

/// FCM's limit, which is the shortest.
const TTL_MAX_S: u64 = 28 * 24 * 3600;

pub(super) struct Attempt<'a> {
    pub(super) to: &'a AddressRow,
    pub(super) envelope: &'a Envelope,
    pub(super) texts: &'a Texts,
    pub(super) now_ms: u64,
}

impl Attempt<'_> {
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
