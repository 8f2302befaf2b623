//! Decides which terminals a fallback hands over.

use cluster_proto::{
    AppReceipt, DropReason, State, TerminalNo, TerminalSet,
    fallback::{FallbackRow, Proof, Reached},
    rows::{AudienceRow, ReleasePhase, TerminalRow},
};
use roaring::RoaringBitmap;

use crate::{
    app,
    push::{enough, local_time, recalls, sets::PushSets, wake_sets::WakeSet},
    storage::{
        blocks::by_block,
        db::{Read, read},
        error::StoreError,
        keys,
    },
    terminal::{opt_out, wake_address},
};

pub(super) struct Selection<'a> {
    pub(super) push: &'a PushSets,
    pub(super) row: FallbackRow,
    pub(super) selected_at: u64,
}

impl Selection<'_> {
    /// Returns whether the fallback can no longer hand anybody over. That is so in these cases:
    ///
    /// - The push is recalled, or is about to be because its release has halted.
    /// - Its app is deleted, or its fallback was discarded.
    /// - The push expired before its first wave, unless named users or missed time zones have a deadline.
    pub(super) fn has_ended(&self, tables: &impl Read) -> Result<bool, StoreError> {
        let is_stopped = match self.push.row.release {
            Some(release) if matches!(release.phase, ReleasePhase::Halted(_)) => true,
            Some(release) if release.released == 0 && self.push.row.withdrawn.is_some() => {
                match super::names::count(tables, self.push.id)? {
                    Some(names) if local_time::of(tables, self.push)?.is_none() => names == 0,
                    _ => !self.has_missed_zones(),
                }
            }
            _ => false,
        };
        Ok(is_stopped || is_called_off(tables, self.push)? || app::find(tables, self.push.row.app)?.is_none())
    }

    /// Returns whether the push has had a deadline besides the one for terminals over their quota. Before the first
    /// wave, such a deadline is for named users, or for a time zone in which the push was skipped or has expired.
    fn has_missed_zones(&self) -> bool {
        self.row.deadlines > u32::from(self.push.count(State::Dropped(DropReason::OverQuota)) > 0)
    }

    /// Returns those of `terminals` to hand over, by the code of their state.
    pub(super) fn choose(
        &self,
        tables: &impl Read,
        terminals: &RoaringBitmap,
        is_for_over_quota: bool,
    ) -> Result<Vec<(u8, TerminalSet)>, StoreError> {
        let unreached = terminals
            - self.reached_anywhere(tables, terminals)?
            - WakeSet::Superseded.among(tables, self.push.id, terminals)?;
        let has_this_deadline = |state: &State| {
            self.push.row.release.is_none()
                || is_for_over_quota == (*state == State::Dropped(DropReason::OverQuota))
        };
        let mut by_state = Vec::new();
        for state in
            State::ALL.into_iter().filter(|state| still_needs_message(*state)).filter(has_this_deadline)
        {
            let chosen = self.contactable(tables, self.in_state(tables, &unreached, state)?)?;
            let chosen: TerminalSet = chosen.into_iter().map(|(no, _)| no).collect();
            if !chosen.is_empty() {
                by_state.push((state.code(), chosen));
            }
        }
        Ok(by_state)
    }

    /// Returns those of the handed-over `terminals` that still need a message.
    pub(super) fn to_post(
        &self,
        tables: &impl Read,
        terminals: &RoaringBitmap,
    ) -> Result<Vec<(TerminalNo, TerminalRow)>, StoreError> {
        self.contactable(tables, terminals - self.reached_anywhere(tables, terminals)?)
    }

    /// Returns those of `terminals` that still exist, have the same user, and have not been replaced by another
    /// terminal ([`Self::is_replaced`]). Omits those that have opted out, unless the push ignores opt-outs.
    fn contactable(
        &self,
        tables: &impl Read,
        terminals: RoaringBitmap,
    ) -> Result<Vec<(TerminalNo, TerminalRow)>, StoreError> {
        let terminals = &terminals - self.opted_out(tables, &terminals)?;
        let mut found = Vec::new();
        for no in terminals.iter().map(TerminalNo).filter(|no| no.is_registered()) {
            if self.has_same_user(tables, no)?
                && let Some(terminal) = read(tables, &keys::terminal(no))?
                && !self.is_replaced(tables, no, &terminal)?
            {
                found.push((no, terminal));
            }
        }
        Ok(found)
    }

    fn opted_out(&self, tables: &impl Read, terminals: &RoaringBitmap) -> Result<RoaringBitmap, StoreError> {
        if self.row.ignores_opt_out || terminals.is_empty() {
            return Ok(RoaringBitmap::new());
        }
        opt_out::of_push(tables, self.push.row.app, self.push.id, &terminals.clone().into())
    }

    /// Returns whether the terminal needs no fallback, because its device has since registered as another
    /// terminal. That terminal must not have a different user, and must be in the push's audience or have
    /// opted out.
    fn is_replaced(
        &self,
        tables: &impl Read,
        no: TerminalNo,
        terminal: &TerminalRow,
    ) -> Result<bool, StoreError> {
        for (next, row) in wake_address::successors(tables, terminal.app, no)? {
            let next = RoaringBitmap::from([next.0]);
            let mut covered = enough::in_audience(tables, self.push, &next)?;
            match (&terminal.attributes.alias, &row.attributes.alias) {
                (Some(user), Some(other)) if user != other => continue,
                // The new terminal has no alias, so its hand-over would not name the user. Being in the audience is
                // therefore not enough: the push must have reached it.
                (Some(_), None) => covered = self.reached(tables, &covered)?,
                _ => {}
            }
            if !(covered | self.opted_out(tables, &next)?).is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn reached_anywhere(
        &self,
        tables: &impl Read,
        terminals: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        enough::reached_on_any_device(tables, self.push, terminals, |set| self.reached(tables, set))
    }

    /// Returns whether no user has left the terminal since the push selected it. A change of user in the command that
    /// selected the terminal does not count, because such a command first changes the user, and then releases the
    /// pushes that waited for the new user.
    pub(super) fn has_same_user(&self, tables: &impl Read, no: TerminalNo) -> Result<bool, StoreError> {
        Ok(read::<u64>(tables, &keys::user_left(no))?.is_none_or(|left_at| left_at <= self.selected_at))
    }

    pub(super) fn reached(
        &self,
        tables: &impl Read,
        terminals: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        let mut reached = self.reported(tables, terminals, AppReceipt::Opened)?;
        let Reached { proof, counts_native } = self.row.options.unless.reached();
        if proof <= Proof::Displayed {
            reached |= self.reported(tables, terminals, AppReceipt::Displayed)?;
        }
        if proof == Proof::Delivered {
            reached |= self.in_state(tables, terminals, State::Delivered)?;
        }
        if counts_native {
            reached |= WakeSet::Native.among(tables, self.push.id, terminals)?;
        }
        Ok(reached)
    }

    pub(super) fn in_state(
        &self,
        tables: &impl Read,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<RoaringBitmap, StoreError> {
        if let AudienceRow::Small(_) = self.push.row.audience {
            return Ok(self.push.all_in_state(tables, state)? & terminals);
        }
        let mut found = RoaringBitmap::new();
        for (block, part) in by_block(terminals) {
            found |= part & tables.block(self.push.id, block)?.in_state(state);
        }
        Ok(found)
    }

    fn reported(
        &self,
        tables: &impl Read,
        terminals: &RoaringBitmap,
        what: AppReceipt,
    ) -> Result<RoaringBitmap, StoreError> {
        if let AudienceRow::Small(_) = self.push.row.audience {
            return Ok(self.push.reported(tables, what)? & terminals);
        }
        let mut found = RoaringBitmap::new();
        for (block, part) in by_block(terminals) {
            found |= part & tables.block(self.push.id, block)?.reported(what);
        }
        Ok(found)
    }
}

/// Returns whether a push is recalled, or its fallback was discarded.
pub(super) fn is_called_off(tables: &impl Read, push: &PushSets) -> Result<bool, StoreError> {
    Ok(recalls::is_recalled(tables, push)? || tables.get(&keys::discarded_fallback(push.id))?.is_some())
}

/// Returns whether a terminal in this state may be handed over. `Delivered` is included, because a fallback can require
/// that the push was displayed or opened.
fn still_needs_message(state: State) -> bool {
    match state {
        State::Pending | State::Delivered | State::Sent | State::Expired => true,
        State::Cancelled | State::Collapsed => false,
        State::Dropped(reason) => match reason {
            DropReason::Offline | DropReason::Refused | DropReason::TooLarge | DropReason::OverQuota => true,
            DropReason::SessionGone
            | DropReason::TerminalDeleted
            | DropReason::LoggedOut
            | DropReason::OptedOut
            | DropReason::OtherDevice
            | DropReason::Capped
            | DropReason::HeldOut
            | DropReason::LeftAudience => false,
        },
    }
}
