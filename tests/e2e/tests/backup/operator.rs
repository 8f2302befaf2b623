//! An operator's tasks in the backup tests.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Output},
};

use harness::{
    cluster::find_binary,
    eventually,
    site::{Site, printed},
};
use serde_json::Value;

/// Starts a cluster with a key for backups, `backup.key`, whose public half is in `backup.pub`. Commands call any node.
pub(crate) fn new_site(control: u64, edges: u64) -> Site {
    site_of(find_binary().unwrap(), control, edges)
}

/// Like [`new_site`], with nodes of another program.
pub(crate) fn site_of(program: PathBuf, control: u64, edges: u64) -> Site {
    let mut site = Site::with(control, edges).anonymous().program(program).start();
    site.call_any();
    site.file("backup.pub", &site.ok("backup key --out backup.key"));
    site
}

#[track_caller]
pub(crate) fn back_up(site: &Site, file: &str) -> Value {
    site.json(&format!("backup --out {file} --recipient @backup.pub"))
}

/// Gives `copy` a backup `b` of `original`, and the administrator's token that is valid after its restore.
pub(crate) fn back_up_for(original: &Site, copy: &Site) {
    original.ok(&format!("backup --out {0}/b --recipient @{0}/backup.pub", copy.dir.display()));
    copy.file("admin.token", original.token());
}

pub(crate) fn restore_command(site: &Site, file: &str, id: u64, options: &str) -> Command {
    let node = format!("--config node-{id}/carillon.toml --data-dir node-{id}/data");
    site.command(&format!("restore --from {file} --identity backup.key {node} {options}"))
}

pub(crate) fn restore(site: &Site, file: &str, id: u64, options: &str) -> Output {
    restore_command(site, file, id, options).output().unwrap()
}

/// Replaces the data of node 1 by a backup, starts the node, and returns what the restore has printed.
pub(crate) fn restore_and_start(site: &mut Site, file: &str, options: &str) -> String {
    site.empty(1);
    let said = printed(restore(site, file, 1, options));
    site.restart(1);
    said
}

/// Restores as users of other systems do after losing one disk.
pub(crate) fn restore_without_config(site: &Site, file: &str, id: u64) -> String {
    site.ok(&format!("restore --from {file} --identity backup.key --data-dir node-{id}/data"))
}

/// Returns what `cluster status` reports as paused or held.
pub(crate) fn restore_status(site: &Site) -> Value {
    site.json("cluster status")["restored"].take()
}

/// Asserts that the node exits because it is fenced, and clears its log.
#[track_caller]
pub(crate) fn assert_fenced(site: &mut Site, id: u64) {
    assert_eq!(site.exit_status(id), Some(4));
    let log = site.log(id);
    assert!(log.contains("is fenced") && log.contains("carillon cluster add"), "{log}");
    assert!(!log.contains("restart this node"), "{log}");
    fs::write(site.node(id).log_path(), "").unwrap();
}

pub(crate) fn add_member(site: &Site, id: u64) -> Output {
    site.run(&format!("cluster add --node {}", site.node(id).described()))
}

/// Empties stopped control nodes, and adds them to the cluster as voters.
pub(crate) fn grow(site: &mut Site, ids: &[u64]) {
    for &id in ids {
        site.empty(id);
        site.launch(id);
        eventually("the node is added", || add_member(site, id).status.success());
        site.ok(&format!("cluster promote {id}"));
        site.wait_ready(id);
    }
}
