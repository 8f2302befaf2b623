//! The queries for the status of a push: its record, its counts, and the terminals in each delivery state.

use std::sync::Arc;

use cluster_proto::{
    AppId, AppReceipt, Message, PushId, State, TerminalNo, TerminalSet,
    campaign::PushLabels,
    command::{PushOptions, ReleasePlan},
    rows::{PushRow, ReleasePhase, Withdrawn},
};
use roaring::RoaringBitmap;

use super::{
    erasure, labels,
    sets::{Counts, PushSets},
};
use crate::{
    Tables,
    storage::{db::Snapshot, error::StoreError},
};

#[derive(Clone, Debug, PartialEq)]
pub struct PushRecord {
    pub message: Arc<Message>,
    /// When the push was accepted, in log time.
    pub accepted_at_ms: u64,
    /// When the push expires, in log time.
    pub expires_at_ms: u64,
    pub options: PushOptions,
    pub audience_len: u64,
    pub withdrawn: Option<Withdrawn>,
    /// The newest push that has replaced this one, wholly or in part.
    pub replaced_by: Option<PushId>,
    /// When the push settled, in log time.
    pub settled_at_ms: Option<u64>,
    /// The progress of the release. `None` if the push needs no waves, or if it has no plan and its release is over.
    pub release: Option<ReleaseRecord>,
    pub labels: PushLabels,
    pub idempotency_key: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleaseRecord {
    pub phase: ReleasePhase,
    /// In the phase `Waiting`, when the release continues, in log time.
    pub due_ms: u64,
    pub released: u64,
}

impl Tables {
    /// Returns a push's record. For the id of a wave, the message and the expiry are that wave's.
    pub fn push(&self, push: PushId) -> Option<PushRecord> {
        self.query(|view| {
            let Some(push) = PushSets::open(view, push)? else { return Ok(None) };
            if erasure::is_hidden(view, erasure::unfinished(view, push.row.app)?, &push)? {
                return Ok(None);
            }
            let message = push.message(view)?;
            let (id, row) = (push.id, PushRow { expires_at_ms: push.expires_at_ms(), ..push.row });
            let labels = if view.agreed.has_labels { labels::of(view, id)? } else { PushLabels::default() };
            Ok(message.map(|message| record(row, message, labels)))
        })
    }

    pub fn is_urgent(&self, push: PushId) -> bool {
        self.query_push(push, |_, push| Ok(push.row.options.urgent)).unwrap_or(false)
    }

    /// Returns a push's app and id. For the id of a wave, returns the id of the wave's push.
    pub fn app_and_own_id(&self, push: PushId) -> Option<(AppId, PushId)> {
        self.query_push(push, |_, push| Ok((push.row.app, push.id)))
    }

    pub fn counts(&self, push: PushId) -> Option<Counts> {
        self.query_push(push, |_, push| Ok(push.counts()))
    }

    /// Returns a push's terminals in `state`. For the id of a wave, returns only that wave's.
    pub fn targets(&self, push: PushId, state: State) -> Option<TerminalSet> {
        self.set_of(push, |tables, push| push.in_state(tables, state))
    }

    pub fn reported(&self, push: PushId, what: AppReceipt) -> Option<TerminalSet> {
        self.set_of(push, |tables, push| push.reported(tables, what))
    }

    pub fn reported_by(&self, push: PushId, no: TerminalNo) -> Vec<AppReceipt> {
        self.query_push(push, |view, push| push.reported_by(view, no)).unwrap_or_default()
    }

    /// Returns the state of a terminal or share, or `None` if the push is unknown or its audience lacks the terminal.
    pub fn state_of(&self, push: PushId, no: TerminalNo) -> Option<State> {
        self.query_push(push, |view, push| push.state_of(view, no)).flatten()
    }

    pub fn audience(&self, push: PushId) -> Option<TerminalSet> {
        self.set_of(push, |tables, push| push.audience(tables))
    }

    /// Returns a push's marked terminals. In a topic push, these are the ones whose subscriptions grant only QoS 0.
    pub fn marked(&self, push: PushId) -> TerminalSet {
        self.query_push(push, |view, push| Ok(TerminalSet::from(push.marked(view)?))).unwrap_or_default()
    }

    /// Returns whether the terminal is one of [`Self::marked`].
    pub fn is_marked(&self, push: PushId, no: TerminalNo) -> bool {
        self.query_push(push, |view, push| push.is_marked(view, no)).unwrap_or_default()
    }

    pub fn is_pending(&self, push: PushId, no: TerminalNo) -> bool {
        self.query_push(push, |view, push| push.is_pending(view, no)).unwrap_or_default()
    }

    /// Reads a set that spans all blocks of a push. Uses a snapshot, so that commits do not wait.
    fn set_of(
        &self,
        push: PushId,
        read: impl FnOnce(&Snapshot<'_>, &PushSets) -> Result<RoaringBitmap, StoreError>,
    ) -> Option<TerminalSet> {
        let set = self.query_snapshot(|tables| {
            PushSets::open(tables, push)?.map(|push| read(tables, &push)).transpose()
        });
        set.map(TerminalSet::from)
    }
}

pub(super) fn record(row: PushRow, message: Message, labels: PushLabels) -> PushRecord {
    // A push that needs waves but has no plan is stored with `IMMEDIATE`. Hide its release once that is done.
    let is_immediate = row.options.release == Some(ReleasePlan::IMMEDIATE);
    let release = row.release.filter(|release| !is_immediate || release.phase != ReleasePhase::Done);
    PushRecord {
        labels,
        idempotency_key: row.idempotency,
        message: Arc::new(message),
        accepted_at_ms: row.accepted_at_ms,
        expires_at_ms: row.expires_at_ms,
        options: row.options,
        replaced_by: row.replaced_by,
        audience_len: row.audience_len,
        withdrawn: row.withdrawn,
        settled_at_ms: row.settled_at_ms,
        release: release.map(|release| ReleaseRecord {
            phase: release.phase,
            due_ms: release.due_ms,
            released: release.released,
        }),
    }
}
