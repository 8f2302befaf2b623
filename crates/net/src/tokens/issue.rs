//! Generates signing keys and signs tokens with them.

use cluster_proto::credential::{ApiClaims, PublicKey, SigningKey, TerminalClaims};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rand::{CryptoRng, Rng};
use serde::Serialize;

use super::provider;

/// A signing key is unusable. Keys come from the tables, so this indicates corruption rather than bad input.
#[derive(Debug, thiserror::Error)]
#[error("cannot sign a token with key {kid}: {reason}")]
pub struct IssueError {
    kid: String,
    reason: String,
}

/// Generates an Ed25519 key. Its id is random too, so that the keys of two leaders never share an id.
pub fn generate_key<R: Rng + CryptoRng>(rng: &mut R) -> SigningKey {
    let mut seed = [0; 32];
    rng.fill_bytes(&mut seed);
    let kid = format!("{:016x}", rng.next_u64());
    let ed25519 = provider::public_key_of(&seed);
    SigningKey { kid, pkcs8: provider::pkcs8(&seed).into(), ed25519 }
}

/// Returns the public key that verifies the tokens that `key` signs.
pub fn public_key(key: &SigningKey) -> PublicKey {
    PublicKey { kid: key.kid.clone(), ed25519: key.ed25519 }
}

/// Signs a terminal credential.
pub fn issue_terminal(key: &SigningKey, claims: &TerminalClaims) -> Result<String, IssueError> {
    sign(key, claims)
}

/// Signs an API token.
pub fn issue_api(key: &SigningKey, claims: &ApiClaims) -> Result<String, IssueError> {
    sign(key, claims)
}

fn sign<C: Serialize>(key: &SigningKey, claims: &C) -> Result<String, IssueError> {
    provider::install();
    let mut header = Header::new(Algorithm::EdDSA);
    header.kid = Some(key.kid.clone());
    jsonwebtoken::encode(&header, claims, &EncodingKey::from_ed_der(&key.pkcs8))
        .map_err(|e| IssueError { kid: key.kid.clone(), reason: e.to_string() })
}
