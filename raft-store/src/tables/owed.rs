//! What terminals are owed: rows for small pushes, and for broad ones rows too where few are pending in a block
//! ([`super::broad`]), or else one for the block.
//!
//! The cost of reading follows what is owed, not how many pushes live. The quota counts small pushes only: a count
//! of the broad ones would cost a look at every broad push of the block at every accept, and would depend on whether
//! others of the block have got them.

use cluster_proto::{PushId, TerminalNo, TerminalSet, link::After, rows::OwedValue};

use super::{
    View, collapse,
    db::{Read, Steps, Visit},
    error::StoreError,
    keys::{self, Key},
    lock,
    owed_cache::{Kept, KeptRows},
    records::OwedRow,
    release,
    runs::Search,
    txn::Txn,
    value::Stored as _,
};

pub(crate) fn insert(txn: &mut Txn<'_>, urgent: bool, no: TerminalNo, push: PushId, value: OwedValue) {
    txn.insert(keys::owed(urgent, no, push), &value);
    txn.memory.change_owed(no, 1);
}

pub(crate) fn remove(txn: &mut Txn<'_>, urgent: bool, no: TerminalNo, push: PushId) {
    txn.delete(keys::owed(urgent, no, push));
    txn.memory.change_owed(no, -1);
}

/// Whether the terminal is owed the most it may be.
pub(crate) fn is_over_quota(txn: &mut Txn<'_>, no: TerminalNo) -> Result<bool, StoreError> {
    let count = match txn.memory.owed(no) {
        Some(count) => count,
        None => {
            let count = small_len(txn, no, u32::MAX as usize)? as u32;
            txn.memory.remember_owed(no, count);
            count
        }
    };
    Ok(u64::from(count) >= txn.settings().owed_per_terminal_max)
}

/// Pushes pending for a terminal with ids in `after..=upto`, ascending whatever their priority, that may still be
/// handed out at `now_ms`.
pub(crate) fn list(
    view: &View,
    no: TerminalNo,
    (after, upto): (PushId, PushId),
    now_ms: u64,
    limit: usize,
) -> Result<Vec<OwedRow>, StoreError> {
    let mut rows = Rows::new(view, no, now_ms)?;
    let mut owed = rows.of_priority(true, (after, upto), limit)?;
    owed.extend(rows.of_priority(false, (after, upto), limit)?);
    owed.sort_unstable_by_key(|row| row.push);
    owed.truncate(limit);
    Ok(owed)
}

/// Who, of terminals in ascending order, has rows, or is of a block that has.
pub(crate) fn whom(view: &View, nos: &[TerminalNo]) -> Result<TerminalSet, StoreError> {
    let (Some(first), Some(last)) = (nos.first(), nos.last()) else { return Ok(TerminalSet::new()) };
    let steps = |first: Key, last: Key| view.db.steps(&first, keys::prefix_end(&last));
    let mut own = steps(keys::owed_all(*first), keys::owed_all(*last))?;
    let mut blocks = steps(keys::block_owed_all(first.block()), keys::block_owed_all(last.block()))?;
    let mut owed = TerminalSet::new();
    for no in nos {
        if own.has(&keys::owed_all(*no))? || blocks.has(&keys::block_owed_all(no.block()))? {
            owed.insert(*no);
        }
    }
    Ok(owed)
}

/// As [`list`], in the order in which a terminal gets them: urgent ones first, each priority from behind its own `after`.
/// `None`: `patience` ([`Search`]) was not enough.
pub(crate) fn page(
    view: &View,
    no: TerminalNo,
    (after, upto): (After, PushId),
    now_ms: u64,
    limit: usize,
    patience: usize,
) -> Result<Option<Vec<OwedRow>>, StoreError> {
    let own = OwedRows::of(view, &keys::owed_all(no), false)?;
    let mut rows = Rows { view, no, now_ms, own, of_block: Search::new(view, no, patience)? };
    let mut owed = rows.of_priority(true, (after.urgent, upto), limit)?;
    owed.extend(rows.of_priority(false, (after.ordinary, upto), limit - owed.len())?);
    Ok((!rows.of_block.has_given_up()).then_some(owed))
}

/// How many come before `push`.
pub(crate) fn before(
    view: &View,
    no: TerminalNo,
    push: PushId,
    urgent: bool,
    limit: usize,
) -> Result<usize, StoreError> {
    let (all, older) = (PushId(u64::MAX), PushId(push.0.saturating_sub(1)));
    let mut rows = Rows::new(view, no, 0)?;
    let first = rows.of_priority(true, (PushId(0), if urgent { older } else { all }), limit)?.len();
    if urgent {
        return Ok(first);
    }
    Ok(first + rows.of_priority(false, (PushId(0), older), limit - first)?.len())
}

/// What says that a terminal is owed something: rows of its own, and those of its block.
struct Rows<'a> {
    view: &'a View,
    no: TerminalNo,
    now_ms: u64,
    own: OwedRows<'a>,
    of_block: Search<'a>,
}

/// The rows of one prefix.
pub(super) enum OwedRows<'a> {
    Kept(KeptRows),
    Stored(Steps<'a>),
}

impl<'a> OwedRows<'a> {
    /// Whoever connects asks for those of a block, nothing or not; that a terminal has nothing is seldom asked twice.
    pub(super) fn of(view: &'a View, all: &Key, is_kept_empty: bool) -> Result<Self, StoreError> {
        let end = keys::prefix_end(all);
        let kept = lock(&view.owed).get(all);
        let kept = match kept {
            Some(kept) => kept,
            // Read while the caller holds the view, so nothing newer can be kept by now.
            None => {
                let kept = Kept::read(all, &end, &mut view.db.steps(all, end.clone())?)?;
                if is_kept_empty || !kept.is_nothing() {
                    lock(&view.owed).insert(all, kept.clone());
                }
                kept
            }
        };
        Ok(match kept {
            Kept::Rows(rows) => Self::Kept(rows),
            Kept::Many => Self::Stored(view.db.steps(all, end)?),
        })
    }

    /// As [`Steps::visit`].
    pub(super) fn visit(&mut self, from: &[u8], end: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        match self {
            Self::Kept(rows) => rows.visit(from, end, visit),
            Self::Stored(rows) => rows.visit(from, end, visit),
        }
    }
}

impl<'a> Rows<'a> {
    /// From the database: those of a group of a shared subscription change all the time, and few at once are asked for.
    fn new(view: &'a View, no: TerminalNo, now_ms: u64) -> Result<Self, StoreError> {
        let all = keys::owed_all(no);
        let own = OwedRows::Stored(view.db.steps(&all, keys::prefix_end(&all))?);
        Ok(Self { view, no, now_ms, own, of_block: Search::new(view, no, usize::MAX)? })
    }

    /// Urgent ones are asked for first.
    fn of_priority(
        &mut self,
        urgent: bool,
        (after, upto): (PushId, PushId),
        limit: usize,
    ) -> Result<Vec<OwedRow>, StoreError> {
        if limit == 0 || after >= upto {
            return Ok(Vec::new());
        }
        let Self { view, no, now_ms, own, of_block } = self;
        let (view, no, now_ms) = (*view, *no, *now_ms);
        let first = PushId(after.0 + 1);
        let is_live = |value: &OwedValue| !value.withdrawn && !value.held && value.expires_at_ms > now_ms;
        let of = |push, value: &OwedValue| value.wave.map_or(push, |wave| wave.push);
        let mut owed = Vec::new();
        for key in [keys::owed, keys::owed_broad] {
            let before = owed.len();
            let visit: Visit<'_> = &mut |key, bytes| {
                let (push, value) = (push_of(key)?, OwedValue::decode(key, bytes)?);
                let of = of(push, &value);
                if is_live(&value) && !is_replaced(view, &value, of, no)? {
                    let OwedValue { qos0, expires_at_ms, .. } = value;
                    owed.push(OwedRow { push, of, urgent, qos0, expires_at_ms });
                }
                Ok(owed.len() - before < limit)
            };
            own.visit(&key(urgent, no, first), &keys::after(key(urgent, no, upto)), visit)?;
        }
        let in_rows = owed.len();
        let block = no.block();
        let end = keys::after(keys::block_pending(urgent, block, upto));
        // From the begin of the lot, as those who count: both find the same runs.
        let from = if after.0 == 0 {
            keys::block_pendings(urgent, block)
        } else {
            keys::block_pending(urgent, block, first)
        };
        of_block.visit(from, &end, &mut |key, bytes, sets| {
            let (push, value) = (push_of(key)?, OwedValue::decode(key, bytes)?);
            if is_live(&value) && !is_replaced(view, &value, push, no)? {
                let (qos0, expires_at_ms) = (sets.qos0.contains(no.0), value.expires_at_ms);
                owed.push(OwedRow { push, of: push, urgent, qos0, expires_at_ms });
            }
            Ok(owed.len() - in_rows < limit)
        })?;
        // Of those with a plan all are looked at: they lie by their own ids, not by those of their waves.
        let planned = keys::block_planneds(urgent, block);
        let end = keys::prefix_end(&planned);
        of_block.visit(planned, &end, &mut |key, bytes, sets| {
            let (of, value) = (push_of(key)?, OwedValue::decode(key, bytes)?);
            if is_live(&value)
                && let Some((push, _)) = release::wave_with(view, of, no)?
                && (first..=upto).contains(&push)
                && !is_replaced(view, &value, of, no)?
            {
                let (qos0, expires_at_ms) = (sets.qos0.contains(no.0), value.expires_at_ms);
                owed.push(OwedRow { push, of, urgent, qos0, expires_at_ms });
            }
            Ok(true)
        })?;
        owed.sort_unstable_by_key(|row| row.push);
        owed.truncate(limit);
        Ok(owed)
    }
}

/// Whether it is handed out to the terminal no more, because a newer push replaces it.
fn is_replaced(
    tables: &impl Read,
    value: &OwedValue,
    push: PushId,
    no: TerminalNo,
) -> Result<bool, StoreError> {
    if !value.collapsing {
        return Ok(false);
    }
    Ok(collapse::set(tables, push)?.contains(no.0))
}

fn small_len(tables: &impl Read, no: TerminalNo, limit: usize) -> Result<usize, StoreError> {
    let urgent = tables.keys(&keys::owed_by(true, no), limit)?.len();
    Ok(urgent + tables.keys(&keys::owed_by(false, no), limit - urgent)?.len())
}

/// How many pushes are pending for a terminal, counted up to `limit`. `None` as of [`page`].
pub(crate) fn len(
    view: &View,
    no: TerminalNo,
    limit: usize,
    patience: usize,
) -> Result<Option<usize>, StoreError> {
    let mut len = view.keys(&keys::owed_all(no), limit)?.len();
    let mut of_block = Search::new(view, no, patience)?;
    for urgent in [true, false] {
        len += of_block.count(keys::block_pendings(urgent, no.block()))?;
        len += of_block.count(keys::block_planneds(urgent, no.block()))?;
    }
    Ok((!of_block.has_given_up()).then_some(len.min(limit)))
}

/// The push of a row, also if that is of a wave.
pub(crate) fn whole_of(key: &[u8], value: &OwedValue) -> Result<PushId, StoreError> {
    value.wave.map_or_else(|| push_of(key), |wave| Ok(wave.push))
}

pub(crate) fn push_of(key: &[u8]) -> Result<PushId, StoreError> {
    keys::push_of(key).ok_or_else(|| StoreError::damaged("owed key", key))
}
