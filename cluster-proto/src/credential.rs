//! The claims of terminal credentials and API tokens, and the keys that sign them.
//!
//! Both are JWTs that the control group signs with its own keys, using EdDSA and a `kid` in the header.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Level;

/// The `aud` claim of a terminal credential.
pub const AUDIENCE_TERMINAL: &str = "carillon-terminal";
/// The `aud` claim of an API token.
pub const AUDIENCE_API: &str = "carillon-api";
/// The start of the id of every signing key that a rehearsal has created.
pub const REHEARSAL_KEY_PREFIX: &str = "rehearsal-";

/// A key that signs credentials and tokens. It is replicated within the control group, never leaves it, and is never
/// logged.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct SigningKey {
    /// The key id, which goes into the header of every token.
    pub kid: String,
    /// The Ed25519 private key, as PKCS#8 DER.
    pub pkcs8: Bytes,
    /// The public key.
    pub ed25519: [u8; 32],
}

impl SigningKey {
    /// Marks the key as a rehearsal's, so that a restore can tell it from production's keys at any level.
    #[must_use]
    pub fn for_rehearsal(self) -> Self {
        Self { kid: format!("{REHEARSAL_KEY_PREFIX}{}", self.kid), ..self }
    }
}

impl std::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SigningKey").field("kid", &self.kid).finish_non_exhaustive()
    }
}

/// The claims of a terminal credential, which a terminal sends as the password in CONNECT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalClaims {
    /// Always [`AUDIENCE_TERMINAL`].
    pub aud: String,
    /// The app's name.
    pub app: String,
    /// The app's id.
    pub app_id: u32,
    /// The terminal id, which must equal the MQTT client id.
    pub sub: String,
    /// The terminal number.
    pub no: u32,
    /// When the credential was issued, in seconds since the Unix epoch. Revocations are checked against it.
    pub iat: u64,
    /// When the credential expires, in seconds since the Unix epoch. The connection is closed then.
    pub exp: u64,
    /// The filters that the terminal may publish to, where `{terminal}` stands for its id. If absent, every topic of
    /// its app except `$SYS` is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publish: Option<Vec<String>>,
    /// The filters that the terminal may subscribe to, in the same form as `publish`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subscribe: Option<Vec<String>>,
}

/// The claims of an API token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiClaims {
    /// Always [`AUDIENCE_API`].
    pub aud: String,
    /// The name of the token's holder, for logs.
    pub sub: String,
    /// The app that the token is limited to. If absent, the token is valid for all apps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<String>,
    /// That app's id when the token was issued, so that the token is not valid for a later app with the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_id: Option<u32>,
    /// What the token may do.
    pub scopes: Vec<Scope>,
    /// When the token was issued, in seconds since the Unix epoch.
    pub iat: u64,
    /// When the token expires, in seconds since the Unix epoch.
    pub exp: u64,
    /// The token's id: 16 hex digits. Tokens issued by version 0.1.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jti: Option<String>,
}

/// A permission of an API token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// Everything, including administration of the cluster and its apps.
    Admin,
    /// Send and cancel pushes, and read their status and stored payloads.
    Push,
    /// Register terminals and issue their credentials.
    Terminals,
    /// Read-only access.
    Read,
    /// Send and cancel pushes and read their status, but not their payloads.
    Send,
    /// Take and list backups, and nothing else.
    Backup,
}

impl Scope {
    /// Returns the name that callers use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Push => "push",
            Self::Terminals => "terminals",
            Self::Read => "read",
            Self::Send => "send",
            Self::Backup => "backup",
        }
    }

    /// Returns the level that a cluster needs before it issues or stores a token with this scope.
    pub fn since(self) -> Level {
        match self {
            Self::Admin | Self::Push | Self::Terminals | Self::Read => Level::V0_1,
            Self::Send => Level::V0_3,
            Self::Backup => Level::V0_4,
        }
    }
}

/// A public key that verifies tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKey {
    /// The key id, which is in the header of every token that the key signed.
    pub kid: String,
    /// The 32 bytes of an Ed25519 public key.
    pub ed25519: [u8; 32],
}
