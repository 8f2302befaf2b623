//! [`PushSets`], the interface through which one push is read and changed.
//!
//! It combines the push's row with its audience, and hides whether that is stored in the small or the broad form. After
//! a change, the caller must call [`PushSets::close`], which writes the row.

mod close;
mod counts;
mod message;
mod open_endings;
mod owed_rows;
pub(super) mod personal;
mod release;
mod settle;
pub(crate) mod sign_outs;
mod states;
pub(super) mod verdict;
mod withdraw;
pub(crate) mod written;

use cluster_proto::{
    Feature, PushId,
    rows::{AudienceRow, PushRow, Slice, WaveRow},
};

pub use self::counts::Counts;
pub(crate) use self::{close::sender_of_row, settle::may_become_sent};
use super::{collapse_keys::Keyed, waves};
use crate::{
    Tables,
    storage::{
        bundle::{Bundle, StoredPush},
        db::Read,
        error::StoreError,
        txn::Txn,
        view::View,
    },
};

/// A push and its states. Changes of the row are written by [`PushSets::close`].
#[derive(Clone, Debug)]
pub(crate) struct PushSets {
    pub(crate) id: PushId,
    pub(crate) row: PushRow,
    /// The wave's terminals if the push was opened by a wave's id, or else `Slice::All`. Some reads, such as
    /// `in_state`, cover only these terminals.
    pub(crate) part: Slice,
    pub(crate) home: Home,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    /// The push is stored in rows of its own.
    Row,
    Bundle {
        /// The id in the key of the row that holds the message. That is the bundle's last id, or the push's
        /// own id once each message has its own row. While pushes are still being added to the bundle, its
        /// last id grows, so apply must not read messages then.
        messages: PushId,
    },
}

impl Home {
    /// Returns whether a new push keeps its [attributes](crate::storage::bundle::Attributes) in its bundle.
    pub(super) fn has_attributes(self, txn: &Txn<'_>) -> bool {
        self != Self::Row && txn.has(Feature::BundleOptions)
    }
}

impl PushSets {
    /// Opens a push by its own id, or by that of one of its waves.
    pub(crate) fn open(tables: &impl Read, id: PushId) -> Result<Option<Self>, StoreError> {
        if let Some(push) = Self::open_by_own_id(tables, id)? {
            return Ok(Some(push));
        }
        let Some(WaveRow { push, slice }) = waves::find(tables, id)? else { return Ok(None) };
        Ok(Self::open_by_own_id(tables, push)?.map(|push| Self { part: slice, ..push }))
    }

    pub(crate) fn open_by_own_id(tables: &impl Read, id: PushId) -> Result<Option<Self>, StoreError> {
        Ok(tables.find_push(id)?.and_then(|stored| match stored {
            StoredPush::Row(row) => Some(Self::of_row(id, row)),
            StoredPush::Bundle(bundle) => Self::in_bundle(&bundle, id),
        }))
    }

    pub(crate) fn of_row(id: PushId, row: PushRow) -> Self {
        Self { id, row, part: Slice::All, home: Home::Row }
    }

    pub(super) fn in_bundle(bundle: &Bundle, id: PushId) -> Option<Self> {
        let home = Home::Bundle { messages: if bundle.are_messages_apart() { id } else { bundle.last() } };
        Some(Self { id, row: bundle.push(id)?, part: Slice::All, home })
    }

    /// Returns when the push expires for the terminals of `part`.
    pub(crate) fn expires_at_ms(&self) -> u64 {
        self.part.expires_at_ms(self.row.expires_at_ms)
    }

    pub(crate) fn is_broad(&self) -> bool {
        matches!(self.row.audience, AudienceRow::Broad(_))
    }

    /// Returns whether the push is in a young bundle, where its terminals have no owed rows.
    pub(super) fn is_young(&self, txn: &Txn<'_>) -> bool {
        self.home != Home::Row && txn.is_young(self.id)
    }

    pub(crate) fn keyed(&self) -> Option<Keyed<'_>> {
        self.row.options.collapse_key.as_deref().map(|key| Keyed { app: self.row.app, key })
    }
}

impl Tables {
    pub(super) fn query_push<T>(
        &self,
        push: PushId,
        question: impl FnOnce(&View, &PushSets) -> Result<T, StoreError>,
    ) -> Option<T> {
        self.query(|view| PushSets::open(view, push)?.map(|push| question(view, &push)).transpose())
    }
}
