//! Stands for the task that posts to the fallback webhook: it reads the product's stream, and commits its cursor.
//! From level 9 it also stands for an operator, who sets a budget and pauses the posts.

use cluster_proto::{
    AppId, Level,
    fallback::{FallbackBudget, FallbackChange},
    receipts::{Feed, StreamCursor},
};
use raft_store::{Command, CommandBody};

use super::{Proposer, Term};
use crate::{context::Context, coverage::Branch};

const PERIOD_MS: u64 = 1_000;
const OUTAGE_WAIT_MS: u64 = 2_000;

impl Term {
    pub(super) fn post_hand_overs(&mut self, cx: &mut Context) {
        let app = AppId::DEFAULT;
        let Some(webhook) = self.tables.webhook(app, Feed::Fallback) else { return };
        let from = self.posted_upto.unwrap_or(webhook.cursor);
        // Short pages end within a batch.
        let page = self.tables.hand_overs(from, [1, 2, 100][cx.time.below(3, "page") as usize]);
        for item in &page.items {
            cx.note(|| format!("term {} posts {item:?}", self.number));
            cx.oracle.posted(self.number, item);
        }
        self.posted_upto = Some(page.next);
        if self.tables.level() >= Level::V0_4 {
            let changes = [self.admission(cx, from, page.next), self.operator_change(cx, page.next)];
            for change in changes.into_iter().flatten() {
                self.propose(cx, &[Command::own(CommandBody::Fallback(change))], vec![Proposer::Webhook]);
            }
        }
        if page.next != webhook.cursor && cx.time.below(5, "cursor") == 0 {
            let body = CommandBody::AdvanceWebhook {
                app,
                generation: webhook.generation,
                place: page.next,
                is_gone: false,
            };
            self.propose(cx, &[Command::own(body)], vec![Proposer::Webhook]);
        }
    }

    fn admission(&self, cx: &mut Context, from: StreamCursor, next: StreamCursor) -> Option<FallbackChange> {
        let room = self.tables.room_for_hand_overs(next, cx.time.wall_ms()).filter(|_| next == from)?;
        if room == 0 {
            cx.reach(Branch::FallbackBudgetUsedUp);
        }
        (room > 0).then_some(FallbackChange::Admit(next))
    }

    /// The budget follows the backlog, so that it is often used up and every run still settles.
    fn operator_change(&self, cx: &mut Context, place: StreamCursor) -> Option<FallbackChange> {
        let (app, dice) = (place.app(), cx.time.below(20, "operator"));
        let gate = self.tables.fallback_gate(app);
        if gate.paused_at_ms.is_some() {
            cx.reach(Branch::FallbackPaused);
            return (dice < 5).then_some(FallbackChange::SetPaused(app, false));
        }
        let waiting = self.tables.waiting_hand_overs(place, 100).items;
        if gate.budget.is_none() || (waiting > 0 && dice < 4) {
            let budget = FallbackBudget { items: 2 + waiting / 2, period_ms: PERIOD_MS };
            let (budget, outage_wait_ms) = (Some(Some(budget)), Some(Some(OUTAGE_WAIT_MS)));
            return Some(FallbackChange::Update { app, budget, outage_wait_ms });
        }
        (waiting > 0 && dice == 4).then_some(FallbackChange::SetPaused(app, true))
    }
}
