//! The session fixture and model that the tests and the fuzzer share.

#![allow(clippy::unwrap_used, missing_debug_implementations, reason = "only tests use this module")]

pub mod conversation;
pub mod support;
