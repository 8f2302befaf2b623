//! Detects, on the leader, a follower that has lost log entries which it had acknowledged.
//!
//! Raft assumes that an acknowledged entry stays on the follower while the same leader leads. A follower that reports a
//! conflict at or below its acknowledged index has therefore lost its log. That response is withheld from openraft, and
//! `group::rejoin` repairs the follower.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::NodeId;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use crate::{
    type_config::{LogId, TypeConfig, Vote},
    wire::AppendEntriesResponse,
};

/// The entries that each member has acknowledged to this leader. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Acknowledged {
    by: Arc<Mutex<BTreeMap<NodeId, Last>>>,
}

/// The last acknowledgement of one member.
#[derive(Clone, Copy, Debug, Default)]
struct Last {
    /// The leader's vote when `upto` was acknowledged. Under a different vote, another leader may have truncated the
    /// log since.
    vote: Option<Vote>,
    upto: Option<LogId>,
    /// The member reported a conflict at or below `upto`.
    is_lost: bool,
}

/// Describes an AppendEntries request, and what the member had acknowledged before the request was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    vote: Vote,
    previous: Option<LogId>,
    last: Option<LogId>,
    acknowledged: Option<LogId>,
}

impl Acknowledged {
    /// Must be called before the request is sent, because its response says nothing about entries acknowledged later.
    pub(crate) fn sending(&self, to: NodeId, append: &AppendEntriesRequest<TypeConfig>) -> Sent {
        let acknowledged =
            self.by.lock().get(&to).filter(|last| last.vote == Some(append.vote)).and_then(|last| last.upto);
        let last = append.last_log_id();
        Sent { vote: append.vote, previous: append.prev_log_id, last, acknowledged }
    }

    /// Records a response. Returns `false` if the member lacks an entry that it had acknowledged; the response must
    /// then not be passed to openraft.
    pub(crate) fn record_response(&self, by: NodeId, sent: Sent, response: &AppendEntriesResponse) -> bool {
        let upto = match response {
            AppendEntriesResponse::Success => sent.last,
            AppendEntriesResponse::PartialSuccess(upto) => *upto,
            AppendEntriesResponse::Conflict
                if sent.previous.is_some() && sent.previous <= sent.acknowledged =>
            {
                // If the member was readmitted while the request was in flight, the conflict is expected.
                let mut all = self.by.lock();
                let Some(last) = all.get_mut(&by).filter(|last| last.upto >= sent.previous) else {
                    return true;
                };
                last.is_lost = true;
                return false;
            }
            AppendEntriesResponse::Conflict | AppendEntriesResponse::HigherVote(_) => return true,
        };
        let mut all = self.by.lock();
        let last = all.entry(by).or_default();
        if last.vote != Some(sent.vote) {
            *last = Last { vote: Some(sent.vote), ..Last::default() };
        }
        last.upto = last.upto.max(upto);
        true
    }

    /// Whether the member was found to lack an entry that it had acknowledged.
    pub(crate) fn has_lost(&self, member: NodeId) -> bool {
        self.by.lock().get(&member).is_some_and(|last| last.is_lost)
    }

    /// Forgets the member's acknowledgements, because replication to it restarts from the beginning.
    pub(crate) fn forget(&self, member: NodeId) {
        self.by.lock().remove(&member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::type_config::log_id;

    const MEMBER: NodeId = NodeId(2);

    fn append(term: u64, previous: Option<u64>) -> AppendEntriesRequest<TypeConfig> {
        AppendEntriesRequest {
            vote: Vote::new_committed(term, 1),
            prev_log_id: previous.map(|index| log_id(1, index)),
            entries: Vec::new(),
            leader_commit: None,
        }
    }

    fn exchange(
        all: &Acknowledged,
        append: &AppendEntriesRequest<TypeConfig>,
        response: AppendEntriesResponse,
    ) -> bool {
        let sent = all.sending(MEMBER, append);
        all.record_response(MEMBER, sent, &response)
    }

    #[test]
    fn a_member_that_lacks_acknowledged_entries_has_lost_its_log() {
        let all = Acknowledged::default();
        assert!(exchange(&all, &append(1, Some(9)), AppendEntriesResponse::Success));
        assert!(exchange(&all, &append(1, Some(12)), AppendEntriesResponse::Conflict), "it never had that");
        assert!(!all.has_lost(MEMBER));
        assert!(!exchange(&all, &append(1, Some(7)), AppendEntriesResponse::Conflict));
        assert!(all.has_lost(MEMBER));
        all.forget(MEMBER);
        assert!(exchange(&all, &append(1, Some(7)), AppendEntriesResponse::Conflict), "it begins again");
    }

    #[test]
    fn a_later_term_may_have_cut_what_was_acknowledged_in_an_earlier_one() {
        let all = Acknowledged::default();
        exchange(&all, &append(1, Some(9)), AppendEntriesResponse::Success);
        assert!(exchange(&all, &append(3, Some(7)), AppendEntriesResponse::Conflict));
        assert!(!all.has_lost(MEMBER));
    }

    #[test]
    fn an_answer_that_comes_late_says_nothing_about_what_was_acknowledged_meanwhile() {
        let all = Acknowledged::default();
        let early = all.sending(MEMBER, &append(1, Some(5)));
        exchange(&all, &append(1, Some(9)), AppendEntriesResponse::Success);
        assert!(all.record_response(MEMBER, early, &AppendEntriesResponse::Conflict));
        assert!(!all.has_lost(MEMBER));
    }
}
