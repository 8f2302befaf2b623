//! Stands for the task that posts to the fallback webhook: it reads the product's stream, and commits its cursor.

use cluster_proto::{AppId, receipts::Feed};
use raft_store::{Command, CommandBody};

use super::{Proposer, Term};
use crate::context::Context;

impl Term {
    pub(super) fn post_hand_overs(&mut self, cx: &mut Context) {
        let app = AppId::DEFAULT;
        let Some(webhook) = self.tables.webhook(app, Feed::Fallback) else { return };
        let from = self.posted_upto.unwrap_or(webhook.place);
        // Short pages end within a batch.
        let page = self.tables.hand_overs(from, [1, 2, 100][cx.time.below(3, "page") as usize]);
        for item in &page.items {
            cx.note(|| format!("term {} posts {item:?}", self.number));
            cx.oracle.posted(self.number, item);
        }
        self.posted_upto = Some(page.next);
        if page.next != webhook.place && cx.time.below(5, "cursor") == 0 {
            let body = CommandBody::AdvanceWebhook {
                app,
                generation: webhook.generation,
                place: page.next,
                is_gone: false,
            };
            self.propose(cx, &[Command::own(body)], vec![Proposer::Webhook]);
        }
    }
}
