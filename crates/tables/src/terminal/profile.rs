//! Stores the profiles of terminals, and the indexes from a language, time zone or quiet hours to terminals.
//!
//! The number of distinct languages and time zones has no limit, because terminals choose these values, and a
//! few terminals could use up a limit for all others. No limit is needed: zones are bounded by the zone
//! database, and languages are never enumerated. A terminal is indexed under each of its language's
//! [`fallbacks`], and a push looks up only the language tags of its texts.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, TerminalNo,
    profile::{
        IRREGULAR_QUIET_HOURS_MAX, Profile, ProfileChange, ProfileDefaults, QuietHours, fallbacks, rank,
    },
    user::OverlayRow,
};
use roaring::RoaringBitmap;

use super::quiet_flag;
use crate::{
    Applied, Refusal, Tables, app,
    storage::{
        blocks::by_block,
        db::{Read, read},
        error::StoreError,
        keys::{self, Key, ProfileField},
        txn::Txn,
        value,
    },
};

/// Up to this many terminals of a block, reading their profiles is cheaper than reading an index.
const FEW: u64 = 32;

impl Tables {
    /// Returns a terminal's profile, including the values from its user's record but not its app's defaults.
    pub fn profile(&self, no: TerminalNo) -> Profile {
        self.query(|view| of(view, no))
    }

    /// Returns a terminal's own profile, without the values from its user's record.
    pub fn own_profile(&self, no: TerminalNo) -> Profile {
        self.query(|view| {
            let overlay = read::<OverlayRow>(view, &keys::overlay(no))?.unwrap_or_default();
            Ok(of(view, no)?.changed(&overlay.hidden_profile))
        })
    }

    /// Returns whether a change would alter a terminal's own profile.
    pub fn would_change_profile(&self, no: TerminalNo, change: &ProfileChange) -> bool {
        let profile = self.own_profile(no);
        profile.changed(change) != profile
    }

    /// Returns what an app's terminals use where their profiles have no value.
    pub fn profile_defaults(&self, app: AppId) -> ProfileDefaults {
        self.query(|view| defaults(view, app))
    }

    /// Returns the distinct time zones in the profiles of an app's terminals. The app's default is not added.
    pub fn time_zones(&self, app: AppId) -> Vec<String> {
        self.query(|view| zones(view, app))
    }
}

pub(crate) fn of(tables: &impl Read, no: TerminalNo) -> Result<Profile, StoreError> {
    Ok(read(tables, &keys::profile(no))?.unwrap_or_default())
}

pub(crate) fn defaults(tables: &impl Read, app: AppId) -> Result<ProfileDefaults, StoreError> {
    Ok(read(tables, &keys::profile_defaults(app))?.unwrap_or_default())
}

/// Returns the distinct time zones of an app's terminals, ascending.
pub(crate) fn zones(tables: &impl Read, app: AppId) -> Result<Vec<String>, StoreError> {
    distinct(tables, app)
}

/// Returns the distinct quiet hours of an app's terminals, ascending.
pub(crate) fn quiet_windows(tables: &impl Read, app: AppId) -> Result<Vec<QuietHours>, StoreError> {
    distinct(tables, app)
}

/// Groups terminals by the time zone in their stored profile. The app's default is not applied, so those without a time
/// zone are in no group.
pub(crate) fn by_zone(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
) -> Result<BTreeMap<String, RoaringBitmap>, StoreError> {
    grouped(tables, app, terminals)
}

/// Groups terminals by the quiet hours in their stored profile. The app's default is not applied, so those without
/// quiet hours are in no group.
pub(crate) fn by_quiet_hours(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
) -> Result<BTreeMap<QuietHours, RoaringBitmap>, StoreError> {
    grouped(tables, app, terminals)
}

/// Returns the terminals of a block whose stored profile has the time zone `zone`. The app's default is not applied.
pub(crate) fn in_zone(
    tables: &impl Read,
    app: AppId,
    zone: &str,
    block: u16,
) -> Result<RoaringBitmap, StoreError> {
    set(tables, &keys::profile_index(app, ProfileField::TimeZone, block, zone.as_bytes()))
}

/// Returns, for each of the canonical language `tags`, the terminals for which that tag is the best match. A terminal
/// whose language matches no tag is in no set.
pub(crate) fn by_language(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
    tags: &[impl AsRef<str>],
) -> Result<Vec<RoaringBitmap>, StoreError> {
    let mut best_first: Vec<(usize, &str)> = tags.iter().map(AsRef::as_ref).enumerate().collect();
    best_first.sort_by_key(|(_, tag)| rank(tag));
    let mut sets = vec![RoaringBitmap::new(); tags.len()];
    for (block, mut rest) in by_block(terminals) {
        if rest.len() <= FEW {
            for no in &rest {
                let suitable = of(tables, TerminalNo(no))?.language.as_deref().map(fallbacks);
                let place = |tag: &String| tags.iter().position(|given| given.as_ref() == tag.as_str());
                if let Some(at) = suitable.iter().flatten().find_map(place) {
                    sets[at].insert(no);
                }
            }
            continue;
        }
        for &(at, tag) in &best_first {
            let key = keys::profile_index(app, ProfileField::Language, block, tag.as_bytes());
            let suited = set(tables, &key)? & &rest;
            rest -= &suited;
            sets[at] |= suited;
        }
    }
    Ok(sets)
}

fn set(tables: &impl Read, key: &Key) -> Result<RoaringBitmap, StoreError> {
    Ok(tables.with_value(key, |bytes| value::decode_set(key, bytes))?.transpose()?.unwrap_or_default())
}

/// A part of a profile whose values can be enumerated: the time zone or the quiet hours.
trait Enumerable: Ord + Sized {
    const FIELD: ProfileField;

    fn of(profile: Profile) -> Option<Self>;

    fn decode(bytes: &[u8]) -> Option<Self>;

    fn in_key(prefix: &[u8], key: &[u8]) -> Result<Self, StoreError> {
        key.strip_prefix(prefix).and_then(Self::decode).ok_or_else(|| StoreError::damaged("profile", key))
    }
}

impl Enumerable for String {
    const FIELD: ProfileField = ProfileField::TimeZone;

    fn of(profile: Profile) -> Option<Self> {
        profile.time_zone
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        str::from_utf8(bytes).ok().map(str::to_owned)
    }
}

impl Enumerable for QuietHours {
    const FIELD: ProfileField = ProfileField::QuietHours;

    fn of(profile: Profile) -> Option<Self> {
        profile.quiet_hours
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (from, to) = (bytes.first_chunk()?, bytes.last_chunk()?);
        Some(Self { from_minute: u16::from_be_bytes(*from), to_minute: u16::from_be_bytes(*to) })
    }
}

fn encode(hours: QuietHours) -> Vec<u8> {
    [hours.from_minute.to_be_bytes(), hours.to_minute.to_be_bytes()].concat()
}

fn distinct<T: Enumerable>(tables: &impl Read, app: AppId) -> Result<Vec<T>, StoreError> {
    let prefix = keys::profile_value(app, T::FIELD, &[]);
    tables.keys(&prefix, usize::MAX)?.iter().map(|key| T::in_key(&prefix, key)).collect()
}

fn grouped<T: Enumerable>(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
) -> Result<BTreeMap<T, RoaringBitmap>, StoreError> {
    let mut groups = BTreeMap::<T, RoaringBitmap>::new();
    for (block, part) in by_block(terminals) {
        if part.len() <= FEW {
            for no in &part {
                if let Some(value) = T::of(of(tables, TerminalNo(no))?) {
                    groups.entry(value).or_default().insert(no);
                }
            }
            continue;
        }
        let prefix = keys::profile_index(app, T::FIELD, block, &[]);
        tables.scan_prefix(&prefix, &mut |key, bytes| {
            let group = value::decode_set(key, bytes)? & &part;
            if !group.is_empty() {
                *groups.entry(T::in_key(&prefix, key)?).or_default() |= group;
            }
            Ok(true)
        })?;
    }
    Ok(groups)
}

/// Refuses changes that would give an app too many distinct quiet hours that are not on quarter hours. Call this before
/// a [`change`] that may set quiet hours.
pub(crate) fn check<'a>(
    txn: &Txn<'_>,
    app: AppId,
    changes: impl IntoIterator<Item = &'a ProfileChange>,
) -> Result<Result<(), Refusal>, StoreError> {
    let is_irregular = |hours: &QuietHours| !hours.is_on_quarter_hours();
    let mut new = BTreeSet::new();
    for hours in changes.into_iter().filter_map(|change| change.quiet_hours.flatten()).filter(is_irregular) {
        if txn.get(&keys::profile_value(app, ProfileField::QuietHours, &encode(hours)))?.is_none() {
            new.insert(hours);
        }
    }
    let fits = new.is_empty()
        || new.len() + quiet_windows(txn, app)?.into_iter().filter(is_irregular).count()
            <= IRREGULAR_QUIET_HOURS_MAX;
    Ok(if fits { Ok(()) } else { Err(Refusal::TooManyQuietHours) })
}

/// Changes the own profile of a terminal that is registered in `app`, and returns whether anything changed.
pub(crate) fn change(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    change: &ProfileChange,
) -> Result<bool, StoreError> {
    if change.is_empty() {
        return Ok(false);
    }
    let before = of(txn, no)?;
    let Some(mut overlay) = overlay_of(txn, no)? else {
        return store(txn, app, no, &before, &before.changed(change));
    };
    let (mut shown, hidden_before) = (change.clone(), overlay.hidden_profile.clone());
    let hidden = &mut overlay.hidden_profile;
    divert(&mut shown.language, &mut hidden.language);
    divert(&mut shown.time_zone, &mut hidden.time_zone);
    divert(&mut shown.quiet_hours, &mut hidden.quiet_hours);
    let hides_change = *hidden != hidden_before;
    if hides_change {
        txn.put(keys::overlay(no), &overlay);
    }
    Ok(store(txn, app, no, &before, &before.changed(&shown))? || hides_change)
}

/// If the user's record hides this field of the terminal's own profile, applies `change` to the `hidden` value instead,
/// and clears `change`.
fn divert<T>(change: &mut Option<T>, hidden: &mut Option<T>) {
    if change.is_some() && hidden.is_some() {
        *hidden = change.take();
    }
}

pub(super) fn overlay_of(txn: &Txn<'_>, no: TerminalNo) -> Result<Option<OverlayRow>, StoreError> {
    if txn.agreed.has_records { txn.read(&keys::overlay(no)) } else { Ok(None) }
}

/// Replaces a terminal's stored profile, and returns whether the new one differs.
pub(super) fn store(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    before: &Profile,
    after: &Profile,
) -> Result<bool, StoreError> {
    if after == before {
        return Ok(false);
    }
    if after.quiet_hours.is_some_and(|hours| !hours.is_off()) {
        quiet_flag::set(txn, app);
    }
    let (old, new) = (index_entries(before), index_entries(after));
    for entry in old.iter().filter(|entry| !new.contains(entry)) {
        index(txn, app, no, entry, false)?;
    }
    for entry in new.iter().filter(|entry| !old.contains(entry)) {
        index(txn, app, no, entry, true)?;
    }
    if *after == Profile::default() {
        txn.delete(keys::profile(no));
    } else {
        txn.put(keys::profile(no), after);
    }
    Ok(true)
}

/// Removes the profile of a deleted terminal.
pub(super) fn forget(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    if overlay_of(txn, no)?.is_some() {
        txn.delete(keys::overlay(no));
    }
    let before = of(txn, no)?;
    store(txn, app, no, &before, &Profile::default()).map(drop)
}

type IndexEntry = (ProfileField, Vec<u8>);

fn index_entries(profile: &Profile) -> Vec<IndexEntry> {
    let languages = profile.language.iter().flat_map(|language| fallbacks(language));
    let zone = profile.time_zone.clone().map(|zone| (ProfileField::TimeZone, zone.into_bytes()));
    let hours = profile.quiet_hours.map(|hours| (ProfileField::QuietHours, encode(hours)));
    languages.map(|tag| (ProfileField::Language, tag.into_bytes())).chain(zone).chain(hours).collect()
}

fn index(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    (field, value): &IndexEntry,
    has_value: bool,
) -> Result<(), StoreError> {
    let set = txn.set_mut(keys::profile_index(app, *field, no.block(), value))?;
    let was_empty = set.is_empty();
    if has_value {
        set.insert(no.0);
    } else {
        set.remove(no.0);
    }
    if set.is_empty() == was_empty || *field == ProfileField::Language {
        return Ok(());
    }
    let key = keys::profile_value(app, *field, value);
    let blocks = txn.read::<u32>(&key)?.unwrap_or(0);
    match if has_value { blocks + 1 } else { blocks.saturating_sub(1) } {
        0 => txn.delete(key),
        blocks => txn.put(key, &blocks),
    }
    Ok(())
}

/// Changes an app's defaults. There is no default language, because every push has a default text.
pub(crate) fn set_defaults(
    txn: &mut Txn<'_>,
    app: AppId,
    change: ProfileChange,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let mut row = defaults(txn, app)?;
    if let Some(zone) = change.time_zone {
        row.time_zone = zone.unwrap_or_else(|| ProfileDefaults::default().time_zone);
    }
    if let Some(hours) = change.quiet_hours {
        row.quiet_hours = hours.filter(|hours| !hours.is_off());
    }
    if row.quiet_hours.is_some() {
        quiet_flag::set(txn, app);
    }
    txn.put(keys::profile_defaults(app), &row);
    Ok(Applied::Done)
}
