//! The configuration that is in effect on this node: its own, combined with the cluster's settings.

mod adoption;
mod fingerprints;
mod history;
mod keeper;

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use cluster_proto::settings::{NodeSettings, SharedSettings};
use control::{ControlHandle, Timeouts};
use net::{Live, tls::Reload};
use parking_lot::Mutex;
use raft_store::{ControlGroup, TablesPoll};
use tables::Tables;
use tokio::{sync::watch, task::JoinHandle};

use self::history::Minimums;
use super::millis;
use crate::config::Config;

/// How soon a task that waits for a change on a control node notices it.
const POLL_EVERY: Duration = Duration::from_millis(250);

/// A handle to the settings of this node. It is cheap to clone.
#[derive(Clone)]
pub(super) struct Settings(Arc<Inner>);

struct Inner {
    own: Config,
    /// On a control node, the source of the cluster's settings.
    tables: OnceLock<Tables>,
    /// The cluster's settings as last seen, and the configuration that results from them.
    current: Mutex<(Arc<SharedSettings>, Arc<Config>)>,
    changes: watch::Sender<()>,
    report: watch::Sender<NodeSettings>,
    history: Mutex<Arc<Minimums>>,
}

impl Settings {
    pub(super) fn new(own: Config) -> anyhow::Result<Self> {
        let report = watch::Sender::new(own.report().map_err(anyhow::Error::msg)?);
        let current = Mutex::new((Arc::default(), Arc::new(own.clone())));
        Ok(Self(Arc::new(Inner {
            own,
            tables: OnceLock::new(),
            current,
            changes: watch::Sender::new(()),
            report,
            history: Mutex::new(Arc::new(Minimums::without_reports())),
        })))
    }

    /// Returns the configuration that is in effect.
    pub(super) fn effective(&self) -> Arc<Config> {
        // The tables are read under the lock, so that a slow caller cannot bring back older settings.
        let mut current = self.0.current.lock();
        if let Some(shared) = self.0.tables.get().map(Tables::shared_settings) {
            self.update(&mut current, shared);
        }
        current.1.clone()
    }

    /// Returns the cluster's settings as of the last call of [`Self::effective`].
    pub(super) fn shared(&self) -> Arc<SharedSettings> {
        self.0.current.lock().0.clone()
    }

    /// Returns a value that follows the configuration that is in effect.
    pub(super) fn live<T: 'static>(&self, derive: impl Fn(&Config) -> T + Send + Sync + 'static) -> Live<T> {
        let settings = self.clone();
        Live::new(move || derive(&settings.effective()), self.0.changes.subscribe())
    }

    /// Returns the settings that this node applies while it leads.
    pub(super) fn of_leader(&self, timeouts: Timeouts) -> Live<control::Settings> {
        let settings = self.clone();
        let read = move || {
            // Read first, because the minimums fall only after the cluster has adopted a value.
            let minimums = settings.0.history.lock().clone();
            settings.effective();
            let (shared, config) = settings.0.current.lock().clone();
            let kept = |key, amount: u64| {
                let is_default = config.origin_of(key).is_none() && shared.get(key).is_none();
                if is_default && config.cluster.share_settings {
                    amount.max(minimums.get(key))
                } else {
                    amount
                }
            };
            let retention_ms = kept("push.retention", millis(config.push.retention));
            let publish_retention_ms = config.push.publish_retention.map_or(retention_ms, millis);
            control::Settings {
                ttl_max_ms: millis(config.push.ttl_max),
                retention_ms,
                publish_retention_ms: kept("push.publish_retention", publish_retention_ms),
                receipts_retention_ms: kept("receipts.retention", millis(config.receipts.retention)),
                receipts_bytes_max: kept("receipts.bytes_max", config.receipts.bytes_max.0),
                timeouts,
            }
        };
        Live::new(read, self.0.changes.subscribe())
    }

    /// Returns what this node's own configuration sets, for the leader. It changes when a file of CAs is reloaded.
    pub(super) fn report(&self) -> watch::Receiver<NodeSettings> {
        self.0.report.subscribe()
    }

    /// Takes the cluster's settings from the link. A control node ignores them, because it has the tables.
    pub(super) fn received(&self, shared: Arc<SharedSettings>) {
        if !self.0.own.node.roles.control {
            self.update(&mut self.0.current.lock(), shared);
        }
    }

    /// Takes the cluster's settings from the tables from now on. Call it before anything acts on the tables.
    pub(super) fn follow(&self, group: &ControlGroup) -> JoinHandle<()> {
        self.0.tables.get_or_init(|| group.tables());
        let (settings, mut poll) = (self.clone(), TablesPoll::new(group.positions()));
        tokio::spawn(health::task("follow_settings", async move {
            loop {
                settings.effective();
                poll.due(POLL_EVERY).await;
            }
        }))
    }

    /// Starts the task that keeps the metric `carillon_setting_fingerprint` up to date.
    pub(super) fn export_fingerprints(&self) -> JoinHandle<()> {
        tokio::spawn(health::task("setting_fingerprints", fingerprints::export(self.clone())))
    }

    /// Starts the task that adopts the nodes' settings while this node leads.
    pub(super) fn adopt(&self, control: ControlHandle) -> JoinHandle<()> {
        tokio::spawn(health::task("adopt_settings", keeper::run(control, self.clone())))
    }

    fn update(&self, current: &mut (Arc<SharedSettings>, Arc<Config>), shared: Arc<SharedSettings>) {
        if Arc::ptr_eq(&current.0, &shared) {
            return;
        }
        let own = &self.0.own;
        let (config, problems) = own.with_shared(&shared);
        for (_, problem) in problems {
            tracing::error!("{problem}; this node ignores that value");
        }
        for key in shared.set.keys().chain(shared.adopted.keys()) {
            let is_applied = matches!(crate::config::scope_of(key), Some(crate::config::Scope::Cluster(_)));
            let value = own.inherited(key, &shared).filter(|_| is_applied);
            if let Some(value) = value.filter(|value| own.inherited(key, &current.0) != Some(value)) {
                tracing::info!(
                    key,
                    value = crate::config::shown(value),
                    "using the cluster's value of a setting"
                );
            }
        }
        *current = (shared, Arc::new(config));
        self.0.changes.send_replace(());
    }
}

impl Reload for Settings {
    fn listener(&self) -> &'static str {
        "settings"
    }

    fn reload(&self) -> anyhow::Result<()> {
        let report = self.0.own.report().map_err(anyhow::Error::msg)?;
        self.0.report.send_if_modified(|last| std::mem::replace(last, report.clone()) != report);
        Ok(())
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").finish_non_exhaustive()
    }
}
