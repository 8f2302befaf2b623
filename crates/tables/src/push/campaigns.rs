//! Lists an app's campaigns by their newest pushes.
//!
//! The search scans the labelled pushes of all apps, newest first. It reports a label when it reaches the
//! app's newest push with that label. This needs no index of its own, and a push id serves as the page
//! cursor.

use std::collections::{BTreeMap, btree_map::Entry};

use cluster_proto::{
    AppId, PushId,
    campaign::{PushLabel, PushLabels},
    totals::CAMPAIGN_KEY,
};

use crate::{
    Tables,
    storage::{db::Snapshot, error::StoreError, keys, value::Stored as _},
};

/// The most pushes that one call examines.
const PUSHES_MAX: usize = 250_000;
/// A call stops scanning pushes once it has looked up this many distinct labels.
const LABELS_MAX: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundCampaigns {
    /// Each campaign's newest push and label, newest first.
    pub campaigns: Vec<(PushId, PushLabel)>,
    /// The `before` argument for the next page, or `None` if this is the last page.
    pub next: Option<PushId>,
}

impl Tables {
    /// Returns the campaigns whose newest push is older than `before`, optionally only those with
    /// `label_key`. May exceed `limit`, because the labels of one push are never split between pages. Does
    /// not delay commits.
    pub fn find_campaigns(
        &self,
        app: AppId,
        label_key: Option<&str>,
        before: Option<PushId>,
        limit: usize,
    ) -> FoundCampaigns {
        let now_ms = self.view().head.at_ms;
        self.query_snapshot(|tables| {
            let mut found = FoundCampaigns::default();
            let mut newest_by_label = BTreeMap::new();
            let (mut examined, mut last) = (0, None);
            let [from, end] = [PushId(0), before.unwrap_or(PushId(u64::MAX))].map(keys::push_labels);
            tables.scan_back(&from, end, &mut |key, bytes| {
                if found.campaigns.len() >= limit
                    || examined >= PUSHES_MAX
                    || newest_by_label.len() >= LABELS_MAX
                {
                    found.next = last;
                    return Ok(false);
                }
                let push = keys::push_in(key)?;
                (examined, last) = (examined + 1, Some(push));
                let PushLabels(labels) = PushLabels::decode(key, bytes)?;
                for label in labels.into_iter().filter(|label| label_key.is_none_or(|key| key == label.key)) {
                    let newest = match newest_by_label.entry(label.clone()) {
                        Entry::Occupied(known) => *known.get(),
                        Entry::Vacant(new) => *new.insert(newest_push(tables, app, &label)?),
                    };
                    if newest == Some(push) {
                        found.campaigns.push((push, label));
                    }
                }
                Ok(true)
            })?;
            if label_key.is_none_or(|key| key == CAMPAIGN_KEY) {
                add_purged(tables, app, (before, limit), now_ms, &mut found)?;
            }
            Ok(found)
        })
    }
}

/// Adds the campaigns whose pushes are all purged but whose totals remain. Then shortens the page to about
/// `limit` campaigns, without splitting the labels of one push.
fn add_purged(
    tables: &Snapshot<'_>,
    app: AppId,
    (before, limit): (Option<PushId>, usize),
    now_ms: u64,
    found: &mut FoundCampaigns,
) -> Result<(), StoreError> {
    let [from, end] = [found.next.unwrap_or_default(), before.unwrap_or(PushId(u64::MAX))]
        .map(|id| keys::totals_by_push(app, id));
    let mut added = 0;
    tables.scan_back(&from, end, &mut |key, bytes| {
        for label in PushLabels::decode(key, bytes)?.0 {
            if newest_push(tables, app, &label)?.is_none()
                && super::totals::of(tables, app, &label, now_ms)?.is_some()
            {
                found.campaigns.push((keys::push_in(key)?, label));
                added += 1;
            }
        }
        Ok(added <= limit)
    })?;
    found.campaigns.sort_by_key(|(push, _)| std::cmp::Reverse(*push));
    if let Some(&(last, _)) = found.campaigns.get(limit.saturating_sub(1))
        && found.campaigns.last().is_some_and(|(oldest, _)| *oldest < last)
    {
        found.campaigns.retain(|(push, _)| *push >= last);
        found.next = Some(last);
    }
    Ok(())
}

fn newest_push(tables: &Snapshot<'_>, app: AppId, label: &PushLabel) -> Result<Option<PushId>, StoreError> {
    let mut newest = None;
    let [from, end] = [0, u64::MAX].map(|id| keys::labelled(app, label, PushId(id)));
    tables.scan_back(&from, end, &mut |key, _| {
        newest = Some(keys::push_in(key)?);
        Ok(false)
    })?;
    Ok(newest)
}
