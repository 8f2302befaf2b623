//! Tests that a restored cluster is separate from any surviving nodes of the old cluster.

use std::{
    fs,
    time::{Duration, Instant},
};

use harness::{
    V5,
    build::Connect,
    eventually,
    packet::Packet,
    site::{Site, assert_refused, printed},
};
use serde_json::Value;

use crate::backup::operator::{assert_fenced, back_up, grow, new_site, restore, restore_and_start};

#[test]
fn an_old_majority_that_is_to_be_replaced_is_fenced_for_good_and_changes_nothing() {
    let mut site = new_site(3, 0);
    site.ok("terminal register tv-1");
    let kept = site.push_news("all", "kept");
    back_up(&site, "b");
    let lost = site.push_news("all", "lost");
    site.kill_all(&[1, 2, 3]);
    site.empty(1);
    let said = printed(restore(&site, "b", 1, "--replace-running-cluster"));
    assert!(said.contains("carillon cluster promote"), "{said}");

    // They have a leader and take pushes before they meet the new one.
    [2, 3].into_iter().for_each(|id| site.launch(id));
    site.wait_ready(2);
    site.push_news("all", "astray");
    site.launch(1);
    for id in [2, 3] {
        assert_fenced(&mut site, id);
    }
    site.wait_ready(1);
    assert_eq!(site.count(kept, "pending"), 1);
    assert!(!site.succeeds(&format!("status {lost}")));

    let audit = site.ok("audit --since 1d");
    assert!(audit.contains("backup.take") && audit.contains("cluster.restore"), "{audit}");

    // Also with nobody there to tell them.
    site.kill(1);
    site.launch(2);
    assert_fenced(&mut site, 2);

    site.restart(1);
    grow(&mut site, &[2, 3]);
    site.kill(1);
    assert_eq!(site.count(kept, "pending"), 1);
    site.push_news("all", "new");
}

#[test]
fn nothing_that_was_numbered_after_the_backup_is_taken_for_something_new() {
    let mut site = new_site(1, 1);
    let early = site.login("early").resume();
    let mut terminal = site.open(2, &early);
    terminal.subscribe("chat", 1);
    back_up(&site, "b");

    // The edge runs on, with all of this in its lanes and caches.
    let late = site.login("late").resume();
    let late_no = site.json("terminal get late")["no"].as_u64().unwrap();
    site.ok("app create late");
    let of_late_app = site.json("terminal credential tv --app late");
    let lost = site.push_news("terminal:early", "lost");
    assert_eq!(terminal.take().text(), "lost");
    terminal.publish("elsewhere", "lost", 1);
    eventually("it is delivered", || site.count(lost, "delivered") == 1);
    let receipts = site.ok("receipts --json");
    let cursor = harness::answer::text(receipts.lines().last().unwrap(), "cursor");
    restore_and_start(&mut site, "b", "");

    // The edge begins a new incarnation, and its terminals come again.
    let last = terminal.next(Instant::now() + Duration::from_secs(60));
    assert!(matches!(last, None | Some(Packet::Disconnect(_))), "{last:?}");
    let (mut terminal, connack) = site.open_session(2, &early);
    assert!(connack.session_present);
    let new = site.push_news("terminal:early", "new");
    assert!(new > lost + 1_000_000, "{new}");
    assert_eq!(terminal.take().text(), "new");
    let receipts = site.ok(&format!("receipts --json --from {cursor}"));
    assert!(receipts.contains(&new.to_string()) && receipts.contains(r#""lost":{"#), "{receipts}");
    let cursor = harness::answer::text(receipts.lines().last().unwrap(), "cursor");
    assert!(!site.ok(&format!("receipts --json --from {cursor}")).contains("lost"));

    site.ok("terminal register newcomer");
    assert!(site.json("terminal get newcomer")["no"].as_u64().unwrap() > late_no);
    let for_newcomer = site.push_news("terminal:newcomer", "private");
    let mut late = site.open(2, &late);
    late.publish("chat", "hello", 1);
    assert_eq!(terminal.take().text(), "hello");
    assert_eq!(site.count(for_newcomer, "pending"), 1);

    site.ok("app create late");
    let stranger = Connect::new(V5, "tv").login("late", of_late_app["token"].as_str().unwrap());
    assert_ne!(site.connack(1, &stranger), 0);
}

#[test]
fn a_backup_is_restored_with_no_certificate_of_its_cluster_and_time_has_passed() {
    let old = new_site(1, 0);
    old.ok("terminal register tv-1");
    let lasting = old.push_news("all", "lasting");
    let brief = old.json("push --to all --topic news --ttl 30m")["push"].as_u64().unwrap();
    let mut new = new_site(1, 0);
    old.ok(&format!("backup --out {0}/b --recipient @{0}/backup.pub", new.dir.display()));
    drop(old);

    // A node that was started and never joined anything is no obstacle.
    new.empty(1);
    new.launch(1);
    new.wait_live(1);
    new.kill(1);
    printed(restore(&new, "b", 1, ""));
    new.shift_clock(1, 3_600);
    new.restart(1);

    new.file("admin.token", &new.as_operator().issue("token admin --scope admin --all-apps"));
    eventually("it has expired", || new.count(brief, "expired") == 1);
    assert_eq!(new.count(lasting, "pending"), 1);
}

#[test]
fn nothing_is_restored_or_recovered_beside_a_cluster_that_runs() {
    let mut site = new_site(3, 0);
    back_up(&site, "b");
    site.refuses("backup --out backup.key --recipient @backup.pub", "exists and is not a backup");
    site.kill(1);
    // As a recovery leaves it that was interrupted while the others were away.
    fs::write(site.cluster.node(1).data_dir().join("RECOVERING"), "1\n").unwrap();
    site.refuses("recover --config node-1/carillon.toml", "has a quorum again without this node");
    site.empty(1);
    assert_refused(restore(&site, "b", 1, ""), "a restore would fence it");
    site.push_news("all", "onwards");
}

#[test]
fn a_token_that_the_backup_lacks_can_be_revoked_and_two_restores_are_told() {
    let mut site = new_site(2, 0);
    back_up(&site, "b");
    let late = site.json("token late --scope read --all-apps");
    site.kill_all(&[1, 2]);
    for id in [1, 2] {
        site.empty(id);
        printed(restore(&site, "b", id, ""));
    }
    for id in [1, 2] {
        site.restart(id);
    }
    let doctor = site.run("doctor");
    assert!(String::from_utf8_lossy(&doctor.stdout).contains("PROBLEM split"), "{doctor:?}");

    site.kill(2);
    site.ok("token revoke late");
    site.refuses(&format!("app list --token {}", late["token"].as_str().unwrap()), "TOKEN_REVOKED");
}

#[test]
fn a_cursor_of_events_is_told_once_what_a_restore_lost() {
    let mut site = new_site(1, 0);
    let read = |site: &Site, from: &str| site.json_lines(&format!("events {from}"));
    let after =
        |messages: &[Value]| format!("--from {}", messages.last().unwrap()["cursor"].as_str().unwrap());
    let publish = |site: &Site, topic: &str| {
        eventually("it is an event", || {
            site.open(1, &Connect::new(V5, "tv")).publish(topic, "", 1);
            site.ok("events").contains(topic)
        });
    };
    site.ok("events choose --topic #");
    publish(&site, "in/backup");
    let early = after(&read(&site, ""));
    back_up(&site, "b");
    publish(&site, "after/backup");
    let late = after(&read(&site, ""));
    restore_and_start(&mut site, "b", "");

    let told = read(&site, &late);
    assert_eq!(told[0]["missed"], true, "also while there is no new event");
    assert!(told[0]["lost"]["from_ms"].as_u64().unwrap() < told[0]["lost"]["until_ms"].as_u64().unwrap());
    publish(&site, "after/restore");
    let missed = |from: &str| read(&site, from).iter().filter(|message| message["missed"] == true).count();
    assert_eq!([&early, &late, "", &after(&told)].map(missed), [1, 1, 1, 0]);
    assert!(site.ok(&format!("events {early}")).contains("after/restore"));
    site.ok("app create new");
    assert_eq!(missed("--app new"), 0);
}
