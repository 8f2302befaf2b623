//! Changes the states of a push's terminals, and records their application receipts.

use cluster_proto::{
    AppReceipt, PushId, State, TerminalNo, TerminalSet,
    rows::{AudienceRow, PushRow},
};
use roaring::RoaringBitmap;

use super::{PushSets, open_endings, sign_outs, written};
use crate::{
    push::{
        broad,
        collapse_keys::Keyed,
        prefetch::PrefetchedRows,
        small::{self, SmallIndex},
        wake_sets,
        waves::Waves,
    },
    storage::{
        blocks::{Reported, by_block},
        error::StoreError,
        txn::Txn,
    },
};

impl PushSets {
    /// Moves those of `terminals` whose state allows it to `state` (I4). If `state` says that the push never arrived,
    /// deferred sign-outs take precedence, and terminals that may have the push settle as sent instead.
    pub(crate) fn settle(
        &mut self,
        txn: &mut Txn<'_>,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<(), StoreError> {
        if says_unsent(state) {
            sign_outs::settle(txn, self, terminals)?;
            open_endings::settle(txn, self, terminals)?;
        }
        self.settle_now(txn, terminals, state)
    }

    /// Like [`Self::settle`], without giving precedence to deferred cut-offs.
    pub(in crate::push) fn settle_now(
        &mut self,
        txn: &mut Txn<'_>,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<(), StoreError> {
        if says_unsent(state) && !terminals.is_empty() {
            self.settle_exposed(txn, terminals)?;
        }
        match self.row.audience {
            _ if terminals.is_empty() => Ok(()),
            AudienceRow::Small(_) => self.settle_small(txn, |no| terminals.contains(no.0), state),
            AudienceRow::Broad(_) => self.settle_broad(txn, &mut PrefetchedRows::default(), terminals, state),
        }
    }

    /// Like `settle`, for one of the receipts whose rows `ahead` has prefetched.
    pub(crate) fn settle_prefetched(
        &mut self,
        txn: &mut Txn<'_>,
        ahead: &mut PrefetchedRows,
        terminals: &TerminalSet,
        state: State,
    ) -> Result<(), StoreError> {
        if may_become_sent(txn, self.id, state) {
            sign_outs::settle(txn, self, &terminals.bitmap())?;
            open_endings::settle(txn, self, &terminals.bitmap())?;
            self.settle_exposed(txn, &terminals.bitmap())?;
        }
        match self.row.audience {
            AudienceRow::Small(_) => self.settle_small(txn, |no| terminals.contains(no), state),
            AudienceRow::Broad(_) => self.settle_broad(txn, ahead, &terminals.bitmap(), state),
        }
    }

    /// Settles as sent those of `terminals` that may have the message: from a wake, from their inbox, or from an
    /// unacknowledged write that `written` has recorded.
    fn settle_exposed(&mut self, txn: &mut Txn<'_>, terminals: &RoaringBitmap) -> Result<(), StoreError> {
        let exposed =
            wake_sets::may_have_message(txn, self.id, terminals)? | written::among(txn, self, terminals)?;
        self.settle(txn, &exposed, State::Sent)
    }

    fn settle_small(
        &mut self,
        txn: &mut Txn<'_>,
        is_named: impl Fn(TerminalNo) -> bool,
        state: State,
    ) -> Result<(), StoreError> {
        let waves = self.waves(txn)?;
        let is_young = self.is_young(txn);
        let (of, audience) = parts(self.id, is_young, &mut self.row, &waves);
        let AudienceRow::Small(targets) = audience else { return Ok(()) };
        let gained = small::settle(txn, of, targets, is_named, state)?;
        self.note(txn, state, gained);
        Ok(())
    }

    fn settle_broad(
        &mut self,
        txn: &mut Txn<'_>,
        ahead: &mut PrefetchedRows,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<(), StoreError> {
        let mut gained = RoaringBitmap::new();
        for (block, terminals) in by_block(terminals) {
            gained |= self.settle_block(txn, ahead, block, &terminals, state)?;
        }
        self.note(txn, state, gained.into());
        Ok(())
    }

    fn note(&self, txn: &mut Txn<'_>, state: State, gained: TerminalSet) {
        debug_assert_ne!(state, State::Pending, "pending is where a push begins");
        txn.note(self.row.app, self.id, state.code(), gained);
    }

    fn settle_block(
        &mut self,
        txn: &mut Txn<'_>,
        ahead: &mut PrefetchedRows,
        block: u16,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<RoaringBitmap, StoreError> {
        let index = self.index();
        let value = self.owed_value();
        let AudienceRow::Broad(counts) = &mut self.row.audience else { return Ok(RoaringBitmap::new()) };
        let settled = broad::settle(txn, ahead, index, counts, (block, terminals), state, value)?;
        txn.noted.add_late(self.id, settled.from_sent.len());
        Ok(settled.from_pending | settled.from_sent)
    }

    /// Records `what` for those of `terminals` that are in the audience. The result names those for which it is new.
    pub(crate) fn report(
        &mut self,
        txn: &mut Txn<'_>,
        terminals: &RoaringBitmap,
        what: AppReceipt,
    ) -> Result<Reported, StoreError> {
        let mut all = Reported::default();
        match &mut self.row.audience {
            AudienceRow::Small(targets) => all = small::report(targets, terminals, what),
            AudienceRow::Broad(counts) => {
                for (block, terminals) in by_block(terminals) {
                    let reported = broad::report(txn, self.id, counts, block, &terminals, what)?;
                    all.known += reported.known;
                    all.gained |= reported.gained;
                }
            }
        }
        txn.note(self.row.app, self.id, what.code(), all.gained.clone().into());
        Ok(all)
    }
}

/// Returns whether a terminal that is about to settle in `state` may have to settle as sent instead. That is possible
/// if `state` says that the push never arrived, but a wake, an inbox, an earlier connection or a deferred cut-off may
/// know otherwise.
pub(crate) fn may_become_sent(txn: &Txn<'_>, push: PushId, state: State) -> bool {
    says_unsent(state)
        && (txn.agreed.has_wakes || txn.agreed.deferred.items > 0 || written::may_have_any(txn, push))
}

fn says_unsent(state: State) -> bool {
    !matches!(state, State::Delivered | State::Sent)
}

/// Splits a small push's row, so that its audience can be changed while the `SmallIndex` borrows other fields.
fn parts<'a>(
    push: PushId,
    is_young: bool,
    row: &'a mut PushRow,
    waves: &'a Waves,
) -> (SmallIndex<'a>, &'a mut AudienceRow) {
    let PushRow { app, options, audience, .. } = row;
    let keyed = options.collapse_key.as_deref().map(|key| Keyed { app: *app, key });
    (SmallIndex { push, urgent: options.urgent, is_young, keyed, waves }, audience)
}
