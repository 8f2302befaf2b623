//! Tests that the tokens and credentials of a rehearsal are valid nowhere else.

use std::{fs, io::Read as _, path::PathBuf};

use flate2::read::GzDecoder;
use harness::{client::Client, cluster::find_binary, released};

use crate::backup::{is_refused, printed, site::Site};

/// Returns a running cluster of `program`, a rehearsal of it, and an admin token that the rehearsal has issued.
fn rehearse(program: PathBuf) -> (Site, Site, String) {
    let (production, mut copy) = (Site::start_of(program, 1, 0), Site::start(1, 0));
    production.ok("terminal register tv");
    production.ok(&format!("backup --out {0}/b --recipient @{0}/backup.pub", copy.dir.display()));
    fs::copy(production.dir.join("admin.token"), copy.dir.join("admin.token")).unwrap();
    assert!(replace(&mut copy, "b", "--rehearsal").contains("signs with a new key"));
    let token = copy.json("token tester --scope admin --all-apps")["token"].as_str().unwrap().to_owned();
    copy.ok(&format!("app list --token {token}"));
    (production, copy, token)
}

fn replace(site: &mut Site, backup: &str, options: &str) -> String {
    site.kill(&[1]);
    site.empty(1);
    let said = printed(site.restore_with(backup, 1, options).output().unwrap());
    site.launch(1);
    site.wait_ready(1);
    said
}

#[test]
fn production_refuses_the_tokens_and_credentials_of_a_rehearsal_of_any_level() {
    for program in released::all().unwrap().into_iter().skip(1).chain([find_binary().unwrap()]) {
        let (production, copy, token) = rehearse(program);
        is_refused(production.run(&format!("app list --token {token}")), "unknown key");
        production.connect(1, &production.login("tv"));
        let login = copy.login("tv");
        copy.connect(1, &login);
        assert_ne!(Client::ask(production.mqtt(1), &login).1.reason, 0);
    }
}

#[test]
fn a_cluster_restored_from_the_backup_of_a_rehearsal_refuses_its_tokens() {
    let (_production, mut copy, token) = rehearse(find_binary().unwrap());
    copy.ok("key rotate");
    let later = copy.json("token later --scope admin --all-apps")["token"].as_str().unwrap().to_owned();
    copy.back_up("of-rehearsal");
    assert!(replace(&mut copy, "of-rehearsal", "").contains("are now void"));
    for token in [token, later] {
        is_refused(copy.run(&format!("app list --token {token}")), "unknown key");
    }
    copy.connect(1, &copy.login("tv"));
}

#[test]
fn the_backup_of_a_rehearsal_holds_only_its_own_private_key() {
    let (production, copy, _) = rehearse(find_binary().unwrap());
    let [of_production, of_copy] = [production, copy].map(|site| private_keys(&site));
    assert_eq!((of_production.len(), of_copy.len()), (1, 1));
    assert_ne!(of_production, of_copy);
}

/// Takes a backup, and returns the Ed25519 keys in it.
fn private_keys(site: &Site) -> Vec<Vec<u8>> {
    /// The last bytes of PKCS#8 before such a key.
    const PREFIX: [u8; 7] = [0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];
    /// The magic bytes and the format precede the gzip stream.
    const HEADER_LEN: usize = 20;
    site.ok("backup --unencrypted --out plain");
    let mut rows = Vec::new();
    GzDecoder::new(&fs::read(site.dir.join("plain")).unwrap()[HEADER_LEN..]).read_to_end(&mut rows).unwrap();
    rows.windows(PREFIX.len() + 32).filter(|bytes| bytes.starts_with(&PREFIX)).map(<[u8]>::to_vec).collect()
}
