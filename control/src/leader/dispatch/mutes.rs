//! Tells edges which terminals are in their quiet hours, because only an edge knows its best-effort subscribers.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Level, NodeId, PushId, TerminalSet,
    link::{Deliver, Mute},
    quiet::MINUTE_MS,
};

use crate::{
    leader::{context::Context, event::LinkId, roster::Roster},
    quiet,
};

/// A check of all terminals of an edge is reused for a millisecond per this many, so that a stream of pushes cannot keep
/// the leader busy with it.
const TERMINALS_PER_MS: u64 = 1_000;

/// The checks that can be reused, at most one per link and app.
#[derive(Debug, Default)]
pub(super) struct Mutes(BTreeMap<(LinkId, AppId), Checked>);

#[derive(Debug)]
struct Checked {
    terminals: TerminalSet,
    until_ms: u64,
}

impl Mutes {
    /// Must be called right before the push is sent to that edge.
    pub(super) fn send(&mut self, cx: &mut Context, roster: &Roster, node: NodeId, app: AppId, push: PushId) {
        let Some(edge) = roster.edges.get(node).filter(|edge| edge.speaks(Level::V0_3)) else { return };
        let (Some(link), Some(at_edge)) = (edge.live_link(), roster.by_edge().get(&node)) else { return };
        let now_ms = cx.now.wall_ms;
        self.0.retain(|_, checked| now_ms < checked.until_ms);
        let is_addition = self.0.contains_key(&(link, app));
        let checked = self.0.entry((link, app)).or_insert_with(|| {
            // Quiet hours begin and end on a full minute.
            let rest_of_minute_ms = MINUTE_MS - cx.tables.true_ms(now_ms) % MINUTE_MS;
            let until_ms = now_ms + rest_of_minute_ms.min(at_edge.bound.len() / TERMINALS_PER_MS);
            Checked { terminals: TerminalSet::new(), until_ms }
        });
        let unchecked = at_edge.bound.clone() - &checked.terminals;
        checked.terminals |= &unchecked;
        let terminals = quiet::among(&cx.tables, app, &unchecked, now_ms);
        cx.out.deliver(link, Deliver::Mute(Mute { push, app, terminals, is_addition }));
    }
}
