//! Reports the health that a control node derives from the tables and from the leader's state.
//!
//! Each round lists its subjects afresh, so a subject disappears when it is removed or this node stops leading.
//!
//! - `outbound`: bridges, webhooks and push services.
//! - `fallbacks`: fallbacks that are paused, over their budget or held.
//! - `backlogs`: terminals and shares whose backlogs are full.
//! - `cluster`: lost and outdated edges, the age of the last backup, and nodes of another cluster.
//! - `tokens`: API tokens that expire soon. These have slower rounds of their own.

mod backlogs;
mod cluster;
mod fallbacks;
mod outbound;
mod tokens;

use std::{sync::Arc, time::Duration};

use health::{Check, Checks, Kind};
use net::Live;
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::cluster::RELINK_EDGES;
use super::Services;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Work that grows with the tables rests this many times as long as it took, so it uses about 2 % of a core.
const REST_FACTOR: u32 = 49;

/// The thresholds that an operator can set. Zero disables a check.
#[derive(Clone, Copy, Debug, Default)]
pub struct HealthOptions {
    /// The last backup may be this old.
    pub backup_age_max: Duration,
    /// An API token is reported this long before it expires.
    pub token_notice: Duration,
    /// A lost edge is reported for this long.
    pub lost_edge_retention: Duration,
}

#[derive(Debug)]
pub(super) struct Review {
    options: Live<HealthOptions>,
    checks: Mutex<Checks>,
    logged_backlogs: Mutex<backlogs::Logged>,
}

impl Default for Review {
    fn default() -> Self {
        Self {
            options: HealthOptions::default().into(),
            checks: Mutex::default(),
            logged_backlogs: Mutex::default(),
        }
    }
}

impl Services {
    pub(crate) fn with_health_options(self, options: Live<HealthOptions>) -> Self {
        Self { review: Arc::new(Review { options, ..Review::default() }), ..self }
    }

    /// Never ends.
    pub(crate) async fn keep_reviewing(self) {
        let progress = Check::new(Kind::Task, "review");
        let rounds = async {
            let mut pause = PAUSE_MIN;
            loop {
                tokio::time::sleep(pause).await;
                let (_step, began) = (progress.step(), Instant::now());
                self.review_health().await;
                pause = (began.elapsed() * REST_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
            }
        };
        tokio::join!(rounds, self.keep_reviewing_tokens());
    }

    /// Runs one round.
    pub(super) async fn review_health(&self) {
        let leads = self.control.leadership().borrow().is_leader;
        let places = if leads { self.control.bridges().await } else { Vec::new() };
        let edges = if leads { self.control.edge_infos().await } else { Vec::new() };
        let services = self.clone();
        let round = self.read_long(move |tables| {
            // Every report asks for a round, and those of many callers must not queue up without bound.
            let Some(mut checks) = services.review.checks.try_lock_for(PAUSE_MIN) else { return };
            let checks = &mut *checks;
            let apps = tables.apps().into_iter().collect();
            // A pause after a restore has its own finding.
            let calls_out = leads && !tables.is_outbound_paused();
            services.review_wakes(checks, &apps, calls_out);
            services.review_backlogs(checks, &apps, leads);
            if calls_out {
                services.review_bridges(checks, &apps, &places);
                services.review_webhooks(checks, &apps);
            }
            if leads {
                services.review_bridge_losses(checks, &apps);
                services.review_fallbacks(checks, &apps);
                services.review_members(checks);
                services.review_edges(checks);
                services.review_old_edges(checks, &edges);
                services.review_backups(checks);
            }
            checks.sweep();
        });
        // This fails only while the node stops.
        let _ = round.await;
    }
}
