//! Stores the sets of terminals that a push has besides its delivery states, mostly for wakes and fallbacks.

use cluster_proto::{
    AppId, PushId,
    receipts::ReceiptKind,
    wake::{JobRow, Mark, Service, WakePushRow},
};
use roaring::RoaringBitmap;

use crate::storage::{
    blocks::by_block,
    db::Read,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
    value::decode_set,
};

/// Names one of a push's sets. Each variant's comment says what holds for the members of that set.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WakeSet {
    /// A wake attempt may have carried the message to the terminal. The terminal is removed again if the wake is not
    /// sent after all, or the push service clearly refuses it.
    Claimed,
    /// The terminal's inbox or an earlier wake attempt may have carried the message.
    Exposed,
    /// Waking the terminal had this result.
    Marked(Mark),
    /// The inbox returned the push.
    Fetched,
    AcceptedBy(Service),
    /// A newer push with the same collapse key was released to the terminal while this push had an open fallback
    /// deadline.
    Superseded,
    /// Like [`Self::Superseded`], but this push is urgent and the newer one is not. It counts only if the
    /// terminal is outside its quiet hours at the deadline, because quiet hours delay the newer push.
    SupersededUnlessQuiet,
    HandedOver,
    /// The terminal was the first device of its user to meet the push's option [enough](super::enough).
    First,
    /// Another device of the terminal's user met the push's `enough` option first.
    Dismissed,
    /// The push may have been written to the terminal or share without being acknowledged: see
    /// [`super::sets::written`].
    Written,
    /// A service accepted the wake for the terminal's native address.
    Native,
    /// The users that were handed over, or would have been but for a holdout variant or a frequency cap. This set holds
    /// user numbers instead of terminal numbers.
    HandedOverUsers,
    /// The users that the audience names by alias, and that were handed over without a terminal. This set holds the
    /// stand-in numbers that `fallback::names` describes.
    HandedOverNames,
    /// The terminal opened the push with this button. Even a push without a `WakePushRow` can have this set.
    Clicked(u8),
}

impl WakeSet {
    pub(super) fn prefix(self, push: PushId) -> Key {
        let kind = match self {
            Self::Claimed => 0,
            Self::Exposed => 1,
            Self::Marked(mark) => mark.code(),
            Self::Superseded => 2,
            Self::SupersededUnlessQuiet => 0x1e,
            Self::Fetched => 0x1f,
            Self::AcceptedBy(service) => 0x20 + service as u8,
            Self::First => 3,
            Self::Dismissed => 4,
            Self::Written => 5,
            Self::Native => 6,
            Self::HandedOverUsers => 7,
            Self::HandedOverNames => 8,
            Self::Clicked(button) => return keys::clicked(push, button),
            Self::HandedOver => ReceiptKind::HandedOver.code(),
        };
        keys::wake_set(push, kind)
    }

    pub(crate) fn all(self, tables: &impl Read, push: PushId) -> Result<RoaringBitmap, StoreError> {
        let mut all = RoaringBitmap::new();
        tables.scan_prefix(&self.prefix(push), &mut |key, bytes| {
            all |= decode_set(key, bytes)?;
            Ok(true)
        })?;
        Ok(all)
    }

    pub(crate) fn block(
        self,
        tables: &impl Read,
        push: PushId,
        block: u16,
    ) -> Result<RoaringBitmap, StoreError> {
        let key = keys::in_block(self.prefix(push), block);
        Ok(tables.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default())
    }

    pub(crate) fn among(
        self,
        tables: &impl Read,
        push: PushId,
        terminals: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        let mut found = RoaringBitmap::new();
        for (block, part) in by_block(terminals) {
            found |= self.block(tables, push, block)? & part;
        }
        Ok(found)
    }

    pub(crate) fn add(
        self,
        txn: &mut Txn<'_>,
        push: PushId,
        terminals: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        for (block, part) in by_block(terminals) {
            *txn.set_mut(keys::in_block(self.prefix(push), block))? |= part;
        }
        Ok(())
    }

    pub(crate) fn remove(
        self,
        txn: &mut Txn<'_>,
        push: PushId,
        terminals: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        for (block, part) in by_block(terminals) {
            *txn.set_mut(keys::in_block(self.prefix(push), block))? -= part;
        }
        Ok(())
    }
}

/// Returns a push's wake row, if it has one. Reads nothing in a cluster that has never used wakes.
pub(crate) fn row(txn: &Txn<'_>, push: PushId) -> Result<Option<WakePushRow>, StoreError> {
    if txn.agreed.has_wakes { txn.read(&keys::wake_push(push)) } else { Ok(None) }
}

/// Returns those of `terminals` that may have got the message from a wake or from their inbox.
pub(super) fn may_have_message(
    txn: &Txn<'_>,
    push: PushId,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    if row(txn, push)?.is_none() {
        return Ok(RoaringBitmap::new());
    }
    claimed_or_exposed(txn, push, terminals)
}

/// Like [`may_have_message`], but does not check first whether the push has a wake row.
pub(crate) fn claimed_or_exposed(
    tables: &impl Read,
    push: PushId,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    Ok(WakeSet::Claimed.among(tables, push, terminals)? | WakeSet::Exposed.among(tables, push, terminals)?)
}

/// Queues a wake job if the push has wake options. `id` is the id of the push, or of the wave that is being released.
pub(crate) fn queue(
    txn: &mut Txn<'_>,
    app: AppId,
    push: PushId,
    id: PushId,
    urgent: bool,
) -> Result<(), StoreError> {
    if let Some(options) = row(txn, push)?.and_then(|row| row.options) {
        let grace_until_ms = txn.now_ms().saturating_add(options.grace_ms);
        txn.put(keys::wake_job(app, id), &JobRow { id, urgent, grace_until_ms });
    }
    Ok(())
}

/// Deletes a purged push's wake rows and sets, and returns the number of deleted keys. Does nothing unless the push has
/// a `WakePushRow`.
pub(crate) fn forget(txn: &mut Txn<'_>, app: AppId, push: PushId) -> Result<usize, StoreError> {
    if row(txn, push)?.is_none() {
        return Ok(0);
    }
    let mut all = txn.keys(&keys::wake_sets(push), usize::MAX)?;
    all.extend([keys::wake_push(push), keys::wake_job(app, push)]);
    all.extend(txn.with_value(&keys::wake_overrides(push), |_| keys::wake_overrides(push))?);
    let count = all.len();
    all.into_iter().for_each(|key| txn.delete(key));
    Ok(count)
}
