//! Tests which diagnostic commands still work without a quorum.

use std::{io::Read as _, process::Stdio};

use harness::{eventually, site::Site};

use super::start;

const TOKEN_IN_DOUBT: &str = "cannot check whether the token is revoked";

fn lose_majority(site: &mut Site) {
    site.kill(2);
    eventually("node 1 knows no leader", || {
        site.json("cluster status --local")["leader"].as_u64().unwrap_or(0) == 0
    });
}

#[test]
fn a_command_with_little_time_is_told_that_there_is_no_leader() {
    let mut site = start(2, 1);
    lose_majority(&mut site);
    for (at, line) in [(1, "app list"), (1, "push --to all --topic news"), (3, "app list")] {
        let said = site.at(at).exits(1, &format!("{line} --timeout 2s")).1;
        assert!(said.contains("NO_LEADER") && !said.contains("did not respond within"), "{line}: {said}");
    }
    site.json("cluster status --timeout 2s");
}

#[test]
fn without_a_leader_only_an_operator_traces_and_changes_levels() {
    let mut site = start(2, 0);
    let mut trace = site.command("trace terminal tv --json --timeout 1s --for 1m");
    let mut trace = trace.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the product");
    trace.stdout.as_mut().expect("piped").read_exact(&mut [0]).expect("it follows");
    lose_majority(&mut site);

    for line in ["log-level debug --node 1", "trace terminal tv --for 2s"] {
        assert!(site.exits(1, &format!("{line} --timeout 0s")).1.contains(TOKEN_IN_DOUBT), "{line}");
        site.as_operator().ok(line);
    }
    assert_eq!(site.json("log-level --node 1")["nodes"][0]["filter"], "debug");
    let ended = trace.wait_with_output().expect("it ends");
    assert!(String::from_utf8_lossy(&ended.stderr).contains(TOKEN_IN_DOUBT), "{ended:?}");
}
