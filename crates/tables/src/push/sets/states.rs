//! Reads which terminals of a push are in which state.

use cluster_proto::{
    AppReceipt, State, TerminalNo,
    rows::{AudienceRow, Slice},
};
use roaring::RoaringBitmap;

use super::PushSets;
use crate::{
    push::{broad, small, waves},
    storage::{db::Read, error::StoreError},
};

impl PushSets {
    pub(crate) fn pending_of(
        &self,
        tables: &impl Read,
        terminals: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => {
                Ok(small::in_state(targets, State::Pending).into_bitmap() & terminals)
            }
            AudienceRow::Broad(_) => broad::pending_of(tables, self.id, terminals),
        }
    }

    /// Returns the terminals in `state`. If the push was opened by a wave's id, returns only that wave's.
    pub(crate) fn in_state(&self, tables: &impl Read, state: State) -> Result<RoaringBitmap, StoreError> {
        match self.part {
            Slice::All => self.all_in_state(tables, state),
            slice if state == State::Pending => self.pending_in(tables, slice),
            slice => self.in_slice(tables, slice, &self.all_in_state(tables, state)?),
        }
    }

    /// Returns the terminals of the whole audience that are in `state`, even if the push was opened by a wave's id.
    pub(crate) fn all_in_state(&self, tables: &impl Read, state: State) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => Ok(small::in_state(targets, state).into_bitmap()),
            AudienceRow::Broad(_) => broad::union(tables, self.id, |block| block.in_state(state)),
        }
    }

    pub(crate) fn reported(&self, tables: &impl Read, what: AppReceipt) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => Ok(small::reported(targets, what)),
            AudienceRow::Broad(_) => broad::union(tables, self.id, |block| block.reported(what).clone()),
        }
    }

    pub(crate) fn reported_by(
        &self,
        tables: &impl Read,
        no: TerminalNo,
    ) -> Result<Vec<AppReceipt>, StoreError> {
        let mut reported = AppReceipt::ALL.to_vec();
        match &self.row.audience {
            AudienceRow::Small(targets) => {
                reported.retain(|what| small::reported(targets, *what).contains(no.0));
            }
            AudienceRow::Broad(_) => {
                let block = tables.block(self.id, no.block())?;
                reported.retain(|what| block.reported(*what).contains(no.0));
            }
        }
        Ok(reported)
    }

    pub(crate) fn audience(&self, tables: &impl Read) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => Ok(targets.iter().map(|target| target.no).collect()),
            AudienceRow::Broad(_) => broad::union(tables, self.id, |block| block.audience.clone()),
        }
    }

    pub(crate) fn marked(&self, tables: &impl Read) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => Ok(targets.iter().filter(|t| t.marked).map(|t| t.no).collect()),
            AudienceRow::Broad(_) => broad::union(tables, self.id, |block| block.marked.clone()),
        }
    }

    pub(crate) fn is_marked(&self, tables: &impl Read, no: TerminalNo) -> Result<bool, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => Ok(targets.iter().any(|t| t.no == no.0 && t.marked)),
            AudienceRow::Broad(_) => Ok(tables.block(self.id, no.block())?.marked.contains(no.0)),
        }
    }

    pub(crate) fn is_pending(&self, tables: &impl Read, no: TerminalNo) -> Result<bool, StoreError> {
        if !waves::contains(tables, self.id, self.part, no.0)? {
            return Ok(false);
        }
        match &self.row.audience {
            AudienceRow::Small(targets) => Ok(small::in_state(targets, State::Pending).contains(no)),
            AudienceRow::Broad(_) => Ok(tables.block(self.id, no.block())?.pending.contains(no.0)),
        }
    }

    /// Returns a terminal's state, or `None` if it is not in the audience.
    pub(crate) fn state_of(&self, tables: &impl Read, no: TerminalNo) -> Result<Option<State>, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => {
                let target = targets.iter().find(|target| target.no == no.0);
                Ok(target.and_then(|target| State::from_code(target.state)))
            }
            AudienceRow::Broad(_) => {
                let block = tables.block(self.id, no.block())?;
                Ok(State::ALL.into_iter().find(|state| block.in_state(*state).contains(no.0)))
            }
        }
    }
}
