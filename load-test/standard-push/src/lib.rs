//! The standard push: what `push` and `pushAll` of the back-end libraries send for a notification to a user.
//!
//! It is HTTP/JSON over TLS, with a random idempotency key, varying text and a category. Each user has two devices, and
//! the app has opt-outs and quiet hours. `carillon-load` and the soak test both send it.

mod client;
mod push;
pub mod text;
pub mod users;

pub use self::{
    client::{Client, Server},
    push::{Push, Stamp},
};

/// The user properties that the device library sends in its CONNECT.
pub const CONNECT_PROPERTIES: [(&str, &str); 2] = [("carillon-push-id", "1"), ("carillon-metadata", "1")];
/// The Receive Maximum of the device library.
pub const RECEIVE_MAXIMUM: u16 = 64;
