//! A short chaos run with operator procedures. `make chaos ONLY=operations` is the long run with all of them.

use std::process::Command;

/// The operations that can lose data, and a fault between them.
const STEPS: [&str; 6] = ["EmptyFounder", "Restore", "Recover", "Rehearse", "RemoveNode", "LoseAllPower"];

#[test]
fn operations_lose_only_what_a_restore_or_recovery_may() {
    let (count, only) = (STEPS.len().to_string(), STEPS.join(","));
    let seed = harness::seed().to_string();
    let arguments = ["run", "--seed", &seed, "--terminals", "24", "--faults", &count, "--only", &only];
    let output = Command::new(env!("CARGO_BIN_EXE_carillon-chaos")).args(arguments).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    println!("{said}");
    assert!(output.status.success(), "it ended with {}", output.status);
    assert!(said.contains("`carillon join`"));
    assert!(said.contains(" needless fallbacks"));
    STEPS.iter().for_each(|step| assert!(said.contains(&format!("{step} for")), "{step} did not happen"));
}
