//! Tells edges which terminals are in their quiet hours, so that those terminals get no best-effort copies.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Feature, NodeId, PushId, TerminalSet,
    link::{Deliver, Mute},
    profile::ProfileDefaults,
    quiet::MINUTE_MS,
};

use crate::{
    leader::{context::Context, event::LinkId, roster::Roster},
    quiet,
};

/// A check of which terminals on an edge are in quiet hours is reused for up to 1 ms per this many terminals.
/// Otherwise a stream of pushes could keep the leader busy with checks.
const TERMINALS_PER_MS: u64 = 1_000;

/// The recent checks of which terminals are in quiet hours, kept for reuse. There is at most one per link and app.
#[derive(Debug, Default)]
pub(super) struct Mutes(BTreeMap<(LinkId, AppId), Checked>);

#[derive(Debug)]
struct Checked {
    terminals: TerminalSet,
    quiet: TerminalSet,
    defaults: ProfileDefaults,
    profile_changes: u64,
    until_ms: u64,
}

impl Mutes {
    /// Tells an edge which of its terminals in `app` are in quiet hours, and so must get no best-effort copy of `push`.
    /// Must be called right before the push is sent to that edge.
    pub(super) fn send(&mut self, cx: &mut Context, roster: &Roster, node: NodeId, app: AppId, push: PushId) {
        let Some(edge) = roster.edges.get(node).filter(|edge| edge.supports(Feature::QuietHours)) else {
            return;
        };
        let (Some(link), Some(at_edge)) = (edge.live_link(), roster.by_edge().get(&node)) else { return };
        let now_ms = cx.now.log_ms;
        self.0.retain(|_, checked| now_ms < checked.until_ms);
        let defaults = cx.tables.profile_defaults(app);
        let earlier = self.0.remove(&(link, app)).filter(|checked| checked.defaults == defaults);
        // Read the change counter before the profiles, so that the next push sees a change made in between.
        let (profile_changes, changed) =
            cx.tables.profile_changes(earlier.as_ref().map(|checked| checked.profile_changes));
        let (mut checked, is_addition) = match earlier.zip(changed) {
            Some((mut checked, changed)) => {
                // If a muted terminal's profile has changed, resend the whole set: an addition cannot unmute
                // it.
                let is_addition = checked.quiet.intersection_len(&changed) == 0;
                checked.terminals -= &changed;
                checked.quiet -= &changed;
                (Checked { profile_changes, ..checked }, is_addition)
            }
            None => {
                // Quiet hours begin and end on a full minute.
                let rest_of_minute_ms = MINUTE_MS - cx.tables.true_ms(now_ms) % MINUTE_MS;
                let until_ms = now_ms + rest_of_minute_ms.min(at_edge.bound.len().div_ceil(TERMINALS_PER_MS));
                let (terminals, quiet) = (TerminalSet::new(), TerminalSet::new());
                (Checked { terminals, quiet, defaults, profile_changes, until_ms }, false)
            }
        };
        let unchecked = at_edge.bound.clone() - &checked.terminals;
        let added = quiet::among(&cx.tables, app, &unchecked, now_ms);
        checked.terminals |= &unchecked;
        checked.quiet |= &added;
        let terminals = if is_addition { added } else { checked.quiet.clone() };
        self.0.insert((link, app), checked);
        cx.out.deliver(link, Deliver::Mute(Mute { push, app, terminals, is_addition }));
    }
}
