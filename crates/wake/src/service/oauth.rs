//! Exchanges a service account's JWT for Google's access token (RFC 7523).

use std::time::Duration;

use http::{HeaderValue, Request, header};
use serde_json::json;
use tokio::{sync::Mutex, time::Instant};

use super::{
    Server,
    replies::{self, LOGIN_RETRY, OUTAGE_RETRY},
};
use crate::{Response, Verdict, keys::RsaKey};

const AUDIENCE: &str = "https://oauth2.googleapis.com/token";
const SCOPE: &str = "https://www.googleapis.com/auth/firebase.messaging";
const GRANT_TYPE: &str = "urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer";
const LIFE_S: u64 = 3600;
/// How long a failed login is reused, so that a thousand waiting wakes cause one.
const FAILURE_KEPT: Duration = Duration::from_secs(2);

pub(super) struct OAuth {
    server: Server,
    email: String,
    key_id: Option<String>,
    key: RsaKey,
    /// Held during a login.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    token: Option<Token>,
    failure: Option<(Instant, Response)>,
    discarded_at: Option<Instant>,
}

struct Token {
    authorization: HeaderValue,
    renew_at_s: u64,
}

impl OAuth {
    pub(super) fn new(server: Server, email: String, key_id: Option<String>, key: RsaKey) -> Self {
        Self { server, email, key_id, key, state: Mutex::default() }
    }

    /// Returns the `Authorization` header. A `refused` token is replaced, but at most one a minute.
    pub(super) async fn authorization(
        &self,
        now_ms: u64,
        refused: Option<&HeaderValue>,
    ) -> Result<HeaderValue, Response> {
        let asked_at = Instant::now();
        let mut state = self.state.lock().await;
        if state.discarded_at.is_none_or(|at| at.elapsed() >= LOGIN_RETRY)
            && state.token.take_if(|token| Some(&token.authorization) == refused).is_some()
        {
            state.discarded_at = Some(Instant::now());
        }
        if let Some(token) = state.token.as_ref().filter(|token| now_ms / 1000 < token.renew_at_s) {
            return Ok(token.authorization.clone());
        }
        if let Some((_, failure)) = state.failure.as_ref().filter(|(at, _)| asked_at < *at + FAILURE_KEPT) {
            return Err(failure.clone());
        }
        match Box::pin(self.log_in(now_ms)).await {
            Ok(token) => Ok(state.token.insert(token).authorization.clone()),
            Err(failure) => Err(state.failure.insert((Instant::now(), failure)).1.clone()),
        }
    }

    /// Every failure is `RetryService`, because no wake was sent.
    async fn log_in(&self, now_ms: u64) -> Result<Token, Response> {
        let now_s = now_ms / 1000;
        let mut head = json!({ "alg": "RS256", "typ": "JWT" });
        if let Some(id) = &self.key_id {
            head["kid"] = id.as_str().into();
        }
        let claims = json!({ "iss": self.email, "scope": SCOPE, "aud": AUDIENCE, "iat": now_s, "exp": now_s + LIFE_S });
        let jwt = self.key.jwt(&head, &claims).map_err(replies::cannot_sign)?;
        let request = || {
            Request::post(self.server.url.join("token"))
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
        };
        let body = format!("grant_type={GRANT_TYPE}&assertion={jwt}");
        let reply = self.server.pool.send(request, body.into()).await.map_err(|failure| {
            let text = format!("cannot log in to Google: {}", failure.text);
            Response { verdict: Verdict::RetryService(OUTAGE_RETRY), text, ..failure }
        })?;
        let json = reply.json();
        if reply.status == 200
            && let Some(token) = json["access_token"].as_str()
            && let Ok(authorization) = format!("Bearer {token}").try_into()
        {
            let life_s = json["expires_in"].as_u64().unwrap_or(LIFE_S).clamp(60, LIFE_S);
            return Ok(Token { authorization, renew_at_s: now_s + life_s * 9 / 10 });
        }
        let (wait, words) = match reply.status {
            400..=403 => (LOGIN_RETRY, "refused the service account: check its key and the node's clock"),
            _ => (OUTAGE_RETRY, "issued no access token"),
        };
        let verdict = Verdict::RetryService(reply.retry_after(now_ms).unwrap_or(wait));
        Err(replies::describe("Google", &reply, replies::code(&json["error"]), (verdict, words)))
    }
}
