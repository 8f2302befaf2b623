//! Backups that the cluster stores in a directory.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf, process::Command};

use harness::{
    eventually,
    site::{Site, assert_refused, printed},
};

use crate::backup::operator::{new_site, restore_and_start};

/// No test crosses the end of such a period.
const RARELY: &str = "--backup-every 36500d";

/// Creates the directory `store`, and schedules backups to it.
fn schedule(site: &Site, options: &str) -> PathBuf {
    let dir = site.dir.join("store");
    fs::create_dir_all(&dir).unwrap();
    let key = fs::read_to_string(site.dir.join("backup.pub")).unwrap();
    let line =
        format!("cluster settings --backup-url file://{} --backup-recipients {}", dir.display(), key.trim());
    site.wait_for_level();
    site.ok(&format!("{line} {options}"));
    dir
}

/// Returns the URLs of the verified backups in `store`, oldest first.
fn verified(site: &Site) -> Vec<String> {
    let listed = site.json("backup list --from store");
    let verified = listed["backups"].as_array().unwrap().iter().filter(|backup| backup["verified"] == true);
    verified.map(|backup| backup["url"].as_str().unwrap().to_owned()).collect()
}

fn store_now(site: &Site) -> String {
    site.json("backup now")["url"].as_str().unwrap().to_owned()
}

#[test]
fn backups_are_stored_pruned_listed_and_restored_from_a_directory() {
    let mut site = new_site(1, 0);
    site.ok("terminal register tv");
    let dir = schedule(&site, "--backup-every 1s --backup-keep 2");
    fs::write(dir.join("carillon-manual.backup"), "not the cluster's").unwrap();
    let first = store_now(&site);
    eventually("the schedule replaces the first backup", || !verified(&site).contains(&first));

    site.ok("cluster settings --backup-every 0s");
    let earlier = store_now(&site);
    let push = site.push_news("all", "kept");
    let newest = store_now(&site);
    assert_eq!(verified(&site), [earlier.as_str(), newest.as_str()]);
    assert_eq!(site.json("backup list"), site.json("backup list --from store"));
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 5);
    let file = newest.strip_prefix("file://").unwrap();
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    printed(
        Command::new("sha256sum").args(["-c", &format!("{file}.sha256")]).current_dir(&dir).output().unwrap(),
    );
    site.refuses("backup verify --from store", "is encrypted");
    assert_ne!(
        site.json(&format!("backup verify --from {earlier} --identity backup.key"))["last_push"],
        push
    );

    restore_and_start(&mut site, &format!("file://{}", dir.display()), "");
    assert_eq!(site.count(push, "pending"), 1);
}

#[test]
fn a_new_or_restarted_leader_neither_repeats_nor_skips_a_backup() {
    let mut site = new_site(3, 0);
    schedule(&site, RARELY);
    let has_record = |site: &Site, id| site.metric(id, "carillon_backup_size_bytes").is_some();
    eventually("the first backup is recorded", || has_record(&site, site.leader()));

    site.kill_all(&[1, 2, 3]);
    (1..=3).for_each(|id| site.launch(id));
    (1..=3).for_each(|id| site.wait_ready(id));
    site.ok("cluster transfer-leader");
    let leader = site.leader();
    eventually("the new leader has the record", || has_record(&site, leader));
    store_now(&site);
    assert_eq!(verified(&site).len(), 2);

    site.ok("cluster settings --backup-every 1s");
    site.kill(site.leader());
    let before = verified(&site).len();
    eventually("the next leader continues", || verified(&site).len() >= before + 2);
}

#[test]
fn an_unusable_location_is_a_finding_and_costs_no_backup() {
    let site = new_site(1, 0);
    site.refuses("backup now", "BACKUP_URL_MISSING");
    let dir = schedule(&site, "--backup-every 0s --backup-keep 1");
    site.refuses("cluster settings --reset backup.recipients", "always encrypted");
    site.refuses("cluster settings --backup-url backups", "file:///DIRECTORY");
    let good = store_now(&site);

    let away = site.dir.join("away");
    fs::rename(&dir, &away).unwrap();
    site.refuses("backup now", "does not exist");
    assert!(site.stdout("doctor").contains("backup-store"));
    assert!(away.join(good.rsplit('/').next().unwrap()).exists());
    fs::rename(&away, &dir).unwrap();
    eventually("a retry clears the finding", || !site.stdout("doctor").contains("backup-store"));

    site.ok(&format!("cluster settings --backup-url {}", site.cluster.nodes[0].data_dir().display()));
    eventually("the probe reports the directory", || site.stdout("doctor").contains("within node.data_dir"));
    site.refuses("backup now", "within node.data_dir");
}

#[test]
fn a_rehearsal_and_a_paused_cluster_store_nothing_and_a_successor_keeps_the_old_backups() {
    let mut site = new_site(1, 0);
    schedule(&site, "--backup-every 0s --backup-keep 1");
    let old = store_now(&site);

    restore_and_start(&mut site, "store", "--rehearsal");
    site.refuses("backup now", "REHEARSAL");
    restore_and_start(&mut site, "store", "--hold");
    site.ok(&format!("cluster settings {RARELY}"));
    site.refuses("backup now", "OUTBOUND_PAUSED");
    assert_eq!(verified(&site), [old.as_str()]);

    site.ok("cluster resume");
    eventually("the successor stores its first backup", || verified(&site).len() == 2);
    let new = store_now(&site);
    assert_eq!(verified(&site), [old, new]);
}

#[test]
fn a_backup_token_takes_backups_at_any_node_and_can_do_nothing_else() {
    let mut site = new_site(1, 1);
    schedule(&site, "--backup-every 0s");
    site.refuses("token job --scope backup", "--all-apps");
    let token = site.ok("token job --scope backup --all-apps");
    for id in [1, 2] {
        site.call(id);
        let run = |line: &str| site.run(&format!("{line} --token {}", token.trim()));
        for line in ["backup --out b --recipient @backup.pub", "backup now", "backup list"] {
            printed(run(line));
        }
        for line in
            ["cluster status", "terminal list", "cluster settings --backup-keep 1", "token more --scope read"]
        {
            assert_refused(run(line), "SCOPE_MISSING");
        }
    }
    assert!(site.ok("audit").contains("backup.store"));
}
