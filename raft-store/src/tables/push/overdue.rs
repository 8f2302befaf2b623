//! Holds the releases that are overdue after a restore or recovery, and describes them for the operator.
//!
//! A release that became due after the restored data ends may already have been sent or recalled by the old cluster.

use cluster_proto::{PushId, rows::ReleasePhase};

use super::{release, sets::PushSets};
use crate::tables::{
    Tables,
    storage::{db::Read, error::StoreError, txn::Txn},
};

/// A release that was not finished where the data ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfinished {
    /// The name of its app.
    pub app: String,
    /// Its push.
    pub push: PushId,
    /// When its next wave was or is due, as a true time.
    pub due_ms: u64,
    /// When the push expires, as a true time.
    pub expires_ms: u64,
    /// Terminals that it was released to.
    pub released: u64,
    /// Terminals in its audience.
    pub audience: u64,
}

impl Tables {
    /// The pushes whose release continues by itself, in the order in which they are due.
    pub(crate) fn scheduled(&self) -> Vec<PushId> {
        self.ask(waiting)
    }

    /// Describes the releases of these pushes.
    pub(crate) fn unfinished(&self, pushes: &[PushId]) -> Vec<Unfinished> {
        self.ask(|view| {
            let mut all = Vec::new();
            for push in pushes {
                let Some(PushSets { row, .. }) = PushSets::open(view, *push)? else { continue };
                all.extend(row.release.zip(view.apps.get(&row.app)).map(|(release, app)| Unfinished {
                    app: app.name.clone(),
                    push: *push,
                    due_ms: view.agreed.time.true_ms(release.due_ms),
                    expires_ms: view.agreed.time.true_ms(row.expires_at_ms),
                    released: release.released,
                    audience: row.audience_len,
                }));
            }
            Ok(all)
        })
    }

    /// Those of these pushes whose release is held.
    pub fn still_held(&self, pushes: &[PushId]) -> Vec<PushId> {
        self.ask(|view| {
            let mut held = Vec::new();
            for push in pushes {
                let release = PushSets::open(view, *push)?.and_then(|sets| sets.row.release);
                held.extend(release.filter(|release| release.phase == ReleasePhase::Held).map(|_| *push));
            }
            Ok(held)
        })
    }
}

fn waiting(tables: &impl Read) -> Result<Vec<PushId>, StoreError> {
    release::due(tables, u64::MAX, usize::MAX)
}

/// Holds every release that is due, and returns those pushes.
pub(crate) fn hold(txn: &mut Txn<'_>) -> Result<Vec<PushId>, StoreError> {
    let mut held = Vec::new();
    for push in waiting(txn)? {
        let Some(mut sets) = PushSets::open(txn, push)? else { continue };
        if sets.row.release.is_some_and(|release| release.due_ms > txn.now_ms()) {
            break;
        }
        release::hold_back(txn, &mut sets)?;
        sets.close(txn)?;
        held.push(push);
    }
    Ok(held)
}
