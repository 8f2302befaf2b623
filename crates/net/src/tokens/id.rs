//! Computes the ids by which tokens are listed and revoked, and reads a token's key id.

use sha2::{Digest as _, Sha256};

/// Returns the first eight bytes of the SHA-256 of `bytes`, in hex.
pub fn fingerprint(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    format!("{:016x}", digest.first_chunk().map_or(0, |first| u64::from_be_bytes(*first)))
}

/// Returns an API token's own id, or else a fingerprint without the signature, whose re-encoding must not change it.
pub fn api_id(token: &str, carried: Option<String>) -> String {
    carried
        .unwrap_or_else(|| fingerprint(token.rsplit_once('.').map_or(token, |(signed, _)| signed).as_bytes()))
}

/// Returns the key id in a token's header, without verifying the token.
pub fn key_id(token: &str) -> Option<String> {
    jsonwebtoken::decode_header(token).ok()?.kid
}
