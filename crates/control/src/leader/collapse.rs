//! Applies collapse keys, with which a push replaces older pushes that have not been sent yet.
//!
//! For terminals that have the older push in flight, the leader first asks the edge whether it was written.
//! For all others, apply replaces it at once. The tables record the unfinished work, so periodic tasks can
//! continue it.
//!
//! A terminal that is still pulling its backlog counts as having the push in flight, because its pulls continue while
//! the command is being committed. If a terminal connects during that commit, its pulls wait at the first push that may
//! be replaced. Later collapse commands see that it is pulling and withhold nothing from it, so a stream of collapses
//! cannot keep it waiting.

use cluster_proto::{PushId, TerminalSet};
use raft_store::{Command, CommandBody, ProposeError};

use super::{
    context::Context,
    event::ProposalResult,
    in_flight::InFlightPushes,
    output::Waiting,
    withheld::{Replaced, Withheld},
};

/// The most index rows that one command processes.
const ROWS_PER_COLLAPSE: usize = 256;
/// The most bytes of in-flight sets in one command. A larger command is rebuilt with fewer rows, down to one.
const COLLAPSE_LEN_MAX: usize = 512 * 1024;

/// Proposes the next part of the collapse by push `by`, and withholds the replaced pushes until its result is known.
pub(super) fn begin(cx: &mut Context, flight: &InFlightPushes<'_>, withheld: &mut Withheld, by: PushId) {
    if withheld.is_collapsing(by) || !flight.is_known() {
        return; // The collapse is in progress, or the periodic task will start it.
    }
    propose(cx, flight, withheld, by, &[]);
}

/// Starts the collapses that the tables list as unfinished, in case a hint or proposal was lost. Reads at most `limit`
/// of them, oldest first, and returns whether to read more at once. Pushes after `dispatched` are skipped, because
/// dispatching them starts their collapse.
pub(super) fn begin_marked(
    cx: &mut Context,
    flight: &InFlightPushes<'_>,
    withheld: &mut Withheld,
    dispatched: PushId,
    limit: usize,
) -> bool {
    let mut marked = cx.tables.pushes_with_older_to_replace(limit);
    let is_full = marked.len() == limit;
    marked.retain(|by| *by <= dispatched && !withheld.is_collapsing(*by));
    marked.iter().for_each(|by| begin(cx, flight, withheld, *by));
    is_full && marked.iter().any(|by| withheld.is_collapsing(*by))
}

/// Proposes the next part of the collapse by push `by`. `before` lists the pushes that are still withheld for an
/// earlier proposal whose outcome is unknown.
fn propose(
    cx: &mut Context,
    flight: &InFlightPushes<'_>,
    withheld: &mut Withheld,
    by: PushId,
    before: &[(PushId, TerminalSet)],
) {
    let in_flight = |(push, nos): &(PushId, TerminalSet)| {
        let mut behind = flight.roster.catching_up(nos);
        before.iter().filter(|(of, _)| of == push).for_each(|(_, nos)| behind -= nos);
        (*push, (&flight.holders(&cx.tables, *push) & nos) | &behind)
    };
    let mut rows = ROWS_PER_COLLAPSE;
    let (found, pushes) = loop {
        let Some(found) = cx.tables.to_collapse(by, rows) else { return };
        let pushes: Vec<_> = found.replaced.iter().map(in_flight).collect();
        let len: usize = pushes.iter().map(|(_, set)| set.serialized_size()).sum();
        if len <= COLLAPSE_LEN_MAX || rows == 1 {
            break (found, pushes);
        }
        rows = (rows / 4).max(1);
    };
    let taken_back = found.replaced.into_iter().zip(&pushes);
    let taken_back = taken_back.map(|((push, nos), (_, held))| (push, nos - held));
    withheld.begin_collapse(by, taken_back.collect());
    let body = CommandBody::Collapse { by, pushes, released: found.released, next: found.next };
    match before {
        [] => cx.out.propose(Command::own(body), Waiting::Collapsed(by)),
        _ => cx.out.propose_until_applied(Command::own(body), Waiting::Collapsed(by)),
    }
}

/// Handles the result of proposing one part of the collapse by push `by`. Returns the pushes that were withheld for it.
pub(super) fn answered(
    cx: &mut Context,
    flight: &InFlightPushes<'_>,
    withheld: &mut Withheld,
    by: PushId,
    result: &ProposalResult,
) -> Replaced {
    let Some(replaced) = withheld.end_collapse(by) else { return Replaced::new() };
    match result {
        Ok(_) => {
            replaced.iter().for_each(|(push, _)| ask_about(cx, flight, *push));
            begin(cx, flight, withheld, by);
        }
        // The command may still be committed with its in-flight sets, so keep withholding until a retry is applied.
        Err(ProposeError::Unknown(_)) => propose(cx, flight, withheld, by, &replaced),
        // The periodic task proposes again.
        Err(_) => {}
    }
    replaced
}

/// Asks the edges to withdraw a replaced push that is in flight. Does nothing until the pushes in flight are known.
pub(super) fn ask_about(cx: &mut Context, flight: &InFlightPushes<'_>, push: PushId) {
    let set = cx.tables.collapsing(push);
    if set.is_empty() || !flight.is_known() {
        return;
    }
    for (id, pending) in cx.tables.pending_by_id(push) {
        flight.ask_about(cx, id, &(&pending & &set));
    }
}
