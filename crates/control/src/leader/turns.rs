//! Lets a periodic task, such as expiry, serve the apps round-robin. The items of one app keep their order.

use std::collections::VecDeque;

use cluster_proto::AppId;
use raft_store::CommandBody;
use tables::{DueApps, Queue, ROWS_PER_STEP_MAX};

use super::context::Context;

/// The most apps that share one step in which apply, not the leader, chooses the items.
const APPS_PER_STEP_MAX: usize = 64;

/// The round-robin position of one periodic task among the apps.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The next turn is that of the app after this one.
    last: Option<AppId>,
    due: DueApps,
}

impl Turns {
    /// Returns the apps found so far to have items in `queue` before `before_ms`, in the order of their turns. Returns
    /// a single `None`, which stands for all apps, if items are due but the queue is not yet indexed by app.
    pub(super) fn next_apps(&mut self, cx: &Context, queue: Queue, before_ms: u64) -> Vec<Option<AppId>> {
        let Some(mut apps) = cx.tables.apps_due(queue, before_ms, &mut self.due) else { return vec![None] };
        let served = apps.partition_point(|app| Some(*app) <= self.last);
        apps.rotate_left(served);
        apps.into_iter().map(Some).collect()
    }

    /// Chooses up to `limit` items for a step, from the `apps` in turn. `first(app, n)` returns an app's first `n`
    /// items. `rows_of` returns the cost of an item, or `None` if it needs a step of its own, which ends its app's
    /// turn.
    pub(super) fn take<T>(
        &mut self,
        apps: Vec<Option<AppId>>,
        limit: usize,
        first: impl Fn(Option<AppId>, usize) -> Vec<T>,
        rows_of: impl Fn(&T) -> Option<u64>,
    ) -> Vec<T> {
        let mut turns: VecDeque<_> = apps.into_iter().map(|app| (app, 0)).collect();
        let (mut items, mut rows) = (Vec::new(), 0);
        while items.len() < limit
            && rows < ROWS_PER_STEP_MAX
            && let Some((app, taken)) = turns.pop_front()
        {
            let (share, before) = ((limit - items.len()).div_ceil(turns.len() + 1), items.len());
            for item in first(app, taken + share).into_iter().skip(taken) {
                let Some(cost) = rows_of(&item).filter(|_| rows < ROWS_PER_STEP_MAX) else { break };
                rows += cost;
                items.push(item);
                self.last = app;
            }
            // The app may have more items, so give it another turn for the room that other apps leave.
            if items.len() == before + share {
                turns.push_back((app, taken + share));
            }
        }
        items
    }

    /// Returns the item of the first app for which `item_of` has one.
    pub(super) fn take_one<T>(
        &mut self,
        apps: Vec<Option<AppId>>,
        item_of: impl Fn(Option<AppId>) -> Option<T>,
    ) -> Option<T> {
        let (app, item) = apps.into_iter().find_map(|app| Some((app, item_of(app)?)))?;
        self.last = app;
        Some(item)
    }

    /// Returns the app whose turn is next among `apps`, which must be in ascending order.
    pub(super) fn next_of(&mut self, apps: &[AppId]) -> Option<AppId> {
        self.last = apps.iter().find(|app| Some(**app) > self.last).or(apps.first()).copied();
        self.last
    }

    /// Returns a command in which apply chooses the due items from several apps in turn, or `None` if nothing is due.
    /// `step` builds the inner command from those apps, and gets an empty slice if all apps are served together.
    pub(super) fn divide(
        &mut self,
        cx: &Context,
        queue: Queue,
        before_ms: u64,
        step: impl FnOnce(&[AppId]) -> CommandBody,
    ) -> Option<CommandBody> {
        let mut due = self.next_apps(cx, queue, before_ms);
        due.truncate(APPS_PER_STEP_MAX);
        self.last = *due.last()?;
        // A step may end after one costly item, so every app must sometimes be first. The digest serves as a
        // random number: a counter could cycle with the apps, and always choose the same one.
        let first = cx.tables.applied().digest as usize % due.len();
        due.rotate_left(first);
        let apps: Vec<_> = due.into_iter().flatten().collect();
        let body = step(&apps);
        Some(if apps.is_empty() { body } else { CommandBody::InTurns(apps, Box::new(body)) })
    }
}
