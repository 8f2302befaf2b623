//! When API tokens were used, until the leader writes it down: a call costs no log write.

use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{Mutex, MutexGuard, PoisonError},
};

use cluster_proto::access::TokenRow;

/// Tokens between two writes. Beyond, the use of a further one is noted when it comes again.
const TOKENS_MAX: usize = 65_536;

/// By id.
#[derive(Debug, Default)]
pub(crate) struct Uses(Mutex<BTreeMap<String, TokenRow>>);

impl Uses {
    /// `row` is asked for only at the first use since the last write.
    pub(crate) fn note(&self, id: &str, now_s: u64, row: impl FnOnce() -> TokenRow) {
        let mut uses = self.lock();
        if let Some(known) = uses.get_mut(id) {
            known.used_s = now_s;
        } else if uses.len() < TOKENS_MAX {
            uses.insert(id.to_owned(), TokenRow { used_s: now_s, ..row() });
        }
    }

    pub(crate) fn get(&self, id: &str) -> Option<TokenRow> {
        self.lock().get(id).cloned()
    }

    /// The first of those whose ids come after `after`.
    pub(crate) fn page(&self, after: &str, limit: usize) -> Vec<TokenRow> {
        let uses = self.lock();
        uses.range::<str, _>((Bound::Excluded(after), Bound::Unbounded))
            .take(limit)
            .map(|(_, row)| row.clone())
            .collect()
    }

    /// These are in the tables; what was used again meanwhile stays.
    pub(crate) fn written(&self, rows: &[TokenRow]) {
        let mut uses = self.lock();
        for row in rows {
            if uses.get(&row.id) == Some(row) {
                uses.remove(&row.id);
            }
        }
    }

    pub(crate) fn forget_expired(&self, now_s: u64) {
        self.lock().retain(|_, row| now_s < row.expires_s);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, TokenRow>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
