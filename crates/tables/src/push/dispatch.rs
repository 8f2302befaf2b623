//! The queries with which the leader finds pushes to dispatch, for example after it has missed hints (I7).
//!
//! A push is dispatched under its own id or, if it is released in waves, under their ids.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{
    LeaderMs, Message, PushId, Qos, State, TerminalNo, TerminalSet,
    limits::MQTT_PACKET_LEN_DEFAULT,
    rows::{CollapseRow, PushRow},
};

use super::{sets::PushSets, stored, waves};
use crate::{
    Tables,
    effect::AcceptedPush,
    storage::{db::read, error::StoreError, keys, view::View},
};

impl Tables {
    pub fn message(&self, push: PushId) -> Option<Message> {
        self.message_within(push, usize::MAX)
    }

    /// Like [`Self::message`], but returns `None` without reading the message if the push's size, which includes all
    /// its texts, exceeds `size_max`.
    pub fn message_within(&self, push: PushId, size_max: usize) -> Option<Message> {
        let fits = |push: &PushSets| push.row.size <= size_max as u64;
        self.query_push(push, |view, push| if fits(push) { push.message(view) } else { Ok(None) }).flatten()
    }

    /// Examines the next `limit` pushes and waves in `after+1..=upto`, for a dispatcher that has missed hints (I7).
    /// Returns those that are neither settled nor withdrawn, and the id up to which the range was examined. A push that
    /// is released in waves is returned only as its waves.
    pub fn accepted_after(
        &self,
        after: PushId,
        upto: PushId,
        limit: usize,
    ) -> (Vec<Arc<AcceptedPush>>, PushId) {
        let found = self.query(|view| {
            let (ids, looked_upto) = dispatched(view, after, upto, limit)?;
            let mut accepted = Vec::new();
            for id in ids {
                accepted.extend(accepted_push(view, id)?);
            }
            Ok(Some((accepted, looked_upto)))
        });
        found.unwrap_or((Vec::new(), upto))
    }

    /// Like `accepted_after`, but returns only the ids of the pushes and waves with QoS 0.
    pub fn pending_qos0(&self, after: PushId, upto: PushId, limit: usize) -> (Vec<PushId>, PushId) {
        self.query(|view| {
            let (ids, looked_upto) = dispatched(view, after, upto, limit)?;
            let mut found = Vec::new();
            for id in ids {
                // Skip a large message unread, so that one call does not read many large payloads. A push with
                // QoS 0 is never that large.
                let may_have_qos_0 = |push: &PushSets| push.row.size <= MQTT_PACKET_LEN_DEFAULT as u64;
                let push = PushSets::open(view, id)?.filter(may_have_qos_0);
                let message = push.map(|push| push.message(view)).transpose()?.flatten();
                found.extend(message.filter(|message| message.qos == Qos::AtMostOnce).map(|_| id));
            }
            Ok((found, looked_upto))
        })
    }

    pub fn is_deliverable(&self, push: PushId) -> bool {
        self.query_push(push, |_, push| Ok(is_live(&push.row))).unwrap_or(false)
    }

    /// Returns a push's released, pending terminals, grouped by the id under which it is dispatched to them.
    pub fn pending_by_id(&self, push: PushId) -> Vec<(PushId, TerminalSet)> {
        self.query_push(push, pending_by_id).unwrap_or_default()
    }

    /// Like [`Self::pending_by_id`], but includes the waves without pending terminals.
    pub fn pending_by_every_id(&self, push: PushId) -> Vec<(PushId, TerminalSet)> {
        self.query_push(push, |view, push| {
            let parts = pending_by_id(view, push)?;
            if push.row.release.is_none() {
                return Ok(parts);
            }
            let mut parts: BTreeMap<PushId, TerminalSet> = parts.into_iter().collect();
            Ok(push.waves(view)?.iter().map(|(id, _)| (*id, parts.remove(id).unwrap_or_default())).collect())
        })
        .unwrap_or_default()
    }

    /// Returns whether quiet hours apply to a push or wave, which they do if it is from a back-end and not urgent. They
    /// do not apply to a topic push that was accepted below level 8.
    pub fn obeys_quiet_hours(&self, push: PushId) -> bool {
        self.query_push(push, |view, push| push.obeys_quiet_hours(view)).unwrap_or(false)
    }

    /// Returns the ids under which a push is dispatched: its own, or those of its waves.
    pub fn dispatched_as(&self, push: PushId) -> Vec<PushId> {
        self.query_push(push, |view, push| match push.row.release {
            None => Ok(vec![push.id]),
            Some(_) => Ok(push.waves(view)?.iter().map(|(wave, _)| *wave).collect()),
        })
        .unwrap_or_default()
    }

    /// Returns the id under which a push is dispatched to a terminal of its audience, or `None` before its release.
    pub fn dispatched_to(&self, push: PushId, no: TerminalNo) -> Option<PushId> {
        self.query_push(push, |view, push| match push.row.release {
            None => Ok(Some(push.id)),
            Some(_) => Ok(waves::with_terminal(view, push.id, no)?.map(|(id, _)| id)),
        })
        .flatten()
    }
}

/// Examines the next `limit` pushes and waves in `after+1..=upto`. Returns the ascending ids of those that are neither
/// settled nor withdrawn, and the id up to which the range was examined. Omits the own id of a push with waves.
fn dispatched(
    view: &View,
    after: PushId,
    upto: PushId,
    limit: usize,
) -> Result<(Vec<PushId>, PushId), StoreError> {
    if limit == 0 || after >= upto {
        return Ok((Vec::new(), after));
    }
    let mut seen = Vec::new();
    stored::scan(view, PushId(after.0 + 1)..=upto, &mut |PushSets { id, row, .. }| {
        seen.push((id, is_live(&row) && row.release.is_none()));
        Ok(seen.len() < limit)
    })?;
    for (id, wave) in waves::after(view, after, upto, limit)? {
        let push = PushSets::open_by_own_id(view, wave.push)?;
        seen.push((id, push.is_some_and(|push| is_live(&push.row))));
    }
    seen.sort_unstable();
    let looked_upto = if seen.len() < limit { upto } else { seen[limit - 1].0 };
    seen.truncate(limit);
    Ok((seen.into_iter().filter(|(_, live)| *live).map(|(id, _)| id).collect(), looked_upto))
}

fn pending_by_id(view: &View, push: &PushSets) -> Result<Vec<(PushId, TerminalSet)>, StoreError> {
    let pending = push.all_in_state(view, State::Pending)?;
    if push.row.release.is_none() {
        return Ok(vec![(push.id, TerminalSet::from(pending))]);
    }
    Ok(push.by_wave(view, &pending)?.into_iter().map(|(id, part)| (id, TerminalSet::from(part))).collect())
}

fn is_live(row: &PushRow) -> bool {
    row.settled_at_ms.is_none() && row.withdrawn.is_none()
}

fn accepted_push(view: &View, id: PushId) -> Result<Option<Arc<AcceptedPush>>, StoreError> {
    let Some(push) = PushSets::open(view, id)? else { return Ok(None) };
    let Some(message) = push.message(view)? else { return Ok(None) };
    // Best-effort subscribers get one copy of a push with a plan, with its first wave.
    let reaches_best_effort = push.row.reaches_best_effort
        && push.waves(view)?.iter().map(|(wave, _)| *wave).min().is_none_or(|first| first == id);
    Ok(Some(Arc::new(AcceptedPush {
        head: push.row.options.head(id, push.expires_at_ms()),
        of: push.id,
        accepted_at_ms: push.row.release.is_none().then_some(LeaderMs(push.row.accepted_at_ms)),
        message: Arc::new(message),
        // Leave out the terminals for which the push is replaced or taken back.
        pending: TerminalSet::from(push.in_state(view, State::Pending)? - push.collapsing(view)?),
        is_whole_audience: false,
        reaches_best_effort,
        marked: TerminalSet::from(push.marked(view)?),
        collapses: read::<CollapseRow>(view, &keys::collapse(push.id))?.is_some(),
        will_of: None,
    })))
}
