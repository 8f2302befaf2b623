//! [`StateMachine`], the only writer of the tables. It applies entries, flushes them to disk, and takes and installs
//! checkpoints.
//!
//! Applied entries are durable only after a flush or a checkpoint. The Raft log must be kept from the durable position
//! on.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_proto::{PushId, command::CommandBatch};
use parking_lot::Mutex;

use super::{
    apply,
    load::{self, TablesOptions},
    spanning::recovery::{self, Recovery},
    storage::{
        cache::memory::Memory,
        db::{self, Db, Incoming},
        error::{OpenError, StoreError},
        handle::Tables,
        keys,
        position::{EntryPosition, Position},
        txn::{Txn, Workspace},
    },
};
use crate::{Applied, Effect};

/// Opens the tables under `path`, or creates them if there are none.
pub fn open(path: &Path, options: TablesOptions) -> Result<(Tables, StateMachine), OpenError> {
    open_db(Db::open_current(path)?, path, options)
}

/// Opens a checkpoint in place, so that entries can be applied to it while the current tables stay in use.
pub fn open_checkpoint(directory: &Path, options: TablesOptions) -> Result<StateMachine, OpenError> {
    Ok(open_db(Db::open(directory)?, directory, options)?.1)
}

fn open_db(db: Db, path: &Path, options: TablesOptions) -> Result<(Tables, StateMachine), OpenError> {
    let view = load::view(db, &options)?;
    let memory = Memory::load(&view, view.devices.clone(), Arc::default())?;
    let durable = view.position();
    let tables = Tables::new(view, memory.filter_costs.clone());
    let machine = StateMachine {
        tables: tables.clone(),
        path: path.to_path_buf(),
        options,
        memory,
        work: Workspace::default(),
        durable: Arc::new(Mutex::new(durable)),
    };
    Ok((tables, machine))
}

/// Applies log entries to the tables. It has a single owner; all other code reads through [`Tables`].
#[derive(Debug)]
pub struct StateMachine {
    tables: Tables,
    path: PathBuf,
    options: TablesOptions,
    memory: Memory,
    work: Workspace,
    durable: Arc<Mutex<EntryPosition>>,
}

impl StateMachine {
    /// Applies entries in order, and returns the results of each entry's commands. An entry without a batch
    /// is a blank or membership entry of Raft. `membership`, if given, replaces the stored membership.
    ///
    /// After an error the tables hold only whole entries, but the in-memory state may be ahead of them, so the process
    /// must exit.
    pub fn apply(
        &mut self,
        entries: Vec<(EntryPosition, Option<CommandBatch>)>,
        membership: Option<Vec<u8>>,
        effects: &mut Vec<Effect>,
    ) -> Result<Vec<Vec<Applied>>, StoreError> {
        self.apply_observed(entries, membership, effects, || ())
    }

    /// Like [`Self::apply`], and calls `after_commit` after each transaction. When a transaction is full, it is
    /// committed and the remaining entries go into a new one.
    pub fn apply_observed(
        &mut self,
        entries: Vec<(EntryPosition, Option<CommandBatch>)>,
        membership: Option<Vec<u8>>,
        effects: &mut Vec<Effect>,
        mut after_commit: impl FnMut(),
    ) -> Result<Vec<Vec<Applied>>, StoreError> {
        let mut entries = entries.into_iter();
        let mut results = self.apply_transaction(&mut entries, membership, effects)?;
        after_commit();
        while entries.len() > 0 {
            results.extend(self.apply_transaction(&mut entries, None, effects)?);
            after_commit();
        }
        Ok(results)
    }

    /// Applies and commits entries in one transaction, until that is full. If `membership` is given, applies
    /// all entries, because the membership must be written atomically with the entry that changed it.
    fn apply_transaction(
        &mut self,
        entries: &mut impl ExactSizeIterator<Item = (EntryPosition, Option<CommandBatch>)>,
        membership: Option<Vec<u8>>,
        effects: &mut Vec<Effect>,
    ) -> Result<Vec<Vec<Applied>>, StoreError> {
        let view = self.tables.view();
        let head = view.head.clone();
        let mut results = Vec::with_capacity(entries.len());
        let mut digests = Vec::with_capacity(entries.len());
        let own = (&mut self.memory, &mut self.work);
        let mut txn =
            Txn::new(&view.db, (&view.cache, &view.owed, &view.young), own, view.agreed, head, effects);
        for (position, batch) in entries {
            results.push(apply::entry(&mut txn, position, batch)?);
            digests.push(txn.head.digest);
            if txn.is_full() && membership.is_none() {
                break;
            }
        }
        if let Some(membership) = membership {
            txn.put_membership(membership);
        }
        let outcome = txn.finish()?;
        let db = view.db.clone();
        drop(view);
        self.tables.wait_for_room(&db)?;
        self.tables.commit(outcome, digests)?;
        Ok(results)
    }

    /// Converts the tables to those of a new cluster after a restore or recovery, in one atomic write that is in no
    /// log. Returns the pushes whose release was put on hold.
    pub fn recover(&mut self, new: &Recovery, membership: Vec<u8>) -> Result<Vec<PushId>, StoreError> {
        let view = self.tables.view();
        let mut effects = Vec::new();
        let caches = (&view.cache, &view.owed, &view.young);
        let head = view.head.clone();
        let own = (&mut self.memory, &mut self.work);
        let mut txn = Txn::new(&view.db, caches, own, view.agreed, head, &mut effects);
        let held = recovery::apply(&mut txn, new)?;
        txn.put_membership(membership);
        let outcome = txn.finish()?;
        drop(view);
        self.tables.commit(outcome, Vec::new()).map(|()| held)
    }

    pub fn applied_position(&self) -> EntryPosition {
        self.tables.view().position()
    }

    pub fn last_push(&self) -> PushId {
        self.tables.applied().last_push
    }

    pub fn membership(&self) -> Result<Option<Vec<u8>>, StoreError> {
        self.tables.view().db.get(&keys::membership())
    }

    /// Makes everything that was applied before the call durable, and returns the durable position. Reads and apply may
    /// continue meanwhile.
    pub fn flush(&self) -> Result<EntryPosition, StoreError> {
        self.flusher().flush()
    }

    /// Returns a handle for flushing from another thread.
    pub fn flusher(&self) -> Flusher {
        Flusher { tables: self.tables.clone(), durable: self.durable.clone() }
    }

    /// Returns the position up to which the tables are durable. They do not need the log up to this position.
    pub fn durable_position(&self) -> EntryPosition {
        *self.durable.lock()
    }

    /// Writes a checkpoint of the tables into `directory`, which must not exist. Its data files never change, and are
    /// hard links if the directory is on the same file system.
    pub fn checkpoint(&self, directory: &Path) -> Result<Contents, StoreError> {
        let (db, position) = {
            let view = self.tables.view();
            (view.db.clone(), view.applied())
        };
        db.checkpoint(directory)?;
        advance(&self.durable, EntryPosition { term: position.term, index: position.index });
        Ok(Contents { position, membership: db.get(&keys::membership())? })
    }

    /// Replaces all tables with the checkpoint in `directory`. The directory is moved, so it must be on the same file
    /// system. Existing [`Tables`] handles see the new contents. A crash leaves either the old or the new tables,
    /// complete.
    pub fn replace_with(&mut self, directory: &Path) -> Result<Contents, OpenError> {
        let incoming = Incoming::new(&self.path, directory)?;
        // Load the checkpoint before switching to it, so that an unreadable one leaves the current tables in use.
        let view = load::view(incoming.open()?, &self.options)?;
        let memory = Memory::load(&view, view.devices.clone(), self.memory.filter_costs.clone())?;
        incoming.put_in_use()?;
        (self.memory, self.work) = (memory, Workspace::default());
        let contents = Contents { position: view.applied(), membership: view.db.get(&keys::membership())? };
        *self.durable.lock() = view.position();
        let old = std::mem::replace(&mut *self.tables.view_mut(), view);
        let directory = old.db.directory.clone();
        drop(old);
        db::remove(&directory);
        Ok(contents)
    }
}

/// A handle that flushes the tables from another thread. See [`StateMachine::flush`].
#[derive(Clone, Debug)]
pub struct Flusher {
    tables: Tables,
    durable: Arc<Mutex<EntryPosition>>,
}

impl Flusher {
    /// Flushes like [`StateMachine::flush`], and returns the durable position.
    pub fn flush(&self) -> Result<EntryPosition, StoreError> {
        let (db, applied) = {
            let view = self.tables.view();
            (view.db.clone(), view.position())
        };
        db.flush()?;
        Ok(advance(&self.durable, applied))
    }

    pub fn durable_position(&self) -> EntryPosition {
        *self.durable.lock()
    }
}

fn advance(durable: &Mutex<EntryPosition>, to: EntryPosition) -> EntryPosition {
    let mut durable = durable.lock();
    *durable = (*durable).max(to);
    *durable
}

/// The position and the membership in a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The last entry that the checkpoint includes.
    pub position: Position,
    /// The encoded Raft membership.
    pub membership: Option<Vec<u8>>,
}

#[cfg(test)]
mod tests {
    use cluster_proto::Level;

    use super::*;
    use crate::storage::{keys::Family, value::Stored as _};

    #[test]
    fn reads_go_on_while_apply_waits_for_the_disk() {
        let directory = tempfile::tempdir().expect("temp");
        let (tables, mut machine) = open(directory.path(), TablesOptions::default()).expect("new");
        machine.flush().expect("flush");
        let db = tables.view().db.clone();
        db.stall(true);
        let applying = std::thread::spawn(move || {
            let entry = (EntryPosition { term: 1, index: 1 }, None);
            machine.apply(vec![entry], None, &mut Vec::new()).expect("apply");
        });
        while tables.waits_for_disk().is_none() {
            std::thread::yield_now();
        }
        assert_eq!(tables.applied().index, 0);
        assert!(!applying.is_finished());
        db.stall(false);
        applying.join().expect("applied");
        assert_eq!((tables.applied().index, tables.waits_for_disk()), (1, None));
    }

    #[test]
    fn tables_of_another_version_are_refused_and_say_what_to_do() {
        let newer = format!("reads up to {}", Level::NEWEST);
        for (found, advice) in
            [(1, "start with an empty data directory"), (Level::NEWEST.number() + 1, newer.as_str())]
        {
            let directory = tempfile::tempdir().expect("temp");
            drop(open(directory.path(), TablesOptions::default()).expect("new"));
            let db = Db::open_current(directory.path()).expect("open");
            let mut batch = rocksdb::WriteBatch::default();
            batch.put_cf(db.family(Family::Meta).expect("family"), keys::format(), u32::encode(&found));
            db.write(batch).and_then(|()| db.flush()).expect("write");
            drop(db);
            let error = open(directory.path(), TablesOptions::default()).expect_err("refused");
            assert!(error.to_string().contains(advice), "{error}");
        }
    }
}
