//! Logs in to Google without a key, by workload identity federation: a token in a file on the node is exchanged for a
//! federated token (RFC 8693), and that for the token of a service account.

use http::{Request, header};
use serde_json::json;

use super::{
    Server,
    grant::{Grant, SCOPE},
    replies::OUTAGE_RETRY,
};
use crate::{Response, Verdict, credentials::google::ExternalAccount};

pub(super) struct Federation {
    pub(super) sts: Server,
    pub(super) iam: Server,
    pub(super) account: ExternalAccount,
}

impl Federation {
    pub(super) async fn log_in(&self, now_ms: u64) -> Result<Grant, Response> {
        let body = json!({
            "grantType": "urn:ietf:params:oauth:grant-type:token-exchange",
            "audience": self.account.audience,
            "scope": "https://www.googleapis.com/auth/cloud-platform",
            "requestedTokenType": "urn:ietf:params:oauth:token-type:access_token",
            "subjectTokenType": "urn:ietf:params:oauth:token-type:jwt",
            "subjectToken": self.subject_token().await?,
        });
        let post = |url: &str| Request::post(url).header(header::CONTENT_TYPE, "application/json");
        let url = self.sts.url.join("v1/token");
        let reply = self.sts.pool.send(|| post(&url), body.to_string().into()).await;
        let federated =
            Grant::of(reply, "refused the node's token: check the identity pool's provider", now_ms)?;

        let url = self
            .iam
            .url
            .join(&format!("v1/projects/-/serviceAccounts/{}:generateAccessToken", self.account.email));
        let request = || post(&url).header(header::AUTHORIZATION, &federated.authorization);
        let reply = self.iam.pool.send(request, json!({ "scope": [SCOPE] }).to_string().into()).await;
        Grant::of(
            reply,
            "refused the service account: give the node's identity the role Workload Identity User",
            now_ms,
        )
    }

    /// Only a JWT is sent, so that no other file can be made to leave the node.
    async fn subject_token(&self) -> Result<String, Response> {
        let file = self.account.file.clone();
        let text = tokio::task::spawn_blocking(move || carillon_text::read(file.as_ref())).await;
        let token = text.ok().and_then(Result::ok).map(|text| text.trim().to_owned());
        let is_jwt = |token: &String| {
            token.starts_with("eyJ")
                && token.split('.').count() == 3
                && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        };
        token.filter(is_jwt).ok_or_else(|| {
            let why = format!(
                "cannot log in to Google: {} is missing on the node, or holds no JWT",
                self.account.file
            );
            Verdict::RetryService(OUTAGE_RETRY).because(why).local()
        })
    }
}
