//! Settles the pending pushes of terminals whose session has ended, whose user has signed out, or that were deleted.
//! Such an event is a *cut-off*, and the pushes that it settles are those that it *takes*.
//!
//! A [`CutOff`] is settled at once as far as the entry's budget allows ([`sweep`]), and the rest is deferred. Until the
//! deferred work is done, the pushes count as pending, but the cut-off is already in effect in two ways.
//!
//! First, the terminal cannot pull its backlog, so a new connection or an inbox gets nothing. Second, after
//! a sign-out, other code calls [`sign_outs`] before it acts on one of the pushes for that terminal. This
//! applies to settling the push as unsent, releasing it, waking the terminal, and audiences such as `pending:P`.
//!
//! A session's end or a terminal's deletion has no such precedence. If a push expires or is recalled before
//! the deferred work reaches it, it settles as expired or cancelled. The exception is a push that the cut-off
//! would settle as sent.

mod sweep;

use cluster_proto::{
    AppId, TerminalSet,
    rows::{Cause, CutOff, CutOffCount, QueueId, Work, WorkRow},
};

use self::sweep::Sweep;
use super::sets::{sign_outs, verdict::Cut};
use crate::{
    deferred::{self, Rest},
    storage::{
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
};

/// Settles the pending pushes of `terminals` to which `cause` applies, at once or as deferred work.
/// `open` lists the terminals that may still be connected. Returns how many deliveries were settled at once.
pub(crate) fn record(
    txn: &mut Txn<'_>,
    app: AppId,
    terminals: TerminalSet,
    open: TerminalSet,
    cause: Cause,
) -> Result<u64, StoreError> {
    if terminals.is_empty() {
        return Ok(0);
    }
    let is_sign_out = matches!(cause, Cause::SignedOut { .. });
    let handed = txn.handed.as_ref().and_then(|handed| handed.part_for(&terminals)).map(Box::new);
    let cut_off = CutOff { terminals, open, handed, upto: txn.push_id(txn.head.last_push), cause };
    let mut sweep = Sweep::new(app, vec![Cut::new(txn.head.commands, &cut_off)], None);
    let is_finished = !txn.agreed.deferred.is_indexing && sweep.run(txn, &Key::new())?.is_none();
    let taken = sweep.taken().sum();
    if is_sign_out && let Some(no) = cut_off.terminals.only() {
        sign_outs::start_count(txn, no, (!is_finished).then_some(taken))?;
    }
    if !is_finished {
        let queue = if is_sign_out { QueueId::SignOuts(app) } else { QueueId::Endings(app) };
        let ordinal = deferred::ordinals(txn, queue)?.end;
        count(txn, app, &cut_off, Some(ordinal))?;
        deferred::append(txn, queue, Work::Settle(cut_off))?;
    }
    Ok(taken)
}

/// Continues the deferred cut-offs in `items`, which are consecutive in `queue`. When they are finished, adds
/// to `freed` each terminal that has no other cut-off. It can then pull its backlog again.
pub(crate) fn step(
    txn: &mut Txn<'_>,
    (queue, app): (QueueId, AppId),
    items: &[WorkRow],
    cursor: &Key,
    freed: &mut TerminalSet,
) -> Result<Rest, StoreError> {
    let mut sweep = Sweep::new(app, Cut::of_items(items), Some(queue));
    let rest = sweep.run(txn, cursor)?;
    sign_outs::add_to_counts(txn, sweep.cuts(), sweep.taken())?;
    if rest.is_none() {
        for cut in sweep.cuts() {
            *freed |= &txn.charged(|txn| count(txn, app, cut.cut_off, None))?;
        }
    }
    Ok(rest)
}

/// Updates the `CutOffCount` of each terminal of a cut-off. `added` is the queue ordinal of a newly deferred cut-off,
/// or `None` to remove a finished one. Returns the terminals that have no cut-off left.
fn count(
    txn: &mut Txn<'_>,
    app: AppId,
    cut_off: &CutOff,
    added: Option<u64>,
) -> Result<TerminalSet, StoreError> {
    let mut freed = TerminalSet::new();
    for no in cut_off.terminals.iter() {
        let mut count: CutOffCount = txn.read(&keys::cut_off(no))?.unwrap_or_default();
        count.all = count.all.saturating_add_signed(if added.is_some() { 1 } else { -1 });
        if matches!(cut_off.cause, Cause::SignedOut { .. }) {
            match added {
                Some(ordinal) => count.sign_outs.push(ordinal),
                None => drop(count.sign_outs.drain(..count.sign_outs.len().min(1))),
            }
            let signing_out = txn.set_mut(keys::signing_out(app, no.block()))?;
            if !count.sign_outs.is_empty() {
                signing_out.insert(no.0);
            } else {
                signing_out.remove(no.0);
            }
        } else if cut_off.open.contains(no) {
            let first = count.open_endings.iter().position(|(of, _)| *of == app);
            match (added, first) {
                (Some(ordinal), _) => count.open_endings.push((app, ordinal)),
                (None, Some(first)) => _ = count.open_endings.remove(first),
                (None, None) => {}
            }
            let open = txn.set_mut(keys::open_endings(app, no.block()))?;
            if count.open_endings.iter().any(|(of, _)| *of == app) {
                open.insert(no.0);
            } else {
                open.remove(no.0);
            }
        }
        if count.all > 0 {
            txn.put(keys::cut_off(no), &count);
        } else {
            txn.delete(keys::cut_off(no));
            freed.insert(no);
        }
    }
    Ok(freed)
}
