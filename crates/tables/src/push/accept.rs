//! Stores a new push, puts it into its queues, and notifies the leader.
//!
//! A terminal's PUBLISH without subscribers uses up a push id, but is not stored.

use std::sync::Arc;

use cluster_proto::{
    AppId, Feature, LeaderMs, Message, PushHead, PushId, PushKind, TerminalId, TerminalSet,
    command::{IdempotencyKey, PushOptions, ResolvedAudience},
    enough::Enough,
    fallback::FallbackOptions,
    limits::SMALL_AUDIENCE_MAX,
    rows::{AudienceFilterRow, AudienceRow, IdempotencyRow, PushRow, Sender, Slice},
};

use super::{
    audience_filter, deadlines, enough,
    frozen::store,
    localized::Localized,
    release,
    resolved::Resolved,
    sets::{Home, PushSets, personal},
    spans, supersede,
};
use crate::{
    Effect,
    app::quotas,
    effect::AcceptedPush,
    storage::{bundled_messages::NewMessage, error::StoreError, keys, txn::Txn},
    terminal::categories,
};

/// Returns whether a push is stored. A back-end's push is stored even if its audience is empty, because the back-end
/// may query its status.
pub(crate) fn is_kept(kind: PushKind, audience: u64, by_back_end: bool) -> bool {
    audience > 0 || kind == PushKind::Identity || by_back_end
}

/// The origin of a push, and the options that only a back-end can set.
#[derive(Debug, Default)]
pub(crate) struct Call<'a> {
    pub(crate) idempotency: Option<&'a IdempotencyKey>,
    pub(crate) by_back_end: bool,
    pub(crate) waits_for_device: bool,
    pub(crate) sent_by: Option<&'a cluster_proto::provenance::SentBy>,
    pub(crate) resolved: Option<&'a ResolvedAudience>,
    pub(crate) filter: AudienceFilterRow,
    pub(crate) localized: Option<&'a Localized>,
    pub(crate) category: Option<&'a str>,
    pub(crate) will_of: Option<TerminalId>,
    pub(crate) fallback: Option<FallbackOptions>,
    pub(crate) enough: Option<Enough>,
    /// The push is dropped for offline terminals.
    pub(crate) is_online_only: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Content<'a> {
    pub(crate) app: AppId,
    pub(crate) kind: PushKind,
    pub(crate) size: u64,
    pub(crate) message: NewMessage<'a>,
}

/// A new push that the leader has not been notified of yet. See [`AcceptedPush`] for the fields.
#[derive(Debug)]
pub(crate) struct NewPush {
    pub(crate) head: PushHead<LeaderMs>,
    pub(crate) pending: TerminalSet,
    pub(crate) is_whole_audience: bool,
    pub(crate) reaches_best_effort: bool,
    pub(crate) marked: TerminalSet,
    collapses: bool,
    will_of: Option<TerminalId>,
    has_waves: bool,
}

impl NewPush {
    /// Tells the leader to dispatch the push, unless its waves will be dispatched instead.
    pub(crate) fn hint(self, txn: &mut Txn<'_>, message: Message) {
        let Self {
            head,
            pending,
            is_whole_audience,
            reaches_best_effort,
            marked,
            collapses,
            will_of,
            has_waves: false,
        } = self
        else {
            return;
        };
        txn.effects.push(Effect::Accepted(Arc::new(AcceptedPush {
            head,
            of: head.id(),
            accepted_at_ms: Some(LeaderMs(txn.now_ms())),
            message: Arc::new(message),
            pending,
            is_whole_audience,
            reaches_best_effort,
            marked,
            collapses,
            will_of,
        })));
    }
}

pub(crate) fn push(
    txn: &mut Txn<'_>,
    message: Message,
    audience: Resolved,
    ttl_ms: u64,
    options: PushOptions,
    call: Call<'_>,
) -> Result<PushId, StoreError> {
    let (app, kind, size) = (message.app, message.kind, message.size() as u64);
    let size = size + call.localized.map_or(0, Localized::size);
    let (options, ttl_ms) = match call.localized {
        Some(localized) => localized.plan(txn, options),
        None => (options, ttl_ms),
    };
    if is_kept(kind, audience.len(), call.by_back_end) {
        quotas::count_bytes(txn, app, size as i64)?;
    }
    let content = Content { app, kind, size, message: NewMessage::Decoded(&message) };
    let new = insert(txn, content, audience, ttl_ms, options, call)?;
    let id = new.head.id();
    new.hint(txn, message);
    Ok(id)
}

/// Assigns an id to a push, and stores the push if `is_kept` says so. The caller counts its bytes against the app's
/// quota and tells the leader.
pub(crate) fn insert(
    txn: &mut Txn<'_>,
    Content { app, kind, size, message }: Content<'_>,
    audience: Resolved,
    ttl_ms: u64,
    options: PushOptions,
    Call {
        idempotency,
        localized,
        by_back_end,
        filter,
        category,
        will_of,
        enough,
        fallback,
        is_online_only,
        sent_by: _,
        resolved: _,
        waits_for_device: _,
    }: Call<'_>,
) -> Result<NewPush, StoreError> {
    let push = txn.take_push_id();
    let release = options.release.as_ref().and_then(|plan| release::begin(txn, plan));
    let needs_waves = localized.is_some() || filter.awaits_audience;
    let release = release.or_else(|| needs_waves.then(|| release::due_at(txn.now_ms())));
    let expires_at_ms = release.map_or(txn.now_ms(), |release| release.due_ms).saturating_add(ttl_ms);
    let head = options.head(push, expires_at_ms);
    let reaches_best_effort = audience.reaches_best_effort;
    let marked = audience.marked.clone();
    let audience_len = audience.len();
    let (pending, collapses) = if is_kept(kind, audience_len, by_back_end) {
        let row = PushRow {
            app,
            kind,
            reaches_best_effort,
            size,
            accepted_at_ms: txn.now_ms(),
            expires_at_ms,
            audience_len,
            withdrawn: None,
            settled_at_ms: None,
            idempotency: idempotency.map(|key| key.key.clone()),
            options,
            replaced_by: None,
            collapsing: false,
            release,
            audience: AudienceRow::Small(Vec::new()),
        };
        spans::add(txn, app, push)?;
        if let Some(localized) = localized {
            localized.insert(txn, push);
        }
        if let Some(key) = idempotency {
            remember(txn, app, key, push, row.audience_len);
        }
        if let Some(receipt) = enough {
            enough::attach(txn, push, receipt);
        }
        if let Some(options) = fallback {
            deadlines::attach(txn, push, options, &filter);
        }
        // A push with a fallback stays out of bundles: the fallback can delay its purge, so it needs its own
        // entry in the retention queue.
        let home = if is_plain(txn, &row) && fallback.is_none() && enough.is_none() {
            Home::Bundle { messages: push }
        } else {
            Home::Row
        };
        match category {
            Some(_) if home.has_attributes(txn) => categories::enable(txn),
            Some(category) => categories::attach(txn, push, category),
            None => {}
        }
        let mut sets = PushSets { id: push, row, part: Slice::All, home };
        let personal = personal::Place::of(txn, home, &audience);
        let stored = begin(txn, &mut sets, audience, filter, category)?;
        if txn.agreed.has_fallbacks && home == Home::Row {
            update_fallbacks(txn, &sets, &stored.0, is_online_only)?;
        }
        let sender =
            if by_back_end || !txn.has(Feature::PublishTtl) { Sender::BackEnd } else { Sender::Terminal };
        sets.insert(txn, sender, message, personal, category)?;
        stored
    } else {
        (not_kept(txn), false)
    };
    let is_whole_audience = pending.len() == audience_len;
    Ok(NewPush {
        head,
        pending,
        is_whole_audience,
        reaches_best_effort,
        marked,
        collapses,
        will_of,
        has_waves: release.is_some(),
    })
}

/// Starts a new push's fallback deadline. Unless `is_online_only`, also ends the fallbacks of older pushes with its
/// collapse key. For a push with waves, both happen as each wave is released, so this function only starts the deadline
/// of the terminals that are over their quota, which are in no wave.
fn update_fallbacks(
    txn: &mut Txn<'_>,
    sets: &PushSets,
    pending: &TerminalSet,
    is_online_only: bool,
) -> Result<(), StoreError> {
    if sets.row.release.is_some() {
        return deadlines::start_for_over_quota(txn, sets);
    }
    if !is_online_only {
        supersede::start(txn, sets, sets.id, &pending.bitmap())?;
    }
    deadlines::start(txn, sets, Slice::All)
}

/// Returns whether the cluster's level and a push's row allow storing the push in a bundle.
fn is_plain(txn: &Txn<'_>, row: &PushRow) -> bool {
    let PushOptions { urgent: _, collapse_key, release } = &row.options;
    txn.has(Feature::Bundles)
        && row.audience_len <= SMALL_AUDIENCE_MAX as u64
        && collapse_key.is_none()
        && release.is_none()
}

/// Records the idempotency key, so that a retry of the call returns this push.
pub(super) fn remember(txn: &mut Txn<'_>, app: AppId, call: &IdempotencyKey, push: PushId, audience: u64) {
    let first = IdempotencyRow { push, digest: call.digest, audience };
    txn.insert(keys::idempotency(app, &call.key), &first);
}

/// Must be called if nothing is stored under the push id that was just assigned. Keeps `oldest_push` from
/// pointing at that id. Returns the pending terminals, of which there are none.
pub(crate) fn not_kept(txn: &mut Txn<'_>) -> TerminalSet {
    if txn.head.oldest_push == txn.head.last_push {
        txn.head.oldest_push += 1;
    }
    TerminalSet::new()
}

/// Puts a new push into the expiry and release queues that it needs, and stores its audience unless that is resolved
/// later. Applies opt-outs here only if the push has no waves. Returns the pending terminals, and whether the push is
/// now marked as having older ones with its collapse key to replace.
fn begin(
    txn: &mut Txn<'_>,
    sets: &mut PushSets,
    audience: Resolved,
    mut filter: AudienceFilterRow,
    category: Option<&str>,
) -> Result<(TerminalSet, bool), StoreError> {
    if sets.home == Home::Row {
        txn.insert_timer(sets.row.app, keys::expiry(sets.row.expires_at_ms, sets.id));
    }
    if let Some(release) = sets.row.release {
        super::scheduled::add(txn, sets.id, &sets.row);
        txn.insert_timer(sets.row.app, keys::release_due(release.due_ms, sets.id));
        filter.awaits_audience |= filter.late.is_some() && release.due_ms > txn.now_ms();
        if filter != AudienceFilterRow::default() {
            txn.insert(keys::audience_filter(sets.id), &filter);
        }
    }
    let (mut pending, collapses) = if filter.awaits_audience {
        sets.row.audience_len = 0;
        (TerminalSet::new(), false)
    } else {
        store(txn, sets, audience)?
    };
    if sets.row.kind == PushKind::Identity && sets.row.release.is_none() && !filter.ignores_opt_out {
        audience_filter::drop_opted_out(txn, sets, category, &mut pending)?;
    }
    Ok((pending, collapses))
}
