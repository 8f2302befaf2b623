//! Tests what the commands say about a certificate that renews itself, and about a node without an issuer.

use super::{Invitation, Machines, start};

#[tokio::test]
async fn config_check_accepts_an_expired_certificate_unless_its_ca_has_expired_too() {
    const DAY_S: i64 = 86_400;
    let machines = Machines::new();
    let mut node = machines.machine(1);
    let created = node.install(&["setup"]).await.unwrap();
    for (days, is_valid) in [(100, true), (4_000, false)] {
        node.shift_clock(days * DAY_S).unwrap();
        let check = ["config", "check", "--config", created["config"].as_str().unwrap()];
        let output = node.cli(&check).output().await.unwrap();
        let is_promised = String::from_utf8_lossy(&output.stderr).contains("renews it when it starts");
        assert_eq!((output.status.success(), is_promised), (is_valid, is_valid), "{output:?}");
    }
}

#[tokio::test]
async fn a_join_through_the_fifth_issuer_warns_that_the_node_has_none() {
    let machines = Machines::new();
    let (first, invitation) = machines.first_node().await;
    let mut nodes = vec![first];
    let newest =
        |nodes: &[harness::cluster::Node]| nodes.last().map(|it| it.at(it.ports.api).to_string()).unwrap();
    for number in 2..=5 {
        let mut node = machines.machine(number);
        let joined = node.install(&["join", &newest(&nodes), invitation.token()]).await.unwrap();
        assert_eq!(joined["has_issuer"], true);
        start(&mut node).await;
        nodes.push(node);
    }
    let invitation = Invitation::create(&nodes[0], "").await;
    let output =
        machines.machine(6).installer(&["join", &newest(&nodes), invitation.token()]).output().await.unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.contains("carillon certs issuer"), "{output:?}");
}
