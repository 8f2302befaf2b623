//! Caches the registered terminals of aliases that pushes are addressed to. Reading them takes a database scan.

use std::hash::{Hash, Hasher};

use cluster_proto::{AppId, TerminalSet, rows::InlineText};
use foldhash::fast::RandomState;
use indexmap::{Equivalent, IndexMap};

/// The maximum number of cached aliases. They take about 25 MiB if users have up to three devices, and at most 120 MiB.
/// At the limit, a new alias replaces another.
const LEN_MAX: usize = if cfg!(debug_assertions) { 8 } else { 229_376 };
/// An alias is not cached if it has more terminals than this, or is longer than `ALIAS_LEN_MAX` bytes.
const DEVICES_MAX: u64 = 6;
const ALIAS_LEN_MAX: usize = 96;

#[derive(Debug, Default)]
pub(crate) struct Devices {
    by_alias: IndexMap<(AppId, InlineText), TerminalSet, RandomState>,
    /// The index of the entry that was evicted last. Evictions cycle through the indexes.
    victim: usize,
}

/// A key that borrows its alias.
struct Name<'a>(AppId, &'a str);

impl Hash for Name<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.0, self.1.as_bytes()).hash(state);
    }
}

impl Equivalent<(AppId, InlineText)> for Name<'_> {
    fn equivalent(&self, (app, alias): &(AppId, InlineText)) -> bool {
        self.0 == *app && self.1.as_bytes() == alias.as_bytes()
    }
}

impl Devices {
    #[inline]
    pub(crate) fn get(&self, app: AppId, alias: &str) -> Option<&TerminalSet> {
        self.by_alias.get(&Name(app, alias))
    }

    pub(crate) fn remember(&mut self, app: AppId, alias: &str, terminals: &TerminalSet) {
        if terminals.len() > DEVICES_MAX || alias.len() > ALIAS_LEN_MAX {
            return;
        }
        if self.by_alias.len() >= LEN_MAX {
            self.victim = (self.victim + 1) % LEN_MAX;
            self.by_alias.swap_remove_index(self.victim);
        }
        self.by_alias.insert((app, alias.into()), terminals.clone());
    }

    /// Invalidates an alias. Must be called when a terminal gets or loses it.
    pub(crate) fn forget(&mut self, app: AppId, alias: &str) {
        self.by_alias.swap_remove(&Name(app, alias));
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::TerminalNo;

    use super::*;

    #[test]
    fn an_alias_with_many_terminals_or_bytes_is_not_cached() {
        let is_cached = |terminals: u64, len: usize| {
            let (mut devices, alias) = (Devices::default(), "a".repeat(len));
            devices.remember(AppId::DEFAULT, &alias, &(1..=terminals as u32).map(TerminalNo).collect());
            devices.get(AppId::DEFAULT, &alias).is_some()
        };
        assert!(is_cached(DEVICES_MAX, ALIAS_LEN_MAX));
        assert!(!is_cached(DEVICES_MAX + 1, 1));
        assert!(!is_cached(1, ALIAS_LEN_MAX + 1));
    }
}
