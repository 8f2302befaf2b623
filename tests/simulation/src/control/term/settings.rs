//! The leader's settings, which some runs change through the log, and the check that no purge uses outdated ones.

use cluster_proto::command::EventChange;
use control::Settings;
use net::Live;
use raft_store::CommandBody;
use tables::Tables;
use tokio::sync::watch;

use super::Term;
use crate::{
    context::Context,
    coverage::Branch,
    settings::{RETENTION, TTL_MAX, TTLS_MAX_MS},
};

/// Returns the settings as a node derives them from its tables.
pub(super) fn live(cx: &Context, tables: &Tables) -> Live<Settings> {
    let (tables, default_ms) = (tables.clone(), cx.profile.limits.retention_ms);
    Live::new(move || read(&tables, default_ms), watch::channel(()).1)
}

fn read(tables: &Tables, default_retention_ms: u64) -> Settings {
    let shared = tables.shared_settings();
    let number = |key| shared.get(key).and_then(|text| text.parse::<u64>().ok());
    let retention_ms = number(RETENTION).unwrap_or(default_retention_ms);
    Settings {
        ttl_max_ms: number(TTL_MAX).unwrap_or(TTLS_MAX_MS[0]),
        retention_ms,
        publish_retention_ms: retention_ms - 2_000,
        receipts_retention_ms: retention_ms,
        receipts_bytes_max: 1 << 20,
        timeouts: control::Timeouts::PRODUCTION,
    }
}

impl Term {
    /// Checks that a command of the leader deletes nothing that the settings in its tables keep.
    pub(super) fn check_purge(&self, cx: &mut Context, body: &CommandBody) {
        let default_ms = cx.profile.limits.retention_ms;
        let settings = || read(&self.tables, default_ms);
        let (before_ms, kept_ms) = match body {
            CommandBody::PurgePushes { settled_before_ms, .. } => {
                (settled_before_ms, settings().retention_ms)
            }
            CommandBody::PurgePublishes { settled_before_ms, .. } => {
                (settled_before_ms, settings().publish_retention_ms)
            }
            CommandBody::PurgeReceipts { before_ms, .. }
            | CommandBody::Events(EventChange::Purge { before_ms, .. }) => {
                (before_ms, settings().receipts_retention_ms)
            }
            _ => return,
        };
        if settings().retention_ms != default_ms {
            cx.reach(Branch::PurgedWithChangedRetention);
        }
        if before_ms + kept_ms > cx.time.wall_ms() {
            cx.oracle.fail("retention", format!("{body:?} deletes what is younger than {kept_ms} ms"));
        }
    }
}
