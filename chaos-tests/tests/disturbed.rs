//! A short chaos run with network, power, disk and clock faults. The test starts `carillon-chaos` as a process, because
//! the run needs its own network namespace.

use std::process::Command;

/// Of each kind what a cluster feels most.
const FAULTS: [&str; 6] = ["CutLeader", "Lose20Percent", "LoseAllPower", "FullDisk", "SlowDisk", "Sleep"];

#[test]
fn every_promise_is_kept_while_networks_power_disks_and_clocks_fail() {
    let (count, only) = (FAULTS.len().to_string(), FAULTS.join(","));
    let seed = harness::seed().to_string();
    let arguments = ["run", "--seed", &seed, "--terminals", "48", "--faults", &count, "--only", &only];
    let output = Command::new(env!("CARGO_BIN_EXE_carillon-chaos")).args(arguments).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    println!("{said}");
    assert!(output.status.success(), "it ended with {}", output.status);
    let allowed = FAULTS.iter().skip(if said.contains("networks are left out") { 2 } else { 0 });
    allowed.for_each(|fault| assert!(said.contains(&format!("{fault} for")), "{fault} did not happen"));
}
