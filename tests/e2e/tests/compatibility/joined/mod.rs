//! Tests that this version continues a cluster that an earlier release created with `setup` and `join`.
//!
//! The recording holds every file of the killed machines, including configurations, certificates and contexts, and a
//! backup. Releases have one from 0.3.0 on.

mod machines;
mod record;

use std::{fs, path::PathBuf};

use harness::{cluster::Node, eventually, http::curl, released};
use serde_json::Value;
use wake_mocks::Kind;

use self::machines::{EDGE, Machines, json, run};
use super::answers;

const ARCHIVE: &str = "joined.tar.xz";

fn recordings() -> Vec<PathBuf> {
    let releases = fs::read_dir(released::FOLDER).unwrap();
    let archives = releases.map(|release| release.unwrap().path().join(ARCHIVE));
    let archives: Vec<_> = archives.filter(|archive| archive.exists()).collect();
    assert!(!archives.is_empty(), "no release has a joined cluster");
    archives
}

#[tokio::test]
async fn a_joined_cluster_of_an_earlier_release_keeps_its_users_wakes_and_join_tokens() {
    for archive in recordings() {
        let (machines, facts) = Machines::unpack(&archive);
        let mut nodes: Vec<_> = (1..=EDGE).map(|number| machines.recorded(number, &facts)).collect();
        machines.start(&mut nodes).await;
        assert_same_responses(&nodes[1], &facts);
        assert_inbox_opens(&nodes[EDGE as usize - 1], &facts);
        assert_stored_key_signs_wakes(&machines, &nodes[2], &facts);

        let mut newcomer = machines.machine(EDGE + 1);
        let [address, token] = ["address", "token"].map(|name| facts["invitation"][name].as_str().unwrap());
        newcomer.install(&["join", address, token]).await.unwrap();
        machines.start(&mut [newcomer]).await;
    }
}

#[tokio::test]
async fn the_backup_of_a_joined_cluster_is_restored_with_its_users_and_wakes() {
    for archive in recordings() {
        let (machines, facts) = Machines::unpack(&archive);
        let root = machines.root().display();
        let mut node = machines.machine(EDGE + 1);
        node.control = true;
        let setup = ["setup", "--for-restore", "--ca-dir", &format!("{root}/node-1/ca")];
        let created = node.install(&setup).await.unwrap();
        json(
            &node,
            &format!("restore --from {root}/backup --config {}", created["config"].as_str().unwrap()),
        );
        let mut nodes = [node];
        machines.start(&mut nodes).await;
        assert_same_responses(&nodes[0], &facts);
        assert_inbox_opens(&nodes[0], &facts);
        json(&nodes[0], "cluster resume");
        assert_stored_key_signs_wakes(&machines, &nodes[0], &facts);
    }
}

fn assert_same_responses(node: &Node, facts: &Value) {
    for recorded in facts["answers"].as_array().unwrap() {
        answers::assert_same(&|arguments| run(node, arguments), recorded);
    }
}

/// The phone's credential returns its address, and its inbox secret returns the pending push in its language.
fn assert_inbox_opens(edge: &Node, facts: &Value) {
    for (token, path, expected) in
        [("credential", "inbox/address", "fcm"), ("inbox_secret", "inbox", record::SPANISH_TITLE)]
    {
        let mut curl = curl();
        // The certificate is valid only by the clock of the recording.
        curl.args(["--insecure", "--oauth2-bearer", facts[token].as_str().unwrap()]);
        curl.arg(format!("https://{}/{path}", edge.at(edge.ports.ws)));
        eventually(&format!("the {token} opens the inbox"), || {
            String::from_utf8_lossy(&curl.output().unwrap().stdout).contains(expected)
        });
    }
}

fn assert_stored_key_signs_wakes(machines: &Machines, node: &Node, facts: &Value) {
    let browser = machines.services.device(Kind::WebPush);
    browser.bind(facts["web_push_key"].as_str().unwrap());
    json(node, "terminal register new-browser");
    machines.set_address(node, "new-browser", &browser);
    json(node, "push --to terminal:new-browser --title Welcome --wake --urgent");
    eventually("the browser is woken", || !browser.received().is_empty());
    assert_eq!(browser.received()[0].envelope["notification"]["title"], "Welcome");
}
