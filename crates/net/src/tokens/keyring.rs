//! Verifies tokens with the public keys of the control group.

use std::{collections::HashMap, fmt, num::NonZeroU32, ops::Deref, sync::Arc};

use arc_swap::ArcSwap;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use cluster_proto::{
    access::Revocation,
    credential::{AUDIENCE_API, AUDIENCE_TERMINAL, ApiClaims, PublicKey, TerminalClaims},
};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, errors::ErrorKind};
use serde::de::DeserializeOwned;

use super::{provider, revoked::Revoked};

/// The longest accepted token, in bytes. A typical token has a few hundred, and permissions make it longer.
const TOKEN_LEN_MAX: usize = 16 * 1024;

/// The keys that verify tokens. Clones are cheap, and all see a replacement at once, without a lock.
#[derive(Clone)]
pub struct Keyring {
    keys: Arc<ArcSwap<Keys>>,
    revoked: Arc<ArcSwap<Revoked>>,
}

#[derive(Default)]
struct Keys {
    /// Counts replacements, so that caches notice them.
    generation: u64,
    public: Vec<PublicKey>,
    by_kid: HashMap<String, (DecodingKey, NonZeroU32)>,
}

/// Why a token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The token cannot be parsed, or uses another algorithm.
    #[error("the token is malformed")]
    Malformed,
    /// The token's key is not one of this cluster's, or has not reached this node yet.
    #[error(
        "the token is signed with the unknown key {0:?}: it is from another cluster, or its key was retired"
    )]
    UnknownKey(String),
    /// The signature is wrong.
    #[error("the token's signature is wrong")]
    Signature,
    /// A terminal credential was used as an API token, or the reverse.
    #[error(
        "the token is not meant for this use: terminal credentials and API tokens are not interchangeable"
    )]
    Audience,
    /// The token expired at this time, in seconds since the epoch.
    #[error("the token expired at {0} (seconds since the epoch)")]
    Expired(u64),
}

impl Keyring {
    /// Creates a keyring with these keys.
    pub fn new(keys: Vec<PublicKey>) -> Self {
        provider::install();
        let ring = Self { keys: Arc::new(ArcSwap::from_pointee(Keys::default())), revoked: Arc::default() };
        ring.replace(keys);
        ring
    }

    /// Replaces all keys, and returns whether any was removed. A key that is not a point on the curve verifies nothing.
    /// If the keys are unchanged, the caches stay valid.
    pub fn replace(&self, public: Vec<PublicKey>) -> bool {
        let before = self.keys.load_full();
        if before.public == public {
            return false;
        }
        let by_kid: HashMap<_, _> = public
            .iter()
            .filter_map(|key| {
                let x = URL_SAFE_NO_PAD.encode(key.ed25519);
                DecodingKey::from_ed_components(&x)
                    .ok()
                    .map(|decoding| (key.kid.clone(), (decoding, mark(key))))
            })
            .collect();
        self.keys.rcu(|old| Keys {
            generation: old.generation + 1,
            public: public.clone(),
            by_kid: by_kid.clone(),
        });
        before.public.iter().any(|key| !public.contains(key))
    }

    /// Replaces all revocations of API tokens.
    pub fn revoke(&self, revocations: Vec<Revocation>) {
        self.revoked.store(Arc::new(Revoked::new(revocations)));
    }

    /// Returns the set of revoked API tokens.
    pub fn revoked(&self) -> impl Deref<Target = Arc<Revoked>> + use<> {
        self.revoked.load()
    }

    /// Returns whether the keyring has the key with this id.
    pub fn has(&self, kid: &str) -> bool {
        self.keys.load().by_kid.contains_key(kid)
    }

    /// Returns the marks of all keys. A mark is a key's first four bytes, by which a connection remembers its signer.
    pub fn marks(&self) -> Vec<NonZeroU32> {
        self.keys.load().public.iter().map(mark).collect()
    }

    /// Returns whether the keyring has no keys, so that nothing can be verified yet.
    pub fn is_empty(&self) -> bool {
        self.keys.load().by_kid.is_empty()
    }

    /// Returns a number that increases whenever the keys change.
    pub(crate) fn generation(&self) -> u64 {
        self.keys.load().generation
    }

    /// Returns the claims of a terminal credential, if it is valid at `now` (seconds since the epoch).
    pub fn verify_terminal(&self, token: &str, now: u64) -> Result<TerminalClaims, AuthError> {
        self.verify_marked(token, now).map(|(claims, _)| claims)
    }

    /// Like `verify_terminal`, but also returns the mark of the signing key.
    pub(super) fn verify_marked(
        &self,
        token: &str,
        now: u64,
    ) -> Result<(TerminalClaims, NonZeroU32), AuthError> {
        let (claims, mark): (TerminalClaims, _) = self.verify(token, AUDIENCE_TERMINAL)?;
        not_expired(claims.exp, now).map(|()| (claims, mark))
    }

    /// Returns the claims of an API token, if it is valid at `now` (seconds since the epoch).
    pub fn verify_api(&self, token: &str, now: u64) -> Result<ApiClaims, AuthError> {
        let (claims, _): (ApiClaims, _) = self.verify(token, AUDIENCE_API)?;
        not_expired(claims.exp, now).map(|()| claims)
    }

    fn verify<C: DeserializeOwned>(&self, token: &str, audience: &str) -> Result<(C, NonZeroU32), AuthError> {
        if token.len() > TOKEN_LEN_MAX {
            return Err(AuthError::Malformed);
        }
        let header = jsonwebtoken::decode_header(token).map_err(|_| AuthError::Malformed)?;
        let kid = header.kid.ok_or(AuthError::Malformed)?;
        let keys = self.keys.load();
        let Some((key, mark)) = keys.by_kid.get(&kid) else { return Err(AuthError::UnknownKey(kid)) };
        let data = jsonwebtoken::decode(token, key, &validation(audience)).map_err(|e| refused(e.kind()))?;
        Ok((data.claims, *mark))
    }
}

impl Default for Keyring {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.keys.load();
        f.debug_struct("Keyring").field("kids", &keys.by_kid.keys().collect::<Vec<_>>()).finish()
    }
}

fn mark(key: &PublicKey) -> NonZeroU32 {
    let [a, b, c, d, ..] = key.ed25519;
    NonZeroU32::new(u32::from_be_bytes([a, b, c, d])).unwrap_or(NonZeroU32::MIN)
}

pub(super) fn not_expired(exp: u64, now: u64) -> Result<(), AuthError> {
    if now < exp { Ok(()) } else { Err(AuthError::Expired(exp)) }
}

/// Allows only EdDSA, whatever the header's `alg` says. `not_expired` checks the expiry, by the caller's clock.
fn validation(audience: &str) -> Validation {
    let mut validation = Validation::new(Algorithm::EdDSA);
    validation.set_audience(&[audience]);
    validation.set_required_spec_claims(&["exp", "aud"]);
    validation.validate_exp = false;
    validation
}

fn refused(kind: &ErrorKind) -> AuthError {
    match kind {
        ErrorKind::InvalidSignature => AuthError::Signature,
        ErrorKind::InvalidAudience => AuthError::Audience,
        _ => AuthError::Malformed,
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::credential::{Scope, SigningKey};
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;
    use crate::tokens::{generate_key, issue_api, issue_terminal, public_key};

    fn key(seed: u64) -> SigningKey {
        generate_key(&mut StdRng::seed_from_u64(seed))
    }

    fn terminal(exp: u64) -> TerminalClaims {
        TerminalClaims {
            aud: AUDIENCE_TERMINAL.to_owned(),
            app: "default".to_owned(),
            app_id: 1,
            sub: "tv-1".to_owned(),
            no: 7,
            iat: 1_000,
            exp,
            publish: None,
            subscribe: Some(vec!["tv/{terminal}/#".to_owned()]),
        }
    }

    fn api(exp: u64) -> ApiClaims {
        ApiClaims {
            aud: AUDIENCE_API.to_owned(),
            sub: "back-end".to_owned(),
            app: None,
            app_id: None,
            scopes: vec![Scope::Push],
            iat: 1_000,
            exp,
            jti: None,
        }
    }

    #[test]
    fn an_issued_credential_verifies_and_keeps_its_claims() {
        let key = key(1);
        let ring = Keyring::new(vec![public_key(&key)]);
        let token = issue_terminal(&key, &terminal(2_000)).expect("issue");
        assert_eq!(ring.verify_terminal(&token, 1_500), Ok(terminal(2_000)));
        let token = issue_api(&key, &api(2_000)).expect("issue");
        assert_eq!(ring.verify_api(&token, 1_500), Ok(api(2_000)));
    }

    #[test]
    fn a_token_is_over_at_its_expiry_without_leeway() {
        let key = key(1);
        let ring = Keyring::new(vec![public_key(&key)]);
        let token = issue_terminal(&key, &terminal(2_000)).expect("issue");
        assert!(ring.verify_terminal(&token, 1_999).is_ok());
        assert_eq!(ring.verify_terminal(&token, 2_000), Err(AuthError::Expired(2_000)));
    }

    #[test]
    fn a_token_of_another_cluster_is_refused() {
        let ours = key(1);
        let theirs = key(2);
        let ring = Keyring::new(vec![public_key(&ours)]);
        let token = issue_terminal(&theirs, &terminal(2_000)).expect("issue");
        assert_eq!(ring.verify_terminal(&token, 1_500), Err(AuthError::UnknownKey(theirs.kid.clone())));
        // A foreign token is also refused if it claims this cluster's key id.
        let forged = SigningKey { kid: ours.kid, ..theirs };
        let token = issue_terminal(&forged, &terminal(2_000)).expect("issue");
        assert_eq!(ring.verify_terminal(&token, 1_500), Err(AuthError::Signature));
    }

    #[test]
    fn a_terminal_credential_is_no_api_token_and_the_other_way_round() {
        let key = key(1);
        let ring = Keyring::new(vec![public_key(&key)]);
        let credential = issue_terminal(&key, &terminal(2_000)).expect("issue");
        let token = issue_api(&key, &api(2_000)).expect("issue");
        assert!(ring.verify_api(&credential, 1_500).is_err());
        assert!(ring.verify_terminal(&token, 1_500).is_err());
        // The wrong audience is refused even if the token has all the expected claims.
        let disguised =
            issue_terminal(&key, &TerminalClaims { aud: AUDIENCE_API.to_owned(), ..terminal(2_000) });
        assert_eq!(ring.verify_terminal(&disguised.expect("issue"), 1_500), Err(AuthError::Audience));
    }

    #[test]
    fn a_symmetric_or_missing_algorithm_is_refused() {
        let key = key(1);
        let ring = Keyring::new(vec![public_key(&key)]);
        // Algorithm confusion: the public key is used as an HMAC secret.
        let header = format!(r#"{{"alg":"HS256","typ":"JWT","kid":"{}"}}"#, key.kid);
        let claims = serde_json::to_vec(&terminal(2_000)).expect("encode");
        let body = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims));
        let secret = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &key.ed25519);
        let signature = ring::hmac::sign(&secret, body.as_bytes());
        let token = format!("{body}.{}", URL_SAFE_NO_PAD.encode(signature));
        assert_eq!(ring.verify_terminal(&token, 1_500), Err(AuthError::Malformed));
        for junk in ["", ".", "..", "a.b.c", "eyJhbGciOiJub25lIn0.e30."] {
            assert_eq!(ring.verify_terminal(junk, 1_500), Err(AuthError::Malformed), "{junk}");
        }
    }

    #[test]
    fn a_replaced_key_stops_verifying_in_every_clone() {
        let (old, new) = (key(1), key(2));
        let ring = Keyring::new(vec![public_key(&old)]);
        let clone = ring.clone();
        let token = issue_terminal(&old, &terminal(2_000)).expect("issue");
        ring.replace(vec![public_key(&new)]);
        assert_eq!(clone.verify_terminal(&token, 1_500), Err(AuthError::UnknownKey(old.kid)));
    }
}
