//! Removes the first control node, and rotates the CA as `docs/security/tls.md` describes.

use std::{fs, path::Path};

use harness::cluster::{Node, READY_LIMIT, wait_until};
use tokio::process::Command;

use super::{Invitation, Machines, json, start};

#[tokio::test]
async fn a_removed_first_node_serves_nobody_and_its_keys_are_useless_under_a_new_ca() {
    let machines = Machines::new();
    let (mut first, invitation) = machines.first_node().await;
    let [mut second, mut edge, mut late] = [2, 3, 4].map(|number| machines.machine(number));
    edge.control = false;
    for node in [&mut second, &mut edge] {
        node.install(&invitation.join()).await.unwrap();
        start(node).await;
    }
    json(&second, "cluster promote 2").await;
    let removed = second.cli(&["cluster", "remove", "1"]).output().await.unwrap();
    assert!(String::from_utf8_lossy(&removed.stderr).contains("rotate the CA"), "{removed:?}");
    for line in [
        "edge 1 was removed",
        "closing all connections",
        "cannot renew the node certificate: this node was removed",
    ] {
        wait_until(line, READY_LIMIT, async || Ok(first.log()?.contains(line).then_some(()))).await.unwrap();
    }
    let refused = late.installer(&invitation.join()).output().await.unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("node 1 was removed"), "{refused:?}");
    first.kill().await.unwrap();

    let (api, ca) = (second.at(second.ports.api).to_string(), second.certs().join("ca.pem"));
    let mut with_old_keys = first.cli(&["app", "list", "--api", &api, "--ca", ca.to_str().unwrap()]);
    with_old_keys.args(["--timeout", "5s", "--cert"]).arg(first.certs().join("operator.pem"));
    with_old_keys.arg("--key").arg(first.certs().join("operator.key"));
    assert!(with_old_keys.output().await.unwrap().status.success());
    rotate(&machines.0.path().join("new-ca"), &mut second, &mut edge).await;
    assert!(!with_old_keys.output().await.unwrap().status.success());

    late.install(&Invitation::create(&second, "").await.join()).await.unwrap();
    start(&mut late).await;
}

async fn rotate(ca: &Path, control: &mut Node, edge: &mut Node) {
    json(control, &format!("certs ca --issuers --out {}", ca.display())).await;
    let (root, tls) = (ca.join("ca.pem"), control.certs());
    let both = [fs::read(tls.join("ca.pem")).unwrap(), fs::read(&root).unwrap()].concat();
    for node in [&*control, &*edge] {
        fs::write(node.certs().join("ca.pem"), &both).unwrap();
        node.hang_up().unwrap();
    }

    let (ca, tls) = (ca.display(), tls.display());
    json(control, &format!("certs issuer --ca {ca} --request {tls}/issuer.csr --out {tls}")).await;
    for node in [&*control, &*edge] {
        node.hang_up().unwrap();
        let chain = node.certs().join("node.pem");
        let mut verify = Command::new("openssl");
        verify.args(["verify", "-CAfile"]).arg(&root).arg("-untrusted").args([&chain, &chain]);
        let has_moved = async || Ok(verify.output().await?.status.success().then_some(()));
        wait_until("a certificate from the new CA", READY_LIMIT, has_moved).await.unwrap();
    }

    for node in [control, edge] {
        fs::copy(&root, node.certs().join("ca.pem")).unwrap();
        node.restart().await.unwrap();
    }
}
