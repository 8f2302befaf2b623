//! Tests nodes that are unresponsive, cut off or duplicated. A paused process stands in for an unresponsive one: it
//! accepts connections and sends nothing.

use std::fs;

use chaos_tests::api::Api;
use cluster_grpc::admin::NewTerminal;
use harness::{
    back_end::{BackEnd, Device, LIMIT, push_to, until},
    cluster::{Cluster, Listeners, Node, Setup, find_binary},
};

use crate::operator_errors::{IS_LEADER, copy, described, directory, end, is_unready, operate, twin_of};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_process_with_a_node_id_is_refused_until_the_first_has_ended() {
    let dir = directory("twin");
    let listeners = Listeners { anonymous: true, ..Listeners::default() };
    let mut cluster = Cluster::start_with(&dir, 1, 1, listeners).await.unwrap();
    let back_end = BackEnd::new(&cluster).unwrap();
    back_end.register(vec![NewTerminal { id: "tv-1".to_owned(), ..Default::default() }]).await.unwrap();
    let device = Device::start("tv-1".to_owned(), vec![cluster.nodes[1].ports.mqtt], None);
    back_end.push(push_to("terminal:tv-1", "before")).await.unwrap();
    until("the terminal is connected", async || device.received().contains("before")).await;

    let mut twin = twin_of(&cluster.nodes[1], &cluster.nodes[0], &dir);
    twin.start().unwrap();
    let first = Node::address(cluster.nodes[1].ports.link);
    let told = format!(
        "link: the edge has no link to the leader: node 2 runs already, at {first}: stop that process"
    );
    until("the second process is told", async || {
        twin.page("/readyz").await.is_ok_and(|page| page.contains(&told))
    })
    .await;
    back_end.push(push_to("terminal:tv-1", "beside it")).await.unwrap();
    until("the terminal gets what comes then", async || device.received().contains("beside it")).await;
    assert_eq!(cluster.nodes[1].metric("carillon_edge_link_lost_total").await.unwrap(), 0.0);

    cluster.node(2).kill().await.unwrap();
    twin.wait_for("/readyz", LIMIT).await.unwrap();
    twin.stop().await.unwrap();
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_says_so_and_leads_again_when_a_majority_is_back() {
    let dir = directory("cut-off");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    let leader = BackEnd::new(&cluster).unwrap().leader().await.unwrap();
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    for id in &others {
        cluster.node(*id).pause().unwrap();
    }
    let alone = cluster.node(leader);
    until("it does not call itself the leader", async || alone.metric(IS_LEADER).await.unwrap() == 0.0).await;
    until("it is not ready", async || {
        let page = alone.get("/readyz").await.unwrap();
        page.status() == 503
            && ["leader: no leader is known", "link: "].iter().all(|why| page.text().contains(why))
    })
    .await;
    for id in &others {
        cluster.node(*id).resume().unwrap();
    }
    cluster.wait_ready().await.unwrap();
    let led = async |node: &Node| node.metric(IS_LEADER).await.unwrap();
    until("one leads", async || {
        led(&cluster.nodes[0]).await + led(&cluster.nodes[1]).await + led(&cluster.nodes[2]).await == 1.0
    })
    .await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_follower_holds_up_no_push_through_a_node_without_the_control_role() {
    let dir = directory("silent");
    let mut cluster = Cluster::start(&dir, 3, 1).await.unwrap();
    let api = Api::new(&cluster).unwrap();
    cluster.operate(&find_binary().unwrap(), &["transfer-leader", "2"]).await.unwrap();
    // The first of `cluster.control_api`.
    cluster.node(1).pause().unwrap();
    for n in 0..50 {
        let push = push_to("all", &format!("push {n}"));
        api.push_at(3, push).await.unwrap();
    }
    cluster.node(1).resume().unwrap();
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_control_node_that_still_runs_says_so() {
    let dir = directory("removed");
    let cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    cluster.operate(&find_binary().unwrap(), &["remove", "3"]).await.unwrap();
    until("it says that it was removed", async || {
        let page = cluster.nodes[2].get("/readyz").await.unwrap();
        page.status() == 503 && page.text().contains("leader: node 3 was removed from the cluster")
    })
    .await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_control_process_with_a_copy_of_the_data_is_told_and_does_not_take_the_place_of_the_first() {
    let dir = directory("control-twin");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    let mut twin = twin_of(&cluster.nodes[2], &cluster.nodes[0], &dir);
    cluster.node(3).stop().await.unwrap();
    copy(&cluster.node(3).data_dir(), &twin.data_dir());
    cluster.heal().unwrap();
    cluster.wait_ready().await.unwrap();
    twin.start().unwrap();
    let told = format!("node 3 runs already, at {}: stop", Node::address(cluster.node(3).ports.link));
    is_unready(&twin, &format!("{told} this process")).await;
    let (code, said) = operate(&dir, &cluster.nodes[0], &["add", "--node", &described(&twin)]).await;
    assert!(code == 1 && said.contains(&told), "{code}: {said}");

    // Without the first it has moved.
    cluster.node(3).stop().await.unwrap();
    let (code, said) = operate(&dir, &cluster.nodes[0], &["add", "--node", &described(&twin)]).await;
    assert_eq!(code, 0, "{said}");
    twin.wait_for("/readyz", LIMIT).await.unwrap();
    twin.stop().await.unwrap();
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_follower_is_named_in_the_status_and_in_few_lines_of_the_log() {
    let dir = directory("missing");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    cluster.node(3).stop().await.unwrap();
    let warnings = || {
        let logs = cluster.nodes[..2].iter().map(|node| fs::read_to_string(node.log_path()).unwrap());
        logs.map(|log| log.matches(" WARN ").count() + log.matches(" ERROR ").count()).sum::<usize>()
    };
    let before = warnings();
    until("it is named", async || {
        assert!(warnings() - before < 20, "the log is flooded");
        operate(&dir, &cluster.nodes[0], &["status"]).await.1.contains("node 3 has not responded for")
    })
    .await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_not_started_is_not_added_and_not_waited_for_beyond_the_timeout() {
    let dir = directory("not-started");
    let cluster = Cluster::start(&dir, 1, 0).await.unwrap();
    let absent = described(&Node::new(2, true, &find_binary().unwrap(), &dir).unwrap());
    let (code, said) = operate(&dir, &cluster.nodes[0], &["add", "--node", &absent, "--timeout", "1s"]).await;
    assert!(code == 3 && said.contains("within 1s"), "{code}: {said}");
    let (code, said) = operate(&dir, &cluster.nodes[0], &["add", "--node", &absent]).await;
    assert!(code == 1 && said.contains("node 2 does not respond, and nothing was changed"), "{code}: {said}");
    assert_eq!(Api::new(&cluster).unwrap().cluster_status().await.unwrap().nodes.len(), 1);
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_not_founded_with_any_address_that_is_wrong_and_then_with_the_right_ones() {
    let (dir, binary) = (directory("wrong-address"), find_binary().unwrap());
    let nobody = Node::new(3, true, &binary, &dir).unwrap().ports;
    let setup = Setup { binary, control: 2, edges: 0, listeners: Listeners::default(), settings: "" };
    let mut cluster = Cluster::prepare(&dir, &setup).await.unwrap();
    cluster.heal().unwrap();
    let [one, two] = &cluster.nodes[..] else { unreachable!() };
    one.wait_listening(LIMIT).await.unwrap();
    let init = async |right: u16, typed: u16| {
        let nodes = [one, two].map(|node| described(node).replace(&right.to_string(), &typed.to_string()));
        operate(&dir, one, &["init", "--timeout", "50s", "--node", &nodes[0], "--node", &nodes[1]]).await
    };
    let refused = async |right, wrong| {
        let (code, said) = init(right, wrong).await;
        assert!(code == 1 && said.contains(&Node::address(wrong)), "{code}: {said}");
    };
    tokio::join!(
        refused(one.ports.link, nobody.link),
        refused(two.ports.link, nobody.link),
        refused(two.ports.api, nobody.api)
    );
    let (code, said) = init(one.ports.link, one.ports.link).await;
    assert_eq!(code, 0, "{said}");
    end(cluster, dir).await;
}
