//! Resolves costly audiences ahead of apply, on a snapshot of the leader's tables.
//!
//! The result goes into the log, and the push counts as accepted at the time of the snapshot. So apply leaves
//! out the terminals that would have lost the push since then, such as those that were deleted or signed out.

use cluster_proto::{
    AppId, Audience, Feature, Message, PushId, PushKind, TerminalSet,
    command::{AcceptPush, CommandBody, ResolvedAudience, ResolvedLate},
    limits::PROPOSAL_LEN_MAX,
    rows::{AudienceFilterRow, Head},
};
use roaring::MultiOps as _;

use super::{ResolveContext, plan, resolve, resolve_late, subscribers};
use crate::{
    Refusal, Tables,
    app::quotas,
    push::{audience_filter::Matching, localized, resolved::Resolved, sets::PushSets},
    saved,
    storage::{
        db::{Snapshot, read},
        error::StoreError,
        keys,
        txn::Txn,
        view::View,
    },
    terminal::departures,
};

/// The size limit for a resolved audience, which must fit into a log entry beside its message. Apply resolves a larger
/// one itself.
const RESOLVED_SIZE_MAX: usize = 4 * 1024 * 1024;
/// The size limit for a resolved late audience, whose command has no message. The sets of terminals with the push in
/// flight, which that command may carry, count towards it.
const LATE_SIZE_MAX: usize = PROPOSAL_LEN_MAX - 64 * 1024;
/// The cost, in rows, of looking up a terminal id or an alias.
const ROWS_PER_NAME: u64 = 8;
/// An audience that reads every terminal is costly if that takes more than 1/`PUSHES_PER_STEP` of an entry's budget.
/// One push may use only that fraction, because many pushes share an entry.
const PUSHES_PER_STEP: u64 = 16;

impl Tables {
    /// Returns whether an audience may need too many rows to be resolved in apply, and should be resolved ahead.
    pub fn is_costly(&self, app: AppId, audience: &Audience) -> bool {
        match audience {
            Audience::Terminals(_) | Audience::Aliases(_) if audience.names() == 1 => false,
            _ => self.query(|view| Ok(rows_in_apply(view, app, audience)?.is_none())),
        }
    }

    /// Returns whether an audience, or a saved one in it, names a campaign's label.
    pub fn mentions_campaign(&self, app: AppId, audience: &Audience) -> bool {
        self.query(|view| Ok(saved::expanded(view, app, audience)?.is_ok_and(|it| mentions_campaign(&it))))
    }

    /// Returns whether the leader must commit an entry before it resolves an audience ahead. A snapshot has the time of
    /// its last entry, so on an idle cluster apply could reject the result as too old.
    pub fn is_too_idle_to_resolve(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.applied().at_ms) >= departures::KEPT_MS / 5
    }

    /// Resolves the audience of a push at `now_ms`. Returns `None` if the result is too large for the log.
    pub fn resolve_ahead(&self, push: &AcceptPush, now_ms: u64) -> Result<Option<ResolvedAudience>, Refusal> {
        let about = ResolveContext::message(&push.message, self.true_ms(now_ms));
        let about = ResolveContext { kind: push.audience.kind(), online: push.online.as_ref(), ..about };
        let resolved = self.scan_all(|snapshot| match resolve(snapshot, &push.audience, &about)? {
            Ok(resolved) => for_log(snapshot, about.kind, resolved).map(|resolved| Some(Ok(resolved))),
            Err(refusal) => Ok(Some(Err(refusal))),
        });
        Ok(self
            .or_record_failure(resolved)
            .transpose()?
            .filter(|resolved| resolved.size() <= RESOLVED_SIZE_MAX))
    }

    /// Returns whether the next wave of a push needs a costly audience.
    pub fn has_costly_waves(&self, push: PushId) -> bool {
        self.late_audience_rows(push).is_none()
    }

    /// Estimates the rows that apply reads for the audience of a push's next wave. Returns `None` if it is costly.
    pub fn late_audience_rows(&self, push: PushId) -> Option<u64> {
        self.query(|view| {
            let Some(push) = PushSets::open(view, push)? else { return Ok(Some(0)) };
            let late =
                read::<AudienceFilterRow>(view, &keys::audience_filter(push.id))?.and_then(|row| row.late);
            late.map_or(Ok(Some(0)), |late| rows_in_apply(view, push.row.app, &late))
        })
    }

    /// Resolves the late audience of a push at `now_ms`, and adds it to a command that may release the next wave.
    /// Returns the command unchanged if the push has no late audience, or the result is too large for the log.
    pub fn with_late_audience(&self, push: PushId, now_ms: u64, body: CommandBody) -> CommandBody {
        let true_ms = self.true_ms(now_ms);
        let resolved = self.or_record_failure(self.scan_all(|snapshot| late(snapshot, push, true_ms)));
        let in_flight = match &body {
            CommandBody::ExpirePushes { pushes } => pushes.iter().map(|(_, set)| set.serialized_size()).sum(),
            _ => 0,
        };
        match resolved.filter(|resolved| resolved.size() + in_flight <= LATE_SIZE_MAX) {
            Some(resolved) => CommandBody::WithResolved(Box::new(resolved), Box::new(body)),
            None => body,
        }
    }
}

/// Estimates the rows that resolving an audience reads. Returns `None` if they are too many for apply.
fn rows_in_apply(view: &View, app: AppId, audience: &Audience) -> Result<Option<u64>, StoreError> {
    let step_rows = u64::from(view.agreed.step_rows);
    let Ok(audience) = saved::expanded(view, app, audience)? else { return Ok(Some(0)) };
    if !view.agreed.level.has(Feature::ResolvedAudiences) {
        return Ok(Some(0));
    }
    let for_names = audience.names() as u64 * ROWS_PER_NAME;
    // A single name never counts as too many, however small the budget. A push that waits for a user's first device
    // could otherwise get its audience from a snapshot that lacks that device.
    if for_names > step_rows.max(ROWS_PER_NAME) || mentions_campaign(&audience) {
        return Ok(None);
    }
    let reads_each_terminal = |part: &Audience| match part {
        Audience::Compared(_) | Audience::HasTag(_) => true,
        Audience::Users(_) | Audience::Sample(_) | Audience::Seen(_) => !is_narrowed_by_names(&audience),
        _ => false,
    };
    if !audience.mentions(&reads_each_terminal) {
        return Ok(Some(for_names));
    }
    let sessions = if audience.mentions_topic() { view.head.sessions } else { 0 };
    let terminals = quotas::count(view, app)?.terminals + sessions;
    Ok((terminals <= step_rows / PUSHES_PER_STEP).then_some(for_names + terminals))
}

fn mentions_campaign(audience: &Audience) -> bool {
    audience.mentions(&|it| matches!(it, Audience::Campaign(..)))
}

fn is_narrowed_by_names(audience: &Audience) -> bool {
    match audience {
        Audience::Terminals(_) | Audience::Known(_) | Audience::Aliases(_) => true,
        Audience::And(members) => members.iter().any(is_narrowed_by_names),
        Audience::Or(members) => members.iter().all(is_narrowed_by_names),
        _ => false,
    }
}

fn late(snapshot: &mut Snapshot<'_>, id: PushId, true_ms: u64) -> Result<Option<ResolvedLate>, StoreError> {
    let Some(sets) = PushSets::open(snapshot, id)? else { return Ok(None) };
    let push = sets.id;
    let filter = read::<AudienceFilterRow>(snapshot, &keys::audience_filter(push))?.unwrap_or_default();
    let Some((mut audience, message)) = filter.late.zip(read::<Message>(snapshot, &keys::payload(push))?)
    else {
        return Ok(None);
    };
    if let Some(erased) = crate::erased::Erased::of(snapshot, message.app)? {
        erased.remove_from(snapshot, push, &mut audience)?;
    }
    let about = ResolveContext { own: Some(push), ..ResolveContext::message(&message, true_ms) };
    let has_local_time = localized::row(snapshot, &sets)?.is_some_and(|row| row.local_time.is_some());
    let mut resolve = |matching| {
        let resolved = resolve_late(snapshot, &audience, &about, matching)?;
        for_log(snapshot, about.kind, resolved)
    };
    let now = resolve(Matching::Now)?;
    let eventually =
        (filter.awaits_audience && has_local_time).then(|| resolve(Matching::Eventually)).transpose()?;
    Ok(Some(ResolvedLate { push, now, eventually }))
}

fn for_log(
    snapshot: &Snapshot<'_>,
    kind: PushKind,
    resolved: Resolved,
) -> Result<ResolvedAudience, StoreError> {
    let Head { index, at_ms, .. } = read(snapshot, &keys::head())?.unwrap_or_default();
    let Resolved { terminals, marked, personal, reaches_best_effort: _ } = resolved;
    // For a topic push, `confirm` gets `marked` from the subscriptions, which it reads anyway.
    let marked = if kind == PushKind::Topic { TerminalSet::new() } else { marked };
    Ok(ResolvedAudience { index, at_ms, others: terminals - &personal, personal, marked })
}

/// Returns the terminals of a new push. Uses `given`, the audience as resolved ahead, if it is recent enough, and
/// otherwise resolves `audience` now.
#[inline]
pub(crate) fn resolve_or_confirm(
    txn: &mut Txn<'_>,
    audience: &Audience,
    about: &ResolveContext<'_>,
    given: Option<&ResolvedAudience>,
) -> Result<Result<Resolved, Refusal>, StoreError> {
    match given.map(|given| confirm(txn, about, given)).transpose()?.flatten() {
        Some(confirmed) => Ok(Ok(confirmed)),
        None => resolve(txn, audience, about),
    }
}

/// Returns an audience that was resolved ahead, without the terminals that would have lost the push since then, for
/// example by a sign-out. Returns `None` if it was resolved too long ago to tell.
pub(super) fn confirm(
    txn: &mut Txn<'_>,
    about: &ResolveContext<'_>,
    given: &ResolvedAudience,
) -> Result<Option<Resolved>, StoreError> {
    let Some(departures) = departures::since(txn, about.app, given.index, given.at_ms)? else {
        return Ok(None);
    };
    let terminals =
        ((&*given.personal.bitmap() - departures.left) | &*given.others.bitmap()) - departures.signed_out;
    let (terminals, marked) = match about.kind {
        PushKind::Identity => {
            let terminals =
                TerminalSet::from(plan::not_deleted(txn, about.app, &terminals)?.into_values().union());
            let marked = &given.marked & &terminals;
            (terminals, marked)
        }
        PushKind::Topic => {
            let subscribed = subscribers(txn, about)?;
            let terminals = &subscribed.terminals & &terminals.into();
            let marked = &subscribed.marked & &terminals;
            (terminals, marked)
        }
    };
    Ok(Some(Resolved {
        personal: &given.personal & &terminals,
        terminals,
        marked,
        reaches_best_effort: false,
    }))
}
