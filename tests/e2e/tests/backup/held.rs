//! Tests which pushes are held back after a restore or recovery until the operator resumes them.

use std::process::Command;

use harness::eventually;
use serde_json::{Value, json};

use crate::backup::{printed, site::Site};

/// To everybody, at a time that `date` understands.
fn schedule(site: &Site, when: &str, payload: &str) -> u64 {
    let at = printed(Command::new("date").args(["-u", "-d", when, "+%FT%TZ"]).output().unwrap());
    let line = format!("push --to all --topic news --ttl 1d --payload {payload} --at {}", at.trim());
    site.json(&line)["push"].as_u64().unwrap()
}

/// Runs a command on the machine of node 1, on which an hour has passed.
fn an_hour_later(site: &mut Site, mut command: Command) -> Value {
    site.cluster.node(1).shift_clock(3_600).unwrap();
    crate::backup::json(
        command.envs(site.cluster.node(1).its_machine().unwrap().environment()).output().unwrap(),
    )
}

fn pushes(releases: &Value) -> Vec<u64> {
    releases.as_array().unwrap().iter().map(|release| release["push"].as_u64().unwrap()).collect()
}

#[test]
fn releases_that_came_due_after_the_backup_are_held_until_they_are_recalled_or_released() {
    let mut site = Site::start(1, 0);
    let login = site.login("tv");
    let recalled = schedule(&site, "20 minutes", "recalled");
    let wanted = schedule(&site, "30 minutes", "wanted");
    let future = schedule(&site, "5 hours", "future");
    site.back_up("b");
    site.ok(&format!("cancel {recalled}"));
    site.kill(&[1]);
    site.empty(1);
    let restore = site.restore_with("b", 1, "--json");
    let said = an_hour_later(&mut site, restore);
    site.launch(1);
    site.wait_ready(1);

    let (mut terminal, _) = site.connect(1, &login);
    site.push("all", "first");
    assert_eq!(terminal.texts_until("first"), [""; 0]);
    assert_eq!(pushes(&said["held_releases"]), [recalled, wanted]);
    assert_eq!(pushes(&said["scheduled_releases"]), [future]);
    assert_eq!(site.restored()["held_pushes"], json!([recalled, wanted]));
    assert!(site.doctor().contains("held-releases"));

    site.ok(&format!("cancel {recalled}"));
    site.ok(&format!("resume {wanted}"));
    assert_eq!(terminal.texts_until("wanted"), [""; 0]);
    assert!(site.restored().is_null());
}

#[test]
fn a_recovery_holds_them_too() {
    let mut site = Site::start(2, 0);
    site.ok("terminal register tv");
    let due = schedule(&site, "30 minutes", "due");
    site.kill(&[1, 2]);
    let recover = site.command("recover --config node-1/carillon.toml --json");
    assert_eq!(pushes(&an_hour_later(&mut site, recover)["held_releases"]), [due]);
}

#[test]
fn a_cluster_restored_with_hold_delivers_nothing_until_it_is_resumed_whoever_leads() {
    let mut site = Site::start(2, 0);
    let login = site.login("tv");
    let regretted = site.push("all", "regretted");
    site.push("all", "old");
    site.connect(1, &site.login("sender")).0.retain("state", "retained", 1);
    site.back_up("b");
    site.kill(&[1, 2]);
    site.empty(1);
    let said = printed(site.restore_with("b", 1, "--hold").output().unwrap());
    assert!(said.contains("all delivery to terminals is paused"), "{said}");
    site.launch(1);
    site.wait_ready(1);
    let (mut terminal, _) = site.connect(1, &login);
    terminal.subscribe("state", 1);
    site.ok("push --to all --topic news --payload urgent --urgent");

    site.grow(&[2]);
    eventually("node 2 leads", || {
        site.run("cluster transfer-leader 2").status.success() && site.json("cluster status")["leader"] == 2
    });
    site.wait_ready(1);
    let new = site.push("terminal:tv", "new");
    assert!(site.doctor().contains("PROBLEM delivery-paused"));
    // Fails if a message comes before the answer.
    terminal.ping();
    site.ok(&format!("cancel {regretted}"));

    site.ok("cluster resume");
    let mut texts = [(); 4].map(|()| terminal.take().text());
    texts.sort();
    assert_eq!(texts, ["new", "old", "retained", "urgent"]);
    eventually("it is delivered", || site.count(new, "delivered") == 1);
}

#[test]
fn a_release_that_comes_due_between_the_restore_and_the_first_start_is_held() {
    let mut site = Site::start(1, 0);
    site.ok("terminal register tv");
    let due = schedule(&site, "30 minutes", "due");
    site.back_up("b");
    site.kill(&[1]);
    site.empty(1);
    printed(site.restore("b", 1));
    site.cluster.node(1).shift_clock(3_600).unwrap();
    site.launch(1);
    site.wait_ready(1);
    assert_eq!(site.restored()["held_pushes"], json!([due]));
    let held = || site.runtime.block_on(site.cluster.nodes[0].metric("carillon_held_releases")).unwrap();
    eventually("the metric shows it", || held() == 1.0);
}
