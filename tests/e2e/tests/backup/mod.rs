//! Tests backup, restore and recovery against real processes.

mod beside;
mod bootstrap;
mod empty_nodes;
mod files;
mod first_release;
mod held;
mod outbound;
mod recover;
mod rehearsal;
mod released_clients;
mod restore;
mod scheduled;
pub(crate) mod site;
mod whole;

use std::process::Output;

use serde_json::Value;

/// Of a command that succeeds.
#[track_caller]
fn printed(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn json(output: Output) -> Value {
    serde_json::from_str(&printed(output)).unwrap()
}

#[track_caller]
fn is_refused(output: Output, why: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(matches!(output.status.code(), Some(1 | 2)) && said.contains(why), "{}: {said}", output.status);
}
