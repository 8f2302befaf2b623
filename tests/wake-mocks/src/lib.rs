//! Web Push, FCM and APNs on loopback, written from the services' documentation and independently of `wake`.
//!
//! A [`Mock`] runs on its own thread, so it suits both synchronous and asynchronous tests. Configure the sender with
//! [`Mock::node_config`], give it the credentials files, and register a [`Device`].

mod apns;
mod counting;
mod crypto;
mod device;
mod exchange;
mod fcm;
mod first_stream;
mod mock;
mod ramp;
mod server;
mod state;
mod web_push;

pub use self::{
    device::{Condition, Device, Kind, Received, Script},
    mock::Mock,
    state::{Counts, Settings},
};

/// The network that the sender must be allowed to call.
pub const NETWORK: &str = "127.0.0.1/32";
/// A VAPID subject that is accepted.
pub const SUBJECT: &str = "mailto:ops@example.com";
/// The project of [`Mock::service_account_file`].
pub const FCM_PROJECT: &str = "mock-project";
/// The id of [`Mock::apns_key_file`].
pub const APNS_KEY_ID: &str = "MOCKKEY123";
/// The team of that key.
pub const APNS_TEAM_ID: &str = "MOCKTEAM12";
/// The bundle id of all APNs devices.
pub const APNS_TOPIC: &str = "com.example.app";
