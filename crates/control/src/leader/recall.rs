//! Recalls (cancels) a push, because an API caller asks for it or because its staged release was halted.

use cluster_proto::{AppId, PushId, TerminalNo, TerminalSet, audit::Act, link::Deliver};
use raft_store::{Command, CommandBody, ProposeError};
use tables::{Applied, Refusal};
use tokio::sync::oneshot;

use super::{
    context::Context, event::ProposalResult, in_flight::InFlightPushes, output::Waiting, withheld::Withheld,
};

pub(super) struct Recaller<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) flight: InFlightPushes<'a>,
    pub(super) withheld: &'a mut Withheld,
}

impl Recaller<'_> {
    /// Proposes a recall. Its commit settles the push, except for the terminals that have it in flight.
    pub(super) fn cancel(
        &mut self,
        app: AppId,
        push: PushId,
        act: Option<Act>,
        reply: oneshot::Sender<ProposalResult>,
    ) {
        if !self.flight.is_known() {
            // The command must list the terminals that have the push in flight, so fail until they are known.
            let _ = reply.send(Err(ProposeError::NotLeader { leader: None }));
            return;
        }
        // Check the app before withholding anything. The id of a wave stands for its whole push.
        let Some((_, push)) = self.cx.tables.app_and_own_id(push).filter(|(of, _)| *of == app) else {
            let _ = reply.send(Ok(Applied::Refused(Refusal::UnknownPush(push))));
            return;
        };
        let command = self.begin(app, push, act);
        self.cx.out.propose(command, Waiting::Cancelled(push, reply));
    }

    /// Recalls at most `limit` pushes whose staged release was halted, and returns whether more should follow at once.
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

    /// Withdraws pushes from a terminal's MQTT queue after the terminal has received them through its inbox. They are
    /// no longer pending, so a later recall or logout would leave them in the queue. The edge's receipts for them
    /// change no state (I4).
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

    /// Starts withholding `push`, and returns the recall command, which lists the terminals that have it in flight.
    fn begin(&mut self, app: AppId, push: PushId, act: Option<Act>) -> Command {
        self.withheld.begin_recall(push);
        let in_flight = self.flight.holders(&self.cx.tables, push);
        Command::own(CommandBody::CancelPush { app, push, in_flight }.audited(act))
    }

    /// Handles the result of a recall, and returns whether its outcome is now known. After a commit, the tables keep
    /// the push from being sent. After a definite failure, the push is delivered as usual.
    pub(super) fn answered(&mut self, push: PushId, result: &ProposalResult) -> bool {
        if matches!(result, Err(ProposeError::Unknown(_)))
            && let Some((app, _)) = self.cx.tables.app_and_own_id(push)
        {
            // The command may still be committed with its in-flight set, so keep withholding until a retry is applied.
            let command = self.begin(app, push, None);
            self.cx.out.propose_until_applied(command, Waiting::Recalled(push));
        }
        let is_done = *result == Ok(Applied::Done);
        let is_decided = self.withheld.end_recall(push, is_done);
        if is_decided && !is_done {
            // Shares skipped the push while it was withheld.
            self.flight.shares.read_again_from(push);
        }
        is_decided
    }
}
