//! The task of each control node. The leader stores a backup in every period, and all nodes test the location.
//!
//! Periods are multiples of `backup.every` since the Unix epoch, and the log records the last backup. So the schedule does
//! not drift, and a new leader continues it.

use std::{
    io::{self, BufWriter},
    sync::Arc,
    thread,
    time::Duration,
};

use cluster_proto::{
    Feature, Level,
    monitoring::{MonitoringChange, StoredBackup},
};
use health::{Check, Kind};
use net::Live;
use raft_store::{Command, CommandBody, ControlGroup, recovery::backup::back_up};
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    task::{JoinError, spawn_blocking},
    time::{Instant, sleep, timeout},
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    catalog::{Catalog, Entry},
    job::Job,
    location::Location,
    name::Name,
    settings::Settings,
    stop::Stop,
    store::{self, Store},
};

/// How soon the task notices that a backup is due, or that the settings or the leader have changed.
const TICK: Duration = Duration::from_millis(500);
const PROBE_EVERY: Duration = Duration::from_secs(60);
/// The time for a probe or a listing.
const LOOK_WITHIN: Duration = Duration::from_secs(30);
/// The database keeps the rows that were replaced since a backup began, so a backup must end.
const BACKUP_WITHIN: Duration = Duration::from_secs(4 * 3_600);
const PRUNE_WITHIN: Duration = Duration::from_secs(600);
/// The delay after a failure doubles between these bounds, but does not exceed the period.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(600);
/// The most callers that wait for the next backup, and the most listings at a time.
const CALLERS_MAX: usize = 4;
/// On a busy core, the job's threads get a tenth of the time of any other.
const NICENESS: i32 = 10;

/// Why no backup was stored or listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// `backup.url` is empty.
    NotSet,
    /// The cluster is a rehearsal, whose settings name production's location.
    Rehearsal,
    /// A restore or recovery has paused outbound traffic.
    Paused,
    /// The cluster lacks [`Feature::StoredBackups`].
    UpgradeUnfinished,
    /// This node does not lead, its settings have changed, or it is stopping.
    Interrupted,
    /// Too many callers are waiting.
    Busy,
    /// The location or the tables failed, for this reason.
    Failed(String),
}

type Reply = oneshot::Sender<Result<(Location, Entry), Error>>;

/// A handle to the scheduled backups of a control node. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Backups {
    group: ControlGroup,
    settings: Live<Settings>,
    requests: mpsc::Sender<Reply>,
    listings: Arc<Semaphore>,
}

/// What the task's work depends on. Work is stopped when this changes.
#[derive(Clone, PartialEq)]
struct Situation {
    /// The term in which this node leads.
    term: Option<u64>,
    settings: Result<Settings, Error>,
}

impl Backups {
    /// Also returns the task, which runs until it is dropped. With `probes`, the task tests an idle location.
    pub fn new(
        group: ControlGroup,
        settings: Live<Settings>,
        probes: bool,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (requests, received) = mpsc::channel(CALLERS_MAX);
        let backups = Self { group, settings, requests, listings: Arc::new(Semaphore::new(CALLERS_MAX)) };
        let task = Task {
            backups: backups.clone(),
            probes,
            situation: Situation { term: None, settings: Err(Error::NotSet) },
            since: Instant::now(),
            next_probe: Instant::now(),
            retry: None,
            store_check: Check::new(Kind::BackupStore, ""),
            prune_check: Check::new(Kind::BackupPruning, ""),
        };
        (backups, task.run(received))
    }

    /// Stores a backup that begins after this call, and returns when it is verified and old ones are deleted.
    pub async fn store_now(&self) -> Result<(Location, Entry), Error> {
        let (reply, result) = oneshot::channel();
        self.requests.try_send(reply).map_err(|_| Error::Busy)?;
        result.await.unwrap_or(Err(Error::Interrupted))
    }

    /// Lists the location as this node sees it.
    pub async fn list(&self) -> Result<(Location, Catalog), Error> {
        let settings = self.usable_settings()?;
        let location = settings.location().map_err(Error::Failed)?;
        let permit = self.listings.clone().try_acquire_owned().map_err(|_| Error::Busy)?;
        let (_wanted, stop) = Stop::new();
        let listing = spawn_blocking(move || {
            let _permit = permit;
            store::open_on_node(&settings, stop)?.list().map(Catalog::new)
        });
        let joined = timeout(LOOK_WITHIN, listing).await.map_err(|_| too_slow(LOOK_WITHIN))?;
        Ok((location, flatten(joined)?))
    }

    fn usable_settings(&self) -> Result<Settings, Error> {
        let (settings, tables) = (self.settings.get(), self.group.tables());
        match settings.url {
            None => Err(Error::NotSet),
            Some(_) if !tables.has(Feature::StoredBackups) => Err(Error::UpgradeUnfinished),
            Some(_) if tables.is_rehearsal() => Err(Error::Rehearsal),
            Some(_) if tables.is_outbound_paused() => Err(Error::Paused),
            Some(_) => Ok(settings),
        }
    }

    fn situation(&self) -> Situation {
        let leadership = *self.group.leadership().borrow();
        Situation { term: leadership.is_leader.then_some(leadership.term), settings: self.usable_settings() }
    }

    /// See [`StoredBackup::target`].
    fn target(&self, Settings { url, recipients, s3, .. }: &Settings) -> u64 {
        let cluster = self.group.tables().cluster_id().map_or(0, |id| id.0);
        let [url, endpoint] = [url, &s3.endpoint].map(|it| it.as_deref().unwrap_or_default());
        xxh3_64(format!("{cluster}\n{url}\n{endpoint}\n{}", recipients.join("\n")).as_bytes())
    }
}

struct Task {
    backups: Backups,
    probes: bool,
    situation: Situation,
    /// When the situation began.
    since: Instant,
    next_probe: Instant,
    /// After a failed backup: when to try again, and the delay until then.
    retry: Option<(Instant, Duration)>,
    store_check: Check,
    prune_check: Check,
}

impl Task {
    async fn run(mut self, mut requests: mpsc::Receiver<Reply>) {
        loop {
            let mut callers = Vec::new();
            // The channel stays open, because this task holds a sender.
            let _ = timeout(TICK, requests.recv_many(&mut callers, CALLERS_MAX)).await;
            self.follow_situation();
            let is_overdue = self.report_overdue();
            let is_due = self.retry.map_or(is_overdue, |(at, _)| at <= Instant::now());
            if is_due || !callers.is_empty() {
                let stored = self.store_and_prune().await;
                for caller in callers {
                    // The backup counts even if its caller has gone.
                    let _ = caller.send(stored.clone());
                }
            } else if self.probes && self.retry.is_none() && self.next_probe <= Instant::now() {
                self.probe().await;
            }
        }
    }

    fn follow_situation(&mut self) {
        let situation = self.backups.situation();
        if situation == self.situation {
            return;
        }
        self.prune_check.ok();
        self.store_check.ok();
        if situation.term.is_some() && situation.settings == Err(Error::UpgradeUnfinished) {
            self.store_check.failed("none is stored until the cluster reaches level 9: finish the upgrade");
        }
        (self.since, self.next_probe, self.retry) = (Instant::now(), Instant::now(), None);
        self.situation = situation;
    }

    /// Updates the metric, and returns whether the current period lacks its backup.
    fn report_overdue(&self) -> bool {
        let overdue = self.overdue();
        metrics::gauge!("carillon_backup_overdue_seconds").set(overdue.unwrap_or_default().as_secs_f64());
        overdue.is_some()
    }

    fn overdue(&self) -> Option<Duration> {
        let (group, tables) = (&self.backups.group, self.backups.group.tables());
        let settings = self.situation.settings.as_ref().ok()?;
        if self.situation.term.is_none() || settings.every.is_zero() || !group.knows_time() {
            return None;
        }
        match tables.stored_backup().filter(|last| last.target == self.backups.target(settings)) {
            Some(last) => {
                overdue(tables.true_ms(last.began_ms), settings.every, tables.true_ms(group.now_ms()))
            }
            None => Some(self.since.elapsed()),
        }
    }

    async fn probe(&mut self) {
        match self.with_store(LOOK_WITHIN, |store, _| store.probe()).await {
            Err(Error::Failed(why)) => self.store_check.failed(why),
            Ok(()) => self.store_check.ok(),
            Err(_) => {}
        }
        self.next_probe = Instant::now() + PROBE_EVERY;
    }

    async fn store_and_prune(&mut self) -> Result<(Location, Entry), Error> {
        let settings = self.situation.settings.clone()?;
        self.situation.term.ok_or(Error::Interrupted)?;
        let stored = self.store(&settings).await;
        match &stored {
            Ok((_, Entry { name, len, .. })) => {
                tracing::info!(%name, bytes = len, "stored a backup");
                metrics::counter!("carillon_backups_total", "result" => "stored").increment(1);
                self.store_check.ok();
                (self.retry, self.next_probe) = (None, Instant::now() + PROBE_EVERY);
                self.prune(*name, settings.keep).await;
            }
            Err(error) => {
                if let Error::Failed(why) = error {
                    tracing::warn!(why, "cannot store a backup");
                    metrics::counter!("carillon_backups_total", "result" => "failed").increment(1);
                    self.store_check.failed(why);
                }
                let delay = retry_delay(self.retry.map(|(_, delay)| delay), settings.every);
                self.retry = Some((Instant::now() + delay, delay));
            }
        }
        stored
    }

    async fn store(&self, settings: &Settings) -> Result<(Location, Entry), Error> {
        let location = settings.location().map_err(Error::Failed)?;
        let recipients = settings.recipients().map_err(Error::Failed)?;
        let group = &self.backups.group;
        group.linearize().await.map_err(|_| Error::Interrupted)?;
        let (tables, authorities, began_ms) = (group.tables(), group.authorities(), group.now_ms());
        let (lineage, wall_ms) = (tables.lineage().ok_or(Error::Interrupted)?, tables.true_ms(began_ms));
        let index = tables.applied().index;
        let name = Name { origin: lineage.origin.0, cluster: lineage.id.0, index, taken_s: wall_ms / 1_000 };
        let entry = self.with_store(BACKUP_WITHIN, move |store, stop| {
            Job { store, name, stop }.take(&recipients, move |pipe| {
                let (version, level) = (net::version::full(), Level::NEWEST.number());
                back_up(&tables, version, wall_ms, authorities, level, BufWriter::new(pipe)).map(drop)
            })
        });
        let entry = entry.await?;
        let stored =
            StoredBackup { target: self.backups.target(settings), began_ms, len: entry.len.unwrap_or(0) };
        // The commit also proves that this node still leads, which it must do to prune.
        let record = Command::own(CommandBody::Monitoring(MonitoringChange::BackupStored(stored)));
        group.propose(record).await.map_err(|_| Error::Interrupted)?;
        Ok((location, entry))
    }

    async fn prune(&self, name: Name, keep: usize) {
        match self.with_store(PRUNE_WITHIN, move |store, stop| Job { store, name, stop }.prune(keep)).await {
            Err(Error::Failed(why)) => {
                tracing::warn!(why, "cannot delete old backups");
                self.prune_check.failed(why);
            }
            Ok(()) => self.prune_check.ok(),
            Err(_) => {}
        }
    }

    /// Runs `work` with a low priority, and stops it after `within` or when the situation changes.
    async fn with_store<T: Send + 'static>(
        &self,
        within: Duration,
        work: impl FnOnce(&dyn Store, &Stop) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let settings = self.situation.settings.clone()?;
        let ((wanted, stop), deadline) = (Stop::new(), Instant::now() + within);
        // The runtime waits for this when the node stops, so the tables are closed before the process ends.
        let mut running = spawn_blocking(move || {
            with_low_priority(|| work(&*store::open_on_node(&settings, stop.clone())?, &stop))
        });
        let mut stopped = Ok(wanted);
        loop {
            tokio::select! {
                joined = &mut running => return stopped.and_then(|_wanted| flatten(joined)),
                () = sleep(TICK) => {}
            }
            self.report_overdue();
            // The loop goes on after a stop, so that threads do not pile up behind a file system that hangs.
            if stopped.is_ok() && self.backups.situation() != self.situation {
                stopped = Err(Error::Interrupted);
            } else if Instant::now() >= deadline {
                self.store_check.failed("the location does not respond, or is too slow");
                stopped = Err(too_slow(within));
            }
        }
    }
}

/// Uses a thread of its own, because a thread cannot get its priority back. Further threads inherit the priority.
fn with_low_priority<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        // Health: reported as `Kind::BackupStore`.
        let thread = thread::Builder::new().name("backup".to_owned()).spawn_scoped(scope, || {
            // The work is correct at any priority.
            let _ = rustix::process::nice(NICENESS);
            work()
        })?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("a thread panicked")))
    })
}

fn flatten<T>(joined: Result<io::Result<T>, JoinError>) -> Result<T, Error> {
    joined.map_err(|_| Error::Interrupted)?.map_err(|error| Error::Failed(error.to_string()))
}

fn too_slow(within: Duration) -> Error {
    Error::Failed(format!("the work on the location did not finish within {} s", within.as_secs()))
}

/// Returns how long ago the first period after that of the last backup began, if it has begun.
fn overdue(last_ms: u64, every: Duration, now_ms: u64) -> Option<Duration> {
    let every_ms = u64::try_from(every.as_millis()).ok()?;
    let due_ms = last_ms.checked_div(every_ms)?.checked_add(1)?.checked_mul(every_ms)?;
    now_ms.checked_sub(due_ms).map(Duration::from_millis)
}

fn retry_delay(last: Option<Duration>, every: Duration) -> Duration {
    let longest = if every.is_zero() { RETRY_MAX } else { every.clamp(RETRY_MIN, RETRY_MAX) };
    last.map_or(RETRY_MIN, |last| last * 2).min(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;
    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn each_period_gets_one_backup_however_late_the_last_one_began() {
        let minutes =
            |last, now| overdue(last * MINUTE_MS, HOUR, now * MINUTE_MS).map(|it| it.as_secs() / 60);
        assert_eq!([minutes(60, 119), minutes(60, 120), minutes(119, 120)], [None, Some(0), Some(0)]);
        assert_eq!(minutes(60, 600), Some(480));
        assert_eq!(minutes(600, 601), None, "missed periods are not made up for");
        assert_eq!(overdue(0, Duration::ZERO, u64::MAX), None);
    }

    #[test]
    fn retries_slow_down_but_come_in_every_period() {
        let tenth = |every| (0..10).fold(None, |last, _| Some(retry_delay(last, every))).unwrap();
        assert_eq!(retry_delay(None, HOUR), RETRY_MIN);
        assert_eq!([tenth(HOUR), tenth(Duration::ZERO)], [RETRY_MAX; 2]);
        assert_eq!(tenth(Duration::from_secs(5)), Duration::from_secs(5));
    }
}
