//! Decodes and encodes MQTT packets, using `rumqttd::protocol` behind a validating guard.
//!
//! The `guard` module checks each packet first. It refuses what the specification forbids and `rumqttd` does not check,
//! and what would make `rumqttd` panic (its MQTT 5 reader reaches `unreachable!()` on packets that only servers send).
//!
//! This module itself handles what `rumqttd` cannot represent: the protocol name of MQTT 3.1, AUTH, all reason codes,
//! and the credentials of CONNECT as raw bytes. It also does all encoding: a PUBLISH ([`PublishTemplate`]) is encoded
//! once for many terminals.

mod cursor;
mod decode;
mod encode;
mod guard;
mod properties;
mod template;

pub use decode::decode;
pub(crate) use decode::{SHORT_PUBACK_LEN, short_pubacks};
pub use encode::encode;
pub use template::{Outgoing, Own, PublishTemplate, write_delivery, write_delivery_head};

/// The maximum size of a CONNECT, however high the limit for other packets, because its sender is not authenticated
/// yet. A client id, a credential and properties fit several times over.
pub const CONNECT_LEN_MAX: usize = 128 * 1024;
