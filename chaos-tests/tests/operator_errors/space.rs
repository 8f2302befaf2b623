//! Tests full disks, and that space is freed again. A reserve larger than any disk makes a node's disk count as full.

use std::fs;

use cluster_grpc::admin::{NewTerminal, PushRequest};
use harness::{
    back_end::{BackEnd, Device, push_to, until},
    cluster::{Cluster, Listeners, Node},
};
use rand::{Rng as _, rngs::StdRng};
use tonic::Code;

use crate::operator_errors::{IS_LEADER, as_operator, directory, end, is_unready, operate};

const MIB: u64 = 1024 * 1024;
const FULL: &str = "[storage]\ndisk_reserve = \"1000000GB\"\n";
const ANONYMOUS: Listeners = Listeners { anonymous: true, websocket: false };

async fn restart(node: &mut Node) {
    node.stop().await.unwrap();
    node.start().unwrap();
}

async fn leads(node: &Node) -> bool {
    node.metric(IS_LEADER).await.is_ok_and(|is_leader| is_leader == 1.0)
}

async fn register(back_end: &BackEnd, id: &str) {
    back_end.register(vec![NewTerminal { id: id.to_owned(), ..Default::default() }]).await.unwrap();
}

/// A payload that does not compress.
fn large(audience: &str, key: &str, len: usize) -> PushRequest {
    let mut payload = vec![0; len];
    rand::make_rng::<StdRng>().fill_bytes(&mut payload);
    PushRequest { payload, ..push_to(audience, key) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purged_pushes_give_their_space_back_without_traffic_and_pending_ones_stay() {
    let dir = directory("space");
    let mut cluster = Cluster::start_with(&dir, 1, 0, ANONYMOUS).await.unwrap();
    let back_end = BackEnd::new(&cluster).unwrap();
    register(&back_end, "away").await;
    // Settled at once, in one blob file with a push that stays pending.
    for n in 0..60 {
        back_end.push(large("topic", &n.to_string(), 500_000)).await.unwrap();
    }
    let kept = "kept ".repeat(1_000);
    let pending = PushRequest { payload: kept.clone().into_bytes(), ..push_to("terminal:away", "kept") };
    back_end.push(pending).await.unwrap();
    cluster.node(1).stop().await.unwrap();
    assert!(cluster.node(1).disk_bytes() > 50 * MIB, "the log and the tables each have the payloads");

    cluster.node(1).add_config("[push]\nretention = \"1s\"").unwrap();
    cluster.node(1).start().unwrap();
    until("the space returns", async || cluster.nodes[0].disk_bytes() < 5 * MIB).await;

    // The tables come back from the snapshot, which replaces the purged log.
    cluster.node(1).kill().await.unwrap();
    fs::remove_dir_all(cluster.node(1).data_dir().join("tables")).unwrap();
    cluster.node(1).start().unwrap();
    let device = Device::start("away".to_owned(), vec![cluster.node(1).ports.mqtt], None);
    until("the pending push arrives", async || device.received().contains(&kept)).await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lead_goes_to_the_voter_with_room_and_a_cluster_without_room_still_delivers_and_deletes() {
    let dir = directory("full");
    let mut cluster = Cluster::start_with(&dir, 3, 0, ANONYMOUS).await.unwrap();
    let back_end = BackEnd::new(&cluster).unwrap();
    register(&back_end, "away").await;
    assert_eq!(as_operator(&dir, cluster.node(1), &["app", "create", "old"]).await.0, 0);

    // Without node 3, one of the two with a full disk has to lead.
    cluster.node(3).stop().await.unwrap();
    for id in [1, 2] {
        cluster.node(id).add_config(FULL).unwrap();
        restart(cluster.node(id)).await;
    }
    until("one of them leads", async || leads(&cluster.nodes[0]).await || leads(&cluster.nodes[1]).await)
        .await;
    cluster.node(3).start().unwrap();
    until("node 3 leads", async || leads(&cluster.nodes[2]).await).await;
    for node in &cluster.nodes[..2] {
        is_unready(node, "disk: less than storage.disk_reserve").await;
    }
    back_end.push(push_to("terminal:away", "accepted")).await.unwrap();
    until("the lead is not handed back", async || {
        operate(&dir, &cluster.nodes[2], &["transfer-leader", "1"]).await.1.contains("when it has room")
    })
    .await;

    cluster.node(3).add_config(FULL).unwrap();
    restart(cluster.node(3)).await;
    until("the leader stays ready, and says what is wrong", async || {
        let Ok(leader) = back_end.leader().await else { return false };
        let page = cluster.nodes[leader as usize - 1].get("/readyz").await;
        page.is_ok_and(|page| page.status() == 200 && page.text().contains("no voter with free space"))
    })
    .await;
    let refused = back_end.push(push_to("terminal:away", "refused")).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    let device = Device::start("away".to_owned(), vec![cluster.node(1).ports.mqtt], None);
    until("the accepted push arrives", async || device.received().contains("accepted")).await;
    let (code, said) =
        as_operator(&dir, cluster.node(1), &["app", "delete", "old", "--confirm", "old"]).await;
    assert_eq!(code, 0, "{said}");
    end(cluster, dir).await;
}
