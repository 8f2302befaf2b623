//! Warns about aliases, tags and labels that may exist in two Unicode spellings.
//!
//! Such names are not merged: a back-end may have two accounts with them, and neither may get the other's pushes. Of
//! two spellings, at least one is not in composed form (NFC). So a request gets a warning if it has such a name, or if
//! the tables have such a variant of one of its names.

use cluster_proto::{
    AppId, Audience,
    campaign::{PushLabel, PushLabels},
    command::{AttributeChange, NewTerminal, ValueChange},
};
use fabric_core::unicode::is_composed;
use tables::Tables;

/// Of one request, so many names are looked up in the tables.
const LOOKUPS_MAX: usize = 100;

#[derive(Clone, Copy)]
enum Name<'a> {
    Alias(&'a str),
    Tag(&'a str, &'a str),
    Label(&'a PushLabel),
}

impl<'a> Name<'a> {
    fn texts(self) -> [&'a str; 2] {
        match self {
            Self::Alias(alias) => [alias, ""],
            Self::Tag(key, value) => [key, value],
            Self::Label(label) => [&label.key, &label.value],
        }
    }

    /// With escapes, since the spellings look alike.
    fn described(self) -> String {
        let [first, second] = self.texts().map(str::escape_default);
        match self {
            Self::Alias(_) => format!("the alias \"{first}\""),
            Self::Tag(..) => format!("the tag \"{first}={second}\""),
            Self::Label(_) => format!("the label \"{first}={second}\""),
        }
    }

    fn has_variant(self, tables: &Tables, app: AppId) -> bool {
        match self {
            Self::Alias(alias) => tables.has_alias_variant(app, alias),
            Self::Tag(key, value) => tables.has_tag_variant(app, key, value),
            Self::Label(label) => tables.has_label_variant(app, label),
        }
    }
}

/// About the audience and the labels of a push.
pub(super) fn of_push(
    tables: &Tables,
    app: AppId,
    audience: &Audience,
    labels: Option<&PushLabels>,
) -> Vec<String> {
    let mut names: Vec<_> = labels.iter().flat_map(|labels| &labels.0).map(Name::Label).collect();
    collect(audience, &mut names);
    of_names(tables, app, &names)
}

/// About an update of the terminals of an audience.
pub(super) fn of_update(
    tables: &Tables,
    app: AppId,
    audience: &Audience,
    change: &AttributeChange,
    values: &ValueChange,
) -> Vec<String> {
    let tags = change.set.iter().chain(&values.add).chain(&values.remove);
    let mut names: Vec<_> = tags.map(|(key, value)| Name::Tag(key, value)).collect();
    names.extend(change.remove.iter().map(|key| Name::Tag(key, "")));
    names.extend(change.alias.as_deref().map(Name::Alias));
    collect(audience, &mut names);
    of_names(tables, app, &names)
}

/// About a terminal that is being registered. Registrations come by the million, so the tables are not read.
pub(super) fn of_terminal(terminal: &NewTerminal) -> Option<String> {
    let tags = terminal.tags.iter().flatten().map(|(key, value)| Name::Tag(key, value));
    not_composed(tags.chain(terminal.alias.as_deref().map(Name::Alias)))
}

pub(super) fn of_user(alias: &str, tags: &[(String, String)]) -> Option<String> {
    not_composed(tags.iter().map(|(key, value)| Name::Tag(key, value)).chain([Name::Alias(alias)]))
}

fn collect<'a>(audience: &'a Audience, names: &mut Vec<Name<'a>>) {
    match audience {
        Audience::Aliases(all) => {
            names.extend(all.iter().filter(|it| !it.is_ascii()).map(|it| Name::Alias(it)))
        }
        Audience::Tag { key, value } => names.push(Name::Tag(key, value)),
        Audience::Compared(comparison) => names.push(Name::Tag(&comparison.key, &comparison.bound)),
        Audience::Campaign(label, _) => names.push(Name::Label(label)),
        Audience::And(members) | Audience::Or(members) => members.iter().for_each(|it| collect(it, names)),
        Audience::HasTag(key) => names.push(Name::Tag(key, "")),
        Audience::Not(member) | Audience::Users(member) => collect(member, names),
        _ => {}
    }
}

/// One warning at most.
fn of_names(tables: &Tables, app: AppId, names: &[Name<'_>]) -> Vec<String> {
    let stored = || {
        let beyond_ascii = names.iter().filter(|name| !name.texts().iter().all(|text| text.is_ascii()));
        let name = beyond_ascii.take(LOOKUPS_MAX).find(|name| name.has_variant(tables, app))?;
        Some(format!(
            "{} is also stored in another Unicode spelling, which counts as another name: store all names in NFC",
            name.described()
        ))
    };
    not_composed(names.iter().copied()).or_else(stored).into_iter().collect()
}

fn not_composed<'a>(mut names: impl Iterator<Item = Name<'a>>) -> Option<String> {
    let name = names.find(|name| !name.texts().into_iter().all(is_composed))?;
    Some(format!(
        "{} is not in Unicode's composed form, and does not match the usual spelling that looks the same: \
         normalise names to NFC",
        name.described()
    ))
}
