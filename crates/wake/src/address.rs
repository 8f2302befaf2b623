//! Parses wake addresses. Nothing here uses the network.

use cluster_proto::{
    login::Secret,
    wake::{Address, Target, TerminalKey},
};

use crate::{
    Invalid, encryption,
    endpoint::{Endpoint, origin_of},
    keys,
};

/// Parses the JSON of a browser's `PushSubscription`.
pub fn web_push(subscription_json: &[u8]) -> Result<Address, Invalid> {
    let json = keys::json(subscription_json).map_err(|why| Invalid::new("subscription", why))?;
    let member = |pointer: &str| {
        json.pointer(pointer).and_then(|value| value.as_str()).ok_or_else(|| {
            let name = pointer[1..].replace('/', ".");
            Invalid::new("subscription", format!("{name} is missing: pass JSON.stringify(subscription)"))
        })
    };
    let endpoint =
        Endpoint::parse_untrusted(member("/endpoint")?).map_err(|why| Invalid::new("endpoint", why))?;
    // Edge on Android hands out such endpoints.
    if endpoint.host.rsplit('.').next() == Some("invalid") {
        let why = "the host ends in .invalid, so this browser cannot receive Web Push: use another browser";
        return Err(Invalid::new("endpoint", why));
    }
    let key = key(member("/keys/p256dh")?, member("/keys/auth")?)?;
    Ok(Address { target: Target::WebPush(endpoint.url()), key: Some(key) })
}

/// Parses an FCM registration token or a Firebase installation id.
pub fn fcm(token: &str, is_installation: bool, key: Option<TerminalKey>) -> Result<Address, Invalid> {
    let token = token.trim().to_owned();
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_:.".contains(&byte);
    if !(1..=2048).contains(&token.len()) || !token.bytes().all(is_valid) {
        let why = "an FCM token or installation id has 1 to 2,048 letters, digits, '-', '_', ':' or '.'";
        return Err(Invalid::new("token", why));
    }
    let target = if is_installation { Target::FcmInstallation(token) } else { Target::FcmToken(token) };
    Ok(Address { target, key })
}

/// Parses an APNs device token.
pub fn apns(token: &str, is_sandbox: bool, key: Option<TerminalKey>) -> Result<Address, Invalid> {
    let token = token.trim().to_ascii_lowercase();
    let is_hex = token.len().is_multiple_of(2) && token.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_hex || !(64..=512).contains(&token.len()) {
        let why = "an APNs device token has 32 to 256 bytes, written in hexadecimal without spaces";
        return Err(Invalid::new("token", why));
    }
    Ok(Address { target: if is_sandbox { Target::ApnsSandbox(token) } else { Target::Apns(token) }, key })
}

/// Parses a terminal's public key and authentication secret, in either alphabet of base64.
pub fn key(p256dh: &str, auth: &str) -> Result<TerminalKey, Invalid> {
    let auth = keys::from_base64(auth).filter(|auth| auth.len() == 16);
    let auth = auth.ok_or_else(|| Invalid::new("auth", "the secret must be 16 bytes in base64url"));
    let no_point =
        || Invalid::new("p256dh", "the key must be an uncompressed P-256 point: 65 bytes in base64url");
    let p256dh = keys::from_base64(p256dh).filter(|point| point.len() == 65).ok_or_else(no_point)?;
    let key = TerminalKey { p256dh, auth: Secret(auth?) };
    // ring checks that a point is on the curve only when it is used.
    encryption::encrypt(&key, b"").map_err(|_| no_point())?;
    Ok(key)
}

/// Returns the unit of queueing: `fcm`, `apns`, `apns-sandbox`, or the endpoint's `host:port`.
pub fn destination(target: &Target) -> String {
    match target {
        Target::WebPush(url) => {
            let authority = origin_of(url).trim_start_matches("https://");
            [authority, if authority.contains(':') { "" } else { ":443" }].concat()
        }
        Target::FcmToken(_) | Target::FcmInstallation(_) => "fcm".to_owned(),
        Target::Apns(_) => "apns".to_owned(),
        Target::ApnsSandbox(_) => "apns-sandbox".to_owned(),
    }
}
