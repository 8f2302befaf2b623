//! `Cluster/Backup`: a thread reads and compresses the tables, and a task streams the result for as long as the caller
//! keeps reading.

use std::{
    io::{self, BufWriter, Write},
    thread,
    time::Duration,
};

use cluster_grpc::admin::BackupPart;
use cluster_proto::{Feature, monitoring::MonitoringChange, restoration::Authority};
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use raft_store::{
    CommandBody,
    recovery::backup::{Summary, back_up},
};
use tables::Tables;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::{
    auth::{Caller, StreamCaller},
    reason::Reason,
    services::Services,
    status,
};

pub(crate) type Parts = BoxStream<'static, Result<BackupPart, Status>>;

/// Small, so that other calls on the same connection and threads get their turn.
const PART_LEN: usize = 16 * 1024;
/// Parts that wait, before the task and behind it.
const PARTS_MAX: usize = 16;
/// The database keeps what was replaced since a backup began: a caller may take nothing for so long,
const STALLED_MAX: Duration = Duration::from_secs(60);
/// and this long for everything.
const BACKUP_MAX: Duration = Duration::from_secs(4 * 3_600);
/// A backup whose caller has just gone ends within this, and the next one waits for that.
const TURN_WITHIN: Duration = Duration::from_secs(2);
/// The end of a backup waits this long for its time to be committed.
const RECORD_WITHIN: Duration = Duration::from_secs(2);
/// On a busy core the thread gets a tenth of what any other gets.
const NICENESS: i32 = 10;

impl Services {
    /// Has everything that was answered before it was called.
    pub(super) async fn back_up(&self, mut caller: StreamCaller, known_level: u32) -> Result<Parts, Status> {
        let Ok(Ok(turn)) = timeout(TURN_WITHIN, self.backups.clone().acquire_owned()).await else {
            return Err(
                Reason::TooManyCalls.status("another backup is being taken: try again when it is done")
            );
        };
        self.record(caller.known().act("backup.take", "", "")).await?;
        self.linearize().await?;
        let tables = self.tables.clone();
        let wall_ms = self.authorizer.now_ms();
        let authorities = self.group().authorities();
        let ((writer, written), (sender, sent)) = (mpsc::channel(PARTS_MAX), mpsc::channel(PARTS_MAX));
        // The runtime waits for it when the node stops, so the tables are closed before the process ends.
        let writing = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            write_politely(&tables, wall_ms, authorities, known_level, writer)
        });
        let services = self.clone();
        // Health: the caller gets the outcome.
        let passing = tokio::spawn(async move {
            let passed = timeout(BACKUP_MAX, pass_on(written, sender, &mut caller)).await;
            let taken = match (passed.unwrap_or_else(|_| Err(too_slow())), writing.await) {
                (Err(status), _) => Err(status),
                (Ok(()), Ok(Ok(summary))) => Ok(summary),
                (Ok(()), Ok(Err(error))) => {
                    Err(Reason::Internal.status(format!("failed to read the tables: {error}")))
                }
                (Ok(()), Err(_)) => Err(status::going_down()),
            };
            services.note_end(caller.known(), &taken).await;
            taken.err()
        });
        let failure = stream::once(passing)
            .filter_map(|ended| async { ended.unwrap_or_else(|_| Some(status::going_down())).map(Err) });
        Ok(ReceiverStream::new(sent).map(Ok).chain(failure).boxed())
    }

    async fn note_end(&self, caller: &Caller, taken: &Result<Summary, Status>) {
        match taken {
            Ok(summary) => {
                tracing::info!(caller = caller.name, index = summary.index, "a backup was taken");
                if self.tables.has(Feature::HealthRecords) {
                    let body = CommandBody::Monitoring(MonitoringChange::BackupCompleted);
                    // The backup is valid even if this node no longer leads.
                    let _ = timeout(RECORD_WITHIN, self.commit(body)).await;
                }
            }
            Err(why) => {
                tracing::warn!(caller = caller.name, why = why.message(), "a backup was aborted");
                // This node may lead no more.
                let _ = self.record(caller.act("backup.take.failed", "", why.message())).await;
            }
        }
    }
}

/// On a thread of its own: none gets its priority back.
fn write_politely(
    tables: &Tables,
    wall_ms: u64,
    authorities: Vec<Authority>,
    known_level: u32,
    parts: mpsc::Sender<BackupPart>,
) -> io::Result<Summary> {
    let write = || {
        // It is only less polite then.
        let _ = rustix::process::nice(NICENESS);
        back_up(
            tables,
            net::version::full(),
            wall_ms,
            authorities,
            known_level,
            BufWriter::with_capacity(PART_LEN, InParts(parts)),
        )
    };
    thread::scope(|scope| {
        // Health: the caller gets the outcome.
        let thread = thread::Builder::new().name("backup".to_owned()).spawn_scoped(scope, write)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("the backup thread panicked")))
    })
}

async fn pass_on(
    mut written: mpsc::Receiver<BackupPart>,
    sender: mpsc::Sender<BackupPart>,
    caller: &mut StreamCaller,
) -> Result<(), Status> {
    while let Some(part) = written.recv().await {
        caller.now()?;
        let sent = timeout(STALLED_MAX, sender.send(part)).await.map_err(|_| too_slow())?;
        sent.map_err(|_| Reason::RequestIncomplete.status("the client stopped reading the backup"))?;
    }
    Ok(())
}

fn too_slow() -> Status {
    Reason::RequestIncomplete.status(format!(
        "the backup was read too slowly (nothing for {} s, or not all in {} h): write it to faster storage",
        STALLED_MAX.as_secs(),
        BACKUP_MAX.as_secs() / 3_600
    ))
}

/// Fails once nobody takes them.
struct InParts(mpsc::Sender<BackupPart>);

impl Write for InParts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len().min(PART_LEN);
        let sent = self.0.blocking_send(BackupPart { data: bytes[..len].to_vec() });
        sent.map(|()| len).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
