//! Control nodes that lack `wake.key_file`.

use std::fs;

use harness::{eventually, site::Site};
use wake_mocks::Mock;

use super::{SET_WEB_PUSH, allow, phone, start};
use crate::receiver::Receiver;

/// Writes a key, and returns the configuration that names it.
fn key_file(site: &Site) -> String {
    let path = site.dir.join("wake.key");
    fs::write(&path, "1f".repeat(32)).unwrap();
    format!("[wake]\nkey_file = {path:?}\n")
}

fn term(site: &Site) -> u64 {
    site.json("cluster status")["term"].as_u64().unwrap()
}

#[test]
fn a_leader_without_the_key_yields_only_to_a_voter_that_has_it() {
    let (mut site, mock, receiver) = (start(3, 0), Mock::start(), Receiver::new(usize::MAX));
    let config = key_file(&site);
    site.cluster.node(1).add_config(&config).unwrap();
    site.restart(1);
    site.make_leader(1);
    site.ok(SET_WEB_PUSH);
    site.ok(&format!("webhook set --fallback {}", receiver.url));
    allow(&site, &mock);
    let device = phone(&site, &mock);
    eventually("both others report the key", || site.stdout("doctor").contains("wake-key, nodes 2, 3"));
    eventually("no transfer to such a node is made", || {
        String::from_utf8_lossy(&site.run("cluster transfer-leader 2").stderr).contains("wake.key_file")
    });

    // Without a voter that has the key, the leader stays, and does its other work.
    site.kill(1);
    eventually("another node leads", || {
        site.json("cluster status")["leader"].as_u64().is_some_and(|id| id != 1)
    });
    let stable = term(&site);
    site.ok("push --to all --title First --fallback-after 2s");
    eventually("a deadline is processed", || receiver.entries("items").len() == 1);
    assert_eq!(term(&site), stable);

    site.ok("push --to all --title Second --wake --fallback-after 10m");
    site.launch(1);
    eventually("the voter with the key leads", || site.json("cluster status")["leader"] == 1);
    eventually("the phone is woken", || device.received().len() == 1);
    assert_eq!(receiver.entries("items").len(), 1);
}

#[test]
fn a_key_is_stored_unencrypted_only_in_a_cluster_that_does_not_encrypt() {
    let mut site = start(1, 0);
    assert!(site.ok(SET_WEB_PUSH).contains("stored: unencrypted"));
    let config = key_file(&site);
    site.cluster.node(1).add_config(&config).unwrap();
    site.restart(1);
    assert_eq!(site.json(SET_WEB_PUSH)["services"][0]["encrypted"], true);

    site.cluster.node(1).remove_config(&config).unwrap();
    site.restart(1);
    site.ok("app create other");
    site.refuses(&format!("{SET_WEB_PUSH} --app other"), "WAKE_KEY_FILE_MISSING");
    site.ok("wake remove webpush");
    eventually("the cluster has stopped encrypting", || site.succeeds(SET_WEB_PUSH));
}
