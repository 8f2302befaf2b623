//! The arguments of the commands that configure an app: its quotas and webhooks.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The configuration of a webhook, which receives an app's receipt or event stream.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// The receiver's `http` or `https` URL.
    pub url: String,
    /// The key that signs requests. It is replicated within the control group, is returned only to the caller that sets
    /// it, and is never logged.
    pub secret: Bytes,
    /// Whether to send terminal ids instead of sets of terminal numbers.
    pub expand: bool,
    /// The [codes](crate::receipts::ReceiptKind::code) of the receipt kinds to send, ascending. If empty, all kinds are
    /// sent.
    pub kinds: Vec<u8>,
}

impl std::fmt::Debug for Webhook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { url, expand, kinds, .. } = self;
        let mut debug = f.debug_struct("Webhook");
        debug.field("url", url).field("expand", expand).field("kinds", kinds).finish_non_exhaustive()
    }
}

/// A replaced webhook secret, which signs requests alongside the new one for a while. It is as confidential as
/// [`Webhook::secret`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldSecret {
    /// The replaced secret.
    pub secret: Bytes,
    /// When the secret stops signing, in milliseconds of log time.
    pub until_ms: u64,
}

impl std::fmt::Debug for OldSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OldSecret").field("until_ms", &self.until_ms).finish_non_exhaustive()
    }
}

/// The quotas of an app. 0 means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quotas {
    /// The maximum number of registered terminals.
    pub terminals: u64,
    /// The maximum number of connections in the whole cluster.
    pub connections: u64,
    /// The maximum number of pushes accepted per second, including PUBLISH packets with QoS 1 or 2.
    pub pushes_per_s: u64,
    /// The number of pushes accepted in a burst before the rate limit applies; 0 means one second's worth.
    pub pushes_burst: u64,
    /// The maximum number of bytes in retained messages and in the messages of unpurged pushes.
    pub stored_bytes: u64,
}

/// A change to an app's [`Quotas`]. `None` leaves a quota unchanged, and 0 removes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaChange {
    /// The new [`Quotas::terminals`].
    pub terminals: Option<u64>,
    /// The new [`Quotas::connections`].
    pub connections: Option<u64>,
    /// The new [`Quotas::pushes_per_s`].
    pub pushes_per_s: Option<u64>,
    /// The new [`Quotas::pushes_burst`].
    pub pushes_burst: Option<u64>,
    /// The new [`Quotas::stored_bytes`].
    pub stored_bytes: Option<u64>,
}

impl Quotas {
    /// Returns these quotas with the change applied.
    pub fn changed(self, change: &QuotaChange) -> Self {
        Self {
            terminals: change.terminals.unwrap_or(self.terminals),
            connections: change.connections.unwrap_or(self.connections),
            pushes_per_s: change.pushes_per_s.unwrap_or(self.pushes_per_s),
            pushes_burst: change.pushes_burst.unwrap_or(self.pushes_burst),
            stored_bytes: change.stored_bytes.unwrap_or(self.stored_bytes),
        }
    }
}
