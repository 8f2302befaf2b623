//! Implements openraft's log storage, as an in-memory view of the log in front of the [`LogWriter`] and the [`LogDb`].
//!
//! An entry is readable as soon as `append` returns, and durable when its callback runs. Only entries after the purged
//! index are read, and nothing beyond the tables' durable index is purged from disk.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread::JoinHandle,
};

use cluster_proto::raft_rpc::{HighWaterMark, LogTrust};
use futures_util::{
    Stream, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::{
    catch_up::CatchUp,
    log::{
        db::{LogDb, ReadEntries},
        size::LogSize,
        tail::Tail,
        writer::{LogWriter, Op},
    },
    type_config::{Entry, LogId, TypeConfig, Vote},
};

/// The maximum bytes in one AppendEntries request, and in one slice of apply. A single larger entry is still read,
/// because a frame has room for any entry.
pub(crate) const READ_LEN_MAX: usize = 2 * 1024 * 1024;
/// The maximum bytes of written entries that are cached in memory. Entries that wait for the disk are never evicted.
pub(crate) const TAIL_LEN_MAX: usize = 64 * 1024 * 1024;
/// A read is retried if a truncation overlaps it, and fails after this many attempts. Each truncation means a change of
/// leader.
const READ_ATTEMPTS_MAX: usize = 8;

/// A cheaply cloned handle to the log. openraft holds one as its store, and one per reader.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
}

struct Shared {
    db: Arc<LogDb>,
    writer: LogWriter,
    state: Arc<Mutex<State>>,
    /// The tables' durable index. Later entries stay on disk, because the tables are rebuilt from them after a crash.
    durable_applied: Arc<AtomicU64>,
}

struct State {
    vote: Option<Vote>,
    trust: LogTrust,
    catch_up: CatchUp,
    marks: Vec<HighWaterMark>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// The index of the first entry. In an empty log, the index that the first entry will have.
    begin: u64,
    last: Option<LogId>,
    tail: Tail,
    ticket: u64,
    /// Counts truncations, so that a read can detect one that overlapped it.
    truncations: u64,
    size: LogSize,
}

impl LogStore {
    /// Loads the log's state and starts the writer thread. The apply thread updates `durable_applied`.
    pub(crate) fn open(
        db: LogDb,
        tail_len_max: usize,
        durable_applied: Arc<AtomicU64>,
    ) -> io::Result<(Self, JoinHandle<()>)> {
        let meta = db.load()?;
        let next = meta.last.map_or(0, |last| last.index + 1);
        let state = Arc::new(Mutex::new(State {
            vote: meta.vote,
            trust: meta.trust,
            catch_up: meta.catch_up,
            marks: meta.marks,
            committed: meta.committed,
            purged: meta.purged,
            begin: meta.purged.map_or(0, |purged| purged.index + 1).max(meta.first.unwrap_or(next)),
            last: meta.last,
            tail: Tail::new(next, tail_len_max),
            ticket: 0,
            truncations: 0,
            size: LogSize::new(next),
        }));
        let db = Arc::new(db);
        let tail_owner = state.clone();
        let on_written = Box::new(move |ticket| tail_owner.lock().tail.written(ticket));
        let (writer, join) = LogWriter::spawn(db.clone(), on_written)?;
        Ok((Self { shared: Arc::new(Shared { db, writer, state, durable_applied }) }, join))
    }

    /// Lets the writer thread finish its queue and exit. The caller then joins the thread.
    pub(crate) fn close(&self) {
        self.shared.writer.stop();
    }

    /// The newest index that is followed by at least `keep` entries, or by at least `keep_bytes` bytes.
    pub(crate) fn purge_candidate(&self, keep: u64, keep_bytes: u64) -> Option<u64> {
        let state = self.state();
        let last = state.last?.index;
        let by_count = last.checked_sub(keep);
        let by_bytes = state.size.index_with_bytes_behind(keep_bytes);
        by_count.max(by_bytes)
    }

    /// The index of the first entry.
    pub(crate) fn first_index(&self) -> u64 {
        self.state().begin
    }

    /// The bytes appended since this process started, less truncated ones.
    pub(crate) fn bytes_appended(&self) -> u64 {
        self.state().size.bytes()
    }

    /// See [`LogDb::disk_bytes`]. Blocks.
    pub(crate) fn disk_bytes(&self) -> io::Result<u64> {
        self.shared.db.disk_bytes()
    }

    /// See [`LogDb::compact`]. Blocks; appends continue meanwhile.
    pub(crate) fn compact(&self) -> io::Result<()> {
        self.shared.db.compact()
    }

    /// The stored log trust.
    pub(crate) fn trust(&self) -> LogTrust {
        self.state().trust
    }

    /// The catch-up state, given the current end of the log.
    pub(crate) fn catch_up(&self) -> CatchUp {
        let state = self.state();
        state.catch_up.at(state.last)
    }

    /// The id of the last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.state().last
    }

    /// The last vote that was written to disk.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.state().vote
    }

    /// See [`crate::log_trust::HighWaterMarks`].
    pub(crate) fn marks(&self) -> Vec<HighWaterMark> {
        self.state().marks.clone()
    }

    /// Replaces the high-water marks of all members. Does not wait for the disk.
    pub(crate) fn set_marks(&self, marks: &[HighWaterMark]) {
        let mut state = self.state();
        if state.marks != marks {
            state.marks = marks.to_vec();
            self.shared.writer.submit(Op::HighWaterMark(marks.to_vec()));
        }
    }

    /// Whether neither an entry nor a vote was ever stored.
    pub(crate) fn is_blank(&self) -> bool {
        let state = self.state();
        state.vote.is_none() && state.last.is_none()
    }

    /// Stores the log trust and the catch-up state. The change is durable when this returns.
    pub(crate) async fn set_trust(&self, trust: LogTrust, catch_up: CatchUp) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        self.shared.writer.submit(Op::LogTrust { trust, catch_up, done });
        written.await.map_err(io::Error::other)??;
        let mut state = self.state();
        (state.trust, state.catch_up) = (trust, catch_up);
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock()
    }

    /// Reads the entries of `[start, end)`: at most `bytes_max`, but at least one entry. Purged entries at the start,
    /// and entries not yet appended at the end, are left out. Any other missing entry is an error.
    async fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        for _ in 0..READ_ATTEMPTS_MAX {
            let plan = self.plan(start, end, bytes_max);
            if plan.disk.is_empty() {
                return Ok(plan.cached);
            }
            let found = self.read_disk(plan.disk.clone(), bytes_max).await?;
            if let Some(entries) = self.join(plan, found, bytes_max)? {
                return Ok(entries);
            }
        }
        Err(io::Error::other(format!(
            "cannot read log entries {start}..{end}: the log was truncated during every attempt"
        )))
    }

    fn plan(&self, start: u64, end: u64, bytes_max: usize) -> Plan {
        let state = self.state();
        let start = start.max(state.begin);
        let end = end.min(state.tail.end());
        let disk_end = end.min(state.tail.first());
        let disk = start..disk_end.max(start);
        // Take the cached part now, under the lock. It stays unused if the part on disk already reaches the byte limit.
        let cached =
            if start < end { state.tail.range(disk_end.max(start), end, bytes_max) } else { Vec::new() };
        Plan { disk, cached, truncations: state.truncations }
    }

    async fn read_disk(&self, range: std::ops::Range<u64>, bytes_max: usize) -> io::Result<ReadEntries> {
        let db = self.shared.db.clone();
        tokio::task::spawn_blocking(move || db.read(range.start, range.end, bytes_max))
            .await
            .map_err(io::Error::other)?
    }

    /// Checks the entries read from disk against the current log, and appends the cached ones. Returns `None` if the
    /// log was truncated meanwhile.
    fn join(&self, plan: Plan, found: ReadEntries, bytes_max: usize) -> io::Result<Option<Vec<Entry>>> {
        let (truncations, begin) = {
            let state = self.state();
            (state.truncations, state.begin)
        };
        if truncations != plan.truncations {
            return Ok(None);
        }
        let mut entries = found.entries;
        // Only a concurrent purge explains missing entries at the start.
        let first = entries.first().map_or(plan.disk.end, |entry| entry.log_id.index);
        if first > plan.disk.start.max(begin) {
            return Err(missing(plan.disk.start, first));
        }
        if found.limited {
            return Ok(Some(entries));
        }
        let next = entries.last().map_or(plan.disk.end, |entry| entry.log_id.index + 1);
        if next != plan.disk.end {
            return Err(missing(next, plan.disk.end));
        }
        // Both parts form one request or one slice of apply, so they share the byte limit.
        let mut bytes = found.bytes;
        let fits = |entry: &Entry| {
            bytes += entry_len(entry);
            bytes <= bytes_max
        };
        match entries.is_empty() {
            true => entries = plan.cached,
            false => entries.extend(plan.cached.into_iter().take_while(fits)),
        }
        Ok(Some(entries))
    }

    /// Returns `asked` if the tables are durable up to it, so that it may be purged from disk.
    ///
    /// openraft is not expected to ask for more. If it does, the entries stay on disk until a later purge covers them.
    fn purgeable(&self, asked: LogId) -> Option<LogId> {
        let durable = self.shared.durable_applied.load(Ordering::Acquire);
        if asked.index <= durable {
            return Some(asked);
        }
        tracing::warn!(
            asked = asked.index,
            durable,
            "skipping a log purge, because the tables are not durable up to that index"
        );
        None
    }
}

struct Plan {
    disk: std::ops::Range<u64>,
    cached: Vec<Entry>,
    truncations: u64,
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        self.read(start, end, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let entries = self.read(start, end, READ_LEN_MAX).await?;
        match entries.first() {
            Some(first) if first.log_id.index == start => Ok(entries),
            _ if start >= end => Ok(entries),
            _ => Err(missing(start, end)),
        }
    }

    /// Streams entries for apply in bounded chunks, because a follower may have a large backlog.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let store = self.clone();
        let chunks = stream::try_unfold((store, start), move |(store, next)| async move {
            if next >= end {
                return Ok::<_, io::Error>(None);
            }
            let entries = store.read(next, end, READ_LEN_MAX).await?;
            match entries.first().map(|first| first.log_id.index) {
                Some(first) if first == next => {}
                // Entries that are not appended yet may be absent. Purged ones are an error, because apply would
                // silently skip them.
                None if next >= store.state().tail.end() => return Ok(None),
                _ => return Err(missing(next, end)),
            }
            let next = entries.last().map_or(end, |last| last.log_id.index + 1);
            Ok(Some((entries, (store, next))))
        });
        flatten(chunks)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.state().vote)
    }
}

fn flatten<'a>(
    chunks: impl Stream<Item = io::Result<Vec<Entry>>> + Send + 'a,
) -> BoxStream<'a, io::Result<Entry>> {
    chunks.map_ok(|entries| stream::iter(entries.into_iter().map(Ok))).try_flatten().boxed()
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.state();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let (done, written) = oneshot::channel();
        self.shared.writer.submit(Op::Vote { vote: *vote, done });
        // DURABILITY: the vote is fsynced before openraft responds to any member.
        written.await.map_err(io::Error::other)??;
        self.state().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.state().committed = committed;
        if let Some(committed) = committed {
            self.shared.writer.committed(committed);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.state().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut state = self.state();
        state.ticket += 1;
        let ticket = state.ticket;
        if let (None, Some(first)) = (state.last, entries.first()) {
            state.begin = first.log_id.index;
        }
        for entry in &entries {
            let len = entry_len(entry);
            if !state.tail.push(entry.clone(), len, ticket) {
                let end = state.tail.end();
                return Err(io::Error::other(format!(
                    "cannot append log entry {}: the next index must be {end}",
                    entry.log_id.index
                )));
            }
            state.size.append(entry.log_id.index, len as u64);
            state.last = Some(entry.log_id);
        }
        // Submit under the lock, so that the writer sees operations in the same order as the in-memory state.
        self.shared.writer.submit(Op::Append { ticket, entries, done: callback });
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let from = last_log_id.map_or(0, |last| last.index + 1);
        let mut state = self.state();
        if from >= state.tail.end() {
            return Ok(());
        }
        state.tail.truncate(from);
        state.size.truncate(from);
        state.truncations += 1;
        state.last = last_log_id.max(state.purged);
        // No need to wait: later appends are written after the truncation, and are acknowledged only once they are
        // durable.
        self.shared.writer.submit(Op::Truncate { from });
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let mut state = self.state();
        state.tail.purge(log_id.index + 1);
        state.size.purge(log_id.index + 1);
        state.purged = state.purged.max(Some(log_id));
        state.begin = state.begin.max(log_id.index + 1);
        state.last = state.last.max(Some(log_id));
        if let Some(upto) = self.purgeable(log_id) {
            self.shared.writer.submit(Op::Purge { upto });
        }
        Ok(())
    }
}

/// An estimate of the size that the entry's record has without compression.
fn entry_len(entry: &Entry) -> usize {
    const OVERHEAD: usize = 32;
    const MEMBERSHIP: usize = 512;
    match &entry.payload {
        EntryPayload::Blank => OVERHEAD,
        EntryPayload::Normal(proposal) => OVERHEAD + proposal.len(),
        EntryPayload::Membership(_) => OVERHEAD + MEMBERSHIP,
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

fn missing(start: u64, end: u64) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("log entries {start}..{end} are not in the log"))
}

#[cfg(test)]
mod tests {
    use cluster_proto::{codec, limits::FRAME_LEN_MAX};
    use openraft::storage::RaftLogStorageExt;

    use super::*;
    use crate::{
        Command, CommandBody,
        proposal::{Encoded, Proposal},
        type_config::log_id,
    };

    fn entry(index: u64, len: usize) -> Entry {
        let command =
            Command::own(CommandBody::CreateApp { name: "a".repeat(len), quotas: Default::default() });
        let proposal = Proposal::join(7, &[Encoded::new(&[command]).expect("encode")]);
        Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(proposal) }
    }

    /// Checks that all entries can be read, in requests that each fit into a frame of any level.
    async fn check_requests(store: &mut LogStore, count: u64) {
        let mut next = 1;
        while next <= count {
            let entries = store.limited_get_log_entries(next, count + 1).await.expect("entries");
            next += entries.len() as u64;
            let len = codec::encoded_len(&entries);
            let fits = (1..=FRAME_LEN_MAX).contains(&len);
            assert!(fits, "a request of {} entries up to {} has {len} bytes", entries.len(), next - 1);
        }
    }

    #[tokio::test]
    async fn a_request_with_the_largest_entry_behind_others_fits_a_frame() {
        const KIB: usize = 1024;
        let dir = tempfile::tempdir().expect("temp");
        let largest = FRAME_LEN_MAX - KIB * KIB;
        let lens = [[250 * KIB; 7].as_slice(), &[largest, 250 * KIB, 1_500 * KIB]].concat();
        let db = LogDb::open(dir.path()).expect("new");
        let mut batch = db.batch();
        for (index, len) in (1..).zip(&lens) {
            batch.put(&entry(index, *len)).expect("put");
        }
        batch.commit().expect("commit");
        let (mut store, join) = LogStore::open(db, TAIL_LEN_MAX, Arc::default()).expect("open");
        check_requests(&mut store, 10).await;
        // This entry is still cached in memory, whereas the earlier ones are only on disk.
        store.blocking_append([entry(11, largest)]).await.expect("append");
        check_requests(&mut store, 11).await;
        store.close();
        join.join().expect("the writer");
    }
}
