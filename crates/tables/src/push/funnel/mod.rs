//! Counts the distinct terminals or users of a push or campaign at each stage, from the audience to opened.
//!
//! A funnel reads one snapshot, so commits do not wait for it.

mod channels;
mod stages;
mod users;

use std::collections::BTreeMap;

use cluster_proto::{AppId, PushId, campaign::PushLabel};

pub use self::stages::FunnelCounts;
use self::{stages::Stages, users::UserStages};
use super::{labels, sets::PushSets, texts, variants};
use crate::{
    Refusal, Tables,
    storage::{db::Read, error::StoreError},
    terminal::users::is_complete,
};

/// The ids of a campaign are read in pages of this length.
const PAGE_LEN: usize = 10_000;

/// The pushes that a funnel covers.
#[derive(Clone, Debug)]
pub enum FunnelOf {
    /// One push, by its own id or that of a wave.
    Push(PushId),
    /// All pushes with this label.
    Campaign(PushLabel),
}

/// What a funnel counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunnelBy {
    /// Terminals.
    Terminal,
    /// Users.
    User,
    /// Terminals, also by the language of their text.
    Language,
    /// Terminals, also by how they were reached.
    Channel,
    /// Terminals, also by their variant.
    Variant,
}

/// The counts of a push or campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Funnel {
    /// The counts over all pushes.
    pub total: FunnelCounts,
    /// The counts by language, channel or variant.
    pub rows: BTreeMap<String, FunnelCounts>,
    /// The number of pushes.
    pub pushes: u64,
    /// The number of pushes whose audience is not evaluated yet.
    pub unknown_audiences: u64,
}

impl Tables {
    /// Returns the funnel of an app's push or campaign.
    pub fn funnel(&self, app: AppId, of: &FunnelOf, by: FunnelBy) -> Result<Funnel, Refusal> {
        let funnel = self.ask_snapshot(|tables| {
            let can_count = by != FunnelBy::User || is_complete(tables)?;
            can_count.then(|| count(tables, app, of, by)).transpose()
        });
        match (funnel.ok_or(Refusal::UsersNotIndexed)?, of) {
            (funnel, _) if funnel.pushes > 0 => Ok(funnel),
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
        let groups = match by {
            FunnelBy::User => return users.add(tables, &push, stages),
            FunnelBy::Terminal => Vec::new(),
            FunnelBy::Channel => channels::of(tables, push.id, &stages)?,
            FunnelBy::Variant => variants::by_name(tables, &push, &stages.audience())?,
            FunnelBy::Language => texts::by_language(tables, &push)?
                .into_iter()
                .map(|(language, group)| (language.unwrap_or_else(|| "default".to_owned()), group))
                .collect(),
        };
        for (name, group) in groups.into_iter().filter(|(_, group)| !group.is_empty()) {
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

/// Visits the ids of the pushes, oldest first.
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
