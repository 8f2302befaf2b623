//! Tests a restored or recovered node that starts while the old cluster still has a quorum.

use std::path::PathBuf;

use harness::{
    cluster::find_binary,
    eventually, released,
    site::{Site, assert_refused, printed},
};

use crate::backup::operator::{
    add_member, assert_fenced, back_up, back_up_for, grow, new_site, restore, restore_status,
    restore_without_config, site_of,
};

/// This version, and the releases that have backups. 0.2.0 fences itself on contact with a later cluster.
fn old_programs() -> Vec<PathBuf> {
    [find_binary().unwrap()].into_iter().chain(released::all().unwrap().into_iter().skip(1)).collect()
}

/// Three nodes of `program` with a backup `b`; node 1 is stopped, empty and upgraded.
fn with_a_lost_disk(program: PathBuf) -> Site {
    let mut site = site_of(program, 3, 0);
    site.ok("terminal register tv-1");
    back_up(&site, "b");
    site.empty(1);
    site.cluster.node(1).set_binary(&find_binary().unwrap());
    site
}

#[test]
fn a_restore_without_config_after_one_lost_disk_leaves_the_cluster_alone() {
    for program in old_programs() {
        let mut site = with_a_lost_disk(program);
        site.call(2);
        site.wait_ready(2);
        let later = site.push_news("all", "later");
        restore_without_config(&site, "b", 1);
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
    let mut site = new_site(3, 0);
    site.call(1);
    eventually("node 1 leads", || site.succeeds("cluster transfer-leader 1"));
    for id in [2, 3] {
        site.ok(&format!("cluster remove {id}"));
        site.kill(id);
    }
    back_up(&site, "b");
    grow(&mut site, &[2, 3]);
    site.empty(1);
    site.call(2);
    site.push_news("all", "later");
    printed(restore(&site, "b", 1, ""));
    site.launch(1);
    assert_eq!(site.exit_status(1), Some(4));
    site.push_news("all", "onwards");
}

#[test]
fn an_old_majority_that_returns_is_reported_and_fenced_only_when_the_operator_says_so() {
    for program in old_programs() {
        let mut site = with_a_lost_disk(program);
        site.kill_all(&[2, 3]);
        printed(restore(&site, "b", 1, ""));
        site.restart(1);
        site.call(1);
        // A backup of the last release names no CA, so its restore is paused.
        site.ok("cluster resume");
        assert!(restore_status(&site).is_null());

        return_majority(&mut site);
        let doctor = site.stdout("doctor");
        assert!(
            doctor.contains("PROBLEM old-cluster") && doctor.contains("PROBLEM outbound-paused"),
            "{doctor}"
        );
        assert!(doctor.contains("the restored cluster (node 1 at "), "{doctor}");
        site.refuses("push --to all --topic news --payload astray --timeout 2s", "accepts no pushes");
        assert!(!add_member(&site, 2).status.success());
        site.call(2);
        site.wait_ready(2);
        site.push_news("all", "onwards");

        site.call(1);
        site.ok("cluster resume --replace-running-cluster");
        site.push_news("all", "replaced");
        [2, 3].into_iter().for_each(|id| assert_fenced(&mut site, id));
        assert!(restore_status(&site).is_null());
    }
}

/// Node 1 is restored in its old place, and has found nodes 2 and 3 running after its first start.
fn with_a_returned_majority() -> Site {
    let mut site = with_a_lost_disk(find_binary().unwrap());
    site.kill_all(&[2, 3]);
    printed(restore(&site, "b", 1, ""));
    site.restart(1);
    return_majority(&mut site);
    site
}

fn return_majority(site: &mut Site) {
    site.call(1);
    // However long one of them takes to start, the other must not be fenced for being alone.
    site.pause(1);
    [2, 3].into_iter().for_each(|id| site.launch(id));
    site.wait_ready(2);
    site.cluster.node(1).resume().unwrap();
    eventually("the old cluster is found", || restore_status(site)["old_cluster_found"] == true);
}

#[test]
fn a_node_in_the_place_of_a_voter_is_resumed_only_while_the_old_cluster_is_stopped() {
    let mut site = with_a_returned_majority();
    site.refuses("cluster resume --timeout 2s", "stop the old nodes");
    site.kill_all(&[2, 3]);
    eventually("it is resumed", || site.succeeds("cluster resume"));
    site.push_news("all", "resumed");

    return_majority(&mut site);
    site.refuses("push --to all --topic news --payload astray --timeout 2s", "accepts no pushes");
}

#[test]
fn a_node_in_the_place_of_a_voter_returns_the_edges_to_the_old_cluster() {
    const EDGE: u64 = 4;
    let mut site = new_site(3, 1);
    let login = site.login("tv").resume();
    back_up(&site, "b");
    site.kill_all(&[1, 2, 3, EDGE]);
    site.empty(1);
    printed(restore(&site, "b", 1, ""));
    for id in [1, EDGE] {
        site.restart(id);
    }
    return_majority(&mut site);
    site.call(2);
    eventually("the old cluster has its edges", || edges(&site) == [2, 3, EDGE]);
    let mut terminal = site.open(EDGE, &login);
    site.push_news("all", "real");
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
    let mut site = new_site(2, 0);
    site.call(1);
    eventually("node 1 leads", || site.succeeds("cluster transfer-leader 1"));
    site.ok("cluster remove 2");
    site.kill(2);
    back_up(&site, "b");
    site.empty(2);
    let said = printed(restore(&site, "b", 2, ""));
    assert!(said.contains("is paused, because the old cluster was found running"), "{said}");
    site.restart(2);
    site.push_news("all", "onwards");
    site.call(2);
    assert_eq!(restore_status(&site)["old_cluster_found"], true);

    site.empty(2);
    printed(restore(&site, "b", 2, "--replace-running-cluster"));
    site.launch(2);
    assert_fenced(&mut site, 1);
}

#[test]
fn a_recovered_node_does_not_start_beside_a_majority_that_has_come_back() {
    let mut site = new_site(3, 0);
    site.kill_all(&[1, 2, 3]);
    site.ok("recover --config node-1/carillon.toml");
    [2, 3].into_iter().for_each(|id| site.launch(id));
    site.wait_ready(2);
    site.launch(1);
    assert_eq!(site.exit_status(1), Some(4));
    site.push_news("all", "onwards");
}

#[test]
fn a_rehearsal_in_the_place_of_a_member_fences_nobody_and_shares_no_edge_with_the_cluster() {
    const EDGE: u64 = 4;
    let mut site = new_site(3, 1);
    let login = site.login("tv").resume();
    back_up(&site, "b");
    site.kill_all(&[1, EDGE]);
    site.empty(1);
    let said = printed(restore(&site, "b", 1, "--rehearsal"));
    assert!(said.contains("is a rehearsal"), "{said}");
    // The edge tries its seeds in order, so the rehearsal first.
    for id in [1, EDGE] {
        site.restart(id);
    }
    site.call(1);
    assert_eq!(edges(&site), [1]);
    site.refuses("cluster resume", "REHEARSAL");
    assert!(!add_member(&site, 2).status.success());

    site.call(2);
    eventually("the cluster has its edges", || edges(&site) == [2, 3, EDGE]);
    let mut terminal = site.open(EDGE, &login);
    site.push_news("all", "real");
    assert_eq!(terminal.take().text(), "real");

    // The rehearsal is now the only control node that the edge can forward a call to.
    site.kill_all(&[2, 3]);
    site.call(EDGE);
    assert!(!site.succeeds("app create astray --timeout 2s"));
    site.call(1);
    assert!(!site.ok("app list").contains("astray"));
}

#[test]
fn a_node_that_was_restored_without_config_takes_members_once_its_own_address_is_recorded() {
    let (mut old, mut site) = (new_site(1, 0), new_site(2, 0));
    back_up_for(&old, &site);
    old.kill(1);
    [1, 2].into_iter().for_each(|id| site.empty(id));
    restore_without_config(&site, "b", 1);
    [1, 2].into_iter().for_each(|id| site.launch(id));
    site.wait_ready(1);
    site.call(1);
    assert_refused(add_member(&site, 2), "first record its own addresses");
    printed(add_member(&site, 1));
    printed(add_member(&site, 2));
    site.wait_ready(2);
    site.call(2);
    site.ok("terminal register tv");
}
