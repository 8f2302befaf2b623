//! Tests data directories that are emptied, rolled back, moved or mixed up.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use chaos_tests::api::Api;
use cluster_grpc::admin::{NewTerminal, PushRequest};
use harness::{
    back_end::{BackEnd, Device, push_to, until},
    cluster::{Cluster, Listeners, Node, Setup, find_binary},
};
use tokio::net::TcpStream;

use crate::operator_errors::{IS_LEADER, as_operator, copy, directory, end, is_unready, operate};

async fn push(cluster: &Cluster, text: &str) -> u64 {
    BackEnd::new(cluster).unwrap().push(push_to("all", text)).await.unwrap().push
}

async fn has_its_id(cluster: &Cluster) {
    for node in &cluster.nodes {
        until("the level is raised", async || node.metric("carillon_level").await.unwrap() > 6.0).await;
    }
}

async fn kill_all(cluster: &mut Cluster) {
    for node in &mut cluster.nodes {
        node.kill().await.unwrap();
    }
}

/// Starts who does not run. In the end all vote, and the push is there.
async fn check_whole(cluster: &mut Cluster, push: u64) {
    cluster.heal().unwrap();
    cluster.wait_ready().await.unwrap();
    let api = Api::new(cluster).unwrap();
    api.status(push).await.expect("the push that was accepted");
    until("all vote", async || {
        let nodes = api.cluster_status().await.unwrap().nodes;
        let end = nodes.iter().map(|node| node.matched).max();
        nodes.iter().all(|node| node.member == "voter" && node.log == "full" && Some(node.matched) == end)
    })
    .await;
}

/// A push that nodes 1 and 3 have; then 1 loses it, and is a majority with 2 while 3 is away.
async fn lose_on_node_1(cluster: &mut Cluster, lose: impl FnOnce(&Path)) -> u64 {
    cluster.node(2).stop().await.unwrap();
    let push = push(cluster, "on two disks").await;
    kill_all(cluster).await;
    lose(&cluster.node(1).data_dir());
    for id in [1, 2] {
        cluster.node(id).start().unwrap();
    }
    until("node 2 waits for node 3", async || {
        let Ok(page) = cluster.nodes[1].get("/readyz").await else { return false };
        assert_ne!(page.status(), 200, "nodes 1 and 2 elected a leader that lacks the push");
        page.text().contains("node 3 at")
    })
    .await;
    push
}

async fn back_up_node_1(cluster: &mut Cluster, to: &Path) {
    cluster.node(1).stop().await.unwrap();
    copy(&cluster.node(1).data_dir(), to);
    cluster.node(1).start().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_voter_loses_no_push() {
    let dir = directory("emptied");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    let push = lose_on_node_1(&mut cluster, |data| fs::remove_dir_all(data).unwrap()).await;
    check_whole(&mut cluster, push).await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_emptied_founder_of_a_cluster_that_grew_never_leads_alone() {
    let dir = directory("emptied-founder");
    let setup = Setup {
        binary: find_binary().unwrap(),
        control: 1,
        edges: 0,
        listeners: Listeners::default(),
        settings: "",
    };
    let mut cluster = Cluster::start_from(&dir, &setup).await.unwrap();
    let back_end = BackEnd::new(&cluster).unwrap();
    for n in 0..60 {
        let large = PushRequest { payload: vec![0; 1_000_000], ..push_to("all", &n.to_string()) };
        back_end.push(large).await.unwrap();
    }
    for _ in 0..2 {
        cluster.add_control(&setup).await.unwrap();
    }
    cluster.node(1).stop().await.unwrap();
    let push = push(&cluster, "while the founder is away").await;
    fs::remove_dir_all(cluster.node(1).data_dir()).unwrap();
    cluster.node(1).start().unwrap();
    let founder = &cluster.nodes[0];
    until("the founder is ready", async || {
        let leads = founder.metric(IS_LEADER).await.is_ok_and(|leads| leads > 0.0);
        let is_ready = founder.is_ready().await;
        assert!(is_ready || !leads, "the founder elected itself");
        is_ready
    })
    .await;
    check_whole(&mut cluster, push).await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_set_back_to_a_copy_of_its_files_loses_no_push_though_nobody_who_runs_saw_it_go_on() {
    let dir = directory("set-back");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    cluster.node(2).stop().await.unwrap();
    back_up_node_1(&mut cluster, &dir.join("backup")).await;
    let push = lose_on_node_1(&mut cluster, |data| copy(&dir.join("backup"), data)).await;
    is_unready(&cluster.nodes[0], "is a copy").await;
    check_whole(&mut cluster, push).await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_set_back_with_its_whole_disk_is_found_out_by_one_that_saw_it_go_on() {
    let dir = directory("old-disk");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    let first = push(&cluster, "first").await;
    // The files that come back are the originals, as on a snapshot of the device.
    cluster.node(1).stop().await.unwrap();
    fs::rename(cluster.node(1).data_dir(), dir.join("old")).unwrap();
    check_whole(&mut cluster, first).await;
    let put_back = |data: &Path| {
        fs::remove_dir_all(data).unwrap();
        fs::rename(dir.join("old"), data).unwrap();
    };
    let push = lose_on_node_1(&mut cluster, put_back).await;
    check_whole(&mut cluster, push).await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_whose_directories_were_all_copied_goes_on_from_the_newest_without_an_operator() {
    let dir = directory("all-copied");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    cluster.node(2).stop().await.unwrap();
    back_up_node_1(&mut cluster, &dir.join("1")).await;
    let push = push(&cluster, "in one copy").await;
    kill_all(&mut cluster).await;
    for node in &cluster.nodes {
        let backup = dir.join(node.id.to_string());
        if node.id != 1 {
            copy(&node.data_dir(), &backup);
        }
        copy(&backup, &node.data_dir());
    }
    check_whole(&mut cluster, push).await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_followers_were_both_emptied_names_the_command_and_goes_on_after_it() {
    let dir = directory("both-emptied");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    let push = push(&cluster, "on the leader").await;
    has_its_id(&cluster).await;
    let leader = BackEnd::new(&cluster).unwrap().leader().await.unwrap();
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for id in followers {
        cluster.node(id).kill().await.unwrap();
        fs::remove_dir_all(cluster.node(id).data_dir()).unwrap();
    }
    cluster.heal().unwrap();
    for id in followers {
        is_unready(cluster.node(leader), &format!("node {id} lost its data")).await;
    }
    let (code, said) = operate(&dir, cluster.node(followers[0]), &["accept-loss"]).await;
    assert_eq!(code, 0, "{said}");
    check_whole(&mut cluster, push).await;
    let (leader, whose) = (&*cluster.node(leader), format!("node {}", followers[0]));
    until("the audit log tells of it", async || {
        let (_, records) = as_operator(&dir, leader, &["audit"]).await;
        records.lines().any(|record| record.contains("node.accept-loss") && record.contains(&whose))
    })
    .await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_loss_an_edge_delivers_again_and_no_push_id_is_reused() {
    let dir = directory("lost-receipts");
    let listeners = Listeners { anonymous: true, ..Listeners::default() };
    let mut cluster = Cluster::start_with(&dir, 3, 1, listeners).await.unwrap();
    let back_end = BackEnd::new(&cluster).unwrap();
    back_end.register(vec![NewTerminal { id: "tv".to_owned(), ..Default::default() }]).await.unwrap();
    let device = Device::start("tv".to_owned(), vec![cluster.node(4).ports.mqtt], None);
    let deliver = async |text: &str| {
        let push = back_end.push(push_to("terminal:tv", text)).await.unwrap().push;
        until(text, async || back_end.status(push).await.unwrap().pending == 0).await;
        assert!(device.received().contains(text));
        push
    };
    deliver("on all nodes").await;
    cluster.node(3).stop().await.unwrap();
    deliver("lost first").await;
    deliver("lost second").await;
    let lost = deliver("lost last").await;
    for id in [1, 2] {
        cluster.node(id).kill().await.unwrap();
        fs::remove_dir_all(cluster.node(id).data_dir()).unwrap();
    }
    cluster.heal().unwrap();
    is_unready(cluster.node(3), "node 1 lost its data").await;
    let (code, said) = operate(&dir, cluster.node(1), &["accept-loss"]).await;
    assert_eq!(code, 0, "{said}");
    cluster.wait_ready().await.unwrap();
    assert!(deliver("after the loss").await > lost);
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_of_an_earlier_cluster_with_the_same_nodes_takes_no_part() {
    let dir = directory("other-cluster");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    has_its_id(&cluster).await;
    cluster.node(3).stop().await.unwrap();
    kill_all(&mut cluster).await;
    for node in &cluster.nodes {
        fs::rename(node.data_dir(), dir.join(node.id.to_string())).unwrap();
    }
    fs::remove_file(dir.join("admin.token")).unwrap();
    cluster.begin(&find_binary().unwrap()).await.unwrap();
    has_its_id(&cluster).await;

    cluster.node(3).stop().await.unwrap();
    let push = push(&cluster, "of the second cluster").await;
    fs::remove_dir_all(cluster.node(3).data_dir()).unwrap();
    fs::rename(dir.join("3"), cluster.node(3).data_dir()).unwrap();
    cluster.node(3).start().unwrap();
    is_unready(cluster.node(3), "of another cluster").await;
    until("the status says so", async || {
        operate(&dir, &cluster.nodes[0], &["status"]).await.1.contains("of another cluster")
    })
    .await;

    cluster.node(3).stop().await.unwrap();
    fs::remove_dir_all(cluster.node(3).data_dir()).unwrap();
    check_whole(&mut cluster, push).await;
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_node_stores_is_closed_to_other_users() {
    let dir = directory("private");
    let cluster = Cluster::start(&dir, 1, 0).await.unwrap();
    for name in [".", "log", "log/CURRENT", "tables/current"] {
        let mode = fs::metadata(cluster.nodes[0].data_dir().join(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_terminals_and_callers_than_there_are_files_leave_the_log_its_own() {
    let dir = directory("files");
    let mut cluster = Cluster::start(&dir, 1, 0).await.unwrap();
    let (node, limited) = (cluster.node(1), dir.join("limited"));
    let script = format!("#!/bin/sh\nulimit -n 256 && exec '{}' \"$@\"\n", find_binary().unwrap().display());
    fs::write(&limited, script).unwrap();
    fs::set_permissions(&limited, fs::Permissions::from_mode(0o700)).unwrap();
    node.stop().await.unwrap();
    node.set_binary(&limited);
    node.start().unwrap();
    let addresses = [node.ports.mqtt, node.ports.api].map(|port| node.at(port));
    cluster.wait_ready().await.unwrap();
    let back_end = BackEnd::new(&cluster).unwrap();
    back_end.push(push_to("all", "before")).await.unwrap();

    let mut crowd = Vec::new();
    for address in addresses.into_iter().cycle().take(300) {
        crowd.push(TcpStream::connect(address).await.unwrap());
    }
    // More than the log writes into one file.
    for n in 0..40 {
        back_end
            .push(PushRequest { payload: vec![0; 1_000_000], ..push_to("all", &n.to_string()) })
            .await
            .unwrap();
    }
    drop(crowd);
    end(cluster, dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_started_on_each_others_addresses_are_not_ready_and_say_why() {
    let dir = directory("swapped");
    let mut cluster = Cluster::start(&dir, 3, 0).await.unwrap();
    let push = push(&cluster, "before").await;
    let configs = [2, 3].map(|id| cluster.node(id).data_dir().with_file_name("carillon.toml"));
    let before = configs.each_ref().map(|config| fs::read_to_string(config).unwrap());
    let [two, three] = [2, 3].map(|id| cluster.node(id).ports);
    kill_all(&mut cluster).await;
    for ((config, text), (from, to)) in configs.iter().zip(&before).zip([(two, three), (three, two)]) {
        let moved =
            [(from.link, to.link), (from.api, to.api)].into_iter().fold(text.clone(), |text, (from, to)| {
                text.replace(
                    &format!("address = \"{}\"", Node::address(from)),
                    &format!("address = \"{}\"", Node::address(to)),
                )
            });
        assert_ne!(&moved, text);
        fs::write(config, moved).unwrap();
    }
    cluster.heal().unwrap();
    is_unready(cluster.node(2), "where the cluster expects node 3").await;
    is_unready(cluster.node(3), "where the cluster expects node 2").await;
    kill_all(&mut cluster).await;
    configs.iter().zip(before).for_each(|(config, text)| fs::write(config, text).unwrap());
    check_whole(&mut cluster, push).await;
    end(cluster, dir).await;
}
