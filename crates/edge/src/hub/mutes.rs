//! Keeps the terminals whose best-effort subscriptions must not receive the next push. They are either in
//! their quiet hours ([`Mute`]), or in the push's audience but not among the targets of its frame.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{AppId, PushId, TerminalSet, link::Mute};

/// The muted terminals, in at most one set per app. The first frame for an app on a new link replaces its set.
#[derive(Debug, Default)]
pub(super) struct Mutes {
    by_app: BTreeMap<AppId, Arc<TerminalSet>>,
    next: Option<(PushId, AppId)>,
    other_audience: Option<(PushId, TerminalSet)>,
}

impl Mutes {
    pub(super) fn update(&mut self, Mute { push, app, terminals, is_addition }: Mute) {
        self.next = Some((push, app));
        if !is_addition {
            self.by_app.remove(&app);
        }
        if !terminals.is_empty() {
            *Arc::make_mut(self.by_app.entry(app).or_default()) |= &terminals;
        }
    }

    /// Returns the terminals that are muted for a push that has just arrived.
    pub(super) fn take(&mut self, push: PushId) -> Option<Arc<TerminalSet>> {
        let (_, app) = self.next.take().filter(|(next, _)| *next == push)?;
        self.by_app.get(&app).cloned()
    }

    pub(super) fn set_other_audience(&mut self, push: PushId, terminals: TerminalSet) {
        self.other_audience = Some((push, terminals));
    }

    /// Returns the terminals that are in the audience of a push that has just arrived, but not among its targets.
    pub(super) fn take_other_audience(&mut self, push: PushId) -> Option<Arc<TerminalSet>> {
        let (_, terminals) = self.other_audience.take().filter(|(next, _)| *next == push)?;
        Some(Arc::new(terminals))
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::TerminalNo;

    use super::*;

    #[test]
    fn a_frame_extends_or_replaces_the_set_of_its_app_and_mutes_one_push() {
        let mut mutes = Mutes::default();
        for (no, app, is_addition, len) in
            [(1, 1, false, 1), (2, 2, false, 1), (3, 1, true, 2), (4, 1, false, 1)]
        {
            let terminals = TerminalSet::one(TerminalNo(no));
            mutes.update(Mute { push: PushId(7), app: AppId(app), terminals, is_addition });
            assert_eq!(mutes.take(PushId(7)).unwrap().len(), len);
            assert_eq!(mutes.take(PushId(8)), None);
        }
    }
}
