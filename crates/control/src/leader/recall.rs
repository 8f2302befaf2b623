//! Recalls (cancels) a push, because an API caller asks for it or because its staged roll-out was halted.

use cluster_proto::{AppId, PushId, TerminalNo, TerminalSet, audit::Act, link::Deliver};
use raft_store::{Command, CommandBody, ProposeError};
use tables::{Applied, Refusal};
use tokio::sync::oneshot;

use super::{
    context::Context, event::Answer, in_flight::InFlightPushes, output::Waiting, withheld::Withheld,
};

/// What a recall reads and changes.
pub(super) struct Recaller<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) flight: InFlightPushes<'a>,
    pub(super) withheld: &'a mut Withheld,
}

impl Recaller<'_> {
    /// Recalls a push: whoever may hold it is asked, all others are settled when this is committed.
    pub(super) fn cancel(
        &mut self,
        app: AppId,
        push: PushId,
        act: Option<Act>,
        reply: oneshot::Sender<Answer>,
    ) {
        if !self.flight.is_known() {
            // Some edge has not said yet what it holds. The caller tries again; one that left needs no answer.
            let _ = reply.send(Err(ProposeError::NotLeader { leader: None }));
            return;
        }
        // Nothing is kept back before it is known whose push it is. By its own id: that of a wave means all of it.
        let Some((_, push)) = self.cx.tables.whole_push(push).filter(|(of, _)| *of == app) else {
            let _ = reply.send(Ok(Applied::Refused(Refusal::UnknownPush(push))));
            return;
        };
        let command = self.begin(app, push, act);
        self.cx.out.propose(command, Waiting::Cancelled(push, reply));
    }

    /// Recalls at most `limit` roll-outs that went badly, and returns whether more should follow at once.
    pub(super) fn recall_halted(&mut self, limit: usize) -> bool {
        if !self.flight.is_known() {
            return false;
        }
        let mut halted = self.cx.tables.halted(limit + 1);
        let has_more = halted.len() > limit;
        halted.truncate(limit);
        halted.retain(|(_, push)| !self.withheld.is_recalling(*push));
        for &(app, push) in &halted {
            let command = self.begin(app, push, None);
            self.cx.out.propose(command, Waiting::Recalled(push));
        }
        has_more && !halted.is_empty()
    }

    /// Removes pushes that the inbox has delivered from the terminal's MQTT queue. They are no longer pending, so a later
    /// recall or logout would leave them there. The edge's receipts for them change no state (I4).
    pub(super) fn withdraw_delivered(&mut self, no: TerminalNo, waves: &[PushId]) {
        let (roster, targets) = (self.flight.roster, TerminalSet::one(no));
        let link = roster.edge_of(no).and_then(|edge| roster.edges.link(edge));
        for &push in waves {
            self.flight.handed.settle(push, &targets);
            if let Some(link) = link {
                self.cx.out.deliver(link, Deliver::Withdraw { push, targets: targets.clone() });
            }
        }
    }

    /// Who has it is decided here: until the outcome is known it is handed to nobody else.
    fn begin(&mut self, app: AppId, push: PushId, act: Option<Act>) -> Command {
        self.withheld.begin_recall(push);
        let in_flight = self.flight.holders(&self.cx.tables, push);
        Command::own(CommandBody::CancelPush { app, push, in_flight }.audited(act))
    }

    /// Returns whether the outcome of the recall is known now. Once it is committed the tables say so; if it failed, the
    /// push is handed out as if nothing had been.
    pub(super) fn answered(&mut self, push: PushId, result: &Answer) -> bool {
        if matches!(result, Err(ProposeError::Unknown(_)))
            && let Some((app, _)) = self.cx.tables.whole_push(push)
        {
            // It may still be committed, with who had it then: asked again until that is certain.
            let command = self.begin(app, push, None);
            self.cx.out.propose_until_applied(command, Waiting::Recalled(push));
        }
        let is_done = *result == Ok(Applied::Done);
        let is_decided = self.withheld.end_recall(push, is_done);
        if is_decided && !is_done {
            // Shares left it out meanwhile.
            self.flight.shares.read_again_from(push);
        }
        is_decided
    }
}
