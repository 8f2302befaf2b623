//! Decides which of the leader's requests to send wakes a control node accepts, and how long it works on them.

use std::collections::BTreeMap;

use cluster_proto::{AppId, NodeId, wake::WakeRequest};
use raft_store::Leadership;

/// The leader waits this long for a reply. A request that arrives later is refused, because its wakes are being repeated.
pub const WAKE_CALL_TIMEOUT_MS: u64 = 5_000;

/// The wakes that the leader has assigned to this node. `T` holds an app's attempts, and dropping it abandons them.
///
/// The leader bounds the attempts of each app.
#[derive(Debug, Default)]
pub struct Assignments<T> {
    leader: Option<(NodeId, u64)>,
    /// Each with the time of the app's last request.
    apps: BTreeMap<AppId, (u64, T)>,
}

impl<T: Default> Assignments<T> {
    /// Abandons all attempts once this node has lost contact with the leader that assigned them.
    pub fn follow(&mut self, leadership: Leadership) {
        let leader = leadership.leader.map(|node| (node, leadership.term));
        if std::mem::replace(&mut self.leader, leader) != leader {
            self.apps.clear();
        }
    }

    /// Returns the attempts to which a request adds, or why none of its wakes may be sent. `now_ms` is the log time.
    pub fn accept(
        &mut self,
        from: NodeId,
        request: &WakeRequest,
        now_ms: u64,
    ) -> Result<&mut T, &'static str> {
        if self.leader != Some((from, request.term)) {
            return Err("the caller is not this node's leader");
        }
        let last_ms = self.apps.get(&request.app).map(|(at_ms, _)| *at_ms);
        if request.at_ms + WAKE_CALL_TIMEOUT_MS <= now_ms || Some(request.at_ms) < last_ms {
            return Err("the request is outdated");
        }
        if !request.continues {
            self.apps.remove(&request.app);
        } else if last_ms.is_none() {
            return Err("this node has abandoned the earlier wakes");
        }
        let (at_ms, attempts) = self.apps.entry(request.app).or_default();
        *at_ms = request.at_ms;
        Ok(attempts)
    }

    /// Abandons the attempts of the apps that are deleted.
    pub fn retain(&mut self, exists: impl Fn(AppId) -> bool) {
        self.apps.retain(|app, _| exists(*app));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: NodeId = NodeId(1);
    const LED: Leadership = Leadership { term: 3, leader: Some(LEADER), is_leader: false };

    fn request(at_ms: u64, continues: bool) -> WakeRequest {
        WakeRequest { term: 3, app: AppId::DEFAULT, at_ms, unix_ms: 0, continues, pushes: Vec::new() }
    }

    #[test]
    fn only_a_timely_request_of_the_current_leader_is_accepted() {
        let mut assignments = Assignments::<()>::default();
        assert!(assignments.accept(LEADER, &request(10, false), 10).is_err());
        assignments.follow(LED);
        assert!(assignments.accept(NodeId(2), &request(10, false), 10).is_err());
        assert!(assignments.accept(LEADER, &WakeRequest { term: 2, ..request(10, false) }, 10).is_err());
        assert!(assignments.accept(LEADER, &request(10, false), 10 + WAKE_CALL_TIMEOUT_MS).is_err());
        assert!(assignments.accept(LEADER, &request(10, false), 10).is_ok());
        assert!(assignments.accept(LEADER, &request(9, false), 10).is_err());
    }

    #[test]
    fn the_leader_learns_that_a_node_has_abandoned_its_attempts() {
        let mut assignments = Assignments::<u32>::default();
        assignments.follow(LED);
        *assignments.accept(LEADER, &request(1, false), 1).unwrap() = 7;
        assert_eq!(assignments.accept(LEADER, &request(2, true), 2), Ok(&mut 7));
        assert_eq!(assignments.accept(LEADER, &request(3, false), 3), Ok(&mut 0));
        assignments.follow(Leadership { leader: None, ..LED });
        assignments.follow(LED);
        assert!(assignments.accept(LEADER, &request(4, true), 4).is_err());
    }
}
