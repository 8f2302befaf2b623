//! Caches the numbers of registered terminals that pushes address by id.
//!
//! The row cache has them too, but a lookup there causes several CPU cache misses.

use cluster_proto::{AppId, TerminalId, TerminalNo};

/// The maximum number of cached terminals, which fill a hash table of 4 MiB. At the limit the cache is cleared.
const LEN_MAX: usize = if cfg!(debug_assertions) { 56 } else { 114_688 };

/// The app and number of terminals, by id. If several apps use the same id, only the terminal added last is cached.
#[derive(Debug, Default)]
pub(crate) struct Numbers(foldhash::HashMap<TerminalId, (AppId, TerminalNo)>);

impl Numbers {
    #[inline]
    pub(crate) fn get(&self, app: AppId, id: &TerminalId) -> Option<TerminalNo> {
        self.0.get(id).filter(|(owner, _)| *owner == app).map(|(_, no)| *no)
    }

    pub(crate) fn remember(&mut self, app: AppId, id: &TerminalId, no: TerminalNo) {
        debug_assert!(no.is_registered());
        if self.0.len() >= LEN_MAX {
            self.0.clear();
        }
        self.0.insert(id.clone(), (app, no));
    }

    /// Invalidates an id. Must be called when a terminal is deleted; until then, a registered terminal keeps its
    /// number.
    pub(crate) fn forget(&mut self, id: &TerminalId) {
        self.0.remove(id);
    }
}
