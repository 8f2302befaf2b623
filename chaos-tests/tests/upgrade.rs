//! A short rolling upgrade from each earlier release. `make test-upgrade` runs every order of nodes, with more load.

use std::{env, fs, path::PathBuf};

use chaos_tests::upgrade::{self, Detours, Newcomer, Options, Order};
use harness::{cluster::find_binary, released};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_the_last_release_is_upgraded_node_by_node_while_it_works() {
    if let Some(old) = released::all().unwrap().pop() {
        upgrade_from(old, Detours::default()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_each_release_is_upgraded_despite_a_rollback_and_an_old_newcomer() {
    for old in released::all().unwrap() {
        upgrade_from(old, Detours { back: true, newcomer: Some(Newcomer::WithLog) }).await;
    }
}

#[cfg(test)]
async fn upgrade_from(old: PathBuf, detours: Detours) {
    let dir = env::temp_dir().join(harness::unique("carillon-upgrade"));
    println!("the nodes' data and logs are in {}", dir.display());
    // The seed chooses the order; `make test-upgrade` has them all.
    let seed = harness::seed();
    let order = Order::ALL[seed as usize % Order::ALL.len()];
    println!("SEED={seed}: from {}, {order:?}", old.display());
    let options =
        Options { seed, terminals: 48, dir: dir.clone(), old, new: find_binary().unwrap(), order, detours };
    let report = upgrade::run(&options, |line| println!("{line}")).await.unwrap();
    assert!(report.violations.is_empty(), "{}", report.violations.join("\n  "));
    assert!(report.accepted > 0 && report.receptions > 0, "nothing happened: {report:?}");
    fs::remove_dir_all(dir).unwrap();
}
