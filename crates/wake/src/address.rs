//! Parses wake addresses. Nothing here uses the network.

use cluster_proto::{
    login::Secret,
    wake::{Address, Target, TerminalKey},
};

use crate::{
    Invalid,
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
    let target = endpoint("endpoint", member("/endpoint")?)?;
    Ok(Address { target, key: Some(key(member("/keys/p256dh")?, member("/keys/auth")?)?) })
}

fn endpoint(field: &'static str, url: &str) -> Result<Target, Invalid> {
    let endpoint = Endpoint::parse_untrusted(url).map_err(|why| Invalid::new(field, why))?;
    // Edge on Android hands out such endpoints.
    if endpoint.host.rsplit('.').next() == Some("invalid") {
        let why = "the host ends in .invalid, so this browser cannot receive Web Push: use another browser";
        return Err(Invalid::new(field, why));
    }
    Ok(Target::WebPush(endpoint.url()))
}

/// Parses an address that is given by the name of its [`kind`]. Empty keys mean that it has none.
pub fn of_kind(kind: &str, token: &str, p256dh: &str, auth: &str) -> Result<Address, Invalid> {
    let target = target(kind, token)?;
    let needs_key = matches!(target, Target::WebPush(_)) || !p256dh.is_empty() || !auth.is_empty();
    Ok(Address { target, key: needs_key.then(|| key(p256dh, auth)).transpose()? })
}

/// Parses a token, installation id or endpoint that is given by the name of its [`kind`].
pub fn target(kind: &str, token: &str) -> Result<Target, Invalid> {
    match kind {
        "webpush" => endpoint("token", token),
        "fcm" | "fcm-installation" => Ok(fcm(token, kind != "fcm", None)?.target),
        "apns" | "apns-sandbox" => Ok(apns(token, kind != "apns", None)?.target),
        "webhook" => {
            let missing =
                || Invalid::new("token", "give the channel and the vendor's token as CHANNEL:TOKEN");
            let (channel, token) = token.trim().split_once(':').ok_or_else(missing)?;
            Ok(webhook(channel, token, None)?.target)
        }
        _ => {
            Err(Invalid::new("kind", "must be webpush, fcm, fcm-installation, apns, apns-sandbox or webhook"))
        }
    }
}

/// Returns the name of a target's kind.
pub fn kind(target: &Target) -> &'static str {
    match target {
        Target::WebPush(_) => "webpush",
        Target::FcmToken(_) => "fcm",
        Target::FcmInstallation(_) => "fcm-installation",
        Target::Apns(_) => "apns",
        Target::ApnsSandbox(_) => "apns-sandbox",
        Target::Webhook(_) => "webhook",
        Target::Native(_, target) | Target::Muted(target) => kind(target),
    }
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

/// Parses a vendor's token for a channel of the app's webhook.
pub fn webhook(channel: &str, token: &str, key: Option<TerminalKey>) -> Result<Address, Invalid> {
    check_channel(channel).map_err(|why| Invalid::new("channel", why))?;
    let token = token.trim();
    if !(1..=2048).contains(&token.len()) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Invalid::new(
            "token",
            "a vendor's token has 1 to 2,048 ASCII characters, without spaces",
        ));
    }
    Ok(Address { target: Target::Webhook(format!("{channel}:{token}")), key })
}

pub(crate) fn check_channel(name: &str) -> Result<(), &'static str> {
    let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.".contains(&byte);
    let why = "a channel's name has 1 to 32 characters from a-z, 0-9, '-', '_' and '.'";
    ((1..=32).contains(&name.len()) && name.bytes().all(is_valid)).then_some(()).ok_or(why)
}

pub(crate) fn channel_destination(channel: &str) -> String {
    format!("webhook/{channel}")
}

/// Parses a terminal's public key and authentication secret, in either alphabet of base64.
pub fn key(p256dh: &str, auth: &str) -> Result<TerminalKey, Invalid> {
    let auth = keys::from_base64(auth).filter(|auth| auth.len() == 16);
    let auth = auth.ok_or_else(|| Invalid::new("auth", "the secret must be 16 bytes in base64url"));
    let no_point =
        || Invalid::new("p256dh", "the key must be an uncompressed P-256 point: 65 bytes in base64url");
    let p256dh = keys::from_base64(p256dh).filter(|point| is_on_curve(point)).ok_or_else(no_point)?;
    Ok(TerminalKey { p256dh, auth: Secret(auth?) })
}

/// Checks an uncompressed point of P-256. ring checks a point only in a key agreement, which is too slow for an import,
/// and does so again for every wake.
fn is_on_curve(point: &[u8]) -> bool {
    point.len() == 65 && point[0] == 4 && p256::PublicKey::from_sec1_bytes(point).is_ok()
}

/// Returns the unit of queueing: `fcm`, `apns`, `apns-sandbox`, `webhook/CHANNEL`, or the endpoint's `host:port`.
pub fn destination(target: &Target) -> String {
    match target {
        Target::WebPush(url) => {
            let authority = origin_of(url).trim_start_matches("https://");
            [authority, if authority.contains(':') { "" } else { ":443" }].concat()
        }
        Target::FcmToken(_) | Target::FcmInstallation(_) => "fcm".to_owned(),
        Target::Apns(_) => "apns".to_owned(),
        Target::ApnsSandbox(_) => "apns-sandbox".to_owned(),
        Target::Webhook(_) => channel_destination(target.channel().unwrap_or_default().0),
        Target::Native(_, target) | Target::Muted(target) => destination(target),
    }
}

#[cfg(test)]
mod tests {
    use ring::{agreement, rand::SystemRandom};

    use super::*;

    #[test]
    fn a_point_is_on_the_curve_exactly_if_a_message_can_be_encrypted_for_it() {
        for at in 0..65 {
            let private =
                agreement::EphemeralPrivateKey::generate(&agreement::ECDH_P256, &SystemRandom::new());
            let mut point = private.unwrap().compute_public_key().unwrap().as_ref().to_vec();
            assert!(is_on_curve(&point), "{point:02x?}");
            point[at] ^= 1;
            let key = TerminalKey { p256dh: point.clone(), auth: Secret(vec![0; 16]) };
            assert_eq!(is_on_curve(&point), crate::encryption::encrypt(&key, b"").is_ok(), "{point:02x?}");
        }
        assert!(!is_on_curve(&[]) && !is_on_curve(&[4; 65]));
    }
}
