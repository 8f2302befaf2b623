//! Web Push and UnifiedPush (RFC 8030), with VAPID (RFC 8292).

use std::{num::NonZeroUsize, sync::Arc};

use cluster_proto::wake::Unwakeable;
use http::{HeaderName, HeaderValue, Request, header};
use lru::LruCache;
use parking_lot::Mutex;
use serde_json::json;

use super::{
    attempt::Attempt,
    replies::{self, LOGIN_RETRY, Meaning, OUTAGE_RETRY, QUOTA_RETRY, RECONNECT},
};
use crate::{
    Response, Verdict,
    endpoint::{Endpoint, origin_of},
    keys::EcKey,
    transport::{AccountLimits, Connector, Peer, Pool, Reply},
};

const ORIGINS_MAX: NonZeroUsize = NonZeroUsize::new(256).expect("not zero");
/// Half of the 24 hours allowed, which tolerates wrong clocks.
const TOKEN_LIFE_S: u64 = 12 * 3600;
/// Apple asks for at most one new token an hour.
const TOKEN_RENEWAL_S: u64 = 6 * 3600;

const TTL: HeaderName = HeaderName::from_static("ttl");
const URGENCY: HeaderName = HeaderName::from_static("urgency");
const TOPIC: HeaderName = HeaderName::from_static("topic");

/// The reasons that Apple documents. A terminal chose the server, so no other text of a response is shown.
const REASONS: [&str; 17] = [
    "BadAuthorizationHeader",
    "BadJwtToken",
    "BadPath",
    "BadTtl",
    "BadUrgency",
    "BadVapidPublicKey",
    "BadWebPushRequest",
    "BadWebPushTopic",
    "IdleTimeout",
    "InternalServerError",
    "MethodNotAllowed",
    "PayloadTooLarge",
    "ServiceUnavailable",
    "Shutdown",
    "TooManyRequests",
    "Unregistered",
    "VapidPkHashMismatch",
];

pub(super) struct WebPush {
    subject: String,
    key: EcKey,
    connector: Arc<Connector>,
    limits: Arc<AccountLimits>,
    origins: Mutex<LruCache<String, Origin>>,
}

struct Origin {
    pool: Arc<Pool>,
    /// When it was signed, and the header's value.
    authorization: Option<(u64, HeaderValue)>,
}

impl WebPush {
    pub(super) fn new(
        subject: String,
        key: EcKey,
        connector: Arc<Connector>,
        limits: Arc<AccountLimits>,
    ) -> Self {
        Self { subject, key, connector, limits, origins: Mutex::new(LruCache::new(ORIGINS_MAX)) }
    }

    pub(super) async fn send(&self, url: &str, attempt: &Attempt<'_>) -> Result<Response, Response> {
        let (pool, authorization) = self.origin(origin_of(url), attempt.now_ms / 1000)?;
        let body = attempt.encrypt(attempt.texts.web_push())?;
        // Android holds back messages of normal urgency while it dozes.
        let is_high = attempt.texts.is_visible || attempt.envelope.urgent;
        let request = || {
            let request = Request::post(url)
                .header(header::AUTHORIZATION, &authorization)
                .header(header::CONTENT_ENCODING, HeaderValue::from_static("aes128gcm"))
                .header(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"))
                // Microsoft's service refuses 0.
                .header(TTL, attempt.ttl_s().max(1))
                .header(URGENCY, HeaderValue::from_static(if is_high { "high" } else { "normal" }));
            // A service may throttle the messages that can replace each other.
            let has_topic = attempt.texts.has_collapse_key || attempt.collapse_visible;
            if has_topic { request.header(TOPIC, &attempt.texts.tag) } else { request }
        };
        let reply = pool.send(request, body.into()).await?;
        let json = reply.json();
        let reason = REASONS.into_iter().find(|known| json["reason"] == *known).unwrap_or_default();
        // ntfy has a code for each of its limits, some of which are for one subscriber.
        let is_for_one =
            reason == "TooManyRequests" || json["code"].as_u64().is_some_and(|code| code / 100 == 429);
        let meaning = meaning(&reply, reason, is_for_one, attempt.now_ms);
        Ok(replies::describe("the Web Push service", &reply, reason, meaning))
    }

    fn origin(&self, name: &str, now_s: u64) -> Result<(Arc<Pool>, HeaderValue), Response> {
        let mut origins = self.origins.lock();
        let origin = origins.try_get_or_insert_mut_ref(name, || {
            let endpoint = Endpoint::parse_untrusted(name)
                .map_err(|why| Verdict::Failed(Unwakeable::AddressForbidden).because(why))?;
            let pool = Pool::new(&self.connector, &endpoint, Peer::Untrusted, &self.limits);
            Ok(Origin { pool, authorization: None })
        })?;
        let (_, authorization) = match &mut origin.authorization {
            Some(kept) if kept.0.abs_diff(now_s) < TOKEN_RENEWAL_S => kept,
            stale => {
                let claims = json!({ "aud": name, "exp": now_s + TOKEN_LIFE_S, "sub": self.subject });
                let jwt = self
                    .key
                    .jwt(&json!({ "typ": "JWT", "alg": "ES256" }), &claims)
                    .map_err(replies::cannot_sign)?;
                let value = format!("vapid t={jwt}, k={}", self.key.public_base64());
                stale.insert((now_s, value.try_into().expect("base64 is valid in a header")))
            }
        };
        Ok((origin.pool.clone(), authorization.clone()))
    }
}

/// `is_for_one`: a limit in the reply may concern only this address.
fn meaning(reply: &Reply, reason: &str, is_for_one: bool, now_ms: u64) -> Meaning {
    const REJECTED: Verdict = Verdict::Failed(Unwakeable::AddressRejected);
    const WRONG_KEY: Meaning =
        (REJECTED, "rejected the app's key: the terminal may have subscribed with another");
    let wait = |default| reply.retry_after(now_ms).unwrap_or(default);
    let one_waits = (Verdict::RetryAddress(wait(QUOTA_RETRY)), "asks for fewer wakes to this device");
    match reply.status {
        200..=299 if reply.has_header("x-wns-status", "dropped") => {
            (Verdict::Failed(Unwakeable::MessageRejected), "has dropped the message")
        }
        200..=299 if reply.has_header("x-wns-status", "channelthrottled") => one_waits,
        429 if is_for_one => one_waits,
        400 if reason == "IdleTimeout" => {
            reply.retire_connection();
            (Verdict::RetryService(RECONNECT), "refused the connection, which is replaced")
        }
        300..=399 => (REJECTED, "responded with a redirect, which is not followed"),
        400 if reason == "VapidPkHashMismatch" => WRONG_KEY,
        403 if reason == "BadJwtToken" => {
            (Verdict::RetryService(LOGIN_RETRY), "refused the login: check the subject and the node's clock")
        }
        401 | 403 => WRONG_KEY,
        404 | 410 => replies::GONE,
        // Microsoft's service throttles with this status.
        406 => (Verdict::RetryService(wait(QUOTA_RETRY)), "asks for fewer requests"),
        // Mozilla's service may say this after it has stored the message.
        503 => (Verdict::Unknown(wait(OUTAGE_RETRY)), "is unavailable, but may have accepted the wake"),
        // ntfy says this of a topic that has had no subscriber recently, so the other addresses need not wait.
        507 => (Verdict::RetryAddress(wait(QUOTA_RETRY)), "cannot store a message for this address now"),
        _ => replies::by_status(reply, now_ms, OUTAGE_RETRY),
    }
}
