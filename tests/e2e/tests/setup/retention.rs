//! A machine that joins with the default configuration keeps history for as long as the cluster does.

use harness::cluster::{READY_LIMIT, wait_until};

use super::{Invitation, Site, json, start};

const TEN_DAYS_S: i64 = 10 * 86_400;

#[tokio::test]
async fn a_joined_replacement_keeps_the_history_that_the_first_machine_kept() {
    let site = Site::new();
    let [mut first, mut second] = [1, 2].map(|number| site.machine(number));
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
    for step in [["promote", "2"], ["transfer-leader", "2"], ["remove", "1"]] {
        let arguments = ["cluster", step[0], step[1]];
        let is_done = async || Ok(second.cli(&arguments).output().await?.status.success().then_some(()));
        wait_until(step[0], READY_LIMIT, is_done).await.unwrap();
    }
    first.kill().await.unwrap();

    // The expiry of this push shows that the new leader has run its periodic tasks.
    json(&second, "terminal register tv").await;
    let brief =
        json(&second, "push --to all --topic news --payload brief --ttl 1s").await["push"].to_string();
    let has_expired =
        async || Ok((json(&second, &format!("status {brief}")).await["expired"] == 1).then_some(()));
    wait_until("a push expires", READY_LIMIT, has_expired).await.unwrap();
    json(&second, &format!("status {old}")).await;

    json(&second, "cluster settings --retention 9d").await;
    let is_purged = async || {
        let output = second.cli(&["status", &old]).output().await?;
        Ok(String::from_utf8_lossy(&output.stderr).contains("PUSH_NOT_FOUND").then_some(()))
    };
    wait_until("the running leader applies a shorter retention", READY_LIMIT, is_purged).await.unwrap();
}
