//! The MQTT packet types, and the session machine of one connection.
//!
//! [`Session`] takes events from the network, the leader and timers, and appends [`Action`]s to its caller's `Vec`. The
//! caller does all encoding and decoding: packets arrive decoded, and messages leave as [`Delivery`], so that one
//! encoding can serve many terminals.

mod action;
mod aliases;
mod copies;
mod deliveries;
mod held;
mod in_flight;
mod inbound;
mod keep_alive;
mod lazy_deque;
pub mod packet;
mod permissions;
pub mod reason;
mod retained;
pub mod rules;
mod session;
pub mod size;

pub use action::{
    Action, Alias, Close, Credentials, Delivery, Grant, Incoming, LoggedIn, MessageHandle, Moment, Queued,
    RequestNo, RetainedPublish, Shared,
};
pub use held::Matching;
pub use keep_alive::credit;
pub use packet::{Malformed, Packet, ProtocolVersion};
pub use permissions::Permissions;
pub use reason::{AuthRefusal, CloseCause, Denial, Reason};
pub use session::{AUTH_METHOD, Changed, OfferResult, Session, SessionConfig};
