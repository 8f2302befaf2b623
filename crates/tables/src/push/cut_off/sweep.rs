//! Finds the pending pushes to which cut-offs apply, and settles them until the entry's budget is spent.
//!
//! The owed rows of blocks are scanned before those of single terminals. Between two log entries, a block can
//! become sparse, which moves its push to the rows of single terminals. The opposite order could miss that
//! push.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, PushId, TerminalNo,
    rows::{Cause, OwedValue, QueueId},
};
use roaring::{MultiOps as _, RoaringBitmap};

use crate::{
    deferred::{self, Rest},
    push::sets::{
        PushSets, sign_outs,
        verdict::{Cut, Verdict},
    },
    storage::{
        blocks::by_block,
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
};

// Apply depends on these constants. Except for `ROWS_PER_OWED`, these costs are charged to the budget in addition to
// the changed rows.

/// The cost, in rows, of reading the sets of one block of a broad push and recording their change.
const ROWS_PER_BLOCK: usize = 16;
/// The cost, in rows, of reading a push and recording its change.
const ROWS_PER_PUSH: usize = 2;
/// The number of cut-offs that are checked against a push for the cost of one row.
const CUTS_PER_ROW: usize = 16;
/// The estimated total cost of settling one of a terminal's own rows. The remaining budget is divided by this to get
/// the number of such rows that a sweep may examine.
const ROWS_PER_OWED: usize = 5;
/// The number of pushes in young bundles that are listed for the cost of one row.
const YOUNG_PER_ROW: usize = 4;
const PAGE_LEN: usize = 64;

/// Settles several cut-offs of one app together, so that each push is read once for all of them.
pub(super) struct Sweep<'a> {
    app: AppId,
    cuts: Vec<Cut<'a>>,
    /// Sorted pairs of a terminal and the index in `cuts` of a cut-off that names it. Empty if there is only one
    /// cut-off.
    places: Vec<(u32, usize)>,
    /// Whether the app's deferred sign-outs are applied to each push before `cuts`. False only if `cuts` are
    /// those sign-outs.
    follows_sign_outs: bool,
    /// Whether a terminal settles as sent, instead of dropped, if a deferred session end or deletion says
    /// that it may have the push. False only if `cuts` are those session ends and deletions.
    follows_endings: bool,
    /// How many pending deliveries each of `cuts` has settled.
    taken: Vec<u64>,
    only_topics: bool,
    upto: PushId,
}

/// The pushes found in young bundles and the owed rows of single terminals, each with the terminals that are owed it.
type Found = BTreeMap<PushId, RoaringBitmap>;

impl<'a> Sweep<'a> {
    /// Prepares to settle `cuts`. If they were deferred, `first_of` is the queue at whose head they are.
    pub(super) fn new(app: AppId, cuts: Vec<Cut<'a>>, first_of: Option<QueueId>) -> Self {
        let follows_sign_outs = first_of != Some(QueueId::SignOuts(app));
        let follows_endings = first_of != Some(QueueId::Endings(app));
        let only_topics = cuts.iter().all(|cut| cut.cut_off.cause == Cause::SessionEnded);
        let upto = cuts.iter().map(|cut| cut.cut_off.upto).max().unwrap_or_default();
        let mut places = Vec::new();
        if cuts.len() > 1 {
            (0..).zip(&cuts).for_each(|(at, cut)| places.extend(cut.terminals.iter().map(|no| (no, at))));
            places.sort_unstable();
        }
        Self {
            app,
            taken: vec![0; cuts.len()],
            cuts,
            places,
            follows_sign_outs,
            follows_endings,
            only_topics,
            upto,
        }
    }

    pub(super) fn cuts(&self) -> &[Cut<'a>] {
        &self.cuts
    }

    pub(super) fn taken(&self) -> impl Iterator<Item = u64> {
        self.taken.iter().copied()
    }

    /// Settles pushes from `cursor` on, and returns where to continue if the budget runs out. The sweep needs no budget
    /// to finish if the terminals have no owed rows and no pushes in young bundles, and their blocks have no owed rows
    /// of the app.
    pub(super) fn run(&mut self, txn: &mut Txn<'_>, cursor: &Key) -> Result<Rest, StoreError> {
        let terminals = self.cuts.iter().map(|cut| &cut.terminals).union();
        if keys::is_owed_by_terminal(cursor) {
            return self.of_terminals(txn, &terminals, cursor);
        }
        match self.of_blocks(txn, &terminals, cursor)? {
            None => self.of_terminals(txn, &terminals, &Key::new()),
            rest => Ok(rest),
        }
    }

    fn of_blocks(
        &mut self,
        txn: &mut Txn<'_>,
        terminals: &RoaringBitmap,
        cursor: &Key,
    ) -> Result<Rest, StoreError> {
        for (block, part) in by_block(terminals) {
            for is_topic in [false, true].into_iter().skip(self.only_topics.into()) {
                let prefix = keys::block_owed_of_app(self.app, block, is_topic);
                let mut from = Some(cursor.clone());
                while let Some(at) = from {
                    let len = txn.budget.items(ROWS_PER_BLOCK).clamp(1, PAGE_LEN);
                    let (page, next) = deferred::page(txn, &prefix, &at, len)?;
                    from = next;
                    for key in page {
                        let push = keys::push_in(&key)?;
                        if push > self.upto {
                            from = None;
                        } else if txn.budget.is_spent() {
                            return Ok(Some(key));
                        } else {
                            txn.budget.charge(ROWS_PER_BLOCK);
                            self.take(txn, push, &part)?;
                        }
                    }
                }
            }
        }
        Ok(None)
    }

    fn of_terminals(
        &mut self,
        txn: &mut Txn<'_>,
        terminals: &RoaringBitmap,
        cursor: &Key,
    ) -> Result<Rest, StoreError> {
        let (mut found, mut rest) = (Found::new(), None);
        let mut room = txn.budget.items(ROWS_PER_OWED);
        for no in terminals.iter().map(TerminalNo) {
            if rest.is_none() && *cursor < keys::prefix_end(&keys::owed_all(no)) {
                rest = self.find(txn, no, cursor, &mut room, &mut found)?;
            }
        }
        for (push, terminals) in found {
            self.take(txn, push, &terminals)?;
        }
        Ok(rest)
    }

    /// Searches the young bundles and the own owed rows of terminal `no`, and adds to `found` the pushes that the
    /// cut-offs may take. `room` is the number of rows that may still be examined; if it runs out, returns the key at
    /// which to continue.
    fn find(
        &self,
        txn: &mut Txn<'_>,
        no: TerminalNo,
        cursor: &Key,
        room: &mut usize,
        found: &mut Found,
    ) -> Result<Rest, StoreError> {
        let prefix = keys::owed_all(no);
        if *room == 0 && !txn.some_young_owed(no, 1).is_empty() {
            return Ok(Some(cursor.max(&prefix).clone()));
        }
        let young = txn.young_owed(no);
        let rows_for_young = young.len() / YOUNG_PER_ROW;
        let is_meant =
            |push: PushId, value: &OwedValue| push <= self.upto && (value.topic || !self.only_topics);
        // Maps each owed key to its push, or to `None` if the cut-offs do not apply to that push. A push in a young
        // bundle has no owed row yet, and is listed under the key that its row will have.
        let mut rows = BTreeMap::new();
        for (id, _) in young.into_iter().filter(|(push, value)| is_meant(*push, value)) {
            let key =
                PushSets::open_by_own_id(txn, id)?.map(|push| keys::owed(push.row.options.urgent, no, id));
            rows.extend(key.filter(|key| key >= cursor).map(|key| (key, Some(id))));
        }
        let mut stored = 0;
        txn.scan(cursor.max(&prefix), keys::prefix_end(&prefix), &mut |key, bytes| {
            let value = OwedValue::decode(key, bytes)?;
            let push = value.wave.map_or_else(|| keys::push_in(key), |wave| Ok(wave.push))?;
            rows.insert(Key::from(key), is_meant(push, &value).then_some(push));
            stored += 1;
            Ok(stored <= *room)
        })?;
        txn.budget.charge(rows_for_young);
        for (key, push) in rows {
            if *room == 0 {
                return Ok(Some(key));
            }
            *room -= 1;
            txn.budget.charge(1);
            if let Some(push) = push {
                found.entry(push).or_default().insert(no.0);
            }
        }
        *room = room.saturating_sub(rows_for_young / ROWS_PER_OWED);
        Ok(None)
    }

    /// Returns the ascending indexes in `cuts` of the cut-offs that name any of `terminals`. May return the
    /// indexes of other cut-offs too.
    fn concerning(&self, terminals: &RoaringBitmap) -> Vec<usize> {
        if terminals.len() >= self.cuts.len() as u64 {
            return (0..self.cuts.len()).collect();
        }
        let of_terminal = |no: u32| {
            let first = self.places.partition_point(|(other, _)| *other < no);
            self.places[first..].iter().take_while(move |(other, _)| *other == no).map(|(_, at)| *at)
        };
        let mut places: Vec<_> = terminals.iter().flat_map(of_terminal).collect();
        places.sort_unstable();
        places.dedup();
        places
    }

    fn take(&mut self, txn: &mut Txn<'_>, id: PushId, among: &RoaringBitmap) -> Result<(), StoreError> {
        let places = self.concerning(among);
        txn.budget.charge(ROWS_PER_PUSH + places.len() / CUTS_PER_ROW);
        txn.charged(|txn| {
            let Some(mut push) = PushSets::open_by_own_id(txn, id)? else { return Ok(()) };
            let has_changed = self.follows_sign_outs && !sign_outs::settle(txn, &mut push, among)?.is_empty();
            let verdict = Verdict::new(txn, &push, places.iter().map(|at| (*at, &self.cuts[*at])), among)?;
            txn.budget.charge(verdict.rows_read);
            if self.follows_endings {
                verdict.yield_to_endings(txn, &mut push)?;
            }
            verdict.apply(txn, &mut push)?;
            verdict.by_cut.iter().for_each(|(at, taken)| self.taken[*at] += taken);
            if has_changed || !verdict.is_empty() { push.close(txn) } else { Ok(()) }
        })
    }
}
