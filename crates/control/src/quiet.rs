//! Finds the terminals in their quiet hours, from the tables and this node's zone database. All times are log time.

use cluster_proto::{AppId, TerminalNo, TerminalSet, quiet::MINUTE_MS};
use fabric_core::quiet::local_minute;
use tables::Tables;

const REVIEW_INTERVAL_MIN_MS: u64 = 1_000;

pub(crate) fn is_quiet(tables: &Tables, app: AppId, no: TerminalNo, now_ms: u64) -> bool {
    let Some((hours, zone)) = tables.quiet_hours_of(app, no) else { return false };
    hours.minutes_left(local_minute(&zone, tables.true_ms(now_ms))).is_some()
}

/// Returns those of `terminals` that are in their quiet hours.
pub(crate) fn among(tables: &Tables, app: AppId, terminals: &TerminalSet, now_ms: u64) -> TerminalSet {
    recently_among(tables, app, terminals, now_ms, 0)
}

/// Like [`among`], but includes terminals whose quiet hours ended in the last `minutes`.
pub(crate) fn recently_among(
    tables: &Tables,
    app: AppId,
    terminals: &TerminalSet,
    now_ms: u64,
    minutes: u16,
) -> TerminalSet {
    if !tables.app_has_quiet_hours(app) {
        return TerminalSet::new();
    }
    let true_ms = tables.true_ms(now_ms);
    tables.quiet_among(app, terminals, minutes, |zone| local_minute(zone, true_ms))
}

/// Returns when to review `held` terminals again, if a review begins now. Quiet hours end on a full minute; in between,
/// reviews look for changed settings at about a thousand terminals a second.
pub(crate) fn next_review_ms(tables: &Tables, now_ms: u64, held: u64) -> u64 {
    now_ms + held.max(REVIEW_INTERVAL_MIN_MS).min(MINUTE_MS - tables.true_ms(now_ms) % MINUTE_MS)
}
