//! Computes the ids by which tokens are listed and revoked, and reads a token's key id.

use sha2::{Digest as _, Sha256};

/// The first eight bytes of SHA-256, in hex.
pub fn fingerprint(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    format!("{:016x}", digest.first_chunk().map_or(0, |first| u64::from_be_bytes(*first)))
}

/// The id of an API token: the one that it carries, or else the fingerprint of what was signed. Not of the signature, of
/// which another spelling must not make another token.
pub fn api_id(token: &str, carried: Option<String>) -> String {
    carried
        .unwrap_or_else(|| fingerprint(token.rsplit_once('.').map_or(token, |(signed, _)| signed).as_bytes()))
}

/// The id of the key that a token says it is signed with.
pub fn key_id(token: &str) -> Option<String> {
    jsonwebtoken::decode_header(token).ok()?.kid
}
