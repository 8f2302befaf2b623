//! The tables become those of a new cluster. The old one went on after they were copied, or may have: whatever it gave a
//! number to must not be taken for something that the new one numbers.

use cluster_proto::{
    Incarnation, Level, TerminalNo,
    audit::Act,
    raft_rpc::ClusterId,
    rows::{EdgeRow, Head},
    settings::ClusterSettings,
};

use crate::tables::{
    cluster::{self, audit, refusals},
    events::connections,
    receipts::deltas,
    session::ending,
    storage::{db::Read as _, error::StoreError, keys, position::EntryPosition, txn::Txn},
};

/// What counters leave out at least, should the clock be wrong.
const SKIPPED_MIN: u64 = 1 << 32;
const APPS_SKIPPED_MIN: u32 = 1 << 16;
/// Terminal numbers are too few to follow the clock: one in so many of those that are left is left out.
const TERMINALS_SKIPPED_OF: u32 = 32;

/// How the new cluster begins.
#[derive(Clone, Debug)]
pub(crate) struct Refounding {
    /// Where its log begins.
    pub(crate) position: EntryPosition,
    /// Milliseconds since the epoch.
    wall_ms: u64,
    /// Unless the tables have their own.
    settings: ClusterSettings,
    /// For the audit log.
    act: Act,
}

impl Refounding {
    /// `known`: the latest term and index of the old cluster that are known here.
    pub(crate) fn new(known: EntryPosition, wall_ms: u64, settings: ClusterSettings, act: Act) -> Self {
        // No group has had an election in every minute since 1970.
        let term = known.term.max(wall_ms / 60_000) + 1;
        Self { position: EntryPosition { term, index: beyond(known.index, wall_ms) }, wall_ms, settings, act }
    }
}

pub(crate) fn apply(txn: &mut Txn<'_>, new: &Refounding) -> Result<(), StoreError> {
    txn.head.at_ms = txn.head.at_ms.max(txn.agreed.time.log_ms(new.wall_ms));
    skip_numbers(&mut txn.head, new.wall_ms);
    become_heir(txn, new)?;
    audit::record(txn, new.act.clone())?;
    end_edges(txn)?;
    // Drains were ordered for the nodes of the old cluster.
    txn.delete(keys::orders());
    (txn.head.term, txn.head.index) = (new.position.term, new.position.index);
    deltas::write(txn)?;
    txn.finish_entry();
    Ok(())
}

fn become_heir(txn: &mut Txn<'_>, new: &Refounding) -> Result<(), StoreError> {
    let before = txn.agreed.id.unwrap_or(ClusterId::UNNAMED);
    let (origin, id) = (txn.agreed.origin.unwrap_or(before), ClusterId(new.wall_ms.max(before.0 + 1)));
    cluster::raise(txn, Level::RECOVERY, new.settings)?;
    txn.put(keys::origin(), &origin);
    txn.put(keys::cluster_id(), &id);
    (txn.agreed.origin, txn.agreed.id) = (Some(origin), Some(id));
    Ok(())
}

/// As if all were lost now. An heir lets no edge in with the life that it comes with first.
fn end_edges(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    for key in txn.keys(&keys::edges(), usize::MAX)? {
        let edge = keys::edge_of(&key).ok_or_else(|| StoreError::damaged("edge key", &key))?;
        if let Some(row) = txn.read::<EdgeRow>(&key)?.filter(|row| !row.ended) {
            connections::lose(txn, edge, row.incarnation)?;
        }
        ending::end_of_edge(txn, edge, Incarnation(u64::MAX))?;
        refusals::forget(txn, edge)?;
        txn.delete(key);
    }
    Ok(())
}

fn skip_numbers(head: &mut Head, wall_ms: u64) {
    let last_push = beyond(head.last_push, wall_ms);
    if head.oldest_push > head.last_push {
        head.oldest_push = last_push + 1;
    }
    head.last_push = last_push;
    head.last_retained = beyond(head.last_retained, wall_ms);
    head.last_session = beyond(head.last_session, wall_ms);
    head.commands = beyond(head.commands, wall_ms);
    // Tokens and credentials name their app by number. No cluster has made an app in every second since 1970.
    let wall_s = u32::try_from(wall_ms / 1_000).unwrap_or_default();
    head.last_app = head.last_app.saturating_add(APPS_SKIPPED_MIN).max(wall_s);
    head.last_registered += (TerminalNo::UNREGISTERED_FIRST.0 - head.last_registered) / TERMINALS_SKIPPED_OF;
}

/// No cluster has counted something in every microsecond since 1970, nor an earlier heir since it began. Below 2⁵³, so that
/// every reader of JSON has it exactly.
fn beyond(counter: u64, wall_ms: u64) -> u64 {
    (counter + SKIPPED_MIN).max(wall_ms * 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn skipped(mut head: Head, wall_ms: u64) -> Head {
        skip_numbers(&mut head, wall_ms);
        head
    }

    #[test]
    fn the_second_heir_of_one_backup_begins_beyond_all_that_the_first_can_have_numbered() {
        let backup = Head { last_push: 70, oldest_push: 3, last_app: 2, ..Head::default() };
        let (first, second) = (skipped(backup.clone(), NOW_MS), skipped(backup, NOW_MS + 60_000));
        assert_eq!(second.last_push - first.last_push, 60_000_000);
        assert_eq!(second.last_app - first.last_app, 60);
        assert_eq!(second.oldest_push, 3);
        assert!(second.last_push < 1 << 53);
    }

    #[test]
    fn numbers_are_left_out_also_where_the_clock_says_1970() {
        let head = skipped(Head { last_push: 70, oldest_push: 71, last_app: 2, ..Head::default() }, 0);
        assert_eq!((head.last_push, head.oldest_push), (70 + SKIPPED_MIN, 71 + SKIPPED_MIN));
        assert_eq!((head.last_app, head.last_registered), (2 + APPS_SKIPPED_MIN, 1 << 26));
    }

    #[test]
    fn twenty_restores_in_a_row_leave_a_billion_terminal_numbers() {
        let head = (0..20).fold(Head::default(), |head, _| skipped(head, NOW_MS));
        assert!(TerminalNo::UNREGISTERED_FIRST.0 - head.last_registered > 1_000_000_000);
    }
}
