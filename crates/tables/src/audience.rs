//! Resolves an audience expression to the set of terminals that it currently selects.
//!
//! # Semantics
//! Every expression selects a subset of one universe, and `not` is the complement within it. For a topic push, the
//! universe is the topic's subscribers, including unregistered clients and shares. For an identity push, it is the
//! app's registered terminals. So the laws of sets hold, and `a and not b` is a minus b.
//!
//! # Cost
//! - From level 9, the leader resolves a [costly](ahead) audience on a snapshot. Apply confirms the result, or resolves
//!   the audience itself if the result is too old or too large for the log.
//! - A late audience, which is resolved at release instead of at commit, is resolved again for every wave.
//! - Unless a few ids or aliases narrow it, `users` may read the user of each of the app's terminals, and every change
//!   of user since the oldest push that it names. All `users` of an expression share these reads.
//! - Every broad push stores its own audience, even if that is all terminals.
//! - A push that depends on who is online writes that set to the log, up to 8 KiB per block.

mod ahead;
mod eventual;
mod plan;
mod unknown_tags;

use std::{slice, sync::Arc};

use cluster_proto::{
    AppId, Audience, Feature, Message, PushId, PushKind, TerminalId, TerminalNo, TerminalSet, bundle::Bundle,
    command::BundledPush, limits::SMALL_AUDIENCE_MAX,
};
use roaring::MultiOps as _;

pub(super) use self::{ahead::resolve_or_confirm, plan::check_pace};
use super::{
    Tables,
    push::{audience_filter::Matching, resolved::Resolved},
    saved,
    storage::{
        cache::memory::Subscribers,
        db::{Read, Snapshot, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
    subscription::filters,
    terminal::attributes::aliased,
};
use crate::Refusal;

/// The maximum number of unknown terminals that a refusal names.
const UNKNOWN_NAMED_MAX: usize = 8;

impl Tables {
    /// Returns the terminals that an audience selects at `now_ms`. Reads a snapshot, so commits do not wait for it.
    pub fn resolve(
        &self,
        audience: &Audience,
        app: AppId,
        topic: &str,
        online: Option<&TerminalSet>,
        now_ms: u64,
    ) -> Result<TerminalSet, Refusal> {
        let now_ms = self.true_ms(now_ms);
        let about =
            ResolveContext { app, kind: audience.kind(), topic, publisher: None, online, now_ms, own: None };
        let resolved = self.scan_all(|snapshot| {
            let resolved = resolve(snapshot, audience, &about)?;
            Ok(Some(resolved.map(|resolved| resolved.terminals)))
        });
        self.or_record_failure(resolved).unwrap_or_else(|| Ok(TerminalSet::new()))
    }
}

/// The inputs of resolving an audience, apart from the tables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResolveContext<'a> {
    pub(crate) app: AppId,
    pub(crate) kind: PushKind,
    pub(crate) topic: &'a str,
    /// The terminal that published the message, which its own No Local subscriptions must not select.
    pub(crate) publisher: Option<TerminalNo>,
    /// The connected terminals, which may include those of other apps. `None` means nobody.
    pub(crate) online: Option<&'a TerminalSet>,
    /// The current time in milliseconds since the epoch (not log time), from which `seen` counts back.
    pub(crate) now_ms: u64,
    /// The push whose late audience is being resolved. It is left out of any campaign that the audience names.
    pub(crate) own: Option<PushId>,
}

impl<'a> ResolveContext<'a> {
    pub(crate) fn message(message: &'a Message, now_ms: u64) -> Self {
        let Message { app, kind, ref topic, publisher, .. } = *message;
        Self { app, kind, topic, publisher, online: None, now_ms, own: None }
    }
}

/// The tables that an audience is resolved against: apply's transaction, or a snapshot.
pub(crate) trait Source: Read {
    fn wildcards_matching(&self, app: AppId, topic: &str) -> Result<Vec<Arc<str>>, StoreError>;

    fn subscribers(&mut self, app: AppId, filter: &str) -> Result<Subscribers, StoreError>;

    /// Returns whether resolving an identity push fills `Resolved::marked` with the terminals that the audience selects
    /// only through their subscriptions.
    fn marks_subscribers(&self) -> bool {
        true
    }
}

impl Source for Txn<'_> {
    fn wildcards_matching(&self, app: AppId, topic: &str) -> Result<Vec<Arc<str>>, StoreError> {
        Ok(self.memory.wildcards.matching(app, topic))
    }

    fn subscribers(&mut self, app: AppId, filter: &str) -> Result<Subscribers, StoreError> {
        filters::subscribers(self, app, filter)
    }

    fn marks_subscribers(&self) -> bool {
        self.has(Feature::SubscriberMarks)
    }
}

impl Source for Snapshot<'_> {
    fn wildcards_matching(&self, app: AppId, topic: &str) -> Result<Vec<Arc<str>>, StoreError> {
        filters::read_wildcards(self, app, topic)
    }

    fn subscribers(&mut self, app: AppId, filter: &str) -> Result<Subscribers, StoreError> {
        filters::read_subscribers(self, &keys::filter_blocks(app, filter))
    }
}

/// Returns the terminals that an audience currently selects.
#[inline]
pub(super) fn resolve(
    source: &mut impl Source,
    audience: &Audience,
    about: &ResolveContext<'_>,
) -> Result<Result<Resolved, Refusal>, StoreError> {
    if let Some(id) = only_id(audience).filter(|_| about.kind == PushKind::Identity)
        && let Some(no) = registered_no(source, about.app, id)?
    {
        return Ok(Ok(Resolved::of(TerminalSet::one(no))));
    }
    resolve_any(source, audience, about)
}

fn only_id(audience: &Audience) -> Option<&TerminalId> {
    let Audience::Terminals(ids) = audience else { return None };
    ids.first().filter(|_| ids.len() == 1)
}

fn only_alias(audience: &Audience) -> Option<&String> {
    let Audience::Aliases(aliases) = audience else { return None };
    aliases.first().filter(|_| aliases.len() == 1)
}

/// Returns, for each push in a bundle, its terminals if it is for a single terminal id or alias that is cached. The
/// lookups run in a loop of their own, so that the CPU can overlap their cache misses.
pub(super) fn cached(txn: &Txn<'_>, pushes: &Bundle<BundledPush>) -> Vec<Option<TerminalSet>> {
    let (numbers, devices) = (&txn.memory.numbers, txn.memory.devices.read());
    let cached = pushes.iter().map(|(push, message)| match only_id(&push.audience) {
        Some(id) => numbers.get(message.app(), id).map(TerminalSet::one),
        None => only_alias(&push.audience).and_then(|alias| devices.get(message.app(), alias).cloned()),
    });
    cached.collect()
}

/// Like [`resolve`], with apply's caches. `cached` is what [`cached()`] has returned for this push.
#[inline]
pub(super) fn resolve_cached(
    txn: &mut Txn<'_>,
    audience: &Audience,
    about: &ResolveContext<'_>,
    cached: Option<TerminalSet>,
) -> Result<Result<Resolved, Refusal>, StoreError> {
    if let Some(id) = only_id(audience).filter(|_| about.kind == PushKind::Identity) {
        if let Some(cached) = cached {
            debug_assert_eq!(
                Some(&cached),
                registered_no(txn, about.app, id)?.map(TerminalSet::one).as_ref(),
                "the cache is wrong about {id}"
            );
            return Ok(Ok(Resolved::of(cached)));
        }
        if let Some(no) = registered_no(txn, about.app, id)? {
            txn.memory.numbers.remember(about.app, id, no);
            return Ok(Ok(Resolved::of(TerminalSet::one(no))));
        }
    } else if let Some(alias) = only_alias(audience).filter(|_| about.kind == PushKind::Identity) {
        let any = devices_cached(txn, about.app, alias, cached)?;
        return Ok(Ok(Resolved { personal: any.clone(), ..Resolved::of(any) }));
    }
    resolve_any(txn, audience, about)
}

fn devices_cached(
    txn: &mut Txn<'_>,
    app: AppId,
    alias: &String,
    cached: Option<TerminalSet>,
) -> Result<TerminalSet, StoreError> {
    let read = |txn: &Txn<'_>| -> Result<TerminalSet, StoreError> {
        let mut all = aliased(txn, app, slice::from_ref(alias))?.into_values().union();
        all.remove_range(TerminalNo::UNREGISTERED_FIRST.0..);
        // Collect a small set instead of converting the bitmap, because a few collected terminals need no allocation.
        Ok(if all.len() <= SMALL_AUDIENCE_MAX as u64 {
            all.iter().map(TerminalNo).collect()
        } else {
            all.into()
        })
    };
    // An earlier push of the same bundle may have named the alias.
    if let Some(cached) = cached.or_else(|| txn.memory.devices.read().get(app, alias).cloned()) {
        debug_assert_eq!(cached, read(txn)?, "the cache is wrong about an alias");
        return Ok(cached);
    }
    let devices = read(txn)?;
    txn.memory.devices.write().remember(app, alias, &devices);
    Ok(devices)
}

fn resolve_any(
    source: &mut impl Source,
    audience: &Audience,
    about: &ResolveContext<'_>,
) -> Result<Result<Resolved, Refusal>, StoreError> {
    if *audience == Audience::Topic && about.kind == PushKind::Topic {
        return subscribers(source, about).map(Ok);
    }
    let resolved = match audience {
        Audience::Terminals(ids) if about.kind == PushKind::Identity => {
            named(source, about.app, ids).map(Resolved::of)
        }
        Audience::Known(ids) => match registered(source, about.app, ids)? {
            // Unknown ids are skipped, but a list without any known id is probably a mistake.
            (set, unknown) if set.is_empty() => Err(Stop::Refused(Refusal::UnknownTerminals(unknown))),
            (set, _) => Ok(Resolved::of(set)),
        },
        _ => match saved::expanded(source, about.app, audience)? {
            Ok(audience) => plan::evaluate(source, &audience, about),
            Err(refusal) => Err(Stop::Refused(refusal)),
        },
    };
    match resolved {
        Ok(resolved) => Ok(Ok(resolved)),
        Err(Stop::Refused(refusal)) => Ok(Err(refusal)),
        Err(Stop::Failed(error)) => Err(error),
    }
}

/// Resolves the late audience of a push. If the audience has become invalid, for example because a push that
/// it refers to was purged, the whole result is empty. Treating only the invalid term as empty would make
/// `not TERM` select everyone.
pub(super) fn late(
    txn: &mut Txn<'_>,
    push: PushId,
    audience: &Audience,
    matching: Matching,
) -> Result<Resolved, StoreError> {
    let Some(message) = txn.read::<Message>(&keys::payload(push))? else { return Ok(Resolved::default()) };
    let about = ResolveContext { own: Some(push), ..ResolveContext::message(&message, txn.true_ms()) };
    let erased =
        if txn.agreed.erasing_apps > 0 { crate::erased::Erased::of(txn, message.app)? } else { None };
    let mut audience = std::borrow::Cow::Borrowed(audience);
    if let Some(erased) = erased {
        erased.remove_from(txn, push, audience.to_mut())?;
    }
    let given = txn.resolved.clone().filter(|given| given.push == push);
    let given = given.as_ref().and_then(|given| match matching {
        Matching::Now => Some(&given.now),
        Matching::Eventually => given.eventually.as_ref(),
    });
    match given.map(|given| ahead::confirm(txn, &about, given)).transpose()?.flatten() {
        Some(confirmed) => Ok(confirmed),
        None => resolve_late(txn, &audience, &about, matching),
    }
}

fn resolve_late(
    source: &mut impl Source,
    audience: &Audience,
    about: &ResolveContext<'_>,
    matching: Matching,
) -> Result<Resolved, StoreError> {
    let resolved = match matching {
        Matching::Now => resolve(source, audience, about)?,
        Matching::Eventually => match saved::expanded(source, about.app, audience)? {
            Ok(audience) => resolve(source, &eventual::widened(&audience), about)?,
            Err(refusal) => Err(refusal),
        },
    };
    Ok(resolved.unwrap_or_default())
}

/// Refuses a label in an audience that is resolved for every wave, and a label that narrows terminal ids or aliases.
/// The label's whole campaign would be read for each wave, or for each user if a back-end sends one such push per user.
pub(super) fn check_campaigns(
    txn: &mut Txn<'_>,
    app: AppId,
    audience: &Audience,
    is_resolved_in_waves: bool,
) -> Result<Result<(), Refusal>, StoreError> {
    if !txn.agreed.has_labels {
        return Ok(Ok(()));
    }
    let has_label = |part: &Audience| part.mentions(&|leaf| matches!(leaf, Audience::Campaign(..)));
    let is_names =
        |part: &Audience| matches!(part, Audience::Terminals(_) | Audience::Known(_) | Audience::Aliases(_));
    let narrows_names = |part: &Audience| matches!(part, Audience::And(members) if members.iter().any(is_names) && has_label(part));
    Ok(match saved::expanded(txn, app, audience)? {
        Ok(audience) if is_resolved_in_waves && has_label(&audience) => Err(Refusal::CampaignInWaves),
        Ok(audience) if audience.mentions(&narrows_names) => Err(Refusal::CampaignNarrowsNames),
        other => other.map(drop),
    })
}

/// Returns the subscribers of the topic, and marks those that are granted only QoS 0.
pub(super) fn subscribers(
    source: &mut impl Source,
    about: &ResolveContext<'_>,
) -> Result<Resolved, StoreError> {
    // The terminals to which some filter grants QoS 0, and those to which some filter grants more.
    let (mut marked, mut granted) = (TerminalSet::new(), TerminalSet::new());
    let wildcards = source.wildcards_matching(about.app, about.topic)?;
    for filter in wildcards.iter().map(AsRef::as_ref).chain([about.topic]) {
        let Subscribers { any: mut these, qos0, no_local } = source.subscribers(about.app, filter)?;
        if let Some(publisher) = about.publisher.filter(|no| no_local.contains(*no)) {
            these.remove(publisher);
        }
        if !qos0.is_empty() {
            marked |= &(&these & &qos0);
            these -= &qos0;
        }
        granted |= &these;
    }
    if !marked.is_empty() {
        marked -= &granted;
        granted |= &marked;
    }
    Ok(Resolved { terminals: granted, marked, reaches_best_effort: true, ..Resolved::default() })
}

enum Stop {
    Refused(Refusal),
    Failed(StoreError),
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        Self::Failed(error)
    }
}

fn named(tables: &impl Read, app: AppId, ids: &[TerminalId]) -> Result<TerminalSet, Stop> {
    let (set, unknown) = registered(tables, app, ids)?;
    if unknown.is_empty() { Ok(set) } else { Err(Stop::Refused(Refusal::UnknownTerminals(unknown))) }
}

/// Returns the numbers of the registered ids, and the first few ids that are not registered.
fn registered(
    tables: &impl Read,
    app: AppId,
    ids: &[TerminalId],
) -> Result<(TerminalSet, Vec<TerminalId>), StoreError> {
    let mut set = TerminalSet::new();
    let mut unknown = Vec::new();
    for id in ids {
        match registered_no(tables, app, id)? {
            Some(no) => drop(set.insert(no)),
            None if unknown.len() < UNKNOWN_NAMED_MAX => unknown.push(id.clone()),
            None => {}
        }
    }
    Ok((set, unknown))
}

fn registered_no(tables: &impl Read, app: AppId, id: &TerminalId) -> Result<Option<TerminalNo>, StoreError> {
    Ok(read::<TerminalNo>(tables, &keys::terminal_id(app, id))?.filter(|no| no.is_registered()))
}
