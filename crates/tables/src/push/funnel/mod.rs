//! Counts the distinct terminals or users of a push or campaign at each stage, from the audience to opened.
//!
//! A funnel reads one snapshot, so commits do not wait for it.

mod channels;
mod stages;
mod users;

use std::collections::BTreeMap;

use cluster_proto::{AppId, PushId, campaign::PushLabel, totals::TotalsRow};
use roaring::{MultiOps as _, RoaringBitmap};

pub use self::stages::FunnelCounts;
use self::{stages::Stages, users::UserStages};
use super::{labels, sets::PushSets, texts, totals, variants};
use crate::{
    Refusal, Tables,
    storage::{db::Read, error::StoreError},
    terminal::users::is_complete,
};

const PAGE_LEN: usize = 10_000;
/// The name of the funnel row for the terminals to which a push has assigned none of its variants. No variant can have
/// this name.
const UNASSIGNED: &str = "(unassigned)";
/// The breakdown that each element of [`TotalsRow::rows`] holds.
const ROWS_OF_TOTALS: [FunnelBy; 3] = [FunnelBy::Language, FunnelBy::Channel, FunnelBy::Variant];
/// The most named rows in each breakdown of a campaign's totals. Further names are summed in the row `other`.
/// Apply depends on this.
const TOTALS_ROWS_MAX: usize = 256;

#[derive(Clone, Debug)]
pub enum FunnelOf {
    /// One push, by its own id or that of a wave.
    Push(PushId),
    Campaign(PushLabel),
}

/// What a funnel counts, and how it breaks the counts down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunnelBy {
    Terminal,
    User,
    /// Terminals, also by the language of their text.
    Language,
    /// Terminals, also by how they were reached.
    Channel,
    /// Terminals, also by their variant.
    Variant,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Funnel {
    pub total: FunnelCounts,
    /// The counts by language, channel or variant.
    pub rows: BTreeMap<String, FunnelCounts>,
    pub pushes: u64,
    /// The number of pushes whose audience is not evaluated yet.
    pub unknown_audiences: u64,
    /// The number of a campaign's purged pushes. Their counts are summed, so a terminal counts once for each of them. A
    /// funnel by user omits their counts.
    pub purged_pushes: u64,
}

impl Tables {
    pub fn funnel(&self, app: AppId, of: &FunnelOf, by: FunnelBy) -> Result<Funnel, Refusal> {
        let now_ms = self.view().head.at_ms;
        let funnel = self.query_snapshot(|tables| {
            let can_count = by != FunnelBy::User || is_complete(tables)?;
            let mut funnel = can_count.then(|| count(tables, app, of, by)).transpose()?;
            if let (Some(funnel), FunnelOf::Campaign(label)) = (&mut funnel, of)
                && let Some(totals) = totals::of(tables, app, label, now_ms)?
            {
                funnel.add_totals(totals, by);
            }
            Ok(funnel)
        });
        match (funnel.ok_or(Refusal::UsersNotIndexed)?, of) {
            (funnel, _) if funnel.pushes + funnel.purged_pushes > 0 => Ok(funnel),
            (_, FunnelOf::Push(push)) => Err(Refusal::UnknownPush(*push)),
            (_, FunnelOf::Campaign(label)) => Err(Refusal::UnknownLabel(label.to_string())),
        }
    }
}

fn count(tables: &impl Read, app: AppId, of: &FunnelOf, by: FunnelBy) -> Result<Funnel, StoreError> {
    let mut funnel = Funnel::default();
    let (mut terminals, mut users) = (Stages::default(), UserStages::default());
    let mut rows = BTreeMap::<String, Stages>::new();
    for_each_id(tables, app, of, |id| {
        let Some(push) = PushSets::open(tables, id)?.filter(|push| push.row.app == app) else {
            return Ok(());
        };
        funnel.pushes += 1;
        funnel.unknown_audiences += u64::from(push.awaits_audience(tables)?);
        let stages = Stages::of(tables, &push)?;
        if by == FunnelBy::User {
            return users.add(tables, &push, stages);
        }
        for (name, group) in groups(tables, &push, &stages, by)? {
            rows.entry(name).or_default().add(stages.among(&group));
        }
        terminals.add(stages);
        Ok(())
    })?;
    if by == FunnelBy::Channel {
        channels::remove_reached_from_none(&mut rows);
    }
    funnel.total = if by == FunnelBy::User { users.count(tables, app)? } else { terminals.count() };
    funnel.rows = rows.into_iter().map(|(name, stages)| (name, stages.count())).collect();
    Ok(funnel)
}

/// Splits the terminals of a push into the named rows of the breakdown `by`. Omits empty rows.
fn groups(
    tables: &impl Read,
    push: &PushSets,
    stages: &Stages,
    by: FunnelBy,
) -> Result<Vec<(String, RoaringBitmap)>, StoreError> {
    let mut groups = match by {
        FunnelBy::Terminal | FunnelBy::User => Vec::new(),
        FunnelBy::Channel => channels::of(tables, push.id, stages)?,
        FunnelBy::Variant => {
            let mut groups = variants::by_name(tables, push, &stages.audience())?;
            if !groups.is_empty() {
                let assigned = groups.iter().map(|(_, group)| group).union();
                groups.push((UNASSIGNED.to_owned(), stages.audience() - assigned));
            }
            groups
        }
        FunnelBy::Language => texts::by_language(tables, push)?
            .into_iter()
            .map(|(language, group)| (language.unwrap_or_else(|| "default".to_owned()), group))
            .collect(),
    };
    groups.retain(|(_, group)| !group.is_empty());
    Ok(groups)
}

/// Adds the funnel counts of a push that is about to be purged to its campaign's `totals`.
pub(crate) fn add_to_totals(
    tables: &impl Read,
    push: &PushSets,
    totals: &mut TotalsRow,
) -> Result<(), StoreError> {
    let stages = Stages::of(tables, push)?;
    totals.total = stages.count().plus(totals.total).into();
    for (by, sums) in ROWS_OF_TOTALS.into_iter().zip(&mut totals.rows) {
        let mut rows = BTreeMap::<String, Stages>::new();
        for (name, group) in groups(tables, push, &stages, by)? {
            let is_listed = sums.contains_key(&name) || sums.len() + rows.len() < TOTALS_ROWS_MAX;
            rows.entry(if is_listed { name } else { "other".to_owned() })
                .or_default()
                .add(stages.among(&group));
        }
        if by == FunnelBy::Channel {
            channels::remove_reached_from_none(&mut rows);
        }
        for (name, stages) in rows {
            let sum = sums.entry(name).or_default();
            *sum = stages.count().plus(*sum).into();
        }
    }
    Ok(())
}

impl Funnel {
    fn add_totals(&mut self, totals: TotalsRow, by: FunnelBy) {
        self.purged_pushes = totals.pushes;
        if by == FunnelBy::User {
            return;
        }
        self.pushes += totals.pushes;
        self.total = self.total.plus(totals.total);
        let rows = ROWS_OF_TOTALS.into_iter().zip(totals.rows).filter(|(kind, _)| *kind == by);
        for (name, more) in rows.flat_map(|(_, rows)| rows) {
            let sum = self.rows.entry(name).or_default();
            *sum = sum.plus(more);
        }
    }
}

/// Visits the id of the push, or the ids of the campaign's pushes, oldest first.
fn for_each_id(
    tables: &impl Read,
    app: AppId,
    of: &FunnelOf,
    mut visit: impl FnMut(PushId) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let label = match of {
        FunnelOf::Push(push) => return visit(*push),
        FunnelOf::Campaign(label) => label,
    };
    let mut after = Some(PushId(0));
    while let Some(last) = after {
        let page = labels::campaign(tables, app, label, last, PAGE_LEN)?;
        after = page.last().copied();
        page.into_iter().try_for_each(&mut visit)?;
    }
    Ok(())
}
