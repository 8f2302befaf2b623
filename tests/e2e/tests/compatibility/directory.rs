//! The recorded data directory of a killed node of a release, with the responses that the release gave from it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{SystemTime, UNIX_EPOCH},
};

use harness::{
    cluster::{Cluster, Listeners, Node, Setup, find_binary},
    nodes::Nodes,
    released,
    server::scratch,
    unique,
};
use serde_json::Value;
use tokio::runtime::Runtime;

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

/// A node on its own.
pub(crate) fn setup() -> Setup<'static> {
    let listeners = Listeners { anonymous: true, websocket: false };
    Setup { binary: find_binary().expect("the product"), control: 1, edges: 0, listeners, settings: "" }
}

pub(crate) fn now_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs().try_into().expect("small")
}

/// Starts the product on a copy, and answers it with the facts. Its clock goes on where that of the killed node stopped:
/// nothing has expired, whenever this runs.
pub(crate) fn open(packed: &Path) -> (Nodes, Value) {
    open_after(packed, 0, |_| {})
}

/// The same so much later, and the node is prepared first.
pub(crate) fn open_after(packed: &Path, later_s: i64, prepare: impl FnOnce(&Node)) -> (Nodes, Value) {
    let dir = scratch(&unique("kept"));
    let runtime = Runtime::new().expect("a runtime");
    let mut cluster = runtime.block_on(Cluster::prepare(&dir, &setup())).expect("prepare");
    let node_dir = cluster.node(1).data_dir().parent().expect("a node's directory").to_owned();
    let facts = unpack(packed, &node_dir);
    fs::write(dir.join("admin.token"), facts["admin_token"].as_str().expect("a token")).expect("write");
    runtime.block_on(async {
        let killed_at_s = facts["killed_at_s"].as_i64().expect("a time");
        // Rounded up: a clock that is behind the last entry makes the node correct every time that it reports.
        cluster.node(1).shift_clock(killed_at_s + 1 + later_s - now_s()).expect("a clock");
        prepare(cluster.node(1));
        cluster.heal().expect("start");
        cluster.wait_ready().await.expect("it opens what the release stored");
    });
    (Nodes::of(runtime, cluster, dir), facts)
}
