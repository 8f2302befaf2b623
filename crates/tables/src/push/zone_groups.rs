//! Splits terminals into the groups of zones in which a local time is the same instant.

use std::{collections::BTreeMap, ops::Range};

use cluster_proto::{AppId, command::LocalTime, limits::SMALL_AUDIENCE_MAX};
use roaring::RoaringBitmap;

use crate::{
    storage::{blocks::blocks_of, db::Read, error::StoreError},
    terminal::profile,
};

/// Maps each time zone that an app uses to the index of its group in `LocalTime::groups`.
pub(super) struct ZoneGroups {
    app: AppId,
    by_zone: BTreeMap<String, usize>,
    default: usize,
}

impl ZoneGroups {
    pub(super) fn load(tables: &impl Read, app: AppId, local: &LocalTime) -> Result<Self, StoreError> {
        let with_group = |zone: String| local.group_of(&zone).map(|index| (zone, index));
        let by_zone = profile::zones(tables, app)?.into_iter().filter_map(with_group).collect();
        Ok(Self { app, by_zone, default: default_group(tables, app, local)? })
    }

    pub(super) fn in_use(&self) -> impl Iterator<Item = usize> {
        self.by_zone.values().copied().chain([self.default])
    }

    /// Returns one set for each `wanted` group: those of `terminals` whose current zone is in it.
    pub(super) fn split(
        &self,
        tables: &impl Read,
        mut terminals: RoaringBitmap,
        wanted: Range<usize>,
    ) -> Result<Vec<RoaringBitmap>, StoreError> {
        let mut groups = vec![RoaringBitmap::new(); wanted.len()];
        let mut add = |index: usize, part: RoaringBitmap| {
            if wanted.contains(&index) {
                groups[index - wanted.start] |= part;
            }
        };
        // No index lists the terminals without a zone. To find them, read all zones and subtract.
        if terminals.len() <= SMALL_AUDIENCE_MAX as u64 || wanted.contains(&self.default) {
            for (zone, part) in profile::by_zone(tables, self.app, &terminals)? {
                if let Some(index) = self.by_zone.get(&zone) {
                    terminals -= &part;
                    add(*index, part);
                }
            }
            add(self.default, terminals);
        } else {
            for block in blocks_of(&terminals) {
                for (zone, index) in self.by_zone.iter().filter(|(_, index)| wanted.contains(*index)) {
                    add(*index, profile::in_zone(tables, self.app, zone, block)? & &terminals);
                }
            }
        }
        Ok(groups)
    }
}

/// Returns the index of the group for terminals that have no zone, or whose zone was unknown when the push was
/// accepted. That is the group of the app's default zone, or else of UTC.
pub(super) fn default_group(tables: &impl Read, app: AppId, local: &LocalTime) -> Result<usize, StoreError> {
    let zone = profile::defaults(tables, app)?.time_zone;
    Ok(local.group_of(&zone).or_else(|| local.group_of("UTC")).unwrap_or(0))
}
