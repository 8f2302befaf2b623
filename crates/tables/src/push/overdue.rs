//! Holds the releases that are overdue after a restore or recovery, and describes them for the operator.
//!
//! A release that became due after the restored data ends may already have been sent or recalled by the old cluster.

use cluster_proto::{PushId, rows::ReleasePhase};

use super::{deadlines, local_time, release, sets::PushSets, zone_steps};
use crate::{
    Tables,
    storage::{db::Read, error::StoreError, txn::Txn},
};

/// A release that was unfinished at the end of the restored data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfinished {
    /// The name of the push's app.
    pub app: String,
    pub push: PushId,
    /// When its next wave was or is due, as a true time.
    pub due_ms: u64,
    /// When the push expires, as a true time.
    pub expires_ms: u64,
    /// The number of terminals to which the push was released.
    pub released: u64,
    pub audience: u64,
}

impl Tables {
    /// Returns the pushes in the release queue, earliest due first. Held pushes are not in that queue.
    pub fn scheduled(&self) -> Vec<PushId> {
        self.query(waiting)
    }

    pub fn unfinished(&self, pushes: &[PushId]) -> Vec<Unfinished> {
        self.query(|view| {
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

    pub fn still_held(&self, pushes: &[PushId]) -> Vec<PushId> {
        self.query(|view| {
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
    release::due(tables, None, u64::MAX, usize::MAX)
}

/// Holds the queued releases that may be due for a terminal, and returns those pushes.
pub(crate) fn hold(txn: &mut Txn<'_>) -> Result<Vec<PushId>, StoreError> {
    let mut held = Vec::new();
    for push in waiting(txn)? {
        let Some(mut sets) = PushSets::open(txn, push)? else { continue };
        if sets.row.release.is_some_and(|release| release.due_ms > txn.now_ms()) {
            break;
        }
        // A push at a local time is also due when that time comes in a zone where it has no terminals. The
        // old cluster cannot have sent anything then, so the push is not held.
        if let Some((local, _)) = local_time::of(txn, &sets)?
            && let Some(due_ms) = zone_steps::nobody_due_until(txn, &sets, &local)?
        {
            release::wait_until(txn, &mut sets, due_ms);
        } else {
            release::hold_if_waiting(txn, &mut sets)?;
            deadlines::hold(txn, &sets)?;
            held.push(push);
        }
        sets.close(txn)?;
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        Audience, Level, PushKind,
        audit::{Act, Actor, Shelf},
        command::{AcceptOption, AcceptPush, CommandBody},
        settings::ClusterSettings,
    };

    use crate::{
        Applied, LostPeriod,
        spanning::recovery::{Plan, Recovery},
        world::{
            localized::local_time,
            message,
            store::{Store, accept},
        },
    };

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn a_local_time_is_held_only_if_it_has_come_for_one_of_its_terminals() {
        for (hours, is_held) in [(1, false), (2, true)] {
            let (mut store, settings) = (Store::new(), ClusterSettings::default());
            store.apply(CommandBody::Raise { level: Level::V0_3, settings });
            store.at_ms = 1_800_000_000_000;
            store.register(3);
            // The terminals are in the second zone.
            let local = AcceptOption::AtLocal(local_time(store.at_ms + HOUR_MS, HOUR_MS));
            let push = AcceptPush {
                ttl_ms: HOUR_MS,
                ..accept(message(PushKind::Identity, "a", None), Audience::All)
            };
            let answer = store.apply(CommandBody::accept_push(push, vec![local]));
            let Applied::Accepted { push, .. } = answer else { panic!("{answer:?}") };

            let lost = LostPeriod { from_ms: store.at_ms, wall_ms: store.at_ms + hours * HOUR_MS };
            let known = store.machine.applied_position();
            let [action, app, what] = [""; 3].map(String::from);
            let act = Act { actor: Actor::default(), action, app, what, shelf: Shelf::Administration };
            let new = Recovery::new(known, lost, settings, act, Default::default(), Plan::default());
            assert_eq!(store.machine.recover(&new, Vec::new()).unwrap().contains(&push), is_held);
            assert_eq!(store.tables.scheduled().contains(&push), !is_held);
        }
    }
}
