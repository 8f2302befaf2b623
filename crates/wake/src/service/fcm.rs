//! Firebase Cloud Messaging, by its HTTP v1 API.

use bytes::Bytes;
use cluster_proto::wake::Unwakeable;
use http::{HeaderValue, Request, header};
use serde_json::{Value, json};

use super::{
    Server,
    attempt::Attempt,
    oauth::OAuth,
    replies::{self, LOGIN_RETRY, OUTAGE_RETRY},
};
use crate::{Response, Verdict, transport::Reply};

/// A 401 about the project's keys for Apple or Web Push, and not about our login.
const THIRD_PARTY: &str = "THIRD_PARTY_AUTH_ERROR";

pub(super) struct Fcm {
    pub(super) server: Server,
    pub(super) project: String,
    pub(super) oauth: OAuth,
}

impl Fcm {
    /// `field` is the member of the message that holds `address`.
    pub(super) async fn send(
        &self,
        field: &str,
        address: &str,
        attempt: &Attempt<'_>,
    ) -> Result<Response, Response> {
        let authorization = self.oauth.authorization(attempt.now_ms, None).await?;
        let mut message = attempt.texts.fcm(attempt.sealed()?.as_deref(), attempt.lifetime());
        if attempt.collapse_visible
            && message["android"].get("collapse_key").is_none()
            && let Some(key) = attempt.texts.fcm_collapse_key()
        {
            message["android"]["collapse_key"] = key.into();
        }
        message[field] = address.into();
        let body = Bytes::from(json!({ "message": message }).to_string());
        let url = self.server.url.join(&format!("v1/projects/{}/messages:send", self.project));
        let post = |authorization: &HeaderValue| {
            let (url, authorization) = (&url, authorization.clone());
            let request = move || {
                Request::post(url)
                    .header(header::AUTHORIZATION, &authorization)
                    .header(header::CONTENT_TYPE, "application/json")
            };
            self.server.pool.send(request, body.clone())
        };
        let mut reply = post(&authorization).await?;
        if reply.status == 401 && code(&reply.json()["error"]) != THIRD_PARTY {
            let renewed = self.oauth.authorization(attempt.now_ms, Some(&authorization)).await?;
            if renewed != authorization {
                reply = post(&renewed).await?;
            }
        }
        Ok(interpret(&reply, attempt.now_ms))
    }
}

fn interpret(reply: &Reply, now_ms: u64) -> Response {
    const REJECTED: Verdict = Verdict::Failed(Unwakeable::AddressRejected);
    let error = &reply.json()["error"];
    let meaning = match (reply.status, code(error)) {
        (400..=499, "UNREGISTERED") => replies::GONE,
        (400..=499, "SENDER_ID_MISMATCH") => (REJECTED, "says that the address belongs to another project"),
        (400..=499, THIRD_PARTY) => (
            REJECTED,
            "cannot reach this device: check the APNs key or Web Push certificate in the Firebase project",
        ),
        (400, _) if is_about_address(error) => (REJECTED, "says that the address is invalid"),
        (401 | 403 | 404, _) => (
            Verdict::RetryService(LOGIN_RETRY),
            "refused the service account: check its role, and that the project has the FCM API enabled",
        ),
        _ => replies::by_status(reply, now_ms, OUTAGE_RETRY),
    };
    replies::describe("FCM", reply, code(error), meaning)
}

fn code(error: &Value) -> &str {
    replies::code(
        items(&error["details"]).find_map(|detail| detail.get("errorCode")).unwrap_or(&error["status"]),
    )
}

/// `INVALID_ARGUMENT` also reports mistakes in the message, for which no address may be suspended.
fn is_about_address(error: &Value) -> bool {
    let message = error["message"].as_str().unwrap_or_default().to_ascii_lowercase();
    items(&error["details"])
        .flat_map(|detail| items(&detail["fieldViolations"]))
        .any(|violation| matches!(violation["field"].as_str(), Some("message.token" | "message.fid")))
        || message.contains("registration token")
        || message.contains("installation id")
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
