//! Stores and publishes wills (MQTT section 3.1.2.5).
//!
//! A will is stored with its session until it is published or discarded. So a session with a will has a row while it is
//! connected, even if it is not persistent.
//!
//! ```text
//!            connection lost                 delay over, session over
//!  Held ─────────────────────► Due(time) ────────────────────────────► published
//!   │    no delay, or the session ends now                                 ▲
//!   ├──────────────────────────────────────────────────────────────────────┘
//!   └─► discarded: DISCONNECT, or another connection resumes the session before the delay is over
//! ```
//!
//! From level 9, a will leaves `Held` only when its connection or its edge ends, or its terminal loses the right to
//! publish it.

use cluster_proto::{
    AppId, Feature, TerminalId, TerminalNo, Will,
    command::PushOptions,
    link::{Origin, WillRenewal},
    login::WillRight,
    rows::{SessionRow, WillState},
};

use super::{
    held,
    will_rules::{self, DueWill},
};
use crate::{
    Applied, Queue, app,
    audience::{self, ResolveContext},
    backlog::{ROWS_PER_STEP_MAX, rows_of_push},
    cluster::publish_ttl,
    push::accept,
    retained::{self, Live},
    storage::{error::StoreError, keys, txn::Txn},
    terminal::numbers,
    timers,
};

/// The cost in rows of publishing a will, apart from its audience. Apply depends on this.
const ROWS_PER_WILL: usize = 8;

/// Stores the will of a new connection, and discards any earlier will. The caller writes the session's row.
pub(super) fn set(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    session: &mut SessionRow,
    will: Option<&Will>,
) -> Result<(), StoreError> {
    discard(txn, no, session)?;
    if let Some(will) = will {
        let mut will = will.clone();
        if txn.has(Feature::WillOwners) && session.expiry_s > 0 {
            // The subscription option No Local needs the publisher's number, and the edge does not know a temporary
            // number.
            will.message.publisher = Some(no);
        }
        txn.put(keys::will(no), &will);
        session.will = WillState::Held;
    }
    Ok(())
}

/// Discards the will without publishing it ([MQTT-3.14.4-3]). The caller writes the session's row.
pub(super) fn discard(txn: &mut Txn<'_>, no: TerminalNo, session: &mut SessionRow) -> Result<(), StoreError> {
    if let WillState::Due(at_ms) = session.will {
        timers::delete_of_terminal(txn, no, keys::will_due(at_ms, no))?;
    }
    if session.will != WillState::None {
        txn.delete(keys::will(no));
        will_rules::remove(txn, no);
        session.will = WillState::None;
    }
    Ok(())
}

/// Updates the ACL rules that a stored will is checked against, or discards the will if it is no longer allowed. Has no
/// effect unless the session has a will, and the connection holds the session or held it last.
pub(crate) fn renew(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    &WillRenewal { no, bind_no, ref right }: &WillRenewal,
) -> Result<Applied, StoreError> {
    let session = origin.map(|origin| held(txn, no, origin, bind_no)).transpose()?.flatten();
    let Some(mut session) = session.filter(|it| it.will != WillState::None) else { return Ok(Applied::Done) };
    match right {
        WillRight::Allowed => will_rules::remove(txn, no),
        WillRight::ByRules(own_rules) => will_rules::set(txn, no, own_rules),
        WillRight::Refused => {
            discard(txn, no, &mut session)?;
            txn.put(keys::session(no), &session);
        }
    }
    Ok(Applied::Done)
}

/// Removes a session's will, and returns it if it may be published. The caller writes the session's row.
pub(super) fn take(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    session: &mut SessionRow,
) -> Result<Option<DueWill>, StoreError> {
    if session.will == WillState::None {
        return Ok(None);
    }
    let will = txn.read(&keys::will(no))?.map(|will| will_rules::check(txn, no, will)).transpose()?.flatten();
    discard(txn, no, session)?;
    Ok(will)
}

/// Handles a lost connection whose session expires after `expiry_s`. A will that has a delay, or any will if
/// `may_publish` is false, is queued for [`publish_due`]. Any other will is removed, and returned if it may be
/// published ([MQTT-3.1.2-8]). The caller writes the session's row.
pub(super) fn lost(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    session: &mut SessionRow,
    (lost_at_ms, expiry_s): (u64, u32),
    may_publish: bool,
) -> Result<Option<DueWill>, StoreError> {
    if session.will != WillState::Held {
        return Ok(None);
    }
    let Some(will) = txn.read::<Will>(&keys::will(no))? else { return Ok(None) };
    let delay_s = will.delay_s.min(expiry_s);
    if delay_s == 0 && may_publish {
        let will = will_rules::check(txn, no, will)?;
        discard(txn, no, session)?;
        return Ok(will);
    }
    let at_ms = lost_at_ms.saturating_add(u64::from(delay_s) * 1000);
    timers::put_of_terminal(txn, no, keys::will_due(at_ms, no))?;
    session.will = WillState::Due(at_ms);
    Ok(None)
}

/// Handles a new connection that resumes the session. Returns the previous connection's will if it is due, and discards
/// it if its delay is not over ([MQTT-3.1.3-9]). The caller writes the session's row.
pub(super) fn replaced(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    session: &mut SessionRow,
) -> Result<Option<DueWill>, StoreError> {
    let now_ms = txn.now_ms();
    let is_due = match session.will {
        WillState::None => false,
        WillState::Held => txn.read::<Will>(&keys::will(no))?.is_some_and(|will| will.delay_s == 0),
        WillState::Due(at_ms) => at_ms <= now_ms,
    };
    if is_due {
        return take(txn, no, session);
    }
    discard(txn, no, session)?;
    Ok(None)
}

/// Publishes up to `limit` wills whose delay has passed.
pub(crate) fn publish_due(txn: &mut Txn<'_>, apps: &[AppId], limit: u32) -> Result<Applied, StoreError> {
    let due = timers::in_turns(txn, Queue::Will, apps, limit as usize)?;
    let mut rows = 0;
    txn.budget.grant(txn.agreed.step_rows);
    for no in due.iter().filter_map(|key| keys::no_of(key)) {
        let Some(mut session) = txn.read::<SessionRow>(&keys::session(no))? else {
            return Err(StoreError::damaged("session of a will", &keys::session(no)));
        };
        let will = take(txn, no, &mut session)?;
        txn.put(keys::session(no), &session);
        rows += publish(txn, will)?;
        if (rows >= ROWS_PER_STEP_MAX && txn.has(Feature::BoundedSessionEnd)) || txn.budget.is_spent() {
            break;
        }
    }
    Ok(Applied::Done)
}

/// Publishes wills as pushes to the subscribers of their topics. If a quota refuses to retain a will, it is still
/// published. Returns roughly how many rows were written.
pub(super) fn publish(
    txn: &mut Txn<'_>,
    wills: impl IntoIterator<Item = DueWill>,
) -> Result<u64, StoreError> {
    let mut rows = 0;
    for DueWill { will: Will { message, ttl_ms, .. }, terminal } in wills {
        if app::find(txn, message.app)?.is_none() {
            continue;
        }
        let audience = audience::subscribers(txn, &ResolveContext::message(&message, txn.true_ms()))?;
        rows += rows_of_push(audience.len());
        txn.budget.charge(ROWS_PER_WILL + audience.len().min(64) as usize + audience.len() as usize / 2_048);
        if message.retain
            && let Err(refusal) = retained::keep(txn, &message, ttl_ms, Live::Audience, 0)?
        {
            tracing::warn!(
                target: "raft_store::tables::session::wills",
                app = %message.app, topic = message.topic, %refusal, "a will is published but not retained, because its app is over a quota"
            );
        }
        let ttl_ms = publish_ttl::of_will(txn, ttl_ms)?;
        let call = accept::Call { will_of: terminal, ..accept::Call::default() };
        accept::push(txn, message, audience, ttl_ms, PushOptions::default(), call)?;
    }
    Ok(rows)
}

/// Discards the will of a revoked terminal, even if its connection has already ended.
pub(crate) fn discard_of_revoked(txn: &mut Txn<'_>, app: AppId, id: &TerminalId) -> Result<(), StoreError> {
    if let Some(no) = numbers::find(txn, app, id)?
        && let Some(mut session) = txn.read::<SessionRow>(&keys::session(no))?
    {
        discard(txn, no, &mut session)?;
        txn.put(keys::session(no), &session);
    }
    Ok(())
}
