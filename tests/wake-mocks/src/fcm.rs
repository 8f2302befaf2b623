//! The rules of FCM, and of Google's OAuth endpoint.

use serde_json::{Value, json};

use crate::{
    Condition, Device, FCM_PROJECT, Kind, Received, crypto,
    exchange::{Refusal, Request, Valid, refusal, require, sealed, violation},
    state::State,
};

pub(crate) const EMAIL: &str = "sender@mock-project.example.com";
pub(crate) const WORKLOAD_AUDIENCE: &str =
    "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/nodes/providers/mock";
pub(crate) const WORKLOAD_TOKEN: &str = "eyJhbGciOiJub25lIn0.e30.bW9jaw";
const FEDERATED_TOKEN: &str = "federated";
const TTL_MAX_S: f64 = 28.0 * 24.0 * 3600.0;
const MINUTE_MS: u64 = 60_000;

pub(crate) fn log_in(state: &State, request: &Request) -> Result<Valid, Refusal> {
    state.counts.lock().logins += 1;
    require(
        request.header("content-type") == Some("application/x-www-form-urlencoded"),
        400,
        "invalid_request",
    )?;
    let field =
        |name: &str| form_urlencoded::parse(&request.body).find(|(key, _)| key == name).unwrap_or_default().1;
    require(
        field("grant_type") == "urn:ietf:params:oauth:grant-type:jwt-bearer",
        400,
        "unsupported_grant_type",
    )?;
    let mut google = state.google.lock();
    let (_, claims) =
        crypto::verify_jwt(&field("assertion"), "RS256", &google.public_key).unwrap_or_default();
    require(
        claims["iss"] == EMAIL && claims["aud"] == "https://oauth2.googleapis.com/token",
        400,
        "invalid_grant",
    )?;
    let [issued, expiry] = ["iat", "exp"].map(|name| claims[name].as_u64().unwrap_or_default());
    let now = request.at_ms / 1000;
    require(
        state.is_timely(issued <= now + 300 && now < expiry) && expiry <= issued + 3600,
        400,
        "invalid_grant",
    )?;
    let may_send = claims["scope"].as_str().unwrap_or_default().split(' ').any(|scope| {
        matches!(
            scope.strip_prefix("https://www.googleapis.com/auth/"),
            Some("firebase.messaging" | "cloud-platform")
        )
    });
    require(may_send, 400, "invalid_scope")?;
    let token = crypto::random_hex();
    google.expiry_by_token.insert(token.clone(), request.at_ms + 60 * MINUTE_MS);
    Ok(Valid::Other(json!({ "access_token": token, "expires_in": 3599, "token_type": "Bearer" })))
}

/// Exchanges a workload's token for a federated one, which can only impersonate the service account.
pub(crate) fn exchange(request: &Request) -> Result<Valid, Refusal> {
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    let urn = |name: &str, end: &str| body[name] == format!("urn:ietf:params:oauth:{end}");
    require(urn("grantType", "grant-type:token-exchange"), 400, "unsupported_grant_type")?;
    let has_types =
        urn("subjectTokenType", "token-type:jwt") && urn("requestedTokenType", "token-type:access_token");
    require(has_types && body["scope"].is_string(), 400, "invalid_request")?;
    require(body["audience"] == WORKLOAD_AUDIENCE, 400, "invalid_target")?;
    require(body["subjectToken"] == WORKLOAD_TOKEN, 400, "invalid_grant")?;
    Ok(Valid::Other(json!({ "access_token": FEDERATED_TOKEN, "expires_in": 3599, "token_type": "Bearer" })))
}

pub(crate) fn impersonate(state: &State, request: &Request) -> Result<Valid, Refusal> {
    state.counts.lock().logins += 1;
    require(
        request.header("authorization") == Some(&format!("Bearer {FEDERATED_TOKEN}")),
        401,
        "UNAUTHENTICATED",
    )?;
    let path = format!("/v1/projects/-/serviceAccounts/{EMAIL}:generateAccessToken");
    require(request.path == path, 403, "PERMISSION_DENIED")?;
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    require(
        body["scope"][0] == "https://www.googleapis.com/auth/firebase.messaging",
        400,
        "INVALID_ARGUMENT",
    )?;
    let token = crypto::random_hex();
    state.google.lock().expiry_by_token.insert(token.clone(), request.at_ms + 60 * MINUTE_MS);
    Ok(Valid::Other(json!({ "accessToken": token })))
}

pub(crate) fn check(state: &State, request: &Request) -> Result<Valid, Refusal> {
    let token = request.header("authorization").and_then(|value| value.strip_prefix("Bearer "));
    let expiry = state.google.lock().expiry_by_token.get(token.unwrap_or_default()).copied();
    require(
        state.is_timely(request.at_ms < expiry.ok_or(refusal(401, "UNAUTHENTICATED"))?),
        401,
        "UNAUTHENTICATED",
    )?;
    require(request.path == format!("/v1/projects/{FCM_PROJECT}/messages:send"), 403, "PERMISSION_DENIED")?;

    let body: Value = serde_json::from_slice(&request.body).map_err(|_| invalid("message"))?;
    let message = &body["message"];
    let (android, data) = (&message["android"], &message["data"]);
    check_fields(&body)?;
    let ttl_s =
        android.get("ttl").map_or(Some(TTL_MAX_S), |ttl| ttl.as_str()?.strip_suffix('s')?.parse().ok());
    let ttl_s = ttl_s.filter(|ttl| (0.0..=TTL_MAX_S).contains(ttl)).ok_or(invalid("message.android.ttl"))?;
    let (field, device) = match (message["token"].as_str(), message["fid"].as_str()) {
        (Some(token), None) => ("message.token", state.device(token, Kind::Fcm)),
        (None, Some(id)) => ("message.fid", state.device(id, Kind::FcmInstallation)),
        _ => return Err(invalid("message")),
    };
    let device = device.ok_or(Refusal { is_violation: false, ..invalid(field) })?;
    if body["validate_only"] == true {
        return Ok(Valid::Other(accepted()));
    }
    check_quotas(state, &device, request.at_ms)?;
    let collapse_key = android["collapse_key"].as_str().map(str::to_owned);
    let received = Received {
        envelope: serde_json::from_str(data["carillon"].as_str().unwrap_or_default()).unwrap_or_default(),
        // With `notification`, Android does not start the app that would decrypt.
        sealed: sealed(data).filter(|_| message["notification"].is_null()),
        is_throttled: collapse_key.is_some() && !take_from_burst(&device, request.at_ms)
            || sleeps_through(&device, &body, request.at_ms),
        expires_at_ms: request.at_ms + (ttl_s * 1000.0) as u64,
        collapse_key,
        request: body,
        ..request.received()
    };
    Ok(Valid::Wake(device, Box::new(received)))
}

fn check_fields(body: &Value) -> Result<(), Refusal> {
    let (message, android) = (&body["message"], &body["message"]["android"]);
    for (field, object, known) in [
        ("", body, "message validate_only"),
        ("message", message, "token fid data notification android apns webpush fcm_options"),
        ("message.notification", &message["notification"], "title body image"),
        (
            "message.android",
            android,
            "priority ttl collapse_key notification restricted_package_name direct_boot_ok",
        ),
        (
            "message.android.notification",
            &android["notification"],
            "title body icon color sound tag click_action channel_id notification_priority notification_count image",
        ),
        ("message.apns", &message["apns"], "headers payload fcm_options"),
        ("message.webpush", &message["webpush"], "headers data notification fcm_options"),
    ] {
        if members(object).any(|(key, _)| !known.split(' ').any(|name| name == key)) {
            return Err(invalid(field));
        }
    }
    if !matches!(
        android.get("priority").map(Value::as_str),
        None | Some(Some("high" | "normal" | "HIGH" | "NORMAL"))
    ) {
        return Err(invalid("message.android.priority"));
    }
    let mut headers = members(&message["apns"]["headers"]).chain(members(&message["webpush"]["headers"]));
    if headers.any(|(_, value)| !value.is_string()) {
        return Err(invalid("message.apns.headers"));
    }
    if message["webpush"]["fcm_options"]["link"].as_str().is_some_and(|link| !link.starts_with("https://")) {
        return Err(invalid("message.webpush.fcm_options.link"));
    }
    let lengths = members(&message["data"]).map(|(key, value)| {
        let is_reserved =
            key == "from" || key == "message_type" || key.starts_with("google") || key.starts_with("gcm");
        value.as_str().filter(|_| !is_reserved).map(|text| key.len() + text.len())
    });
    lengths.sum::<Option<usize>>().filter(|len| *len <= 4096).map(drop).ok_or(invalid("message.data"))
}

fn check_quotas(state: &State, device: &Device, now_ms: u64) -> Result<(), Refusal> {
    let within = |ms| device.record().accepted.iter().filter(|wake| wake.at_ms + ms > now_ms).count();
    require(within(MINUTE_MS) < 240 && within(60 * MINUTE_MS) < 5000, 429, "QUOTA_EXCEEDED")?;
    let mut google = state.google.lock();
    let of_project = google.requests_by_minute.entry(now_ms / MINUTE_MS).or_default();
    *of_project += 1;
    require(*of_project <= 600_000 && state.is_timely(google.ramp.admit(now_ms)), 429, "QUOTA_EXCEEDED")
}

fn sleeps_through(device: &Device, body: &Value, now_ms: u64) -> bool {
    let is_high =
        |body: &Value| matches!(body["message"]["android"]["priority"].as_str(), Some("high" | "HIGH"));
    let demotes = |wake: &Received| is_high(&wake.request) && wake.at_ms + 7 * 24 * 60 * MINUTE_MS <= now_ms;
    let record = device.record();
    match record.condition {
        Condition::Dozing => !is_high(body),
        Condition::DozingSilently => !is_high(body) || record.accepted.iter().any(demotes),
        Condition::Awake | Condition::ForceQuit => false,
    }
}

/// A device gets 20 collapsible messages at once, and then one in three minutes.
fn take_from_burst(device: &Device, now_ms: u64) -> bool {
    let mut record = device.record();
    let refilled_at_ms = record.burst_refilled_at_ms.max(now_ms) + 3 * MINUTE_MS;
    let has_room = refilled_at_ms <= now_ms + 20 * 3 * MINUTE_MS;
    if has_room {
        record.burst_refilled_at_ms = refilled_at_ms;
    }
    has_room
}

pub(crate) fn accepted() -> Value {
    json!({ "name": format!("projects/{FCM_PROJECT}/messages/1") })
}

pub(crate) fn error(refusal: &Refusal) -> Value {
    let status = match refusal.status {
        400 => "INVALID_ARGUMENT",
        401 => "UNAUTHENTICATED",
        403 => "PERMISSION_DENIED",
        404 => "NOT_FOUND",
        429 => "RESOURCE_EXHAUSTED",
        503 => "UNAVAILABLE",
        _ => "INTERNAL",
    };
    let mut details = Vec::new();
    if !matches!(refusal.code, "" | "UNAUTHENTICATED" | "PERMISSION_DENIED") {
        details.push(json!({ "@type": "type.googleapis.com/google.firebase.fcm.v1.FcmError", "errorCode": refusal.code }));
    }
    if let Some(field) = refusal.field {
        let violations = [json!({ "field": field })];
        details.push(
            json!({ "@type": "type.googleapis.com/google.rpc.BadRequest", "fieldViolations": violations }),
        );
    }
    json!({ "error": { "code": refusal.status, "message": "Refused.", "status": status, "details": details } })
}

fn invalid(field: &'static str) -> Refusal {
    Refusal { field: Some(field), ..violation(400, "INVALID_ARGUMENT") }
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}
