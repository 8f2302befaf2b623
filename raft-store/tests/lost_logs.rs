//! Tests members whose disks were emptied or rolled back, and membership changes that were interrupted.

mod catching_up;

use std::{fs, path::Path, time::Duration};

use cluster_proto::{Level, NodeId, raft_rpc::LogTrust};
use futures_util::FutureExt as _;
use raft_store::{ControlGroup, Failure, MembershipError, Options, Positions};
use tables::Applied;
use tokio::time::timeout;

use crate::support::{LIMIT, World, accept_push, addresses, until};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

fn usual(_: &mut Options) {}

/// Do not wait for a member that does not respond at once.
fn impatient(options: &mut Options) {
    options.answer_within = Duration::ZERO;
}

/// So small that what was lost is sent as a snapshot.
fn small_log(options: &mut Options) {
    options.log_keep = 32;
    options.snapshot_every = 100;
}

async fn votes_again(group: &ControlGroup) {
    let mut trust = group.trust();
    let waited = timeout(LIMIT, trust.wait_for(|trust| *trust == LogTrust::Trusted)).await;
    assert!(matches!(waited, Ok(Ok(_))), "{:?}", *group.trust().borrow());
    let id = group.own().0;
    until(group.positions(), |_| group.members().iter().any(|member| member.id == id && member.voter)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_voter_elects_nobody_who_lacks_what_was_accepted() {
    let world = World::start(3, usual).await;
    world.write("before").await;
    world.same_everywhere().await;
    world.kill(TWO).await;
    let (_, leader) = world.leader(&[]).await;
    let accepted = leader.propose(accept_push()).await.expect("accepted");
    let Applied::Accepted { push, .. } = accepted else { panic!("{accepted:?}") };
    drop(leader);
    world.kill(ONE).await;
    world.kill(THREE).await;
    world.empty(ONE);
    let emptied = world.start_node(ONE).await;
    let behind = world.start_node(TWO).await;
    world.wires.votes_declined(5).await;
    assert!(world.groups().iter().all(|group| !group.leadership().borrow().is_leader));
    world.start_node(THREE).await;
    votes_again(&emptied).await;
    world.same_everywhere().await;
    for group in world.groups() {
        assert!(group.tables().push(push).is_some(), "{group:?}");
    }
    drop((emptied, behind));
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_voter_is_brought_back_by_a_snapshot_while_writes_go_on() {
    let world = World::start(3, small_log).await;
    for n in 0..300 {
        world.write(&format!("app-{n}")).await;
    }
    let (leader, _) = world.leader(&[]).await;
    let other = world.ids().into_iter().find(|id| *id != leader).expect("a follower");
    world.kill(other).await;
    world.empty(other);
    let emptied = world.start_node(other).await;
    for n in 300..400 {
        world.write(&format!("app-{n}")).await;
    }
    votes_again(&emptied).await;
    world.same_everywhere().await;
    assert!(world.wires.snapshots_sent() > 0);
    // And counts: with it, another one may go.
    drop(emptied);
    world.kill(world.ids().into_iter().find(|id| *id != leader && *id != other).expect("the third")).await;
    world.write("with-its-vote").await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_set_back_to_an_older_copy_is_noticed_and_brought_back() {
    let world = World::start(3, usual).await;
    world.write("before").await;
    let (leader, _) = world.leader(&[]).await;
    let other = world.ids().into_iter().find(|id| *id != leader).expect("a follower");
    world.kill(other).await;
    let copy = tempfile::tempdir().expect("temp");
    copy_dir(&world.dir(other), copy.path());
    world.start_node(other).await;
    for n in 0..50 {
        world.write(&format!("since-{n}")).await;
    }
    world.same_everywhere().await;
    world.kill(other).await;
    world.empty(other);
    copy_dir(copy.path(), &world.dir(other));
    let set_back = world.start_node(other).await;
    let mut trust = set_back.trust();
    timeout(LIMIT, trust.wait_for(|trust| *trust == LogTrust::Lost)).await.expect("noticed").expect("runs");
    votes_again(&set_back).await;
    world.same_everywhere().await;
    drop(set_back);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_voters_an_emptied_one_comes_back_though_there_is_no_leader_without_it() {
    let world = World::start(2, usual).await;
    world.write("before").await;
    world.same_everywhere().await;
    world.stop_all().await;
    world.empty(ONE);
    world.start_node(ONE).await;
    world.start_node(TWO).await;
    assert_eq!(world.write("before").await, world.write("before").await);
    world.same_everywhere().await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_that_has_anything_an_operator_decides() {
    let world = World::start(3, impatient).await;
    world.write("before").await;
    world.same_everywhere().await;
    world.stop_all().await;
    for id in [ONE, TWO] {
        world.empty(id);
        world.start_node(id).await;
    }
    world.start_node(THREE).await;
    world.wires.votes_declined(5).await;
    assert!(world.groups().iter().all(|group| !group.leadership().borrow().is_leader));
    world.group(ONE).accept_loss().await.expect("accepted");
    votes_again(&world.group(TWO)).await;
    world.same_everywhere().await;
    let refused = world.group(ONE).accept_loss().await;
    assert!(matches!(refused, Err(MembershipError::Declined { .. })), "{refused:?}");
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_founded_by_nodes_that_answer_and_belong_to_none_or_not_at_all() {
    let world = World::start(1, impatient).await;
    let nodes = |ids: &[NodeId]| ids.iter().map(|id| (*id, addresses(*id))).collect::<Vec<_>>();
    let two = world.start_node(TWO).await;
    let refused = two.initialize(nodes(&[TWO, THREE])).await;
    assert!(matches!(refused, Err(MembershipError::Silent { node: THREE, .. })), "{refused:?}");
    let refused = two.initialize(nodes(&[TWO, ONE])).await;
    assert!(matches!(refused, Err(MembershipError::Declined { node: ONE, .. })), "{refused:?}");
    assert_eq!(*two.trust().borrow(), LogTrust::Empty, "nothing was changed");
    world.start_node(THREE).await;
    two.initialize(nodes(&[TWO, THREE])).await.expect("both answer");
    crate::support::leads(&two).await;
    drop(two);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_away_when_it_was_removed_learns_it_and_may_be_added_again() {
    let world = World::start(3, impatient).await;
    let (leader, group) = world.leader(&[]).await;
    let other = world.ids().into_iter().find(|id| *id != leader).expect("a follower");
    world.kill(other).await;
    group.remove(other).await.expect("removed");
    let removed = world.start_node(other).await;
    let mut trust = removed.trust();
    timeout(LIMIT, trust.wait_for(|trust| *trust == LogTrust::Removed)).await.expect("told").expect("runs");
    group.add_learner(other, addresses(other)).await.expect("added again");
    timeout(LIMIT, trust.wait_for(|trust| *trust == LogTrust::Trusted)).await.expect("let in").expect("runs");
    world.same_everywhere().await;
    drop((group, removed));
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_moved_is_called_at_its_new_address_by_the_same_leader() {
    let world = World::start(3, usual).await;
    let (leader, group) = world.leader(&[]).await;
    let moved = world.ids().into_iter().find(|id| *id != leader).expect("a follower");
    let mut to = addresses(moved);
    to.link = "elsewhere:7401".to_owned();
    group.add_learner(moved, to).await.expect("moved");
    world.wires.called_at(moved, "elsewhere:7401").await;
    world.write("after").await;
    world.wires.called_at(moved, "elsewhere:7401").await;
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_whose_caller_went_away_is_finished() {
    let world = World::start(2, usual).await;
    world.start_node(THREE).await;
    let (leader, group) = world.leader(&[THREE]).await;
    group.add_learner(THREE, addresses(THREE)).await.expect("added");
    let position = group.linearize().await.expect("linearize");
    until(world.group(THREE).positions(), |at: &Positions| at.applied >= Some(position.index)).await;
    assert!(group.promote(THREE).now_or_never().is_none(), "it takes a moment");
    let promoted = async {
        while let Err(error) = group.promote(THREE).await {
            assert!(matches!(error, MembershipError::Behind { .. }), "{error}");
            tokio::task::yield_now().await;
        }
    };
    timeout(LIMIT, promoted).await.expect("in time");
    // Half way it would need both of the old voters.
    let old = [ONE, TWO].into_iter().find(|id| *id != leader).expect("the other one");
    world.kill(old).await;
    world.write("with-the-new-one").await;
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_waits_for_the_change_that_is_under_way() {
    let world = World::start(4, usual).await;
    world.same_everywhere().await;
    let (leader, group) = world.leader(&[]).await;
    let others: Vec<_> = world.ids().into_iter().filter(|id| *id != leader).collect();
    // So that neither is done before the other begins.
    world.wires.set_round_trip(Duration::from_millis(40));
    assert_eq!(tokio::join!(group.remove(others[0]), group.remove(others[1])), (Ok(()), Ok(())));
    assert_eq!(group.members().len(), 2);
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_removals_at_once_none_leaves_the_group_without_a_majority() {
    let world = World::start(4, usual).await;
    world.same_everywhere().await;
    let (leader, group) = world.leader(&[]).await;
    let others: Vec<_> = world.ids().into_iter().filter(|id| *id != leader).collect();
    world.kill(others[2]).await;
    world.wires.set_round_trip(Duration::from_millis(40));
    let removed = tokio::join!(group.remove(others[0]), group.remove(others[1]));
    let declined = |removed| matches!(removed, &Err(MembershipError::Declined { .. }));
    assert!(declined(&removed.0) || declined(&removed.1), "{removed:?}");
    world.write("onwards").await;
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_voter_does_not_elect_a_node_of_the_first_release_either() {
    let world = World::start_with(3, usual, &[TWO]).await;
    world.write("before").await;
    world.same_everywhere().await;
    world.stop_all().await;
    world.empty(ONE);
    world.start_node(ONE).await;
    world.start_node(TWO).await;
    world.wires.votes_declined(3).await;
    assert_eq!(*world.group(ONE).trust().borrow(), LogTrust::Empty);
    assert_eq!(world.group(TWO).tables().level(), Level::V0_1);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_turns_up_after_it_was_given_up_ends_its_own_member_and_no_other() {
    let world = World::start(3, usual).await;
    world.same_everywhere().await;
    world.kill(THREE).await;
    for n in 0..3 {
        world.stop_all().await;
        world.start_node(ONE).await;
        world.start_node(TWO).await;
        world.write(&format!("given-up-{n}")).await;
    }
    world.stop_all().await;
    world.empty(TWO);
    world.start_node(THREE).await;
    world.start_node(TWO).await.accept_loss().await.expect("accepted");
    world.write("since").await;
    let mut failed = world.start_node(ONE).await.failed();
    let why = timeout(LIMIT, failed.wait_for(Option::is_some)).await.expect("in time").expect("runs").clone();
    assert!(matches!(&why, Some(Failure::Broken(why)) if why.contains("empty it")), "{why:?}");
    world.kill(ONE).await;
    world.write("after").await;
    world.same_everywhere().await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_from_before_the_group_grew_does_not_lead_alone() {
    let world = World::start(1, |options| options.has_peers = true).await;
    world.stop_all().await;
    let copy = tempfile::tempdir().expect("temp");
    copy_dir(&world.dir(ONE), copy.path());
    world.empty(ONE);
    copy_dir(copy.path(), &world.dir(ONE));
    let alone = world.start_node(ONE).await;
    while !alone.obstacles().contains("the only voter") {
        assert_eq!(*alone.trust().borrow(), LogTrust::Suspect);
        tokio::task::yield_now().await;
    }
    alone.accept_loss().await.expect("accepted");
    world.write("by-order").await;
    drop(alone);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_without_which_no_majority_answers_is_not_removed() {
    let world = World::start(3, usual).await;
    world.kill(THREE).await;
    let (leader, group) = world.leader(&[]).await;
    let refused = group.remove(if leader == ONE { TWO } else { ONE }).await;
    assert!(matches!(refused, Err(MembershipError::Declined { .. })), "{refused:?}");
    group.remove(THREE).await.expect("the one that is gone");
    drop(group);
    world.stop_all().await;
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("create");
    for entry in fs::read_dir(from).expect("read") {
        let entry = entry.expect("entry");
        let target = to.join(entry.file_name());
        match entry.file_type().expect("type").is_dir() {
            true => copy_dir(&entry.path(), &target),
            false => drop(fs::copy(entry.path(), target).expect("copy")),
        }
    }
}
