//! Recovers a cluster that has lost its quorum from the data directory of one stopped member (the survivor).
//!
//! The steps are to read how far the survivor's data goes, to check that the quorum is really lost, and to apply the
//! survivor's whole log, including uncommitted entries, before creating the successor.

use std::{fmt, fs::File, io};

use cluster_proto::{
    NodeId, PushId,
    codec::decode_value,
    link::NodeAddresses,
    raft_rpc::{ClusterId, Lineage, LogTrust},
    restoration::OldCluster,
};
use openraft::EntryPayload;
use tables::EntryPosition;

use super::{
    Outcome, Plan, RecoveryError, act, create_successor, live_members::live_members, lock, position, storage,
    unmark,
};
use crate::{
    CommandBatch, CommandBody, Options,
    consistency::DivergedMarker,
    data_dir::open::{self, DataDir, RECOVERING, failed},
    databases::Databases,
    log::{db::LogDb, store::READ_LEN_MAX},
    old_cluster,
    recovery::backup,
    transport::Transport,
    type_config::{Entry, StoredMembership},
};

/// A summary of a survivor's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Left {
    /// The origin id of the survivor's cluster.
    pub cluster: ClusterId,
    /// The term of the last entry. Among several survivors, the most up to date has the latest term, and then the
    /// highest index.
    pub term: u64,
    /// The index of the last entry.
    pub index: u64,
    /// When the last entry was written, in milliseconds since the epoch.
    pub at_ms: u64,
    /// The number of entries at the end of the log that are not known to be committed.
    pub unconfirmed: u64,
    /// The number of entries that are known to have been committed, but that the survivor lacks.
    pub missing: u64,
    /// Whether the survivor's tables are marked as diverged.
    pub differs: bool,
    /// The voters other than the survivor.
    pub others: Vec<(NodeId, NodeAddresses)>,
}

/// The open data directory of a stopped member.
pub struct Survivor {
    options: Options,
    databases: Databases,
    left: Left,
    lineage: Option<Lineage>,
    /// Whether the survivor is a voter with a complete log, and so would count towards a quorum if it were started.
    votes: bool,
    /// The old cluster's voters, including the survivor if it is one.
    old: OldCluster,
    /// Dropped last, which releases the directory's lock.
    dir: DataDir,
}

/// The membership, lineage and time at the end of the log, including entries that are not applied yet.
struct UnappliedLog {
    membership: StoredMembership,
    lineage: Option<Lineage>,
    at_ms: u64,
}

impl Survivor {
    /// Opens and locks the data directory. Changes no more on disk than starting the node would.
    pub fn open(options: Options) -> Result<Self, RecoveryError> {
        if open::read(&options.data_dir, "VERSION")?.is_none() {
            return Err(RecoveryError::Empty(options.data_dir));
        }
        let lock = lock(&options)?;
        Self::locked(options, lock)
    }

    pub(super) fn locked(options: Options, lock: File) -> Result<Self, RecoveryError> {
        open::check_marks(&options.data_dir, Some(RECOVERING))?;
        let dir = DataDir::locked(&options.data_dir, options.node, lock)?;
        let databases = Databases::open(&dir, options.of_tables())?;
        let meta = databases.log.load().map_err(storage)?;
        let applied = databases.machine.applied_position();
        let last = meta.last.map(position).filter(|last| last.index > applied.index).unwrap_or(applied);
        if last.index == 0 {
            return Err(RecoveryError::Empty(options.data_dir));
        }
        let UnappliedLog { membership, lineage, at_ms } = UnappliedLog::read(&databases)?;
        let mut others = backup::voters(&membership);
        let old = OldCluster { voters: others.clone(), authorities: Vec::new() };
        others.retain(|(node, _)| *node != options.node);
        let marks = meta.marks.iter().filter_map(|mark| mark.index).max().unwrap_or(0);
        let committed = meta.committed.map_or(0, |at| at.index).max(applied.index).max(marks);
        let left = Left {
            cluster: lineage.map_or(ClusterId::UNNAMED, |lineage| lineage.origin),
            term: last.term,
            index: last.index,
            at_ms: databases.tables.true_ms(at_ms),
            unconfirmed: last.index.saturating_sub(committed),
            missing: committed.saturating_sub(last.index),
            differs: DivergedMarker::new(dir.root()).read().is_some(),
            others,
        };
        let is_complete = meta.trust == LogTrust::Trusted && !meta.catch_up.at(meta.last).is_behind();
        let votes = is_complete && left.others.len() < old.voters.len();
        Ok(Self { options, databases, left, lineage, votes, old, dir })
    }

    /// The summary of the survivor's data.
    pub fn left(&self) -> &Left {
        &self.left
    }

    /// Probes the other voters. Fails if the cluster still has a quorum, or if a running voter has a more up-to-date
    /// log.
    pub async fn check_lost(&self, transport: &dyn Transport) -> Result<(), RecoveryError> {
        old_cluster::introduce(&self.databases.tables, transport);
        // The cluster id may be in a log entry that is not applied yet.
        self.lineage.into_iter().for_each(|cluster| transport.set_lineage(cluster));
        let live_members = live_members(transport, &self.left.others).await?;
        let voters = self.old.voters.len();
        // Once a recovery has begun, the survivor cannot return to its cluster, so it does not count towards the
        // quorum.
        let has_begun = self.dir.path(RECOVERING).exists();
        if has_begun && 2 * live_members.len() > voters {
            return Err(RecoveryError::Overtaken(self.options.data_dir.clone()));
        }
        let alive = live_members.len() + usize::from(self.votes && !has_begun);
        if 2 * alive > voters {
            return Err(RecoveryError::MajorityLives { alive, voters });
        }
        let own = EntryPosition { term: self.left.term, index: self.left.index };
        let best = live_members.into_iter().max_by_key(|(_, last)| *last).filter(|(_, last)| *last > own);
        best.map_or(Ok(()), |(node, _)| Err(RecoveryError::HasMore(node)))
    }

    /// Makes the survivor the only member of a new cluster that contains its whole log. Also returns the old cluster's
    /// last push.
    pub fn recover(self, mut plan: Plan) -> Result<(PushId, Outcome), RecoveryError> {
        let Self { options, mut databases, left, old, dir, .. } = self;
        // Write the marker first. The entries applied next may be uncommitted, so the node must never start in the old
        // cluster again.
        open::write(dir.root(), RECOVERING, left.index)?;
        let Databases { log, machine, tables, .. } = &mut databases;
        each_slice(log, machine.applied_position().index, |entries| {
            let entries = entries.iter().map(|entry| Ok((position(entry.log_id), commands(entry)?)));
            machine.apply(entries.collect::<io::Result<_>>()?, None, &mut Vec::new())?;
            Ok(())
        })?;
        let last_push = tables.applied().last_push;
        let act = act(&options, "cluster.recover", format!("from log index {}", left.index));
        plan.is_rehearsal |= tables.restoration().is_some_and(|state| state.is_rehearsal());
        plan.found.extend(old.differs_from(&[], &options.addresses.link));
        let outcome = create_successor(&options, &mut databases, act, old, plan)?;
        drop(databases);
        if left.differs {
            DivergedMarker::new(dir.root()).write(None).map_err(failed(dir.root(), "write to it"))?;
        }
        unmark(&dir, RECOVERING).map(|()| (last_push, outcome))
    }
}

impl fmt::Debug for Survivor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Survivor").field("left", &self.left).finish_non_exhaustive()
    }
}

impl UnappliedLog {
    fn read(Databases { log, tables, machine, .. }: &Databases) -> Result<Self, RecoveryError> {
        let membership =
            machine.membership()?.map(|bytes| decode_value(&bytes)).transpose().map_err(storage)?;
        let applied = tables.applied();
        let lineage = tables.lineage();
        let mut unapplied =
            Self { membership: membership.unwrap_or_default(), lineage, at_ms: applied.at_ms };
        // The bootstrap entry holds the first membership. Its index, 0, is also that of empty tables, so it is read
        // separately.
        if applied.index == 0 {
            let founding = log.read(0, 1, READ_LEN_MAX).map_err(storage)?;
            founding.entries.iter().try_for_each(|entry| unapplied.note(entry)).map_err(storage)?;
        }
        each_slice(log, applied.index, |entries| entries.iter().try_for_each(|entry| unapplied.note(entry)))?;
        Ok(unapplied)
    }

    fn note(&mut self, entry: &Entry) -> io::Result<()> {
        if let EntryPayload::Membership(members) = &entry.payload {
            self.membership = StoredMembership::new(Some(entry.log_id), members.clone());
        }
        let Some(batch) = commands(entry)? else { return Ok(()) };
        self.at_ms = self.at_ms.max(batch.at_ms);
        if batch.commands.iter().any(|command| matches!(command.body, CommandBody::Raise { .. })) {
            self.lineage.get_or_insert(Lineage::founded(ClusterId(self.at_ms)));
        }
        Ok(())
    }
}

/// Passes the log entries after index `after` to `visit`, in slices of bounded size.
fn each_slice(
    log: &LogDb,
    mut after: u64,
    mut visit: impl FnMut(&[Entry]) -> io::Result<()>,
) -> Result<(), RecoveryError> {
    loop {
        let entries = log.read(after + 1, u64::MAX, READ_LEN_MAX).map_err(storage)?.entries;
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        if first.log_id.index != after + 1 {
            return Err(storage(io::Error::other(format!("log record {} is missing", after + 1))));
        }
        after = last.log_id.index;
        visit(&entries).map_err(storage)?;
    }
}

fn commands(entry: &Entry) -> io::Result<Option<CommandBatch>> {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.decode().map(Some).map_err(io::Error::other),
        EntryPayload::Blank | EntryPayload::Membership(_) => Ok(None),
    }
}
