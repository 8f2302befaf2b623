//! Caches the accounts of all apps, so that the sender and `wake test` share tokens, and records their health.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use cluster_proto::{
    AppId,
    wake::{Service, ServiceRow, Unwakeable, WakeAppRow},
};
use net::Live;
use parking_lot::Mutex;
use tables::Tables;
use tokio::time::Instant;
use wake::{Account, Client, Invalid, Response, Verdict};

use crate::webhook::Webhooks;

/// Fewer rejections in a row point to single addresses or messages, not to the account.
const REJECTIONS_MIN: u64 = 8;
/// Forbidden addresses are reported for this long after the last one.
const FORBIDDEN_REPORTED_FOR: Duration = Duration::from_secs(3_600);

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
    /// How many wakes had a forbidden address, and when the last one had. Wakes to other hosts do not reset this.
    forbidden: Mutex<BTreeMap<(AppId, Service), (u64, Instant)>>,
    /// Posts the wakes for other vendors.
    pub(super) webhooks: Arc<Webhooks>,
    /// The paused destinations that have accepted a test, until their sender has resumed them.
    pub(super) recovered: Mutex<BTreeSet<(AppId, String)>>,
}

impl Wakes {
    pub fn new(
        options: Live<Result<wake::Options, String>>,
        webhooks: Arc<Webhooks>,
    ) -> anyhow::Result<Arc<Self>> {
        let first = options.get().map_err(anyhow::Error::msg)?;
        Ok(Arc::new(Self {
            options,
            client: Mutex::new((first.clone(), Client::new(first)?)),
            options_check: health::Check::new(health::Kind::Maintenance, "wake_settings"),
            accounts: Mutex::default(),
            failing: Mutex::default(),
            forbidden: Mutex::default(),
            webhooks,
            recovered: Mutex::default(),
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
            if client.0.allow_networks != options.allow_networks {
                self.forbidden.lock().clear();
            }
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

    /// Returns how many recent wakes were not sent because their addresses are in a network that is not allowed.
    pub fn forbidden(&self, app: AppId, service: Service) -> u64 {
        let last = self.forbidden.lock().get(&(app, service)).copied();
        last.filter(|(_, at)| at.elapsed() < FORBIDDEN_REPORTED_FOR).map_or(0, |(count, _)| count)
    }

    /// Updates health and metrics with the result of an attempt.
    pub fn observe(&self, app: AppId, service: Service, Response { verdict, text, .. }: Response) {
        let result = verdict.name();
        metrics::counter!("carillon_wake_attempts_total", "service" => service.name(), "result" => result)
            .increment(1);
        let mut failing = self.failing.lock();
        match verdict {
            Verdict::Accepted => drop(failing.remove(&(app, service))),
            Verdict::Failed(Unwakeable::AddressForbidden) => {
                let count = self.forbidden(app, service) + 1;
                self.forbidden.lock().insert((app, service), (count, Instant::now()));
            }
            // These say nothing about the account.
            Verdict::Failed(Unwakeable::AddressGone | Unwakeable::OverQuota) | Verdict::RetryAddress(_) => {}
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
        self.forbidden.lock().retain(|(app, _), _| tables.has_app(*app));
        self.recovered.lock().retain(|(app, _)| tables.has_app(*app));
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::*;

    const APP: AppId = AppId::DEFAULT;

    /// Returns wakes that follow the returned options.
    fn wakes() -> (Arc<Wakes>, watch::Sender<wake::Options>) {
        let (options, read) = watch::channel(wake::Options::default());
        let live = Live::new(move || Ok(read.borrow().clone()), watch::channel(()).1);
        let second = Duration::from_secs(1);
        let webhooks = Webhooks::new(crate::webhook::WebhookOptions {
            ca: None,
            allow_http: false,
            allow_hosts: Vec::new(),
            timeout: second,
            retry_min: second,
            retry_max: second,
            split_failing: true,
        });
        (Wakes::new(live, webhooks.expect("a client")).expect("default options"), options)
    }

    fn observe(wakes: &Wakes, verdict: Verdict) {
        wakes.observe(APP, Service::WebPush, verdict.because("a test"));
    }

    #[tokio::test(start_paused = true)]
    async fn forbidden_addresses_are_reported_for_an_hour_although_other_wakes_succeed() {
        let (wakes, _) = wakes();
        for verdict in [Verdict::Failed(Unwakeable::AddressForbidden), Verdict::Accepted].repeat(2) {
            observe(&wakes, verdict);
        }
        assert_eq!(wakes.forbidden(APP, Service::WebPush), 2);
        tokio::time::advance(FORBIDDEN_REPORTED_FOR).await;
        assert_eq!(wakes.forbidden(APP, Service::WebPush), 0);
    }

    #[test]
    fn unusable_options_are_reported_and_usable_ones_take_effect() {
        let (wakes, options) = wakes();
        observe(&wakes, Verdict::Failed(Unwakeable::AddressForbidden));
        options.send_modify(|it| it.fcm_url = Some("no URL".to_owned()));
        wakes.follow_options();
        assert!(wakes.options_check.is_failing() && wakes.forbidden(APP, Service::WebPush) == 1);

        let allow_networks = vec!["10.0.0.0/8".parse().expect("a network")];
        options.send_replace(wake::Options { allow_networks, ..Default::default() });
        wakes.follow_options();
        assert!(!wakes.options_check.is_failing() && wakes.forbidden(APP, Service::WebPush) == 0);
    }
}
