//! Withdraws pushes that have expired or were recalled.
//!
//! A terminal that has the push in flight stays pending until its edge reports the outcome.

use cluster_proto::{AppId, PushId, TerminalSet, rows::Withdrawn};

use super::{audience_filter::Resolve, local_time, recalls, release, sets::PushSets, stored};
use crate::{
    Applied, Effect, Queue, Refusal, Tables,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    timers,
};

impl Tables {
    /// Returns up to `limit` pushes that are due to expire at `now_ms`, entirely or in some time zones. `app` must be
    /// one of [`Self::apps_due`], or `None` for all apps.
    pub fn expiries_due(&self, app: Option<AppId>, now_ms: u64, limit: usize) -> Vec<PushId> {
        self.query(|view| {
            let mut due = Vec::new();
            if limit > 0 {
                timers::scan(view, Queue::Expiry, app, now_ms.saturating_add(1), |key| {
                    due.extend(
                        stored::expiring(view, key, now_ms)?
                            .iter()
                            .map(|push| push.id)
                            .take(limit - due.len()),
                    );
                    Ok(due.len() < limit)
                })?;
            }
            Ok(due)
        })
    }

    /// Returns up to `limit` withdrawn pushes after `after` that still await a receipt for a delivery, in id order.
    pub fn unsettled_withdrawn(&self, after: PushId, limit: usize) -> Vec<PushId> {
        self.query(|view| {
            let mut pushes = Vec::new();
            if limit > 0 {
                let end = keys::prefix_end(&keys::withdrawns());
                let from =
                    if after.0 == 0 { keys::withdrawns() } else { keys::after(keys::withdrawn(after)) };
                view.scan(&from, end, &mut |key, _| {
                    pushes.extend(keys::push_of(key));
                    Ok(pushes.len() < limit)
                })?;
            }
            Ok(pushes)
        })
    }
}

pub(crate) fn expire(
    txn: &mut Txn<'_>,
    pushes: &[(PushId, TerminalSet)],
    resolve: Resolve,
) -> Result<Applied, StoreError> {
    for (push, in_flight) in pushes {
        let Some(mut push) = PushSets::open(txn, *push)? else { continue };
        if !local_time::expire_waves(txn, &mut push)? {
            let in_flight = local_time::possibly_in_flight(txn, &push)? | &*in_flight.bitmap();
            release::finish_zones(txn, &mut push, resolve)?;
            super::deadlines::stop_names_if_held(txn, &push)?;
            push.withdraw(txn, Withdrawn::Expired, &in_flight)?;
        }
        push.close(txn)?;
    }
    Ok(Applied::Done)
}

pub(crate) fn cancel(
    txn: &mut Txn<'_>,
    app: AppId,
    push: PushId,
    in_flight: &TerminalSet,
) -> Result<Applied, StoreError> {
    let Some(mut sets) = PushSets::open(txn, push)?.filter(|push| push.row.app == app) else {
        return Ok(Applied::Refused(Refusal::UnknownPush(push)));
    };
    recalls::record(txn, sets.id)?;
    sets.forget_halt(txn);
    if sets.row.settled_at_ms.is_none() {
        sets.withdraw(txn, Withdrawn::Cancelled, &in_flight.bitmap())?;
        txn.effects.push(Effect::Cancelled(sets.id));
        sets.close(txn)?;
    }
    Ok(Applied::Done)
}
