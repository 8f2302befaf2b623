//! Tests how a member starts, or why it refuses to, after its data directory was damaged or changed.

#[path = "../tests/support/mod.rs"]
pub(crate) mod support;

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use cluster_proto::NodeId;
use support::{World, addresses, until};
use tables::{Position, TablesOptions};

use crate::{
    Options, Positions,
    data_dir::open::{DataDir, OpenError},
    databases::Databases,
    log::db::LogDb,
};

const NODE: NodeId = NodeId(1);

fn usual(_: &mut Options) {}

/// Makes the log so small that snapshots and purges happen within a test.
fn small_log(options: &mut Options) {
    options.log_keep = 32;
    options.snapshot_every = 100;
}

/// Returns a single member that was stopped after `writes` writes, and its position. After more than 200 writes, the
/// start of a [`small_log`] is purged.
async fn stopped(tune: fn(&mut Options), writes: usize) -> (World, Position) {
    let world = World::start(1, tune).await;
    for n in 0..writes {
        world.write(&format!("app-{n}")).await;
    }
    if writes > 200 {
        until(world.group(NODE).positions(), |at: &Positions| at.purged.is_some()).await;
    }
    let position = world.same_everywhere().await;
    world.stop(NODE).await;
    (world, position)
}

/// Restarts the member, and checks that its digest at `before` is unchanged.
async fn check_same(world: &World, before: Position) {
    let group = world.start_node(NODE).await;
    let (_, leader) = world.leader(&[]).await;
    let after = leader.linearize().await.expect("linearize");
    assert!(after.index > before.index, "{after:?}");
    assert_eq!(group.tables().digest_at(before.index), Some(before.digest));
    drop((group, leader));
    world.stop_all().await;
}

fn open(root: &Path) -> Result<(), OpenError> {
    let dir = DataDir::open(root, NODE)?;
    Databases::open(&dir, TablesOptions::default()).map(drop)
}

/// Checks that the member refuses to start, with an error that says what to do.
fn check_refused(root: &Path, what: &str) {
    match open(root).expect_err("refused") {
        error @ OpenError::Lost { .. } => {
            let text = error.to_string();
            assert!(text.starts_with(what) && text.contains("empty the data directory"), "{text}");
        }
        error => panic!("{error}"),
    }
}

fn find(dir: &Path, name: &str) -> PathBuf {
    let paths = fs::read_dir(dir).expect("list").map(|entry| entry.expect("entry").path());
    let is_it = |path: &PathBuf| path.file_name().is_some_and(|at| at.to_string_lossy().contains(name));
    paths.filter(is_it).max().unwrap_or_else(|| panic!("no {name} in {}", dir.display()))
}

/// Flips a bit in the middle of the file.
fn damage(path: &Path) {
    let mut bytes = fs::read(path).expect("read");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).expect("write");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_log_does_not_start() {
    let (world, _) = stopped(usual, 3).await;
    fs::remove_dir_all(world.dir(NODE).join("log")).expect("remove");
    check_refused(&world.dir(NODE), "the log");
    fs::create_dir(world.dir(NODE).join("log")).expect("create");
    check_refused(&world.dir(NODE), "the log");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_log_is_damaged_does_not_start() {
    let (world, _) = stopped(usual, 3).await;
    damage(&find(&world.dir(NODE).join("log"), "MANIFEST-"));
    check_refused(&world.dir(NODE), "the log");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_tables_makes_them_again_from_the_log() {
    let (world, before) = stopped(usual, 30).await;
    fs::remove_dir_all(world.dir(NODE).join("tables")).expect("remove");
    check_same(&world, before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_tables_makes_them_again_from_its_snapshot_and_the_log() {
    let (world, before) = stopped(small_log, 250).await;
    fs::remove_dir_all(world.dir(NODE).join("tables")).expect("remove");
    check_same(&world, before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_makes_damaged_tables_again() {
    for (name, is_damaged) in [("MANIFEST-", true), ("MANIFEST-", false), ("CURRENT", false), (".sst", false)]
    {
        let (world, before) = stopped(small_log, 250).await;
        let file = find(&world.dir(NODE).join("tables/tables-1"), name);
        match is_damaged {
            true => damage(&file),
            false => fs::remove_file(&file).expect("remove"),
        }
        check_same(&world, before).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_cannot_make_its_tables_again_does_not_start() {
    let (world, _) = stopped(small_log, 250).await;
    fs::remove_dir_all(world.dir(NODE).join("snapshots")).expect("remove");
    damage(&find(&world.dir(NODE).join("tables/tables-1"), "MANIFEST-"));
    check_refused(&world.dir(NODE), "the tables");
    assert!(world.dir(NODE).join("tables/current").exists(), "they are left as they are");
    fs::remove_dir_all(world.dir(NODE).join("tables")).expect("remove");
    check_refused(&world.dir(NODE), "the tables");
}

/// A leader applies an entry once a quorum has it, even while its own disk is still writing the entry.
#[tokio::test(flavor = "multi_thread")]
async fn others_can_catch_up_with_a_leader_whose_tables_were_ahead_of_its_log() {
    let (world, before) = stopped(small_log, 150).await;
    let log = LogDb::open(&world.dir(NODE).join("log")).expect("the log");
    let mut batch = log.batch();
    batch.truncate(before.index);
    batch.commit().expect("truncate");
    drop(log);
    world.start_node(NODE).await;
    let (_, leader) = world.leader(&[]).await;
    let learner = world.start_node(NodeId(2)).await;
    leader.add_learner(NodeId(2), addresses(NodeId(2))).await.expect("add");
    let goal = leader.linearize().await.expect("linearize").index;
    until(learner.positions(), |at: &Positions| at.applied >= Some(goal)).await;
    drop((leader, learner));
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_is_its_owners_alone() {
    let (world, _) = stopped(usual, 3).await;
    let root = world.dir(NODE);
    let mode = |path: &Path| fs::metadata(path).expect("metadata").permissions().mode() & 0o777;
    assert_eq!(mode(&root), 0o700);
    fs::set_permissions(&root, fs::Permissions::from_mode(0o755)).expect("open it");
    open(&root).expect("open");
    assert_eq!((mode(&root), mode(&root.join("log")), mode(&root.join("VERSION"))), (0o700, 0o700, 0o600));
}
