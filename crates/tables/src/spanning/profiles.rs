//! Applies the commands that change profiles, alone or together with tags and aliases.
//!
//! A profile is changed after the alias, because a change of user may remove the quiet hours.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, TerminalId, TerminalNo, TerminalSet,
    command::{AttributeChange, NewTerminal, ValueChange},
    limits::TAGS_MAX,
    profile::{ProfileChange, Registration},
    rows::{Attributes, TerminalRow},
};

use super::terminals;
use crate::{
    Applied, Refusal, app,
    storage::{error::StoreError, keys, txn::Txn},
    terminal::{numbers, overlay, profile, registry, sign_ins},
};

/// Registers all terminals, or none.
pub(crate) fn register(
    txn: &mut Txn<'_>,
    app: AppId,
    mut all: Vec<Registration>,
) -> Result<Applied, StoreError> {
    let checked = profile::check(txn, app, all.iter().map(|one| &one.profile))?;
    if let Err(refusal) = checked.and(merge_tags(txn, app, &mut all)?) {
        return Ok(Applied::Refused(refusal));
    }
    let (new, changes): (Vec<_>, Vec<_>) = all.into_iter().map(|one| (one.terminal, one.profile)).unzip();
    let applied = terminals::register(txn, app, &new)?;
    if let Applied::Registered { nos, .. } = &applied {
        for (no, change) in nos.iter().zip(&changes) {
            profile::change(txn, app, *no, change)?;
        }
    }
    Ok(applied)
}

/// Adds to each registration with `merges_tags` the terminal's existing tags whose keys it does not set. Refuses if a
/// terminal would have too many.
fn merge_tags(
    txn: &Txn<'_>,
    app: AppId,
    all: &mut [Registration],
) -> Result<Result<(), Refusal>, StoreError> {
    if !all.iter().any(|one| one.merges_tags) {
        return Ok(Ok(()));
    }
    // A command may name a terminal several times.
    let mut latest = BTreeMap::<TerminalId, Attributes>::new();
    for Registration { terminal, merges_tags, .. } in all {
        let before = inherited(txn, app, terminal, latest.remove(&terminal.id))?;
        if *merges_tags && let Some(tags) = &mut terminal.tags {
            let mut kept = before.tags.clone();
            kept.retain(|(key, _)| tags.iter().all(|(given, _)| given != key));
            tags.extend(kept);
            tags.sort();
            if tags.len() > TAGS_MAX {
                return Ok(Err(Refusal::TooManyMergedTags(terminal.id.to_string())));
            }
        }
        latest.insert(terminal.id.clone(), registry::given(terminal, &before));
    }
    Ok(Ok(()))
}

/// Returns the attributes to which a registration is applied: `earlier`, or else the stored ones. If the registration
/// changes the terminal's user, the tags from the previous user's sign-in are left out.
fn inherited(
    txn: &Txn<'_>,
    app: AppId,
    terminal: &NewTerminal,
    earlier: Option<Attributes>,
) -> Result<Attributes, StoreError> {
    let Some(no) = numbers::find(txn, app, &terminal.id)? else { return Ok(earlier.unwrap_or_default()) };
    let stored =
        txn.read::<TerminalRow>(&keys::terminal(no))?.map(|row| overlay::own(txn, no, &row.attributes));
    let stored = stored.transpose()?;
    sign_ins::inherited(txn, no, &earlier.or(stored).unwrap_or_default(), terminal.alias.as_deref())
}

/// Changes the attributes and profiles of terminals. A terminal that would get too many tags is left unchanged,
/// including its profile.
pub(crate) fn update(
    txn: &mut Txn<'_>,
    app: AppId,
    terminals: &TerminalSet,
    (attributes, values): &(AttributeChange, ValueChange),
    change: &ProfileChange,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    if let Err(refusal) = profile::check(txn, app, [change])? {
        return Ok(Applied::Refused(refusal));
    }
    let has_attributes = *attributes != AttributeChange::default() || *values != ValueChange::default();
    let (mut changed, mut full) = (0, 0);
    for no in registry::registered_of(txn, app, terminals)? {
        let outcome = has_attributes
            .then(|| registry::change_values(txn, app, &TerminalSet::one(no), attributes, values))
            .transpose()?;
        if matches!(outcome, Some(Applied::Changed { full: 1, .. })) {
            full += 1;
        } else if profile::change(txn, app, no, change)?
            || matches!(outcome, Some(Applied::Changed { changed: 1, .. }))
        {
            changed += 1;
        }
    }
    Ok(Applied::Changed { changed, full, next: None })
}

/// Stores the profile changes that terminals have reported. A terminal cannot report quiet hours, so the
/// app's limit on distinct quiet hours is not checked.
pub(crate) fn record(
    txn: &mut Txn<'_>,
    app: AppId,
    reports: &[(TerminalNo, ProfileChange)],
) -> Result<Applied, StoreError> {
    let registered = registry::registered_of(txn, app, &reports.iter().map(|(no, _)| *no).collect())?;
    for (no, change) in reports.iter().filter(|(no, _)| registered.binary_search(no).is_ok()) {
        profile::change(txn, app, *no, change)?;
    }
    Ok(Applied::Done)
}
