//! Reads Google's replies to a login.

use http::HeaderValue;

use super::replies::{self, LOGIN_RETRY, OUTAGE_RETRY};
use crate::{Response, Verdict, transport::Reply};

pub(super) const SCOPE: &str = "https://www.googleapis.com/auth/firebase.messaging";
/// The usual and longest life of a token.
pub(super) const LIFE_S: u64 = 3600;

/// An access token.
pub(super) struct Grant {
    pub(super) authorization: HeaderValue,
    pub(super) life_s: u64,
}

impl Grant {
    /// `refused` says what to check after a refusal. Every failure is `RetryService`, because no wake was sent.
    pub(super) fn of(
        reply: Result<Reply, Response>,
        refused: &'static str,
        now_ms: u64,
    ) -> Result<Self, Response> {
        let reply = reply.map_err(|failure| {
            let text = format!("cannot log in to Google: {}", failure.text);
            Response { verdict: Verdict::RetryService(OUTAGE_RETRY), text, ..failure }
        })?;
        let json = reply.json();
        if reply.status == 200
            && let Some(token) = json["access_token"].as_str().or(json["accessToken"].as_str())
            && let Ok(authorization) = format!("Bearer {token}").try_into()
        {
            return Ok(Self {
                authorization,
                life_s: json["expires_in"].as_u64().unwrap_or(LIFE_S).clamp(60, LIFE_S),
            });
        }
        let (wait, words) = match reply.status {
            400..=404 => (LOGIN_RETRY, refused),
            _ => (OUTAGE_RETRY, "issued no access token"),
        };
        let verdict = Verdict::RetryService(reply.retry_after(now_ms).unwrap_or(wait));
        Err(replies::describe("Google", &reply, replies::code(&json["error"]), (verdict, words)))
    }
}
