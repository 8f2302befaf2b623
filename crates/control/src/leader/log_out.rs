//! Handles a logout, which cancels a list of pushes for one terminal. A recall, in contrast, cancels one push for all
//! terminals.

use std::cmp::Reverse;

use cluster_proto::{PushId, TerminalNo, TerminalSet, command::TerminalChange, link::Deliver};
use raft_store::{Command, CommandBody, ProposeError};
use tables::Applied;
use tokio::sync::oneshot;

use super::{
    event::ProposalResult,
    output::{LoggingOut, Waiting},
    recall::Recaller,
};

impl Recaller<'_> {
    /// Proposes a logout that lists which of `pushes` are in flight, or replies with an error. Once it is proposed, all
    /// of `pushes` are withheld from the terminal until the outcome is known.
    pub(super) fn log_out(
        &mut self,
        no: TerminalNo,
        pushes: Vec<PushId>,
        reply: oneshot::Sender<ProposalResult>,
    ) {
        let refusal = match self.flight.is_known() {
            false => ProposeError::NotLeader { leader: None },
            true if !self.withheld.begin_log_out(no, pushes.iter().copied().collect()) => ProposeError::Full,
            true => {
                let is_held =
                    |id: &PushId| self.flight.roster.is_bound(no) && self.flight.handed.holds(*id, no);
                let held_as = |push| (push, self.cx.tables.dispatched_as(push).into_iter().find(is_held));
                let pushes = pushes.into_iter().map(held_as).collect();
                let out = LoggingOut { no, pushes, reply, unknown: None };
                return self.cx.out.propose(command(&out), Waiting::LoggedOut(out));
            }
        };
        // The caller may have stopped waiting.
        let _ = reply.send(Err(refusal));
    }

    /// Handles the result of a logout, and retries it if its outcome is unknown. Returns the pushes that are not
    /// withheld any more.
    pub(super) fn logged_out(&mut self, mut out: LoggingOut, result: ProposalResult) -> Vec<PushId> {
        if let (Err(_), Some(why)) = (&result, out.unknown) {
            // The retries may last as long as an outage, so the caller does not wait for them.
            let _ =
                std::mem::replace(&mut out.reply, oneshot::channel().0).send(Err(ProposeError::Unknown(why)));
            self.cx.out.propose_until_applied(command(&out), Waiting::LoggedOut(out));
            return Vec::new();
        }
        if let Err(ProposeError::Unknown(why)) = result {
            out.unknown = Some(why);
            self.cx.out.propose(command(&out), Waiting::LoggedOut(out));
            return Vec::new();
        }
        let LoggingOut { no, pushes, reply, unknown } = out;
        self.withheld.end_log_out(no);
        let roster = self.flight.roster;
        if let Some(link) =
            roster.edge_of(no).and_then(|edge| roster.edges.link(edge)).filter(|_| result.is_ok())
        {
            // Withdraw from the back of the queue first. Withdrawing the front push would let the edge write the next.
            let mut held: Vec<_> = pushes.iter().filter_map(|(_, held_as)| *held_as).collect();
            held.sort_by_cached_key(|push| (self.cx.tables.is_urgent(*push), Reverse(*push)));
            for push in held {
                self.cx.out.deliver(link, Deliver::Withdraw { push, targets: TerminalSet::one(no) });
            }
        }
        // If a retry cancelled nothing, the first attempt may have been committed. Report the outcome as
        // unknown, because a count of 0 could be wrong.
        let unknown = unknown.filter(|_| matches!(result, Ok(Applied::Changed { changed: 0, .. })));
        let _ = reply.send(unknown.map_or(result, |why| Err(ProposeError::Unknown(why))));
        pushes.into_iter().map(|(push, _)| push).collect()
    }
}

fn command(out: &LoggingOut) -> Command {
    let pushes = out.pushes.iter().map(|(push, held_as)| (*push, held_as.is_some())).collect();
    Command::own(CommandBody::Terminal(TerminalChange::LogOut { no: out.no, pushes }))
}
