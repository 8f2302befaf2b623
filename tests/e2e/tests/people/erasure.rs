//! Exports and erases a user, and searches all that three replicas and a backup store.

use std::{fs, io::Read as _, path::Path};

use cluster_proto::NodeId;
use flate2::read::GzDecoder;
use harness::{eventually, site::Site, wait_for};

use super::personal::start;
use crate::backup::operator::back_up;

// These repeat nothing, so compression leaves their first occurrence in a block as it is.
const NAME: &str = "Qz7xKw9vJp3mTb5y";
const SECRET: &str = "Hn4cRf8dLs2gVu6e";
/// The bytes before the compressed part of a backup.
const BACKUP_HEAD_LEN: usize = 20;

fn has_trace(bytes: &[u8]) -> bool {
    [NAME, SECRET].iter().any(|text| bytes.windows(8).any(|part| part == &text.as_bytes()[8..]))
}

/// Returns the files that contain the name or the secret.
fn traces(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    // A running node may delete a file at any time.
    for path in fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            found.extend(traces(&path));
        } else if fs::read(&path).is_ok_and(|bytes| has_trace(&bytes)) {
            found.push(path.display().to_string());
        }
    }
    found
}

/// Returns the log entries and rows of a stopped node that contain the name or the secret, after decompression.
fn stored(dir: &Path, id: u64) -> Vec<String> {
    // A process that another test is starting shares the lock of the previous search until its `exec`.
    let search = |text| match raft_store::search_data_dir(dir, NodeId(id), text) {
        Err(error) if error.to_string().contains("is in use") => None,
        result => Some(result.unwrap()),
    };
    [NAME, SECRET].map(|text| wait_for("the directory is unlocked", || search(text))).concat()
}

#[test]
fn an_erased_user_is_in_no_response_and_then_in_no_file_of_any_replica_or_of_a_new_backup() {
    let mut site = start(3);
    let later = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(90 * 24);
    site.ok(&format!("terminal register resold --alias {NAME}"));
    site.ok(&format!("push --to terminal:resold --title {SECRET}"));
    site.ok("terminal update --where terminal:resold --alias carol");
    site.ok("events choose --connections --topic #");
    site.ok(&format!("user set {NAME} --tag note={SECRET}"));
    site.ok(&format!("terminal update --where terminal:phone --alias {NAME}"));
    site.ok(&format!("audience save vip alias:{NAME},bob"));
    site.ok(&format!("opt-out remove --alias {NAME}"));
    let mut phone = site.open(1, &site.login("phone").resume());
    site.ok(&format!(
        "push --to user:{NAME} --title {SECRET} --label campaign=sale --idempotency-key {NAME}"
    ));
    phone.take();
    site.ok(&format!("push --to user:{NAME} --title T --body {} --at {later}", SECRET.repeat(1_000)));
    site.ok(&format!("push --to alias:{NAME},bob --title Both --label campaign=sale"));
    phone.take();
    phone.publish("notes", SECRET, 1);
    back_up(&site, "before.backup");
    eventually("the export is complete", || {
        let export = site.json(&format!("user export {NAME}"));
        let len = |part: &str| export[part].as_array().unwrap().len();
        assert_eq!(
            (export["record"]["tags"]["note"].as_str(), len("devices"), len("pushes")),
            (Some(SECRET), 1, 4)
        );
        len("events") == 2 && export["pushes"][0]["state"] == "delivered"
    });
    let data = [1, 2, 3].map(|id| site.dir.join(format!("node-{id}/data")));
    eventually("every replica has the user", || data.iter().all(|dir| !traces(dir).is_empty()));

    site.stop(3);
    let before = stored(&data[2], 3);
    assert!(
        ["log entry", "row"].iter().all(|kind| before.iter().any(|it| it.starts_with(kind))),
        "{before:?}"
    );
    site.restart(3);

    assert_eq!(site.json(&format!("user erase {NAME}"))["deleted_devices"], 1);
    let check_responses = |site: &Site| {
        for line in ["pushes", "campaigns", "events", "audit", "audience list", "users", "terminal list"] {
            let text = site.ok(&format!("{line} --json"));
            assert!(!has_trace(text.as_bytes()), "{line}: {text}");
        }
        let totals = site.json("status --label campaign=sale");
        assert_eq!(
            [&totals["pushes"], &totals["status"]["audience"], &totals["status"]["delivered"]],
            [2, 3, 2]
        );
    };
    check_responses(&site);
    assert!(site.ok("audit").contains("user.erase"));
    for id in 1..=3 {
        eventually("the node has rewritten its files", || site.log(id).contains("erased users are removed"));
    }
    check_responses(&site);
    site.ok("backup --out after.backup --unencrypted");
    let mut rows = Vec::new();
    GzDecoder::new(&fs::read(site.dir.join("after.backup")).unwrap()[BACKUP_HEAD_LEN..])
        .read_to_end(&mut rows)
        .unwrap();
    assert!(!rows.is_empty() && !has_trace(&rows));
    // A stop flushes the tables, which have no write-ahead log.
    (1..=3).for_each(|id| site.stop(id));
    for (id, dir) in (1..).zip(&data) {
        assert_eq!([traces(dir), stored(dir, id)].concat(), [""; 0]);
    }
}
