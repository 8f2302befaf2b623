//! A machine that joins with the default configuration keeps history for as long as the cluster does.

use harness::back_end::until;
use harness::{
    cluster::{Node, READY_LIMIT, find_binary, wait_until},
    released,
};

use super::{Invitation, Machines, json, start};

const TEN_DAYS_S: i64 = 10 * 86_400;

#[tokio::test]
async fn a_joined_replacement_keeps_the_history_that_the_first_machine_kept() {
    let machines = Machines::new();
    let [mut first, mut second] = [1, 2].map(|number| machines.machine(number));
    first.install(&["setup"]).await.unwrap();
    first.add_config("[push]\nretention = \"90d\"").unwrap();
    start(&mut first).await;
    let old = json(&first, "push --to all --topic news --payload old").await["push"].to_string();
    first.stop().await.unwrap();
    for node in [&mut first, &mut second] {
        node.shift_clock(TEN_DAYS_S).unwrap();
    }
    start(&mut first).await;

    second.install(&Invitation::create(&first, "").await.join()).await.unwrap();
    start(&mut second).await;
    for step in ["promote 2", "transfer-leader 2", "remove 1"] {
        change_members(&second, step).await;
    }
    first.kill().await.unwrap();

    wait_for_periodic_tasks(&second).await;
    json(&second, &format!("status {old}")).await;

    json(&second, "cluster settings --retention 9d").await;
    let is_purged = async || {
        let output = second.cli(&["status", &old]).output().await?;
        Ok(String::from_utf8_lossy(&output.stderr).contains("PUSH_NOT_FOUND").then_some(()))
    };
    wait_until("the running leader applies a shorter retention", READY_LIMIT, is_purged).await.unwrap();
}

#[tokio::test]
async fn an_upgraded_leader_keeps_the_history_that_an_older_node_is_configured_to_keep() {
    let Some(program) = released::all().unwrap().into_iter().nth(2) else { return };
    let machines = Machines::new();
    let [mut first, mut second] = [1, 2].map(|number| machines.machine(number));
    first.set_binary(&program);
    first.install(&["setup"]).await.unwrap();
    first.add_config("[push]\nretention = \"90d\"").unwrap();
    start(&mut first).await;
    let old = json(&first, "push --to all --topic news --payload old").await["push"].to_string();
    first.stop().await.unwrap();
    for node in [&mut first, &mut second] {
        node.shift_clock(TEN_DAYS_S).unwrap();
    }
    start(&mut first).await;

    second.install(&Invitation::create(&first, "").await.join()).await.unwrap();
    start(&mut second).await;
    for step in ["promote 2", "transfer-leader 2"] {
        change_members(&second, step).await;
    }
    wait_for_periodic_tasks(&second).await;
    json(&second, &format!("status {old}")).await;

    first.stop().await.unwrap();
    first.set_binary(&find_binary().unwrap());
    start(&mut first).await;
    let retention =
        async || json(&second, "cluster settings").await["settings"]["push.retention"]["value"].take();
    until("the cluster adopts 90d", async || retention().await == "90d").await;
    json(&second, &format!("status {old}")).await;
}

async fn change_members(node: &Node, step: &str) {
    let arguments: Vec<_> = ["cluster"].into_iter().chain(step.split(' ')).collect();
    let is_done = async || Ok(node.cli(&arguments).output().await?.status.success().then_some(()));
    wait_until(step, READY_LIMIT, is_done).await.unwrap();
}

async fn wait_for_periodic_tasks(node: &Node) {
    // The expiry of this push shows that the new leader has run its periodic tasks.
    json(node, "terminal register tv").await;
    let brief = json(node, "push --to all --topic news --payload brief --ttl 1s").await["push"].to_string();
    until("a push expires", async || json(node, &format!("status {brief}")).await["expired"] == 1).await;
}
