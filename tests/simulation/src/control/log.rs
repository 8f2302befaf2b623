//! The committed log, and the three replicas that apply it to the product's tables.
//!
//! The first replica to apply an entry applies it alone, and the oracle sees the result. The others apply it later, in
//! slices of random length, and must reach the same digests (I8).

use std::path::PathBuf;

use raft_store::{ClusterSettings, Command, CommandBatch, CommandBody};
use tables::{Applied, Effect, EntryPosition, StateMachine, Tables, TablesOptions};
use tempfile::TempDir;

use super::{backup, idle_app};
use crate::{context::Context, coverage::Branch, scratch, trace::brief};

pub(crate) const REPLICAS: usize = 3;
/// The most entries that a follower applies at once.
const SLICE_MAX: u64 = 200;
/// A backup follows one in so many entries that leave deferred work.
const BACKUP_ONE_IN: u64 = 16;

#[derive(Debug)]
pub(super) struct Log {
    entries: Vec<Entry>,
    replicas: Vec<Replica>,
    options: TablesOptions,
    /// A run takes at most one backup.
    has_backup: bool,
    /// Last, so that the databases are closed before their files are removed.
    directory: TempDir,
}

#[derive(Debug)]
struct Entry {
    position: EntryPosition,
    batch: Option<CommandBatch>,
    digest: u128,
}

#[derive(Debug)]
struct Replica {
    tables: Tables,
    machine: StateMachine,
    checkpoint: Option<PathBuf>,
}

impl Log {
    pub(super) fn new(cx: &Context) -> Self {
        let directory = scratch::create();
        let limits = &cx.profile.limits;
        let settings =
            ClusterSettings { owed_per_terminal_max: limits.owed_per_terminal, ..Default::default() };
        let (cache_bytes, step_rows) = (limits.table_cache_bytes, limits.step_rows);
        let options = TablesOptions { settings, cache_bytes, step_rows, ..Default::default() };
        let mut log =
            Self { entries: Vec::new(), replicas: Vec::new(), options, has_backup: false, directory };
        log.replicas = (0..REPLICAS).map(|node| log.open(node)).collect();
        log
    }

    fn open(&self, node: usize) -> Replica {
        let path = self.directory.path().join(node.to_string());
        let (tables, machine) = tables::open(&path, self.options.clone()).expect("the tables open");
        Replica { tables, machine, checkpoint: None }
    }

    pub(super) fn tables(&self, node: usize) -> &Tables {
        &self.replicas[node].tables
    }

    pub(super) fn is_behind(&self, node: usize) -> bool {
        self.replicas[node].machine.applied_position().index < self.entries.len() as u64
    }

    /// Commits the last entry of the bootstrap, whose commands the oracle does not follow.
    pub(super) fn add_idle_app(&mut self, cx: &mut Context) {
        let position = EntryPosition { term: 1, index: self.entries.len() as u64 + 1 };
        let commands = idle_app::setup().into_iter().map(Command::own).collect();
        let batch = Some(CommandBatch { at_ms: cx.time.wall_ms(), commands });
        let Replica { tables, machine, .. } = &mut self.replicas[0];
        machine.apply(vec![(position, batch.clone())], None, &mut Vec::new()).expect("apply succeeds");
        cx.oracle.applied(cx.time.now(), tables, &[], &[], &[]);
        self.entries.push(Entry { position, batch, digest: tables.applied().digest });
    }

    /// Commits an entry, and applies it on `node`, which must not be behind.
    pub(super) fn commit(
        &mut self,
        cx: &mut Context,
        node: usize,
        term: u64,
        batch: Option<CommandBatch>,
    ) -> (Vec<Applied>, Vec<Effect>) {
        let position = EntryPosition { term, index: self.entries.len() as u64 + 1 };
        let Replica { tables, machine, .. } = &mut self.replicas[node];
        let mut hints = Vec::new();
        let results = machine
            .apply(vec![(position, batch.clone())], None, &mut hints)
            .expect("apply succeeds")
            .concat();
        if tables.deferred_len() > 0 {
            let is_rise = |command: &Command| matches!(command.body, CommandBody::Raise { .. });
            cx.reach(match &batch {
                None => Branch::DeferredAcrossFailover,
                Some(batch) if batch.commands.iter().any(is_rise) => Branch::DeferredAtRise,
                Some(_) => Branch::Deferred,
            });
            if !self.has_backup && cx.time.below(BACKUP_ONE_IN, ("backup", position.index)) == 0 {
                self.has_backup = true;
                backup::check(cx, machine, self.directory.path(), &self.options);
            }
        }
        let digest = tables.applied().digest;
        cx.trace.mix(cx.time.now(), &digest.to_le_bytes());
        let commands = batch.as_ref().map_or(&[][..], |batch| &batch.commands);
        for (command, result) in commands.iter().zip(&results) {
            cx.note(|| format!("entry {}: {} ⇒ {}", position.index, brief(&command.body), brief(result)));
        }
        cx.oracle.applied(cx.time.now(), tables, commands, &results, &hints);
        self.entries.push(Entry { position, batch, digest });
        (results, hints)
    }

    /// Applies one slice of the entries that `node` lacks.
    pub(super) fn apply_slice(&mut self, cx: &mut Context, node: usize) {
        let Replica { tables, machine, .. } = &mut self.replicas[node];
        let from = machine.applied_position().index as usize;
        let len = 1 + cx.time.below(SLICE_MAX, ("slice", node, from)) as usize;
        let slice = &self.entries[from..self.entries.len().min(from + len)];
        let Some(last) = slice.last() else { return };
        let entries = slice.iter().map(|entry| (entry.position, entry.batch.clone())).collect();
        machine.apply(entries, None, &mut Vec::new()).expect("apply succeeds");
        if tables.applied().digest != last.digest {
            cx.oracle.fail("I8", format!("node {node} has another digest at entry {}", last.position.index));
        }
    }

    pub(super) fn catch_up(&mut self, cx: &mut Context, node: usize) {
        while self.is_behind(node) {
            self.apply_slice(cx, node);
        }
    }

    pub(super) fn checkpoint(&mut self, node: usize) {
        let replica = &mut self.replicas[node];
        if replica.checkpoint.is_none() {
            let path = self.directory.path().join(format!("checkpoint-{node}"));
            replica.machine.checkpoint(&path).expect("a checkpoint");
            replica.checkpoint = Some(path);
        }
    }

    /// Restarts a replica from its checkpoint, as after a crash, or else from what it has applied.
    pub(super) fn restart(&mut self, cx: &mut Context, node: usize) {
        cx.reach(Branch::ColdReplica);
        let replica = &mut self.replicas[node];
        if let Some(checkpoint) = replica.checkpoint.take() {
            replica.machine.replace_with(&checkpoint).expect("the checkpoint opens");
        } else {
            self.replicas.remove(node).machine.flush().expect("a flush");
            self.replicas.insert(node, self.open(node));
        }
        cx.note(|| {
            format!("node {node} restarts at entry {}", self.replicas[node].machine.applied_position().index)
        });
    }

    /// Checks that all replicas end with the same rows.
    pub(super) fn compare(&mut self, cx: &mut Context) {
        (0..REPLICAS).for_each(|node| self.catch_up(cx, node));
        let rows: Vec<_> =
            self.replicas.iter().map(|replica| replica.tables.scan_digest().expect("a scan")).collect();
        if rows.iter().any(|digest| *digest != rows[0]) {
            cx.oracle.fail("I8", "the replicas have equal digests but different rows".to_owned());
        }
        if self.tables(0).deferred_len() > 0 {
            cx.oracle.fail("tables", "deferred work is unfinished".to_owned());
        }
        if cx.profile.has_idle_app && !idle_app::is_indexed(self.tables(0)) {
            cx.oracle.fail("tables", "the rise of the level has not indexed every broad push".to_owned());
        }
        if let Some(error) = self.replicas.iter().find_map(|replica| replica.tables.failure()) {
            cx.oracle.fail("tables", format!("a read failed: {error}"));
        }
    }
}
