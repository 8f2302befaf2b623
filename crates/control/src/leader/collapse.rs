//! Applies collapse keys, with which a push replaces older pushes that have not been sent yet.
//!
//! Only the leader knows which terminals have an older push in flight. It therefore decides for which terminals that push
//! is replaced at once, and for which the edge must be asked first. The tables record the remaining work and the open
//! requests, so periodic tasks can find both again.
//!
//! A terminal that is still pulling its backlog counts as having the push in flight, because its pulls continue while the
//! command is being committed. A terminal that connects during that time waits at the first push that may be replaced. It
//! thus waits only for proposals made earlier, never for later ones.

use cluster_proto::{PushId, TerminalSet};
use raft_store::{Command, CommandBody, ProposeError};

use super::{
    context::Context,
    event::Answer,
    in_flight::InFlightPushes,
    output::Waiting,
    withheld::{Replaced, Withheld},
};

/// Rows of the index that one command goes through.
const ROWS_PER_COLLAPSE: usize = 256;
/// Bytes of who has older pushes in flight in one command, unless it is one push: fewer rows otherwise.
const COLLAPSE_LEN_MAX: usize = 512 * 1024;

/// A push has older ones to replace: proposes a part of that. From here on nobody else is handed those.
pub(super) fn begin(cx: &mut Context, flight: &InFlightPushes<'_>, withheld: &mut Withheld, by: PushId) {
    if withheld.is_collapsing(by) || !flight.is_known() {
        return; // under way, or found again by the task
    }
    propose(cx, flight, withheld, by, &[]);
}

/// Marks whose hint was lost, or whose proposal was: also those of an earlier leader. What is not dispatched yet
/// replaces others when it is. Looks at the oldest `limit` marks, and returns whether the next should follow at once.
pub(super) fn begin_marked(
    cx: &mut Context,
    flight: &InFlightPushes<'_>,
    withheld: &mut Withheld,
    dispatched: PushId,
    limit: usize,
) -> bool {
    let mut marked = cx.tables.collapses(limit);
    let is_full = marked.len() == limit;
    marked.retain(|by| *by <= dispatched && !withheld.is_collapsing(*by));
    marked.iter().for_each(|by| begin(cx, flight, withheld, *by));
    is_full && marked.iter().any(|by| withheld.is_collapsing(*by))
}

/// `before`: from whom an earlier proposal, which may still be committed, takes what back. They were handed it no more.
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

/// A part is committed, or not. Returns what was withheld for it.
pub(super) fn answered(
    cx: &mut Context,
    flight: &InFlightPushes<'_>,
    withheld: &mut Withheld,
    by: PushId,
    result: &Answer,
) -> Replaced {
    let Some(replaced) = withheld.end_collapse(by) else { return Replaced::new() };
    match result {
        Ok(_) => {
            replaced.iter().for_each(|(push, _)| ask_about(cx, flight, *push));
            begin(cx, flight, withheld, by);
        }
        // It may still be committed, with who had them then: nobody else is handed them before that is certain.
        Err(ProposeError::Unknown(_)) => propose(cx, flight, withheld, by, &replaced),
        // The periodic task proposes again.
        Err(_) => {}
    }
    replaced
}

/// Asks the edges about those who have a replaced push in flight.
pub(super) fn ask_about(cx: &mut Context, flight: &InFlightPushes<'_>, push: PushId) {
    let set = cx.tables.collapsing(push);
    if set.is_empty() || !flight.is_known() {
        return;
    }
    for (id, pending) in cx.tables.pending_by_id(push) {
        flight.ask_about(cx, id, &(&pending & &set));
    }
}
