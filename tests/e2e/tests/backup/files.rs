//! Tests backup files: what they contain, who can read them, and which files a restore refuses.

use std::{
    fs,
    io::Read as _,
    os::unix::fs::{MetadataExt as _, chown},
    process::Stdio,
};

use harness::{
    eventually,
    site::{assert_refused, printed},
};

use crate::backup::{
    json,
    operator::{back_up, new_site, restore},
};

#[test]
fn a_backup_is_encrypted_unless_the_opposite_is_asked_for_by_name() {
    let site = new_site(1, 0);
    site.refuses("backup --out b", "--unencrypted");
    site.refuses("backup key --out backup.key", "may be the only key");
    assert!(!site.dir.join("b").exists());

    site.ok("terminal register tv-1");
    let taken = back_up(&site, "b");
    assert_eq!(taken["terminals"], 1);
    assert_eq!(fs::metadata(site.dir.join("b")).unwrap().mode() & 0o777, 0o600);
    assert!(fs::read(site.dir.join("b")).unwrap().starts_with(b"age-encryption.org/v1\n"));
    assert_eq!(site.json("backup verify --from b --identity backup.key"), taken);
    site.refuses("backup verify --from b", "--identity");
    site.ok("backup key --out other.key");
    site.refuses("backup verify --from b --identity other.key", "encrypted for another key");

    fs::write(site.dir.join("words"), "correct horse\n").unwrap();
    let taken = site.json("backup --out b --passphrase-file words");
    assert_eq!(site.json("backup verify --from b --passphrase-file words"), taken);
    site.refuses("backup verify --from b --passphrase-file backup.pub", "this passphrase");

    let mut piped = site
        .command("backup --out - --unencrypted")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let verified = site.command("backup verify --from - --json").stdin(piped.stdout.take().unwrap()).output();
    assert_eq!(json(verified.unwrap())["cluster"], taken["cluster"]);
    assert!(piped.wait().unwrap().success());
}

#[test]
fn only_an_administrator_of_all_apps_gets_a_backup() {
    let site = new_site(1, 0);
    for (rights, reason) in [("read --all-apps", "SCOPE_MISSING"), ("admin", "APP_NOT_ALLOWED")] {
        let token = site.json(&format!("token {reason} --scope {rights}"));
        let token = token["token"].as_str().unwrap();
        site.refuses(&format!("backup --out b --unencrypted --token {token}"), reason);
    }
    let names = fs::read_dir(&site.dir).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(names.filter(|name| *name == "b" || name.to_string_lossy().starts_with("b.")).count(), 0);
}

#[test]
fn a_caller_that_reads_nothing_holds_up_no_push_and_its_end_frees_the_node() {
    let site = new_site(1, 0);
    site.ok("terminal register tv-1");
    // More than all buffers on the way hold, and nothing to compress.
    let mut noise = vec![0; 1_000_000];
    for _ in 0..8 {
        fs::File::open("/dev/urandom").unwrap().read_exact(&mut noise).unwrap();
        fs::write(site.dir.join("noise"), &noise).unwrap();
        site.ok("push --to all --topic news --payload-file noise");
    }
    let mut stalled = site.command("backup --out - --unencrypted").stdout(Stdio::piped()).spawn().unwrap();
    stalled.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    site.refuses("backup --out b --unencrypted", "another backup is being taken");
    let push = site.push_news("all", "meanwhile");

    stalled.kill().and_then(|()| stalled.wait()).unwrap();
    eventually("it is given up", || site.ok("audit").contains("backup.take.failed"));
    assert_eq!(back_up(&site, "b")["last_push"], push);
}

#[test]
fn a_backup_that_is_cut_off_changed_or_newer_is_refused_and_leaves_nothing() {
    let site = new_site(1, 0);
    back_up(&site, "sealed");
    site.ok("backup --out plain --unencrypted");
    let refuses = |bytes: &[u8], key: &str, why: &str| {
        fs::write(site.dir.join("bad"), bytes).unwrap();
        site.refuses(&format!("backup verify --from bad{key}"), why);
        site.refuses(&format!("restore --from bad --data-dir new{key}"), why);
        let left = fs::read_dir(site.dir.join("new")).into_iter().flatten();
        assert_eq!(left.filter(|entry| entry.as_ref().unwrap().file_name() != "LOCK").count(), 0);
    };
    for (file, key) in [("sealed", " --identity backup.key"), ("plain", "")] {
        let mut bytes = fs::read(site.dir.join(file)).unwrap();
        for len in [10, 60, bytes.len() / 2, bytes.len() - 1] {
            refuses(&bytes[..len], key, "bad is cut off or damaged");
        }
        let near_the_end = bytes.len() - 12;
        bytes[near_the_end] ^= 1;
        refuses(&bytes, key, "bad is cut off or damaged");
    }
    let mut newer = fs::read(site.dir.join("plain")).unwrap();
    newer[19] += 1;
    refuses(&newer, "", "is newer than this program");
    refuses(b"[node]\nid = 1\n", "", "is not a backup");
    assert_eq!(site.json("restore --from plain --data-dir new")["node"], 1, "the first voter");
}

#[test]
fn a_restore_destroys_no_data_and_takes_no_backup_of_another_cluster() {
    let (mut site, other) = (new_site(1, 0), new_site(1, 0));
    let cluster = back_up(&site, "own")["cluster"].clone();
    let file = site.dir.join("other");
    other.ok(&format!("backup --out {} --recipient @{}/backup.pub", file.display(), site.dir.display()));
    let push = site.push_news("all", "later");

    assert_refused(restore(&site, "own", 1, ""), "in use by a running node");
    site.kill(1);
    assert_refused(restore(&site, "own", 1, ""), "may be newer than the backup");
    assert_refused(restore(&site, "other", 1, ""), "of another cluster");
    let elsewhere = format!("restore --from other --identity backup.key --data-dir new --cluster {cluster}");
    site.refuses(&elsewhere, "of another cluster");
    site.restart(1);
    assert_eq!(site.push_news("all", "next"), push + 1);
}

#[test]
fn the_roots_of_new_file_systems_are_no_data() {
    let mut site = new_site(1, 0);
    site.ok("terminal register tv-1");
    back_up(&site, "b");
    site.empty(1);
    let data = site.cluster.node(1).data_dir();
    for root in ["", "log", "tables"] {
        fs::create_dir_all(data.join(root).join("lost+found")).unwrap();
    }
    fs::write(data.join("log/000004.log"), "").unwrap();
    assert_refused(restore(&site, "b", 1, ""), "holds data");
    fs::remove_file(data.join("log/000004.log")).unwrap();
    printed(restore(&site, "b", 1, ""));
    assert!(data.join("log/lost+found").exists());
    site.restart(1);
    site.ok("terminal get tv-1");
}

#[test]
fn what_root_restores_belongs_to_the_owner_of_the_directory() {
    const NOBODY: u32 = 65_534;
    let site = new_site(1, 0);
    back_up(&site, "b");
    let data = site.dir.join("theirs");
    fs::create_dir(&data).unwrap();
    // Only root can; anybody else keeps the directory, and the files must be that user's.
    let _ = chown(&data, Some(NOBODY), Some(NOBODY));
    site.ok("restore --from b --identity backup.key --data-dir theirs");
    let owner = fs::metadata(&data).unwrap().uid();
    for name in ["LOCK", "VERSION", "log/CURRENT", "tables/tables-1/CURRENT"] {
        let file = fs::metadata(data.join(name)).unwrap();
        assert_eq!((file.uid(), file.mode() & 0o077), (owner, 0), "{name}");
    }
}
