//! Machines that join through a follower, wait for the leader, or are removed.

use harness::back_end::until;
use harness::cluster::{READY_LIMIT, wait_until};

use super::{Invitation, Machines, json, printed, start};

#[tokio::test]
async fn an_edge_joins_through_a_follower_and_loses_its_link_when_it_is_removed() {
    let machines = Machines::new();
    let (first, invitation) = machines.first_node().await;
    let [mut follower, mut edge] = [2, 3].map(|number| machines.machine(number));
    let joined = follower.install(&invitation.join()).await.unwrap();
    let address = joined["api"].as_str().unwrap();
    start(&mut follower).await;
    until("the unused context of the first machine has the second", async || {
        printed(first.cli(&["context", "show"])).await.contains(address)
    })
    .await;

    edge.control = false;
    json(&follower, &format!("join-token revoke {}", invitation.0["token_id"].as_str().unwrap())).await;
    let refused = edge.installer(&["join", address, invitation.token()]).output().await.unwrap();
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("revoked"), "{refused:?}");
    let for_edges = Invitation::create(&follower, "--edge").await;
    edge.install(&["join", address, for_edges.token()]).await.unwrap();
    let listed = json(&follower, "join-token list").await;
    assert_eq!(listed["tokens"][0]["id"], for_edges.0["token_id"]);
    assert_eq!(listed["tokens"][0]["used"], 1);
    start(&mut edge).await;

    json(&first, &format!("cluster remove {}", edge.id)).await;
    let is_refused = async || Ok(edge.page("/readyz").await?.contains("was removed").then_some(()));
    wait_until("the leader refuses the edge", READY_LIMIT, is_refused).await.unwrap();
}

#[tokio::test]
async fn a_joined_node_that_waits_for_its_leader_bootstraps_no_second_cluster() {
    let machines = Machines::new();
    let (mut first, invitation) = machines.first_node().await;
    let mut second = machines.machine(2);
    let joined = second.install(&invitation.join()).await.unwrap();
    first.kill().await.unwrap();
    second.start().unwrap();
    second.wait_live().await.unwrap();

    let init = ["cluster", "init", "--api", joined["api"].as_str().unwrap(), "--node", &second.described()];
    let refused = second.cli(&init).current_dir(second.dir()).output().await.unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("second cluster"), "{refused:?}");
    start(&mut first).await;
    second.wait_for("/readyz", READY_LIMIT).await.unwrap();
}

#[tokio::test]
async fn a_leader_without_renewal_creates_tokens_for_a_node_that_serves_joins() {
    let machines = Machines::new();
    let (mut first, invitation) = machines.first_node().await;
    let mut second = machines.machine(2);
    let joined = second.install(&invitation.join()).await.unwrap();
    first.kill().await.unwrap();
    first.remove_config("renew = true").unwrap();
    start(&mut first).await;
    start(&mut second).await;

    let invitation = Invitation::create(&first, "").await;
    assert_eq!(joined["api"], invitation.address());
    machines.machine(3).install(&invitation.join()).await.unwrap();
}

#[tokio::test]
async fn only_a_successful_start_of_dev_unsets_the_current_context() {
    let machines = Machines::new();
    let machine = machines.machine(1);
    json(&machine, &format!("context add production --api {} --no-check", machine.at(machine.ports.api)))
        .await;
    assert_eq!(json(&machine, "context list").await["current"], "production");
    let mut dev = machine.cli(&["dev"]);
    let ports = &machine.ports;
    for (flag, port) in
        [("--api", ports.api), ("--link", ports.link), ("--mqtt", ports.mqtt), ("--http", ports.http)]
    {
        dev.arg(flag).arg(machine.at(port).to_string());
    }
    dev.arg("--data-dir").arg(machine.data_dir());
    let taken = std::net::TcpListener::bind(machine.at(ports.api)).unwrap();
    assert!(!dev.status().await.unwrap().success());
    assert_eq!(json(&machine, "context list").await["current"], "production");
    drop(taken);
    let mut dev = dev.spawn().unwrap();
    until("no context is current", async || json(&machine, "context list").await["current"].is_null()).await;
    dev.kill().await.unwrap();
}
