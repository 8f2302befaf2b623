//! The code of the MQTT fuzz targets.
//!
//! `decode_v3` and `decode_v5` check that the decoders never panic, and give the same result however the input is split.
//! `session` checks the session machine against a model. The other targets are in `tests/fuzz/parsers`.

#![allow(clippy::unwrap_used, reason = "a panic is a finding")]

/// The edge's codec, from its own sources: it needs nothing else of `edge`, and instrumenting QUIC and TLS for the targets
/// would cost minutes.
#[path = "../../../crates/edge/src/codec/mod.rs"]
#[allow(dead_code, reason = "the targets use a part of it")]
pub mod codec;

/// What the codec carries along with a message, and never looks into.
mod timing {
    #[derive(Clone, Debug)]
    pub(crate) struct Stamp;
}

pub mod decode;
pub mod session;
