//! Stores the state that a restore or recovery leaves: which traffic is paused, which releases are held, and which
//! periods of data were lost.

use cluster_proto::{
    Feature,
    login::{Logins, OptionsByStep},
    restoration::{GAPS_MAX, Gap, Gaps, Restoration, RestorationChange},
};

use crate::{
    Applied, Effect, Tables,
    push::overdue,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

/// The value under [`keys::deadlines_restarted`] while a restart of the fallback deadlines waits for an entry that has
/// a time.
pub(crate) const RESTART_REQUESTED: u64 = u64::MAX;

impl Tables {
    /// Returns the state that the last restore or recovery left, if there was one.
    pub fn restoration(&self) -> Option<Restoration> {
        self.query(|view| read(view, &keys::restoration()))
    }

    /// Returns whether this cluster was restored as a rehearsal. A rehearsal has production's settings, and must not
    /// use the buckets, CAs and other services that those name.
    pub fn is_rehearsal(&self) -> bool {
        // `query` returns `false` if the read fails. The negation makes that count as a rehearsal.
        !self.query(|view| {
            Ok(read::<Restoration>(view, &keys::restoration())?.is_none_or(|state| !state.is_rehearsal()))
        })
    }

    /// Returns whether traffic to other services, such as bridges, webhooks and login hooks, is paused. In a rehearsal,
    /// it always is.
    pub fn is_outbound_paused(&self) -> bool {
        // `query` returns `false` if the read fails. The negation makes that count as paused.
        !self.query(|view| {
            Ok(read::<Restoration>(view, &keys::restoration())?.is_none_or(|state| state.outbound.is_none()))
        })
    }

    /// Returns the login configuration in force: while outbound traffic is paused, steps that would call a server fail.
    pub fn logins_in_force(&self) -> (Logins, OptionsByStep) {
        let (logins, options) = self.logins_with_options();
        (if self.is_outbound_paused() { logins.without_calls() } else { logins }, options)
    }

    pub fn is_delivery_paused(&self) -> bool {
        self.restoration().is_some_and(|state| state.is_delivery_paused)
    }

    /// Returns one gap that spans all periods of lost data that were recorded after the log index `index`.
    pub fn gap_after(&self, index: u64) -> Option<Gap> {
        let later = self.query(gaps).into_iter().filter(|gap| index < gap.index);
        later.reduce(|first, last| Gap { from_ms: first.from_ms, ..last })
    }
}

pub(crate) fn change(txn: &mut Txn<'_>, change: RestorationChange) -> Result<Applied, StoreError> {
    if let Some(mut state) = txn.read::<Restoration>(&keys::restoration())? {
        if change == RestorationChange::HoldOverdue {
            state.add_held(&overdue::hold(txn)?);
        }
        if change == RestorationChange::HoldOverdue || state.is_delivery_paused || state.outbound.is_some() {
            restart_deadlines(txn);
        }
        state.change(change);
        txn.put(keys::restoration(), &state);
        txn.effects.push(Effect::AgreementChanged);
    }
    Ok(Applied::Done)
}

/// Makes the deadlines of all unfinished fallbacks count from now, so that a pause or lost receipts do not make them
/// due.
pub(crate) fn restart_deadlines(txn: &mut Txn<'_>) {
    if txn.agreed.has_fallbacks {
        txn.agreed.must_restart_deadlines = false;
        txn.put(keys::deadlines_restarted(), &txn.now_ms());
        // Record that an outage ends now. Terminals may have been refused until now, and would otherwise miss
        // a short deadline while they wait to reconnect.
        if txn.has(Feature::FallbackControl) {
            txn.put(keys::outage_ended(), &txn.now_ms());
        }
    }
}

/// Makes the fallback deadlines restart at the first entry with commands, which may be the current one. Until apply
/// has taken that entry's time, log time is still that of the last entry before the outage.
pub(crate) fn request_deadline_restart(txn: &mut Txn<'_>) {
    if txn.agreed.has_fallbacks {
        txn.agreed.must_restart_deadlines = true;
        txn.put(keys::deadlines_restarted(), &RESTART_REQUESTED);
    }
}

/// Returns the last `GAPS_MAX` periods of lost data, oldest first.
pub(crate) fn gaps(tables: &impl Read) -> Result<Vec<Gap>, StoreError> {
    Ok(read::<Gaps>(tables, &keys::gaps())?.unwrap_or_default().0)
}

pub(crate) fn add_gap(txn: &mut Txn<'_>, gap: Gap) -> Result<(), StoreError> {
    let mut all = gaps(txn)?;
    all.push(gap);
    all.drain(..all.len().saturating_sub(GAPS_MAX));
    txn.put(keys::gaps(), &Gaps(all));
    Ok(())
}
