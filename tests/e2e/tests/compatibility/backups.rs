//! Tests that this version completely restores a backup taken by an earlier release.
//!
//! Each release took `backups/COMMIT.backup` from its own recorded data directory, so the same facts hold for both. The
//! first release had no backups: `level-*.backup` were taken from its directory. Never change or remove these files.

use std::{fs, path::Path, process::Command};

use harness::cluster::{Node, find_binary};

use crate::compatibility::{directory, habits, is_whole};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compatibility/backups");
const FIRST_RELEASE: &str = "8449918";
/// Than the end of that node. A clock from before the backup would count as set back, and move the times that are told.
const LATER_S: i64 = 30;

#[test]
fn every_kept_backup_is_restored_whole() {
    let files = fs::read_dir(FOLDER).expect("backups").map(|entry| entry.expect("a file").path());
    let kept: Vec<_> = files.filter(|file| file.extension().is_some_and(|it| it == "backup")).collect();
    assert!(kept.len() >= directory::all().len(), "a release has no backup: {kept:?}");
    for backup in kept {
        println!("{}", backup.display());
        let name = backup.file_stem().and_then(|name| name.to_str()).expect("a name");
        let source = directory::of(if name.starts_with("level-") { FIRST_RELEASE } else { name });
        let (site, facts) = directory::open_after(&source, LATER_S, |node| restore(&backup, node));
        is_whole(&site, &facts);
    }
}

/// By the clock of the node.
fn restore(backup: &Path, node: &Node) {
    fs::remove_dir_all(node.data_dir()).expect("empty it");
    let mut restore = Command::new(find_binary().expect("the product"));
    restore.args(["restore", "--identity", &format!("{FOLDER}/identity.txt"), "--from"]).arg(backup);
    restore.arg("--config").arg(node.data_dir().with_file_name("carillon.toml"));
    let output = restore.envs(node.machine().expect("a clock").environment()).output().expect("restore");
    assert!(output.status.success(), "{output:?}");
}

/// Takes a backup of the kept data directory of `release`.
pub(crate) fn keep(release: &str) {
    let (site, _) = directory::open(&directory::of(release));
    let identity = fs::read_to_string(format!("{FOLDER}/identity.txt")).expect("the key");
    let recipient = identity.lines().find_map(|line| line.strip_prefix("# public key: ")).expect("its half");
    site.ok(&["backup", "--recipient", recipient, "--out", &format!("{FOLDER}/{release}.backup")]);
}

#[test]
fn a_restored_backup_of_the_first_level_counts_as_a_direct_upgrade() {
    let restored = |level: u32| {
        let backup = format!("{FOLDER}/level-{level}.backup");
        let prepare = |node: &Node| restore(Path::new(&backup), node);
        directory::open_after(&directory::of(FIRST_RELEASE), LATER_S, prepare).0
    };
    let site = restored(6);
    habits::unknown_ids_are_refused(&site);
    habits::a_push_with_a_time_to_live_of_0_is_recognised(&site);

    let site = restored(7);
    site.ok("push --to terminal:tv-2,nobody --topic news");
    habits::a_push_with_a_time_to_live_of_0_is_recognised(&site);
}
