//! Tests diverged replicas: which members detect the divergence, how they react, and what they must never do.
//!
//! A test makes a replica diverge by removing a row from a stopped member's tables, as a damaged disk would. That
//! member then cannot find an app by its name, and creates the app again when its command is repeated.

use std::{path::Path, time::Duration};

use crate::support::{LIMIT, World, until};
use cluster_proto::NodeId;
use raft_store::{Agreement, ControlGroup, Leadership, MembershipError, Options, Replica, Standing};
use tokio::time::timeout;

const APP: &str = "app-7";

fn usual(_: &mut Options) {}

/// So small that snapshots and purges happen within a test.
fn small_log(options: &mut Options) {
    options.log_keep = 32;
    options.snapshot_every = 100;
}

/// Three members with some apps in their tables.
async fn three(tune: fn(&mut Options)) -> World {
    let world = World::start(3, tune).await;
    for n in 0..20 {
        world.write(&format!("app-{n}")).await;
    }
    world.same_everywhere().await;
    world
}

/// Takes a row out of the tables of a member, which is stopped for it. No snapshot repairs it before the test lets one
/// through.
async fn damage(world: &World, id: NodeId) -> ControlGroup {
    world.wires.refuse_snapshots(true);
    world.kill(id).await;
    forget_app(&world.dir(id).join("tables"));
    world.start_node(id).await
}

fn forget_app(tables: &Path) {
    let current = std::fs::read_to_string(tables.join("current")).expect("current");
    let path = tables.join(current.trim());
    let options = rocksdb::Options::default();
    let families = rocksdb::DB::list_cf(&options, &path).expect("families");
    let db = rocksdb::DB::open_cf(&options, &path, families).expect("open");
    let key = [b"\x04", APP.as_bytes()].concat();
    let meta = db.cf_handle("meta").expect("meta");
    assert!(db.get_cf(meta, &key).expect("read").is_some(), "the row is there");
    db.delete_cf(meta, key).expect("delete");
    db.flush_cf(meta).expect("flush");
}

async fn follower(world: &World) -> NodeId {
    let (leader, _) = world.leader(&[]).await;
    world.ids().into_iter().find(|id| *id != leader).expect("a follower")
}

/// On a busy machine somebody else may be faster.
async fn make_leader(world: &World, id: NodeId) {
    loop {
        let (leader, group) = world.leader(&[]).await;
        if leader == id {
            return;
        }
        let _ = group.transfer_leader(Some(id)).await;
    }
}

/// Waits until a member thinks so of its tables.
async fn thinks(group: &ControlGroup, what: fn(&Agreement) -> bool) {
    let mut agreement = group.agreement();
    timeout(LIMIT, agreement.wait_for(what)).await.expect("in time").expect("running");
}

fn agrees(agreement: &Agreement) -> bool {
    *agreement == Agreement::Agrees
}

fn differs(agreement: &Agreement) -> bool {
    matches!(agreement, Agreement::Differs { .. })
}

fn is_undecided(agreement: &Agreement) -> bool {
    matches!(agreement, Agreement::Undecided { .. })
}

/// Waits until the leader knows each member as this.
async fn leader_knows(world: &World, what: impl Fn(&Replica) -> bool) {
    let (_, leader) = world.leader(&[]).await;
    let mut replicas = leader.replicas();
    let all = |now: &Vec<Replica>| now.len() == 3 && now.iter().all(&what);
    let waited = timeout(LIMIT, replicas.wait_for(all)).await.map(drop);
    waited.unwrap_or_else(|_| panic!("not in time: {:?}", *leader.replicas().borrow()));
}

/// Not only the chain of digests, but every row.
async fn same_rows_everywhere(world: &World) {
    world.same_everywhere().await;
    let scans: Vec<_> =
        world.groups().iter().map(|group| group.tables().scan_digest().expect("scan")).collect();
    assert!(scans.iter().all(|scan| *scan == scans[0]), "{scans:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_differs_gets_the_tables_of_the_others() {
    let world = three(usual).await;
    let group = damage(&world, follower(&world).await).await;
    world.write(APP).await;
    thinks(&group, differs).await;
    world.wires.refuse_snapshots(false);
    thinks(&group, agrees).await;
    same_rows_everywhere(&world).await;
    leader_knows(&world, |member| member.standing == Standing::Agrees).await;
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_differs_hands_over_and_gets_the_tables_of_the_others() {
    let world = three(usual).await;
    let wrong = follower(&world).await;
    let group = damage(&world, wrong).await;
    make_leader(&world, wrong).await;
    world.write(APP).await;
    thinks(&group, differs).await;
    until(group.leadership(), |now: &Leadership| !now.is_leader).await;
    world.wires.refuse_snapshots(false);
    thinks(&group, agrees).await;
    same_rows_everywhere(&world).await;
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_differs_does_not_become_leader_even_after_a_restart() {
    let world = three(usual).await;
    let wrong = follower(&world).await;
    let group = damage(&world, wrong).await;
    world.write(APP).await;
    thinks(&group, differs).await;
    drop(group);
    leader_knows(&world, |member| (member.standing == Standing::Differs) == (member.node == wrong)).await;
    let (old, leader) = world.leader(&[]).await;
    assert_eq!(leader.transfer_leader(Some(wrong)).await, Err(MembershipError::Differs(wrong)));
    drop(leader);

    // On disk a moment after it is known.
    let mark = world.dir(wrong).join("DIFFERS");
    let marked = async {
        while !mark.exists() {
            tokio::task::yield_now().await;
        }
    };
    timeout(LIMIT, marked).await.expect("it is written down");
    world.kill(wrong).await;
    let group = world.start_node(wrong).await;
    assert!(differs(&group.agreement().borrow()), "it remembers");
    world.kill(old).await;
    let (new, leader) = world.leader(&[]).await;
    assert_ne!(new, wrong);
    drop(leader);
    world.wires.refuse_snapshots(false);
    thinks(&group, agrees).await;
    world.start_node(old).await;
    same_rows_everywhere(&world).await;
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_that_differ_replace_nothing_until_a_third_decides() {
    let world = three(usual).await;
    let (wrong, (leader, _)) = (follower(&world).await, world.leader(&[]).await);
    let third = world.ids().into_iter().find(|id| *id != wrong && *id != leader).expect("third");
    damage(&world, wrong).await;
    world.wires.refuse_snapshots(false);
    world.kill(third).await;
    world.write(APP).await;
    for id in [wrong, leader] {
        thinks(&world.group(id), is_undecided).await;
    }
    leader_knows(&world, |member| match member.node == third {
        true => member.report.is_none() && member.standing == Standing::Unknown,
        false => member.report.is_some() && member.standing == Standing::Undecided,
    })
    .await;
    world.write("pushes go on").await;
    assert_eq!(world.wires.snapshots_sent(), 0);
    world.start_node(third).await;
    for id in [wrong, leader, third] {
        thinks(&world.group(id), agrees).await;
    }
    same_rows_everywhere(&world).await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_are_replaced_under_load_and_readers_never_see_them_go_back() {
    let world = three(small_log).await;
    let group = damage(&world, follower(&world).await).await;
    world.write(APP).await;
    thinks(&group, differs).await;
    world.wires.refuse_snapshots(false);
    let (mut last, mut written) = (0, 0);
    while differs(&group.agreement().borrow()) {
        world.write(&format!("load-{written}")).await;
        written += 1;
        let now = group.tables().applied().index;
        assert!(now >= last, "{now} after {last}");
        last = now;
    }
    assert!(written > 0);
    same_rows_everywhere(&world).await;
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_killed_again_and_again_while_it_is_mended_is_mended_after_all() {
    let world = three(small_log).await;
    let wrong = follower(&world).await;
    thinks(&damage(&world, wrong).await, |_| true).await;
    world.write(APP).await;
    thinks(&world.group(wrong), differs).await;
    world.wires.refuse_snapshots(false);
    let (mut killed, mut after) = (0, Duration::from_millis(5));
    while differs(&world.group(wrong).agreement().borrow()) {
        let asked = world.wires.snapshots_sent();
        while differs(&world.group(wrong).agreement().borrow()) && world.wires.snapshots_sent() == asked {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        // Each time a little further on: from the first byte to the last step.
        tokio::time::sleep(after).await;
        after = after.mul_f64(1.5);
        world.kill(wrong).await;
        world.start_node(wrong).await;
        killed += 1;
    }
    assert!(killed > 3, "killed only {killed} times");
    same_rows_everywhere(&world).await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_an_older_release_is_neither_asked_nor_judged() {
    let old = NodeId(2);
    let world = World::start_with(3, usual, &[old]).await;
    world.write(APP).await;
    make_leader(&world, NodeId(1)).await;
    world.same_everywhere().await;
    damage(&world, old).await;
    world.write(APP).await;
    let (_, leader) = world.leader(&[]).await;
    let written = leader.tables().applied().index;
    leader_knows(&world, |member| match &member.report {
        Some(report) => {
            report.applied >= written && member.standing == Standing::Agrees && member.node != old
        }
        None => member.standing == Standing::Unknown && member.node == old,
    })
    .await;
    assert_ne!(world.group(old).tables().applied().digest, leader.tables().applied().digest);
    assert!(agrees(&world.group(old).agreement().borrow()));
    drop(leader);
    world.stop_all().await;
}
