//! A backup that an earlier release took is restored whole by this one.
//!
//! Each file in `backups/` was taken from the kept directory of the first release, so the same facts hold for it. The ignored
//! test adds one, for a release with a new format or level; none is ever changed or removed.

use std::{fs, path::Path, process::Command};

use chaos_tests::cluster::{Node, find_binary};
use conformance_tests::{answer::number, eventually};

use crate::{directory, is_whole};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kept/backups");
const FIRST_RELEASE: &str = "8449918";
/// Than the end of that node. A clock from before the backup would count as set back, and move the times that are told.
const LATER_S: i64 = 30;

#[test]
fn every_kept_backup_is_restored_whole() {
    let files = fs::read_dir(FOLDER).expect("backups").map(|entry| entry.expect("a file").path());
    let kept: Vec<_> = files.filter(|file| file.extension().is_some_and(|it| it == "backup")).collect();
    assert!(!kept.is_empty(), "no backup is kept");
    for backup in kept {
        println!("{}", backup.display());
        let (node, facts) =
            directory::open_after(&directory::of(FIRST_RELEASE), LATER_S, |node| restore(&backup, node));
        is_whole(&node, &facts);
    }
}

/// By the clock of the node.
fn restore(backup: &Path, node: &Node) {
    fs::remove_dir_all(node.data_dir()).expect("empty it");
    let mut restore = Command::new(find_binary().expect("the product"));
    restore.args(["restore", "--identity", &format!("{FOLDER}/identity.txt"), "--from"]).arg(backup);
    restore.arg("--config").arg(node.data_dir().with_file_name("carillon.toml"));
    let output = restore.envs(node.its_machine().expect("a clock").environment()).output().expect("restore");
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "adds files to the repository"]
fn keep_a_backup_of_this_release() {
    let (node, _) = directory::open(&directory::of(FIRST_RELEASE));
    let identity = fs::read_to_string(format!("{FOLDER}/identity.txt")).expect("the key");
    let recipient = identity.lines().find_map(|line| line.strip_prefix("# public key: ")).expect("its half");
    let taken = format!("{FOLDER}/new");
    // One for each level that the cluster passes and that has none yet.
    eventually("the cluster has left the first level", || {
        let told = node.command(&["backup", "--json", "--recipient", recipient, "--out", &taken]);
        let kept = format!("{FOLDER}/level-{}.backup", number(&told, "level"));
        if Path::new(&kept).exists() { fs::remove_file(&taken) } else { fs::rename(&taken, kept) }
            .expect("keep");
        number(&told, "level") > 6
    });
}
