//! The Raft RPCs whose released layout differs from openraft's types.

use openraft::raft::{self, AppendError, AppendResult};
use serde::{Deserialize, Serialize};

use crate::{
    state_machine::Raft,
    type_config::{LogId, TypeConfig, Vote},
};

/// The response to an AppendEntries request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendEntriesResponse {
    /// The follower has all entries of the request.
    Success,
    /// The follower has the entries up to this one. No release sends this.
    PartialSuccess(Option<LogId>),
    /// The follower's log lacks the entry before those of the request.
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendEntriesResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendEntriesResponse {
    /// Returns the result of a request with these previous and last log ids. Returns `None` for a conflict without a
    /// previous entry, which no correct follower reports.
    pub(crate) fn into_result(
        self,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(upto) => Ok(upto),
            Self::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// The voter grants the vote even during its leader's lease. No read relies on that lease.
    pub(crate) leadership_transfer: bool,
}

impl From<raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: raft::VoteRequest<TypeConfig>) -> Self {
        let raft::VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some() }
    }
}

impl VoteRequest {
    /// Returns the request as `voter` needs it: openraft overrides a lease only for a transfer that names the voter's own
    /// vote.
    pub(crate) async fn for_voter(self, voter: &Raft) -> raft::VoteRequest<TypeConfig> {
        let Self { vote, last_log_id, leadership_transfer } = self;
        let leadership_transfer_from = match leadership_transfer {
            // This fails only when Raft has stopped, and then the vote fails too.
            true => voter.with_raft_state(|state| *state.vote_ref()).await.ok(),
            false => None,
        };
        raft::VoteRequest { vote, last_log_id, leadership_transfer_from }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::type_config::log_id;

    #[test]
    fn the_leader_gets_the_result_that_the_follower_had() {
        let (previous, last) = (log_id(1, 4), log_id(2, 9));
        let conflict = AppendError::Conflict { log_id: previous, hint: None };
        for result in [Ok(Some(last)), Err(conflict), Err(AppendError::HigherVote(Vote::new(3, 2)))] {
            let response = AppendEntriesResponse::from(result.clone());
            assert_eq!(response.into_result(Some(previous), Some(last)), Some(result));
        }
    }

    #[test]
    fn a_conflict_without_a_previous_entry_is_refused() {
        assert_eq!(AppendEntriesResponse::Conflict.into_result(None, None), None);
    }
}
