//! Tests recovery from a lost quorum.

use harness::eventually;

use crate::backup::operator::{assert_fenced, grow, new_site};

#[test]
fn a_survivor_goes_on_with_all_it_had_and_the_others_are_fenced() {
    let mut site = new_site(3, 0);
    let login = site.login("tv-1").resume();
    let pushes: Vec<_> = (0..5).map(|n| site.push_news("all", &format!("push-{n}"))).collect();
    let recover = "recover --config node-1/carillon.toml";
    site.refuses(recover, "in use by a running node");
    eventually("node 1 leads, and so has all", || site.succeeds("cluster transfer-leader 1"));

    // Killed, so that all of it is in its log and none in its tables.
    site.kill(1);
    site.refuses(recover, "the cluster still has a quorum (3 of 3");
    let lost = site.push_news("all", "lost");
    site.kill(2);
    site.refuses(recover, "the cluster still has a quorum (2 of 3");
    site.kill(3);
    assert_eq!(site.json(&format!("{recover} --dry-run"))["recovered"], false);
    let said = site.ok(recover);
    assert!(said.contains("other voters (2, 3) accepted after that may be missing"), "{said}");
    assert!(said.contains(&format!("The last push that is kept is {}.", pushes[4])), "{said}");

    site.restart(1);
    site.refuses("recover --config node-3/carillon.toml", "restored or recovered from this one already");
    // One after the other, so that they are never a majority.
    for id in [2, 3] {
        site.launch(id);
        assert_fenced(&mut site, id);
    }
    site.refuses("recover --config node-2/carillon.toml", "is fenced");
    assert!(site.push_news("all", "new") > lost);
    grow(&mut site, &[2, 3]);
    site.kill(1);
    site.wait_ready(3);
    let mut terminal = site.open(3, &login);
    assert_eq!(terminal.texts_until("new"), ["push-0", "push-1", "push-2", "push-3", "push-4"]);
}

#[test]
fn a_node_that_is_a_majority_by_itself_or_has_no_data_is_not_recovered() {
    let mut site = new_site(1, 0);
    site.kill(1);
    site.refuses("recover --config node-1/carillon.toml", "start this node instead");
    site.refuses("recover --data-dir node-1/data", "--config");
    site.empty(1);
    site.refuses("recover --config node-1/carillon.toml", "holds no data of a cluster");
}
