//! Reports the terminals and shares whose backlogs are full, as findings and in the log.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{AppId, TerminalId};
use health::{Checks, Kind};
use tables::{FullBacklog, Occurrences};

use crate::services::Services;

/// A drop is reported for this long.
const DROPS_REPORTED_MS: u64 = 3_600_000;
/// A refusal is reported for this long, which is enough for the alert to fire.
const REFUSALS_REPORTED_MS: u64 = 600_000;
/// Publishers count as slowed for this long after the last delay began: twice the longest delay.
const DELAYS_REPORTED_MS: u64 = 10_000;
/// A backlog that stays full is logged this often.
const LOGGED_EVERY_MS: u64 = 60_000;
/// Stands for the consumers of an app for whose names there is no room.
const OTHERS: &str = "(other consumers)";

/// The totals in the last log lines of each consumer.
#[derive(Debug, Default)]
pub(super) struct Logged(BTreeMap<(AppId, Option<TerminalId>), [Line; 3]>);

#[derive(Clone, Copy, Debug, Default)]
struct Line {
    count: u64,
    next_at_ms: u64,
}

impl Line {
    /// Returns how many are new, if a line is due.
    fn take(&mut self, total: Occurrences, now_ms: u64) -> Option<u64> {
        // The total restarts if the consumer has lost its place among the named ones.
        let new = total.count.checked_sub(self.count).unwrap_or(total.count);
        (new > 0 && now_ms >= self.next_at_ms).then(|| {
            *self = Self { count: total.count, next_at_ms: now_ms + LOGGED_EVERY_MS };
            new
        })
    }
}

impl Services {
    /// Only the leader reports, but every control node keeps count, so that a new leader logs only what is new.
    pub(super) fn review_backlogs(&self, checks: &mut Checks, apps: &BTreeMap<AppId, String>, leads: bool) {
        let now_ms = self.group().now_ms();
        let mut logged = self.review.logged_backlogs.lock();
        let mut before = std::mem::take(&mut logged.0);
        for backlog in self.tables.full_backlogs(now_ms.saturating_sub(DROPS_REPORTED_MS)) {
            let Some(app) = apps.get(&backlog.app) else { continue };
            let key = (backlog.app, backlog.consumer.clone());
            let mut lines = before.remove(&key).unwrap_or_default();
            let totals = [backlog.dropped, backlog.refused, backlog.delayed];
            let new = std::array::from_fn(|at| lines[at].take(totals[at], now_ms));
            logged.0.insert(key, lines);
            if leads {
                let consumer = backlog.consumer.as_ref().map_or(OTHERS, TerminalId::as_str);
                log(app, consumer, new);
                report(checks, app, consumer, &backlog, now_ms);
            }
        }
    }
}

fn log(app: &str, consumer: &str, [dropped, refused, delayed]: [Option<u64>; 3]) {
    if let Some(pushes) = dropped {
        tracing::warn!(
            app,
            consumer,
            pushes,
            "a backlog is full, and accepted pushes were dropped as over-quota"
        );
    }
    if let Some(pushes) = refused {
        tracing::warn!(app, consumer, pushes, "a backlog is full, and pushes to its topics were refused");
    }
    if let Some(pushes) = delayed {
        tracing::info!(app, consumer, pushes, "a backlog is full, and its publishers are slowed");
    }
}

fn report(checks: &mut Checks, app: &str, consumer: &str, backlog: &FullBacklog, now_ms: u64) {
    let recent = |total: Occurrences, within_ms: u64| {
        let ago_ms = now_ms.saturating_sub(total.last_at_ms);
        (total.count > 0 && ago_ms < within_ms)
            .then(|| format!("{}, last {} min ago", total.count, ago_ms / 60_000))
    };
    if let Some(dropped) = recent(backlog.dropped, DROPS_REPORTED_MS) {
        let why = format!("accepted pushes dropped as over-quota: {dropped}");
        checks.get(Kind::BacklogDrops, app, consumer).failed_for(Duration::ZERO, why);
    }
    if let Some(refused) = recent(backlog.refused, REFUSALS_REPORTED_MS) {
        checks.get(Kind::BacklogFull, app, consumer).warning(format!("pushes refused: {refused}"));
    } else if recent(backlog.delayed, DELAYS_REPORTED_MS).is_some() {
        checks.get(Kind::BacklogFull, app, consumer).failed("it is full, and its publishers are slowed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_are_logged_at_once_and_then_once_a_minute_without_losing_count() {
        let mut line = Line::default();
        let rounds = [(0, 0), (3, 1), (5, 2), (9, 60), (9, 61), (9, 200), (2, 201)];
        let logged = rounds.map(|(count, s)| line.take(Occurrences { count, last_at_ms: 0 }, s * 1_000));
        assert_eq!(logged, [None, Some(3), None, None, Some(6), None, Some(2)]);
    }
}
