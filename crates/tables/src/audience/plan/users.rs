//! Evaluates `users(X)`: the current devices of the users that X selects.
//!
//! X selects pairs of a terminal and a user. Usually that is the terminal's current user. But a status such as
//! `opened:P` belongs to the user that the terminal had when P was released to it, so the next user of a shared device
//! does not inherit it, and the previous one does not lose it.

use std::cell::RefCell;

use cluster_proto::{
    AppId, Audience,
    campaign::Who,
    command::Pace,
    limits::PACED_USERS_TERMINALS_MAX,
    rows::{AudienceRow, FormerUser},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::{Given, Plan, ResolveContext, Stop, aliased, push_of, registered, with_status};
use crate::{
    Refusal,
    push::{
        labels, late_reports,
        recipients::{Departed, LOOKUPS_MAX, Recipients},
        sets::PushSets,
    },
    saved,
    storage::{blocks::by_block, db::Read, error::StoreError, keys, value::decode_set},
    terminal::users::{
        self,
        column::{SpanCache, UserSet},
        history::HistoryCache,
    },
};

/// The cached reads that all `users` terms of one expression share.
#[derive(Default)]
pub(super) struct Cache {
    spans: RefCell<SpanCache>,
    history: RefCell<HistoryCache>,
}

/// Refuses a paced push to a late audience with a `users` term, if the app is large. Apply would have to read
/// the user of every terminal for each wave.
pub(crate) fn check_pace(
    tables: &impl Read,
    app: AppId,
    late: &Audience,
    pace: &Pace,
) -> Result<Result<(), Refusal>, StoreError> {
    let is_paced = matches!(pace, Pace::PerSecond(_) | Pace::Over(_));
    if !is_paced || !saved::expanded(tables, app, late)?.is_ok_and(|late| has_users(&late)) {
        return Ok(Ok(()));
    }
    let mut terminals = 0;
    tables.scan_prefix(&keys::registered_blocks(app), &mut |key, bytes| {
        terminals += decode_set(key, bytes)?.len();
        Ok(terminals <= PACED_USERS_TERMINALS_MAX)
    })?;
    Ok(if terminals <= PACED_USERS_TERMINALS_MAX { Ok(()) } else { Err(Refusal::UsersWithPace) })
}

/// If an audience has a `users` term and can select only a few terminals that it names by id or alias, returns those
/// terminals.
pub(super) fn scope(
    tables: &impl Read,
    app: AppId,
    audience: &Audience,
) -> Result<Option<RoaringBitmap>, StoreError> {
    if !has_users(audience) {
        return Ok(None);
    }
    named_limit(tables, app, audience)
}

fn has_users(audience: &Audience) -> bool {
    audience.mentions(&|part| matches!(part, Audience::Users(_)))
}

fn named_limit(
    tables: &impl Read,
    app: AppId,
    audience: &Audience,
) -> Result<Option<RoaringBitmap>, StoreError> {
    let of = |member: &Audience| named_limit(tables, app, member);
    let limit: Option<RoaringBitmap> = match audience {
        Audience::Aliases(aliases) => Some(aliased(tables, app, aliases)?.into_values().union()),
        Audience::Terminals(ids) | Audience::Known(ids) => {
            Some(registered(tables, app, ids)?.0.into_bitmap())
        }
        Audience::And(members) => members.iter().find_map(|member| of(member).transpose()).transpose()?,
        Audience::Or(members) => {
            let parts = members.iter().map(of).collect::<Result<Option<Vec<_>>, _>>()?;
            parts.map(|parts| parts.into_iter().union())
        }
        _ => None,
    };
    Ok(limit.filter(|limit| limit.len() <= LOOKUPS_MAX))
}

/// Returns the current and former devices of the users of `terminals`. Only these devices affect whether a `users` term
/// selects any of `terminals`.
fn related(tables: &impl Read, app: AppId, terminals: &RoaringBitmap) -> Result<RoaringBitmap, StoreError> {
    let named = Recipients { current: terminals.clone(), departed: Departed::new() };
    Ok(named.look_up_devices(tables, app)? | users::history::former_devices(tables, app, terminals)?)
}

fn in_scope(tables: &impl Read, plan: Plan, given: &Given<'_>) -> Result<RoaringBitmap, StoreError> {
    let plan = match &given.scope {
        Some(scope) => Plan::And(vec![Plan::Set(by_block(scope).into_iter().collect()), plan]),
        None => plan,
    };
    plan.among_registered(tables, given)
}

/// Like [`with_status`], for the terminals in the scope.
fn status_in_scope(
    tables: &impl Read,
    push: &PushSets,
    leaf: &Audience,
    given: &Given<'_>,
) -> Result<RoaringBitmap, StoreError> {
    let Some(scope) = &given.scope else { return with_status(tables, push, leaf) };
    let plan = match (&push.row.audience, leaf) {
        (AudienceRow::Broad(_), Audience::Delivered(_) | Audience::Pending(_)) => {
            Plan::of_broad(push.clone(), leaf)
        }
        (AudienceRow::Broad(_), Audience::Reported(_, what)) => Plan::Reported(push.id, *what),
        _ => return Ok(with_status(tables, push, leaf)? & scope),
    };
    let mut terminals = RoaringBitmap::new();
    for (block, part) in by_block(scope) {
        terminals |= plan.narrow(tables, given, block, &part)?;
    }
    Ok(terminals)
}

/// If `leaf` selects by an application receipt, returns the terminals whose receipt for the push cannot be attributed
/// to a user.
fn unattributed(tables: &impl Read, push: &PushSets, leaf: &Audience) -> Result<RoaringBitmap, StoreError> {
    match leaf {
        Audience::Reported(_, what) | Audience::Campaign(_, Who::Reported(what)) => {
            late_reports::of(tables, push.id, *what)
        }
        _ => Ok(RoaringBitmap::new()),
    }
}

pub(super) fn devices(
    tables: &impl Read,
    of: &Audience,
    about: &ResolveContext<'_>,
    given: &Given<'_>,
) -> Result<RoaringBitmap, Stop> {
    if !users::is_complete(tables)? {
        return Err(Stop::Refused(Refusal::UsersNotIndexed));
    }
    let scope = given.scope.as_ref().filter(|scope| scope.len() <= LOOKUPS_MAX);
    let scope = scope.map(|scope| related(tables, about.app, scope)).transpose()?;
    let given = &Given { scope, ..given.clone() };
    let operand = Operand::new(tables, of, about, given)?;
    let registered = in_scope(tables, Plan::Registered, given)?;
    let selected = Recipients { current: operand.current(&registered), departed: operand.departed() };
    if selected.current.len() + selected.departed.len() as u64 <= LOOKUPS_MAX {
        return Ok(selected.look_up_devices(tables, about.app)?);
    }
    let others = registered - &selected.current;
    if others.is_empty() {
        return Ok(selected.current);
    }
    let (mut users, mut spans) = (UserSet::default(), given.users.spans.borrow_mut());
    selected.departed.iter().for_each(|(_, former)| users.insert(former.user));
    for (block, part) in by_block(&selected.current) {
        let span = spans.block(tables, about.app, block)?;
        part.iter().for_each(|no| users.insert(span.user(no)));
    }
    let mut devices = selected.current;
    for (block, part) in by_block(&others) {
        let span = spans.block(tables, about.app, block)?;
        devices |= part.iter().filter(|no| users.contains(span.user(*no))).collect::<RoaringBitmap>();
    }
    Ok(devices)
}

/// The operand of `users`, with its leaves evaluated.
enum Operand {
    /// A status for a push or campaign.
    Status(Recipients),
    /// Any other leaf.
    Terminals(RoaringBitmap),
    And(Vec<Self>),
    Or(Vec<Self>),
    Not(Box<Self>),
}

impl Operand {
    fn new(
        tables: &impl Read,
        audience: &Audience,
        about: &ResolveContext<'_>,
        given: &Given<'_>,
    ) -> Result<Self, Stop> {
        let one = |member: &Audience| Self::new(tables, member, about, given);
        Ok(match audience {
            Audience::And(members) => Self::And(members.iter().map(one).collect::<Result<_, _>>()?),
            Audience::Or(members) => Self::Or(members.iter().map(one).collect::<Result<_, _>>()?),
            Audience::Not(member) => Self::Not(Box::new(one(member)?)),
            Audience::Delivered(push)
            | Audience::Pending(push)
            | Audience::Reported(push, _)
            | Audience::Woken(push)
            | Audience::Unwakeable(push)
            | Audience::HandedOver(push) => {
                let push = push_of(tables, about.app, *push)?;
                let terminals = status_in_scope(tables, &push, audience, given)?;
                Self::Status(Recipients::with_cache(
                    tables,
                    &mut given.users.history.borrow_mut(),
                    &push,
                    terminals - unattributed(tables, &push, audience)?,
                )?)
            }
            Audience::Campaign(label, who) => {
                let (mut recipients, mut history) = (Recipients::default(), given.users.history.borrow_mut());
                let visited =
                    labels::visit_audience(tables, about.app, label, *who, about.own, |push, terminals| {
                        let history = history.since(tables, about.app, push.id)?;
                        recipients.add(
                            tables,
                            history,
                            push,
                            terminals - unattributed(tables, push, audience)?,
                        )
                    });
                visited?.map_err(Stop::Refused)?;
                Self::Status(recipients)
            }
            leaf => Self::Terminals(in_scope(tables, Plan::new(tables, leaf, about, given)?, given)?),
        })
    }

    /// Returns the terminals in `among` that are selected with their current user.
    fn current(&self, among: &RoaringBitmap) -> RoaringBitmap {
        match self {
            Self::Status(Recipients { current: terminals, .. }) | Self::Terminals(terminals) => {
                among & terminals
            }
            Self::And(members) => members.iter().fold(among.clone(), |left, member| member.current(&left)),
            Self::Or(members) => members.iter().map(|member| member.current(among)).union(),
            Self::Not(member) => among - member.current(among),
        }
    }

    /// Returns the selected pairs of a terminal and a former user. Only a status, such as `opened:P`, can
    /// select such a pair. Other terms can only exclude it.
    fn departed(&self) -> Departed {
        match self {
            Self::Status(recipients) => recipients.departed.clone(),
            Self::Terminals(_) | Self::Not(_) => Departed::new(),
            Self::And(members) | Self::Or(members) => {
                members.iter().flat_map(Self::departed).filter(|pair| self.holds_for(pair)).collect()
            }
        }
    }

    fn holds_for(&self, pair: &(u32, FormerUser)) -> bool {
        match self {
            Self::Status(recipients) => recipients.departed.contains(pair),
            Self::Terminals(terminals) => terminals.contains(pair.0),
            Self::And(members) => members.iter().all(|member| member.holds_for(pair)),
            Self::Or(members) => members.iter().any(|member| member.holds_for(pair)),
            Self::Not(member) => !member.holds_for(pair),
        }
    }
}
