//! A node has several names, and an operator can change them.

use std::fs;

use harness::{back_end::until, cluster::Node};
use tokio::process::Command;

use super::{Invitation, Machines, finding, json, start, wait_for_finding};

#[tokio::test]
async fn doctor_finds_a_host_that_the_certificate_lacks_and_one_command_replaces_the_names() {
    let machines = Machines::new();
    let [mut first, mut edge] = [1, 2].map(|number| machines.machine(number));
    edge.control = false;
    let hosts = ["--host", "127.0.0.1", "--host", "old.carillon.test"];
    let invitation = Invitation(first.install(&[&["setup"][..], &hosts].concat()).await.unwrap());
    start(&mut first).await;
    edge.install(&[&invitation.join()[..], &hosts].concat()).await.unwrap();
    let config = edge.dir().join("carillon.toml");
    let moved = "advertise_mqtt = \"new.carillon.test";
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("advertise_mqtt = \"127.0.0.1", moved))
        .unwrap();
    start(&mut edge).await;
    assert!(wait_for_finding(&first, "advertised-host").await.contains("new.carillon.test"));

    let change = async |node: &Node| {
        assert!(is_served(node, "old.carillon.test").await);
        json(&first, &format!("cluster hosts {} New.Carillon.test 2001:DB8:0::1", node.id)).await;
        until("the node serves the new name", async || is_served(node, "new.carillon.test").await).await;
        assert!(!is_served(node, "old.carillon.test").await);
    };
    tokio::join!(change(&first), change(&edge));
    assert_eq!(finding(&first, "advertised-host").await, None);

    for wrong in [["1", "*.carillon.test"], ["1", "a.carillon.test:1"], ["9", "a.carillon.test"]] {
        let output = first.cli(&[&["cluster", "hosts"][..], &wrong].concat()).output().await.unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
    }
}

/// Returns whether a client of the cluster's CA accepts the node's MQTT listener under this name.
async fn is_served(node: &Node, name: &str) -> bool {
    let mut client = Command::new("openssl");
    client.args(["s_client", "-verify_return_error", "-verify_hostname", name, "-servername", name]);
    client.args(["-connect", &Node::address(node.ports.mqtt), "-CAfile"]).arg(node.dir().join("ca.pem"));
    client.stdin(std::process::Stdio::null()).output().await.unwrap().status.success()
}
