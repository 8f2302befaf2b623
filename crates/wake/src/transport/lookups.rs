//! Limits DNS lookups. One cannot be cancelled, so it holds a thread even after its caller has timed out.

use std::{collections::HashMap, io, net::IpAddr, num::NonZeroUsize, sync::Arc};

use lru::LruCache;
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    task::spawn_blocking,
};

const PER_NODE_MAX: usize = 128;
const KNOWN_HOSTS_MAX: NonZeroUsize = NonZeroUsize::new(4096).expect("not zero");

/// Returns the addresses of a host name. It may block.
pub type Resolver = Arc<dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync>;

type Answer = watch::Receiver<Vec<IpAddr>>;

/// Known hosts have their own permits, so that they do not wait behind new ones.
pub(super) struct Permits {
    known: Arc<Semaphore>,
    new: Arc<Semaphore>,
}

impl Permits {
    pub(super) fn new(each: usize) -> Self {
        Self { known: Arc::new(Semaphore::new(each)), new: Arc::new(Semaphore::new(each)) }
    }

    async fn acquire(&self, is_known: bool) -> Option<OwnedSemaphorePermit> {
        Arc::clone(if is_known { &self.known } else { &self.new }).acquire_owned().await.ok()
    }
}

/// The lookups of a node: at most one at a time for each host.
pub(super) struct Lookups {
    resolver: Resolver,
    permits: Permits,
    hosts: Arc<Mutex<Hosts>>,
}

struct Hosts {
    running: HashMap<String, Answer>,
    /// Those whose last lookup succeeded.
    known: LruCache<String, ()>,
}

impl Hosts {
    fn join(&mut self, host: &str) -> Option<Answer> {
        // A runtime that stops drops the lookups that it has not started.
        self.running.retain(|_, answer| answer.has_changed().is_ok());
        self.running.get(host).cloned()
    }
}

impl Lookups {
    pub(super) fn new(resolver: Resolver) -> Self {
        let hosts = Hosts { running: HashMap::new(), known: LruCache::new(KNOWN_HOSTS_MAX) };
        Self { resolver, permits: Permits::new(PER_NODE_MAX), hosts: Arc::new(Mutex::new(hosts)) }
    }

    /// Returns no address if the lookup fails. Needs no permit without `account`. The caller bounds the time.
    pub(super) async fn resolve(&self, host: &str, account: Option<&Permits>) -> Vec<IpAddr> {
        let mut answer = self.join_or_start(host, account).await;
        let _ = answer.changed().await;
        answer.borrow().clone()
    }

    async fn join_or_start(&self, host: &str, account: Option<&Permits>) -> Answer {
        if let Some(answer) = self.hosts.lock().join(host) {
            return answer;
        }
        let is_known = self.hosts.lock().known.contains(host);
        let permits = match account {
            Some(account) => [account.acquire(is_known).await, self.permits.acquire(is_known).await],
            None => [None, None],
        };
        let mut hosts = self.hosts.lock();
        // Another caller may have started it during the wait.
        if let Some(answer) = hosts.join(host) {
            return answer;
        }
        let (sender, answer) = watch::channel(Vec::new());
        hosts.running.insert(host.to_owned(), answer.clone());
        drop(hosts);
        let (resolver, hosts, host) = (self.resolver.clone(), self.hosts.clone(), host.to_owned());
        spawn_blocking(move || {
            let _permits = permits;
            let found = resolver(&host).unwrap_or_default();
            let mut hosts = hosts.lock();
            hosts.running.remove(&host);
            if found.is_empty() {
                hosts.known.pop(&host);
            } else {
                hosts.known.put(host, ());
            }
            sender.send_replace(found);
        });
        answer
    }
}
