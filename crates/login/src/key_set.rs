//! Fetches and caches the key set (JWKS) that a token issuer publishes. The set is fetched on first use, when the
//! cached copy is stale, when a token names an unknown key, and to check its health.

use std::{sync::Arc, time::Duration};

use http::HeaderMap;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until, timeout};

use crate::{
    keys::{self, Key},
    remote::Remote,
};

/// A key that the issuer has taken back verifies for at most so long, while the issuer answers.
const FRESH_FOR: Duration = Duration::from_secs(300);
/// Between two fetches, whatever tokens name.
const PAUSE: Duration = Duration::from_secs(1);
/// For so long after a fetch that failed, the keys from before count as fresh.
const EXCUSED_FOR: Duration = Duration::from_secs(30);
/// A health check fetches a working set again after this long.
const PROBE_AFTER: Duration = Duration::from_secs(60);
const FETCH_WITHIN: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct KeySet {
    remote: Remote,
    last: Mutex<Option<Fetch>>,
    /// One at a time.
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Clone, Debug)]
struct Fetch {
    began: Instant,
    /// Those from before, if it failed.
    keys: Arc<[Key]>,
    failure: Option<String>,
}

impl KeySet {
    pub(crate) fn new(remote: Remote) -> Arc<Self> {
        Arc::new(Self { remote, last: Mutex::default(), fetching: tokio::sync::Mutex::default() })
    }

    /// Keys among which the one with this id is, if the issuer has it.
    pub(crate) async fn keys(self: &Arc<Self>, id: Option<&str>) -> Result<Arc<[Key]>, String> {
        let asked = Instant::now();
        let last = self.last().clone();
        if let Some(last) = last.filter(|last| last.is_fresh(asked) && last.has(id)) {
            return Ok(last.keys);
        }
        // A task of its own: a terminal that gives up must not end the fetch that others wait for.
        // Health: reported as `Kind::KeySet`.
        let fetch =
            tokio::spawn(Arc::clone(self).fetch_since(asked)).await.map_err(|error| error.to_string())?;
        match &fetch.failure {
            Some(why) if !fetch.has(id) => Err(format!("the key set cannot be fetched: {why}")),
            _ => Ok(fetch.keys),
        }
    }

    /// Returns the outcome of the last fetch. With `probes`, a missing, failed or old fetch is repeated first.
    pub(crate) async fn health(self: &Arc<Self>, probes: bool) -> Result<(), String> {
        let mut last = self.last().clone();
        if probes
            && last.as_ref().is_none_or(|last| last.failure.is_some() || last.began.elapsed() >= PROBE_AFTER)
        {
            last = Some(Arc::clone(self).fetch_since(Instant::now()).await);
        }
        last.and_then(|last| last.failure).map_or(Ok(()), |why| Err(format!("cannot be fetched: {why}")))
    }

    /// What a fetch brings that began after `asked`, or one that failed since.
    async fn fetch_since(self: Arc<Self>, asked: Instant) -> Fetch {
        let _turn = self.fetching.lock().await;
        let last = self.last().clone();
        if let Some(last) = &last {
            if last.began >= asked || (last.failure.is_some() && asked < last.began + FETCH_WITHIN) {
                return last.clone();
            }
            sleep_until(last.began + PAUSE).await;
        }
        let began = Instant::now();
        let fetch = match timeout(FETCH_WITHIN, self.fetch())
            .await
            .unwrap_or(Err("the request timed out".to_owned()))
        {
            Ok(keys) => Fetch { began, keys: keys.into(), failure: None },
            Err(why) => {
                if last.as_ref().is_none_or(|last| last.failure.as_ref() != Some(&why)) {
                    tracing::warn!(why, "a login step cannot fetch its key set; keeping the previous keys");
                }
                Fetch { began, keys: last.map(|last| last.keys).unwrap_or_default(), failure: Some(why) }
            }
        };
        self.last().insert(fetch).clone()
    }

    async fn fetch(&self) -> Result<Vec<Key>, String> {
        match self.remote.call(&HeaderMap::new(), None).await.map_err(|error| error.why)? {
            (status, body) if status.is_success() => keys::of_set(&body),
            (status, _) => Err(format!("the server responded with HTTP status {status}")),
        }
    }

    fn last(&self) -> MutexGuard<'_, Option<Fetch>> {
        self.last.lock()
    }
}

impl Fetch {
    fn is_fresh(&self, now: Instant) -> bool {
        now < self.began + if self.failure.is_some() { EXCUSED_FOR } else { FRESH_FOR }
    }

    fn has(&self, id: Option<&str>) -> bool {
        self.keys.iter().any(|key| key.may_be(id))
    }
}
