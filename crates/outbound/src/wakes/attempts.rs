//! Runs attempts on the threads that encrypt and send, and collects their responses.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use cluster_proto::{AppId, TerminalNo, wake::AddressRow};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use tables::Tables;
use tokio::{runtime::Handle, task::JoinSet};
use wake::{Account, Content, Receiver, Response, Verdict};

use super::channel::{self, Channel, WAKES_PER_POST};
use crate::webhook::Webhooks;

/// The requests of one task share a write to the socket.
const WAKES_PER_TASK: usize = 32;

pub(super) struct Attempt<K> {
    /// Is returned with the response.
    pub(super) key: K,
    /// Or why this node cannot open it.
    pub(super) account: Result<Account, String>,
    pub(super) no: TerminalNo,
    pub(super) address: AddressRow,
    pub(super) content: Arc<Content>,
}

/// What the attempts of one call share.
#[derive(Clone)]
pub(super) struct Setting {
    pub(super) tables: Tables,
    pub(super) webhooks: Arc<Webhooks>,
    pub(super) app: AppId,
    pub(super) unix_ms: u64,
}

/// Dropping this abandons the attempts that are under way.
pub(super) struct Attempts<K> {
    tasks: JoinSet<()>,
    responses: Arc<Mutex<Vec<(K, Response)>>>,
}

impl<K> Default for Attempts<K> {
    fn default() -> Self {
        Self { tasks: JoinSet::new(), responses: Arc::default() }
    }
}

impl<K: Send + 'static> Attempts<K> {
    pub(super) fn start(
        &mut self,
        threads: &Handle,
        attempts: impl Iterator<Item = Attempt<K>>,
        setting: &Setting,
    ) {
        let (mut some, mut count) = (FuturesUnordered::new(), 0);
        let mut by_channel = BTreeMap::<String, (Arc<Receiver>, Vec<_>)>::new();
        for attempt in attempts {
            count += 1;
            let receiver = attempt.account.as_ref().ok().and_then(Account::receiver).cloned();
            if let Some((receiver, (name, _))) = receiver.zip(attempt.address.address.target.channel()) {
                by_channel.entry(name.to_owned()).or_insert_with(|| (receiver, Vec::new())).1.push(attempt);
                continue;
            }
            some.push(self.make(attempt, setting.unix_ms));
            if some.len() == WAKES_PER_TASK {
                self.spawn(threads, std::mem::take(&mut some).collect());
            }
        }
        if !some.is_empty() {
            self.spawn(threads, some.collect());
        }
        for (name, (receiver, mut rest)) in by_channel {
            while !rest.is_empty() {
                let batch = rest.drain(..rest.len().min(WAKES_PER_POST)).collect();
                let (posted, responses) = (
                    post(setting.clone(), Arc::clone(&receiver), name.clone(), batch),
                    Arc::clone(&self.responses),
                );
                self.spawn(threads, async move {
                    let ended = posted.await;
                    responses.lock().extend(ended);
                });
            }
        }
        if count > 0 {
            metrics::counter!("carillon_wake_node_attempts_total").increment(count);
        }
    }

    /// Returns the attempts that have ended since the last call.
    pub(super) fn take_responses(&mut self) -> Vec<(K, Response)> {
        while self.tasks.try_join_next().is_some() {}
        std::mem::take(&mut *self.responses.lock())
    }

    fn spawn(&mut self, threads: &Handle, task: impl Future<Output = ()> + Send + 'static) {
        // Health: reported as `Kind::WakeService`.
        self.tasks.spawn_on(task, threads);
    }

    fn make(&self, attempt: Attempt<K>, unix_ms: u64) -> impl Future<Output = ()> + use<K> {
        let Attempt { key, account, address, content, .. } = attempt;
        let responses = Arc::clone(&self.responses);
        async move {
            let response = match account {
                // The future is large, so it is allocated by the thread that polls it.
                Ok(account) => Box::pin(account.send(&address, &content, unix_ms)).await,
                // If no other node can open it either, the wakes wait until the operator has corrected the key.
                Err(why) => Verdict::RetryService(Duration::ZERO).because(why).local(),
            };
            responses.lock().push((key, response));
        }
    }
}

/// Makes attempts at one channel of a webhook, in one request.
pub(super) async fn post<K>(
    Setting { tables, webhooks, app, unix_ms: now_ms }: Setting,
    receiver: Arc<Receiver>,
    name: String,
    attempts: Vec<Attempt<K>>,
) -> Vec<(K, Response)> {
    let (mut ended, mut keys, mut items) = (Vec::new(), Vec::new(), Vec::new());
    for Attempt { key, no, address, content, .. } in attempts {
        let unknown =
            || Verdict::RetryAddress(Duration::ZERO).because("the node's tables lack the terminal").local();
        let terminal = tables.terminal_by_no(no).ok_or_else(unknown);
        match terminal.and_then(|terminal| channel::item(&terminal.id, &address, &content, now_ms)) {
            Ok(item) => {
                keys.push(key);
                items.push(item);
            }
            Err(response) => ended.push((key, response)),
        }
    }
    let app = tables.app_name(app).unwrap_or_default();
    let channel = Channel { webhooks: &webhooks, receiver: &receiver, app: &app, name: &name, now_ms };
    let responses = channel.post(&items).await;
    ended.extend(keys.into_iter().zip(responses));
    ended
}
