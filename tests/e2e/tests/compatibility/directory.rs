//! The recorded data directory of a killed node of a release, with the responses that the release gave from it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{SystemTime, UNIX_EPOCH},
};

use harness::{cluster::Node, released, site::Site};
use serde_json::Value;

/// In the folder of a release: the directory `data` of its node, and beside it `facts.json`, and `position`, the last one
/// and its digest.
const PACKED: &str = "data.tar.xz";

/// Every folder of a release that has one.
pub(crate) fn all() -> Vec<PathBuf> {
    let folders =
        fs::read_dir(released::FOLDER).expect("releases").map(|entry| entry.expect("a folder").path());
    folders.map(|folder| folder.join(PACKED)).filter(|packed| packed.exists()).collect()
}

/// Where that of a release belongs.
pub(crate) fn of(release: &str) -> PathBuf {
    Path::new(released::FOLDER).join(release).join(PACKED)
}

/// Without RocksDB's own logs, which nothing reads.
pub(crate) fn pack(dir: &Path, files: &[&str], packed: &Path) {
    fs::create_dir_all(packed.parent().expect("a folder")).expect("create");
    let mut tar = Command::new("tar");
    tar.args(["--create", "--xz", "--exclude=LOG*", "--owner=0", "--group=0", "--sort=name", "--file"]);
    succeed(tar.arg(packed).arg("--directory").arg(dir).args(files));
}

/// Unpacks a recording into `dir`, and returns its facts.
pub(crate) fn unpack(packed: &Path, dir: &Path) -> Value {
    succeed(
        Command::new("tar").args(["--extract", "--xz", "--file"]).arg(packed).arg("--directory").arg(dir),
    );
    serde_json::from_slice(&fs::read(dir.join("facts.json")).expect("facts")).expect("JSON")
}

fn succeed(command: &mut Command) {
    let output = command.output().expect("tar");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

pub(crate) fn now_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs().try_into().expect("small")
}

/// Starts the product on a copy, and answers it with the facts. Its clock goes on where that of the killed node stopped:
/// nothing has expired, whenever this runs.
pub(crate) fn open(packed: &Path) -> (Site, Value) {
    open_after(packed, 0, |_| {})
}

/// The same so much later, and the node is prepared first.
pub(crate) fn open_after(packed: &Path, later_s: i64, prepare: impl FnOnce(&Node)) -> (Site, Value) {
    let mut site = Site::with(1, 0).anonymous().prepare();
    let facts = unpack(packed, site.node(1).dir());
    site.file("admin.token", facts["admin_token"].as_str().expect("a token"));
    let killed_at_s = facts["killed_at_s"].as_i64().expect("a time");
    // Rounded up: a clock that is behind the last entry makes the node correct every time that it reports.
    site.shift_clock(1, killed_at_s + 1 + later_s - now_s());
    prepare(site.node(1));
    site.restart(1);
    (site, facts)
}
