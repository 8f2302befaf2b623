//! Webhooks: posts the receipts, events or fallbacks of an app to a URL, in order and at least once.
//!
//! The leader runs one task per webhook. The task commits its cursor to the Raft log about once a second, so a new leader
//! continues from there.
//!
//! ```text
//!  tables ──► source ──► batch ──► POST, signed ──► 2xx ──► cursor ──► log, once a second
//!                          ▲                         │
//!                          ├── half as much ◄─────── 413; an item that cannot be split is skipped and reported
//!                          └── back-off, jitter ◄─── anything else; 410 stops the webhook until it is set again
//! ```
//! - `sign`: secrets and signatures, following Standard Webhooks.
//! - `source`, `item`, `hand_overs`: read the items to post.
//! - `batch`: divides items into requests.
//! - `client`: sends one request.
//! - `hosts`: the allow list of receivers.
//! - `delivery`: the task of one webhook.

mod batch;
mod client;
mod delivery;
mod hand_overs;
mod hosts;
mod item;
mod sign;
mod source;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use cluster_proto::AppId;
use control::ControlHandle;
use http::Uri;
use net::{Live, pem::CaSource};
use parking_lot::{Mutex, MutexGuard};
use tables::receipts::{Feed, StreamCursor};
use tokio::task::JoinHandle;

pub(crate) use self::client::{NoReply, Reply};
pub use self::hosts::check_allowed_host;
use self::{client::Client, delivery::Delivery};
pub use self::{client::check_url, sign::Secret, source::oldest_ms};

/// The tables are checked this often for webhooks that were set or removed.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// A follower only updates gauges.
const FOLLOWER_LOOK_EVERY: Duration = Duration::from_secs(1);

/// Names a webhook: an app has one for each of its streams.
type Hook = (AppId, Feed);

/// How webhooks are posted to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookOptions {
    /// CAs that are trusted in addition to the system's.
    pub ca: Option<CaSource>,
    /// Other machines may be posted to without TLS.
    pub allow_http: bool,
    /// The only hosts that are posted to; empty: any.
    pub allow_hosts: Vec<String>,
    /// The time limit of one request.
    pub timeout: Duration,
    /// The pause after the first failure; it doubles with each.
    pub retry_min: Duration,
    /// The longest pause.
    pub retry_max: Duration,
    /// Whether a large post that keeps failing without a 413 is split.
    pub split_failing: bool,
}

impl WebhookOptions {
    fn check_url(&self, text: &str) -> Result<Uri, String> {
        check_receiver(text, self.allow_http, &self.allow_hosts)
    }

    fn client(&self) -> anyhow::Result<Client> {
        Client::new(self.ca.as_ref(), self.timeout)
    }
}

/// Parses the URL of a receiver, and checks it against these values of the [`WebhookOptions`].
pub fn check_receiver(text: &str, allow_http: bool, allow_hosts: &[String]) -> Result<Uri, String> {
    let url = check_url(text, allow_http)?;
    match hosts::is_allowed(allow_hosts, &url) {
        true => Ok(url),
        false => {
            Err("the host is not in webhook.allow_hosts: ask the cluster's operator to add it".to_owned())
        }
    }
}

/// The progress of the delivery to one webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookState {
    /// The version of the webhook's settings that this state belongs to.
    pub generation: u64,
    /// The receiver has accepted everything before this cursor.
    pub place: StreamCursor,
    /// The error of the last attempt; empty if it succeeded.
    pub last_error: String,
    /// Consecutive failed attempts.
    pub failures: u64,
    /// The time of the next retry, in milliseconds since the epoch; 0 if none is waiting.
    pub next_attempt_ms: u64,
}

impl WebhookState {
    /// Without failures.
    fn at(generation: u64, place: StreamCursor) -> Self {
        Self { generation, place, last_error: String::new(), failures: 0, next_attempt_ms: 0 }
    }
}

/// The webhooks of all apps.
#[derive(Debug)]
pub struct Webhooks {
    options: Live<WebhookOptions>,
    /// With the options for which it was made.
    client: Mutex<(WebhookOptions, Client)>,
    /// Filled while this node leads.
    states: Mutex<BTreeMap<Hook, WebhookState>>,
}

impl Webhooks {
    /// Reads certificates.
    pub fn new(options: impl Into<Live<WebhookOptions>>) -> anyhow::Result<Arc<Self>> {
        let options: Live<WebhookOptions> = options.into();
        let first = options.get();
        let client = Mutex::new((first.clone(), first.client()?));
        Ok(Arc::new(Self { options, client, states: Mutex::default() }))
    }

    /// Delivers while this node leads; ends with the group.
    pub async fn run(self: Arc<Self>, control: ControlHandle) {
        let mut leadership = control.leadership();
        let mut poll = raft_store::TablesPoll::new(control.group().positions());
        let mut deliveries =
            Deliveries { control, webhooks: self, running: BTreeMap::new(), gone: BTreeMap::new() };
        loop {
            let leads = leadership.borrow_and_update().is_leader;
            deliveries.follow(leads);
            // Lags grow, and tasks end, without a change to the tables.
            let is_idle = deliveries.running.is_empty() && deliveries.gone.is_empty();
            tokio::select! {
                () = tokio::time::sleep(LOOK_EVERY), if !is_idle => {}
                () = poll.due(if leads { LOOK_EVERY } else { FOLLOWER_LOOK_EVERY }), if is_idle => {}
                changed = leadership.changed() => if changed.is_err() {
                    return;
                },
            }
        }
    }

    /// Whether this may be posted to.
    pub fn check_url(&self, text: &str) -> Result<Uri, String> {
        self.options.get().check_url(text)
    }

    /// Signs and posts one request, under the same rules as the app's other webhooks.
    pub(crate) async fn post_once(
        &self,
        url: &str,
        secret: Secret,
        id: &str,
        body: Bytes,
    ) -> Result<Reply, NoReply> {
        let options = self.options.get();
        let unsent = |why| NoReply { why, may_have_arrived: false };
        let (url, client) = (options.check_url(url).map_err(unsent)?, self.client(&options).map_err(unsent)?);
        client.exchange(&url, &secret.into(), id, &body).await
    }

    /// Returns the client for these options. A new client uses no connection that was verified with other CAs.
    fn client(&self, options: &WebhookOptions) -> Result<Client, String> {
        let mut kept = self.client.lock();
        if (&kept.0.ca, kept.0.timeout) != (&options.ca, options.timeout) {
            *kept = (options.clone(), options.client().map_err(|error| format!("{error:#}"))?);
        }
        Ok(kept.1.clone())
    }

    pub fn state_of(&self, hook: Hook) -> Option<WebhookState> {
        self.lock().get(&hook).cloned()
    }

    fn set(&self, hook: Hook, state: WebhookState) {
        self.lock().insert(hook, state);
    }

    /// Removes the state only if it is of this generation: the task of a later one may have stored its own already.
    fn forget(&self, hook: Hook, generation: u64) {
        let mut states = self.lock();
        if states.get(&hook).is_some_and(|state| state.generation == generation) {
            states.remove(&hook);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Hook, WebhookState>> {
        self.states.lock()
    }
}

/// The running delivery tasks. Dropping this aborts them.
struct Deliveries {
    control: ControlHandle,
    webhooks: Arc<Webhooks>,
    /// With the generation each delivers for.
    running: BTreeMap<Hook, (u64, JoinHandle<()>)>,
    /// The fallback webhooks that a 410 has stopped. Their items wait, so they still have a lag.
    gone: BTreeMap<Hook, StreamCursor>,
}

impl Deliveries {
    /// Starts what was set and stops what was removed, by the tables.
    fn follow(&mut self, leads: bool) {
        let tables = self.control.group().tables();
        let (rows, bytes) = tables.receipts_kept();
        metrics::gauge!("carillon_receipts_rows").set(rows as f64);
        metrics::gauge!("carillon_receipts_bytes").set(bytes as f64);
        metrics::gauge!("carillon_events_bytes").set(tables.events_kept() as f64);
        let mut wanted = BTreeMap::new();
        let posts = leads && !tables.is_outbound_paused();
        // While delivery is paused, the operator may still be repeating the recalls that a restore has lost.
        let is_paused = |feed| feed == Feed::Fallback && tables.is_delivery_paused();
        for feed in [Feed::Receipts, Feed::Events, Feed::Fallback]
            .into_iter()
            .filter(|feed| posts && !is_paused(*feed))
        {
            wanted
                .extend(tables.webhooks(feed).into_iter().map(|(app, generation)| ((app, feed), generation)));
        }
        self.running.retain(|hook, (generation, task)| {
            let stays = wanted.get(hook) == Some(generation) && !task.is_finished();
            if !stays {
                stop(*hook, task);
            }
            stays
        });
        self.report_lags(leads);
        for (hook, generation) in wanted {
            if self.running.contains_key(&hook) {
                continue;
            }
            let Some(delivery) = Delivery::new(&self.control, &self.webhooks, hook, generation) else {
                continue;
            };
            // Health: reported as `Kind::ReceiptWebhook`, `Kind::EventWebhook` or `Kind::FallbackWebhook`.
            self.running.insert(hook, (generation, tokio::spawn(delivery.run())));
        }
    }

    fn report_lags(&mut self, leads: bool) {
        let tables = self.control.group().tables();
        let apps = if leads { tables.gone_webhooks(Feed::Fallback) } else { Vec::new() };
        let place = |(app, _)| Some(((app, Feed::Fallback), tables.webhook(app, Feed::Fallback)?.cursor));
        let before = std::mem::replace(&mut self.gone, apps.into_iter().filter_map(place).collect());
        before.into_keys().filter(|hook| !self.gone.contains_key(hook)).for_each(|hook| lag(hook).set(0.0));

        let running =
            self.running.keys().filter_map(|hook| Some((*hook, self.webhooks.state_of(*hook)?.place)));
        for (hook, place) in running.chain(self.gone.clone()) {
            let lag_ms = oldest_ms(&tables, place)
                .map_or(0, |at_ms| self.control.group().now_ms().saturating_sub(at_ms));
            lag(hook).set(lag_ms as f64);
        }
    }
}

impl Drop for Deliveries {
    fn drop(&mut self) {
        self.running.iter().for_each(|(hook, (_, task))| stop(*hook, task));
    }
}

/// Aborts a task and resets its lag metric. The task removes its other state when it is dropped.
fn stop(hook: Hook, task: &JoinHandle<()>) {
    task.abort();
    lag(hook).set(0.0);
}

fn lag((app, feed): Hook) -> metrics::Gauge {
    let name = match feed {
        Feed::Receipts => "carillon_webhook_lag_ms",
        Feed::Events => "carillon_events_webhook_lag_ms",
        Feed::Fallback => "carillon_fallback_webhook_lag_ms",
    };
    metrics::gauge!(name, "app" => app.to_string())
}
