//! Tests which pushes are held back after a restore or recovery until the operator resumes them.

use std::process::Command;

use harness::{
    eventually,
    site::{Site, printed},
};
use serde_json::{Value, json};

use crate::backup::operator::{back_up, grow, new_site, restore, restore_command, restore_status};

/// To everybody, at a time that `date` understands.
fn schedule(site: &Site, when: &str, payload: &str) -> u64 {
    let at = printed(Command::new("date").args(["-u", "-d", when, "+%FT%TZ"]).output().unwrap());
    let line = format!("push --to all --topic news --ttl 1d --payload {payload} --at {}", at.trim());
    site.json(&line)["push"].as_u64().unwrap()
}

/// Runs a command on the machine of node 1, on which an hour has passed.
fn an_hour_later(site: &mut Site, mut command: Command) -> Value {
    site.shift_clock(1, 3_600);
    crate::backup::json(command.envs(site.cluster.node(1).machine().unwrap().environment()).output().unwrap())
}

fn pushes(releases: &Value) -> Vec<u64> {
    releases.as_array().unwrap().iter().map(|release| release["push"].as_u64().unwrap()).collect()
}

#[test]
fn releases_that_came_due_after_the_backup_are_held_until_they_are_recalled_or_released() {
    let mut site = new_site(1, 0);
    let login = site.login("tv").resume();
    let recalled = schedule(&site, "20 minutes", "recalled");
    let wanted = schedule(&site, "30 minutes", "wanted");
    let future = schedule(&site, "5 hours", "future");
    back_up(&site, "b");
    site.ok(&format!("cancel {recalled}"));
    site.empty(1);
    let restore = restore_command(&site, "b", 1, "--json");
    let said = an_hour_later(&mut site, restore);
    site.restart(1);

    let mut terminal = site.open(1, &login);
    site.push_news("all", "first");
    assert_eq!(terminal.texts_until("first"), [""; 0]);
    assert_eq!(pushes(&said["held_releases"]), [recalled, wanted]);
    assert_eq!(pushes(&said["scheduled_releases"]), [future]);
    assert_eq!(restore_status(&site)["held_pushes"], json!([recalled, wanted]));
    assert!(site.stdout("doctor").contains("held-releases"));

    site.ok(&format!("cancel {recalled}"));
    site.ok(&format!("resume {wanted}"));
    assert_eq!(terminal.texts_until("wanted"), [""; 0]);
    assert!(restore_status(&site).is_null());
}

#[test]
fn a_recovery_holds_them_too() {
    let mut site = new_site(2, 0);
    site.ok("terminal register tv");
    let due = schedule(&site, "30 minutes", "due");
    site.kill_all(&[1, 2]);
    let recover = site.command("recover --config node-1/carillon.toml --json");
    assert_eq!(pushes(&an_hour_later(&mut site, recover)["held_releases"]), [due]);
}

#[test]
fn a_cluster_restored_with_hold_delivers_nothing_until_it_is_resumed_whoever_leads() {
    let mut site = new_site(2, 0);
    let login = site.login("tv").resume();
    let regretted = site.push_news("all", "regretted");
    site.push_news("all", "old");
    site.open(1, &site.login("sender").resume()).retain("state", "retained", 1);
    back_up(&site, "b");
    site.kill_all(&[1, 2]);
    site.empty(1);
    let said = printed(restore(&site, "b", 1, "--hold"));
    assert!(said.contains("all delivery to terminals is paused"), "{said}");
    site.restart(1);
    let mut terminal = site.open(1, &login);
    terminal.subscribe("state", 1);
    site.ok("push --to all --topic news --payload urgent --urgent");

    grow(&mut site, &[2]);
    site.make_leader(2);
    site.wait_ready(1);
    let new = site.push_news("terminal:tv", "new");
    assert!(site.stdout("doctor").contains("PROBLEM delivery-paused"));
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
    let mut site = new_site(1, 0);
    site.ok("terminal register tv");
    let due = schedule(&site, "30 minutes", "due");
    back_up(&site, "b");
    site.empty(1);
    printed(restore(&site, "b", 1, ""));
    site.shift_clock(1, 3_600);
    site.restart(1);
    assert_eq!(restore_status(&site)["held_pushes"], json!([due]));
    eventually("the metric shows it", || site.metric(1, "carillon_held_releases") == Some(1.0));
}
