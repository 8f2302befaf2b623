//! Tests tokens, keys, drains and backups in a cluster that has real nodes of 0.1.0.

use harness::{
    build::Connect,
    cluster::find_binary,
    eventually, released,
    site::{Site, assert_refused, printed},
};

use crate::backup::operator::{add_member, assert_fenced, back_up, grow, restore, site_of};

const EDGE: u64 = 4;
const BACK_UP: &str = "backup --out b --recipient @backup.pub";
const OLDER_NODE: &str = "upgrade it, or list only upgraded nodes in --api";

/// Node 1 is upgraded, and is the one that is called.
fn mixed(edges: u64) -> Option<Site> {
    let mut site = site_of(released::first().unwrap()?, 3, edges);
    upgrade(&mut site, 1);
    site.call(1);
    Some(site)
}

fn upgrade(site: &mut Site, id: u64) {
    site.restart_with(id, &find_binary().unwrap());
}

/// A terminal at this node gets a new push; answers what came before it.
#[track_caller]
fn is_served(site: &Site, id: u64, login: &Connect) -> Vec<String> {
    let mut terminal = site.open(id, login);
    let text = harness::unique("served");
    let push = site.push_news("all", &text);
    let before = terminal.texts_until(&text);
    eventually("it is delivered", || site.count(push, "delivered") == 1);
    before
}

#[test]
fn what_needs_the_upgrade_is_refused_with_advice_until_it_is_finished_and_then_works() {
    let Some(mut site) = mixed(1) else { return };
    let login = site.login("tv").resume();
    let leaked = site.issue("token leaked --scope read --all-apps");
    let new_commands =
        ["token list", "token revoke leaked", "key rotate", "cluster drain 1", "cluster drain 4"];

    site.make_leader(2);
    for line in new_commands.into_iter().chain([BACK_UP]) {
        for (called, advice) in
            [(2, OLDER_NODE), (EDGE, OLDER_NODE), (1, "upgrade that node, or transfer leadership")]
        {
            site.call(called);
            site.refuses(line, advice);
        }
    }
    site.ok("log-level info --node 1");
    site.make_leader(1);
    for line in new_commands {
        site.refuses(line, "needs release 0.2.0 or a later one on every control node");
    }
    site.ok(BACK_UP);
    site.ok("backup verify --from b --identity backup.key");
    for id in [2, 3, EDGE] {
        is_served(&site, id, &login);
    }

    [2, 3].into_iter().for_each(|id| upgrade(&mut site, id));
    eventually("the level is raised", || site.succeeds("token list"));
    site.ok("token revoke leaked");
    site.ok("key rotate");
    site.ok(BACK_UP);
    site.refuses("cluster drain 4", "runs release 0.1.0, which cannot be drained: upgrade it");
    // The old edge takes what the new key signs, and passes on nothing for a revoked token.
    let (login, fresh) = (site.login("tv").resume(), site.json("token fresh --scope read --all-apps"));
    site.call(EDGE);
    site.ok(&format!("app list --token {}", fresh["token"].as_str().unwrap()));
    site.refuses(&format!("app list --token {leaked}"), "TOKEN_REVOKED");
    is_served(&site, EDGE, &login);

    upgrade(&mut site, EDGE);
    assert!(site.ok("token list").contains("fresh"));
    site.ok("cluster drain 4 --no-wait");
    assert_eq!(site.cluster.panics().unwrap(), [""; 0]);
}

#[test]
fn an_old_majority_of_the_first_release_does_no_harm_to_a_restored_cluster() {
    let Some(mut site) = mixed(0) else { return };
    let login = site.login("tv").resume();
    site.push_news("all", "kept");
    site.make_leader(1);
    back_up(&site, "b");
    site.kill_all(&[1, 2, 3]);
    site.empty(1);
    printed(restore(&site, "b", 1, "--replace-running-cluster"));

    [2, 3].into_iter().for_each(|id| site.launch(id));
    site.wait_ready(2);
    site.call(2);
    let astray = site.push_news("all", "astray");
    site.call(1);
    site.restart(1);
    let logs = || site.log(2) + &site.log(3);
    eventually("the old leader is refused", || logs().contains("restored or recovered without the caller"));
    assert_refused(add_member(&site, 2), "install the release of the other nodes on it first");
    assert_eq!(is_served(&site, 1, &login)[0], "kept");
    site.refuses(&format!("status {astray}"), "PUSH_NOT_FOUND");

    // Node 2 is left alone, and asks the new nodes for their votes.
    site.kill(3);
    site.cluster.node(3).set_binary(&find_binary().unwrap());
    grow(&mut site, &[3]);
    assert!(!is_served(&site, 3, &login).contains(&"astray".to_owned()));

    // Once it is upgraded it understands what it is told.
    site.kill(2);
    site.cluster.node(2).set_binary(&find_binary().unwrap());
    site.launch(2);
    assert_fenced(&mut site, 2);
    is_served(&site, 1, &login);
}
