//! Lays the record of a terminal's user over the terminal's own tags and profile.
//!
//! The terminal's rows and all indexes hold the combined values, so readers need not know about records. A change of
//! attributes starts from the terminal's [own] values, and ends with [`apply`].

use cluster_proto::{
    AppId, TerminalNo,
    profile::{Profile, ProfileChange},
    rows::{Attributes, TerminalRow},
    user::{OverlayRow, UserRecord},
};

use super::profile;
use crate::{
    Tables,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns a terminal's tags, including those from its user's record, sorted.
    pub fn tags_of(&self, no: TerminalNo) -> Vec<(String, String)> {
        let row = self.query(|view| read::<TerminalRow>(view, &keys::terminal(no)));
        row.map(|row| row.attributes.tags).unwrap_or_default()
    }

    /// Returns a terminal's own tags, given its stored `tags`: removes those from its user's record, and restores the
    /// own tags that the record hides.
    pub fn own_tags(&self, no: TerminalNo, tags: Vec<(String, String)>) -> Vec<(String, String)> {
        match self.query(|view| read(view, &keys::overlay(no))) {
            Some(row) => uncovered(tags, row),
            None => tags,
        }
    }
}

/// Returns a terminal's own attributes, given the stored ones.
pub(crate) fn own(txn: &Txn<'_>, no: TerminalNo, stored: &Attributes) -> Result<Attributes, StoreError> {
    let Attributes { mut tags, alias } = stored.clone();
    if let Some(row) = profile::overlay_of(txn, no)? {
        tags = uncovered(tags, row);
    }
    Ok(Attributes { tags, alias })
}

fn uncovered(mut tags: Vec<(String, String)>, row: OverlayRow) -> Vec<(String, String)> {
    tags.retain(|(key, _)| !row.tag_keys.contains(key));
    tags.extend(row.hidden_tags);
    tags.sort();
    tags
}

/// Lays the user's record over a terminal's `own` attributes, and returns the attributes to store. Also stores the
/// terminal's combined profile.
pub(super) fn apply(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    own: Attributes,
) -> Result<Attributes, StoreError> {
    if !txn.agreed.has_records {
        return Ok(own);
    }
    let record = own.alias.as_ref().map(|alias| txn.read::<UserRecord>(&keys::record(app, alias)));
    let (before, record) = (profile::overlay_of(txn, no)?, record.transpose()?.flatten());
    if before.is_none() && record.is_none() {
        return Ok(own);
    }
    let UserRecord { tags: mut shown, profile: theirs } = record.unwrap_or_default();
    let mut tag_keys: Vec<_> = shown.iter().map(|(key, _)| key.clone()).collect();
    tag_keys.dedup();
    let (hidden_tags, kept) = own.tags.into_iter().partition::<Vec<_>, _>(|(key, _)| tag_keys.contains(key));
    shown.extend(kept);
    shown.sort();

    let stored = profile::of(txn, no)?;
    let ours = stored.changed(&before.unwrap_or_default().hidden_profile);
    let hidden_profile = ProfileChange {
        language: theirs.language.is_some().then(|| ours.language.clone()),
        time_zone: theirs.time_zone.is_some().then(|| ours.time_zone.clone()),
        quiet_hours: theirs.quiet_hours.is_some().then_some(ours.quiet_hours),
    };
    let combined = Profile {
        language: theirs.language.or(ours.language),
        time_zone: theirs.time_zone.or(ours.time_zone),
        quiet_hours: theirs.quiet_hours.or(ours.quiet_hours),
    };
    profile::store(txn, app, no, &stored, &combined)?;
    match (OverlayRow { tag_keys, hidden_tags, hidden_profile }) {
        row if row == OverlayRow::default() => txn.delete(keys::overlay(no)),
        row => txn.put(keys::overlay(no), &row),
    }
    Ok(Attributes { tags: shown, alias: own.alias })
}
