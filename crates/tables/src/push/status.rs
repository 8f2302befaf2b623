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
    labels,
    sets::{Counts, PushSets},
};
use crate::{
    Tables,
    storage::{db::Snapshot, error::StoreError},
};

/// A push and its status.
#[derive(Clone, Debug, PartialEq)]
pub struct PushRecord {
    /// What is delivered.
    pub message: Arc<Message>,
    /// Milliseconds since the epoch.
    pub accepted_at_ms: u64,
    /// Milliseconds since the epoch.
    pub expires_at_ms: u64,
    /// How it is handed out.
    pub options: PushOptions,
    /// How many terminals it is for.
    pub audience_len: u64,
    /// It is no longer handed out, and why.
    pub withdrawn: Option<Withdrawn>,
    /// The newest push that replaced it for somebody.
    pub replaced_by: Option<PushId>,
    /// Since when nothing is pending.
    pub settled_at_ms: Option<u64>,
    /// How far it is released; absent: it was released as it was accepted.
    pub release: Option<ReleaseRecord>,
    /// As its caller gave them.
    pub labels: PushLabels,
    /// As its caller gave it.
    pub idempotency_key: Option<String>,
}

/// How far a push is released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleaseRecord {
    /// What becomes of the rest.
    pub phase: ReleasePhase,
    /// While it waits: when it goes on, milliseconds since the epoch.
    pub due_ms: u64,
    /// How many terminals it was released to.
    pub released: u64,
}

impl Tables {
    /// Returns a push and its status. For the id of a wave, the message and the expiry are that wave's.
    pub fn push(&self, push: PushId) -> Option<PushRecord> {
        self.ask(|view| {
            let Some(push) = PushSets::open(view, push)? else { return Ok(None) };
            let message = push.message(view)?;
            let (id, row) = (push.id, PushRow { expires_at_ms: push.expires_at_ms(), ..push.row });
            let labels = if view.agreed.has_labels { labels::of(view, id)? } else { PushLabels::default() };
            Ok(message.map(|message| record(row, message, labels)))
        })
    }

    /// Returns whether a push exists and is urgent.
    pub fn is_urgent(&self, push: PushId) -> bool {
        self.ask_push(push, |_, push| Ok(push.row.options.urgent)).unwrap_or(false)
    }

    /// The app of a push, and its own id, if it was asked for by that of a wave.
    pub fn whole_push(&self, push: PushId) -> Option<(AppId, PushId)> {
        self.ask_push(push, |_, push| Ok((push.row.app, push.id)))
    }

    /// How many are in which state.
    pub fn counts(&self, push: PushId) -> Option<Counts> {
        self.ask_push(push, |_, push| Ok(push.counts()))
    }

    /// Who is in a state.
    pub fn targets(&self, push: PushId, state: State) -> Option<TerminalSet> {
        self.set_of(push, |tables, push| push.in_state(tables, state))
    }

    /// Who reported this.
    pub fn reported(&self, push: PushId, what: AppReceipt) -> Option<TerminalSet> {
        self.set_of(push, |tables, push| push.reported(tables, what))
    }

    /// What the application on one terminal reported.
    pub fn reported_by(&self, push: PushId, no: TerminalNo) -> Vec<AppReceipt> {
        self.ask_push(push, |view, push| push.reported_by(view, no)).unwrap_or_default()
    }

    /// The state of one terminal (or share); absent: not in the audience, or no such push.
    pub fn state_of(&self, push: PushId, no: TerminalNo) -> Option<State> {
        self.ask_push(push, |view, push| push.state_of(view, no)).flatten()
    }

    /// Everyone a push is for.
    pub fn audience(&self, push: PushId) -> Option<TerminalSet> {
        self.set_of(push, |tables, push| push.audience(tables))
    }

    /// Those of them whose subscription granted QoS 0 only.
    pub fn marked(&self, push: PushId) -> TerminalSet {
        self.ask_push(push, |view, push| Ok(TerminalSet::from(push.marked(view)?))).unwrap_or_default()
    }

    /// Whether the terminal is one of [`Self::marked`].
    pub fn is_marked(&self, push: PushId, no: TerminalNo) -> bool {
        self.ask_push(push, |view, push| push.is_marked(view, no)).unwrap_or_default()
    }

    /// Whether the terminal must still get the push.
    pub fn is_pending(&self, push: PushId, no: TerminalNo) -> bool {
        self.ask_push(push, |view, push| push.is_pending(view, no)).unwrap_or_default()
    }

    /// A set that takes every block of a push to read.
    fn set_of(
        &self,
        push: PushId,
        read: impl FnOnce(&Snapshot<'_>, &PushSets) -> Result<RoaringBitmap, StoreError>,
    ) -> Option<TerminalSet> {
        let set = self
            .ask_snapshot(|tables| PushSets::open(tables, push)?.map(|push| read(tables, &push)).transpose());
        set.map(TerminalSet::from)
    }
}

pub(super) fn record(row: PushRow, message: Message, labels: PushLabels) -> PushRecord {
    // The waves of a push that has them only for its texts are no release to report.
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
