//! Tests a control group of several members under faults, and checks what survives each fault.

use std::time::{Duration, Instant};

use crate::support::{World, addresses, create_app, until};
use cluster_proto::{
    Level, NodeId,
    raft_rpc::{LeaderTime, RaftCall, ReportRequest},
};
use raft_store::{Leadership, MembershipError, Options, Positions, ProposeError, ReadError};

fn usual(_: &mut Options) {}

/// So small that snapshots and purges happen within a test.
fn small_log(options: &mut Options) {
    options.log_keep = 32;
    options.snapshot_every = 100;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_accepted_survives_the_loss_of_the_leader() {
    let world = World::start(3, usual).await;
    for n in 0..20 {
        world.write(&format!("before-{n}")).await;
    }
    let (old, group) = world.leader(&[]).await;
    let before = group.linearize().await.expect("linearize");
    let (term, ago) = group.last_led().expect("it leads");
    assert!(term == before.term && ago < Duration::from_secs(10), "{ago:?}");
    drop(group);
    world.kill(old).await;
    for n in 0..20 {
        world.write(&format!("after-{n}")).await;
    }
    world.start_node(old).await;
    let after = world.same_everywhere().await;
    assert!(after.index >= before.index + 20 && after.term > before.term);
    world.stop_all().await;
}

/// No timeout ends within a test.
fn patient(options: &mut Options) {
    options.election_timeout = (Duration::from_secs(600), Duration::from_secs(800));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_process_is_gone_is_replaced_without_a_timeout() {
    let world = World::start(3, patient).await;
    let (old, _) = world.leader(&[]).await;
    world.wires.found_open(old, 2).await;
    world.kill(old).await;
    world.write("after").await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_leader_that_only_a_minority_at_a_time_takes_for_gone_is_not_replaced() {
    let world = World::start(3, patient).await;
    let (leader, group) = world.leader(&[]).await;
    let term = group.leadership().borrow().term;
    world.wires.found_open(leader, 2).await;
    for (round, follower) in (1..).zip(world.ids().into_iter().filter(|id| *id != leader)) {
        world.wires.reject_calls_from(follower);
        world.wires.cut(leader, true);
        // Three turns, with two others to ask.
        world.wires.pre_votes(6 * round).await;
        world.wires.cut(leader, false);
        world.write(&format!("after-{round}")).await;
        world.same_everywhere().await;
        assert!(world.groups().iter().all(|group| group.leadership().borrow().term == term));
    }
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_hears_its_leader_again_late_still_helps_a_fast_failover() {
    let world = World::start(3, patient).await;
    let (leader, _) = world.leader(&[]).await;
    world.wires.found_open(leader, 2).await;
    let follower = world.ids().into_iter().find(|id| *id != leader).expect("a follower");
    world.wires.reject_calls_from(follower);
    world.wires.cut(leader, true);
    // All of its four turns, with two others to ask; the other follower's knocks show that the last is over.
    world.wires.pre_votes(8).await;
    world.wires.probed(2).await;
    world.wires.cut(leader, false);
    world.write("back").await;
    world.same_everywhere().await;
    world.kill(leader).await;
    world.write("after").await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_late_word_of_a_former_leader_does_not_set_the_time_back() {
    let world = World::start(3, patient).await;
    world.write("before").await;
    let (leader, group) = world.leader(&[]).await;
    let former = world.ids().into_iter().find(|id| *id != leader).expect("a follower");
    let before_ms = group.now_ms();
    let time = LeaderTime { log_ms: Some(before_ms - 60_000), ..LeaderTime::default() };
    let late = postcard::to_vec(&ReportRequest { time, ..ReportRequest::default() }).expect("encoded");
    group.handle_call(former, Level::NEWEST, RaftCall::Report, late.into()).await.expect("answered");
    assert!(group.now_ms() >= before_ms);
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_knows_no_leader_takes_the_time_from_nobody() {
    let world = World::start(1, patient).await;
    let group = world.start_node(NodeId(2)).await;
    let time = LeaderTime { log_ms: Some(1_000), ..LeaderTime::default() };
    let late = postcard::to_vec(&ReportRequest { time, ..ReportRequest::default() }).expect("encoded");
    for _ in 0..2 {
        let answer = group.handle_call(NodeId(3), Level::NEWEST, RaftCall::Report, late.clone().into());
        answer.await.expect("answered");
    }
    assert!(!group.knows_time());
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_restarted_at_once_have_the_same_state_as_before() {
    let world = World::start(3, usual).await;
    for n in 0..50 {
        world.write(&format!("app-{n}")).await;
    }
    let before = world.same_everywhere().await;
    world.stop_all().await;
    for id in [1, 2, 3] {
        world.start_node(NodeId(id)).await;
    }
    let after = world.same_everywhere().await;
    assert!(after.index > before.index, "the new leader's own entry");
    // Repeating the applied command returns the same result, so the command was not lost.
    assert_eq!(world.write("app-7").await, world.write("app-7").await);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_alone_comes_back_with_everything() {
    let world = World::start(1, small_log).await;
    for n in 0..300 {
        world.write(&format!("app-{n}")).await;
    }
    let before = world.same_everywhere().await;
    world.stop(NodeId(1)).await;
    world.start_node(NodeId(1)).await;
    let (_, group) = world.leader(&[]).await;
    assert!(group.linearize().await.expect("linearize").index > before.index);
    drop(group);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_too_far_behind_the_log_gets_a_snapshot_and_becomes_a_voter() {
    let world = World::start(3, small_log).await;
    for n in 0..400 {
        world.write(&format!("app-{n}")).await;
    }
    let (_, leader) = world.leader(&[]).await;
    let purged = until(leader.positions(), |at: &Positions| at.purged.is_some()).await;
    assert!(purged.purged <= purged.snapshot && purged.snapshot <= purged.applied, "{purged:?}");
    let learner = world.start_node(NodeId(4)).await;
    leader.add_learner(NodeId(4), addresses(NodeId(4))).await.expect("add");
    let goal = leader.linearize().await.expect("linearize").index;
    until(learner.positions(), |at: &Positions| at.applied >= Some(goal)).await;
    assert!(world.wires.snapshots_sent() > 0, "it came from the log");
    promote_when_caught_up(&world, NodeId(4)).await;
    world.write("with four").await;
    world.same_everywhere().await;
    // It restarts from what the snapshot left.
    drop((leader, learner));
    world.kill(NodeId(4)).await;
    world.start_node(NodeId(4)).await;
    world.same_everywhere().await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_replaced_while_writes_go_on() {
    let world = World::start(3, usual).await;
    let writes = async {
        for n in 0..200 {
            world.write(&format!("app-{n}")).await;
        }
    };
    let change = async {
        let (first, leader) = world.leader(&[]).await;
        world.start_node(NodeId(4)).await;
        leader.add_learner(NodeId(4), addresses(NodeId(4))).await.expect("add");
        promote_when_caught_up(&world, NodeId(4)).await;
        let (_, leader) = world.leader(&[]).await;
        // It hands over first; the next leader removes it.
        assert_eq!(leader.remove(first).await, Err(MembershipError::NotLeader { leader: None }));
        let (_, leader) = world.leader(&[first]).await;
        leader.remove(first).await.expect("remove");
        (first, leader)
    };
    let ((), (removed, leader)) = tokio::join!(writes, change);
    let members: Vec<_> =
        leader.members().into_iter().filter(|member| member.voter).map(|member| member.id).collect();
    assert_eq!(members.len(), 3);
    assert!(!members.contains(&removed) && members.contains(&NodeId(4)));
    drop(leader);
    world.kill(removed).await;
    world.write("without it").await;
    world.same_everywhere().await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_hands_over_first() {
    let world = World::start(3, usual).await;
    world.write("app").await;
    let (old, group) = world.leader(&[]).await;
    let term = group.leadership().borrow().term;
    drop(group);
    world.stop(old).await;
    // At once, without anybody waiting for an election timeout: it is already so.
    let (_, leader) = world.leader(&[]).await;
    assert_eq!(leader.leadership().borrow().term, term + 1);
    drop(leader);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_goes_where_it_is_sent() {
    let world = World::start(3, usual).await;
    world.write("app").await;
    let (old, leader) = world.leader(&[]).await;
    let target = world.ids().into_iter().find(|id| *id != old).expect("another");
    leader.transfer_leader(Some(target)).await.expect("transfer");
    crate::support::leads(&world.group(target)).await;
    drop(leader);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_ends_when_the_same_leader_is_elected_again() {
    let world = World::start(3, usual).await;
    let (old, _) = world.leader(&[]).await;
    let target = world.ids().into_iter().find(|id| *id != old).expect("another");
    world.wires.cut(target, true);
    let ended = async {
        // The third member may win the election instead.
        loop {
            let transferred = world.leader(&[target]).await.1.transfer_leader(Some(target)).await;
            if transferred == Err(MembershipError::ElectedAgain(target)) {
                return;
            }
        }
    };
    tokio::time::timeout(crate::support::LIMIT, ended).await.expect("in time");
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_says_who_leads_and_does_nothing() {
    let world = World::start(3, usual).await;
    world.write("app").await;
    let (leader, group) = world.leader(&[]).await;
    let follower = world.group(world.ids().into_iter().find(|id| *id != leader).expect("another"));
    until(follower.leadership(), |now: &Leadership| now.leader == Some(leader)).await;
    let before = group.linearize().await.expect("linearize");
    let hint = Some(leader);
    assert_eq!(follower.propose(create_app("x")).await, Err(ProposeError::NotLeader { leader: hint }));
    assert_eq!(follower.linearize().await, Err(ReadError::NotLeader { leader: hint }));
    assert_eq!(follower.promote(NodeId(1)).await, Err(MembershipError::NotLeader { leader: hint }));
    assert_eq!(group.linearize().await.expect("linearize").digest, before.digest);
    drop((group, follower));
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_cut_off_promises_nothing_and_joins_again() {
    let world = World::start(3, usual).await;
    world.write("app").await;
    let (old, group) = world.leader(&[]).await;
    world.wires.cut(old, true);
    let cut_at = Instant::now();
    let refused = group.propose(create_app("alone")).await;
    assert!(
        matches!(refused, Err(ProposeError::LEADER_LOST | ProposeError::NotLeader { .. })),
        "{refused:?}"
    );
    assert!(group.linearize().await.is_err());
    let alone = cut_at.elapsed();
    let last_led = group.last_led();
    assert!(last_led.is_none_or(|(_, ago)| ago >= alone), "alone for {alone:?}, led {last_led:?} ago");
    let (_, new) = world.leader(&[old]).await;
    new.propose(create_app("together")).await.expect("the majority goes on");
    world.wires.cut(old, false);
    until(group.leadership(), |now: &Leadership| !now.is_leader && now.leader.is_some()).await;
    drop((group, new));
    world.same_everywhere().await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_callers_at_once_all_get_their_own_answer() {
    let world = World::start(3, usual).await;
    let (_, leader) = world.leader(&[]).await;
    let calls: Vec<_> = (0..500)
        .map(|n| {
            let leader = leader.clone();
            tokio::spawn(
                async move { leader.propose(create_app(&format!("app-{n}"))).await.expect("applied") },
            )
        })
        .collect();
    let mut answers = Vec::new();
    for call in calls {
        answers.push(format!("{:?}", call.await.expect("join")));
    }
    answers.sort();
    answers.dedup();
    assert_eq!(answers.len(), 500);
    let entries = leader.positions().borrow().last_log.expect("a log");
    assert!(entries < 300, "500 commands took {entries} entries: they were not batched");
    drop(leader);
    world.same_everywhere().await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_pushes_are_refused_on_a_full_disk_and_everything_else_goes_on() {
    let world = World::start(1, |options| options.disk_reserve_bytes = u64::MAX).await;
    world.write("app").await;
    let (_, leader) = world.leader(&[]).await;
    assert_eq!(leader.propose(crate::support::accept_push()).await, Err(ProposeError::DiskFull));
    world.write("another app").await;
    drop(leader);
    world.stop_all().await;
}

async fn promote_when_caught_up(world: &World, id: NodeId) {
    loop {
        let (_, leader) = world.leader(&[]).await;
        match leader.promote(id).await {
            Ok(()) => return,
            Err(
                MembershipError::Behind { .. }
                | MembershipError::NotLeader { .. }
                | MembershipError::InProgress,
            ) => {
                tokio::task::yield_now().await;
            }
            Err(error) => panic!("promote: {error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_that_take_longer_than_from_one_heartbeat_to_the_next_confirm_the_leader() {
    let world = World::start(3, |_| {}).await;
    world.wires.set_round_trip(Duration::from_millis(80));
    let read = async { while world.leader(&[]).await.1.linearize().await.is_err() {} };
    tokio::time::timeout(crate::support::LIMIT, read).await.expect("a majority confirms a read");
    world.write("far away").await;
    world.stop_all().await;
}
