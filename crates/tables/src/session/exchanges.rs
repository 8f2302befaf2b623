//! Stores the unfinished exchanges that a session resumes when its terminal reconnects: outbound deliveries, and
//! inbound QoS 2 packet ids that wait for PUBREL (MQTT section 4.1.0, "Session state").
//!
//! A QoS 2 delivery has a row from before its PUBLISH until PUBCOMP. Each [`Step`] updates that row. A QoS 1 delivery
//! gets a row if it is unacknowledged when its edge reports the end of the connection, and is then resent with the same
//! packet id ([MQTT-4.4.0-1]). Resuming the session does not delete that row, so that a CONNECT that is proposed twice
//! gets the same result. QoS 1 deliveries that were in flight on a lost edge without a row are still owed, and are sent
//! with new packet ids.
//!
//! A delivery that was begun or sent may have arrived. If its push is withdrawn while the session has no connection,
//! the terminal settles as sent ([`handed_out`]). A settled push is not resent at QoS 1. The QoS 2 exchange of a
//! recalled push continues with PUBREL.
//!
//! # Ordering
//!
//! A connection's steps and its end travel in different lanes. Newer edges report the end only after the steps are
//! committed, but an edge of version 0.2.0 may have a step applied after the end. Such a late step is ignored if
//! another connection has taken over the session. It is also ignored if the session is detached and the row is in
//! [`OutboundStage::Sent`], because the connection's end wrote that row, which is therefore newer than the step.

use std::collections::BTreeSet;

use cluster_proto::{
    DropReason, Feature, LeaderMs, PushId, State, TerminalNo,
    link::{ExchangeStep, Inbound, Origin, Outbound, OutboundStage, Step, Unacknowledged},
    rows::{InboundRow, OutboundRow, SessionRow, Withdrawn},
};

use crate::{
    Applied, Tables, deferred,
    push::{
        abandon, handed_out,
        sets::{PushSets, sign_outs},
    },
    retained::{self, replaced::Pin},
    session,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
};

impl Tables {
    /// Returns the deliveries that a session resumes, in the order of [`crate::Applied::Session`]. While the session is
    /// connected, its QoS 1 deliveries are those that it took over from the previous connection.
    pub fn outbound(&self, no: TerminalNo) -> Vec<Outbound> {
        self.query(|view| outbound(view, no))
    }
}

/// Applies the steps of outbound QoS 2 exchanges that an edge reports. A step changes a session only if its connection
/// still holds that session, or held it last.
pub(crate) fn steps(txn: &mut Txn<'_>, origin: &Origin, steps: &[ExchangeStep]) -> Result<(), StoreError> {
    let mut done = 0;
    for of_one in steps.chunk_by(|one, other| (one.no, one.bind_no) == (other.no, other.bind_no)) {
        let session = session::held(txn, of_one[0].no, origin, of_one[0].bind_no)?;
        for step in of_one {
            done += 1;
            match &session {
                Some(session) => apply_step(txn, session, step)?,
                None => settle_late_begin(txn, step, &steps[done..])?,
            }
        }
    }
    Ok(())
}

fn apply_step(txn: &mut Txn<'_>, session: &SessionRow, step: &ExchangeStep) -> Result<(), StoreError> {
    let before = row(txn, step.no, step.packet_id)?;
    let is_sent = before.as_ref().is_some_and(|row| row.stage == OutboundStage::Sent);
    if is_sent && session.detached_at_ms.is_some() {
        return Ok(());
    }
    let begun = match step.step {
        Step::BeginCopy { identifier, place, .. } => OutboundStage::BegunCopy { identifier, place },
        _ => OutboundStage::Begun,
    };
    match (step.without_identifier().step, before) {
        (Step::Begin { push, target }, before) => {
            if let Some(row) = before.as_ref().filter(|_| is_sent && txn.agreed.has_quiet_hours) {
                renumber_held(txn, step.no, row)?;
            }
            // If a logout or a report to the inbox came before this step, the exchange continues with PUBREL. Store
            // that stage now, because `is_recalled` cannot detect the report, nor the logout once the push has expired.
            let is_taken = txn.has(Feature::SignIns) && target == step.no && is_taken(txn, push, target)?;
            let stage = if is_taken { OutboundStage::Received } else { begun };
            if let Some(row) = &before {
                delete(txn, step.no, step.packet_id, row)?;
            }
            insert(txn, step.no, step.packet_id, push, target, stage)?;
        }
        (Step::Receive, Some(row)) if row.stage.is_begun() => {
            delete(txn, step.no, step.packet_id, &row)?;
            insert(txn, step.no, step.packet_id, row.push, row.target, OutboundStage::Received)?;
        }
        (Step::Complete, Some(row)) if !is_sent => delete(txn, step.no, step.packet_id, &row)?,
        (Step::MarkIncomplete, Some(row)) => {
            if let OutboundStage::BegunCopy { identifier, place } = row.stage {
                // Written directly, so that the row keeps its `order`.
                let stage = OutboundStage::BegunCopy { identifier, place: place.incomplete() };
                txn.put(keys::outbound(step.no, step.packet_id), &OutboundRow { stage, ..row });
            }
        }
        (Step::Receive | Step::Complete | Step::BeginCopy { .. } | Step::MarkIncomplete, _) => {}
    }
    Ok(())
}

/// Handles a `Begin` for a share's push that is applied after the member's session has ended. From level 9,
/// this settles the push, as [`remove`] would have if the `Begin` had come first. No other member may get the
/// push, because the edge writes it if it learns of this commit before it learns of the session's end.
///
/// Does nothing if `later`, the rest of the batch, has another step of the same exchange.
fn settle_late_begin(
    txn: &mut Txn<'_>,
    step: &ExchangeStep,
    later: &[ExchangeStep],
) -> Result<(), StoreError> {
    let Step::Begin { push, target } = step.step else { return Ok(()) };
    let exchange = |it: &ExchangeStep| (it.no, it.bind_no, it.packet_id);
    if txn.has(Feature::ShareExchanges)
        && target != step.no
        && !push.is_retained()
        && session::has_ended(txn, step.no)?
        && !later.iter().any(|it| exchange(it) == exchange(step))
    {
        abandon::begun_for_share(txn, push, target)?;
    }
    Ok(())
}

/// Returns whether the push has settled as sent for this terminal, as after a logout, or a deferred sign-out will
/// settle it. If the cluster uses wakes, a delivered push counts too, because the terminal may have fetched it from the
/// inbox.
fn is_taken(txn: &Txn<'_>, push: PushId, target: TerminalNo) -> Result<bool, StoreError> {
    if push.is_retained() {
        return Ok(false);
    }
    let Some(sets) = PushSets::open(txn, push)? else { return Ok(false) };
    let state = sets.state_of(txn, target)?;
    if state == Some(State::Pending) && deferred::is_cut_off(txn, &txn.agreed, target)? {
        return Ok(sign_outs::without_signed_out(txn, &sets, [target.0].into())?.is_empty());
    }
    Ok(state == Some(State::Sent) || state == Some(State::Delivered) && txn.agreed.has_wakes)
}

/// Replaces a session's stored QoS 1 deliveries with those that a closed or replaced connection left unacknowledged.
/// `is_own` means that the new connection already holds the session. Its QoS 2 rows are then not overwritten.
pub(super) fn replace_unacknowledged(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    unacknowledged: &[Unacknowledged],
    is_own: bool,
) -> Result<(), StoreError> {
    let mut sent = Vec::new();
    txn.scan_prefix(&keys::outbounds(no), &mut |key, bytes| {
        let row = OutboundRow::decode(key, bytes)?;
        if row.stage == OutboundStage::Sent {
            sent.push((packet_id_of(key)?, row));
        }
        Ok(true)
    })?;
    // These temporary pins keep replaced retained messages stored while the rows that refer to them are deleted and
    // written again. They use packet id 0, which no delivery has.
    let bridging: Vec<_> = sent.iter().map(|(_, row)| Pin { id: row.push, no, packet_id: 0 }).collect();
    for pin in &bridging {
        pin.add(txn)?;
    }
    for (packet_id, row) in &sent {
        delete(txn, no, *packet_id, row)?;
    }
    for Unacknowledged { packet_id, push, target } in unacknowledged.iter().copied() {
        // Skip a share's push. It goes to another member, because this member may not return soon.
        if target == no && !(is_own && row(txn, no, packet_id)?.is_some()) {
            put(txn, no, packet_id, push, target, OutboundStage::Sent)?;
        }
    }
    for pin in bridging {
        pin.remove(txn)?;
    }
    if txn.agreed.has_quiet_hours && !sent.is_empty() {
        keep_held(txn, no, sent)?;
    }
    Ok(())
}

/// Records that a new connection resumes the QoS 1 deliveries of retained messages in `resumed`, and removes from
/// `resumed` those that must not be resent any more.
pub(super) fn resume_retained(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    resumed: &mut Vec<Outbound>,
) -> Result<(), StoreError> {
    let mut is_outdated = false;
    for &Outbound { packet_id, push, stage, .. } in &*resumed {
        if stage == OutboundStage::Sent && push.is_retained() {
            let pin = Pin { id: push, no, packet_id };
            pin.resume(txn)?;
            is_outdated |= !pin.may_resend(txn)?;
        }
    }
    if is_outdated {
        *resumed = outbound(txn, no)?;
    }
    Ok(())
}

/// Restores each of the `earlier` QoS 1 rows if quiet hours may be delaying its push. The last connection may not have
/// resent or reported these pushes, but a connection before it wrote them. Without their rows, they would wrongly
/// settle as never sent when they are withdrawn.
fn keep_held(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    mut earlier: Vec<(u16, OutboundRow)>,
) -> Result<(), StoreError> {
    let (used, recorded): (BTreeSet<u16>, BTreeSet<PushId>) =
        rows(txn, no)?.into_iter().map(|(packet_id, row)| (packet_id, row.push)).unzip();
    let reserved: BTreeSet<u16> = earlier.iter().map(|(packet_id, _)| *packet_id).collect();
    let mut free = (1..=u16::MAX).filter(|id| !used.contains(id) && !reserved.contains(id));
    earlier.retain(|(_, row)| !recorded.contains(&row.push));
    earlier.sort_unstable_by_key(|(_, row)| row.order);
    for (packet_id, OutboundRow { push, target, stage, .. }) in earlier {
        if may_be_held(txn, push, target)?
            && let Some(packet_id) = if used.contains(&packet_id) { free.next() } else { Some(packet_id) }
        {
            put(txn, no, packet_id, push, target, stage)?;
        }
    }
    Ok(())
}

/// Called when a QoS 2 delivery takes the packet id of a stored QoS 1 delivery. If quiet hours may be
/// delaying the resend of the QoS 1 delivery, copies its row to a free packet id. The copy keeps its `order`.
fn renumber_held(txn: &mut Txn<'_>, no: TerminalNo, row: &OutboundRow) -> Result<(), StoreError> {
    if !may_be_held(txn, row.push, row.target)? {
        return Ok(());
    }
    let used: BTreeSet<u16> = rows(txn, no)?.into_iter().map(|(packet_id, _)| packet_id).collect();
    // Use the highest free id, because the connection's next deliveries would take a low one again.
    if let Some(packet_id) = (1..=u16::MAX).rfind(|id| !used.contains(id)) {
        txn.put(keys::outbound(no, packet_id), row);
        index(txn, no, packet_id, row.push, row.target)?;
    }
    Ok(())
}

fn may_be_held(txn: &Txn<'_>, push: PushId, target: TerminalNo) -> Result<bool, StoreError> {
    if push.is_retained() {
        return Ok(false);
    }
    let Some(sets) = PushSets::open(txn, push)? else { return Ok(false) };
    Ok(sets.obeys_quiet_hours(txn)? && sets.is_pending(txn, target)?)
}

/// Moves a terminal's begun QoS 2 exchanges on to PUBREL, so that their PUBLISH is not resent. This applies to the
/// pushes in `taken`, which a logout has removed or which reached the terminal another way. Below level 8, it skips
/// those that `is_recalled` detects. From level 9, it also applies to pushes that have already settled for the
/// terminal, which a logout does not list. Exchanges for shares and for retained messages are left unchanged.
pub(crate) fn end_settled(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    taken: &[(PushId, bool)],
) -> Result<(), StoreError> {
    for (packet_id, OutboundRow { push, target, stage, .. }) in rows(txn, no)? {
        if !stage.is_begun() || target != no || push.is_retained() {
            continue;
        }
        let Some(sets) = PushSets::open(txn, push)? else { continue };
        let ends = match taken.iter().any(|(push, _)| *push == sets.id) {
            true => txn.has(Feature::SignIns) || !is_recalled(txn, &sets, target)?,
            false => txn.has(Feature::UserRecords) && !sets.is_pending(txn, no)?,
        };
        if ends {
            put(txn, no, packet_id, push, target, OutboundStage::Received)?;
        }
    }
    Ok(())
}

/// Stores the stage `Received` for the exchanges that a session resumes with PUBREL although no PUBREC
/// has arrived. The result of [`is_recalled`] can change, so a later connection could otherwise resend the
/// PUBLISH. After a PUBREL, the terminal would take that PUBLISH for a new message.
pub(super) fn end_recalled(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    resumed: &[Outbound],
) -> Result<(), StoreError> {
    for &Outbound { packet_id, push, target, stage, .. } in resumed {
        if stage == OutboundStage::Received && row(txn, no, packet_id)?.is_some_and(|row| row.stage != stage)
        {
            put(txn, no, packet_id, push, target, stage)?;
        }
    }
    Ok(())
}

fn row(txn: &Txn<'_>, no: TerminalNo, packet_id: u16) -> Result<Option<OutboundRow>, StoreError> {
    txn.read(&keys::outbound(no, packet_id))
}

fn put(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    packet_id: u16,
    push: PushId,
    target: TerminalNo,
    stage: OutboundStage,
) -> Result<(), StoreError> {
    if let Some(before) = row(txn, no, packet_id)? {
        delete(txn, no, packet_id, &before)?;
    }
    insert(txn, no, packet_id, push, target, stage)
}

/// Like [`put`], for a packet id that has no row.
fn insert(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    packet_id: u16,
    push: PushId,
    target: TerminalNo,
    stage: OutboundStage,
) -> Result<(), StoreError> {
    let order = next_order(txn);
    txn.insert(keys::outbound(no, packet_id), &OutboundRow { push, target, stage, order });
    match stage {
        OutboundStage::Received => Ok(()),
        _ if push.is_retained() => Pin { id: push, no, packet_id }.add(txn),
        _ => index(txn, no, packet_id, push, target),
    }
}

fn index(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    packet_id: u16,
    push: PushId,
    target: TerminalNo,
) -> Result<(), StoreError> {
    let is_broad = PushSets::open(txn, push)?.is_some_and(|push| push.is_broad());
    handed_out::insert(txn, (push, is_broad), target, no, packet_id)
}

fn delete(txn: &mut Txn<'_>, no: TerminalNo, packet_id: u16, row: &OutboundRow) -> Result<(), StoreError> {
    txn.delete(keys::outbound(no, packet_id));
    if is_handed_out(row) {
        handed_out::remove(txn, row.push, row.target, no, packet_id)?;
    }
    Pin { id: row.push, no, packet_id }.remove(txn)
}

/// Returns the outbound rows of a session with their packet ids, sorted by `order`.
fn rows(tables: &impl Read, no: TerminalNo) -> Result<Vec<(u16, OutboundRow)>, StoreError> {
    let mut rows = Vec::new();
    tables.scan_prefix(&keys::outbounds(no), &mut |key, bytes| {
        let packet_id = packet_id_of(key)?;
        rows.push((packet_id, OutboundRow::decode(key, bytes)?));
        Ok(true)
    })?;
    rows.sort_unstable_by_key(|(_, row)| row.order);
    Ok(rows)
}

/// Returns the deliveries that a session resumes, in the order of [`crate::Applied::Session`].
pub(super) fn outbound(tables: &impl Read, no: TerminalNo) -> Result<Vec<Outbound>, StoreError> {
    let mut received = Vec::new();
    let mut sent = Vec::new();
    let mut begun = Vec::new();
    for (packet_id, row) in rows(tables, no)? {
        if row.push.is_retained() {
            let OutboundRow { push, target, stage, .. } = row;
            let kept = retained::by_id(tables, push)?;
            let expires_at_ms = kept.as_ref().and_then(|kept| kept.expires_at_ms);
            let delivery = Outbound { packet_id, push, target, stage, expires_at_ms };
            match stage {
                OutboundStage::Received => received.push(delivery),
                OutboundStage::Begun | OutboundStage::BegunCopy { .. } => begun.push(delivery),
                OutboundStage::Sent => {
                    let pin = Pin { id: push, no, packet_id };
                    if kept.is_some() && pin.may_resend(tables)? {
                        sent.push(delivery);
                    }
                }
            }
            continue;
        }
        let push = PushSets::open(tables, row.push)?;
        let expires_at_ms = Some(LeaderMs(push.as_ref().map_or(0, PushSets::expires_at_ms)));
        let OutboundRow { push: id, target, stage, .. } = row;
        // The exchange continues with PUBREL, as if PUBREC had arrived, if its push was recalled or settled unsent.
        let recalled = match &push {
            Some(push) if stage.is_begun() => {
                is_recalled(tables, push, target)? || is_settled_unsent(tables, push, target)?
            }
            _ => false,
        };
        let stage = if recalled { OutboundStage::Received } else { stage };
        let delivery = Outbound { packet_id, push: id, target, stage, expires_at_ms };
        match stage {
            OutboundStage::Received => received.push(delivery),
            OutboundStage::Begun | OutboundStage::BegunCopy { .. } => begun.push(delivery),
            OutboundStage::Sent => {
                // A push that has settled meanwhile is not resent.
                if let Some(push) = push
                    && push.is_pending(tables, target)?
                {
                    sent.push(delivery);
                }
            }
        }
    }
    received.extend(merge(sent, begun));
    Ok(received)
}

/// Returns whether the push was recalled for everyone, or removed from `target` by a logout. A logout is
/// recognised by its result: `target` is settled as sent although the push is neither withdrawn nor replaced.
/// The check is needed because an exchange may be recorded after the logout.
fn is_recalled(tables: &impl Read, push: &PushSets, target: TerminalNo) -> Result<bool, StoreError> {
    Ok(match push.row.withdrawn {
        Some(withdrawn) => withdrawn == Withdrawn::Cancelled,
        None => push.row.replaced_by.is_none() && push.state_of(tables, target)? == Some(State::Sent),
    })
}

/// Returns whether the target settled without being sent the push. A closed connection's `Begin` may be committed after
/// such a settlement. Returns `false` for a share that has lost its last member, because its exchange must be completed
/// ([MQTT-4.8.2-4]).
fn is_settled_unsent(tables: &impl Read, push: &PushSets, target: TerminalNo) -> Result<bool, StoreError> {
    Ok(match push.state_of(tables, target)? {
        Some(State::Dropped(DropReason::SessionGone) | State::Pending | State::Sent | State::Delivered)
        | None => false,
        Some(State::Expired | State::Cancelled | State::Collapsed | State::Dropped(_)) => true,
    })
}

/// Merges two lists by push id, which approximates the order of dispatch. Each list keeps its own order.
fn merge(left: Vec<Outbound>, right: Vec<Outbound>) -> Vec<Outbound> {
    let mut left = left.into_iter().peekable();
    let mut right = right.into_iter().peekable();
    let mut merged = Vec::with_capacity(left.len() + right.len());
    loop {
        let from_left = match (left.peek(), right.peek()) {
            (Some(a), Some(b)) => a.push <= b.push,
            (Some(_), None) => true,
            (None, _) => false,
        };
        match if from_left { left.next() } else { right.next() } {
            Some(delivery) => merged.push(delivery),
            None => return merged,
        }
    }
}

/// Returns the inbound QoS 2 packet ids that wait for PUBREL, in ascending order.
pub(super) fn inbound(tables: &impl Read, no: TerminalNo) -> Result<Vec<u16>, StoreError> {
    tables.keys(&keys::inbounds(no), usize::MAX)?.iter().map(|key| packet_id_of(key)).collect()
}

/// Returns the result that a QoS 2 PUBLISH got when it was accepted, if it still waits for its PUBREL.
pub(crate) fn accepted(tables: &impl Read, exchange: &Inbound) -> Result<Option<InboundRow>, StoreError> {
    read(tables, &keys::inbound(exchange.no, exchange.packet_id))
}

/// Remembers a QoS 2 PUBLISH until its PUBREL.
pub(crate) fn accept(txn: &mut Txn<'_>, exchange: &Inbound, row: &InboundRow) {
    txn.put(keys::inbound(exchange.no, exchange.packet_id), row);
}

/// Records PUBRELs. One from a connection that has lost its session is ignored, because the terminal sends it again.
pub(crate) fn pubrels(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    exchanges: &[Inbound],
) -> Result<Applied, StoreError> {
    // Only edges have connections.
    let Some(origin) = origin else { return Ok(Applied::Done) };
    for of_one in exchanges.chunk_by(|one, other| (one.no, one.bind_no) == (other.no, other.bind_no)) {
        if session::held(txn, of_one[0].no, origin, of_one[0].bind_no)?.is_none() {
            continue;
        }
        for key in of_one.iter().map(|exchange| keys::inbound(exchange.no, exchange.packet_id)) {
            if txn.with_value(&key, |_| ())?.is_some() {
                txn.delete(key);
            }
        }
    }
    Ok(Applied::Done)
}

/// Deletes exchanges of a session that ends. From level 8, this also settles the QoS 2 pushes that the
/// session has begun for its shares, because no other member may receive them ([MQTT-4.8.2-5]). Once the rows
/// are gone, nothing says which pushes those were.
pub(super) fn remove(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    exchanges: Vec<Key>,
    is_deleted: bool,
) -> Result<(), StoreError> {
    let outbounds = keys::outbounds(no);
    for key in exchanges {
        let row = if key.starts_with(&outbounds) { txn.read::<OutboundRow>(&key)? } else { None };
        let Some(row) = row else {
            txn.delete(key);
            continue;
        };
        if txn.has(Feature::ExactOutcomes) && row.target == no && is_handed_out(&row) {
            abandon::handed_out(txn, row.push, no, is_deleted)?;
        }
        delete(txn, no, packet_id_of(&key)?, &row)?;
        if txn.has(Feature::ShareAssignments) && row.target != no && row.stage == OutboundStage::Begun {
            abandon::begun_for_share(txn, row.push, row.target)?;
        }
    }
    Ok(())
}

/// Returns the pushes that a session has handed out to its terminal. Omits retained messages, pushes for shares, and
/// exchanges that have moved on to PUBREL.
pub(crate) fn handed_out_to(txn: &Txn<'_>, no: TerminalNo) -> Result<Vec<PushId>, StoreError> {
    let own = rows(txn, no)?.into_iter().filter(|(_, row)| row.target == no && is_handed_out(row));
    Ok(own.map(|(_, row)| row.push).collect())
}

fn is_handed_out(row: &OutboundRow) -> bool {
    row.stage != OutboundStage::Received && !row.push.is_retained()
}

fn next_order(txn: &mut Txn<'_>) -> u64 {
    txn.head.steps += 1;
    txn.head.steps
}

fn packet_id_of(key: &[u8]) -> Result<u16, StoreError> {
    keys::packet_id_of(key).ok_or_else(|| StoreError::damaged("exchange key", key))
}
