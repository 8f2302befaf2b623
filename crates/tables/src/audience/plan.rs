//! Evaluates any audience expression, after its saved audiences have been expanded.
//!
//! An identity push is evaluated block by block, and only in the blocks where the expression can match
//! ([`Plan::blocks`]). In an `and`, each term tests only the terminals that the terms before it have selected.

mod users;

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, AppReceipt, Audience, PushId, PushKind, Sample, State, TerminalNo, TerminalSet,
    compare::{Comparison, Relation},
    limits::COMPARED_ROWS_MAX,
    rows::AudienceRow,
    wake::{AddressKind, Mark, Unwakeable},
};
use roaring::{MultiOps as _, RoaringBitmap};

pub(crate) use self::users::check_pace;
use super::{ResolveContext, Source, Stop, named, registered, subscribers};
use crate::{
    Refusal,
    push::{
        broad, labels,
        resolved::Resolved,
        sets::{PushSets, sign_outs},
        wake_sets::WakeSet,
    },
    storage::{
        blocks::by_block,
        db::Read,
        error::StoreError,
        keys::{self, Key},
        value,
    },
    terminal::{attributes::aliased, profile, seen, wake_address},
};

pub(super) fn evaluate(
    source: &mut impl Source,
    audience: &Audience,
    about: &ResolveContext<'_>,
) -> Result<Resolved, Stop> {
    let mentioned = if audience.mentions_topic() { subscribers(source, about)? } else { Resolved::default() };
    let online = about.online.map(blocks_of).unwrap_or_default();
    let users = users::Cache::default();
    let scope = users::scope(source, about.app, audience)?;
    let given = Given {
        app: about.app,
        scope,
        users: &users,
        subscribers: blocks_of(&mentioned.terminals),
        online,
        now_ms: about.now_ms,
    };
    let plan = Plan::new(source, audience, about, &given)?;
    let resolved = match about.kind {
        PushKind::Topic => {
            let terminals = plan.among_subscribers(source, &given)?.into();
            Resolved { marked: &mentioned.marked & &terminals, terminals, ..Resolved::default() }
        }
        PushKind::Identity => {
            let mut resolved = Resolved::of(plan.among_registered(source, &given)?.into());
            if !given.subscribers.is_empty() && source.marks_subscribers() {
                let given = Given { subscribers: BTreeMap::new(), ..given };
                // Find the terminals that are selected only as subscribers, by evaluating the audience again
                // without any. A plan evaluates its `users` terms when it is built, so it must be rebuilt if
                // one of them mentions the topic.
                let is_stale =
                    audience.mentions(&|part| matches!(part, Audience::Users(of) if of.mentions_topic()));
                let fresh = is_stale.then(|| Plan::new(source, audience, about, &given)).transpose()?;
                let plan = fresh.as_ref().unwrap_or(&plan);
                resolved.marked = resolved.terminals.clone() - &plan.among_registered(source, &given)?.into();
            }
            resolved
        }
    };
    let personal = by_alias(source, about.app, audience, &plan, &resolved.terminals)?;
    Ok(Resolved { personal, ..resolved })
}

/// Returns those of the `meant` terminals that the audience names by alias or through `users`, outside any `not`.
fn by_alias(
    tables: &impl Read,
    app: AppId,
    audience: &Audience,
    plan: &Plan,
    meant: &TerminalSet,
) -> Result<TerminalSet, StoreError> {
    if matches!(audience, Audience::Aliases(_)) {
        return Ok(meant.clone());
    }
    let mut named = plan.included_users();
    for leaf in audience.included() {
        if let Audience::Aliases(aliases) = leaf {
            aliased(tables, app, aliases)?.into_values().for_each(|part| named |= part);
        }
    }
    Ok(&TerminalSet::from(named) & meant)
}

/// The inputs that are read once for the whole expression.
#[derive(Clone)]
struct Given<'a> {
    app: AppId,
    /// If set, `users` terms need to be evaluated only for these terminals, because no others affect the result.
    scope: Option<RoaringBitmap>,
    users: &'a users::Cache,
    /// The topic's subscribers by block. Empty unless the expression mentions the topic.
    subscribers: BTreeMap<u16, RoaringBitmap>,
    online: BTreeMap<u16, RoaringBitmap>,
    now_ms: u64,
}

fn blocks_of(set: &TerminalSet) -> BTreeMap<u16, RoaringBitmap> {
    by_block(&set.bitmap()).into_iter().collect()
}

/// An audience expression whose terminal ids, aliases and pushes have been looked up.
enum Plan {
    /// A set that is already loaded, by block.
    Set(BTreeMap<u16, RoaringBitmap>),
    /// The key prefix of an index that has one row per block.
    Rows(Key),
    Delivered(PushId),
    Pending(Box<PushSets>),
    /// The terminals that sent this application receipt for a broad push.
    Reported(PushId, AppReceipt),
    Registered,
    Subscribers,
    Online,
    Sample(Sample),
    And(Vec<Self>),
    Or(Vec<Self>),
    Not(Box<Self>),
    /// The terminals that were seen within this many days. Terminals with a native address always count as seen.
    Seen(u8),
    /// The devices of some users.
    Users(BTreeMap<u16, RoaringBitmap>),
    Language(String),
    Zone(String),
    Address(AddressKind),
}

impl Plan {
    fn new(
        tables: &impl Read,
        audience: &Audience,
        about: &ResolveContext<'_>,
        given: &Given<'_>,
    ) -> Result<Self, Stop> {
        let app = about.app;
        let one = |member: &Audience| Self::new(tables, member, about, given);
        Ok(match audience {
            Audience::Terminals(ids) => Self::Set(blocks_of(&named(tables, app, ids)?)),
            Audience::Aliases(aliases) => Self::Set(aliased(tables, app, aliases)?),
            Audience::Tag { key, value } => Self::Rows(keys::tagged_blocks(app, key, value)),
            Audience::All => Self::Registered,
            Audience::Topic => Self::Subscribers,
            Audience::Online => Self::Online,
            Audience::Offline => Self::Not(Box::new(Self::Online)),
            Audience::Delivered(push) | Audience::Pending(push) => {
                Self::of_push(tables, app, *push, audience)?
            }
            Audience::Sample(sample) => Self::Sample(*sample),
            Audience::And(members) => Self::And(members.iter().map(one).collect::<Result<_, _>>()?),
            Audience::Or(members) => Self::Or(members.iter().map(one).collect::<Result<_, _>>()?),
            Audience::Not(member) => Self::Not(Box::new(one(member)?)),
            Audience::Seen(days) => Self::Seen(*days),
            Audience::Known(ids) => Self::Set(blocks_of(&registered(tables, app, ids)?.0)),
            Audience::Reported(push, what) => {
                let sets = push_of(tables, app, *push)?;
                match sets.row.audience {
                    AudienceRow::Small(_) => {
                        Self::Set(not_deleted(tables, app, &sets.reported(tables, *what)?)?)
                    }
                    AudienceRow::Broad(_) => Self::Reported(sets.id, *what),
                }
            }
            Audience::Woken(push) | Audience::Unwakeable(push) | Audience::HandedOver(push) => {
                let marked = with_status(tables, &push_of(tables, app, *push)?, audience)?;
                Self::Set(not_deleted(tables, app, &marked)?)
            }
            Audience::Compared(comparison) => Self::compared(tables, app, comparison)?,
            Audience::Campaign(label, who) => {
                let mut meant = RoaringBitmap::new();
                let visited = labels::visit_audience(tables, app, label, *who, about.own, |_, terminals| {
                    meant |= terminals;
                    Ok(())
                });
                visited?.map_err(Stop::Refused)?;
                Self::Set(not_deleted(tables, app, &meant)?)
            }
            Audience::Users(of) => {
                Self::Users(by_block(&users::devices(tables, of, about, given)?).into_iter().collect())
            }
            Audience::HasTag(key) => Self::with_value(tables, app, key, |_| true)?,
            Audience::Language(language) => Self::Language(language.clone()),
            Audience::Zone(zone) => Self::Zone(zone.clone()),
            Audience::Address(kind) if wake_address::index::is_complete(tables)? => Self::Address(*kind),
            Audience::Address(_) => return Err(Stop::Refused(Refusal::AddressesNotIndexed)),
            Audience::Saved(name) => return Err(Stop::Refused(Refusal::UnknownAudience(name.clone()))),
        })
    }

    fn compared(tables: &impl Read, app: AppId, comparison: &Comparison) -> Result<Self, Stop> {
        match key_with_sign(tables, app, comparison)? {
            Some(key) => Ok(Self::Rows(keys::tagged_blocks(app, &key, &comparison.bound))),
            None => Self::with_value(tables, app, &comparison.key, |value| comparison.holds_for(value)),
        }
    }

    /// Selects the terminals that have a matching value for a tag key.
    fn with_value(
        tables: &impl Read,
        app: AppId,
        key: &str,
        matches: impl Fn(&str) -> bool,
    ) -> Result<Self, Stop> {
        let (values, mut sets, mut rows) =
            (keys::tag_values(app, key), BTreeMap::<_, RoaringBitmap>::new(), 0);
        tables.scan_prefix(&values, &mut |key, bytes| {
            let value = keys::tag_value_of(&values, key).ok_or_else(|| StoreError::damaged("tag", key))?;
            if matches(value) {
                *sets.entry(block_of(key)?).or_default() |= value::decode_set(key, bytes)?;
            }
            rows += 1;
            Ok(rows <= COMPARED_ROWS_MAX)
        })?;
        if rows > COMPARED_ROWS_MAX {
            return Err(Stop::Refused(Refusal::TooManyValues(key.to_owned())));
        }
        Ok(Self::Set(sets))
    }

    fn of_push(tables: &impl Read, app: AppId, push: PushId, leaf: &Audience) -> Result<Self, Stop> {
        let sets = push_of(tables, app, push)?;
        Ok(match sets.row.audience {
            AudienceRow::Small(_) => Self::Set(not_deleted(tables, app, &with_status(tables, &sets, leaf)?)?),
            AudienceRow::Broad(_) => Self::of_broad(sets, leaf),
        })
    }

    /// Builds the plan of a `delivered` or `pending` leaf that names a broad push.
    fn of_broad(push: PushSets, leaf: &Audience) -> Self {
        match leaf {
            Audience::Pending(_) => Self::Pending(Box::new(push)),
            _ => Self::Delivered(push.id),
        }
    }

    /// Returns the terminals of every `users` that is not below a `not`.
    fn included_users(&self) -> RoaringBitmap {
        match self {
            Self::Users(sets) => sets.values().union(),
            Self::And(members) | Self::Or(members) => members.iter().map(Self::included_users).union(),
            _ => RoaringBitmap::new(),
        }
    }

    fn among_subscribers(&self, tables: &impl Read, given: &Given<'_>) -> Result<RoaringBitmap, StoreError> {
        let mut meant = RoaringBitmap::new();
        for (block, part) in &given.subscribers {
            meant |= self.narrow(tables, given, *block, part)?;
        }
        Ok(meant)
    }

    fn among_registered(&self, tables: &impl Read, given: &Given<'_>) -> Result<RoaringBitmap, StoreError> {
        if let Self::Set(sets) = self {
            return Ok(registered_of(sets));
        }
        let registered = keys::registered_blocks(given.app);
        let blocks = match self.blocks(tables, given)? {
            Some(blocks) => blocks,
            None => row_blocks(tables, &registered)?,
        };
        let mut meant = RoaringBitmap::new();
        for block in blocks {
            meant |= self.narrow(tables, given, block, &row(tables, &registered, block)?)?;
        }
        Ok(meant)
    }

    /// Returns the blocks in which the expression can match, or `None` if it can match in any block.
    fn blocks(&self, tables: &impl Read, given: &Given<'_>) -> Result<Option<BTreeSet<u16>>, StoreError> {
        Ok(match self {
            Self::Set(set) | Self::Users(set) => Some(set.keys().copied().collect()),
            Self::Rows(prefix) => Some(row_blocks(tables, prefix)?),
            Self::Pending(push) => Some(broad::blocks(tables, push.id)?.into_iter().collect()),
            Self::Delivered(push) | Self::Reported(push, _) => {
                Some(broad::blocks(tables, *push)?.into_iter().collect())
            }
            Self::Subscribers => Some(given.subscribers.keys().copied().collect()),
            Self::Online => Some(given.online.keys().copied().collect()),
            Self::Registered | Self::Sample(_) | Self::Not(_) | Self::Seen(_) => None,
            Self::Language(_) | Self::Zone(_) | Self::Address(_) => None,
            Self::And(members) => {
                let mut all = None::<BTreeSet<u16>>;
                for member in members {
                    if let Some(blocks) = member.blocks(tables, given)? {
                        all = Some(all.map_or(blocks.clone(), |all| &all & &blocks));
                    }
                }
                all
            }
            Self::Or(members) => {
                let mut any = BTreeSet::new();
                for member in members {
                    match member.blocks(tables, given)? {
                        Some(blocks) => any.extend(blocks),
                        None => return Ok(None),
                    }
                }
                Some(any)
            }
        })
    }

    /// Returns the terminals in `part`, which lies in one block, that the expression selects.
    fn narrow(
        &self,
        tables: &impl Read,
        given: &Given<'_>,
        block: u16,
        part: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        if part.is_empty() {
            return Ok(RoaringBitmap::new());
        }
        let of =
            |sets: &BTreeMap<u16, RoaringBitmap>| sets.get(&block).map(|set| part & set).unwrap_or_default();
        Ok(match self {
            Self::Set(sets) | Self::Users(sets) => of(sets),
            Self::Language(tag) => {
                profile::by_language(tables, given.app, part, &[tag])?.pop().unwrap_or_default()
            }
            Self::Zone(zone) => part & profile::in_zone(tables, given.app, zone, block)?,
            Self::Online => of(&given.online),
            Self::Rows(prefix) => part & row(tables, prefix, block)?,
            Self::Delivered(push) => part & tables.block(*push, block)?.in_state(State::Delivered),
            Self::Pending(push) => {
                sign_outs::without_signed_out(tables, push, push.pending_of(tables, part)?)?
            }
            Self::Reported(push, what) => part & tables.block(*push, block)?.reported(*what),
            // Here `part` has no deleted terminal, and a block never mixes registered and temporary numbers. So all of
            // `part` is registered if the block's first number is in the registered range.
            Self::Registered if TerminalNo(u32::from(block) << 16).is_registered() => part.clone(),
            Self::Registered => RoaringBitmap::new(),
            Self::Subscribers => of(&given.subscribers),
            Self::Sample(sample) if sample.is_everyone() => part.clone(),
            Self::Sample(sample) => part.iter().filter(|no| sample.contains(TerminalNo(*no))).collect(),
            Self::And(members) => {
                let mut left = part.clone();
                for member in members {
                    left = member.narrow(tables, given, block, &left)?;
                }
                left
            }
            Self::Or(members) => {
                let mut any = RoaringBitmap::new();
                for member in members {
                    any |= member.narrow(tables, given, block, &(part - &any))?;
                }
                any
            }
            Self::Not(member) => part - member.narrow(tables, given, block, part)?,
            Self::Address(kind) => part & wake_address::index::of_kind(tables, given.app, *kind, block)?,
            Self::Seen(days) => {
                let native = Self::Address(AddressKind::Native).narrow(tables, given, block, part)?;
                seen::within(tables, given.now_ms, *days, block, &(part - &native))? | native
            }
        })
    }
}

/// Resolves an ambiguity: `tag:a<=1` is a comparison, but could also mean the tag key `a<` with the value
/// `1`. Returns that key if the app has it. The same applies to `>=`.
pub(super) fn key_with_sign(
    tables: &impl Read,
    app: AppId,
    comparison: &Comparison,
) -> Result<Option<String>, StoreError> {
    if !matches!(comparison.relation, Relation::AtMost | Relation::AtLeast) {
        return Ok(None);
    }
    let key = format!("{}{}", comparison.key, comparison.relation.sign().trim_end_matches('='));
    Ok((!tables.keys(&keys::tag_values(app, &key), 1)?.is_empty()).then_some(key))
}

fn push_of(tables: &impl Read, app: AppId, push: PushId) -> Result<PushSets, Stop> {
    let sets = PushSets::open(tables, push)?.filter(|sets| sets.row.app == app);
    sets.ok_or(Stop::Refused(Refusal::UnknownPush(push)))
}

/// Returns the terminals of a push, deleted ones too, that have the status which `leaf` names.
fn with_status(tables: &impl Read, push: &PushSets, leaf: &Audience) -> Result<RoaringBitmap, StoreError> {
    let marked = |mark| WakeSet::Marked(mark).all(tables, push.id);
    match leaf {
        Audience::Delivered(_) => push.all_in_state(tables, State::Delivered),
        Audience::Pending(_) => {
            sign_outs::without_signed_out(tables, push, push.all_in_state(tables, State::Pending)?)
        }
        Audience::Reported(_, what) => push.reported(tables, *what),
        Audience::Woken(_) => marked(Mark::Woken),
        Audience::Unwakeable(_) => Unwakeable::ALL.into_iter().map(Mark::Unwakeable).map(marked).union(),
        Audience::HandedOver(_) => WakeSet::HandedOver.all(tables, push.id),
        _ => Ok(RoaringBitmap::new()),
    }
}

/// Returns `set` without the deleted terminals, by block.
pub(super) fn not_deleted(
    tables: &impl Read,
    app: AppId,
    set: &RoaringBitmap,
) -> Result<BTreeMap<u16, RoaringBitmap>, StoreError> {
    let registered = keys::registered_blocks(app);
    let mut left = BTreeMap::new();
    for (block, part) in by_block(set) {
        let part = match TerminalNo(u32::from(block) << 16).is_registered() {
            true => part & row(tables, &registered, block)?,
            false => part,
        };
        left.insert(block, part);
    }
    Ok(left)
}

/// Returns the union of the sets, without temporary numbers.
fn registered_of(sets: &BTreeMap<u16, RoaringBitmap>) -> RoaringBitmap {
    sets.values().flatten().filter(|no| TerminalNo(*no).is_registered()).collect()
}

fn row(tables: &impl Read, prefix: &Key, block: u16) -> Result<RoaringBitmap, StoreError> {
    let key = keys::in_block(prefix.clone(), block);
    let set = tables.get(&key)?.map(|bytes| value::decode_set(&key, &bytes)).transpose()?;
    Ok(set.unwrap_or_default())
}

fn row_blocks(tables: &impl Read, prefix: &Key) -> Result<BTreeSet<u16>, StoreError> {
    let mut blocks = BTreeSet::new();
    tables.scan_prefix(prefix, &mut |key, _| {
        blocks.insert(block_of(key)?);
        Ok(true)
    })?;
    Ok(blocks)
}

fn block_of(key: &[u8]) -> Result<u16, StoreError> {
    keys::block_of(key).ok_or_else(|| StoreError::damaged("set", key))
}
