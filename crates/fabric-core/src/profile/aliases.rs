//! Looks up the canonical names of languages and time zones.

use std::{collections::BTreeMap, sync::LazyLock};

/// Canonical names by their aliases in lower case.
type Aliases = BTreeMap<String, &'static str>;

pub(super) static LANGUAGES: LazyLock<Aliases> = LazyLock::new(|| parse(include_str!("languages.txt")));
pub(super) static ZONES: LazyLock<Aliases> = LazyLock::new(|| parse(include_str!("zones.txt")));

fn parse(table: &'static str) -> Aliases {
    let rows = table.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '));
    rows.flat_map(|(name, aliases)| aliases.split(' ').map(move |alias| (alias.to_ascii_lowercase(), name)))
        .collect()
}
