//! Stores the audience of a small push (up to 64 terminals): one state byte per terminal in the push's row and, unless
//! the push is in a young bundle, one owed row per pending terminal.

use cluster_proto::{
    AppId, AppReceipt, DropReason, PushId, State, TerminalNo, TerminalSet,
    rows::{OwedValue, SmallTarget},
};
use roaring::RoaringBitmap;

use super::{collapse_keys::Keyed, full, owed_count, resolved::Resolved, waves::Waves};
use crate::storage::{blocks::Reported, error::StoreError, full_backlogs::Overflow, keys, txn::Txn};

/// The state of a terminal for which `full::is_over_quota` is true when the push gets its audience.
pub(super) const OVER_QUOTA: State = State::Dropped(DropReason::OverQuota);

/// The properties of a small push from which the keys of its index rows are built.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SmallIndex<'a> {
    pub(crate) push: PushId,
    pub(crate) urgent: bool,
    /// The push is in a young bundle, so it has no owed rows.
    pub(crate) is_young: bool,
    pub(crate) keyed: Option<Keyed<'a>>,
    /// The waves, which determine the id under which each terminal is owed the push.
    pub(crate) waves: &'a Waves,
}

/// Builds a push's targets from its audience, and writes their index rows. Terminals over their quota settle at once.
pub(super) fn accept(
    txn: &mut Txn<'_>,
    app: AppId,
    SmallIndex { push, urgent, is_young, keyed, .. }: SmallIndex<'_>,
    audience: &Resolved,
    value: OwedValue,
) -> Result<Vec<SmallTarget>, StoreError> {
    let mut targets = Vec::with_capacity(audience.len() as usize);
    for terminal in audience.terminals.iter() {
        let marked = audience.marked.contains(terminal);
        let state = if full::is_over_quota(txn, app, terminal)? { OVER_QUOTA } else { State::Pending };
        if state == State::Pending {
            if !is_young {
                txn.insert(keys::owed(urgent, terminal, push), &OwedValue { marked, ..value });
            }
            owed_count::increment(txn, terminal);
            keyed.into_iter().for_each(|keyed| keyed.insert(txn, terminal, push));
        } else {
            full::note(txn, app, terminal, Overflow::Dropped)?;
        }
        targets.push(SmallTarget { no: terminal.0, marked, state: state.code(), reported: 0 });
    }
    Ok(targets)
}

/// Settles the named terminals, and returns those whose state changed.
pub(super) fn settle(
    txn: &mut Txn<'_>,
    SmallIndex { push, urgent, is_young, keyed, waves }: SmallIndex<'_>,
    targets: &mut [SmallTarget],
    is_named: impl Fn(TerminalNo) -> bool,
    state: State,
) -> Result<TerminalSet, StoreError> {
    let mut gained = TerminalSet::new();
    for target in targets.iter_mut().filter(|target| is_named(TerminalNo(target.no))) {
        // An unknown state code comes from a newer version, and counts as final.
        let Some(before) = State::from_code(target.state).filter(|before| before.may_become(state)) else {
            continue;
        };
        target.state = state.code();
        gained.insert(TerminalNo(target.no));
        if before == State::Pending {
            if !is_young {
                txn.delete(keys::owed(urgent, TerminalNo(target.no), waves.of_terminal(push, target.no).0));
            }
            owed_count::decrement(txn, TerminalNo(target.no))?;
            keyed.into_iter().for_each(|keyed| keyed.remove(txn, TerminalNo(target.no), push));
        } else {
            txn.noted.add_late(push, 1);
        }
    }
    Ok(gained)
}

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
