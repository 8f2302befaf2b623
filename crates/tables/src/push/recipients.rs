//! Attributes the status of a terminal to the user that it had when the push was released to it.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, PushId, TerminalNo,
    rows::{FormerUser, TerminalRow},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::sets::PushSets;
use crate::{
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
    },
    terminal::{
        attributes::aliased,
        users::history::{History, HistoryCache},
    },
};

/// For up to this many terminals, the changes of user are looked up one by one. For more, scanning an index is faster,
/// with the same result.
pub(crate) const LOOKUPS_MAX: u64 = if cfg!(debug_assertions) { 64 } else { 2_048 };

/// Terminals, each with a user who has left it.
pub(crate) type Departed = BTreeSet<(u32, FormerUser)>;

/// Terminals of a push, split by whether the push was for their current user or for a former one.
#[derive(Debug, Default)]
pub(crate) struct Recipients {
    /// The terminals on which the push was for the current user.
    pub(crate) current: RoaringBitmap,
    /// The terminals on which the push was for a former user, each with that user.
    pub(crate) departed: Departed,
}

impl Recipients {
    /// Splits `terminals` by whether their user has changed since the push was released to them.
    pub(crate) fn of(
        tables: &impl Read,
        push: &PushSets,
        terminals: RoaringBitmap,
    ) -> Result<Self, StoreError> {
        Self::with_cache(tables, &mut HistoryCache::default(), push, terminals)
    }

    /// Like [`Self::of`], with a `cache` of the changes of user that several calls can share.
    pub(crate) fn with_cache(
        tables: &impl Read,
        cache: &mut HistoryCache,
        push: &PushSets,
        terminals: RoaringBitmap,
    ) -> Result<Self, StoreError> {
        let history = if terminals.len() <= LOOKUPS_MAX {
            &History::of_terminals(tables, push.row.app, push.id, &terminals)?
        } else {
            cache.since(tables, push.row.app, push.id)?
        };
        let mut recipients = Self::default();
        recipients.add(tables, history, push, terminals)?;
        Ok(recipients)
    }

    /// Adds some terminals of a push. `history` must reach back to that push.
    pub(crate) fn add(
        &mut self,
        tables: &impl Read,
        history: &History,
        push: &PushSets,
        mut terminals: RoaringBitmap,
    ) -> Result<(), StoreError> {
        let changed = &terminals & history.terminals();
        if !changed.is_empty() {
            for (id, wave) in by_release(tables, push, changed)? {
                for (no, former) in wave.iter().filter_map(|no| Some((no, history.former(no, id)?))) {
                    terminals.remove(no);
                    self.departed.insert((no, former.clone()));
                }
            }
        }
        self.current |= terminals;
        Ok(())
    }

    /// Returns the terminals in `current`, and all current devices of the users in `current` and `departed`. Needs a
    /// few reads for each recipient.
    pub(crate) fn look_up_devices(self, tables: &impl Read, app: AppId) -> Result<RoaringBitmap, StoreError> {
        let mut aliases: Vec<_> = self.departed.into_iter().map(|(_, former)| former.alias).collect();
        for no in &self.current {
            let row = read::<TerminalRow>(tables, &keys::terminal(TerminalNo(no)))?;
            aliases.extend(row.and_then(|row| row.attributes.alias));
        }
        Ok(aliased(tables, app, &aliases)?.into_values().union() | self.current)
    }
}

/// Groups terminals of a push by the id of the push or wave at which their user counts.
///
/// A terminal that is in no wave but still pending is omitted, because it will get the push for its current user. For
/// one that has settled without a wave, the user at the time of acceptance counts.
pub(super) fn by_release(
    tables: &impl Read,
    push: &PushSets,
    terminals: RoaringBitmap,
) -> Result<Vec<(PushId, RoaringBitmap)>, StoreError> {
    let mut waves = push.by_wave(tables, &terminals)?;
    let unreleased = waves.iter().fold(terminals, |rest, (_, wave)| rest - wave);
    waves.push((push.id, &unreleased - push.pending_of(tables, &unreleased)?));
    Ok(waves)
}

/// Returns these terminals of a push, and the other devices of their users. A terminal whose user has changed since the
/// push was released to it is ignored, both among the given ones and in the result.
pub(crate) fn devices_of(
    tables: &impl Read,
    push: &PushSets,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let current = Recipients::of(tables, push, terminals.clone())?.current;
    let devices = Recipients { current, departed: Departed::new() }.look_up_devices(tables, push.row.app)?;
    Ok(Recipients::of(tables, push, devices)?.current)
}
