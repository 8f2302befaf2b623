//! Tests a restored or recovered node that starts while the old cluster still has a quorum.

use std::{fs, path::PathBuf};

use harness::{cluster::find_binary, eventually, released};

use crate::backup::{is_refused, printed, site::Site};

/// This version, and the releases that have backups. 0.2.0 fences itself on contact with a later cluster.
fn old_programs() -> Vec<PathBuf> {
    [find_binary().unwrap()].into_iter().chain(released::all().unwrap().into_iter().skip(1)).collect()
}

/// Three nodes of `program` with a backup `b`; node 1 is stopped, empty and upgraded.
fn with_a_lost_disk(program: PathBuf) -> Site {
    let mut site = Site::start_of(program, 3, 0);
    site.ok("terminal register tv-1");
    site.back_up("b");
    site.kill(&[1]);
    site.empty(1);
    site.cluster.node(1).set_binary(&find_binary().unwrap());
    site
}

#[test]
fn a_restore_without_config_after_one_lost_disk_leaves_the_cluster_alone() {
    for program in old_programs() {
        let mut site = with_a_lost_disk(program);
        site.called = Some(2);
        site.wait_ready(2);
        let later = site.push("all", "later");
        site.restore_without_config("b", 1);
        site.launch(1);
        assert_eq!(site.exit_status(1), Some(4));
        let log = site.log(1);
        assert!(
            log.contains("runs with a majority (nodes 2, 3)") && log.contains("--replace-running-cluster"),
            "{log}"
        );

        // As the message says.
        site.empty(1);
        site.launch(1);
        [1, 2, 3].into_iter().for_each(|id| site.wait_ready(id));
        assert_eq!(site.count(later, "pending"), 1);
    }
}

#[test]
fn a_restored_node_does_not_start_in_a_cluster_that_has_grown_since_the_backup() {
    let mut site = Site::start(3, 0);
    site.called = Some(1);
    eventually("node 1 leads", || site.run("cluster transfer-leader 1").status.success());
    for id in [2, 3] {
        site.ok(&format!("cluster remove {id}"));
        site.kill(&[id]);
    }
    site.back_up("b");
    site.grow(&[2, 3]);
    site.kill(&[1]);
    site.empty(1);
    site.called = Some(2);
    site.push("all", "later");
    printed(site.restore("b", 1));
    site.launch(1);
    assert_eq!(site.exit_status(1), Some(4));
    site.push("all", "onwards");
}

#[test]
fn an_old_majority_that_returns_is_reported_and_fenced_only_when_the_operator_says_so() {
    for program in old_programs() {
        let mut site = with_a_lost_disk(program);
        site.kill(&[2, 3]);
        printed(site.restore("b", 1));
        site.launch(1);
        site.wait_ready(1);
        site.called = Some(1);
        // A backup of the last release names no CA, so its restore is paused.
        site.ok("cluster resume");
        assert!(site.restored().is_null());

        // However long one of them takes to start, the other must not be fenced for being alone.
        site.cluster.node(1).pause().unwrap();
        [2, 3].into_iter().for_each(|id| site.launch(id));
        site.wait_ready(2);
        site.cluster.node(1).resume().unwrap();
        eventually("the old cluster is found", || site.restored()["old_cluster_found"] == true);
        let doctor = site.doctor();
        assert!(
            doctor.contains("PROBLEM old-cluster") && doctor.contains("PROBLEM outbound-paused"),
            "{doctor}"
        );
        assert!(doctor.contains("the restored cluster (node 1 at "), "{doctor}");
        is_refused(site.run("push --to all --topic news --payload astray --timeout 2s"), "accepts no pushes");
        assert!(!site.add(2).status.success());
        site.called = Some(2);
        site.wait_ready(2);
        site.push("all", "onwards");

        site.called = Some(1);
        site.ok("cluster resume --replace-running-cluster");
        site.push("all", "replaced");
        [2, 3].into_iter().for_each(|id| site.ends_fenced(id));
        assert!(site.restored().is_null());
    }
}

/// Node 1 is restored in its old place, and has found nodes 2 and 3 running after its first start.
fn with_a_returned_majority() -> Site {
    let mut site = with_a_lost_disk(find_binary().unwrap());
    site.kill(&[2, 3]);
    printed(site.restore("b", 1));
    site.launch(1);
    site.wait_ready(1);
    return_majority(&mut site);
    site
}

fn return_majority(site: &mut Site) {
    site.called = Some(1);
    // However long one of them takes to start, the other must not be fenced for being alone.
    site.cluster.node(1).pause().unwrap();
    [2, 3].into_iter().for_each(|id| site.launch(id));
    site.wait_ready(2);
    site.cluster.node(1).resume().unwrap();
    eventually("the old cluster is found", || site.restored()["old_cluster_found"] == true);
}

#[test]
fn a_node_in_the_place_of_a_voter_is_resumed_only_while_the_old_cluster_is_stopped() {
    let mut site = with_a_returned_majority();
    is_refused(site.run("cluster resume --timeout 2s"), "stop the old nodes");
    site.kill(&[2, 3]);
    eventually("it is resumed", || site.run("cluster resume").status.success());
    site.push("all", "resumed");

    return_majority(&mut site);
    is_refused(site.run("push --to all --topic news --payload astray --timeout 2s"), "accepts no pushes");
}

#[test]
fn a_node_in_the_place_of_a_voter_returns_the_edges_to_the_old_cluster() {
    const EDGE: u64 = 4;
    let mut site = Site::start(3, 1);
    let login = site.login("tv");
    site.back_up("b");
    site.kill(&[1, 2, 3, EDGE]);
    site.empty(1);
    printed(site.restore("b", 1));
    for id in [1, EDGE] {
        site.launch(id);
        site.wait_ready(id);
    }
    return_majority(&mut site);
    site.called = Some(2);
    eventually("the old cluster has its edges", || edges(&site) == [2, 3, EDGE]);
    let (mut terminal, _) = site.connect(EDGE, &login);
    site.push("all", "real");
    assert_eq!(terminal.take().text(), "real");
}

/// Those that are linked to the cluster that is called.
fn edges(site: &Site) -> Vec<u64> {
    let status = site.json("cluster status");
    let linked = status["nodes"].as_array().unwrap().iter().filter(|node| node["edge_linked"] == true);
    linked.map(|node| node["id"].as_u64().unwrap()).collect()
}

#[test]
fn a_restore_at_another_address_runs_paused_beside_the_cluster_or_replaces_it() {
    let mut site = Site::start(2, 0);
    site.called = Some(1);
    eventually("node 1 leads", || site.run("cluster transfer-leader 1").status.success());
    site.ok("cluster remove 2");
    site.kill(&[2]);
    site.back_up("b");
    site.empty(2);
    let said = printed(site.restore("b", 2));
    assert!(said.contains("is paused, because the old cluster was found running"), "{said}");
    site.launch(2);
    site.wait_ready(2);
    site.push("all", "onwards");
    site.called = Some(2);
    assert_eq!(site.restored()["old_cluster_found"], true);

    site.kill(&[2]);
    site.empty(2);
    printed(site.restore_with("b", 2, "--replace-running-cluster").output().unwrap());
    site.launch(2);
    site.ends_fenced(1);
}

#[test]
fn a_recovered_node_does_not_start_beside_a_majority_that_has_come_back() {
    let mut site = Site::start(3, 0);
    site.kill(&[1, 2, 3]);
    site.ok("recover --config node-1/carillon.toml");
    [2, 3].into_iter().for_each(|id| site.launch(id));
    site.wait_ready(2);
    site.launch(1);
    assert_eq!(site.exit_status(1), Some(4));
    site.push("all", "onwards");
}

#[test]
fn a_rehearsal_in_the_place_of_a_member_fences_nobody_and_shares_no_edge_with_the_cluster() {
    const EDGE: u64 = 4;
    let mut site = Site::start(3, 1);
    let login = site.login("tv");
    site.back_up("b");
    site.kill(&[1, EDGE]);
    site.empty(1);
    let said = printed(site.restore_with("b", 1, "--rehearsal").output().unwrap());
    assert!(said.contains("is a rehearsal"), "{said}");
    // The edge tries its seeds in order, so the rehearsal first.
    for id in [1, EDGE] {
        site.launch(id);
        site.wait_ready(id);
    }
    site.called = Some(1);
    assert_eq!(edges(&site), [1]);
    is_refused(site.run("cluster resume"), "REHEARSAL");
    assert!(!site.add(2).status.success());

    site.called = Some(2);
    eventually("the cluster has its edges", || edges(&site) == [2, 3, EDGE]);
    let (mut terminal, _) = site.connect(EDGE, &login);
    site.push("all", "real");
    assert_eq!(terminal.take().text(), "real");

    // The rehearsal is now the only control node that the edge can forward a call to.
    site.kill(&[2, 3]);
    site.called = Some(EDGE);
    assert!(!site.run("app create astray --timeout 2s").status.success());
    site.called = Some(1);
    assert!(!site.ok("app list").contains("astray"));
}

#[test]
fn a_node_that_was_restored_without_config_takes_members_once_its_own_address_is_recorded() {
    let (mut old, mut site) = (Site::start(1, 0), Site::start(2, 0));
    old.ok(&format!("backup --out {0}/b --recipient @{0}/backup.pub", site.dir.display()));
    fs::copy(old.dir.join("admin.token"), site.dir.join("admin.token")).unwrap();
    old.kill(&[1]);
    site.kill(&[1, 2]);
    [1, 2].into_iter().for_each(|id| site.empty(id));
    site.restore_without_config("b", 1);
    [1, 2].into_iter().for_each(|id| site.launch(id));
    site.wait_ready(1);
    site.called = Some(1);
    is_refused(site.add(2), "first record its own addresses");
    printed(site.add(1));
    printed(site.add(2));
    site.wait_ready(2);
    site.called = Some(2);
    site.ok("terminal register tv");
}
