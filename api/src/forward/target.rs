//! Where calls are answered, and how that follows who leads.

use std::time::Duration;

use control::ControlHandle;
use raft_store::{Leadership, Member};
use tokio::sync::watch;

/// While it is not known who leads and where, this is looked up again.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Where calls are answered, as this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// Here: this node leads, or the cluster is not founded.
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

/// Keeps a target up to date with who leads; ends with the group.
pub(crate) async fn follow(control: ControlHandle, target: watch::Sender<Target>) {
    let mut leadership = control.leadership();
    loop {
        let now = *leadership.borrow_and_update();
        let next = target_of(now, &control.group().members());
        target.send_if_modified(|target| {
            let changed = *target != next;
            *target = next;
            changed
        });
        // A follower may learn who leads before it applies who the members are, and nothing tells it of those.
        let is_known = now.is_leader || matches!(*target.borrow(), Target::Leader(_));
        let changed = tokio::select! {
            changed = leadership.changed() => changed,
            () = tokio::time::sleep(LOOK_AGAIN), if !is_known => Ok(()),
        };
        if changed.is_err() {
            return;
        }
    }
}

fn target_of(leadership: Leadership, members: &[Member]) -> Target {
    if leadership.is_leader || members.is_empty() {
        return Target::Here;
    }
    let leader = leadership.leader.and_then(|leader| members.iter().find(|member| member.id == leader));
    match leader {
        Some(leader) => Target::Leader(Remote { api: leader.addresses.api.clone() }),
        None => Target::Nowhere,
    }
}
