//! Names a table or key of the file, and quotes text as TOML.

use std::fmt;

use crate::cli::output::is_hidden;

/// The names that lead to a table or key. A login step is `logins` and its name, and an item of a list is `KEY[INDEX]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct KeyPath(pub Vec<String>);

impl KeyPath {
    pub(super) fn of(names: &[&str]) -> Self {
        Self(names.iter().map(|name| (*name).to_owned()).collect())
    }

    /// Appends one name, which may contain dots.
    pub(super) fn child(&self, name: &str) -> Self {
        self.then(&Self::of(&[name]))
    }

    /// Appends a key of the schema, whose dots separate names.
    pub(super) fn dotted(&self, key: &str) -> Self {
        self.then(&Self(key.split('.').map(str::to_owned).collect()))
    }

    pub(super) fn then(&self, rest: &Self) -> Self {
        Self([&self.0[..], &rest.0[..]].concat())
    }

    /// Returns the path of an item of the list at this path.
    pub(super) fn item(&self, index: usize) -> Self {
        let mut item = self.clone();
        if let Some(last) = item.0.last_mut() {
            *last = format!("{last}[{index}]");
        }
        item
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.0.iter().map(String::as_str).collect()
    }

    /// Returns whether a table holds separate settings, each of which is kept if the file omits its key. Every other
    /// table describes its subject completely.
    pub(super) fn has_separate_keys(&self) -> bool {
        matches!(self.names()[..], ["settings"] | ["apps", _])
    }
}

impl fmt::Display for KeyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |name: &String| if is_bare(name) { name.clone() } else { quote(name) };
        f.write_str(&self.0.iter().map(name).collect::<Vec<_>>().join("."))
    }
}

/// Returns whether a name needs no quotes.
pub(super) fn is_bare(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
}

/// Returns a basic string. The `toml` crate prefers literal strings, which cannot hold the escapes that the output of the
/// command line uses for invisible characters.
pub(super) fn quote(text: &str) -> String {
    format!("\"{}\"", escape(text))
}

pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '"' | '\\' => escaped.extend(['\\', character]),
            _ if is_hidden(character) => escaped += &format!("\\u{:04x}", u32::from(character)),
            _ => escaped.push(character),
        }
    }
    escaped
}
