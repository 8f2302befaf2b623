//! A share of the second app whose only member acknowledges nothing until the faults are over. Its backlog is full before
//! the first fault, so without `--when-full wait` every later message would be acknowledged and dropped.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddrV4,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use cluster_proto::limits::OWED_PER_TERMINAL_MAX;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    second_app::{self, JOBS},
    user::{STAYS, addresses},
};
use crate::{
    evidence::now_ms,
    terminal::connection::{Connection, Incoming, Message},
    world::World,
};
use harness::cluster::Cluster;

/// Unacknowledged messages while the backlog is being filled. Afterwards there is one at a time.
const WINDOW: usize = 50;
const PAUSE: Duration = Duration::from_millis(200);
/// For filling the backlog, and for reading it.
const LIMIT: Duration = Duration::from_secs(180);

#[derive(Debug, Default)]
struct Jobs {
    is_subscribed: bool,
    is_reading: bool,
    /// When each was published, and when it was acknowledged.
    acknowledged: BTreeMap<u64, (u64, u64)>,
    received: BTreeSet<u64>,
}

/// The running clients. Dropping this ends them.
#[derive(Debug)]
pub(super) struct FullBacklog {
    jobs: watch::Sender<Jobs>,
    publisher: JoinSet<()>,
    _member: JoinSet<()>,
}

impl FullBacklog {
    /// Returns when the backlog is beyond its limit.
    pub(super) async fn start(cluster: &Cluster) -> Result<Self> {
        cluster.command(&["app", "update", second_app::APP, "--when-full", "wait"]).await?;
        let jobs = watch::Sender::new(Jobs::default());
        let (mut publisher, mut member) = (JoinSet::new(), JoinSet::new());
        member.spawn(keep_reading(addresses(cluster), jobs.clone()));
        wait(&jobs, |jobs| jobs.is_subscribed).await.context("the member could not subscribe")?;
        publisher.spawn(keep_publishing(addresses(cluster), jobs.clone()));
        wait(&jobs, |jobs| jobs.acknowledged.len() > OWED_PER_TERMINAL_MAX)
            .await
            .context("the backlog was not filled")?;
        Ok(Self { jobs, publisher, _member: member })
    }

    /// The member must now receive every acknowledged message that no restore has lost.
    pub(super) async fn finish(mut self, world: &World) -> Result<()> {
        self.publisher.shutdown().await;
        self.jobs.send_modify(|jobs| jobs.is_reading = true);
        let mut missing = self.jobs.borrow().acknowledged.clone();
        missing.retain(|_, (sent_ms, acknowledged_ms)| {
            !world.evidence().may_be_lost(*sent_ms, *acknowledged_ms)
        });
        let read = wait(&self.jobs, |jobs| {
            while missing.first_key_value().is_some_and(|(job, _)| jobs.received.contains(job)) {
                missing.pop_first();
            }
            missing.is_empty()
        });
        ensure!(
            read.await.is_ok(),
            "the full backlog has lost the acknowledged job {:?}",
            missing.keys().next()
        );
        Ok(())
    }
}

async fn wait(jobs: &watch::Sender<Jobs>, is_done: impl FnMut(&Jobs) -> bool) -> Result<()> {
    drop(timeout(LIMIT, jobs.subscribe().wait_for(is_done)).await??);
    Ok(())
}

async fn keep_publishing(addresses: Vec<SocketAddrV4>, jobs: watch::Sender<Jobs>) {
    let mut last = 0;
    for address in addresses.into_iter().cycle() {
        // Faults end connections.
        let _ = publish(second_app::connect("job-publisher", address), &mut last, &jobs).await;
        sleep(PAUSE).await;
    }
}

async fn publish(mut connection: Connection, last: &mut u64, jobs: &watch::Sender<Jobs>) -> Result<()> {
    let mut unacknowledged = VecDeque::new();
    loop {
        let is_full = jobs.borrow().acknowledged.len() > OWED_PER_TERMINAL_MAX;
        while unacknowledged.len() < if is_full { 1 } else { WINDOW } {
            if is_full {
                sleep(PAUSE).await;
            }
            *last += 1;
            unacknowledged.push_back((*last, now_ms()));
            connection.publish(Message {
                topic: JOBS.to_owned(),
                payload: format!("job {last}").into(),
                retain: false,
            })?;
        }
        match connection.next().await? {
            Incoming::Published => {
                let (job, sent_ms) = unacknowledged.pop_front().context("a PUBACK too many")?;
                jobs.send_modify(|jobs| jobs.acknowledged.extend([(job, (sent_ms, now_ms()))]));
            }
            Incoming::Message { receipt, .. } => connection.acknowledge(&receipt)?,
            _ => {}
        }
    }
}

async fn keep_reading(addresses: Vec<SocketAddrV4>, jobs: watch::Sender<Jobs>) {
    let mut changes = jobs.subscribe();
    for address in addresses.into_iter().cycle() {
        let is_reading = jobs.borrow().is_reading;
        // What a connection has left unacknowledged comes again on the next one.
        let begins_to_read = async { drop(changes.wait_for(|jobs| jobs.is_reading != is_reading).await) };
        let stays = if is_reading { LIMIT } else { STAYS };
        tokio::select! {
            _ = timeout(stays, read(second_app::connect("job-reader", address), is_reading, &jobs)) => sleep(PAUSE).await,
            () = begins_to_read => {}
        }
    }
}

async fn read(mut connection: Connection, is_reading: bool, jobs: &watch::Sender<Jobs>) -> Result<()> {
    if !jobs.borrow().is_subscribed {
        connection.subscribe(&[format!("$share/readers/{JOBS}")])?;
    }
    loop {
        match connection.next().await? {
            Incoming::Subscribed => jobs.send_modify(|jobs| jobs.is_subscribed = true),
            Incoming::Message { payload, receipt } if is_reading => {
                let job = str::from_utf8(&payload)
                    .ok()
                    .and_then(|text| text.strip_prefix("job ")?.parse::<u64>().ok());
                jobs.send_modify(|jobs| jobs.received.extend(job));
                connection.acknowledge(&receipt)?;
            }
            _ => {}
        }
    }
}
