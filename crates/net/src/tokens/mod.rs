//! Terminal credentials and API tokens: JWTs signed with the control group's Ed25519 keys (`alg` EdDSA, `kid` in the
//! header).
//!
//! - `issue` signs tokens on the leader, with a key from the tables.
//! - [`Keyring`] verifies tokens on any node, with the public keys that the leader distributes.
//! - [`TokenCache`] remembers verified credentials, so that a reconnect storm does not verify signatures twice.
//!   [`ApiTokenCache`] does the same for API calls.
//! - `provider` does the cryptography, also for the tokens of other issuers ([`is_signed`]).
//!
//! The two kinds have different audiences (`aud`), so a terminal's credential is never accepted as an API token, or the
//! reverse. Revocation is not checked here: the caller compares `iat` with the revocations from the tables or the link,
//! and looks an API token up in [`Keyring::revoked`].

mod cache;
mod id;
mod issue;
mod keyring;
mod provider;
mod revoked;

pub use cache::{ApiTokenCache, TokenCache};
pub use id::{api_id, fingerprint, key_id};
pub use issue::{IssueError, generate_key, issue_api, issue_terminal, public_key};
pub use keyring::{AuthError, Keyring};
pub use provider::is_signed;
pub use revoked::Revoked;
