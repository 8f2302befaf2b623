//! Tests backup, restore and recovery against real processes.

mod beside;
mod bootstrap;
mod empty_nodes;
mod files;
mod first_release;
mod held;
pub(crate) mod operator;
mod outbound;
mod recover;
mod rehearsal;
mod released_clients;
mod restore;
mod scheduled;

mod whole;

use std::process::Output;

use harness::site::printed;
use serde_json::Value;

#[track_caller]
fn json(output: Output) -> Value {
    serde_json::from_str(&printed(output)).unwrap()
}
