//! Lists and searches an app's pushes, newest first.
//!
//! Apply keeps no index for this, except the one for labels. So a search scans push rows. Each call does a bounded
//! amount of work, and returns where to continue.

use cluster_proto::{
    AppId, AppReceipt, Message, PushId, State, TerminalNo,
    campaign::PushLabel,
    rows::{AudienceRow, IdempotencyRow},
};
use fabric_core::subscriptions::filter;

use super::{
    labels,
    sets::{Counts, PushSets},
    status::{PushRecord, record},
    stored,
};
use crate::tables::{
    Tables,
    storage::{
        bundle::StoredPush,
        db::{Snapshot, first_not_early, read},
        error::StoreError,
        keys,
    },
};

/// The work limit of one call, in units of one scanned push row.
const WORK_MAX: u64 = 100_000;
/// A row that is looked up, not passed.
const WORK_OF_A_READ: u64 = 4;
/// The sets of a block of a broad push.
const WORK_OF_A_BLOCK: u64 = 200;
const PAYLOAD_BYTES_PER_WORK: u64 = 1_024;

/// The conditions that a push must all meet. Times are log times.
#[derive(Clone, Debug, Default)]
pub struct PushQuery {
    /// Of this app.
    pub app: AppId,
    /// Accepted then or later.
    pub since_ms: u64,
    /// Accepted before that.
    pub until_ms: Option<u64>,
    /// Only lower ids.
    pub before: Option<PushId>,
    /// A valid filter.
    pub topic: Option<String>,
    /// It has them all.
    pub labels: Vec<PushLabel>,
    /// It is in the audience.
    pub terminal: Option<TerminalNo>,
    /// That terminal has reported this.
    pub reported: Option<AppReceipt>,
    /// One of these, ascending.
    pub among: Option<Vec<PushId>>,
}

/// A push that was asked for.
#[derive(Clone, Debug)]
pub struct FoundPush {
    /// The push's id.
    pub id: PushId,
    /// Its message has no payload.
    pub record: PushRecord,
    /// How it stands.
    pub counts: Counts,
    /// That of [`PushQuery::terminal`].
    pub state: Option<State>,
}

/// One page of results.
#[derive(Clone, Debug, Default)]
pub struct FoundPushes {
    /// Newest first.
    pub pushes: Vec<FoundPush>,
    /// Unless all were looked at: the last that was, and when it was accepted.
    pub next: Option<(PushId, u64)>,
}

impl Tables {
    /// At most `limit` pushes. `is_wanted` is asked about their counts, and the state of the terminal. Holds up no commit.
    pub fn find_pushes(
        &self,
        query: &PushQuery,
        limit: usize,
        is_wanted: impl Fn(&Counts, Option<State>) -> bool,
    ) -> FoundPushes {
        let (oldest, next) = {
            let view = self.view();
            let last = view.applied().last_push;
            (PushId::new(last.partition(), view.head.oldest_push), PushId(last.0 + 1))
        };
        self.answered(self.scan_all(|tables| {
            let mut end = query.before.map_or(next, |before| before.min(next));
            if let Some(until_ms) = query.until_ms {
                let is_early = |key: &[u8], bytes: &[u8]| {
                    Ok(StoredPush::decode(key, bytes)?.accepted_at_ms() < until_ms)
                };
                // Over all ids, because `end` may be inside a bundle.
                let late =
                    first_not_early(tables, (oldest.0, next.0), |id| keys::push(PushId(id)), is_early)?;
                end = end.min(PushId(late));
            }
            let mut search = Search {
                tables,
                query,
                limit,
                is_wanted,
                found: FoundPushes::default(),
                work: 0,
                last: None,
            };
            search.run(oldest, end).map(|()| search.found)
        }))
    }

    /// The push that has this idempotency key.
    pub fn push_by_key(&self, app: AppId, key: &str) -> Option<PushId> {
        let row = self.ask(|view| read::<IdempotencyRow>(view, &keys::idempotency(app, key)));
        row.map(|row| row.push)
    }
}

struct Search<'a, F> {
    tables: &'a Snapshot<'a>,
    query: &'a PushQuery,
    limit: usize,
    is_wanted: F,
    found: FoundPushes,
    work: u64,
    last: Option<(PushId, u64)>,
}

impl<F: Fn(&Counts, Option<State>) -> bool> Search<'_, F> {
    fn run(&mut self, oldest: PushId, end: PushId) -> Result<(), StoreError> {
        let tables = self.tables;
        let query = self.query;
        match (&query.among, query.labels.first()) {
            _ if end <= oldest => Ok(()),
            (Some(among), _) => {
                for id in among.iter().rev().filter(|id| **id < end) {
                    if !self.look_up(*id)? {
                        break;
                    }
                }
                Ok(())
            }
            (None, Some(label)) => {
                let [from, end] = [oldest, end].map(|id| keys::labelled(query.app, label, id));
                tables.scan_back(&from, end, &mut |key, _| self.look_up(keys::push_in(key)?))
            }
            (None, None) => {
                stored::scan_back(tables, oldest..=PushId(end.0 - 1), &mut |push| self.look_at(push))
            }
        }
    }

    fn look_up(&mut self, id: PushId) -> Result<bool, StoreError> {
        self.work += WORK_OF_A_READ;
        PushSets::open_whole(self.tables, id)?.map_or(Ok(true), |push| self.look_at(push))
    }

    /// Whether to go on.
    fn look_at(&mut self, push: PushSets) -> Result<bool, StoreError> {
        let PushSets { id, ref row, .. } = push;
        if row.accepted_at_ms < self.query.since_ms {
            return Ok(false);
        }
        if self.last.is_some() && (self.found.pushes.len() >= self.limit || self.work >= WORK_MAX) {
            self.found.next = self.last;
            return Ok(false);
        }
        (self.last, self.work) = (Some((id, row.accepted_at_ms)), self.work + 1);
        if row.app == self.query.app {
            let found = self.examine(push)?;
            self.found.pushes.extend(found);
        }
        Ok(true)
    }

    /// The cheapest question first.
    fn examine(&mut self, sets: PushSets) -> Result<Option<FoundPush>, StoreError> {
        let id = sets.id;
        let counts = sets.counts();
        let mut state = None;
        if let Some(no) = self.query.terminal {
            self.work += if matches!(sets.row.audience, AudienceRow::Broad(_)) { WORK_OF_A_BLOCK } else { 0 };
            state = sets.state_of(self.tables, no)?;
            if let Some(what) = self.query.reported
                && !sets.reported_by(self.tables, no)?.contains(&what)
            {
                return Ok(None);
            }
        }
        if state.is_some() != self.query.terminal.is_some() || !(self.is_wanted)(&counts, state) {
            return Ok(None);
        }
        self.work += 2 * WORK_OF_A_READ + sets.row.size / PAYLOAD_BYTES_PER_WORK;
        let labels = labels::of(self.tables, id)?;
        if !self.query.labels.iter().all(|label| labels.0.contains(label)) {
            return Ok(None);
        }
        let message = sets.message(self.tables)?;
        let message =
            message.filter(|it| self.query.topic.as_ref().is_none_or(|of| filter::matches(&it.topic, of)));
        Ok(message.map(|message| {
            let record = record(sets.row, Message { payload: Default::default(), ..message }, labels);
            FoundPush { id, record, counts, state }
        }))
    }
}
