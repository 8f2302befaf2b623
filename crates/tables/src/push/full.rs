//! Decides what becomes of a small push for a terminal or share that is owed `owed-per-terminal-max` pushes or more.
//!
//! By default the push is dropped for it. In an app with `--when-full wait`, the backlog grows beyond the limit:
//!
//! | multiple of the limit | a topic push with QoS 1 or 2 | any other push |
//! | --- | --- | --- |
//! | from 1 | is stored, and its publisher is acknowledged late | is stored |
//! | from 4 | is refused | is stored |
//! | from 5 | is refused | is dropped |
//!
//! The last column also applies to wills, pushes only for online terminals, pushes with a late audience, and
//! subscribers with only QoS 0. A back-end's call may be refused, but is not delayed.
//!
//! The range from 1 to 4 leaves room for the messages that publishers send before they notice the delay. The range from
//! 4 to 5 leaves room for wills, which cannot be refused. The refusal is what guarantees that no acknowledged message
//! is dropped. The delay is only advice to the edge, and is lost if the edge's link breaks.

use cluster_proto::{
    AppId, PushId, TerminalNo,
    limits::SMALL_AUDIENCE_MAX,
    rows::{Sender, TerminalRow},
};

use super::{owed_count, resolved::Resolved};
use crate::{
    Refusal,
    app::when_full,
    deferred,
    storage::{
        error::StoreError,
        full_backlogs::{FullBacklog, Overflow},
        keys,
        txn::Txn,
    },
};

// The multiples of the limit in the table above. Apply depends on them.
const REFUSED_FROM: u64 = 4;
const DROPPED_FROM: u64 = 5;

/// The longest delay of an acknowledgement for a full backlog, reached just before messages are refused. A refusal is
/// delayed this long too. This stays below the time that clients commonly wait for an acknowledgement, which is 10 s or
/// more.
pub const FULL_DELAY_MS_MAX: u16 = 5_000;
/// The number of distinct delays. Answering a bundle takes one frame for each delay.
const DELAY_STEPS: u64 = 32;

/// The subscribers with full backlogs, and the delay that they cause to the publisher's acknowledgement.
#[derive(Debug, Default)]
pub(crate) struct AckDelay {
    full: Vec<TerminalNo>,
    delay_ms: u16,
}

impl AckDelay {
    /// Finds the full backlogs among the subscribers of a topic push with QoS 1 or 2, in an app with `--when-full
    /// wait`. Refuses the push if a backlog has reached `REFUSED_FROM` times the limit. Ignores subscribers with only
    /// QoS 0, and finds nothing for a broad push.
    pub(crate) fn find(
        txn: &mut Txn<'_>,
        app: AppId,
        audience: &Resolved,
    ) -> Result<Result<Self, Refusal>, StoreError> {
        let mut delay = Self::default();
        if audience.len() > SMALL_AUDIENCE_MAX as u64 {
            return Ok(Ok(delay));
        }
        let limit = txn.settings().owed_per_terminal_max;
        let refused_from = limit.saturating_mul(REFUSED_FROM);
        for no in audience.terminals.iter().filter(|no| !audience.marked.contains(*no)) {
            let mut owed = u64::from(owed_count::get(txn, no)?);
            if owed >= limit && deferred::is_cut_off(txn, &txn.agreed, no)? {
                // The count still includes the pushes that the deferred cut-off will settle. Their number is unknown,
                // so subtract a fixed allowance.
                owed = owed.saturating_sub(refused_from);
            }
            if owed >= refused_from {
                note(txn, app, no, Overflow::Refused)?;
                return Ok(Err(Refusal::BacklogFull(refused_from)));
            }
            if owed >= limit {
                delay.full.push(no);
                delay.delay_ms = delay.delay_ms.max(delay_ms(owed - limit, refused_from - limit));
            }
        }
        Ok(Ok(delay))
    }

    /// Records the delay of an accepted push's acknowledgement, for [`crate::Tables::delays`]. A back-end's call is not
    /// delayed.
    #[inline]
    pub(crate) fn record(
        &self,
        txn: &mut Txn<'_>,
        app: AppId,
        push: PushId,
        sender: Sender,
    ) -> Result<(), StoreError> {
        if self.full.is_empty() || sender == Sender::BackEnd {
            return Ok(());
        }
        txn.noted.full_backlogs().delay(push, self.delay_ms);
        self.full.iter().try_for_each(|no| note(txn, app, *no, Overflow::Delayed))
    }
}

/// Returns the delay for a backlog that is `beyond` pushes over the limit. Pushes are refused once `beyond`
/// reaches `room`. The delay grows quadratically: it is short and finely graded for a subscriber that is
/// slightly behind, and long for one that is far behind.
fn delay_ms(beyond: u64, room: u64) -> u16 {
    let step = beyond * DELAY_STEPS / room + 1;
    (u64::from(FULL_DELAY_MS_MAX) * step * step / (DELAY_STEPS * DELAY_STEPS)) as u16
}

/// Returns whether this terminal's backlog is so full that a new small push is dropped for it.
#[inline]
pub(super) fn is_over_quota(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<bool, StoreError> {
    let (owed, limit) = (u64::from(owed_count::get(txn, no)?), txn.settings().owed_per_terminal_max);
    if owed < limit {
        return Ok(false);
    }
    let multiple = if when_full::waits(txn, app)? { DROPPED_FROM } else { 1 };
    // Double the limit during a deferred cut-off, so that its unsettled pushes do not displace new ones.
    let room = if deferred::is_cut_off(txn, &txn.agreed, no)? { 2 * multiple } else { multiple };
    Ok(owed >= limit.saturating_mul(room))
}

/// Counts a delayed, refused or dropped push for the reports of full backlogs. The terminal's id is read now, because
/// its number may soon be reused.
pub(super) fn note(txn: &mut Txn<'_>, app: AppId, no: TerminalNo, what: Overflow) -> Result<(), StoreError> {
    let at_ms = txn.now_ms();
    if txn.noted.full_backlogs().count(app, no, what, at_ms) {
        return Ok(());
    }
    let consumer = txn.read::<TerminalRow>(&keys::terminal(no))?.map(|row| row.id);
    let mut backlog = FullBacklog::new(app, consumer);
    backlog.count(what, at_ms);
    txn.noted.full_backlogs().add(no, backlog);
    Ok(())
}
