//! Remembers in memory when API tokens were last used, so that a call needs no log write. The leader writes these times
//! to the log periodically.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound,
};

use cluster_proto::access::TokenRow;
use parking_lot::{Mutex, MutexGuard};

use crate::account::Account;

/// Tokens between two writes. An app never has more of these places than it leaves free; beyond that, the use of a further
/// token is noted when it comes again.
const TOKENS_MAX: usize = 65_536;
/// Tokens of each app that are noted whatever other apps do.
const OWN_TOKENS: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct TokenUsage(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    by_id: BTreeMap<String, TokenRow>,
    /// How many of those each account has, if any.
    counts: HashMap<Account, usize>,
}

impl Pending {
    fn add(&mut self, row: TokenRow) {
        let held = self.counts.entry(account(&row)).or_default();
        if *held < OWN_TOKENS.max(TOKENS_MAX.saturating_sub(self.by_id.len())) {
            *held += 1;
            self.by_id.insert(row.id.clone(), row);
        }
    }

    fn remove(&mut self, id: &str) {
        let Some(account) = self.by_id.remove(id).as_ref().map(account) else { return };
        match self.counts.get_mut(&account) {
            Some(held) if *held > 1 => *held -= 1,
            _ => drop(self.counts.remove(&account)),
        }
    }
}

fn account(row: &TokenRow) -> Account {
    Account::of(row.app.as_deref(), row.app_id)
}

impl TokenUsage {
    /// `row` is asked for only at the first use since the last write.
    pub(crate) fn note(&self, id: &str, now_s: u64, row: impl FnOnce() -> TokenRow) {
        let mut token_usage = self.lock();
        match token_usage.by_id.get_mut(id) {
            Some(known) => known.used_s = now_s,
            None => token_usage.add(TokenRow { used_s: now_s, ..row() }),
        }
    }

    pub(crate) fn get(&self, id: &str) -> Option<TokenRow> {
        self.lock().by_id.get(id).cloned()
    }

    /// The first of those whose ids come after `after`.
    pub(crate) fn page(&self, after: &str, limit: usize) -> Vec<TokenRow> {
        let token_usage = self.lock();
        token_usage
            .by_id
            .range::<str, _>((Bound::Excluded(after), Bound::Unbounded))
            .take(limit)
            .map(|(_, row)| row.clone())
            .collect()
    }

    /// These are in the tables; what was used again meanwhile stays.
    pub(crate) fn written(&self, rows: &[TokenRow]) {
        let mut token_usage = self.lock();
        for row in rows {
            if token_usage.by_id.get(&row.id) == Some(row) {
                token_usage.remove(&row.id);
            }
        }
    }

    pub(crate) fn forget_expired(&self, now_s: u64) {
        let mut token_usage = self.lock();
        let expired = token_usage.by_id.values().filter(|row| row.expires_s <= now_s);
        let expired: Vec<_> = expired.map(|row| row.id.clone()).collect();
        expired.iter().for_each(|id| token_usage.remove(id));
    }

    fn lock(&self) -> MutexGuard<'_, Pending> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Notes a token of an app that has the same name as all others. Returns whether there was room.
    fn note(token_usage: &TokenUsage, app: u32, token: usize) -> bool {
        let id = format!("{app}-{token}");
        token_usage.note(&id, 1, || TokenRow {
            id: id.clone(),
            name: String::new(),
            app: Some("shop".to_owned()),
            app_id: Some(app),
            scopes: Vec::new(),
            kid: String::new(),
            issued_s: 0,
            expires_s: 2,
            used_s: 0,
        });
        token_usage.get(&id).is_some()
    }

    #[test]
    fn apps_that_use_many_tokens_leave_room_for_the_uses_of_another() {
        let token_usage = TokenUsage::default();
        let fill = |app| (0..=TOKENS_MAX).take_while(|token| note(&token_usage, app, *token)).count();
        let noted: Vec<_> = (0..20).map(fill).collect();
        assert_eq!((noted[0], noted[1], noted[19]), (TOKENS_MAX / 2, TOKENS_MAX / 4, OWN_TOKENS));
        token_usage.written(&token_usage.page("", 100));
        token_usage.forget_expired(2);
        assert!(token_usage.lock().counts.is_empty());
    }
}
