//! Restores a cluster from `carillon setup` after all of its machines are lost.

use std::fs;

use harness::cluster::Node;

use super::{Invitation, Site, json, start};

#[tokio::test]
async fn a_backup_is_restored_onto_new_machines_with_the_old_ca_or_a_new_one() {
    let site = Site::new();
    let (mut lost, _) = site.first_node().await;
    let (backup, ca) = (lost.dir().join("backup"), lost.dir().join("ca"));
    json(&lost, "app create shop").await;
    json(&lost, &format!("backup --unencrypted --out {}", backup.display())).await;
    lost.kill().await.unwrap();

    let root = |node: &Node| fs::read(node.dir().join("ca.pem")).unwrap();
    for (numbers, keeps_ca) in [([2, 3], true), ([4, 5], false)] {
        let [mut first, mut second] = numbers.map(|number| site.machine(number));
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
