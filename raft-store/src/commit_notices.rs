//! Decides which of openraft's requests tell a follower the commit index.
//!
//! openraft follows every commit with a request without entries. For [routine](crate::proposal::Proposal::is_routine)
//! entries that request is omitted, and the follower learns of the commit with the next heartbeat. So it applies a
//! heartbeat's worth of small entries in one write.

use openraft::{EntryPayload, raft::AppendEntriesRequest};

use crate::type_config::{LogId, TypeConfig};

/// After this many bytes of routine entries, a commit is announced at once. This bounds what a new leader has yet to apply.
const ROUTINE_BYTES_MAX: usize = 16 * 1024;

type Append = AppendEntriesRequest<TypeConfig>;

/// The state of one stream of requests, in which each is sent after the previous one has succeeded.
///
/// An omitted request gets no response, so it cannot extend the leader's lease.
#[derive(Debug, Default)]
pub(crate) struct CommitNotices {
    /// Nothing is omitted before this is set: a heartbeat or a probe is a stream of one request, and needs its response.
    has_sent_entries: bool,
    /// Commits up to this entry are announced at once.
    urgent: Option<LogId>,
    /// The bytes of the entries after `urgent`.
    routine_bytes: usize,
    announced: Option<LogId>,
}

impl CommitNotices {
    /// Returns the request to send, if any.
    pub(crate) fn filter(&mut self, mut append: Append) -> Option<Append> {
        if !self.has_sent_entries {
            // The contents of earlier entries are unknown.
            self.urgent = append.prev_log_id;
        }
        for entry in &append.entries {
            match &entry.payload {
                EntryPayload::Normal(proposal)
                    if proposal.is_routine && self.routine_bytes + proposal.len() <= ROUTINE_BYTES_MAX =>
                {
                    self.routine_bytes += proposal.len();
                }
                _ => (self.urgent, self.routine_bytes) = (Some(entry.log_id), 0),
            }
        }
        let may_wait = self.has_sent_entries && self.announced >= self.urgent;
        if may_wait {
            // Not an older index, which a member that is catching up would take for its target.
            append.leader_commit = None;
            return (!append.entries.is_empty()).then_some(append);
        }
        self.has_sent_entries |= !append.entries.is_empty();
        self.announced = self.announced.max(append.leader_commit);
        Some(append)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{
        proposal::Proposal,
        type_config::{Entry, Vote, log_id},
    };

    /// A request without entries, for a follower whose log ends at `last`.
    fn notice(last: u64, committed: u64) -> Append {
        Append {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, last)),
            entries: Vec::new(),
            leader_commit: Some(log_id(1, committed)),
        }
    }

    /// A request with the entry at `index`, all of whose predecessors are committed.
    fn append(index: u64, is_routine: bool, len: usize) -> Append {
        let mut proposal = Proposal::from(Bytes::from(vec![0; len]));
        proposal.is_routine = is_routine;
        let entry = Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(proposal) };
        Append { entries: vec![entry], ..notice(index - 1, index - 1) }
    }

    #[test]
    fn a_heartbeat_is_always_sent() {
        assert!(CommitNotices::default().filter(notice(5, 5)).is_some());
    }

    #[test]
    fn only_the_commit_of_a_routine_entry_has_no_request_of_its_own() {
        let mut notices = CommitNotices::default();
        for (index, is_routine) in [(6, true), (7, false), (8, true)] {
            assert!(notices.filter(append(index, is_routine, 100)).is_some());
            assert_eq!(notices.filter(notice(index, index)).is_none(), is_routine);
        }
    }

    #[test]
    fn appends_carry_the_commit_index_until_all_but_routine_entries_are_announced() {
        let mut notices = CommitNotices::default();
        let announced =
            [(6, true), (7, true), (8, false), (9, true), (10, true)].map(|(index, is_routine)| {
                let sent = notices.filter(append(index, is_routine, 100)).expect("entries are sent");
                sent.leader_commit.map(|commit| commit.index)
            });
        assert_eq!(announced, [Some(5), None, Some(7), Some(8), None]);
    }

    #[test]
    fn commits_are_announced_until_they_cover_the_entries_before_the_stream() {
        let mut notices = CommitNotices::default();
        notices.filter(Append { leader_commit: Some(log_id(1, 3)), ..append(6, true, 100) });
        assert_eq!([4, 5, 6].map(|index| notices.filter(notice(6, index)).is_some()), [true, true, false]);
    }

    #[test]
    fn a_commit_is_announced_after_many_bytes_of_routine_entries() {
        let mut notices = CommitNotices::default();
        let announced = [6, 7, 8, 9].map(|index| {
            notices.filter(append(index, true, ROUTINE_BYTES_MAX / 2));
            notices.filter(notice(index, index)).is_some()
        });
        assert_eq!(announced, [false, false, true, false]);
    }
}
