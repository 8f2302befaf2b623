//! The Apple Push Notification service, with provider tokens.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use cluster_proto::wake::Unwakeable;
use http::{Request, header};
use parking_lot::Mutex;
use serde_json::json;

use super::{
    Server,
    attempt::Attempt,
    replies::{self, LOGIN_RETRY, QUOTA_RETRY, RECONNECT},
};
use crate::{Response, Verdict, keys::EcKey, transport::Reply};

/// Apple refuses a new token within 20 minutes of the last, and one that is older than 60.
const TOKEN_AGE_MIN_S: u64 = 20 * 60;
const TOKEN_RENEWAL_S: u64 = 40 * 60;
/// Apple asks for this wait before a message that got a 5xx is sent again.
const OUTAGE_RETRY: Duration = Duration::from_secs(15 * 60);

pub(super) struct Apns {
    pub(super) production: Environment,
    pub(super) sandbox: Environment,
    pub(super) topic: String,
}

pub(super) struct Environment {
    pub(super) server: Server,
    /// Both environments may share one.
    pub(super) signer: Arc<Signer>,
}

pub(super) struct Signer {
    key: EcKey,
    key_id: String,
    team_id: String,
    /// When it was signed, and the header's value.
    token: Mutex<Option<(u64, String)>>,
}

impl Apns {
    pub(super) async fn send(
        &self,
        Environment { server, signer }: &Environment,
        device: &str,
        attempt: &Attempt<'_>,
    ) -> Result<Response, Response> {
        let now_s = attempt.now_ms / 1000;
        let json = attempt.texts.apns(attempt.sealed()?.as_deref());
        // An override may have added or removed the alert.
        let is_alert = ["alert", "badge", "sound"].iter().any(|name| json["aps"].get(name).is_some());
        let headers = &attempt.texts.apns_headers(is_alert, attempt.lifetime());
        let body = Bytes::from(json.to_string());
        let post = |authorization: &str| {
            let authorization = authorization.to_owned();
            let request = move || {
                let request = Request::post(server.url.join(&format!("3/device/{device}")))
                    .header(header::AUTHORIZATION, &authorization)
                    .header("apns-topic", &self.topic);
                headers.iter().fold(request, |request, (name, value)| request.header(*name, value))
            };
            server.pool.send(request, body.clone())
        };
        let authorization = signer.authorization(now_s, TOKEN_RENEWAL_S)?;
        let mut reply = post(&authorization).await?;
        if reply.status == 503 && reply.json()["reason"] == "Shutdown" {
            // Only this connection's server is stopping.
            reply.retire_connection();
            reply = post(&authorization).await?;
        }
        if reply.status == 403 && reply.json()["reason"] == "ExpiredProviderToken" {
            // After a refusal, Apple may limit the connection to one stream.
            reply.retire_connection();
            let renewed = signer.authorization(now_s, TOKEN_AGE_MIN_S)?;
            if renewed != authorization {
                reply = post(&renewed).await?;
            }
        }
        Ok(interpret(&reply, attempt))
    }
}

impl Signer {
    pub(super) fn new(key: EcKey, key_id: String, team_id: String) -> Self {
        Self { key, key_id, team_id, token: Mutex::default() }
    }

    /// Returns a token that was signed less than `age_max_s` ago.
    fn authorization(&self, now_s: u64, age_max_s: u64) -> Result<String, Response> {
        let mut token = self.token.lock();
        if let Some((_, kept)) = token.as_ref().filter(|(signed_s, _)| signed_s.abs_diff(now_s) < age_max_s) {
            return Ok(kept.clone());
        }
        let head = json!({ "alg": "ES256", "kid": self.key_id });
        let jwt = self
            .key
            .jwt(&head, &json!({ "iss": self.team_id, "iat": now_s }))
            .map_err(replies::cannot_sign)?;
        Ok(token.insert((now_s, format!("bearer {jwt}"))).1.clone())
    }
}

fn interpret(reply: &Reply, attempt: &Attempt<'_>) -> Response {
    const REJECTED: Verdict = Verdict::Failed(Unwakeable::AddressRejected);
    let json = reply.json();
    let reason = replies::code(&json["reason"]);
    let meaning = match (reply.status, reason) {
        (410, _) if json["timestamp"].as_u64().is_some_and(|at_ms| at_ms < attempt.to.set_at_ms) => (
            Verdict::Failed(Unwakeable::MessageRejected),
            "says that the address had ended, but it was registered again since and is kept",
        ),
        (410, _) => replies::GONE,
        (400, "BadDeviceToken") => (REJECTED, "does not know the token: check whether it is for the sandbox"),
        (400, "DeviceTokenNotForTopic") => {
            (REJECTED, "says that the token is for another app: check the topic")
        }
        (400, "IdleTimeout") | (429, "TooManyProviderTokenUpdates") | (503, "Shutdown") => {
            reply.retire_connection();
            (Verdict::RetryService(RECONNECT), "refused the connection, which is replaced")
        }
        (400, "TopicDisallowed" | "BadTopic" | "MissingTopic") => (
            Verdict::RetryService(LOGIN_RETRY),
            "refused the topic: check it, and that the key may send to it",
        ),
        (403, "Forbidden") => (Verdict::Failed(Unwakeable::MessageRejected), "does not allow this message"),
        (403, "BadEnvironmentKeyInToken" | "BadEnvironmentKeyIdInToken") => {
            (REJECTED, "says that the key is not for this address's environment (sandbox or production)")
        }
        (403, _) => {
            reply.retire_connection();
            (
                Verdict::RetryService(LOGIN_RETRY),
                "refused the login: check the key, its id, the team and the node's clock",
            )
        }
        (429, _) => (
            Verdict::RetryAddress(reply.retry_after(attempt.now_ms).unwrap_or(QUOTA_RETRY)),
            "asks for fewer wakes to this device",
        ),
        (503, _) => {
            reply.retire_connection();
            let asked = reply.retry_after(attempt.now_ms);
            (asked.map_or(Verdict::RetryWake(OUTAGE_RETRY), Verdict::RetryService), "is unavailable")
        }
        _ => replies::by_status(reply, attempt.now_ms, OUTAGE_RETRY),
    };
    replies::describe("APNs", reply, reason, meaning)
}
