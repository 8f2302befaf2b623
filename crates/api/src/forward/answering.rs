//! Chooses a responsive control node for an edge to forward calls to.
//!
//! A frozen machine accepts connections but never responds. A call that is sent there is lost, and a write cannot be
//! retried safely. So all nodes get a health check at once, and calls go to the first node that responds, for as long
//! as it keeps responding.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use super::{channels::Channels, target::Remote};

/// Time for a new connection over a long way. Who says nothing for so long is silent.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// Who answered a moment ago is not asked again before the next call.
const FRESH: Duration = Duration::from_millis(500);

/// The one that calls go to. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Answering {
    channels: Channels,
    chosen: Arc<Mutex<Option<Chosen>>>,
    /// One caller asks, and the others wait for what it finds. Holds when nobody had answered last.
    asking: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

#[derive(Debug)]
struct Chosen {
    remote: Remote,
    heard: Instant,
}

impl Answering {
    pub(super) fn new(channels: Channels) -> Self {
        Self { channels, chosen: Arc::default(), asking: Arc::default() }
    }

    /// One that answers; another than `failed`, if there is one. `None`: nobody does.
    pub(super) async fn one_of(&self, remotes: &[Remote], failed: Option<&Remote>) -> Option<Remote> {
        if let Some(remote) = self.fresh(failed) {
            return Some(remote);
        }
        let came = Instant::now();
        let mut nobody_at = self.asking.lock().await;
        if let Some(remote) = self.fresh(failed) {
            return Some(remote);
        }
        if nobody_at.is_some_and(|at| at >= came) {
            return None;
        }
        let others: Vec<_> = remotes.iter().filter(|remote| Some(*remote) != failed).collect();
        let asked = if others.is_empty() { remotes.iter().collect() } else { others };
        let channel = |remote: &Remote| Some((remote.clone(), self.channels.to(&remote.api).ok()?));
        let channels = asked.iter().copied().filter_map(channel).collect();
        let found = first_to_answer(channels).await;
        match &found {
            Some(remote) => *self.chosen() = Some(Chosen { remote: remote.clone(), heard: Instant::now() }),
            // A connection to a machine that went away without a word is of no use when it is back.
            None => {
                asked.iter().for_each(|remote| self.channels.forget(&remote.api));
                *nobody_at = Some(Instant::now());
            }
        }
        found
    }

    /// It answered a call.
    pub(super) fn heard(&self, remote: &Remote) {
        if let Some(chosen) = self.chosen().as_mut().filter(|chosen| chosen.remote == *remote) {
            chosen.heard = Instant::now();
        }
    }

    /// It did not do what it was asked for: the next call looks for another one.
    pub(super) fn failed(&self, remote: &Remote) {
        self.chosen().take_if(|chosen| chosen.remote == *remote);
    }

    fn fresh(&self, failed: Option<&Remote>) -> Option<Remote> {
        let chosen = self.chosen();
        let fresh = chosen.as_ref().filter(|chosen| chosen.heard.elapsed() < FRESH);
        fresh.map(|chosen| &chosen.remote).filter(|remote| Some(*remote) != failed).cloned()
    }

    fn chosen(&self) -> MutexGuard<'_, Option<Chosen>> {
        self.chosen.lock()
    }
}

/// The first that says it is ready; if none does in time, the first that said anything.
pub async fn first_to_answer<K>(nodes: Vec<(K, Channel)>) -> Option<K> {
    let mut answers: FuturesUnordered<_> =
        nodes.into_iter().map(|(node, channel)| async move { (node, ask(channel).await) }).collect();
    let mut unready = None;
    let ready = async {
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Some(ServingStatus::Serving) => return Some(node),
                Some(_) => unready = unready.take().or(Some(node)),
                None => {}
            }
        }
        None
    };
    let ready = timeout(ANSWERS_WITHIN, ready).await.ok().flatten();
    ready.or(unready)
}

async fn ask(channel: Channel) -> Option<ServingStatus> {
    let answer = HealthClient::new(channel).check(HealthCheckRequest::default()).await;
    answer.ok().map(|answer| answer.into_inner().status())
}
