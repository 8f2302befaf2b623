//! Logs which pushes may have been written to connections whose edge has not reported that, so that no later recall,
//! expiry or logout says that their terminals did not get them.
//!
//! Normally the edge's receipts are committed before the leader learns that a connection has ended.

use cluster_proto::{Level, NodeId, Outcome, PushId, TerminalNo, TerminalSet, link::Receipt};
use fabric_core::link::Handed;
use raft_store::{Command, CommandBody};

use super::{context::Context, output::Waiting, roster::Roster};

const RECEIPTS_PER_COMMAND: usize = 256;

/// Records the terminals of an edge that is not live, and may never report again. Must precede the commands that end or take over
/// their sessions.
pub(super) fn of_edge(cx: &mut Context, roster: &Roster, handed: &Handed, node: NodeId) {
    let Some(edge) = roster.by_edge().get(&node) else { return };
    let (mut terminals, mut upto) = (TerminalSet::new(), PushId::default());
    for (push, holders) in in_flight_to(cx, handed, &edge.bound) {
        terminals |= &holders;
        upto = push;
    }
    if !terminals.is_empty() {
        let body = CommandBody::ConnectionsLost { terminals, upto };
        cx.out.propose_until_applied(Command::own(body), Waiting::Nothing);
    }
}

/// Records terminals whose edge has yet to get its receipts committed, which a withdrawal may overtake: those that it
/// has resumed without, or one whose takeover has timed out.
pub(super) fn of_ended(cx: &mut Context, handed: &Handed, ended: &TerminalSet) {
    let receipt = |(push, terminals)| Receipt { push, outcome: Outcome::Unacknowledged, terminals };
    let all: Vec<_> = in_flight_to(cx, handed, ended).map(receipt).collect();
    for items in all.chunks(RECEIPTS_PER_COMMAND) {
        let body = CommandBody::RecordReceipts { items: items.to_vec(), steps: Vec::new() };
        cx.out.propose_until_applied(Command::own(body), Waiting::Nothing);
    }
}

/// Records a terminal whose CONNECT is about to end a session that is attached at an edge which has not resumed with
/// this leader.
pub(super) fn of_replaced_session(cx: &mut Context, roster: &Roster, no: TerminalNo, clean_start: bool) {
    if cx.tables.level() < Level::V0_4 || roster.edges.all_told() {
        return;
    }
    let is_unreported = cx.tables.session(no).is_some_and(|session| {
        session.detached_at_ms.is_none()
            && (clean_start || session.expiry_s == 0)
            && roster.edges.get(session.edge).is_some_and(|edge| !edge.told)
    });
    if is_unreported {
        let body = CommandBody::ConnectionsLost { terminals: TerminalSet::one(no), upto: cx.term.inherited };
        cx.out.propose_until_applied(Command::own(body), Waiting::Nothing);
    }
}

/// Returns nothing below level 9, where it cannot be logged.
fn in_flight_to<'a>(
    cx: &Context,
    handed: &'a Handed,
    terminals: &'a TerminalSet,
) -> impl Iterator<Item = (PushId, TerminalSet)> + use<'a> {
    let is_wanted = cx.tables.level() >= Level::V0_4 && !terminals.is_empty();
    let all = handed.iter().take_while(move |_| is_wanted);
    all.map(move |(push, holders)| (push, holders & terminals)).filter(|(_, holders)| !holders.is_empty())
}
