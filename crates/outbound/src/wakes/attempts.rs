//! Runs attempts on the threads that encrypt and send, and collects their responses.

use std::{sync::Arc, time::Duration};

use cluster_proto::wake::AddressRow;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{runtime::Handle, task::JoinSet};
use wake::{Account, Content, Response, Verdict};

/// The requests of one task share a write to the socket.
const WAKES_PER_TASK: usize = 32;

pub(super) struct Attempt<K> {
    /// Is returned with the response.
    pub(super) key: K,
    /// Or why this node cannot open it.
    pub(super) account: Result<Account, String>,
    pub(super) address: AddressRow,
    pub(super) content: Arc<Content>,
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
        unix_ms: u64,
    ) {
        let mut attempts = attempts.peekable();
        while attempts.peek().is_some() {
            let some: FuturesUnordered<_> =
                attempts.by_ref().take(WAKES_PER_TASK).map(|attempt| self.make(attempt, unix_ms)).collect();
            metrics::counter!("carillon_wake_node_attempts_total").increment(some.len() as u64);
            // Health: reported as `Kind::WakeService`.
            self.tasks.spawn_on(some.collect(), threads);
        }
    }

    /// Returns the attempts that have ended since the last call.
    pub(super) fn take_responses(&mut self) -> Vec<(K, Response)> {
        while self.tasks.try_join_next().is_some() {}
        std::mem::take(&mut *self.responses.lock())
    }

    fn make(&self, attempt: Attempt<K>, unix_ms: u64) -> impl Future<Output = ()> + use<K> {
        let Attempt { key, account, address, content } = attempt;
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
