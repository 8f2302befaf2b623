//! Accepts a push: checks quotas, resolves the audience, retains the message if requested, and stores the push.
//!
//! A retried API call with the same idempotency key, or a repeated QoS 2 PUBLISH, returns the original result instead.

use std::sync::Arc;

use cluster_proto::{
    AppId, DropReason, Feature, PushKind, Qos, State, TerminalId, TerminalNo,
    command::{AcceptOption, AcceptPush, IdempotencyKey, Pace},
    event::What,
    link::{Inbound, Origin},
    rows::{AudienceFilterRow, IdempotencyRow, InboundRow, Sender},
};

use crate::{
    Applied, Effect, Refusal, Tables,
    app::{self, quotas, rules, when_full},
    audience::{self, ResolveContext},
    events::stream,
    fallback::names,
    push::{
        accept::{self, Call},
        full::AckDelay,
        labels,
        localized::Localized,
        provenance, release,
        sets::PushSets,
        waiting,
    },
    retained::{self, Live},
    session::{self, exchanges},
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    wake,
};

impl Tables {
    pub fn knows_key(&self, app: AppId, key: &str) -> bool {
        self.query(|view| Ok(view.get(&keys::idempotency(app, key))?.is_some()))
    }

    pub fn has_templates(&self) -> bool {
        self.query(|view| Ok(view.get(&keys::has_templates())?.is_some()))
    }
}

pub(crate) fn accept(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    accept: AcceptPush,
) -> Result<Applied, StoreError> {
    accept_as(txn, origin, accept, Call::default())
}

/// Accepts a PUBLISH and records it as an event, unless it is refused or repeats an accepted QoS 2 PUBLISH.
pub(crate) fn accept_as_event(
    txn: &mut Txn<'_>,
    origin: &Origin,
    terminal: TerminalId,
    push: AcceptPush,
) -> Result<Applied, StoreError> {
    let message = push.message.clone();
    let answer = accept(txn, Some(origin), push)?;
    if matches!(answer, Applied::Accepted { repeated: false, .. }) {
        stream::append(txn, message.app, terminal, origin.edge, What::Published(message))?;
    }
    Ok(answer)
}

/// Accepts a back-end's push that has options.
pub(crate) fn accept_with(
    txn: &mut Txn<'_>,
    mut push: AcceptPush,
    options: Vec<AcceptOption>,
) -> Result<Applied, StoreError> {
    let mut filter = AudienceFilterRow::default();
    let mut is_now_or_never = false;
    let mut waits_for_device = false;
    let mut push_labels = None;
    let mut sent_by = None;
    let (mut wake_options, mut overrides) = (None, None);
    let (mut texts, mut local_time) = (Vec::new(), None);
    let (mut variants, mut is_template) = (Vec::new(), false);
    let mut fallback = None;
    let mut category = None;
    let mut enough = None;
    let mut resolved = None;
    for option in options {
        match option {
            AcceptOption::NowOrNever => is_now_or_never = true,
            AcceptOption::WaitForDevice => waits_for_device = true,
            AcceptOption::IgnoreOptOut => filter.ignores_opt_out = true,
            AcceptOption::LateAudience => filter.late = Some(push.audience.clone()),
            AcceptOption::Labels(given) => push_labels = Some(given),
            AcceptOption::SentBy(given) => sent_by = Some(given),
            AcceptOption::Wake(given) => wake_options = Some(given),
            AcceptOption::WakeOverrides(given) => overrides = Some(given),
            AcceptOption::Texts(given) => texts = given,
            AcceptOption::Variants(given) => variants = given,
            AcceptOption::Template => is_template = true,
            AcceptOption::AtLocal(given) => local_time = Some(given),
            AcceptOption::Fallback(given) => fallback = Some(given),
            AcceptOption::Category(given) => category = Some(given),
            AcceptOption::Resolved(given) => resolved = Some(given),
            AcceptOption::Enough(given) => enough = Some(given),
        }
    }
    let app = push.message.app;
    let may_wait = waits_for_device
        || (!is_now_or_never && local_time.is_none() && waiting::is_replacement(txn, &push)?);
    let place = if may_wait { waiting::Place::find(txn, &mut push, &mut filter)? } else { None };
    if let Some(refusal) = place.as_ref().and_then(waiting::Place::refusal) {
        return Ok(earlier_result(txn, app, push.idempotency.as_ref())?.unwrap_or(Applied::Refused(refusal)));
    }
    let ignores_opt_out = filter.ignores_opt_out;
    let is_per_user =
        fallback.is_some() && rules::of(txn, app)?.is_some_and(|rules| rules.is_fallback_per_user);
    let named = is_per_user.then(|| names::in_audience(&push.audience));
    // A push whose category has a frequency cap is localized. That gives it waves, so the cap can be applied to a large
    // audience over several entries. A staged push with a category is localized even without a cap, because a cap may
    // be set before a later stage.
    let has_stages = push
        .options
        .release
        .as_ref()
        .is_some_and(|plan| matches!(plan.pace, Pace::Stages { .. } | Pace::StagesOfReached { .. }));
    let is_localized = is_template
        || (has_stages && category.is_some() && txn.has(Feature::SendingRules))
        || !(texts.is_empty() && variants.is_empty() && local_time.is_none())
        || !rules::caps(txn, app, category.as_deref())?.is_empty();
    let localized = is_localized.then(|| Localized::new(texts, variants, local_time, push.ttl_ms));
    let call = Call {
        filter,
        fallback,
        enough,
        is_online_only: is_now_or_never,
        localized: localized.as_ref(),
        category: category.as_deref(),
        sent_by: sent_by.as_ref(),
        waits_for_device,
        resolved: resolved.as_deref(),
        ..Call::default()
    };
    let applied = if is_now_or_never {
        accept_online_only(txn, push, call)?
    } else {
        accept_as(txn, None, push, call)?
    };
    let Applied::Accepted { push, repeated: false, .. } = applied else { return Ok(applied) };
    if is_template {
        txn.put(keys::has_templates(), &());
    }
    if let Some(push_labels) = push_labels {
        labels::attach(txn, app, push, &push_labels);
    }
    if let Some(place) = place {
        place.take(txn, push)?;
    }
    if let Some(options) = wake_options {
        wake::jobs::attach(txn, app, push, options, ignores_opt_out)?;
        if let Some(overrides) = overrides {
            txn.put(keys::wake_overrides(push), &overrides);
        }
    }
    if let Some(named) = named {
        names::attach(txn, push, named)?;
    }
    // Release last, because waves depend on the other options.
    if localized.is_some() {
        release::release_if_immediate(txn, push, is_now_or_never, audience::late)?;
    }
    Ok(applied)
}

fn accept_as(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    accept: AcceptPush,
    call: Call<'_>,
) -> Result<Applied, StoreError> {
    let AcceptPush { mut message, audience, online, ttl_ms, options, retained_ttl_ms, exchange, idempotency } =
        accept;
    let Some(app) = app::find(txn, message.app)? else {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    };
    if let Some(answer) = earlier_result(txn, message.app, idempotency.as_ref())? {
        return Ok(answer);
    }
    if let Some(exchange) = &exchange
        && let Some(answer) = check_qos2(txn, origin, exchange)?
    {
        return Ok(answer);
    }
    let has_waves = options.release.as_ref().is_some_and(|plan| plan.pace != Pace::AtOnce);
    if let Err(refusal) =
        audience::check_campaigns(txn, message.app, &audience, has_waves && call.filter.late.is_some())?
    {
        return Ok(Applied::Refused(refusal));
    }
    if let Some((late, plan)) = call.filter.late.as_ref().zip(options.release.as_ref())
        && let Err(refusal) = audience::check_pace(txn, message.app, late, &plan.pace)?
    {
        return Ok(Applied::Refused(refusal));
    }
    let provenance = provenance::of_call(&call, &audience, ttl_ms);
    // The audience decides the kind of the push, whatever kind the message has in the command.
    message.kind = audience.kind();
    let about =
        ResolveContext { online: online.as_ref(), ..ResolveContext::message(&message, txn.true_ms()) };
    let audience = match audience::resolve_or_confirm(txn, &audience, &about, call.resolved)? {
        Ok(audience) => audience,
        Err(refusal) => return Ok(Applied::Refused(refusal)),
    };
    let (app_id, is_online_only) = (message.app, call.is_online_only || message.qos == Qos::AtMostOnce);
    let may_wait = message.kind == PushKind::Topic && !is_online_only && call.filter.late.is_none();
    let delay = match may_wait && when_full::waits(txn, app_id)? {
        true => AckDelay::find(txn, app_id, &audience)?,
        false => Ok(AckDelay::default()),
    };
    let delay = match delay {
        Ok(delay) => delay,
        Err(refusal) => return Ok(Applied::Refused(refusal)),
    };
    let len = audience.len();
    let by_back_end = origin.is_none() || idempotency.is_some();
    let size = if accept::is_kept(message.kind, len, by_back_end) { message.size() as u64 } else { 0 };
    let size = size + call.localized.map_or(0, Localized::size);
    if size > 0
        && let Err(refusal) = quotas::check_stored(txn, message.app, &app, size, None)?
    {
        return Ok(Applied::Refused(refusal));
    }
    if message.retain
        && let Err(refusal) = retained::keep(txn, &message, retained_ttl_ms, Live::Audience, size)?
    {
        return Ok(Applied::Refused(refusal));
    }
    let call = Call { idempotency: idempotency.as_ref(), by_back_end, is_online_only, ..call };
    let push = accept::push(txn, message, audience, ttl_ms, options, call)?;
    delay.record(txn, app_id, push, if by_back_end { Sender::BackEnd } else { Sender::Terminal })?;
    if let Some(provenance) = &provenance {
        txn.add_provenance(push, provenance);
    }
    if let Some(exchange) = &exchange {
        exchanges::accept(txn, exchange, &InboundRow { push, audience: len });
    }
    Ok(Applied::Accepted { push, audience: len, repeated: false })
}

/// Accepts a push and drops it for offline terminals. It stays pending for shares, which may find a member in time.
fn accept_online_only(txn: &mut Txn<'_>, push: AcceptPush, call: Call<'_>) -> Result<Applied, StoreError> {
    let online = push.online.clone().unwrap_or_default();
    let answer = accept_as(txn, None, push, call)?;
    let Applied::Accepted { push, repeated: false, .. } = answer else { return Ok(answer) };
    let Some(mut sets) = PushSets::open(txn, push)?.filter(|sets| sets.row.settled_at_ms.is_none()) else {
        return Ok(answer);
    };
    let mut offline = sets.in_state(txn, State::Pending)? - online.into_bitmap();
    let temporary: Vec<_> =
        offline.iter().rev().map(TerminalNo).take_while(|no| !no.is_registered()).collect();
    for no in temporary {
        if txn.get(&keys::share(no))?.is_some() {
            offline.remove(no.0);
        }
    }
    sets.settle(txn, &offline, State::Dropped(DropReason::Offline))?;
    sets.close(txn)?;
    if let Some(Effect::Accepted(accepted)) = txn.effects.last_mut()
        && accepted.head.id() == push
    {
        let accepted = Arc::make_mut(accepted);
        accepted.is_whole_audience &= offline.is_empty();
        accepted.pending -= &offline.into();
    }
    Ok(answer)
}

pub(super) fn earlier_result(
    txn: &Txn<'_>,
    app: AppId,
    idempotency: Option<&IdempotencyKey>,
) -> Result<Option<Applied>, StoreError> {
    let Some(key) = idempotency else { return Ok(None) };
    let first = txn.read::<IdempotencyRow>(&keys::idempotency(app, &key.key))?;
    Ok(first.map(|first| {
        if first.digest != key.digest {
            return Applied::Refused(Refusal::KeyReused);
        }
        Applied::Accepted { push: first.push, audience: first.audience, repeated: true }
    }))
}

/// Returns `None` if a QoS 2 PUBLISH may be accepted, and otherwise its result. A duplicate gets its first result again
/// ([MQTT-4.3.3-10]).
///
/// A PUBLISH from a connection that has lost its session is refused as stale. The terminal resends it on its new
/// connection, and once that exchange has finished, the old PUBLISH could not be recognised as a duplicate.
pub(super) fn check_qos2(
    txn: &Txn<'_>,
    origin: Option<&Origin>,
    exchange: &Inbound,
) -> Result<Option<Applied>, StoreError> {
    let held = match origin {
        Some(origin) => session::held(txn, exchange.no, origin, exchange.bind_no)?,
        None => None,
    };
    if held.is_none() {
        return Ok(Some(Applied::Refused(Refusal::Stale)));
    }
    let first = exchanges::accepted(txn, exchange)?;
    Ok(first.map(|InboundRow { push, audience }| Applied::Accepted { push, audience, repeated: true }))
}
