//! Restores a cluster from `carillon setup` after all of its machines are lost.

use std::fs;

use harness::{back_end::until, cluster::Node};

use super::{Invitation, Machines, json, printed, start};

#[tokio::test]
async fn a_backup_is_restored_onto_new_machines_with_the_old_ca_or_a_new_one() {
    let machines = Machines::new();
    let (mut lost, _) = machines.first_node().await;
    let (backup, ca) = (lost.dir().join("backup"), lost.dir().join("ca"));
    json(&lost, "app create shop").await;
    json(&lost, &format!("backup --unencrypted --out {}", backup.display())).await;
    lost.kill().await.unwrap();

    let root = |node: &Node| fs::read(node.dir().join("ca.pem")).unwrap();
    for (numbers, keeps_ca) in [([2, 3], true), ([4, 5], false)] {
        let [mut first, mut second] = numbers.map(|number| machines.machine(number));
        let mut setup = vec!["setup", "--for-restore"];
        if keeps_ca {
            setup.extend(["--ca-dir", ca.to_str().unwrap()]);
        }
        let created = first.install(&setup).await.unwrap();
        assert_eq!(first.dir().join("ca").exists(), !keeps_ca);
        let config = created["config"].as_str().unwrap();
        json(&first, &format!("restore --from {} --config {config}", backup.display())).await;
        start(&mut first).await;

        second.install(&Invitation::create(&first, "").await.join()).await.unwrap();
        start(&mut second).await;
        assert_eq!(json(&second, "app get shop").await["alias_change"], "logout");
        assert_eq!(root(&second) == root(&lost), keeps_ca);
    }
}

#[tokio::test]
async fn the_edges_of_a_backup_are_reported_until_they_are_linked_again_or_removed() {
    let machines = Machines::new();
    let (mut lost, invitation) = machines.first_node().await;
    let [mut edge, mut gone, mut first] = [2, 3, 4].map(|number| machines.machine(number));
    for node in [&mut edge, &mut gone] {
        node.control = false;
        node.install(&invitation.join()).await.unwrap();
        start(node).await;
    }
    let (backup, ca) = (lost.dir().join("backup"), lost.dir().join("ca"));
    json(&lost, &format!("backup --unencrypted --out {}", backup.display())).await;
    lost.kill().await.unwrap();
    gone.kill().await.unwrap();

    first.install(&["setup", "--for-restore", "--ca-dir", ca.to_str().unwrap()]).await.unwrap();
    let restored = first.command(&["restore", "--from", backup.to_str().unwrap()]).await.unwrap();
    assert_eq!(restored["restored"]["missing_edges"], serde_json::json!([2, 3]));
    start(&mut first).await;
    assert!(printed(first.cli(&["cluster", "status"])).await.contains("have not linked yet: 2, 3"));
    let doctor = String::from_utf8(first.cli(&["doctor"]).output().await.unwrap().stdout).unwrap();
    assert!(doctor.contains("edge-lost") && doctor.contains("cluster.control_api"), "{doctor}");

    let config = edge.dir().join("carillon.toml");
    let mut text = fs::read_to_string(&config).unwrap();
    for (old, new) in [(lost.ports.api, first.ports.api), (lost.ports.link, first.ports.link)] {
        text = text.replace(&Node::address(old), &Node::address(new));
    }
    fs::write(config, text).unwrap();
    edge.restart().await.unwrap();
    json(&first, "cluster remove 3").await;
    until("no edge is missing", async || json(&first, "cluster status").await["restored"].is_null()).await;
}
