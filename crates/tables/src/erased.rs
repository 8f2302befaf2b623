//! Recognises erased users in stored data.
//!
//! Nothing indexes pushes, events or audit records by user. So an erasure only stores the name, readers hide what matches
//! it, and a [sweep](crate::spanning::sweep) that all recent erasures share removes that data and then the name.

use std::{borrow::Cow, collections::BTreeSet, ops::Range};

use cluster_proto::{
    AppId, Audience, PushId, TerminalId,
    audit::AuditRow,
    erasure::{ErasedRow, SweepRow},
    provenance::{AudienceText, Provenance, WrittenAudience},
    user::RECORD_ACTION,
};

use crate::storage::{
    db::{Read, read},
    error::StoreError,
    keys,
};

/// Replaces a name in a text.
const PLACEHOLDER: &str = "\"(erased)\"";

/// The unfinished erasures of an app that has some.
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

    /// Returns whether the user whom a push calls by this name is erased.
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
        provenance: &Provenance<'_>,
    ) -> Result<bool, StoreError> {
        let audience = match &provenance.request.audience {
            WrittenAudience::Whole(audience) => Cow::Borrowed(&**audience),
            WrittenAudience::Text(written) => match fabric_core::audience::parse(&written.text) {
                Ok(mut audience) if !written.is_cut => {
                    remove_aliases(&mut audience, |name| name == PLACEHOLDER.trim_matches('"'));
                    Cow::Owned(audience)
                }
                _ => return Ok(false),
            },
        };
        self.has_all(tables, push, &audience)
    }

    fn has_all(self, tables: &impl Read, push: PushId, audience: &Audience) -> Result<bool, StoreError> {
        let of_member = |member| self.has_all(tables, push, member);
        match audience {
            Audience::Aliases(names) => all(names, |name| self.has_user(tables, push, name)),
            Audience::Terminals(ids) | Audience::Known(ids) => {
                all(ids, |id| Ok(self.terminal(tables, id)?.is_some_and(|row| push <= row.push)))
            }
            // An earlier erasure may have emptied some members.
            Audience::Or(members) => {
                let nobody = Audience::Not(Box::new(Audience::All));
                let left: Vec<_> = members.iter().filter(|member| **member != nobody).collect();
                all(&left, |member| self.has_all(tables, push, member))
            }
            Audience::And(members) => {
                Ok(!members.is_empty() && !all(members, |member| Ok(!of_member(member)?))?)
            }
            Audience::Users(member) => of_member(member),
            _ => Ok(false),
        }
    }

    /// Removes the erased users from a push's audience, and returns whether it had any.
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
                let Some(text) = redacted(&written.text, |name| self.has_user(tables, push, name))? else {
                    return Ok(false);
                };
                *written = Cow::Owned(AudienceText { text, is_cut: written.is_cut });
                Ok(true)
            }
        }
    }

    /// Replaces the erased users in a record, and returns whether it had any.
    pub(crate) fn redact_record(self, tables: &impl Read, row: &mut AuditRow) -> Result<bool, StoreError> {
        let is_erased =
            |name: &str| Ok(self.user(tables, name)?.is_some_and(|erased| row.no <= erased.command));
        let what = &row.act.what;
        let text = match row.act.action.as_str() {
            RECORD_ACTION => is_erased(what)?.then(|| PLACEHOLDER.to_owned()),
            // These list their names without quotes.
            "opt-out.add" | "opt-out.remove" => {
                let name_at = |(at, term): (usize, &str)| {
                    let name = what[at + term.len()..].split(", ").next().unwrap_or_default();
                    (at + term.len()..at + term.len() + name.len(), name.to_owned())
                };
                let is_item = |(at, _): &(usize, &str)| *at == 0 || what[..*at].ends_with(' ');
                let mut names: Vec<_> = what.match_indices("alias:").filter(is_item).map(name_at).collect();
                names.dedup_by_key(|(place, _)| place.end);
                replaced(what, names, is_erased)?
            }
            _ => redacted(what, is_erased)?,
        };
        Ok(text.map(|text| row.act.what = text).is_some())
    }
}

/// Unlike [`Iterator::all`], returns `false` for no items.
fn all<'a, T>(items: &'a [T], holds: impl Fn(&'a T) -> Result<bool, StoreError>) -> Result<bool, StoreError> {
    for item in items {
        if !holds(item)? {
            return Ok(false);
        }
    }
    Ok(!items.is_empty())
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

/// Returns a text without the names for which `is_erased` holds, or `None` if it has none.
fn redacted(
    text: &str,
    is_erased: impl Fn(&str) -> Result<bool, StoreError>,
) -> Result<Option<String>, StoreError> {
    replaced(text, names_in(text), is_erased)
}

fn replaced(
    text: &str,
    names: Vec<(Range<usize>, String)>,
    is_erased: impl Fn(&str) -> Result<bool, StoreError>,
) -> Result<Option<String>, StoreError> {
    let mut result = None;
    for (place, name) in names.into_iter().rev() {
        if is_erased(&name)? {
            result.get_or_insert_with(|| text.to_owned()).replace_range(place, PLACEHOLDER);
        }
    }
    Ok(result)
}

/// Returns the values after each `alias:` and `user:` in a text that may be cut off, with their places.
pub(crate) fn names_in(text: &str) -> Vec<(Range<usize>, String)> {
    let after_term = |at: usize| {
        let ends_with = |term: &str| {
            at.checked_sub(term.len())
                .and_then(|start| text.get(start..at))
                .is_some_and(|word| word.eq_ignore_ascii_case(term))
        };
        ends_with("alias") || ends_with("user")
    };
    let (mut names, mut at) = (Vec::new(), 0);
    while let Some(colon) = text[at..].find(':').map(|offset| at + offset) {
        at = colon + 1;
        while after_term(colon) {
            let start = text.len() - text[at..].trim_start().len();
            let (len, name) = value(&text[start..]);
            at = start + len;
            names.push((start..at, name));
            match text[at..].trim_start().strip_prefix(',') {
                Some(rest) => at = text.len() - rest.len(),
                None => break,
            }
        }
    }
    names
}

/// Returns the length and the content of the bare or quoted value at the start of a text.
fn value(text: &str) -> (usize, String) {
    let Some(quoted) = text.strip_prefix('"') else {
        let len = text.find(|c: char| c.is_whitespace() || "(),".contains(c)).unwrap_or(text.len());
        // An audit record continues after a semicolon and a space.
        let bare = text[..len]
            .strip_suffix(';')
            .filter(|_| text[len..].starts_with(" label "))
            .unwrap_or(&text[..len]);
        return (bare.len(), bare.to_owned());
    };
    let (mut name, mut chars) = (String::new(), quoted.char_indices());
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return (at + 2, name),
            '\\' => name.extend(chars.next().map(|(_, escaped)| escaped)),
            _ => name.push(c),
        }
    }
    (text.len(), name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_after_alias_or_user_are_replaced() {
        let without = |text: &str, name: &str| {
            redacted(text, |other| Ok(other == name)).unwrap().map(|it| it.replace(PLACEHOLDER, "X"))
        };
        assert_eq!(
            without("alias:7,70, 7 or (user:7) or delivered:7", "7").unwrap(),
            "alias:X,70, X or (user:X) or delivered:7"
        );
        assert_eq!(without(r#"to alias:"a \"b\"",c"#, "a \"b\"").unwrap(), "to alias:X,c");
        assert_eq!(without("to alias:a,b; label c=d", "b").unwrap(), "to alias:a,X; label c=d");
        assert_eq!(without("alias:é:1 set a=b", "é:1").unwrap(), "alias:X set a=b");
        assert_eq!(without(r#"(alias:a"b,c)"#, "a\"b").unwrap(), "(alias:X,c)");
        assert_eq!(without("push 7: tag:a=7 alias:", "7"), None);
    }
}
