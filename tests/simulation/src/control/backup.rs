//! Restores a backup that has interrupted deferred work, beside the running cluster.

use std::path::Path;

use cluster_proto::{
    PushId,
    audit::{Act, Actor, Shelf},
};
use raft_store::{Command, CommandBatch, CommandBody};
use tables::{Counts, EntryPosition, LostPeriod, Plan, Recovery, StateMachine, TablesOptions};

use crate::{context::Context, coverage::Branch};

/// Checks that a restore gives the same sessions and states, whether or not the steps had ended before the backup.
pub(super) fn check(cx: &mut Context, source: &StateMachine, directory: &Path, options: &TablesOptions) {
    cx.reach(Branch::DeferredInBackup);
    let [interrupted, finished] = [false, true]
        .map(|finishes| restore(source, &directory.join(format!("backup-{finishes}")), options, finishes));
    if interrupted != finished || interrupted.deferred > 0 {
        cx.oracle.fail("tables", format!("a restore has left {interrupted:?} instead of {finished:?}"));
    }
}

#[derive(Debug, PartialEq)]
struct Restored {
    deferred: u64,
    sessions: u64,
    pushes: Vec<Option<Counts>>,
}

fn restore(
    source: &StateMachine,
    directory: &Path,
    options: &TablesOptions,
    finishes_first: bool,
) -> Restored {
    let (tables, mut machine) = tables::open(directory, options.clone()).expect("the tables open");
    let backup = directory.with_extension("files");
    let at = source.checkpoint(&backup).expect("a checkpoint").position;
    machine.replace_with(&backup).expect("the backup opens");
    while finishes_first && tables.deferred_len() > 0 {
        let position = EntryPosition { term: at.term, index: machine.applied_position().index + 1 };
        let batch =
            CommandBatch { at_ms: at.at_ms, commands: vec![Command::own(CommandBody::ContinueDeferred)] };
        machine.apply(vec![(position, Some(batch))], None, &mut Vec::new()).expect("apply succeeds");
    }
    let [action, app, what] = [""; 3].map(String::from);
    let act = Act { actor: Actor::default(), action, app, what, shelf: Shelf::Administration };
    let lost = LostPeriod { from_ms: at.at_ms, wall_ms: at.at_ms };
    let recovery = Recovery::new(
        machine.applied_position(),
        lost,
        options.settings,
        act,
        Default::default(),
        Plan::default(),
    );
    machine.recover(&recovery, Vec::new()).expect("the restore succeeds");
    let pushes = (1..=at.last_push.0).map(|id| tables.counts(PushId(id))).collect();
    Restored { deferred: tables.deferred_len(), sessions: tables.sessions_len(), pushes }
}
