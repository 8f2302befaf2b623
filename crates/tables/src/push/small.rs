//! Stores the audience of a small push (up to 64 terminals): one state byte per terminal in the push's row and, unless the push
//! is in a young bundle, one owed row per pending terminal.

use cluster_proto::{
    AppReceipt, DropReason, PushId, State, TerminalNo, TerminalSet,
    rows::{OwedValue, SmallTarget},
};
use roaring::RoaringBitmap;

use super::{collapse_keys::Keyed, resolved::Resolved, waves::Waves};
use crate::{
    deferred,
    storage::{blocks::Reported, db::Read as _, error::StoreError, keys, txn::Txn},
};

/// Settled at accept.
pub(super) const OVER_QUOTA: State = State::Dropped(DropReason::OverQuota);

/// What its rows are found by.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Of<'a> {
    pub(crate) push: PushId,
    pub(crate) urgent: bool,
    /// The push is in a young bundle, so it has no owed rows.
    pub(crate) is_young: bool,
    pub(crate) keyed: Option<Keyed<'a>>,
    /// Under which ids its terminals are owed it.
    pub(crate) waves: &'a Waves,
}

/// Makes the targets of a new push. Those who are owed too much already settle at once.
pub(super) fn accept(
    txn: &mut Txn<'_>,
    Of { push, urgent, is_young, keyed, .. }: Of<'_>,
    audience: &Resolved,
    value: OwedValue,
) -> Result<Vec<SmallTarget>, StoreError> {
    let mut targets = Vec::with_capacity(audience.len() as usize);
    for terminal in audience.any.iter() {
        let marked = audience.marked.contains(terminal);
        let state = if is_over_quota(txn, terminal)? { OVER_QUOTA } else { State::Pending };
        if state == State::Pending {
            if !is_young {
                txn.insert(keys::owed(urgent, terminal, push), &OwedValue { marked, ..value });
            }
            txn.memory.change_owed(terminal, 1);
            keyed.into_iter().for_each(|keyed| keyed.insert(txn, terminal, push));
        }
        targets.push(SmallTarget { no: terminal.0, marked, state: state.code(), reported: 0 });
    }
    Ok(targets)
}

/// Settles the named terminals, and returns those whose state changed.
#[must_use]
pub(super) fn settle(
    txn: &mut Txn<'_>,
    Of { push, urgent, is_young, keyed, waves }: Of<'_>,
    targets: &mut [SmallTarget],
    is_named: impl Fn(TerminalNo) -> bool,
    state: State,
) -> TerminalSet {
    let mut gained = TerminalSet::new();
    for target in targets.iter_mut().filter(|target| is_named(TerminalNo(target.no))) {
        // A state of a newer version is final.
        let Some(before) = State::from_code(target.state).filter(|before| before.may_become(state)) else {
            continue;
        };
        target.state = state.code();
        gained.insert(TerminalNo(target.no));
        if before == State::Pending {
            if !is_young {
                txn.delete(keys::owed(urgent, TerminalNo(target.no), waves.of_terminal(push, target.no).0));
            }
            txn.memory.change_owed(TerminalNo(target.no), -1);
            keyed.into_iter().for_each(|keyed| keyed.remove(txn, TerminalNo(target.no), push));
        }
    }
    gained
}

/// Adds those of `terminals` that are in the audience to who reported `what`.
pub(super) fn report(targets: &mut [SmallTarget], terminals: &RoaringBitmap, what: AppReceipt) -> Reported {
    let mut reported = Reported::default();
    for target in targets.iter_mut().filter(|target| terminals.contains(target.no)) {
        reported.known += 1;
        if !has_reported(target, what) {
            target.reported |= bit(what);
            reported.gained.insert(target.no);
        }
    }
    reported
}

pub(super) fn reported(targets: &[SmallTarget], what: AppReceipt) -> RoaringBitmap {
    targets.iter().filter(|target| has_reported(target, what)).map(|target| target.no).collect()
}

fn has_reported(target: &SmallTarget, what: AppReceipt) -> bool {
    target.reported & bit(what) != 0
}

fn bit(what: AppReceipt) -> u8 {
    1 << what as u8
}

pub(super) fn in_state(targets: &[SmallTarget], state: State) -> TerminalSet {
    targets.iter().filter(|target| target.state == state.code()).map(|target| TerminalNo(target.no)).collect()
}

/// Returns whether the terminal is already owed the maximum number of small pushes.
pub(super) fn is_over_quota(txn: &mut Txn<'_>, no: TerminalNo) -> Result<bool, StoreError> {
    let count = match txn.memory.owed(no) {
        Some(count) => count,
        None => {
            let count = owed_len(txn, no)? as u32;
            txn.memory.remember_owed(no, count);
            count
        }
    };
    let (count, max) = (u64::from(count), txn.settings().owed_per_terminal_max);
    // Pushes that are cut off but not settled yet must not displace new ones.
    Ok(count >= max && (count >= max.saturating_mul(2) || !deferred::is_cut_off(txn, &txn.agreed, no)?))
}

fn owed_len(txn: &Txn<'_>, no: TerminalNo) -> Result<usize, StoreError> {
    let [urgent, ordinary] = [true, false].map(|urgent| keys::owed_by(urgent, no));
    let mut len = txn.young_owed(no).len();
    // Opening a second iterator costs more than skipping the urgent broad pushes between the two prefixes.
    txn.scan(&urgent, keys::prefix_end(&ordinary), &mut |key, _| {
        len += usize::from(key.starts_with(&urgent) || key.starts_with(&ordinary));
        Ok(true)
    })?;
    Ok(len)
}
