//! Recognises erased users in stored data.
//!
//! No index leads from a user to their pushes, events or audit records. So an erasure stores the user's alias and
//! terminal ids, and readers hide the data that matches them. Later, one [sweep](crate::spanning::sweep) for all recent
//! erasures removes that data, and then the aliases and ids.

pub(crate) mod text;

use std::{borrow::Cow, collections::BTreeSet};

use cluster_proto::{
    AppId, Audience, PushId, TerminalId,
    audit::AuditRow,
    erasure::{ErasedRow, SweepRow},
    provenance::{AudienceText, Provenance, WrittenAudience},
    user::RECORD_ACTION,
};

use self::text::{Candidate, PLACEHOLDER};
use crate::storage::{
    db::{Read, read},
    error::StoreError,
    keys,
    value::Stored as _,
};

/// The most erased aliases that are compared with a truncated name. If this many begin with the name, the
/// name counts as erased. Apply depends on this.
const COMPLETIONS_MAX: usize = 64;

/// Says whose devices a push went to, according to the history of their users. The work is bounded by `named`, the
/// number of terminals that the audience names.
pub(crate) trait FormerUsers {
    /// Returns whether every terminal of the audience had a user who has since been erased. The terminal may have
    /// another user now, or be deleted.
    fn are_all_erased(&self, tables: &impl Read, named: usize) -> Result<bool, StoreError>;

    /// Returns whether a terminal of the audience had a user who left it before the erasure, and is not erased.
    fn is_any_kept(&self, tables: &impl Read, named: usize) -> Result<bool, StoreError>;
}

/// An app that has unfinished erasures. The methods look up its erased users and terminals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Erased(AppId);

impl Erased {
    pub(crate) fn of(tables: &impl Read, app: AppId) -> Result<Option<Self>, StoreError> {
        Ok(read::<SweepRow>(tables, &keys::sweep(app))?.and_then(|row| row.due_ms).map(|_| Self(app)))
    }

    fn user(self, tables: &impl Read, alias: &str) -> Result<Option<ErasedRow>, StoreError> {
        read(tables, &keys::erased_user(self.0, alias))
    }

    fn terminal(self, tables: &impl Read, id: &TerminalId) -> Result<Option<ErasedRow>, StoreError> {
        read(tables, &keys::erased_terminal(self.0, id.as_str()))
    }

    /// Returns whether a candidate can be the alias of an erased user. `covers` says whether an erasure applies to the
    /// text in which the candidate was found.
    fn has_name(
        self,
        tables: &impl Read,
        candidate: &Candidate,
        covers: impl Fn(ErasedRow) -> bool,
    ) -> Result<bool, StoreError> {
        if !candidate.is_cut {
            return Ok(self.user(tables, &candidate.name)?.is_some_and(covers));
        }
        let (mut is_erased, mut left) = (false, COMPLETIONS_MAX);
        tables.scan_prefix(&keys::erased_user(self.0, &candidate.name), &mut |key, bytes| {
            left -= 1;
            is_erased = left == 0 || covers(ErasedRow::decode(key, bytes)?);
            Ok(!is_erased)
        })?;
        Ok(is_erased)
    }

    /// Returns whether the user with this alias was erased after `push` was accepted.
    pub(crate) fn has_user(self, tables: &impl Read, push: PushId, alias: &str) -> Result<bool, StoreError> {
        Ok(self.user(tables, alias)?.is_some_and(|row| push <= row.push))
    }

    pub(crate) fn has_event(
        self,
        tables: &impl Read,
        id: u64,
        terminal: &TerminalId,
    ) -> Result<bool, StoreError> {
        Ok(self.terminal(tables, terminal)?.is_some_and(|row| id <= row.event))
    }

    /// Returns whether a push can only have been for erased users.
    pub(crate) fn has_push(
        self,
        tables: &impl Read,
        push: PushId,
        provenance: Option<&Provenance<'_>>,
        former: &impl FormerUsers,
    ) -> Result<bool, StoreError> {
        let audience = match provenance.map(|it| &it.request.audience) {
            Some(WrittenAudience::Whole(audience)) => Cow::Borrowed(&**audience),
            Some(WrittenAudience::Text(written)) => match fabric_core::audience::parse(&written.text) {
                Ok(mut audience) if !written.is_cut => {
                    remove_aliases(&mut audience, |name| name == PLACEHOLDER.trim_matches('"'));
                    Cow::Owned(audience)
                }
                _ => return Ok(false),
            },
            // A push from below level 8 has no record of its audience, and no fallback for users without a device.
            None => return former.are_all_erased(tables, 0),
        };
        self.has_all(tables, push, &audience, former)
    }

    fn has_all(
        self,
        tables: &impl Read,
        push: PushId,
        audience: &Audience,
        former: &impl FormerUsers,
    ) -> Result<bool, StoreError> {
        let of_member = |member| self.has_all(tables, push, member, former);
        match audience {
            Audience::Aliases(names) => all(names, |name| self.has_user(tables, push, name)),
            Audience::Terminals(ids) | Audience::Known(ids) => {
                if all(ids, |id| Ok(self.terminal(tables, id)?.is_some_and(|row| push <= row.push)))? {
                    Ok(!former.is_any_kept(tables, ids.len())?)
                } else {
                    former.are_all_erased(tables, ids.len())
                }
            }
            // Skip the members that an earlier erasure has replaced with `not all`.
            Audience::Or(members) => {
                let nobody = Audience::Not(Box::new(Audience::All));
                let left: Vec<_> = members.iter().filter(|member| **member != nobody).collect();
                all(&left, |member| of_member(member))
            }
            Audience::And(members) => {
                Ok(!members.is_empty() && !all(members, |member| Ok(!of_member(member)?))?)
            }
            Audience::Users(member) => of_member(member),
            _ => Ok(false),
        }
    }

    /// Removes the aliases of erased users from a push's audience, and returns whether it had any.
    pub(crate) fn remove_from(
        self,
        tables: &impl Read,
        push: PushId,
        audience: &mut Audience,
    ) -> Result<bool, StoreError> {
        let mut erased = BTreeSet::new();
        for name in aliases(audience) {
            erased.extend(self.has_user(tables, push, name)?.then(|| name.clone()));
        }
        remove_aliases(audience, |name| erased.contains(name));
        Ok(!erased.is_empty())
    }

    /// Like [`Self::remove_from`], for the audience as its sender wrote it.
    pub(crate) fn redact_provenance(
        self,
        tables: &impl Read,
        push: PushId,
        provenance: &mut Provenance<'_>,
    ) -> Result<bool, StoreError> {
        match &mut provenance.request.audience {
            WrittenAudience::Whole(audience) => self.remove_from(tables, push, audience.to_mut()),
            WrittenAudience::Text(written) => {
                let candidates = text::in_expression(&written.text, written.is_cut);
                let is_erased = |it: &Candidate| self.has_name(tables, it, |row| push <= row.push);
                let Some(text) = text::redacted(&written.text, candidates, is_erased)? else {
                    return Ok(false);
                };
                *written = Cow::Owned(AudienceText { text, is_cut: written.is_cut });
                Ok(true)
            }
        }
    }

    /// Replaces the aliases of erased users in an audit record. Returns whether it had any, and about how many rows
    /// were read.
    pub(crate) fn redact_record(
        self,
        tables: &impl Read,
        row: &mut AuditRow,
    ) -> Result<(bool, usize), StoreError> {
        let what = &row.act.what;
        let candidates = match row.act.action.as_str() {
            RECORD_ACTION => vec![Candidate::whole(what)],
            "opt-out.add" | "opt-out.remove" => text::in_list(what),
            _ => text::in_record(what),
        };
        let reads = candidates.len();
        let text = text::redacted(what, candidates, |it| {
            self.has_name(tables, it, |erased| row.no <= erased.command)
        })?;
        Ok((text.map(|text| row.act.what = text).is_some(), reads))
    }
}

/// Returns whether `holds` is true for all items. Unlike [`Iterator::all`], returns `false` for no items.
fn all<'a, T>(items: &'a [T], holds: impl Fn(&'a T) -> Result<bool, StoreError>) -> Result<bool, StoreError> {
    for item in items {
        if !holds(item)? {
            return Ok(false);
        }
    }
    Ok(!items.is_empty())
}

/// Returns about how many names [`Erased::redact_provenance`] looks up.
pub(crate) fn count_names(provenance: &Provenance<'_>) -> usize {
    match &provenance.request.audience {
        WrittenAudience::Whole(audience) => aliases(audience).count(),
        WrittenAudience::Text(written) => text::in_expression(&written.text, written.is_cut).len(),
    }
}

/// Returns the aliases that an audience mentions.
pub(crate) fn aliases(audience: &Audience) -> impl Iterator<Item = &String> {
    audience
        .leaves()
        .into_iter()
        .flat_map(|leaf| if let Audience::Aliases(names) = leaf { &names[..] } else { &[] })
}

pub(crate) fn remove_aliases(audience: &mut Audience, is_removed: impl Fn(&String) -> bool) {
    audience.change_leaves(&mut |leaf, _| {
        let Audience::Aliases(names) = leaf else { return };
        names.retain(|name| !is_removed(name));
        if names.is_empty() {
            *leaf = Audience::Not(Box::new(Audience::All));
        }
    });
}
