//! Short chaos runs with process faults. `make chaos SEED=... MINUTES=...` is the long run.

use std::{env, fs};

use chaos_tests::{
    faults::{Fault, Kind},
    scenario::{self, Length, Options},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_promise_is_kept_while_nodes_are_killed_and_paused() {
    run(Fault::of(Kind::Processes), 96).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_promise_is_kept_when_the_leader_is_killed() {
    run(vec![Fault::KillLeader], 48).await;
}

async fn run(faults: Vec<Fault>, terminals: u32) {
    let seed = harness::seed();
    let dir = env::temp_dir().join(harness::unique("carillon-smoke"));
    println!(
        "seed {seed}; to replay: SEED={seed} cargo test --workspace --test chaos smoke::; nodes in {}",
        dir.display()
    );
    let length = Length::Faults(faults.len());
    let options = Options { seed, length, terminals, faults, dir: dir.clone() };
    let report = scenario::run(&options, |line| println!("{line}")).await.unwrap();
    assert!(report.violations.is_empty(), "seed {seed}:\n  {}", report.violations.join("\n  "));
    assert!(report.accepted > 0 && report.receptions > 0, "nothing happened: {report:?}");
    fs::remove_dir_all(dir).unwrap();
}
