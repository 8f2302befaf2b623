//! Rehearses a restore on the machine from which the operator also runs production.

use harness::cluster::{Node, READY_LIMIT};
use serde_json::Value;

use super::{Machines, json, printed, start};

/// Returns a running cluster, and the `restore` command for a rehearsal of it.
async fn production(machines: &Machines) -> (Node, String) {
    let (node, _) = machines.first_node().await;
    let backup = node.dir().join("backup");
    json(&node, &format!("backup --unencrypted --out {}", backup.display())).await;
    (node, format!("restore --rehearsal --from {}", backup.display()))
}

/// Runs `setup` or `join` for `node`, with the contexts of `operator`, and returns the option that selects its cluster.
async fn install(node: &Node, arguments: &[&str], operator: &Node) -> String {
    let mut command = node.installer(arguments);
    command.arg("--json").env("CARILLON_CONTEXTS", operator.dir().join("contexts.toml"));
    let created: Value = serde_json::from_str(&printed(command).await).unwrap();
    assert_eq!(created["context_is_current"], false);
    format!("--context {}", created["context"].as_str().unwrap())
}

#[tokio::test]
async fn a_rehearsal_of_two_nodes_leaves_the_context_of_production_as_it_was() {
    let machines = Machines::new();
    let (operator, restore) = production(&machines).await;
    let before = json(&operator, "context show").await;
    let [mut first, mut second] = [2, 3].map(|number| machines.machine(number));
    let context = install(&first, &["setup", "--for-restore"], &operator).await;
    // Without a configuration, the restore records the addresses of production's node.
    json(&operator, &format!("{restore} --data-dir {}", first.data_dir().display())).await;
    start(&mut first).await;
    let status = json(&operator, &format!("cluster status {context}")).await;
    assert_eq!(status["nodes"][0]["api"], first.at(first.ports.api).to_string());

    let invitation = super::Invitation::create(&operator, &context).await;
    assert_eq!(install(&second, &invitation.join(), &operator).await, context);
    start(&mut second).await;
    json(&operator, &format!("app create trial {context}")).await;

    assert_eq!(json(&operator, "context show").await, before);
    assert!(!json(&operator, "app list").await.to_string().contains("trial"));
}

#[tokio::test]
async fn a_rehearsal_with_an_issuer_of_production_is_neither_restored_nor_started() {
    let machines = Machines::new();
    let (operator, restore) = production(&machines).await;
    let before = json(&operator, "context show").await;
    let (mut copy, ca) = (machines.machine(2), operator.dir().join("ca"));
    install(&copy, &["setup", "--for-restore", "--ca-dir", ca.to_str().unwrap()], &operator).await;
    assert_eq!(json(&operator, "context show").await, before);

    let refused = copy.command(&restore.split(' ').collect::<Vec<_>>()).await.unwrap_err();
    assert!(format!("{refused:#}").contains("needs its own CA"), "{refused:#}");
    json(&operator, &format!("{restore} --data-dir {}", copy.data_dir().display())).await;
    copy.start().unwrap();
    assert!(!copy.wait_end(READY_LIMIT).await.unwrap().success());
    assert!(copy.log().unwrap().contains("needs its own CA"));
}

#[tokio::test]
async fn doctor_does_not_ask_a_rehearsal_for_the_files_of_production() {
    let machines = Machines::new();
    let [mut operator, mut copy] = [1, 2].map(|number| machines.machine(number));
    operator.install(&["setup"]).await.unwrap();
    let (key_file, backup) = (operator.dir().join("wake.key"), operator.dir().join("backup"));
    std::fs::write(&key_file, "0123456789abcdef".repeat(4)).unwrap();
    operator.add_config(&format!("[wake]\nkey_file = {key_file:?}")).unwrap();
    start(&mut operator).await;
    json(&operator, "wake set webpush --subject mailto:ops@shop.example").await;
    json(&operator, &format!("backup --unencrypted --out {}", backup.display())).await;

    let config = copy.install(&["setup", "--for-restore"]).await.unwrap()["config"].take();
    json(
        &copy,
        &format!("restore --rehearsal --from {} --config {}", backup.display(), config.as_str().unwrap()),
    )
    .await;
    start(&mut copy).await;
    super::wait_for_finding(&copy, "rehearsal").await;
    for code in ["setting-missing", "wake-key", "inbox-certificate"] {
        assert_eq!(super::finding(&copy, code).await, None);
    }
}
