//! Creates a new single-node cluster (a successor) from a backup or from a surviving member. No node may run in the
//! data directory meanwhile.
//!
//! - `restore` fills an empty directory from a backup.
//! - `survivor` reads the directory of a stopped member, and recovers from it.
//! - `live_members` finds the members of the old cluster that still run.
//!
//! Restore and recovery both end in `create_successor`: the tables get the successor's identity, and the log restarts
//! after them with this node as the only voter. Until all of that is on disk, a marker file keeps nodes from starting
//! in the directory.

pub mod backup;
mod live_members;
mod restore;
mod survivor;

use std::{collections::BTreeMap, error::Error, fs, path::PathBuf};

use cluster_proto::{
    Feature, NodeId,
    audit::{Act, Actor, Shelf},
    raft_rpc::{ClusterId, LogTrust},
    restoration::{HELD_LISTED_MAX, OldCluster, Restoration},
    settings::SettingValues,
};
use openraft::Membership;
use tables::{EntryPosition, LostPeriod, Recovery, StoreError};
pub use tables::{HeldFallback, Plan, Unfinished};

pub use self::{
    live_members::find_running,
    restore::restore,
    survivor::{Left, Survivor},
};
use crate::{
    OpenError, Options,
    catch_up::CatchUp,
    data_dir::{
        identity,
        open::{self, DataDir, UNCHECKED, failed},
    },
    databases::Databases,
    recovery::backup::BackupError,
    snapshot::sync_dir,
    type_config::{LogId, StoredMembership, Vote, log_id},
};

/// What the operator must know about the new cluster.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// What is paused, and why.
    pub state: Option<Restoration>,
    /// Whether the data was that of a rehearsal.
    pub was_rehearsal: bool,
    /// The edges that were linked to the old cluster, other than its voters. A rehearsal lists none.
    pub edges: Vec<NodeId>,
    /// The releases that had become due, and are held.
    pub held: Vec<Unfinished>,
    /// The releases that continue by themselves.
    pub scheduled: Vec<Unfinished>,
    /// The pushes whose fallbacks are held, by the name of their app.
    pub held_fallbacks: Vec<(String, Vec<HeldFallback>)>,
    /// The cluster's values of settings, or `None` if the data is from before they were stored.
    pub settings: Option<SettingValues>,
}

/// Why a restore or a recovery failed.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The backup cannot be used.
    #[error("the backup {0}")]
    Backup(#[from] BackupError),
    /// The data directory cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A node is running in the data directory.
    #[error("data directory {0} is in use by a running node: stop that node first")]
    InUse(PathBuf),
    /// The data directory holds data that a restore would destroy.
    #[error(
        "data directory {0} holds data, which may be newer than the backup: to continue from that data, \
         run `carillon recover`; to go back to the backup, move the data away and restore into an empty \
         directory"
    )]
    Occupied(PathBuf),
    /// The data directory holds the data of a different cluster than the backup, which is probably a mistake.
    #[error(
        "the backup is of another cluster ({}) than the data in {dir} ({}): use a backup of that cluster, \
         or restore into an empty directory",
        .backup.0,
        .found.0
    )]
    OtherCluster {
        /// The data directory.
        dir: PathBuf,
        /// The cluster whose data is in the directory.
        found: ClusterId,
        /// The cluster of the backup.
        backup: ClusterId,
    },
    /// The data directory holds nothing to recover from.
    #[error(
        "data directory {0} holds no data of a cluster: recover on a control node that has data, or use \
         `carillon restore`"
    )]
    Empty(PathBuf),
    /// The cluster still has a quorum, so it needs no recovery.
    #[error(
        "the cluster still has a quorum ({} of {voters} voters have their data, counting this node if it \
         can vote): start this node instead, and replace lost nodes with `carillon cluster remove` and \
         `carillon cluster add`",
        .alive
    )]
    MajorityLives {
        /// The number of voters that have their data.
        alive: usize,
        /// The number of all voters.
        voters: usize,
    },
    /// A voter named in the backup still runs with data.
    #[error(
        "node {0} is running with data, and a restore would fence it. If only this node's disk is lost, \
         start this node empty, and the others repair it. To go back to the backup, stop all control nodes \
         and restore on only one, or pass --replace-running-cluster. For a test, pass --rehearsal"
    )]
    Runs(NodeId),
    /// A recovery was interrupted, and the other voters have formed a quorum since.
    #[error(
        "the cluster has a quorum again without this node: move the partly recovered data directory {0} \
         away, and start this node empty"
    )]
    Overtaken(PathBuf),
    /// A running member has a more up-to-date log, and is the better one to recover from.
    #[error(
        "node {0} is running, and has a more up-to-date log than this node: stop node {0} and recover \
         there"
    )]
    HasMore(NodeId),
    /// The cluster has already been restored or recovered elsewhere.
    #[error(
        "node {0} belongs to a cluster that was restored or recovered from this one already: empty this \
         node's data directory, start the node, and add it with `carillon cluster add`"
    )]
    Superseded(NodeId),
    /// A database operation failed.
    #[error("{0}: check that the disk works and has free space, then run the command again")]
    Storage(Box<dyn Error + Send + Sync>),
}

impl From<StoreError> for RecoveryError {
    fn from(error: StoreError) -> Self {
        storage(error)
    }
}

fn storage(error: impl Error + Send + Sync + 'static) -> RecoveryError {
    RecoveryError::Storage(Box::new(error))
}

/// See [`crate::data_dir::open::lock`].
fn lock(options: &Options) -> Result<fs::File, RecoveryError> {
    open::lock(&options.data_dir).map_err(|error| match error {
        OpenError::InUse(dir) => RecoveryError::InUse(dir),
        error => error.into(),
    })
}

/// Turns the tables into those of a successor, and restarts the log after them with this node as the only voter.
///
/// It is safe to repeat, also after a crash midway: the result is a successor of the successor.
fn create_successor(
    options: &Options,
    databases: &mut Databases,
    act: Act,
    old: OldCluster,
    plan: Plan,
) -> Result<Outcome, RecoveryError> {
    let Databases { log, machine, tables, .. } = databases;
    let was_rehearsal = tables.is_rehearsal();
    // Read first, because holding fallbacks may raise the level.
    let settings = tables.has(Feature::SharedSettings).then(|| tables.shared_settings().values());
    let mut known = machine.applied_position();
    known.term = known.term.max(log.load().map_err(storage)?.vote.map_or(0, |vote| vote.leader_id.term));
    let lost =
        LostPeriod { from_ms: tables.true_ms(tables.applied().at_ms), wall_ms: options.clock.read().wall_ms };
    let plan = Plan { holds_level: options.holds_level, ..plan };
    let new = Recovery::new(known, lost, options.settings, act, old, plan);
    let node = options.node.0;
    let begin = log_id(new.position.term, new.position.index);
    let alone = Membership::new(vec![[node].into()], BTreeMap::from([(node, options.addresses.clone())]));
    let membership = StoredMembership::new(Some(begin), alone.map_err(storage)?);
    let held = machine.recover(&new, postcard::to_vec(&membership).map_err(storage)?)?;
    machine.flush()?;
    let mut batch = log.batch();
    batch.purge(&begin).map_err(storage)?;
    batch.committed(&begin).map_err(storage)?;
    batch.vote(&Vote::new(new.position.term, node)).map_err(storage)?;
    batch.trust(LogTrust::Trusted, CatchUp::Done).map_err(storage)?;
    batch.marks(&[]).map_err(storage)?;
    batch.commit().map_err(storage)?;
    log.drop_files(begin.index).map_err(storage)?;
    open::write(&options.data_dir, UNCHECKED, begin.index)?;
    let held = tables.unfinished(&held);
    let scheduled = tables.unfinished(&tables.scheduled());
    let of_app = |(app, name)| (name, tables.held_fallbacks(app, HELD_LISTED_MAX));
    let held_fallbacks = tables.apps_with_held_fallbacks().into_iter().map(of_app).collect();
    let edges = tables.missing_edges().iter().map(|lost| lost.edge).collect();
    Ok(Outcome {
        state: tables.restoration(),
        was_rehearsal,
        edges,
        held,
        held_fallbacks,
        scheduled,
        settings,
    })
}

/// Builds the audit record. It names the directory's owner, because this operation needs write access but no token.
fn act(options: &Options, action: &str, what: String) -> Act {
    let name = format!("owner of node {}", options.node);
    let actor = Actor { name, id: String::new(), is_operator: false, from: String::new(), via: None };
    Act { actor, action: action.to_owned(), app: String::new(), what, shelf: Shelf::Administration }
}

/// Removes the marker, after which a node can start in the directory.
fn unmark(dir: &DataDir, mark: &str) -> Result<(), RecoveryError> {
    let unmarked = identity::forget(dir.root())
        .and_then(|()| fs::remove_file(dir.path(mark)))
        .and_then(|()| sync_dir(dir.root()));
    Ok(unmarked.map_err(failed(dir.root(), "write to it"))?)
}

fn position(id: LogId) -> EntryPosition {
    EntryPosition { term: id.leader_id.term, index: id.index }
}
