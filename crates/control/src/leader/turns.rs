//! Lets the apps take turns at work that becomes due with time. The items of one app keep their order.

use std::collections::VecDeque;

use cluster_proto::AppId;
use raft_store::CommandBody;
use tables::{DueApps, Queue, ROWS_PER_STEP_MAX};

use super::context::Context;

/// A step whose items apply chooses is divided among at most this many apps.
const APPS_PER_STEP_MAX: usize = 64;

/// The turns of one task.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The next turn is that of the app after this one.
    last: Option<AppId>,
    due: DueApps,
}

impl Turns {
    /// Returns apps with items before `before_ms`, in the order of their turns. `None` stands for all apps together.
    pub(super) fn next_apps(&mut self, cx: &Context, queue: Queue, before_ms: u64) -> Vec<Option<AppId>> {
        let Some(mut apps) = cx.tables.apps_due(queue, before_ms, &mut self.due) else { return vec![None] };
        let served = apps.partition_point(|app| Some(*app) <= self.last);
        apps.rotate_left(served);
        apps.into_iter().map(Some).collect()
    }

    /// Chooses up to `limit` items for a step. `first` returns so many of an app's first items, and `rows_of` the cost of
    /// one, or `None` if it needs a step of its own, which ends its app's turn.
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
            // Another turn uses the room that other apps leave.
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

    /// Gives the turn to one of `apps`, which must be ascending.
    pub(super) fn next_of(&mut self, apps: &[AppId]) -> Option<AppId> {
        self.last = apps.iter().find(|app| Some(**app) > self.last).or(apps.first()).copied();
        self.last
    }

    /// Returns a step whose items apply chooses, unless nothing is due. `step` gets the apps that take turns in it, or
    /// none if all are served together.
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
        // A step may end after one costly item, so any app may be the first. A counter could stay in step with the turns.
        let first = cx.tables.applied().digest as usize % due.len();
        due.rotate_left(first);
        let apps: Vec<_> = due.into_iter().flatten().collect();
        let body = step(&apps);
        Some(if apps.is_empty() { body } else { CommandBody::InTurns(apps, Box::new(body)) })
    }
}
