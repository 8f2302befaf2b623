//! Scripted tests of the session machine. Each sends packets and checks the responses. Section numbers refer to the
//! MQTT 5 specification.

mod alias;
mod app_receipts;
mod auth;
mod connect;
mod copies;
mod deliver;
mod disconnect;
mod early;
mod exactly_once;
mod metadata;
mod publish;
mod qos2_in;
mod qos2_out;
mod random;
mod resume;
mod retained;
mod rewind;
mod shared;
mod skipped;
mod subscribe;
mod untracked;
mod will;

use fabric_core::testing::support;
