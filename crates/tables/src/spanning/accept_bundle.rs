//! Accepts a bundle of pushes. The tables change exactly as if each push had a command of its own.
//!
//! A bundle is cheaper because its messages are stored without decoding, an app's rows are read and written once, and
//! pushes to one terminal share a hint.

use cluster_proto::{
    AppId, LeaderMs, Level, PushId, PushKind, Qos, TerminalNo,
    bundle::Bundle,
    command::{AcceptBundle, AcceptOption, BundledPush},
    encoded::{EncodedMessage, MessageRef},
    link::{DirectPush, DirectPushes, Origin},
    provenance::{Provenance, SentBy},
    rows::{AppRow, AudienceFilterRow, Sender},
};

use super::accept_push;
use crate::{
    Applied, Effect, Refusal,
    app::{self, quotas, when_full},
    audience::{self, About},
    push::{
        accept::{self, Call, Content, NewPush},
        direct,
        full::Awaited,
    },
    storage::{bundled_messages::NewMessage, error::StoreError, txn::Txn},
    terminal::opt_out,
};

/// Returns a result for each push. The first `repeated` ones were decided before. `follows_refused` gets the results so
/// far, and returns whether the next push has a refused predecessor.
pub(super) fn accept(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    AcceptBundle { pushes, sender, category, .. }: &AcceptBundle,
    repeated: usize,
    mut follows_refused: impl FnMut(&Txn<'_>, &[Applied]) -> Result<bool, StoreError>,
) -> Result<Vec<Applied>, StoreError> {
    // In a loop of their own, the lookups wait for memory side by side.
    let cached = pushes.iter().map(|(push, message)| {
        let id = audience::only_id(&push.audience)?;
        txn.memory.numbers.get(message.app(), id)
    });
    let mut accepting = Accepting {
        pushes,
        numbers: cached.collect(),
        origin,
        token: sender.as_deref().filter(|_| origin.is_none()),
        category: category.as_deref(),
        app: None,
        direct: Vec::with_capacity(pushes.len()),
    };
    let mut results = Vec::with_capacity(pushes.len());
    results.resize(repeated, Applied::Duplicate);
    for (index, (push, message)) in pushes.iter().enumerate().skip(repeated) {
        // Periodic tasks size their steps by this counter.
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

/// What the pushes of one bundle share.
struct Accepting<'a> {
    pushes: &'a Bundle<BundledPush>,
    /// For each push, the cached number of the terminal that it names.
    numbers: Vec<Option<TerminalNo>>,
    origin: Option<&'a Origin>,
    /// The name of the token that sent the pushes.
    token: Option<&'a str>,
    category: Option<&'a str>,
    /// The app of the previous push.
    app: Option<App>,
    /// The pushes of the next hint, by their index.
    direct: Vec<(usize, DirectPush)>,
}

struct App {
    id: AppId,
    row: AppRow,
    has_opt_outs: bool,
    waits_when_full: bool,
    /// The stored bytes that the app's count does not include yet.
    uncounted: u64,
}

impl Accepting<'_> {
    fn accept(
        &mut self,
        txn: &mut Txn<'_>,
        index: usize,
        push: &BundledPush,
        encoded: EncodedMessage<'_>,
    ) -> Result<Applied, StoreError> {
        let (message, no) = (encoded.fields(), self.numbers[index]);
        if push.event_of.is_some() || message.retain || message.kind != push.audience.kind() {
            return self.accept_decoded(txn, push, encoded);
        }
        let category = self.category;
        let idempotency = push.idempotency.as_deref();
        let by_back_end = self.origin.is_none() || idempotency.is_some();
        let Some(app) = self.app(txn, message.app)? else { return Ok(Applied::Refused(Refusal::UnknownApp)) };
        if let Some(answer) = accept_push::answered_before(txn, app.id, idempotency)? {
            return Ok(answer);
        }
        if let Err(refusal) = audience::check_campaigns(txn, app.id, &push.audience, false)? {
            return Ok(Applied::Refused(refusal));
        }
        let MessageRef { kind, topic, publisher, .. } = message;
        let about =
            About { app: app.id, kind, topic, publisher, online: None, now_ms: txn.true_ms(), own: None };
        let audience = match audience::resolve_cached(txn, &push.audience, &about, no)? {
            Ok(audience) => audience,
            Err(refusal) => return Ok(Applied::Refused(refusal)),
        };
        let awaited = match app.waits_when_full && kind == PushKind::Topic && message.qos != Qos::AtMostOnce {
            true => Awaited::find(txn, app.id, &audience)?,
            false => Ok(Awaited::default()),
        };
        let awaited = match awaited {
            Ok(awaited) => awaited,
            Err(refusal) => return Ok(Applied::Refused(refusal)),
        };
        let (len, size) = (audience.len(), message.size() as u64);
        if accept::is_kept(kind, len, by_back_end) {
            if let Err(refusal) = quotas::check_stored(txn, app.id, &app.row, app.uncounted + size, None)? {
                return Ok(Applied::Refused(refusal));
            }
            app.uncounted += size;
        }
        let content = Content { app: app.id, kind, size, message: NewMessage::Encoded(encoded) };
        let sender = if by_back_end { Sender::BackEnd } else { Sender::Terminal };
        if message.qos != Qos::AtMostOnce
            && category.is_none()
            && (kind == PushKind::Topic || !app.has_opt_outs)
            && txn.level() >= Level::V0_3
            && let Some(direct) = direct::insert(txn, content, &audience, push, sender)?
        {
            awaited.delay(txn, content.app, direct.push, sender)?;
            self.add_provenance(txn, direct.push, push);
            self.direct.push((index, direct));
            return Ok(Applied::Accepted { push: direct.push, audience: len, repeated: false });
        }
        let filter = AudienceFilterRow {
            ignores_opt_out: !app.has_opt_outs && category.is_none(),
            ..AudienceFilterRow::default()
        };
        let call = Call { idempotency, by_back_end, filter, category, ..Call::default() };
        let new = accept::insert(txn, content, audience, push.ttl_ms, push.options(), call)?;
        let id = new.head.id();
        awaited.delay(txn, content.app, id, sender)?;
        self.add_provenance(txn, id, push);
        match as_direct(&new).filter(|_| message.qos != Qos::AtMostOnce) {
            Some(direct) => self.direct.push((index, direct)),
            None => {
                self.hint_direct(txn);
                new.hint(txn, encoded.decode());
            }
        }
        Ok(Applied::Accepted { push: id, audience: len, repeated: false })
    }

    fn add_provenance(&self, txn: &mut Txn<'_>, id: PushId, push: &BundledPush) {
        if let Some(token) = self.token {
            txn.add_provenance(id, &Provenance::plain(token, &push.audience, push.ttl_ms));
        }
    }

    fn accept_decoded(
        &mut self,
        txn: &mut Txn<'_>,
        push: &BundledPush,
        encoded: EncodedMessage<'_>,
    ) -> Result<Applied, StoreError> {
        self.flush(txn)?;
        let accept = push.with(encoded.decode());
        match (push.event_of.clone(), self.origin) {
            (Some(terminal), Some(origin)) => accept_push::accept_as_event(txn, origin, terminal, accept),
            // Only an edge has terminals.
            (Some(_), None) => Ok(Applied::Refused(Refusal::Stale)),
            (None, origin) => match self.token.map(SentBy::new) {
                Some(sent_by) => {
                    let mut options = vec![AcceptOption::SentBy(sent_by)];
                    options.extend(self.category.map(|name| AcceptOption::Category(name.to_owned())));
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
            self.app =
                app::find(txn, id)?.map(|row| App { id, row, has_opt_outs, waits_when_full, uncounted: 0 });
        }
        Ok(self.app.as_mut())
    }

    /// Does what the pushes so far have deferred.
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

fn as_direct(new: &NewPush) -> Option<DirectPush> {
    let target = new.pending.only().filter(|_| new.is_whole_audience)?;
    Some(DirectPush {
        push: new.head.id(),
        target,
        marked: new.marked.contains(target),
        best_effort: new.shown,
        expires_at_ms: new.head.expires_at_ms(),
        urgent: new.head.is_urgent(),
    })
}
