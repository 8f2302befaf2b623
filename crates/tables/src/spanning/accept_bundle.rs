//! Accepts a bundle of pushes. Each push has the same effect as if it had a command of its own.
//!
//! A bundle is cheaper because its messages are stored without decoding, an app's rows are read and written once, and
//! pushes to a few terminals share a hint.

use cluster_proto::{
    AppId, Feature, LeaderMs, PushHead, PushKind, Qos, TerminalSet,
    bundle::Bundle,
    campaign::PushLabels,
    command::{AcceptBundle, AcceptOption, AcceptPush, BundleOptions, BundledPush},
    encoded::{EncodedMessage, MessageRef},
    link::{DirectPush, DirectPushes, Origin, PublishOptions},
    provenance::{Provenance, SentBy},
    rows::{AppRow, AudienceFilterRow, InboundRow, Sender},
    sending::Cap,
    wake::WakeOptions,
};

use super::accept_push;
use crate::{
    Applied, Effect, Refusal,
    app::{self, quotas, rules, when_full},
    audience::{self, ResolveContext},
    effect::DIRECT_TARGETS_MAX,
    push::{
        accept::{self, Call, Content},
        direct,
        full::AckDelay,
        labels,
    },
    retained::{self, Live},
    session::exchanges,
    storage::{
        bundled_messages::NewMessage,
        error::StoreError,
        keys,
        txn::{Txn, Unstored},
    },
    terminal::opt_out,
    wake,
};

/// Accepts the pushes of a bundle, and returns a result for each. The first `repeated` pushes were accepted
/// or refused by an earlier command, and are skipped as duplicates. `follows_refused` is called with the
/// results so far. It returns whether the next push must be refused because its predecessor was.
pub(super) fn accept(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    AcceptBundle { pushes, sender, category, .. }: &AcceptBundle,
    options: &BundleOptions,
    published: &[Option<PublishOptions>],
    repeated: usize,
    mut follows_refused: impl FnMut(&Txn<'_>, &[Applied]) -> Result<bool, StoreError>,
) -> Result<Vec<Applied>, StoreError> {
    let mut accepting = Accepting {
        pushes,
        cached: audience::cached(txn, pushes),
        new_keys: new_keys(txn, pushes)?,
        origin,
        token: sender.as_deref().filter(|_| origin.is_none()),
        category: category.as_deref(),
        options,
        published,
        app: None,
        direct: Vec::with_capacity(pushes.len()),
    };
    let mut results = Vec::with_capacity(pushes.len());
    results.resize(repeated, Applied::Duplicate);
    for (index, (push, message)) in pushes.iter().enumerate().skip(repeated) {
        // Count each push as a command, because periodic tasks scale their work by this counter.
        txn.head.commands += u64::from(index > 0);
        let result = match follows_refused(txn, &results)? {
            true => Applied::Refused(Refusal::Stale),
            false => accepting.accept(txn, index, push, message)?,
        };
        results.push(result);
    }
    accepting.flush(txn)?;
    Ok(results)
}

/// Looks up all idempotency keys at once. Returns for each push its key if that is not stored yet, or else
/// `None`. Returns an empty list if the bundle has only one push, or has a push without a key.
fn new_keys(txn: &Txn<'_>, pushes: &Bundle<BundledPush>) -> Result<Vec<Option<Unstored>>, StoreError> {
    if pushes.len() < 2 || pushes.heads().any(|push| push.idempotency.is_none()) {
        return Ok(Vec::new());
    }
    let mut all = Vec::with_capacity(pushes.len());
    for (push, message) in pushes.iter() {
        all.extend(push.idempotency.as_ref().map(|call| keys::idempotency(message.app(), &call.key)));
    }
    txn.unstored(all)
}

struct Accepting<'a> {
    pushes: &'a Bundle<BundledPush>,
    /// For each push, the cached terminals of the id or alias that it names.
    cached: Vec<Option<TerminalSet>>,
    /// For each push, its idempotency key if that was not stored yet. May be empty: see [`new_keys`].
    new_keys: Vec<Option<Unstored>>,
    origin: Option<&'a Origin>,
    /// The name of the token that sent the pushes.
    token: Option<&'a str>,
    category: Option<&'a str>,
    options: &'a BundleOptions,
    /// The publish options of an edge's messages, by index. Messages beyond the list have none.
    published: &'a [Option<PublishOptions>],
    /// The cached data of the app that was looked up last.
    app: Option<App>,
    /// The entries for the next `Effect::Direct` hint, each with the index of its push in the bundle.
    direct: Vec<(usize, DirectPush)>,
}

struct App {
    id: AppId,
    row: AppRow,
    has_opt_outs: bool,
    waits_when_full: bool,
    caps: Vec<Cap>,
    /// The stored bytes that the app's count does not include yet.
    uncounted: u64,
}

impl App {
    /// Checks the storage quota, and counts the bytes of a push. `kept` is the push's size, or `None` if it
    /// will not be stored. Also stores the `retained` message, if any, with its time to live. A refusal
    /// changes nothing.
    #[inline]
    fn reserve(
        &mut self,
        txn: &mut Txn<'_>,
        kept: Option<u64>,
        retained: Option<(EncodedMessage<'_>, Option<u64>)>,
    ) -> Result<Result<(), Refusal>, StoreError> {
        let bytes = self.uncounted + kept.unwrap_or(0);
        if kept.is_some()
            && let Err(refusal) = quotas::check_stored(txn, self.id, &self.row, bytes, None)?
        {
            return Ok(Err(refusal));
        }
        if let Some((message, ttl_ms)) = retained
            && let Err(refusal) = retained::keep(txn, &message.decode(), ttl_ms, Live::Audience, bytes)?
        {
            return Ok(Err(refusal));
        }
        self.uncounted = bytes;
        Ok(Ok(()))
    }
}

/// Those options of a push that can be applied without decoding its message.
#[derive(Clone, Copy, Default)]
struct Plain<'a> {
    category: Option<&'a str>,
    labels: Option<&'a PushLabels>,
    wake: Option<&'a WakeOptions>,
}

impl<'a> Plain<'a> {
    /// Collects the options of a push. Returns `None` if any of them requires decoding the message.
    #[inline]
    fn of(category: Option<&'a str>, options: &'a [AcceptOption]) -> Option<Self> {
        options.iter().try_fold(Self { category, ..Self::default() }, |plain, option| match option {
            AcceptOption::Category(name) => Some(Self { category: Some(name), ..plain }),
            AcceptOption::Labels(labels) => Some(Self { labels: Some(labels), ..plain }),
            AcceptOption::Wake(wake) => Some(Self { wake: Some(wake), ..plain }),
            _ => None,
        })
    }
}

impl Accepting<'_> {
    fn accept(
        &mut self,
        txn: &mut Txn<'_>,
        index: usize,
        push: &BundledPush,
        encoded: EncodedMessage<'_>,
    ) -> Result<Applied, StoreError> {
        let (message, cached) = (encoded.fields(), self.cached[index].take());
        let is_plain = push.event_of.is_none() && message.kind == push.audience.kind();
        let PublishOptions { exchange, retained_ttl_ms, .. } = PublishOptions::at(self.published, index);
        let options = self.options.of(index);
        let mut plain = Plain::of(self.category, options).filter(|_| is_plain);
        if txn.agreed.has_rules
            && let Some(category) = plain.and_then(|plain| plain.category)
            && self
                .app(txn, message.app)?
                .is_some_and(|app| app.caps.iter().any(|cap| cap.category == category))
        {
            plain = None;
        }
        let Some(plain @ Plain { category, .. }) = plain else {
            let accept = AcceptPush { exchange, retained_ttl_ms, ..push.with(encoded.decode()) };
            return self.accept_decoded(txn, push, accept, options);
        };
        let idempotency = push.idempotency.as_deref();
        let (origin, by_back_end) = (self.origin, self.origin.is_none() || idempotency.is_some());
        let is_new = matches!(self.new_keys.get(index), Some(Some(key)) if txn.is_still_absent(key));
        let Some(app) = self.app(txn, message.app)? else { return Ok(Applied::Refused(Refusal::UnknownApp)) };
        if !is_new && let Some(answer) = accept_push::earlier_result(txn, app.id, idempotency)? {
            return Ok(answer);
        }
        if let Some(exchange) = &exchange
            && let Some(answer) = accept_push::check_qos2(txn, origin, exchange)?
        {
            return Ok(answer);
        }
        if let Err(refusal) = audience::check_campaigns(txn, app.id, &push.audience, false)? {
            return Ok(Applied::Refused(refusal));
        }
        let MessageRef { kind, topic, publisher, .. } = message;
        let now_ms = txn.true_ms();
        let context = ResolveContext { app: app.id, kind, topic, publisher, online: None, now_ms, own: None };
        let audience = match audience::resolve_cached(txn, &push.audience, &context, cached)? {
            Ok(audience) => audience,
            Err(refusal) => return Ok(Applied::Refused(refusal)),
        };
        let delay = match app.waits_when_full && kind == PushKind::Topic && message.qos != Qos::AtMostOnce {
            true => AckDelay::find(txn, app.id, &audience)?,
            false => Ok(AckDelay::default()),
        };
        let delay = match delay {
            Ok(delay) => delay,
            Err(refusal) => return Ok(Applied::Refused(refusal)),
        };
        let (len, size) = (audience.len(), message.size() as u64);
        let kept = accept::is_kept(kind, len, by_back_end).then_some(size);
        if let Err(refusal) = app.reserve(txn, kept, message.retain.then_some((encoded, retained_ttl_ms)))? {
            return Ok(Applied::Refused(refusal));
        }
        let content = Content { app: app.id, kind, size, message: NewMessage::Encoded(encoded) };
        let sender = if by_back_end { Sender::BackEnd } else { Sender::Terminal };
        let has_opt_outs = app.has_opt_outs;
        let is_acknowledged = message.qos != Qos::AtMostOnce;
        let may_be_direct = is_acknowledged
            && len <= direct_targets_max(kind)
            && txn.has(Feature::Bundles)
            && (kind == PushKind::Topic
                || !opt_out::stops_any(txn, content.app, has_opt_outs, category, &audience.terminals)?);
        let id = if may_be_direct
            && let Some(head) = direct::insert(txn, content, &audience, push, sender, category)?
        {
            self.add_direct(index, head, &audience.terminals, &audience.marked, audience.reaches_best_effort);
            head.id()
        } else {
            let filter = AudienceFilterRow {
                ignores_opt_out: !has_opt_outs && category.is_none(),
                ..AudienceFilterRow::default()
            };
            let call = Call { idempotency, by_back_end, filter, category, ..Call::default() };
            let new = accept::insert(txn, content, audience, push.ttl_ms, push.options(), call)?;
            let id = new.head.id();
            // `Effect::Direct` lists only the pending terminals. That is not enough for a topic push that was
            // dropped for some of its audience, because the leader must keep those terminals from getting a
            // best-effort copy.
            if is_acknowledged
                && (1..=direct_targets_max(kind)).contains(&new.pending.len())
                && (new.is_whole_audience || kind == PushKind::Identity)
            {
                self.add_direct(index, new.head, &new.pending, &new.marked, new.reaches_best_effort);
            } else {
                self.hint_direct(txn);
                new.hint(txn, encoded.decode());
            }
            id
        };
        delay.record(txn, content.app, id, sender)?;
        if let Some(exchange) = &exchange {
            exchanges::accept(txn, exchange, &InboundRow { push: id, audience: len });
        }
        if let Some(token) = self.token {
            txn.add_provenance(id, &Provenance::plain(token, &push.audience, push.ttl_ms));
        }
        if let Some(labels) = plain.labels {
            labels::attach(txn, content.app, id, labels);
        }
        if let Some(options) = plain.wake {
            wake::jobs::attach(txn, content.app, id, options.clone(), false)?;
        }
        Ok(Applied::Accepted { push: id, audience: len, repeated: false })
    }

    /// Adds a push to the next `Effect::Direct` hint, with an entry for each pending terminal.
    #[inline(always)]
    fn add_direct(
        &mut self,
        index: usize,
        head: PushHead<LeaderMs>,
        pending: &TerminalSet,
        marked: &TerminalSet,
        best_effort: bool,
    ) {
        let (push, expires_at_ms, urgent) = (head.id(), head.expires_at_ms(), head.is_urgent());
        for target in pending.iter() {
            let marked = marked.contains(target);
            self.direct
                .push((index, DirectPush { push, target, marked, best_effort, expires_at_ms, urgent }));
        }
    }

    fn accept_decoded(
        &mut self,
        txn: &mut Txn<'_>,
        push: &BundledPush,
        accept: AcceptPush,
        own_options: &[AcceptOption],
    ) -> Result<Applied, StoreError> {
        self.flush(txn)?;
        match (push.event_of.clone(), self.origin) {
            (Some(terminal), Some(origin)) => accept_push::accept_as_event(txn, origin, terminal, accept),
            // Only an edge may ask for a push to be recorded as a terminal's event.
            (Some(_), None) => Ok(Applied::Refused(Refusal::Stale)),
            (None, origin) => match self.token.map(SentBy::new) {
                Some(sent_by) => {
                    let mut options = vec![AcceptOption::SentBy(sent_by)];
                    options.extend(self.category.map(|name| AcceptOption::Category(name.to_owned())));
                    options.extend_from_slice(own_options);
                    accept_push::accept_with(txn, accept, options)
                }
                None => accept_push::accept(txn, origin, accept),
            },
        }
    }

    fn app(&mut self, txn: &mut Txn<'_>, id: AppId) -> Result<Option<&mut App>, StoreError> {
        if self.app.as_ref().is_none_or(|app| app.id != id) {
            self.count_bytes(txn)?;
            let has_opt_outs = opt_out::is_used(txn, id)?;
            let waits_when_full = when_full::waits(txn, id)?;
            let caps = rules::of(txn, id)?.map(|rules| rules.caps).unwrap_or_default();
            self.app = app::find(txn, id)?.map(|row| App {
                id,
                row,
                has_opt_outs,
                waits_when_full,
                caps,
                uncounted: 0,
            });
        }
        Ok(self.app.as_mut())
    }

    /// Emits the collected hint, and adds the collected bytes to the app's count.
    fn flush(&mut self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        self.hint_direct(txn);
        self.count_bytes(txn)
    }

    fn count_bytes(&mut self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        self.app.take().map_or(Ok(()), |app| quotas::count_bytes(txn, app.id, app.uncounted as i64))
    }

    fn hint_direct(&mut self, txn: &mut Txn<'_>) {
        if !self.direct.is_empty() {
            let pushes = self.pushes.select(self.direct.drain(..));
            txn.effects.push(Effect::Direct(DirectPushes { accepted_at_ms: LeaderMs(txn.now_ms()), pushes }));
        }
    }
}

/// Returns how many terminals a push may have in [`Effect::Direct`].
fn direct_targets_max(kind: PushKind) -> u64 {
    match kind {
        PushKind::Identity => DIRECT_TARGETS_MAX as u64,
        PushKind::Topic => 1,
    }
}
