//! What the tables keep of MQTT: exchanges, retained messages, wills, shares.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test fails by panicking and prints its seed")]

#[path = "../world/mod.rs"]
mod world;

mod exchanges;
mod retained;
mod shares;
mod wills;
