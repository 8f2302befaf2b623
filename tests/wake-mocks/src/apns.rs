//! The rules of APNs.

use serde_json::Value;

use crate::{
    APNS_KEY_ID, APNS_TEAM_ID, APNS_TOPIC, Condition, Kind, Received,
    exchange::{Login, Refusal, Request, Valid, refusal, require, sealed, violation},
    state::State,
};

const KEPT_MAX_MS: u64 = 30 * 24 * 3_600_000;

pub(crate) fn check(state: &State, login: &mut Login, request: &Request) -> Result<Valid, Refusal> {
    check_token(state, login, request)?;
    let (kind, token) = match request.path.split_once("/3/device/") {
        Some(("", token)) => (Kind::Apns, token),
        Some(("/sandbox", token)) => (Kind::ApnsSandbox, token),
        _ => return Err(violation(404, "BadPath")),
    };
    let device = state.device(token, kind).ok_or(refusal(400, "BadDeviceToken"))?;
    let topic = request.header("apns-topic").ok_or(violation(400, "MissingTopic"))?;
    require(topic == APNS_TOPIC, 400, "DeviceTokenNotForTopic")?;
    let priority = request.header("apns-priority").unwrap_or("10");
    require(matches!(priority, "10" | "5" | "1"), 400, "BadPriority")?;
    let expiry = request.header("apns-expiration").map_or(Ok(u32::MAX), str::parse);
    let expiry = expiry.map_err(|_| violation(400, "BadExpirationDate"))?;
    let collapse_id = request.header("apns-collapse-id");
    require(collapse_id.is_none_or(|id| id.len() <= 64), 400, "BadCollapseId")?;
    require(request.body.len() <= 4096, 413, "PayloadTooLarge")?;
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    let aps = &body["aps"];
    require(aps.is_object(), 400, "PayloadEmpty")?;

    let is_shown = ["alert", "sound", "badge"].iter().any(|key| aps.get(key).is_some());
    let push_type = if is_shown { "alert" } else { "background" };
    require(request.header("apns-push-type") == Some(push_type), 400, "InvalidPushType")?;
    require(is_shown || aps["content-available"] == 1, 400, "PayloadEmpty")?;
    require(is_shown || priority == "5", 400, "BadPriority")?;
    let is_recent_background = |wake: &&Received| {
        wake.headers["apns-push-type"] == "background" && wake.at_ms + 3_600_000 > request.at_ms
    };
    let background_max = if device.record().condition == Condition::ForceQuit { 0 } else { 3 };
    let runs_app = !is_shown || aps["mutable-content"] == 1;
    let received = Received {
        envelope: body["carillon"].clone(),
        // Without the extension, nothing decrypts an alert.
        sealed: sealed(&body).filter(|_| runs_app),
        is_throttled: !is_shown
            && device.record().accepted.iter().filter(is_recent_background).count() >= background_max,
        expires_at_ms: (u64::from(expiry) * 1000).min(request.at_ms + KEPT_MAX_MS),
        collapse_key: collapse_id.map(str::to_owned),
        request: body,
        ..request.received()
    };
    Ok(Valid::Wake(device, Box::new(received)))
}

fn check_token(state: &State, login: &mut Login, request: &Request) -> Result<(), Refusal> {
    let jwt = request.header("authorization").and_then(|value| value.strip_prefix("bearer "));
    let jwt = jwt.ok_or(violation(403, "MissingProviderToken"))?;
    let (header, claims) = state.verify_es256(jwt, &state.apns_key).unwrap_or_default();
    let (issued, now) = (claims["iat"].as_f64().map_or(u64::MAX, |at| at as u64), request.at_ms / 1000);
    let is_ours = header["kid"] == APNS_KEY_ID && claims["iss"] == APNS_TEAM_ID;
    require(is_ours && state.is_timely(issued <= now + 300), 403, "InvalidProviderToken")?;
    require(state.is_timely(now.saturating_sub(issued) < 3600), 403, "ExpiredProviderToken")?;
    require(state.is_timely(login.update(jwt, issued, 20 * 60)), 429, "TooManyProviderTokenUpdates")
}
