//! Counts the terminals of a push by state, from its row alone.

use cluster_proto::{AppReceipt, State, rows::AudienceRow};

use super::PushSets;
use crate::push::small;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counts {
    /// The size of the audience, which is the sum of `by_state` (I5).
    pub audience: u64,
    /// The non-zero counts, in the order of [`State::ALL`]. The count of pending terminals is included even if it is
    /// zero.
    pub by_state: Vec<(State, u64)>,
    /// The counts of application receipts, in the order of [`cluster_proto::AppReceipt::ALL`]. They are not states.
    pub reported: [u64; 2],
}

impl Counts {
    pub fn of(&self, state: State) -> u64 {
        self.by_state.iter().find(|(of, _)| *of == state).map_or(0, |(_, count)| *count)
    }
}

impl PushSets {
    pub(crate) fn count_reported(&self, what: AppReceipt) -> u64 {
        match &self.row.audience {
            AudienceRow::Small(targets) => small::reported(targets, what).len(),
            AudienceRow::Broad(counts) => {
                counts.iter().find(|(code, _)| *code == what.code()).map_or(0, |(_, count)| *count)
            }
        }
    }

    pub(crate) fn count(&self, state: State) -> u64 {
        match &self.row.audience {
            AudienceRow::Small(targets) => targets.iter().filter(|t| t.state == state.code()).count() as u64,
            AudienceRow::Broad(counts) => {
                counts.iter().find(|(code, _)| *code == state.code()).map_or(0, |(_, count)| *count)
            }
        }
    }

    pub(crate) fn counts(&self) -> Counts {
        let counted = State::ALL.into_iter().map(|state| (state, self.count(state)));
        let by_state = counted.filter(|(state, count)| *count > 0 || *state == State::Pending).collect();
        Counts {
            audience: self.row.audience_len,
            by_state,
            reported: AppReceipt::ALL.map(|what| self.count_reported(what)),
        }
    }
}
