//! Lists and searches an app's pushes, newest first.
//!
//! A search uses the ids in its query or an index where it can, and otherwise scans the id ranges in which the app has
//! pushes. Each call does a bounded amount of work, and returns where to continue.

use cluster_proto::{
    AppId, AppReceipt, Feature, Level, Message, PushId, State, TerminalNo,
    campaign::PushLabel,
    rows::{AudienceRow, IdempotencyRow, Sender},
};
use fabric_core::subscriptions::filter;

use super::{
    erasure::{self, UserFilter},
    labels, provenance, scheduled,
    sets::{Counts, Home, PushSets},
    status::{PushRecord, record},
    stored,
};
use crate::{
    Tables,
    erased::Erased,
    storage::{
        bundle::StoredPush,
        db::{Snapshot, first_not_early, read},
        error::StoreError,
        keys,
    },
};

/// The work limit of one call, in units of one scanned push row.
const WORK_MAX: u64 = 100_000;
/// The cost of looking up one row by its key.
const WORK_OF_A_READ: u64 = 4;
/// The cost of reading the sets of one block of a broad push.
const WORK_OF_A_BLOCK: u64 = 200;
const PAYLOAD_BYTES_PER_WORK: u64 = 1_024;

/// The conditions of a search, all of which a push must meet. Times are log times.
#[derive(Clone, Debug, Default)]
pub struct PushQuery {
    pub app: AppId,
    /// The earliest time of acceptance, inclusive.
    pub since_ms: u64,
    /// The latest time of acceptance, exclusive.
    pub until_ms: Option<u64>,
    /// An exclusive upper bound on the push's id.
    pub before: Option<PushId>,
    /// A valid topic filter that the push's topic must match.
    pub topic: Option<String>,
    pub labels: Vec<PushLabel>,
    /// A terminal that must be in the audience.
    pub terminal: Option<TerminalNo>,
    /// A user who must be named by the audience, or have had a device in it. Ignored with `terminal`.
    pub user: Option<String>,
    /// An application receipt that `terminal` must have reported.
    pub reported: Option<AppReceipt>,
    /// The only ids to consider, in ascending order.
    pub among: Option<Vec<PushId>>,
    pub kind: Option<ListKind>,
    /// Whether to omit pushes whose audience is not resolved yet, and whose counts are therefore meaningless.
    pub needs_audience: bool,
    /// The function that builds [`FoundPush::preview`], because a page cannot hold whole payloads.
    pub preview: Option<fn(&Message) -> String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListKind {
    From(Sender),
    Labelled,
    /// With a start time, a pace or stages, and a release that is still waiting or held.
    Scheduled,
    /// Scheduled, and held.
    Held,
}

#[derive(Clone, Debug)]
pub struct FoundPush {
    pub id: PushId,
    /// The push's record, with an empty payload.
    pub record: PushRecord,
    pub counts: Counts,
    /// The state of [`PushQuery::terminal`], or of `device`.
    pub state: Option<State>,
    /// The device of [`PushQuery::user`] with the best state: delivered, then sent, then pending.
    pub device: Option<TerminalNo>,
    /// The result of [`PushQuery::preview`], or empty.
    pub preview: String,
}

#[derive(Clone, Debug, Default)]
pub struct FoundPushes {
    /// The pushes, newest first.
    pub pushes: Vec<FoundPush>,
    /// The id and acceptance time of the last push examined, or `None` if the search is complete.
    pub next: Option<(PushId, u64)>,
}

impl Tables {
    /// Returns up to `limit` pushes that match `query` and `is_wanted`, which receives the `counts` and `state` of each
    /// `FoundPush`. Does not delay commits.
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
        let level = self.level();
        self.or_record_failure(self.scan_all(|tables| {
            let mut end = query.before.map_or(next, |before| before.min(next));
            if let Some(until_ms) = query.until_ms {
                let is_early = |key: &[u8], bytes: &[u8]| {
                    Ok(StoredPush::decode(key, bytes)?.accepted_at_ms() < until_ms)
                };
                // Search up to `next`, because a bundle's key has its last id, which may lie beyond `end`.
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
                last_sender: None,
                level,
                erased: Erased::of(tables, query.app)?,
                user: query
                    .user
                    .as_deref()
                    .map(|alias| UserFilter::new(tables, query.app, alias))
                    .transpose()?,
            };
            search.run(oldest, end).map(|()| search.found)
        }))
    }

    pub fn push_by_key(&self, app: AppId, key: &str) -> Option<PushId> {
        let row = self.query(|view| read::<IdempotencyRow>(view, &keys::idempotency(app, key)));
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
    /// The last result of [`Self::sender`]. It is reused for the other pushes of the same bundle.
    last_sender: Option<(Home, Sender)>,
    level: Level,
    erased: Option<Erased>,
    user: Option<UserFilter<'a>>,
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
            (None, None) => match query.kind {
                Some(ListKind::Labelled) => {
                    let [from, end] = [oldest, end].map(keys::push_labels);
                    tables.scan_back(&from, end, &mut |key, _| self.look_up(keys::push_in(key)?))
                }
                Some(ListKind::Scheduled | ListKind::Held) if self.level.has(Feature::ReleaseControl) => {
                    let [from, upto] = [oldest, end].map(|id| keys::scheduled(query.app, id));
                    tables.scan_back(&from, upto, &mut |key, _| self.look_up(keys::push_in(key)?))?;
                    // Scan the pushes that are older than the index. If the page is already full, the scan stops at
                    // once.
                    self.scan(oldest, end.min(scheduled::first_indexed(tables)?))
                }
                _ => self.scan(oldest, end),
            },
        }
    }

    fn scan(&mut self, oldest: PushId, end: PushId) -> Result<(), StoreError> {
        let Some(last) = end.0.checked_sub(1) else { return Ok(()) };
        stored::scan_back_for(self.tables, self.query.app, oldest..=PushId(last), &mut |push| {
            self.look_at(push)
        })
    }

    fn is_of_kind(&mut self, push: &PushSets) -> Result<bool, StoreError> {
        Ok(match self.query.kind {
            None => true,
            Some(ListKind::From(sender)) => self.sender(push)? == sender,
            Some(ListKind::Labelled) => !labels::of(self.tables, push.id)?.0.is_empty(),
            Some(ListKind::Scheduled) => scheduled::is_scheduled(&push.row),
            Some(ListKind::Held) => scheduled::is_scheduled(&push.row) && scheduled::is_held(&push.row),
        })
    }

    fn sender(&mut self, push: &PushSets) -> Result<Sender, StoreError> {
        if let Some((_, sender)) =
            self.last_sender.filter(|(home, _)| *home == push.home && *home != Home::Row)
        {
            return Ok(sender);
        }
        self.work += WORK_OF_A_READ;
        let sender = provenance::sender(self.tables, push)?;
        self.last_sender = Some((push.home, sender));
        Ok(sender)
    }

    fn look_up(&mut self, id: PushId) -> Result<bool, StoreError> {
        self.work += WORK_OF_A_READ;
        PushSets::open_by_own_id(self.tables, id)?.map_or(Ok(true), |push| self.look_at(push))
    }

    /// Adds a push to the page if it matches, and returns whether the search continues.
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

    /// Returns the push if it matches the query.
    fn examine(&mut self, sets: PushSets) -> Result<Option<FoundPush>, StoreError> {
        // An empty audience settles a push at once, unless the audience is still to be resolved.
        let awaits_audience = sets.row.audience_len == 0 && sets.row.settled_at_ms.is_none();
        if (self.query.needs_audience && awaits_audience) || !self.is_of_kind(&sets)? {
            return Ok(None);
        }
        let id = sets.id;
        let counts = sets.counts();
        let (mut state, mut device) = (None, None);
        if let Some(no) = self.query.terminal {
            self.work += if matches!(sets.row.audience, AudienceRow::Broad(_)) { WORK_OF_A_BLOCK } else { 0 };
            state = sets.state_of(self.tables, no)?;
            if let Some(what) = self.query.reported
                && !sets.reported_by(self.tables, no)?.contains(&what)
            {
                return Ok(None);
            }
        } else if let Some(user) = &self.user {
            self.work += if sets.is_broad() { WORK_OF_A_BLOCK } else { WORK_OF_A_READ };
            let Some(found) = user.device_in(self.tables, &sets)? else { return Ok(None) };
            (device, state) = found.unzip();
        }
        if (state.is_none() && self.query.terminal.is_some())
            || !(self.is_wanted)(&counts, state)
            || erasure::is_hidden(self.tables, self.erased, &sets)?
        {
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
            let preview = self.query.preview.map(|preview| preview(&message)).unwrap_or_default();
            let record = record(sets.row, Message { payload: Default::default(), ..message }, labels);
            FoundPush { id, record, counts, state, device, preview }
        }))
    }
}
