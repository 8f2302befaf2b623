//! Keeps Google's access token, which it gets for a service account's JWT (RFC 7523) or by [federation](super::federation).

use std::time::Duration;

use http::{HeaderValue, Request, header};
use serde_json::json;
use tokio::{sync::Mutex, time::Instant};

use super::{
    Server,
    federation::Federation,
    grant::{Grant, LIFE_S, SCOPE},
    replies::{self, LOGIN_RETRY},
};
use crate::{Response, keys::RsaKey};

const AUDIENCE: &str = "https://oauth2.googleapis.com/token";
const GRANT_TYPE: &str = "urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer";
/// How long a failed login is reused, so that a thousand waiting wakes cause one.
const FAILURE_KEPT: Duration = Duration::from_secs(2);

pub(super) enum Login {
    Key { server: Server, email: String, key_id: Option<String>, key: RsaKey },
    Federated(Federation),
}

pub(super) struct OAuth {
    login: Box<Login>,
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
    pub(super) fn new(login: Login) -> Self {
        Self { login: Box::new(login), state: Mutex::default() }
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

    async fn log_in(&self, now_ms: u64) -> Result<Token, Response> {
        let now_s = now_ms / 1000;
        let granted = match &*self.login {
            Login::Federated(federation) => federation.log_in(now_ms).await?,
            Login::Key { server, email, key_id, key } => {
                let mut head = json!({ "alg": "RS256", "typ": "JWT" });
                if let Some(id) = key_id {
                    head["kid"] = id.as_str().into();
                }
                let claims = json!({ "iss": email, "scope": SCOPE, "aud": AUDIENCE, "iat": now_s, "exp": now_s + LIFE_S });
                let jwt = key.jwt(&head, &claims).map_err(replies::cannot_sign)?;
                let request = || {
                    Request::post(server.url.join("token"))
                        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
                };
                let reply = server
                    .pool
                    .send(request, format!("grant_type={GRANT_TYPE}&assertion={jwt}").into())
                    .await;
                Grant::of(reply, "refused the service account: check its key and the node's clock", now_ms)?
            }
        };
        Ok(Token { authorization: granted.authorization, renew_at_s: now_s + granted.life_s * 9 / 10 })
    }
}
