//! Continues [deferred](crate::deferred) work. The queues take turns of bounded cost, so a long queue of one app does
//! not hold up the work of another.

use cluster_proto::{
    TerminalSet,
    rows::{QueueId, QueueRow, Work, WorkRow},
};

use crate::{
    Applied,
    deferred::{self, Rest},
    fallback::held,
    push::{cut_off, enough, index_by_app, sets::PushSets, stale_rows},
    session::{ending, lost_edge},
    storage::{
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
    terminal::{opt_out, records, wake_address},
    timers,
};

// Apply depends on these constants.

/// The budget of a queue's turn is at most 1/`TURNS_PER_STEP` of a log entry's budget.
const TURNS_PER_STEP: u32 = 2;
/// Consecutive `Work::Settle` items are processed together until they have this many terminals.
const TERMINALS_TOGETHER: u64 = 256;
/// The cost in rows of reading an item. Looking up what one of its terminals is owed costs the same.
const ROWS_PER_ITEM: usize = 2;

/// Applies `ContinueDeferred`.
pub(crate) fn step(txn: &mut Txn<'_>) -> Result<Applied, StoreError> {
    txn.budget.grant(txn.agreed.step_rows);
    run(txn).map(|freed| Applied::Continued { freed })
}

/// Does deferred work until the budget is spent. Returns the terminals whose `Work::Settle` items are now all done.
pub(super) fn run(txn: &mut Txn<'_>) -> Result<TerminalSet, StoreError> {
    let mut freed = TerminalSet::new();
    while !txn.budget.is_spent()
        && let Some(queue) = deferred::next_queue(txn, txn.agreed.deferred)?
    {
        let withheld = txn.budget.withhold(txn.agreed.step_rows.div_ceil(TURNS_PER_STEP));
        let (items, terminals) = next_items(txn, &queue)?;
        let rest = work(txn, queue.id, &items, &Key::from(&queue.cursor[..]), &mut freed)?;
        // Charged afterwards, so that every turn makes progress.
        txn.budget.charge((items.len() + terminals as usize) * ROWS_PER_ITEM);
        txn.charged(|txn| deferred::end_turn(txn, queue.id, items.len() as u32, rest))?;
        txn.budget.restore(withheld);
    }
    Ok(freed)
}

/// Returns the first item of a queue, or a run of `Work::Settle` items, and the number of terminals in that run.
fn next_items(txn: &Txn<'_>, queue: &QueueRow) -> Result<(Vec<WorkRow>, u64), StoreError> {
    let (mut items, mut terminals) = (Vec::new(), 0);
    // If work on some items has begun, take exactly those again, because the queue's cursor refers to them.
    let end = if queue.begun > 0 { queue.first + u64::from(queue.begun) } else { queue.end };
    for ordinal in queue.first..end {
        let item = deferred::item(txn, queue.id, ordinal)?;
        let Work::Settle(cut_off) = &item.work else {
            items.extend(items.is_empty().then_some(item));
            break;
        };
        terminals += cut_off.terminals.len();
        items.push(item);
        if terminals >= TERMINALS_TOGETHER {
            break;
        }
    }
    Ok((items, terminals))
}

fn work(
    txn: &mut Txn<'_>,
    queue: QueueId,
    items: &[WorkRow],
    cursor: &Key,
    freed: &mut TerminalSet,
) -> Result<Rest, StoreError> {
    match (items.first().map(|item| &item.work), queue) {
        (Some(Work::IndexByApp), _) => index_by_app::step(txn, cursor),
        (Some(Work::IndexTimers), _) => timers::index_step(txn, cursor),
        (Some(Work::IndexAddresses), _) => wake_address::index::step(txn, cursor),
        (Some(Work::ApplyRecords(terminals)), _) => records::step(txn, terminals, cursor),
        (Some(&Work::HoldFallbacks(upto)), _) => held::step(txn, upto, cursor),
        (Some(&Work::RequeueDeadlines(app, push)), _) => held::requeue(txn, app, push),
        (Some(&Work::EndEdge(dead)), _) => lost_edge::divide(txn, dead, cursor),
        (Some(Work::EndLostSessions(dead, terminals)), _) => {
            lost_edge::end_sessions(txn, *dead, terminals, cursor)
        }
        (Some(&Work::RemoveSession(no, id)), _) => Ok((!ending::remove_remnant(txn, no, id)?).then(Key::new)),
        (Some(Work::Settle(_)), QueueId::Endings(app) | QueueId::SignOuts(app)) => {
            cut_off::step(txn, (queue, app), items, cursor, freed)
        }
        (Some(Work::IndexOptOuts { category, terminals }), QueueId::OptOuts(app)) => {
            opt_out::index_step(txn, app, category.as_deref(), terminals, cursor)
        }
        (Some(Work::SettleOtherDevices(push, terminals)), _) => enough::step(txn, *push, terminals, cursor),
        (Some(&Work::MakeSparse(push, block)), _) => PushSets::open_by_own_id(txn, push)?
            .map_or(Ok(()), |push| push.make_sparse(txn, block))
            .map(|()| None),
        (Some(Work::DeleteOwedRows { push, urgent, rows }), _) => {
            stale_rows::step(txn, *push, *urgent, rows).map(|()| None)
        }
        (None | Some(Work::Settle(_) | Work::IndexOptOuts { .. }), _) => {
            Err(StoreError::damaged("queue of deferred work", &keys::work_queue(queue)))
        }
    }
}
