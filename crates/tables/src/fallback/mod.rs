//! Hands the terminals that a push has not reached by its deadline to the app's fallback webhook.
//!
//! - `selection`: decides who is handed over.
//! - `users`, `names`, `name_index`, `newer_names`: hand over users instead of terminals.
//! - `due`: processes deadlines in bounded steps.
//! - `quiet`: postpones terminals that are in their quiet hours.
//! - `outage`: postpones terminals that have had no time to reconnect.
//! - `held`: holds fallbacks whose receipts may be lost.
//! - `stream`: keeps the results until the webhook has accepted them.
//! - `gate`: stores each app's budget and pause.
//! - `waiting`: describes what waits in the stream.

mod candidates;
pub(super) mod due;
mod gate;
pub(super) mod held;
mod name_index;
pub(super) mod names;
mod newer_names;
mod outage;
mod quiet;
mod selection;
pub(super) mod stream;
mod users;
pub(super) mod waiting;

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, PushId, TerminalNo, TerminalSet,
    fallback::{FallbackChange, FallbackRow},
    receipts::Feed,
};

use super::{
    Tables,
    push::wake_sets::WakeSet,
    receipts::webhooks,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};
use crate::{Applied, Queue, timers};

impl Tables {
    pub fn has_fallbacks(&self) -> bool {
        self.view().agreed.has_fallbacks
    }

    /// Returns the fallback of a push. `push` must be its own id, not that of one of its waves.
    pub fn fallback(&self, push: PushId) -> Option<FallbackRow> {
        self.query(
            |view| if view.agreed.has_fallbacks { read(view, &keys::fallback(push)) } else { Ok(None) },
        )
    }

    /// Returns the time zones whose local time a [`FallbackChange::HandOver`] with these arguments may need. If `apps`
    /// is empty, uses the apps with the earliest deadlines.
    pub fn zones_of_deadlines(&self, apps: &[AppId], due_before_ms: u64, limit: u32) -> BTreeSet<String> {
        if !self.has_quiet_hours() {
            return BTreeSet::new();
        }
        let apps: BTreeSet<_> = match apps {
            [] => self.query(|view| {
                let due = due::earliest(view, None, due_before_ms, limit.into())?;
                due.iter().filter_map(|key| timers::owner(view, Queue::Fallback, key).transpose()).collect()
            }),
            _ => apps.iter().copied().collect(),
        };
        let zones = |app| {
            let of_records = self.query(|view| crate::terminal::records::zones(view, app));
            self.time_zones(app).into_iter().chain(of_records).chain([self.profile_defaults(app).time_zone])
        };
        apps.into_iter().flat_map(zones).collect()
    }

    /// Returns whether a push's fallback hands over users. `push` must be its own id, not that of one of its waves.
    pub fn is_fallback_per_user(&self, push: PushId) -> bool {
        self.query(|view| names::count(view, push)).is_some()
    }

    pub fn handed_over(&self, push: PushId) -> TerminalSet {
        self.query_snapshot(|tables| WakeSet::HandedOver.all(tables, push)).into()
    }

    pub fn is_handed_over(&self, push: PushId, no: TerminalNo) -> bool {
        self.query(|view| WakeSet::HandedOver.block(view, push, no.block())).contains(no.0)
    }
}

/// Applies a `FallbackChange`. Only `HandOver` uses `apps`: those are the apps whose deadlines it processes.
pub(super) fn change(
    txn: &mut Txn<'_>,
    apps: &[AppId],
    change: FallbackChange,
) -> Result<Applied, StoreError> {
    let now_ms = txn.now_ms();
    match change {
        FallbackChange::SetWebhook(app, webhook) => webhooks::set(txn, (app, Feed::Fallback), webhook, None),
        FallbackChange::RemoveWebhook(app) => webhooks::remove(txn, app, Feed::Fallback),
        FallbackChange::HandOver { due_before_ms, limit, local_minutes } => {
            due::step(txn, apps, due_before_ms, limit.into(), &local_minutes)
        }
        FallbackChange::Update { app, budget, outage_wait_ms } => gate::change(txn, app, |gate| {
            // Clear the count of a budget period that has ended, so that a longer period does not bring it back.
            gate.used = gate.used_at(now_ms);
            gate.budget = budget.unwrap_or(gate.budget);
            gate.outage_wait_ms = outage_wait_ms.unwrap_or(gate.outage_wait_ms);
        }),
        FallbackChange::SetPaused(app, is_paused) => gate::change(txn, app, |gate| {
            gate.paused_at_ms = is_paused.then_some(gate.paused_at_ms.unwrap_or(now_ms));
        }),
        FallbackChange::Admit(from) => stream::admit(txn, from),
        FallbackChange::Discard { from, end_batch, items } => {
            gate::change(txn, from.app(), |gate| gate::discard(gate, from, end_batch, items))
        }
        FallbackChange::DecideHeld { app, pushes, sends } => held::decide(txn, app, &pushes, sends),
        FallbackChange::OutageEnded => Ok(outage::record_end(txn)),
        FallbackChange::EdgeLost(terminals) => outage::record_lost(txn, terminals),
    }
}
