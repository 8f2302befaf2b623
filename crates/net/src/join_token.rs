//! The text form of a join token: `join1_`, then the CA's pin, a secret and a checksum in URL-safe Base64.
//!
//! The checksum tells a token that was copied wrongly from the token of another cluster.

use std::{fmt, str::FromStr};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use cluster_proto::join::{Digest, token_id};
use sha2::{Digest as _, Sha256};

const PREFIX: &str = "join1_";
const CHECKSUM_LEN: usize = 3;

/// Lets a machine verify a cluster, and the cluster admit the machine.
#[derive(Clone)]
pub struct JoinToken {
    /// The SHA-256 hash of the root certificate, in DER.
    pub pin: Digest,
    secret: [u8; 16],
}

/// The text is not a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the join token is incomplete or mistyped: copy the whole word that begins with {PREFIX}, or create a new one \
     with `carillon join-token create`"
)]
pub struct MalformedToken;

impl JoinToken {
    /// Creates a token with a random secret.
    pub fn generate(pin: Digest) -> Self {
        Self { pin, secret: rand::random() }
    }

    /// Returns the hash that the cluster stores.
    pub fn hash(&self) -> Digest {
        Sha256::new().chain_update(self.pin).chain_update(self.secret).finalize().into()
    }

    /// Returns the id by which the token is listed and revoked. The id is no secret.
    pub fn id(&self) -> String {
        token_id(&self.hash())
    }

    /// Returns the text form, which contains the secret.
    pub fn expose(&self) -> String {
        let bytes = [&self.pin[..], &self.secret[..], &self.hash()[..CHECKSUM_LEN]].concat();
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl FromStr for JoinToken {
    type Err = MalformedToken;

    fn from_str(text: &str) -> Result<Self, MalformedToken> {
        let encoded = text.trim().strip_prefix(PREFIX).ok_or(MalformedToken)?;
        let bytes = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| MalformedToken)?;
        let (pin, rest) = bytes.split_first_chunk().ok_or(MalformedToken)?;
        let (secret, checksum) = rest.split_first_chunk().ok_or(MalformedToken)?;
        let token = Self { pin: *pin, secret: *secret };
        if *checksum == token.hash()[..CHECKSUM_LEN] { Ok(token) } else { Err(MalformedToken) }
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({})", self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_back_from_its_text_and_differs_from_the_next() {
        let token = JoinToken::generate([7; 32]);
        let read: JoinToken = format!(" {}\r\n", token.expose()).parse().unwrap();
        assert_eq!((read.pin, read.hash()), ([7; 32], token.hash()));
        assert_ne!(token.hash(), JoinToken::generate([7; 32]).hash());
    }

    #[test]
    fn every_truncation_and_every_mistyped_character_is_noticed() {
        let text = JoinToken { pin: [7; 32], secret: [9; 16] }.expose();
        for (at, character) in text.char_indices() {
            assert!(text[..at].parse::<JoinToken>().is_err());
            let other = if character == 'x' { 'y' } else { 'x' };
            assert!(format!("{}{other}{}", &text[..at], &text[at + 1..]).parse::<JoinToken>().is_err());
        }
        assert!(format!("{text}AAAA").parse::<JoinToken>().is_err());
    }
}
