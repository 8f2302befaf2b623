//! Tests that the tokens and credentials of a rehearsal are valid nowhere else.

use std::{fs, io::Read as _, path::PathBuf};

use flate2::read::GzDecoder;
use harness::{client::Client, cluster::find_binary, released, site::Site};

use crate::backup::operator::{back_up, back_up_for, new_site, restore_and_start, site_of};

/// Returns a running cluster of `program`, a rehearsal of it, and an admin token that the rehearsal has issued.
fn rehearse(program: PathBuf) -> (Site, Site, String) {
    let (production, mut copy) = (site_of(program, 1, 0), new_site(1, 0));
    production.ok("terminal register tv");
    back_up_for(&production, &copy);
    assert!(restore_and_start(&mut copy, "b", "--rehearsal").contains("signs with a new key"));
    let token = copy.issue("token tester --scope admin --all-apps");
    copy.ok(&format!("app list --token {token}"));
    (production, copy, token)
}

#[test]
fn production_refuses_the_tokens_and_credentials_of_a_rehearsal_of_any_level() {
    for program in released::all().unwrap().into_iter().skip(1).chain([find_binary().unwrap()]) {
        let (production, copy, token) = rehearse(program);
        production.refuses(&format!("app list --token {token}"), "unknown key");
        production.open(1, &production.login("tv").resume());
        let login = copy.login("tv").resume();
        copy.open(1, &login);
        assert_ne!(Client::ask(production.mqtt(1), &login).1.reason, 0);
    }
}

#[test]
fn a_cluster_restored_from_the_backup_of_a_rehearsal_refuses_its_tokens() {
    let (_production, mut copy, token) = rehearse(find_binary().unwrap());
    copy.ok("key rotate");
    let later = copy.issue("token later --scope admin --all-apps");
    back_up(&copy, "of-rehearsal");
    assert!(restore_and_start(&mut copy, "of-rehearsal", "").contains("are now void"));
    for token in [token, later] {
        copy.refuses(&format!("app list --token {token}"), "unknown key");
    }
    copy.open(1, &copy.login("tv").resume());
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
