//! Tracks which node calls are forwarded to, and updates that target when the leader changes.

use std::time::Duration;

use cluster_proto::NodeId;
use control::ControlHandle;
use raft_store::{Leadership, Member};
use tokio::sync::watch;

/// While it is not known who leads and where, this is looked up again.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// `cluster add` may change the address of a known leader.
const REFRESH: Duration = Duration::from_secs(1);

/// Where calls are answered, as this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// Here: this node leads, or the cluster is not bootstrapped.
    Here,
    /// At the leader.
    Leader(Remote),
    /// At any of these that answers; they know the leader. For nodes without the control role.
    Any(Vec<Remote>),
    /// No leader is known.
    Nowhere,
}

/// Another node's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Remote {
    /// `host:port`.
    pub api: String,
}

/// The API addresses of the control nodes, as a node without the control role knows them. Clones share the list.
#[derive(Clone, Debug)]
pub struct ControlApis(watch::Sender<Target>);

impl ControlApis {
    /// Replaces the addresses for the following calls.
    pub fn set(&self, apis: Vec<String>) {
        let next = Target::Any(apis.into_iter().map(|api| Remote { api }).collect());
        self.0.send_if_modified(|target| std::mem::replace(target, next) != *target);
    }

    /// The current addresses, as `host:port`.
    pub fn get(&self) -> Vec<String> {
        match &*self.0.borrow() {
            Target::Any(remotes) => remotes.iter().map(|remote| remote.api.clone()).collect(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Target> {
        self.0.subscribe()
    }
}

impl From<Vec<String>> for ControlApis {
    fn from(apis: Vec<String>) -> Self {
        let list = Self(watch::Sender::new(Target::Nowhere));
        list.set(apis);
        list
    }
}

/// Keeps a target up to date with who leads; ends with the group.
pub(crate) async fn follow(control: ControlHandle, target: watch::Sender<Target>) {
    let mut leadership = control.leadership();
    loop {
        let now = *leadership.borrow_and_update();
        let next = target_of(control.group().own().0, now, &control.group().members());
        target.send_if_modified(|target| {
            let changed = *target != next;
            *target = next;
            changed
        });
        // A follower may learn who leads before it applies who the members are, and nothing tells it of those.
        let is_known = now.is_leader || matches!(*target.borrow(), Target::Leader(_));
        let changed = tokio::select! {
            changed = leadership.changed() => changed,
            () = tokio::time::sleep(if is_known { REFRESH } else { LOOK_AGAIN }) => Ok(()),
        };
        if changed.is_err() {
            return;
        }
    }
}

fn target_of(own: NodeId, leadership: Leadership, members: &[Member]) -> Target {
    if leadership.is_leader || members.is_empty() {
        return Target::Here;
    }
    // A node that was just elected waits until it has applied the log. A call that it forwarded to itself would be
    // reported as lost once it leads.
    let other = leadership.leader.filter(|leader| *leader != own);
    match members.iter().find(|member| Some(member.id) == other) {
        Some(leader) => Target::Leader(Remote { api: leader.addresses.api.clone() }),
        None => Target::Nowhere,
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::link::NodeAddresses;

    use super::*;

    #[test]
    fn a_node_that_was_just_elected_does_not_forward_to_itself() {
        let addresses = NodeAddresses { link: "a:1".into(), api: "a:2".into(), mqtt: String::new() };
        let members = [Member { id: NodeId(1), addresses, voter: true, matched: None, level: None }];
        let elected = Leadership { term: 2, leader: Some(NodeId(1)), is_leader: false };
        assert_eq!(target_of(NodeId(1), elected, &members), Target::Nowhere);
        assert_eq!(target_of(NodeId(2), elected, &members), Target::Leader(Remote { api: "a:2".into() }));
    }
}
