//! Checks that a collapse key takes effect, and only in the order of release.

use std::{collections::BTreeMap, ops::Bound};

use cluster_proto::{PushId, State, TerminalNo};
use tables::Tables;

use super::{
    ledger::Ledger,
    violation::{Checked, ensure},
};
use crate::{
    message::Key,
    plan::operation::{Manner, Push},
};

#[derive(Debug, Default)]
pub(super) struct Collapses {
    /// For each collapse key and terminal, its pushes by the id under which they were released.
    series: BTreeMap<(u32, TerminalNo), BTreeMap<PushId, Released>>,
    last_push: Option<PushId>,
    /// The pushes for which the leader has yet to replace others.
    marked: Vec<PushId>,
}

#[derive(Clone, Copy, Debug)]
struct Released {
    id: PushId,
    key: Key,
    is_urgent: bool,
}

impl Collapses {
    /// The ledger must have followed the entry.
    pub(super) fn follow(&mut self, ledger: &Ledger, tables: &Tables) -> Checked {
        // Every push and wave takes an id.
        let last_push = tables.applied().last_push;
        if self.last_push.replace(last_push) != Some(last_push) {
            self.add_releases(ledger, tables);
        }
        if self.series.is_empty() {
            return Ok(());
        }
        self.marked = tables.pushes_with_older_to_replace(usize::MAX);
        for (&(_, no), series) in &self.series {
            for (wave, older) in series {
                let mut later = series.range((Bound::Excluded(*wave), Bound::Unbounded)).map(|(_, it)| it);
                let logged = ledger.messages[&older.key].logged.as_ref();
                match logged.and_then(|logged| logged.members.get(&no)).map(|member| member.state) {
                    Some(State::Collapsed) => ensure(later.next().is_some(), "collapse", || {
                        format!("push {} is collapsed for {no}, but none was released after it", older.id)
                    })?,
                    Some(State::Pending) => {
                        later.try_for_each(|newer| self.check_replaced(tables, no, older, newer))?
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Returns a push for which the leader has yet to replace others, if there is one.
    pub(super) fn pending(&self) -> Option<String> {
        self.marked.first().map(|push| format!("push {push} has not replaced the older ones"))
    }

    fn add_releases(&mut self, ledger: &Ledger, tables: &Tables) {
        for (key, sent) in &ledger.messages {
            let Some(Push { manner: Manner::Collapse(collapse_key), is_urgent, .. }) = sent.push else {
                continue;
            };
            let Some((logged, id)) = sent.logged.as_ref().and_then(|it| Some((it, it.id?))) else { continue };
            for no in logged.members.keys() {
                let series = self.series.entry((collapse_key, *no)).or_default();
                if series.values().all(|known| known.id != id)
                    && let Some(wave) = tables.dispatched_to(id, *no)
                {
                    series.insert(wave, Released { id, key: *key, is_urgent });
                }
            }
        }
    }

    /// `older` is pending, so its edge must have been asked for it, unless `newer` does not replace it.
    fn check_replaced(&self, tables: &Tables, no: TerminalNo, older: &Released, newer: &Released) -> Checked {
        let may_be_held = older.is_urgent && !newer.is_urgent && tables.has_quiet_hours();
        let replaces = !may_be_held
            && !self.marked.contains(&newer.id)
            && matches!(tables.state_of(newer.id, no), Some(State::Pending | State::Sent | State::Delivered));
        let is_stopped = || {
            tables.collapsing(older.id).contains(no)
                || tables.push(older.id).is_none_or(|push| push.withdrawn.is_some())
        };
        ensure(!replaces || is_stopped(), "collapse", || {
            format!("push {} is still owed to {no}, although push {} replaces it", older.id, newer.id)
        })
    }
}
