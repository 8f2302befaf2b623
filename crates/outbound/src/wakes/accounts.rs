//! Caches the accounts of all apps, so that the sender and `wake test` share tokens, and records their health.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{
    AppId,
    wake::{Service, ServiceRow, Unwakeable, WakeAppRow},
};
use net::Live;
use parking_lot::Mutex;
use tables::Tables;
use wake::{Account, Client, Invalid, Response, Verdict};

/// Fewer rejections in a row point to single addresses or messages, not to the account.
const REJECTIONS_MIN: u64 = 8;

/// The recent failures of an account.
#[derive(Clone, Debug, Default)]
pub struct ServiceHealth {
    /// The failed attempts since the last accepted one.
    pub failures: u64,
    pub last_error: String,
    is_failing: bool,
}

/// What a node needs to send wakes.
#[derive(Debug)]
pub struct Wakes {
    /// An error says why the settings are unusable.
    options: Live<Result<wake::Options, String>>,
    /// With the options for which it was made.
    client: Mutex<(wake::Options, Client)>,
    options_check: health::Check,
    /// With the version of each account.
    accounts: Mutex<BTreeMap<(AppId, Service), (u64, Account)>>,
    failing: Mutex<BTreeMap<(AppId, Service), ServiceHealth>>,
}

impl Wakes {
    pub fn new(options: Live<Result<wake::Options, String>>) -> anyhow::Result<Arc<Self>> {
        let first = options.get().map_err(anyhow::Error::msg)?;
        Ok(Arc::new(Self {
            options,
            client: Mutex::new((first.clone(), Client::new(first)?)),
            options_check: health::Check::new(health::Kind::Maintenance, "wake_settings"),
            accounts: Mutex::default(),
            failing: Mutex::default(),
        }))
    }

    pub fn client(&self) -> Client {
        self.client.lock().1.clone()
    }

    /// Applies the current options to all later attempts. Unusable options leave the previous ones in force.
    pub fn follow_options(&self) {
        self.options_check.record(&self.replace_client());
    }

    fn replace_client(&self) -> anyhow::Result<()> {
        let options = self.options.get().map_err(anyhow::Error::msg)?;
        // In the same order as `account`.
        let (mut accounts, mut client) = (self.accounts.lock(), self.client.lock());
        if client.0 != options {
            *client = (options.clone(), client.1.with_options(options)?);
            // Their connections were checked against the previous networks and CAs.
            accounts.clear();
        }
        Ok(())
    }

    pub fn account(&self, app: AppId, row: &ServiceRow, version: u64) -> Result<Account, Invalid> {
        let mut accounts = self.accounts.lock();
        if let Some((_, account)) = accounts.get(&(app, row.service)).filter(|(cached, _)| *cached == version)
        {
            return Ok(account.clone());
        }
        let account = self.client().account(app, row)?;
        accounts.insert((app, row.service), (version, account.clone()));
        Ok(account)
    }

    /// Opens the account at a service, if `settings` has it in this version.
    pub(super) fn account_at(
        &self,
        app: AppId,
        settings: &WakeAppRow,
        service: Service,
        version: u64,
    ) -> Result<Account, String> {
        let stored = settings.service(service).filter(|(_, stored)| *stored == version);
        let (row, _) = stored.ok_or("the node's tables have another version of the account")?;
        self.account(app, row, version).map_err(|invalid| invalid.to_string())
    }

    pub fn health(&self, app: AppId, service: Service) -> ServiceHealth {
        self.failing
            .lock()
            .get(&(app, service))
            .filter(|health| health.is_failing)
            .cloned()
            .unwrap_or_default()
    }

    /// Updates health and metrics with the result of an attempt.
    pub fn observe(&self, app: AppId, service: Service, Response { verdict, text, .. }: Response) {
        let result = match verdict {
            Verdict::Accepted => "accepted",
            Verdict::Failed(reason) => reason.name(),
            Verdict::RetryAddress(_) | Verdict::RetryService(_) => "retry",
            Verdict::Unknown(_) => "unknown",
        };
        metrics::counter!("carillon_wake_attempts_total", "service" => service.name(), "result" => result)
            .increment(1);
        let mut failing = self.failing.lock();
        match verdict {
            Verdict::Accepted => drop(failing.remove(&(app, service))),
            // These say nothing about the account.
            Verdict::Failed(Unwakeable::AddressGone | Unwakeable::AddressForbidden)
            | Verdict::RetryAddress(_) => {}
            _ => {
                let health = failing.entry((app, service)).or_default();
                health.failures += 1;
                health.is_failing |=
                    health.failures >= REJECTIONS_MIN || !matches!(verdict, Verdict::Failed(_));
                if health.failures >= 4 && health.is_failing && health.failures.is_power_of_two() {
                    tracing::warn!(
                        target: "api::wakes::accounts",
                        %app, service = service.name(), failures = health.failures, "wakes keep failing: {text}"
                    );
                }
                health.last_error = text;
            }
        }
    }

    /// Forgets an account that was replaced by the one with `version`, or removed.
    pub(super) fn replaced(&self, app: AppId, service: Service, version: Option<u64>) {
        self.accounts.lock().retain(|key, (cached, _)| *key != (app, service) || Some(*cached) == version);
        self.failing.lock().remove(&(app, service));
    }

    /// Closes the connections of accounts that were removed or replaced, which only the leader notices otherwise.
    pub(super) fn forget_outdated(&self, tables: &Tables) {
        let cached: Vec<_> =
            self.accounts.lock().iter().map(|(key, (version, _))| (*key, *version)).collect();
        for ((app, service), cached) in cached {
            let version = tables.wake_settings(app).version(service);
            if version != Some(cached) {
                self.replaced(app, service, version);
            }
        }
    }

    pub(super) fn forget_deleted(&self, tables: &Tables) {
        self.accounts.lock().retain(|(app, _), _| tables.has_app(*app));
        self.failing.lock().retain(|(app, _), _| tables.has_app(*app));
    }
}
