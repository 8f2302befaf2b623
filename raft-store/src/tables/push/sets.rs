//! [`PushSets`], the interface through which one push is read and changed.
//!
//! It combines the push's row with its audience, and hides whether that is stored in the small or the broad form. After
//! a change, the caller must call [`PushSets::close`], which writes the row.

use cluster_proto::{
    AppReceipt, Level, Message, PushId, PushKind, State, TerminalNo, TerminalSet,
    command::Translation,
    rows::{
        AudienceFilterRow, AudienceRow, OwedValue, PushRow, ReleasePhase, Sender, Slice, WaveRow, Withdrawn,
    },
};
use roaring::RoaringBitmap;

use super::{
    broad::{self, Index},
    collapse_keys::{self, Keyed},
    handed_out,
    prefetch::PrefetchedRows,
    small::{self, Of},
    taken_sets, wake_sets,
    waves::{self, Waves},
};
use crate::tables::{
    Tables,
    storage::{
        blocks::{Reported, by_block},
        bundle::{Bundle, NewSlot, StoredPush},
        bundled_messages::{self, NewMessage},
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        view::View,
    },
};

/// A push and its states. Changes of the row are written by [`PushSets::close`].
#[derive(Debug)]
pub(crate) struct PushSets {
    pub(crate) id: PushId,
    pub(crate) row: PushRow,
    /// Found by the id of a wave: what is read of it is of that part only.
    pub(crate) part: Slice,
    pub(crate) home: Home,
}

/// Where a push is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    /// In rows of its own.
    Row,
    /// In a bundle.
    Bundle {
        /// The id in the key of the row with its message: the bundle's last id, or its own once the messages are apart.
        /// The last id grows while the bundle is open, so apply must not read messages then.
        messages: PushId,
    },
}

impl PushSets {
    /// Opens a push by its own id, or by that of one of its waves.
    pub(crate) fn open(tables: &impl Read, id: PushId) -> Result<Option<Self>, StoreError> {
        if let Some(push) = Self::open_whole(tables, id)? {
            return Ok(Some(push));
        }
        let Some(WaveRow { push, slice }) = waves::find(tables, id)? else { return Ok(None) };
        Ok(Self::open_whole(tables, push)?.map(|push| Self { part: slice, ..push }))
    }

    /// Opens a push by its own id.
    pub(crate) fn open_whole(tables: &impl Read, id: PushId) -> Result<Option<Self>, StoreError> {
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

    /// Returns when the push expires for the part.
    pub(crate) fn expires_at_ms(&self) -> u64 {
        self.part.expires_at_ms(self.row.expires_at_ms)
    }

    /// Returns the message in the language of the part.
    pub(crate) fn message(&self, tables: &impl Read) -> Result<Option<Message>, StoreError> {
        self.message_in(tables, self.part.text())
    }

    /// Returns the message with one of its translations, or with its default text.
    pub(super) fn message_in(
        &self,
        tables: &impl Read,
        text: Option<u8>,
    ) -> Result<Option<Message>, StoreError> {
        let message = self.default_message(tables)?;
        let Some(text) = text else { return Ok(message) };
        let translation = read::<Translation>(tables, &keys::translation(self.id, text))?;
        Ok(message
            .zip(translation)
            .map(|(message, Translation { payload, .. })| Message { payload, ..message }))
    }

    fn default_message(&self, tables: &impl Read) -> Result<Option<Message>, StoreError> {
        let Home::Bundle { messages: last } = self.home else {
            return read(tables, &keys::payload(self.id));
        };
        let key = keys::payload(last);
        tables.show(&key, |row| bundled_messages::find(&key, row, self.id))?.transpose()
    }

    /// Returns whether the push is in a young bundle, where its terminals have no owed rows.
    pub(super) fn is_young(&self, txn: &Txn<'_>) -> bool {
        self.home != Home::Row && txn.is_young(self.id)
    }

    /// Moves those of `terminals` whose state allows it to `state` (I4).
    pub(crate) fn settle(
        &mut self,
        txn: &mut Txn<'_>,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<(), StoreError> {
        if may_be_untrue(txn, state) && !terminals.is_empty() {
            self.settle_exposed(txn, terminals)?;
        }
        match self.row.audience {
            _ if terminals.is_empty() => Ok(()),
            AudienceRow::Small(_) => self.settle_small(txn, |no| terminals.contains(no.0), state),
            AudienceRow::Broad(_) => self.settle_broad(txn, &mut PrefetchedRows::default(), terminals, state),
        }
    }

    /// The same, of one of the receipts that `ahead` was taken for.
    pub(crate) fn settle_prefetched(
        &mut self,
        txn: &mut Txn<'_>,
        ahead: &mut PrefetchedRows,
        terminals: &TerminalSet,
        state: State,
    ) -> Result<(), StoreError> {
        if may_be_untrue(txn, state) {
            self.settle_exposed(txn, &terminals.bitmap())?;
        }
        match self.row.audience {
            AudienceRow::Small(_) => self.settle_small(txn, |no| terminals.contains(no), state),
            AudienceRow::Broad(_) => self.settle_broad(txn, ahead, &terminals.bitmap(), state),
        }
    }

    /// Settles as sent those of `terminals` that a wake or their inbox may have given the message.
    fn settle_exposed(&mut self, txn: &mut Txn<'_>, terminals: &RoaringBitmap) -> Result<(), StoreError> {
        let exposed = wake_sets::may_have_message(txn, self.id, terminals)?;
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
        let gained = small::settle(txn, of, targets, is_named, state);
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

    /// Settles terminals in one block of a broad push, and returns those whose state changed.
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
        Ok(settled.from_pending | settled.from_sent)
    }

    /// A wave begins: `pending`, who were held, are owed it.
    pub(crate) fn owe_wave(
        &self,
        txn: &mut Txn<'_>,
        id: PushId,
        wave: WaveRow,
        pending: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        let value = self.owed_value();
        let urgent = self.row.options.urgent;
        match &self.row.audience {
            AudienceRow::Small(targets) => {
                for target in targets.iter().filter(|target| pending.contains(target.no)) {
                    txn.delete(keys::owed(urgent, TerminalNo(target.no), self.id));
                    let value = OwedValue { marked: target.marked, wave: Some(wave), ..value };
                    txn.insert(keys::owed(urgent, TerminalNo(target.no), id), &value);
                }
            }
            AudienceRow::Broad(_) => {
                for (block, pending) in by_block(pending) {
                    broad::follow_wave(txn, self.index(), block, &pending, value)?;
                }
            }
        }
        Ok(())
    }

    /// None, unless it has a plan.
    pub(crate) fn waves(&self, tables: &impl Read) -> Result<Waves, StoreError> {
        match self.row.release {
            Some(_) => Waves::load(tables, self.id, matches!(self.row.audience, AudienceRow::Small(_))),
            None => Ok(Waves::default()),
        }
    }

    /// Returns those of a set that the push is released to.
    pub(crate) fn released(
        &self,
        tables: &impl Read,
        set: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        match self.row.release {
            Some(_) => waves::released(tables, self.id, set),
            None => Ok(set.clone()),
        }
    }

    /// Groups the released terminals of a set by the id under which they get the push.
    pub(crate) fn by_wave(
        &self,
        tables: &impl Read,
        set: &RoaringBitmap,
    ) -> Result<Vec<(PushId, RoaringBitmap)>, StoreError> {
        match self.row.release {
            Some(_) => waves::group(tables, self.id, set),
            None => Ok(vec![(self.id, set.clone())]),
        }
    }

    /// Returns those of a set that are in the part.
    pub(crate) fn in_part(
        &self,
        tables: &impl Read,
        set: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        self.in_slice(tables, self.part, set)
    }

    pub(crate) fn in_slice(
        &self,
        tables: &impl Read,
        slice: Slice,
        set: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        waves::select(tables, self.id, slice, set)
    }

    pub(super) fn pending_in(&self, tables: &impl Read, slice: Slice) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(_) => self.in_slice(tables, slice, &self.whole(tables, State::Pending)?),
            AudienceRow::Broad(_) => broad::pending_in_slice(tables, self.id, slice),
        }
    }

    pub(crate) fn is_released_to(&self, tables: &impl Read, no: TerminalNo) -> Result<bool, StoreError> {
        Ok(self.row.release.is_none() || waves::with_terminal(tables, self.id, no)?.is_some())
    }

    /// The push is withdrawn, or settled: nothing more is released. That it was halted stays known.
    fn stop_release(&mut self, txn: &mut Txn<'_>) {
        let Some(release) = self.row.release else { return };
        if matches!(release.phase, ReleasePhase::Halted(_)) {
            txn.delete(keys::halted(self.id));
        } else if release.phase != ReleasePhase::Done {
            self.set_phase(txn, ReleasePhase::Done);
        }
    }

    /// Leaves the queue of releases, if it was in it.
    pub(super) fn set_phase(&mut self, txn: &mut Txn<'_>, phase: ReleasePhase) {
        let Some(release) = &mut self.row.release else { return };
        if release.phase == ReleasePhase::Waiting {
            txn.delete(keys::release_due(release.due_ms, self.id));
        }
        release.phase = phase;
        super::scheduled::remove_if_over(txn, self.id, &self.row);
    }

    /// Moves the start of a release that has not begun from `before_ms` to `from_ms`, and its expiry by the same
    /// amount.
    pub(crate) fn live_from(
        &mut self,
        txn: &mut Txn<'_>,
        before_ms: u64,
        from_ms: u64,
    ) -> Result<(), StoreError> {
        txn.delete(keys::expiry(self.row.expires_at_ms, self.id));
        let ttl_ms = self.row.expires_at_ms.saturating_sub(before_ms);
        self.row.expires_at_ms = from_ms.saturating_add(ttl_ms);
        txn.put(keys::expiry(self.row.expires_at_ms, self.id), &());
        if matches!(self.row.audience, AudienceRow::Small(_)) {
            // Its wave writes the rows of its terminals anew.
            return Ok(());
        }
        let pending = self.whole(txn, State::Pending)?;
        self.mark_owed(txn, &Waves::default(), &pending, self.owed_value())
    }

    /// Adds those of `terminals` that are in the audience to who reported `what`; says who had not yet.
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

    /// Withdraws the push. Pending terminals that do not have it in flight settle, as sent if an earlier connection
    /// handed it out. The others stay pending until a receipt arrives. A push that was withdrawn before keeps its first
    /// reason.
    pub(crate) fn withdraw(
        &mut self,
        txn: &mut Txn<'_>,
        reason: Withdrawn,
        in_flight: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        if self.row.settled_at_ms.is_some() {
            return Ok(());
        }
        let reason = *self.row.withdrawn.get_or_insert(reason);
        self.stop_release(txn);
        if self.home == Home::Row {
            txn.delete(keys::expiry(self.row.expires_at_ms, self.id));
        }
        txn.put(keys::withdrawn(self.id), &());
        let waves = self.waves(txn)?;
        let handed_out = self.handed_out(txn, &waves)?;
        // What is not released is in flight nowhere.
        let in_flight = &self.released(txn, in_flight)?;
        self.settle(txn, &(handed_out - in_flight), State::Sent)?;
        // Replaced before it was taken back.
        self.settle(txn, &(self.replaced(txn)? - in_flight), State::Collapsed)?;
        let left = self.whole(txn, State::Pending)? - in_flight;
        self.settle(txn, &left, reason.state())?;
        let pending = self.whole(txn, State::Pending)?;
        self.mark_owed(txn, &waves, &pending, self.owed_value())
    }

    /// Targets that a connection handed it to, under any of its ids, and whose session goes on with it.
    pub(super) fn handed_out(&self, txn: &Txn<'_>, waves: &Waves) -> Result<RoaringBitmap, StoreError> {
        let mut handed_out = handed_out::targets(txn, self.id)?;
        for (wave, _) in waves.iter() {
            handed_out |= handed_out::targets(txn, *wave)?;
        }
        Ok(handed_out)
    }

    /// Replaces the push by `by` for `terminals`. Those that are pending and do not have it in flight settle, as sent
    /// if an earlier connection handed it out. The others are not sent it again, and stay pending until a receipt
    /// arrives.
    pub(crate) fn collapse(
        &mut self,
        txn: &mut Txn<'_>,
        by: PushId,
        terminals: &RoaringBitmap,
        in_flight: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        let pending = self.pending_of(txn, terminals)? - self.taken_back(txn)?;
        // Who is asked already because it was taken back keeps that reason.
        if pending.is_empty() || self.row.withdrawn.is_some() {
            return Ok(());
        }
        self.row.replaced_by = self.row.replaced_by.max(Some(by));
        let waves = self.waves(txn)?;
        // What is not released is in flight nowhere.
        let in_flight = &self.released(txn, in_flight)?;
        let held = &pending & in_flight;
        let free = &pending - in_flight;
        self.settle(txn, &(self.handed_out(txn, &waves)? & &free), State::Sent)?;
        self.settle(txn, &free, State::Collapsed)?;
        self.suspend(txn, held)
    }

    /// Stops handing the push to these released terminals, which stay pending until a receipt arrives.
    pub(super) fn suspend(&mut self, txn: &mut Txn<'_>, held: RoaringBitmap) -> Result<(), StoreError> {
        if held.is_empty() {
            return Ok(());
        }
        *txn.set_mut(keys::collapsing(self.id))? |= &held;
        self.row.collapsing = true;
        let owed = self.owed_value();
        // A row of a small push is one terminal's.
        let is_small = matches!(self.row.audience, AudienceRow::Small(_));
        let waves = if is_small { self.waves(txn)? } else { Waves::default() };
        self.mark_owed(txn, &waves, &held, OwedValue { withdrawn: is_small, ..owed })
    }

    /// Writes `value` where these, who are pending, are owed it.
    fn mark_owed(
        &self,
        txn: &mut Txn<'_>,
        waves: &Waves,
        pending: &RoaringBitmap,
        value: OwedValue,
    ) -> Result<(), StoreError> {
        if self.is_young(txn) {
            return Ok(());
        }
        if let AudienceRow::Small(targets) = &self.row.audience {
            for target in targets.iter().filter(|target| pending.contains(target.no)) {
                let (id, wave) = waves.of_terminal(self.id, target.no);
                let value = OwedValue { marked: target.marked, wave, ..value };
                txn.put(keys::owed(self.row.options.urgent, TerminalNo(target.no), id), &value);
            }
            return Ok(());
        }
        for (block, pending) in by_block(pending) {
            broad::mark_owed(txn, self.index(), block, &pending, value)?;
        }
        Ok(())
    }

    /// Returns the part of [`Self::collapsing`] that a newer push has replaced.
    pub(super) fn replaced(&self, tables: &impl Read) -> Result<RoaringBitmap, StoreError> {
        Ok(self.collapsing(tables)? - self.taken_back(tables)?)
    }

    fn taken_back(&self, tables: &impl Read) -> Result<RoaringBitmap, StoreError> {
        if self.row.collapsing { taken_sets::all(tables, self.id) } else { Ok(RoaringBitmap::new()) }
    }

    /// Returns the pending terminals that are no longer handed the push, because it is replaced or taken back.
    pub(crate) fn collapsing(&self, tables: &impl Read) -> Result<RoaringBitmap, StoreError> {
        if !self.row.collapsing {
            return Ok(RoaringBitmap::new());
        }
        collapse_keys::replaced_for(tables, self.id)
    }

    /// Writes the row, and moves a push with nothing pending to the retention queue.
    pub(crate) fn close(mut self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        self.finish(txn)?;
        match self.home {
            Home::Row => txn.put(keys::push(self.id), &self.row),
            Home::Bundle { .. } => txn.update_in_bundle(self.id, &self.row),
        }
        Ok(())
    }

    /// Like [`Self::close`], for a new push, whose message is written too.
    pub(super) fn insert(
        mut self,
        txn: &mut Txn<'_>,
        sender: Sender,
        message: NewMessage<'_>,
        has_personal: bool,
        has_category: bool,
    ) -> Result<(), StoreError> {
        if self.home == Home::Row {
            txn.close_bundle();
            txn.insert(keys::payload(self.id), &*message.decoded());
            if sender == Sender::Terminal {
                txn.insert(keys::published(self.id), &());
            }
            return self.close(txn);
        }
        self.finish(txn)?;
        let mut new = NewSlot::of_row(self.id, &self.row, sender, has_personal);
        new.slot.has_category = has_category;
        txn.add_to_bundle(new, message);
        Ok(())
    }

    /// Updates what follows from the states. A bundle keeps its own place in the expiry and retention queues.
    fn finish(&mut self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        debug_assert!(self.is_conserved(), "the states of push {} do not add up to its audience", self.id);
        if self.row.collapsing {
            let before = self.collapsing(txn)?;
            let still = self.pending_of(txn, &before)?;
            self.row.collapsing = !still.is_empty();
            if still != before {
                taken_sets::retain(txn, self.id, &still)?;
                // Empty, the row goes.
                *txn.set_mut(keys::collapsing(self.id))? = still;
            }
        }
        if self.row.settled_at_ms.is_none()
            && self.count(State::Pending) == 0
            && !self.awaits_audience(txn)?
        {
            self.stop_release(txn);
            self.row.settled_at_ms = Some(txn.now_ms());
            if self.row.withdrawn.is_some() {
                txn.delete(keys::withdrawn(self.id));
            } else if self.home == Home::Row {
                txn.delete(keys::expiry(self.row.expires_at_ms, self.id));
            }
            if self.home == Home::Row {
                txn.insert(keys::retention(sender_of_row(txn, self.id)?, txn.now_ms(), self.id), &());
            }
            if let (Some(keyed), AudienceRow::Broad(_)) = (self.keyed(), &self.row.audience) {
                keyed.remove(txn, collapse_keys::BROAD, self.id);
            }
        }
        Ok(())
    }

    /// Whether nobody is pending only because its audience is still to be made.
    pub(super) fn awaits_audience(&self, tables: &impl Read) -> Result<bool, StoreError> {
        if self.row.release.is_none() || self.row.audience_len > 0 || self.row.withdrawn.is_some() {
            return Ok(false);
        }
        Ok(read::<AudienceFilterRow>(tables, &keys::audience_filter(self.id))?
            .is_some_and(|filter| filter.awaits_audience))
    }

    /// What it is found by, if it has a collapse key.
    pub(crate) fn keyed(&self) -> Option<Keyed<'_>> {
        keyed(&self.row)
    }

    /// Those of `terminals` that must still get it.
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

    /// Who of the part is in a state.
    pub(crate) fn in_state(&self, tables: &impl Read, state: State) -> Result<RoaringBitmap, StoreError> {
        match self.part {
            Slice::All => self.whole(tables, state),
            slice if state == State::Pending => self.pending_in(tables, slice),
            slice => self.in_slice(tables, slice, &self.whole(tables, state)?),
        }
    }

    /// Who is in a state, whatever the part.
    pub(crate) fn whole(&self, tables: &impl Read, state: State) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => Ok(small::in_state(targets, state).into_bitmap()),
            AudienceRow::Broad(_) => broad::union(tables, self.id, |block| block.in_state(state)),
        }
    }

    /// Who reported `what`.
    pub(crate) fn reported(&self, tables: &impl Read, what: AppReceipt) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(targets) => Ok(small::reported(targets, what)),
            AudienceRow::Broad(_) => broad::union(tables, self.id, |block| block.reported(what).clone()),
        }
    }

    /// What the application on a terminal reported.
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

    /// How many reported `what`.
    pub(crate) fn count_reported(&self, what: AppReceipt) -> u64 {
        match &self.row.audience {
            AudienceRow::Small(targets) => small::reported(targets, what).len(),
            AudienceRow::Broad(counts) => {
                counts.iter().find(|(code, _)| *code == what.code()).map_or(0, |(_, count)| *count)
            }
        }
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

    /// Absent: not in the audience.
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

    /// What the owed rows of a broad audience are found by.
    pub(crate) fn index(&self) -> Index {
        let is_planned = self.row.release.is_some();
        Index { push: self.id, urgent: self.row.options.urgent, is_planned }
    }

    /// What the owed indexes say of it.
    pub(crate) fn owed_value(&self) -> OwedValue {
        OwedValue {
            topic: self.row.kind == PushKind::Topic,
            withdrawn: self.row.withdrawn.is_some(),
            collapsing: self.row.collapsing,
            marked: false,
            held: false,
            expires_at_ms: self.row.expires_at_ms,
            wave: None,
        }
    }

    /// Checks that the states add up to the audience (I5).
    fn is_conserved(&self) -> bool {
        self.counts().by_state.iter().map(|(_, count)| count).sum::<u64>() == self.row.audience_len
    }
}

/// Returns whether a state says that the terminal never gets the push, while wakes or inboxes are in use.
pub(crate) fn may_be_untrue(txn: &Txn<'_>, state: State) -> bool {
    txn.agreed.has_wakes && !matches!(state, State::Delivered | State::Sent)
}

/// Returns who sent a push that has rows of its own.
pub(crate) fn sender_of_row(txn: &Txn<'_>, id: PushId) -> Result<Sender, StoreError> {
    let is_published = txn.level() >= Level::V0_3 && txn.get(&keys::published(id))?.is_some();
    Ok(if is_published { Sender::Terminal } else { Sender::BackEnd })
}

/// What the rows of a push are found by, and its audience.
fn parts<'a>(
    push: PushId,
    is_young: bool,
    row: &'a mut PushRow,
    waves: &'a Waves,
) -> (Of<'a>, &'a mut AudienceRow) {
    let PushRow { app, options, audience, .. } = row;
    let keyed = options.collapse_key.as_deref().map(|key| Keyed { app: *app, key });
    (Of { push, urgent: options.urgent, is_young, keyed, waves }, audience)
}

fn keyed(row: &PushRow) -> Option<Keyed<'_>> {
    row.options.collapse_key.as_deref().map(|key| Keyed { app: row.app, key })
}

/// How many terminals of a push are in which state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counts {
    /// All of them: the sum of the others (I5).
    pub audience: u64,
    /// States that have any, in stored order; pending always.
    pub by_state: Vec<(State, u64)>,
    /// How many reported what, in the order of [`cluster_proto::AppReceipt::ALL`]: beside the states.
    pub reported: [u64; 2],
}

impl Counts {
    /// How many are in `state`.
    pub fn of(&self, state: State) -> u64 {
        self.by_state.iter().find(|(of, _)| *of == state).map_or(0, |(_, count)| *count)
    }
}

impl Tables {
    pub(super) fn ask_push<T>(
        &self,
        push: PushId,
        question: impl FnOnce(&View, &PushSets) -> Result<T, StoreError>,
    ) -> Option<T> {
        self.ask(|view| PushSets::open(view, push)?.map(|push| question(view, &push)).transpose())
    }
}
