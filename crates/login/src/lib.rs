//! Authenticates terminals by what an existing fleet already has: passwords, tokens of other issuers, certificates, or
//! an HTTP hook. Edges use this crate for CONNECT, and the API uses it for `carillon login test`.
//!
//! ```text
//!                       ┌─ passwd ── Users (the leader's tables), hash
//!  Attempt ──► Chain ───┼─ jwt ───── keys, key_set ──► the issuer      ──► claims ──► Identity
//!                       ├─ hook ───────────────────► the operator's server
//!                       └─ certificate
//! ```
//! - `chain` runs the login steps, in the order that `turns` decides. `verdict` has their input and their results.
//! - `claims` derives app, terminal and attributes from what a step has verified.
//! - `acl` reads the ACL rules in a token or a hook's response; [`emqx_rule`] parses one such rule.
//! - `required` checks the values that claims must have.
//! - `account` limits how many of an edge's concurrent logins one app may use.
//! - `remote` calls other servers; `digest_cache` caches results.
//! - [`LoginThrottle`] rate limits wrong passwords; a [`Tally`] counts one login against it, app by app.
//!
//! The crate keeps nothing that cannot be fetched or computed again, and keeps passwords only as keyed digests.

mod account;
mod acl;
pub mod certificate;
mod chain;
mod claims;
mod digest_cache;
pub mod emqx_rule;
#[doc(hidden)]
pub mod fuzzing;
pub mod hash;
mod hook;
mod jwt;
mod key_set;
mod keys;
mod passwd;
mod remote;
mod required;
mod tally;
mod throttle;
mod turns;
mod verdict;

#[cfg(test)]
mod tests;

pub use self::{
    account::LOGINS_AT_ONCE_MAX,
    chain::{Chain, check},
    passwd::Users,
    tally::Tally,
    throttle::LoginThrottle,
    verdict::{Attempt, Decision, Identity, StepRefusal, Verdict},
};
