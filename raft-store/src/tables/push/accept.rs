//! Writing a push whose audience is resolved: from here on it is frozen.

use std::sync::Arc;

use cluster_proto::{
    LeaderMs, Level, Message, PushId, PushKind, TerminalSet,
    command::{IdempotencyKey, PushOptions},
    limits::SMALL_AUDIENCE_MAX,
    rows::{AudienceRow, IdempotencyRow, OwedValue, PushRow, Slice, TermsRow},
};

use super::{
    broad,
    collapse_keys::{self, Keyed},
    release,
    resolved::Resolved,
    sets::PushSets,
    small::{self, OVER_QUOTA, Of},
    terms,
    waves::Waves,
};
use crate::{
    Effect,
    effect::AcceptedPush,
    tables::{
        app::quotas,
        storage::{error::StoreError, keys, txn::Txn},
    },
};

/// Whether a push is kept. One that a back-end asked for is, even if nobody is to get it, since its status may be asked
/// for.
pub(crate) fn is_kept(message: &Message, audience: u64, by_back_end: bool) -> bool {
    audience > 0 || message.kind == PushKind::Identity || by_back_end
}

/// What only a back-end says of a push.
#[derive(Debug, Default)]
pub(crate) struct Call<'a> {
    pub(crate) idempotency: Option<&'a IdempotencyKey>,
    pub(crate) by_back_end: bool,
    pub(crate) terms: TermsRow,
}

/// Accepts a push for everyone in `audience`; answers its id.
pub(crate) fn push(
    txn: &mut Txn<'_>,
    message: Message,
    audience: Resolved,
    ttl_ms: u64,
    options: PushOptions,
    Call { idempotency, by_back_end, terms }: Call<'_>,
) -> Result<PushId, StoreError> {
    let push = txn.take_push_id();
    let release = options.release.as_ref().and_then(|plan| release::begin(txn, plan));
    let expires_at_ms = release.map_or(txn.now_ms(), |release| release.due_ms).saturating_add(ttl_ms);
    let head = options.head(push, expires_at_ms);
    let (shown, qos0) = (audience.shown, audience.qos0.clone());
    let (pending, collapses) = if is_kept(&message, audience.len(), by_back_end) {
        let size = message.size() as u64;
        quotas::count_bytes(txn, message.app, size as i64)?;
        let row = PushRow {
            app: message.app,
            kind: message.kind,
            shown,
            size,
            accepted_at_ms: txn.now_ms(),
            expires_at_ms,
            audience_len: audience.len(),
            withdrawn: None,
            settled_at_ms: None,
            idempotency: idempotency.map(|key| key.key.clone()),
            options,
            replaced_by: None,
            collapsing: false,
            release,
            audience: AudienceRow::Small(Vec::new()),
        };
        if let Some(key) = idempotency {
            remember(txn, key, push, &row);
        }
        txn.insert(keys::payload(push), &message);
        begin(txn, PushSets { id: push, row, part: Slice::All }, audience, terms)?
    } else {
        (not_kept(txn), false)
    };
    if release.is_some() {
        // Its waves will be dispatched.
        return Ok(push);
    }
    txn.effects.push(Effect::Accepted(Arc::new(AcceptedPush {
        head,
        of: push,
        accepted_at_ms: Some(LeaderMs(txn.now_ms())),
        message: Arc::new(message),
        pending,
        shown,
        qos0,
        collapses,
    })));
    Ok(push)
}

/// The same call again is answered with this push.
fn remember(txn: &mut Txn<'_>, call: &IdempotencyKey, push: PushId, row: &PushRow) {
    let first = IdempotencyRow { push, digest: call.digest, audience: row.audience_len };
    txn.insert(keys::idempotency(row.app, &call.key), &first);
}

/// Nobody subscribes to the topic: nothing will ever be asked about it, so nothing is written.
fn not_kept(txn: &mut Txn<'_>) -> TerminalSet {
    if txn.head.oldest_push == txn.head.last_push {
        txn.head.oldest_push += 1;
    }
    TerminalSet::new()
}

/// Puts a push that is kept into its queues; answers as [`store`].
fn begin(
    txn: &mut Txn<'_>,
    mut sets: PushSets,
    audience: Resolved,
    mut terms: TermsRow,
) -> Result<(TerminalSet, bool), StoreError> {
    txn.insert(keys::expiry(sets.row.expires_at_ms, sets.id), &());
    if let Some(release) = sets.row.release {
        txn.insert(keys::release_due(release.due_ms, sets.id), &());
        terms.awaits_audience = terms.late.is_some() && release.due_ms > txn.now_ms();
        if terms != TermsRow::default() {
            txn.insert(keys::terms(sets.id), &terms);
        }
    }
    let (mut pending, collapses) = if terms.awaits_audience {
        sets.row.audience_len = 0;
        (TerminalSet::new(), false)
    } else {
        store(txn, &mut sets, audience)?
    };
    if sets.row.kind == PushKind::Identity && sets.row.release.is_none() && !terms.ignores_opt_out {
        terms::drop_opted_out(txn, &mut sets, &mut pending)?;
    }
    sets.close(txn)?;
    Ok((pending, collapses))
}

/// Writes the audience; answers who is pending, and whether older pushes are to be replaced.
pub(super) fn store(
    txn: &mut Txn<'_>,
    sets: &mut PushSets,
    audience: Resolved,
) -> Result<(TerminalSet, bool), StoreError> {
    let all = &audience.any;
    txn.note_accepted(sets.row.app, sets.id, sets.row.audience_len);
    let value = sets.owed_value();
    if !audience.personal.is_empty() && txn.level() >= Level::SETTINGS {
        txn.insert(keys::personal(sets.id), &audience.personal);
    }
    let key = sets.row.options.collapse_key.clone();
    let keyed = key.as_deref().map(|key| Keyed { app: sets.row.app, key });
    let none = Waves::default();
    let of = Of { push: sets.id, urgent: sets.row.options.urgent, keyed, waves: &none };
    let is_small = all.len() <= SMALL_AUDIENCE_MAX as u64;
    let mut collapses = false;
    if let Some(keyed) = keyed.filter(|_| !all.is_empty() && sets.row.release.is_none()) {
        let small: Vec<u32> = if is_small { all.iter().map(|no| no.0).collect() } else { Vec::new() };
        collapses = collapse_keys::mark(txn, keyed, sets.id, &small)?;
    }
    let pending = if is_small {
        let value = OwedValue { held: sets.row.release.is_some(), ..value };
        let targets = small::accept(txn, of, &audience, value)?;
        let over_quota = small::in_state(&targets, OVER_QUOTA);
        let pending = audience.any - &over_quota;
        txn.note(sets.row.app, sets.id, OVER_QUOTA.code(), over_quota);
        sets.row.audience = AudienceRow::Small(targets);
        pending
    } else {
        keyed.into_iter().for_each(|keyed| keyed.insert(txn, collapse_keys::BROAD, sets.id));
        sets.row.audience = AudienceRow::Broad(broad::accept(txn, sets.index(), &audience, value)?);
        audience.any
    };
    Ok((pending, collapses))
}
