//! Applies collapse keys: a new push replaces the app's older, unsent pushes with the same key, for the terminals that
//! have received the new push or may still receive it.
//!
//! From level 9, *older* means released earlier to the terminal, as the ids of the waves show. Below that level, it
//! means accepted earlier, whether released or not.
//!
//! An index maps (app, key, terminal) to the pending small pushes. A broad push has one index row, under the
//! terminal number `ffffffff`. A new push that finds an older one in the index is *marked* with a
//! `CollapseRow`. Apply cannot replace the older push by itself, because only the leader knows what is in
//! flight. So the leader reads the index in pages, and proposes a command for each page. The mark records the
//! progress, and is deleted with the last page. A push with a plan replaces older ones wave by wave.
//!
//! The older push settles as collapsed, or as sent if an earlier connection may have written it. A terminal
//! that has it in flight stays pending until its edge reports the outcome. Such terminals are in the push's
//! `collapsing` set.
//!
//! Whichever comes first, replacement or withdrawal, decides the final state. If the older push is recalled
//! or expires later, its replaced terminals still settle as collapsed. A push that is already recalled or
//! expired is not replaced.

use std::collections::BTreeSet;

use cluster_proto::{
    DropReason, Feature, Level, PushId, State, TerminalNo, TerminalSet,
    rows::{AudienceRow, CollapseRow},
};
use roaring::RoaringBitmap;

use super::{
    collapse_keys::{BROAD, Keyed},
    sets::PushSets,
};
use crate::{
    Applied, Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        view::View,
    },
    terminal::quiet,
};

/// One page of the older pushes that a newer push replaces.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ToCollapse {
    /// Each older push, with its pending terminals for which the newer push replaces it.
    pub replaced: Vec<(PushId, TerminalSet)>,
    /// The number of terminals in the newer push's waves when this search began, or 0 if it has no waves. Apply ignores
    /// the page if another wave has been released since.
    pub released: u64,
    /// The index position after which the next page begins, or `None` if this is the last page.
    pub next: Option<(TerminalNo, PushId)>,
}

impl Tables {
    /// Returns up to `limit` pushes that are marked as having older ones to replace, in id order.
    pub fn pushes_with_older_to_replace(&self, limit: usize) -> Vec<PushId> {
        self.query(|view| marked(view, limit))
    }

    /// Returns the next page of the pushes that `by` replaces, from up to `limit` index rows. Returns `None`
    /// if `by` is not one of [`Self::pushes_with_older_to_replace`].
    pub fn to_collapse(&self, by: PushId, limit: usize) -> Option<ToCollapse> {
        self.query(|view| to_collapse(view, by, limit))
    }

    /// Returns up to `limit` pushes after `after`, in id order, that must no longer be handed to some pending terminal:
    /// a newer push has replaced them there, or `PushSets::take_back` has stopped them.
    pub fn collapsing_after(&self, after: PushId, limit: usize) -> Vec<PushId> {
        self.query(|view| collapsing(view, after, limit))
    }

    /// Returns the terminals for which a push is replaced, but still pending because it may be in flight.
    pub fn collapsing(&self, push: PushId) -> TerminalSet {
        self.query_push(push, |view, push| Ok(TerminalSet::from(push.replaced(view)?))).unwrap_or_default()
    }
}

/// Replaces older `pushes` with `by`. Each of them comes with the terminals that may have it in flight. `released` and
/// `next` are those of the `ToCollapse` from which the leader built the command.
pub(crate) fn replace(
    txn: &mut Txn<'_>,
    by: PushId,
    pushes: &[(PushId, TerminalSet)],
    released: u64,
    next: Option<(TerminalNo, PushId)>,
) -> Result<Applied, StoreError> {
    let mark = txn.read::<CollapseRow>(&keys::collapse(by))?;
    if mark.is_none_or(|mark| mark.released != released) {
        return Ok(Applied::Done); // Already applied, or a new wave has restarted the search.
    }
    if let Some(new) = PushSets::open(txn, by)? {
        let newer = Newer::of(txn, &new, txn.level())?;
        for (push, in_flight) in pushes.iter().filter(|(push, _)| newer.may_replace(*push)) {
            let Some(mut old) = PushSets::open(txn, *push)? else { continue };
            let same_key = old.row.options.collapse_key == new.row.options.collapse_key;
            if same_key && old.row.app == new.row.app && old.row.settled_at_ms.is_none() {
                let mut terminals = newer.replaces(txn, &old)?;
                // Terminals with quiet hours keep the older, urgent push, because quiet hours may delay the newer one.
                // This is decided here and not by the leader, because quiet hours may be removed before the command is
                // applied. So `in_flight` must cover these terminals too.
                if quiet_hours_may_delay_newer(txn, &old, new.row.options.urgent) {
                    terminals -= quiet::with_hours(txn, old.row.app, &terminals)?;
                }
                old.collapse(txn, by, &terminals, &in_flight.bitmap())?;
                old.close(txn)?;
            }
        }
    }
    match next {
        Some(next) => txn.put(keys::collapse(by), &CollapseRow { after: Some(next), released }),
        None => txn.delete(keys::collapse(by)),
    }
    Ok(Applied::Done)
}

/// From level 9, returns whether quiet hours could delay a newer push but not `older`, because only `older` is urgent.
pub(super) fn quiet_hours_may_delay_newer(txn: &Txn<'_>, older: &PushSets, is_newer_urgent: bool) -> bool {
    txn.has(Feature::CollapseByRelease)
        && txn.agreed.has_quiet_hours
        && older.row.options.urgent
        && !is_newer_urgent
}

fn marked(tables: &impl Read, limit: usize) -> Result<Vec<PushId>, StoreError> {
    let found = tables.keys(&keys::collapses(), limit)?;
    Ok(found.iter().filter_map(|key| keys::push_of(key)).collect())
}

fn to_collapse(tables: &View, by: PushId, limit: usize) -> Result<Option<ToCollapse>, StoreError> {
    let Some(CollapseRow { after, released }) = read(tables, &keys::collapse(by))? else { return Ok(None) };
    let Some(new) = PushSets::open(tables, by)? else {
        return Ok(Some(ToCollapse { released, ..ToCollapse::default() }));
    };
    let Some(Keyed { app, key }) = new.keyed() else {
        return Ok(Some(ToCollapse { released, ..ToCollapse::default() }));
    };
    let newer = Newer::of(tables, &new, tables.agreed.level)?;
    let receivers = &newer.receivers;
    let mut found = BTreeSet::new();
    let (mut looked_at, mut last) = (0, None);
    // An older broad push counts as this many rows against `limit`, because replacing it changes its sets and up to
    // 1,024 owed rows in each block.
    let rows_per_broad = 1 + receivers.len() as usize / 256;
    // A small push scans the index rows of its own terminals and those of broad pushes. A broad push scans
    // every row with the collapse key.
    let prefixes: Vec<_> = match &new.row.audience {
        AudienceRow::Small(_) => {
            let nos = receivers.iter().map(TerminalNo).chain([BROAD]);
            nos.filter(|no| after.is_none_or(|(from, _)| *no >= from))
                .map(|no| keys::collapse_keys_of(app, key, no))
                .collect()
        }
        AudienceRow::Broad(_) => vec![keys::collapse_keys(app, key)],
    };
    let from = after.map(|(no, push)| keys::after(keys::collapse_key(app, key, no, push)));
    for prefix in prefixes {
        let begin = from.clone().filter(|from| *from > prefix).unwrap_or_else(|| prefix.clone());
        tables.scan(&begin, keys::prefix_end(&prefix), &mut |row, _| {
            let (no, push) =
                keys::collapse_key_of(row).ok_or_else(|| StoreError::damaged("collapse key", row))?;
            // From level 9, an unreleased broad push cannot be replaced, so it counts as only one row. Otherwise a long
            // series of scheduled pushes would need one command for each of them.
            let is_broad = no == BROAD && !(newer.follows_release && is_unreleased(tables, push)?);
            if newer.may_replace(push) && (is_broad || receivers.contains(no.0)) {
                found.insert(push);
            }
            looked_at += if is_broad { rows_per_broad } else { 1 };
            last = Some((no, push));
            Ok(looked_at < limit)
        })?;
        if looked_at >= limit {
            break;
        }
    }
    let mut replaced = Vec::new();
    for push in found {
        // An older push is replaced for all its terminals at once, even if some of their index rows are on a
        // later page.
        let old = PushSets::open(tables, push)?.filter(|old| old.row.withdrawn.is_none());
        let Some(old) = old else { continue };
        let nos = newer.replaces(tables, &old)?;
        if !nos.is_empty() {
            replaced.push((push, TerminalSet::from(nos)));
        }
    }
    Ok(Some(ToCollapse { replaced, released, next: last.filter(|_| looked_at >= limit) }))
}

fn is_unreleased(tables: &impl Read, push: PushId) -> Result<bool, StoreError> {
    let release = PushSets::open(tables, push)?.and_then(|push| push.row.release);
    Ok(release.is_some_and(|release| release.released == 0))
}

struct Newer<'a> {
    push: &'a PushSets,
    /// See [`receivers`].
    receivers: RoaringBitmap,
    /// Whether pushes are ordered by their release, instead of their acceptance.
    follows_release: bool,
    /// The first and last id under which the push is released. Both are its own id unless `follows_release`.
    first: PushId,
    last: PushId,
}

impl<'a> Newer<'a> {
    fn of(tables: &impl Read, push: &'a PushSets, level: Level) -> Result<Self, StoreError> {
        let follows_release = level.has(Feature::CollapseByRelease);
        let (first, last) = if follows_release { push.released_ids(tables)? } else { (push.id, push.id) };
        Ok(Self { push, receivers: receivers(tables, push)?, follows_release, first, last })
    }

    /// Returns `false` if the ids alone show that this push cannot replace `other`.
    fn may_replace(&self, other: PushId) -> bool {
        other < self.last && other != self.push.id
    }

    /// Returns the pending terminals of `other` for which this push replaces it.
    fn replaces(&self, tables: &impl Read, other: &PushSets) -> Result<RoaringBitmap, StoreError> {
        let pending = other.pending_of(tables, &self.receivers)?;
        if !self.follows_release || pending.is_empty() {
            return Ok(pending);
        }
        let (_, other_last) = other.released_ids(tables)?;
        if other_last < self.first {
            return other.released(tables, &pending);
        }
        // The two releases may overlap, so their order can differ from terminal to terminal.
        let (mut own, mut others) = (self.push.by_wave(tables, &pending)?, other.by_wave(tables, &pending)?);
        own.sort_unstable_by_key(|(wave, _)| *wave);
        others.sort_unstable_by_key(|(wave, _)| *wave);
        let mut others = others.into_iter().peekable();
        let (mut earlier, mut replaced) = (RoaringBitmap::new(), RoaringBitmap::new());
        for (wave, part) in own {
            while let Some((_, released)) = others.next_if(|(id, _)| *id < wave) {
                earlier |= released;
            }
            replaced |= part & &earlier;
        }
        Ok(replaced)
    }
}

/// Returns the terminals for which `push` replaces older pushes: those to which it is released, and that have it, may
/// still get it, or belong to a user who got it on another device.
fn receivers(tables: &impl Read, push: &PushSets) -> Result<RoaringBitmap, StoreError> {
    let mut receivers = RoaringBitmap::new();
    for state in [State::Pending, State::Delivered, State::Sent, State::Dropped(DropReason::OtherDevice)] {
        receivers |= push.all_in_state(tables, state)?;
    }
    push.released(tables, &receivers)
}

fn collapsing(tables: &impl Read, after: PushId, limit: usize) -> Result<Vec<PushId>, StoreError> {
    let mut pushes = Vec::new();
    if limit > 0 {
        let end = keys::prefix_end(&keys::all_collapsing());
        let from = if after.0 == 0 { keys::all_collapsing() } else { keys::after(keys::collapsing(after)) };
        tables.scan(&from, end, &mut |key, _| {
            pushes.extend(keys::push_of(key));
            Ok(pushes.len() < limit)
        })?;
    }
    Ok(pushes)
}
