//! What a cluster from three commands can do.

use super::wait_for_voters;
use std::{fs, os::unix::fs::PermissionsExt as _};

use harness::cluster::{Node, READY_LIMIT, wait_until};
use tokio::process::Command;

use super::{Invitation, Machines, json, printed, start};

#[tokio::test]
async fn the_cluster_renews_certificates_and_admits_machines_after_losing_the_first_one() {
    let machines = Machines::new();
    let (mut first, invitation) = machines.first_node().await;
    let [mut second, mut third, mut edge] = [2, 3, 4].map(|number| machines.machine(number));
    edge.control = false;
    for (node, voters) in [(&mut edge, 1), (&mut second, 1), (&mut third, 3)] {
        node.install(&invitation.join()).await.unwrap();
        node.add_config("lifetime = \"20s\"").unwrap();
        start(node).await;
        wait_for_voters(&first, voters).await;
    }
    assert!(!edge.certs().join("issuer.key").exists() && !edge.certs().join("operator.key").exists());
    push_over_tls(&first, &third).await;

    // The edge's configuration names only the first machine.
    wait_for_renewal(&edge).await;
    first.kill().await.unwrap();
    fs::remove_dir_all(first.dir()).unwrap();
    tokio::join!(wait_for_renewal(&edge), wait_for_renewal(&second));
    push_over_tls(&second, &edge).await;
    edge.kill().await.unwrap();
    wait_for_expiry(&edge).await;
    start(&mut edge).await;
    push_over_tls(&third, &edge).await;

    json(&second, "cluster remove 1").await;
    first.install(&Invitation::create(&third, "").await.join()).await.unwrap();
    assert!(![1, second.id, third.id, edge.id].contains(&first.id));
    start(&mut first).await;
    wait_for_voters(&first, 3).await;
    push_over_tls(&first, &first).await;
}

#[tokio::test]
async fn a_new_cluster_has_strict_apps_private_keys_and_protected_metrics() {
    let machines = Machines::new();
    let (node, _) = machines.first_node().await;
    for command in ["app get default", "app create shop"] {
        let app = json(&node, command).await;
        assert_eq!([&app["alias_change"], &app["unknown_ids"]], ["logout", "refuse"]);
    }
    assert_eq!(json(&node, "app create old --alias-change keep").await["alias_change"], "keep");
    for secret in ["ca/ca.key", "tls/node.key", "tls/issuer.key", "tls/operator.key", "metrics.token", "data"]
    {
        assert_eq!(
            fs::metadata(node.dir().join(secret)).unwrap().permissions().mode() & 0o077,
            0,
            "{secret}"
        );
    }
    assert!(!node.page("/metrics").await.unwrap().contains("carillon_"));
    printed(node.cli(&["health", "--config", node.dir().join("carillon.toml").to_str().unwrap()])).await;
}

async fn wait_for_renewal(node: &Node) {
    let path = node.certs().join("node.pem");
    let before = fs::read(&path).unwrap();
    wait_until("a renewal", READY_LIMIT, async || Ok((fs::read(&path)? != before).then_some(())))
        .await
        .unwrap();
}

async fn wait_for_expiry(node: &Node) {
    let mut check = Command::new("openssl");
    check.args(["x509", "-checkend", "0", "-in"]).arg(node.certs().join("node.pem"));
    let has_expired = async || Ok((!check.output().await?.status.success()).then_some(()));
    wait_until("the certificate expires", READY_LIMIT, has_expired).await.unwrap();
}

/// Pushes from one machine's command line to a terminal at another, which trusts only the published CA.
async fn push_over_tls(sender: &Node, edge: &Node) {
    let terminal = harness::unique("tv");
    let credential = json(sender, &format!("terminal credential {terminal}")).await;
    json(sender, &format!("push --to terminal:{terminal} --topic news --payload hello")).await;
    let mut receive = Command::new("mosquitto_sub");
    receive
        .args(["-h", "127.0.0.1", "-p", &edge.ports.mqtt.to_string(), "--cafile"])
        .arg(edge.dir().join("ca.pem"));
    receive.args(["-i", &terminal, "-u", "default", "-P", credential["token"].as_str().unwrap()]);
    receive.args(["-q", "1", "-t", "news", "-C", "1", "-W", "60"]);
    assert_eq!(printed(receive).await, "hello\n");
}
