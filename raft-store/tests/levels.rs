//! Tests how a control group agrees on its level and its settings.

use std::time::Duration;

use cluster_proto::{Level, NodeId};
use raft_store::{Command, CommandBody, MembershipError, Options, ProposeError, SettingsChange};
use tables::Applied;

use crate::support::{World, addresses, until};

fn keep(retained_max: u64) -> CommandBody {
    CommandBody::ChangeSettings(SettingsChange { retained_max: Some(retained_max), ..Default::default() })
}

fn different(options: &mut Options) {
    options.settings.retained_max = 100 + options.node.0;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_different_configurations_have_one_setting_and_equal_tables() {
    let world = World::start(3, different).await;
    world.same_everywhere().await;
    let (_, leader) = world.leader(&[]).await;
    let agreed = leader.tables().settings();
    assert!((101..=103).contains(&agreed.retained_max), "{agreed:?}");
    assert!(world.groups().iter().all(|group| group.tables().settings() == agreed));
    drop(leader);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_member_of_an_older_release_holds_the_level_back() {
    let world =
        World::start_with(3, |options| options.level_delay = Duration::from_millis(100), &[NodeId(2)]).await;
    for n in 0..20 {
        world.write(&format!("app-{n}")).await;
    }
    let (_, leader) = world.leader(&[NodeId(2)]).await;
    assert_eq!(leader.tables().level(), Level::V0_1);
    let refused = leader.propose(Command::own(keep(1))).await;
    assert_eq!(refused, Err(ProposeError::Level(Level::V0_2)));
    world.wires.set_level(NodeId(2), Level::NEWEST);
    until(leader.positions(), |_| leader.tables().level() == Level::NEWEST).await;
    assert_eq!(leader.propose(Command::own(keep(1))).await, Ok(Applied::Done));
    drop(leader);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_an_older_release_is_not_added_to_a_raised_group() {
    let world = World::start(1, |_| {}).await;
    world.wires.set_level(NodeId(2), Level::V0_1);
    let joining = world.start_node(NodeId(2)).await;
    let (_, leader) = world.leader(&[NodeId(2)]).await;
    let refused = leader.add_learner(NodeId(2), addresses(NodeId(2))).await.expect_err("too old");
    let expected = MembershipError::TooOld { node: NodeId(2), known: Level::V0_1, reached: Level::NEWEST };
    assert_eq!(refused, expected);
    assert!(leader.members().iter().all(|member| member.id == NodeId(1)));
    // Given the older release after it was added.
    world.wires.set_level(NodeId(2), Level::NEWEST);
    leader.add_learner(NodeId(2), addresses(NodeId(2))).await.expect("it is new enough");
    world.wires.set_level(NodeId(2), Level::V0_1);
    assert_eq!(leader.promote(NodeId(2)).await, Err(refused));
    drop((leader, joining));
    world.stop_all().await;
}
