//! The stages of a funnel, the terminals in each, and their counts.

use cluster_proto::{AppReceipt, State, rows::AudienceRow, totals};
use roaring::{MultiOps as _, RoaringBitmap};

use crate::{
    push::{broad, sets::PushSets},
    storage::{db::Read, error::StoreError},
};

/// A delivery state, or a report of the application.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage {
    Delivered,
    Sent,
    Pending,
    Expired,
    Dropped,
    Cancelled,
    Collapsed,
    Displayed,
    Opened,
}

pub(super) const STAGES: usize = Stage::Opened as usize + 1;

impl From<State> for Stage {
    fn from(state: State) -> Self {
        match state {
            State::Delivered => Self::Delivered,
            State::Sent => Self::Sent,
            State::Pending => Self::Pending,
            State::Expired => Self::Expired,
            State::Dropped(_) => Self::Dropped,
            State::Cancelled => Self::Cancelled,
            State::Collapsed => Self::Collapsed,
        }
    }
}

/// Counts of distinct terminals or users. A terminal or user can have different states for the pushes of a
/// campaign. It then counts only in the first of these states, in the order of the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FunnelCounts {
    pub delivered: u64,
    pub sent: u64,
    pub pending: u64,
    pub expired: u64,
    pub dropped: u64,
    pub cancelled: u64,
    pub collapsed: u64,
    /// Those that reported a push as displayed, whatever their delivery state.
    pub displayed: u64,
    /// Those that reported a push as opened, whatever their delivery state.
    pub opened: u64,
    /// Those that acknowledged a push and opened none.
    pub unopened: u64,
}

impl FunnelCounts {
    /// Computes the counts from one set per stage. `absorb` adds its second argument to its first, and returns how many
    /// members were new.
    pub(super) fn of<S: Default>(sets: &[S; STAGES], absorb: impl Fn(&mut S, &S) -> u64) -> Self {
        let new_in = |counted: &mut S, stage: Stage| absorb(counted, &sets[stage as usize]);
        let (states, opened) = (&mut S::default(), &mut S::default());
        Self {
            delivered: new_in(states, Stage::Delivered),
            sent: new_in(states, Stage::Sent),
            pending: new_in(states, Stage::Pending),
            expired: new_in(states, Stage::Expired),
            dropped: new_in(states, Stage::Dropped),
            cancelled: new_in(states, Stage::Cancelled),
            collapsed: new_in(states, Stage::Collapsed),
            displayed: new_in(&mut S::default(), Stage::Displayed),
            opened: new_in(opened, Stage::Opened),
            unopened: new_in(opened, Stage::Delivered),
        }
    }

    pub(super) fn plus(self, more: totals::Stages) -> Self {
        let ours = totals::Stages::from(self);
        let [delivered, sent, pending, expired, dropped, cancelled, collapsed, displayed, opened, unopened] =
            std::array::from_fn(|at| ours[at] + more[at]);
        Self { delivered, sent, pending, expired, dropped, cancelled, collapsed, displayed, opened, unopened }
    }

    pub fn audience(&self) -> u64 {
        self.delivered
            + self.sent
            + self.pending
            + self.expired
            + self.dropped
            + self.cancelled
            + self.collapsed
    }

    /// Returns the fraction of the reached recipients that opened a push, or `None` if none was reached. A
    /// recipient is reached if it acknowledged or opened a push, so the rate never exceeds 1.
    pub fn open_rate(&self) -> Option<f64> {
        let reached = self.opened + self.unopened;
        (reached > 0).then(|| self.opened as f64 / reached as f64)
    }
}

impl From<FunnelCounts> for totals::Stages {
    fn from(counts: FunnelCounts) -> Self {
        let FunnelCounts {
            delivered,
            sent,
            pending,
            expired,
            dropped,
            cancelled,
            collapsed,
            displayed,
            opened,
            unopened,
        } = counts;
        [delivered, sent, pending, expired, dropped, cancelled, collapsed, displayed, opened, unopened]
    }
}

#[derive(Debug, Default)]
pub(super) struct Stages(pub(super) [RoaringBitmap; STAGES]);

impl Stages {
    pub(super) fn of(tables: &impl Read, push: &PushSets) -> Result<Self, StoreError> {
        const REPORTS: [(Stage, AppReceipt); 2] =
            [(Stage::Displayed, AppReceipt::Displayed), (Stage::Opened, AppReceipt::Opened)];
        let Self(mut sets) = Self::default();
        if let AudienceRow::Small(_) = push.row.audience {
            for state in State::ALL {
                sets[Stage::from(state) as usize] |= push.all_in_state(tables, state)?;
            }
            for (stage, what) in REPORTS {
                sets[stage as usize] = push.reported(tables, what)?;
            }
            return Ok(Self(sets));
        }
        // A snapshot does not cache blocks, so read each block once for all stages.
        for block in broad::blocks(tables, push.id)? {
            let block = tables.block(push.id, block)?;
            for state in State::ALL {
                sets[Stage::from(state) as usize] |= block.in_state(state);
            }
            for (stage, what) in REPORTS {
                sets[stage as usize] |= block.reported(what);
            }
        }
        Ok(Self(sets))
    }

    pub(super) fn get(&self, stage: Stage) -> &RoaringBitmap {
        &self.0[stage as usize]
    }

    pub(super) fn audience(&self) -> RoaringBitmap {
        self.0.iter().union()
    }

    pub(super) fn among(&self, terminals: &RoaringBitmap) -> Self {
        Self(self.0.each_ref().map(|set| set & terminals))
    }

    pub(super) fn add(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(ours, theirs)| *ours |= theirs);
    }

    pub(super) fn count(&self) -> FunnelCounts {
        FunnelCounts::of(&self.0, absorb)
    }
}

/// Adds `more` to `counted`, and returns how many terminals were new.
pub(super) fn absorb(counted: &mut RoaringBitmap, more: &RoaringBitmap) -> u64 {
    let before = counted.len();
    *counted |= more;
    counted.len() - before
}
