//! The login step that treats the password as a JWT of another issuer (RFC 7519).
//!
//! `jsonwebtoken` verifies the signature, with the same provider as for the cluster's own tokens. The header and the
//! claims are read here instead, because this step accepts forms that the library refuses, such as padded base64 and
//! the `alg` Ed25519, and compares times with the caller's clock.

use std::sync::Arc;

use cluster_proto::login::JwtKeys;
use serde_json::Value;

use crate::{
    Attempt, Verdict, acl,
    claims::{Proof, refuse_override, time},
    key_set::KeySet,
    keys::{self, Key, base64url},
    remote::Remote,
};

/// The issuer's clock may be so far ahead.
const AHEAD_MAX_S: u64 = 60;

#[derive(Debug)]
pub(crate) struct Jwt {
    keys: Keys,
    issuer: String,
    audiences: Vec<String>,
}

#[derive(Debug)]
enum Keys {
    Fixed(Arc<[Key]>),
    Fetched(Arc<KeySet>),
}

/// Read, and not verified.
struct Token<'a> {
    header: Value,
    claims: Value,
    message: &'a str,
    signature: &'a str,
}

impl Jwt {
    pub(crate) fn new(
        keys: &JwtKeys,
        issuer: &str,
        audiences: &[String],
        trust: &str,
    ) -> Result<Self, String> {
        let keys = match keys {
            JwtKeys::Url(url) => Keys::Fetched(KeySet::new(Remote::new(url, trust, 0)?)),
            JwtKeys::Public(text) => Keys::Fixed(
                keys::read(text).map_err(|why| format!("cannot use the step's keys: {why}"))?.into(),
            ),
            JwtKeys::Shared(secret) => Keys::Fixed([Key::shared(&secret.0)?].into()),
        };
        Ok(Self { keys, issuer: issuer.to_owned(), audiences: audiences.to_vec() })
    }

    pub(crate) fn key_set(&self) -> Option<&Arc<KeySet>> {
        match &self.keys {
            Keys::Fetched(set) => Some(set),
            Keys::Fixed(_) => None,
        }
    }

    /// A token that this step cannot verify may be for the next: so an issuer can change its secret.
    pub(crate) async fn check(&self, attempt: &Attempt, now_s: u64) -> Verdict<Proof> {
        let Some(Token { header, claims, message, signature }) = attempt.password.as_deref().and_then(read)
        else {
            return Verdict::Pass("the password is not a JWT".to_owned());
        };
        if let Some(why) = self.is_for_another(&claims) {
            return Verdict::Pass(why);
        }
        let id = header["kid"].as_str();
        let algorithm = header["alg"].as_str().unwrap_or_default();
        let keys = match &self.keys {
            Keys::Fixed(keys) => Arc::clone(keys),
            Keys::Fetched(set) => match set.keys(id).await {
                Ok(keys) => keys,
                Err(why) => return Verdict::Failed(why),
            },
        };
        if !keys.iter().any(|key| key.may_be(id) && key.verifies(algorithm, message.as_bytes(), signature)) {
            let algorithm = shown(&header["alg"]);
            let id = shown(&header["kid"]);
            return Verdict::Pass(format!(
                "no key verifies the token's signature (alg {algorithm}, kid {id})"
            ));
        }
        if header.get("crit").is_some() {
            return Verdict::Deny(
                "the token's header requires extensions (crit), and none is supported".to_owned(),
            );
        }
        proof(claims, now_s).map_or_else(Verdict::Deny, Verdict::Allow)
    }

    fn is_for_another(&self, claims: &Value) -> Option<String> {
        if !self.issuer.is_empty() && claims["iss"] != *self.issuer {
            return Some(format!("the token's iss is {}; expected {:?}", shown(&claims["iss"]), self.issuer));
        }
        let named = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        let is_ours =
            self.audiences.is_empty() || self.audiences.iter().any(|ours| named.iter().any(|it| it == ours));
        (!is_ours).then(|| {
            format!("the token's aud is {}; expected one of {:?}", shown(&claims["aud"]), self.audiences)
        })
    }
}

pub(crate) fn is_token(password: &[u8]) -> bool {
    read(password).is_some()
}

fn read(password: &[u8]) -> Option<Token<'_>> {
    let (message, signature) = std::str::from_utf8(password).ok()?.rsplit_once('.')?;
    let (header, claims) = message.split_once('.')?;
    let object = |part| serde_json::from_slice(&base64url(part)?).ok().filter(Value::is_object);
    Some(Token {
        header: object(header)?,
        claims: object(claims)?,
        message,
        signature: base64url(signature).map(|_| signature.trim_end_matches('='))?,
    })
}

fn proof(claims: Value, now_s: u64) -> Result<Proof, String> {
    refuse_override(&claims)?;
    let issued_at = time(&claims, "iat")?;
    let not_before = time(&claims, "nbf")?;
    // One that is dated ahead would outlive a revocation.
    if let Some(from_s) = issued_at.max(not_before).filter(|from_s| *from_s > now_s + AHEAD_MAX_S) {
        return Err(format!(
            "the token's iat or nbf is {} s in the future: check the clocks, and that the times are in seconds",
            from_s - now_s
        ));
    }
    let expires_at = time(&claims, "exp")?;
    let rules = acl::read(&claims["acl"])?;
    // 0 would say that there is no credential; and a revocation is to end its connection, whatever the issuer's clock says.
    let issued_at = issued_at.map(|issued_at| issued_at.clamp(1, now_s + 1));
    Ok(Proof { claims, rules, issued_at, expires_at, ..Proof::default() })
}

/// What anybody may have written, short.
fn shown(value: &Value) -> String {
    value.to_string().chars().take(200).collect()
}
