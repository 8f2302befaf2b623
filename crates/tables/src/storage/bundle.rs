//! [`Bundle`], small pushes without a plan or collapse key that are stored together in one row. Each push has a *slot*,
//! and each terminal in its audience is a *target*.
//!
//! A bundle has the key that its last push would have, so one scan finds pushes and bundles in the order of their ids.
//! Ids within its range may be missing: they were purged, or belong to waves and to messages that are not stored.

use std::{ops::Range, sync::Arc};

use cluster_proto::{
    AppId, PushId, PushKind, State, TerminalNo, TerminalSet,
    codec::append_value,
    command::PushOptions,
    rows::{AudienceRow, BundleAttributes, BundleRow, OwedValue, PushRow, Sender, Slot, SmallTarget},
};

use super::{error::StoreError, keys, value::Stored as _};

/// The limit on both the range of push ids in a bundle and the sum of its audience sizes. Apply depends on
/// this.
pub(crate) const BUNDLE_LEN_MAX: usize = 64;
/// The bytes to allocate per push when encoding a bundle: the usual size with its terminals and an idempotency key.
const SLOT_ROOM: usize = 72;

/// The form in which a bundle is stored if it has `BundleAttributes`.
type WithAttributes = (BundleRow, BundleAttributes);

/// What is stored under the key of a push.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is matched at once, and a box would cost every read")]
pub(crate) enum StoredPush {
    Row(PushRow),
    Bundle(Arc<Bundle>),
}

impl StoredPush {
    pub(crate) fn decode(key: &[u8], bytes: &[u8]) -> Result<Self, StoreError> {
        match Bundle::decode(key, bytes)? {
            Some(bundle) => Ok(Self::Bundle(Arc::new(bundle))),
            None => PushRow::decode(key, bytes).map(Self::Row),
        }
    }

    pub(crate) fn accepted_at_ms(&self) -> u64 {
        match self {
            Self::Row(row) => row.accepted_at_ms,
            Self::Bundle(bundle) => bundle.accepted_at_ms(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bundle {
    last: PushId,
    row: BundleRow,
    attributes: BundleAttributes,
}

/// The times in a bundle's keys in the expiry queue and in the retention queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Queued {
    /// The earliest expiry among the pushes that are neither settled nor withdrawn.
    pub(super) expires_at_ms: Option<u64>,
    /// The earliest time at which a push settled.
    pub(super) settled_at_ms: Option<u64>,
}

/// A push that is pending for a terminal. The fields are in the same order as in the key of its owed row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OwedKey {
    pub(crate) no: TerminalNo,
    pub(crate) is_ordinary: bool,
    pub(crate) push: PushId,
}

/// A push that is about to be added to a bundle. The bundle then sets `offset` and `targets_end` in `slot`.
#[derive(Debug)]
pub(crate) struct NewSlot<'a> {
    pub(crate) id: PushId,
    pub(crate) app: AppId,
    pub(crate) sender: Sender,
    pub(crate) slot: Slot,
    pub(crate) targets: &'a [SmallTarget],
    pub(crate) attributes: Attributes<'a>,
}

/// One push's part of [`BundleAttributes`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attributes<'a> {
    /// Whether to record in the bundle that every terminal of the audience was selected by alias.
    pub(crate) is_personal: bool,
    pub(crate) category: Option<&'a str>,
}

impl<'a> NewSlot<'a> {
    pub(crate) fn of_row(id: PushId, push: &'a PushRow, sender: Sender) -> Self {
        let slot = Slot {
            offset: 0,
            targets_end: 0,
            kind: push.kind,
            reaches_best_effort: push.reaches_best_effort,
            urgent: push.options.urgent,
            has_personal: false,
            has_category: false,
            size: push.size,
            ttl_ms: push.expires_at_ms - push.accepted_at_ms,
            withdrawn: push.withdrawn,
            settled_after_ms: push.settled_at_ms.map(|at_ms| at_ms - push.accepted_at_ms),
            idempotency: push.idempotency.as_deref().map(Into::into),
        };
        Self {
            id,
            app: push.app,
            sender,
            slot,
            targets: small_targets(push),
            attributes: Attributes::default(),
        }
    }
}

/// Some terminals of one push in a bundle: the index of the push's slot, and a bit mask over that slot's targets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    slot: usize,
    targets: u64,
}

impl Bundle {
    pub(super) fn new(app: AppId, sender: Sender, first: PushId, accepted_at_ms: u64) -> Self {
        Self {
            last: first,
            row: BundleRow {
                app,
                sender,
                first,
                accepted_at_ms,
                are_messages_apart: false,
                slots: Vec::new(),
                targets: Vec::new(),
            },
            attributes: BundleAttributes::default(),
        }
    }

    /// Decodes and validates a bundle. Returns `None` if the row holds a single push instead.
    pub(super) fn decode(key: &[u8], bytes: &[u8]) -> Result<Option<Self>, StoreError> {
        let (row, attributes) = match bytes.first() {
            Some(&BundleRow::VERSION) => (BundleRow::decode(key, bytes)?, BundleAttributes::default()),
            Some(&WithAttributes::VERSION) => WithAttributes::decode(key, bytes)?,
            _ => return Ok(None),
        };
        let bundle = Self { last: keys::push_in(key)?, row, attributes };
        if bundle.is_valid() { Ok(Some(bundle)) } else { Err(StoreError::damaged(BundleRow::NAME, key)) }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SLOT_ROOM * (self.row.slots.len() + 1));
        if self.attributes == BundleAttributes::default() {
            return self.row.encode_in(bytes);
        }
        bytes.push(WithAttributes::VERSION);
        // As in `Stored::encode_in`, this cannot fail.
        append_value(&(&self.row, &self.attributes), &mut bytes).map(|()| bytes).unwrap_or_default()
    }

    /// Returns whether the ids, offsets and target ranges are consistent. The other methods index and subtract without
    /// checking them.
    fn is_valid(&self) -> bool {
        let BundleRow { first, slots, targets, .. } = &self.row;
        let span = self.last.0.checked_sub(first.0).filter(|span| *span < BUNDLE_LEN_MAX as u64);
        targets.len() <= BUNDLE_LEN_MAX
            && slots
                .is_sorted_by(|one, other| one.offset < other.offset && one.targets_end <= other.targets_end)
            && slots.last().zip(span).is_some_and(|(slot, span)| {
                u64::from(slot.offset) <= span && usize::from(slot.targets_end) == targets.len()
            })
    }

    pub(crate) fn row(&self) -> &BundleRow {
        &self.row
    }

    pub(crate) fn app(&self) -> AppId {
        self.row.app
    }

    pub(crate) fn first(&self) -> PushId {
        self.row.first
    }

    /// Returns the id in the bundle's key: that of the last push that was added, even if it has been purged since.
    pub(crate) fn last(&self) -> PushId {
        self.last
    }

    pub(super) fn accepted_at_ms(&self) -> u64 {
        self.row.accepted_at_ms
    }

    pub(crate) fn covers(&self, id: PushId) -> bool {
        (self.row.first..=self.last).contains(&id)
    }

    pub(crate) fn are_messages_apart(&self) -> bool {
        self.row.are_messages_apart
    }

    pub(super) fn set_messages_apart(&mut self) {
        self.row.are_messages_apart = true;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.row.slots.is_empty()
    }

    /// Returns the slots with their ids, in ascending order.
    pub(crate) fn slots(&self) -> impl DoubleEndedIterator<Item = (PushId, &Slot)> {
        self.row.slots.iter().map(|slot| (self.id_of(slot), slot))
    }

    /// Returns when a slot's push settled, if it has.
    pub(crate) fn settled_at_ms(&self, slot: &Slot) -> Option<u64> {
        slot.settled_after_ms.map(|after_ms| self.row.accepted_at_ms.saturating_add(after_ms))
    }

    /// Returns the row that a push would have if it were stored alone.
    pub(crate) fn push(&self, id: PushId) -> Option<PushRow> {
        let at = self.index_of(id)?;
        let (slot, targets) = (&self.row.slots[at], &self.row.targets[self.targets_of(at)]);
        Some(PushRow {
            app: self.row.app,
            kind: slot.kind,
            reaches_best_effort: slot.reaches_best_effort,
            size: slot.size,
            accepted_at_ms: self.row.accepted_at_ms,
            expires_at_ms: self.expires_at_ms(slot),
            audience_len: targets.len() as u64,
            withdrawn: slot.withdrawn,
            settled_at_ms: self.settled_at_ms(slot),
            idempotency: slot.idempotency.as_deref().map(str::to_owned),
            options: PushOptions { urgent: slot.urgent, ..PushOptions::default() },
            replaced_by: None,
            collapsing: false,
            release: None,
            audience: AudienceRow::Small(targets.to_vec()),
        })
    }

    /// Returns the category of a push, or `None` if it has none or the category is stored in a separate row.
    pub(crate) fn category(&self, id: PushId) -> Option<&str> {
        let bit = self.bit(id);
        self.attributes.categories.iter().find(|(_, pushes)| pushes & bit != 0).map(|(name, _)| name.as_str())
    }

    /// Returns the audience of a push if the bundle records that all of it was selected by alias. Otherwise
    /// returns `None`, and any terminals that were selected by alias are in the row `keys::personal`.
    pub(crate) fn personal(&self, id: PushId) -> Option<TerminalSet> {
        let at = self.index_of(id).filter(|_| self.attributes.personal & self.bit(id) != 0)?;
        Some(self.row.targets[self.targets_of(at)].iter().map(|target| TerminalNo(target.no)).collect())
    }

    /// Returns the bit of a push in the masks of `self.attributes`, or 0 if `id` is outside the bundle's range.
    fn bit(&self, id: PushId) -> u64 {
        if self.covers(id) { 1 << (id.0 - self.row.first.0) } else { 0 }
    }

    /// Returns whether `push` can be appended: it has the bundle's app and kind of sender, and its id and terminals
    /// stay within `BUNDLE_LEN_MAX`. Its id must be higher than the bundle's ids.
    pub(super) fn has_room(&self, push: &NewSlot<'_>) -> bool {
        (push.app, push.sender) == (self.row.app, self.row.sender)
            && push.id.0 - self.row.first.0 < BUNDLE_LEN_MAX as u64
            && self.row.targets.len() + push.targets.len() <= BUNDLE_LEN_MAX
    }

    /// Reserves capacity for at least as many pushes and terminals as `other` has.
    pub(super) fn reserve_like(&mut self, other: &Self) {
        self.row.slots.reserve_exact(other.row.slots.len().next_power_of_two());
        self.row.targets.reserve_exact(other.row.targets.len().next_power_of_two());
    }

    /// Adds a push for which the bundle [has room](Self::has_room).
    #[inline]
    pub(super) fn append(&mut self, NewSlot { id, slot, targets, attributes, .. }: NewSlot<'_>) {
        self.row.targets.extend_from_slice(targets);
        self.last = id;
        let (offset, targets_end) = ((id.0 - self.row.first.0) as u8, self.row.targets.len() as u8);
        self.row.slots.push(Slot { offset, targets_end, ..slot });
        let (BundleAttributes { personal, categories }, bit) = (&mut self.attributes, 1 << offset);
        if attributes.is_personal {
            *personal |= bit;
        }
        if let Some(category) = attributes.category {
            match categories.iter_mut().find(|(name, _)| name == category) {
                Some((_, pushes)) => *pushes |= bit,
                None => categories.push((category.to_owned(), bit)),
            }
        }
    }

    /// Writes a row that [`Self::push`] returned back into the bundle. Only `withdrawn`, `settled_at_ms`, and the
    /// states and application receipts of its terminals may have changed.
    pub(super) fn update(&mut self, id: PushId, push: &PushRow) {
        let Some(at) = self.index_of(id) else { return };
        let targets = self.targets_of(at);
        self.row.targets[targets].copy_from_slice(small_targets(push));
        let slot = &mut self.row.slots[at];
        slot.withdrawn = push.withdrawn;
        slot.settled_after_ms = push.settled_at_ms.map(|at_ms| at_ms.saturating_sub(push.accepted_at_ms));
        debug_assert_eq!(self.push(id).as_ref(), Some(push), "a slot cannot hold this change");
    }

    /// Locates `terminals` among the targets of push `id`. Returns `None` unless the push is pending for all of them
    /// and not withdrawn.
    pub(super) fn find_pending(&self, id: PushId, terminals: &TerminalSet) -> Option<Place> {
        let slot = self.index_of(id).filter(|at| self.row.slots[*at].withdrawn.is_none())?;
        let (all, mut targets) = (&self.row.targets[self.targets_of(slot)], 0);
        for no in terminals.iter() {
            targets |= 1 << all.iter().position(|target| target.no == no.0 && is_pending(target))?;
        }
        Some(Place { slot, targets })
    }

    /// Moves the selected pending terminals to `state`. If none remains pending, the push is marked as settled at
    /// `now_ms`.
    pub(super) fn settle(&mut self, Place { slot, targets }: Place, state: State, now_ms: u64) {
        debug_assert!(State::Pending.may_become(state));
        let (all, mut is_settled) = (self.targets_of(slot), true);
        for (at, target) in self.row.targets[all].iter_mut().enumerate() {
            if targets >> at & 1 == 1 {
                target.state = state.code();
            }
            is_settled &= !is_pending(target);
        }
        if is_settled {
            self.row.slots[slot].settled_after_ms = Some(now_ms.saturating_sub(self.row.accepted_at_ms));
        }
    }

    /// Removes the pushes with these ids, which must be in ascending order.
    pub(super) fn remove(&mut self, ids: &[PushId]) {
        let (mut slots, mut targets) = (Vec::new(), Vec::new());
        for (at, (id, slot)) in self.slots().enumerate() {
            if ids.binary_search(&id).is_err() {
                targets.extend_from_slice(&self.row.targets[self.targets_of(at)]);
                slots.push(Slot { targets_end: targets.len() as u8, ..slot.clone() });
            }
        }
        let kept = slots.iter().fold(0, |kept, slot| kept | 1 << slot.offset);
        self.attributes.personal &= kept;
        self.attributes.categories.retain_mut(|(_, pushes)| {
            *pushes &= kept;
            *pushes != 0
        });
        (self.row.slots, self.row.targets) = (slots, targets);
    }

    /// Returns the pushes that are neither settled nor withdrawn, each with the time at which it expires.
    pub(crate) fn expiring(&self) -> impl Iterator<Item = (PushId, u64)> {
        let live =
            self.slots().filter(|(_, slot)| slot.settled_after_ms.is_none() && slot.withdrawn.is_none());
        live.map(|(id, slot)| (id, self.expires_at_ms(slot)))
    }

    pub(super) fn queued(&self) -> Queued {
        Queued {
            expires_at_ms: self.expiring().map(|(_, at_ms)| at_ms).min(),
            settled_at_ms: self.row.slots.iter().filter_map(|slot| self.settled_at_ms(slot)).min(),
        }
    }

    /// Returns the pending targets of all pushes, with the values of their owed rows.
    pub(super) fn pending(&self) -> impl Iterator<Item = (OwedKey, OwedValue)> {
        let pending = self.targets().filter(|(_, target)| is_pending(target));
        pending.map(|(slot, target)| (self.owed_key(slot, target), self.owed_value(slot, target)))
    }

    /// Returns the pending targets of the pushes after `id`, without visiting the earlier ones.
    pub(super) fn pending_after(&self, id: PushId) -> impl Iterator<Item = OwedKey> {
        let from = self.row.slots.partition_point(|slot| self.id_of(slot) <= id);
        (from..self.row.slots.len()).flat_map(move |at| {
            let pending = self.row.targets[self.targets_of(at)].iter().filter(|target| is_pending(target));
            pending.map(move |target| self.owed_key(&self.row.slots[at], target))
        })
    }

    /// Returns the targets that are pending in `self` and no longer in `later`, a newer version of this
    /// bundle with the same slots.
    pub(super) fn settled_in(&self, later: &Self) -> impl Iterator<Item = OwedKey> {
        let pairs = self.targets().zip(&later.row.targets);
        let settled = pairs.filter(|((_, before), after)| is_pending(before) && !is_pending(after));
        settled.map(|((slot, target), _)| self.owed_key(slot, target))
    }

    /// Returns the value of a terminal's owed row, if the push is pending for it.
    pub(super) fn owed(&self, id: PushId, no: TerminalNo) -> Option<OwedValue> {
        let at = self.index_of(id)?;
        let target = self.row.targets[self.targets_of(at)].iter().find(|target| target.no == no.0)?;
        is_pending(target).then(|| self.owed_value(&self.row.slots[at], target))
    }

    fn owed_key(&self, slot: &Slot, target: &SmallTarget) -> OwedKey {
        OwedKey { no: TerminalNo(target.no), is_ordinary: !slot.urgent, push: self.id_of(slot) }
    }

    fn owed_value(&self, slot: &Slot, target: &SmallTarget) -> OwedValue {
        OwedValue {
            topic: slot.kind == PushKind::Topic,
            withdrawn: slot.withdrawn.is_some(),
            collapsing: false,
            marked: target.marked,
            held: false,
            expires_at_ms: self.expires_at_ms(slot),
            wave: None,
        }
    }

    fn targets(&self) -> impl Iterator<Item = (&Slot, &SmallTarget)> {
        let slots = self.row.slots.iter().enumerate();
        slots.flat_map(|(at, slot)| self.row.targets[self.targets_of(at)].iter().map(move |it| (slot, it)))
    }

    fn id_of(&self, slot: &Slot) -> PushId {
        PushId(self.row.first.0 + u64::from(slot.offset))
    }

    fn expires_at_ms(&self, slot: &Slot) -> u64 {
        self.row.accepted_at_ms.saturating_add(slot.ttl_ms)
    }

    pub(super) fn index_of(&self, id: PushId) -> Option<usize> {
        let offset = u8::try_from(id.0.checked_sub(self.row.first.0)?).ok()?;
        // Most bundles have no gaps.
        if self.row.slots.get(usize::from(offset)).is_some_and(|slot| slot.offset == offset) {
            return Some(offset.into());
        }
        self.row.slots.binary_search_by_key(&offset, |slot| slot.offset).ok()
    }

    fn targets_of(&self, at: usize) -> Range<usize> {
        let start = at.checked_sub(1).map_or(0, |before| self.row.slots[before].targets_end);
        start.into()..self.row.slots[at].targets_end.into()
    }
}

/// Returns a key that sorts after the key of every bundle that may contain an id up to `id`.
pub(crate) fn end_of_bundles(id: PushId) -> keys::Key {
    keys::after(keys::push(PushId(id.0.saturating_add(BUNDLE_LEN_MAX as u64 - 1))))
}

fn is_pending(target: &SmallTarget) -> bool {
    target.state == State::Pending.code()
}

fn small_targets(push: &PushRow) -> &[SmallTarget] {
    match &push.audience {
        AudienceRow::Small(targets) => targets,
        AudienceRow::Broad(_) => &[],
    }
}

#[cfg(test)]
#[path = "bundle_tests.rs"]
mod tests;
