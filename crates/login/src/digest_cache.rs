//! A bounded cache for the results of checking secrets. Its keys are HMAC digests under a random key, which are useless
//! outside this process.

use std::{collections::HashMap, mem, sync::LazyLock};

use parking_lot::Mutex;
use ring::hmac;

use crate::account::Account;

/// Stands for some byte strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Digest([u8; 16]);

impl Digest {
    pub(crate) fn of(parts: &[&[u8]]) -> Self {
        static KEY: LazyLock<hmac::Key> =
            LazyLock::new(|| hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()));
        let mut context = hmac::Context::with_key(&KEY);
        for part in parts {
            context.update(&part.len().to_le_bytes());
            context.update(part);
        }
        Self(context.sign().as_ref().first_chunk().copied().unwrap_or_default())
    }
}

/// Keeps what was used last, and never more than `most` entries.
///
/// Room is made at the cost of the account that has the most, so no app can displace the entries of a smaller one.
#[derive(Debug)]
pub(crate) struct DigestCache<V> {
    most: usize,
    tables: Mutex<Tables<V>>,
}

#[derive(Debug)]
struct Tables<V> {
    /// Each with its newer entries first.
    by_account: HashMap<Account, [HashMap<Digest, V>; 2]>,
    len: usize,
}

impl<V: Clone> DigestCache<V> {
    pub(crate) fn new(most: usize) -> Self {
        Self { most, tables: Mutex::new(Tables { by_account: HashMap::new(), len: 0 }) }
    }

    pub(crate) fn get(&self, account: Account, key: Digest) -> Option<V> {
        self.update(account, key, |value| value)
    }

    pub(crate) fn put(&self, account: Account, key: Digest, value: V) {
        self.update(account, key, |_| Some(value));
    }

    /// Returns what the key has afterwards.
    pub(crate) fn update(
        &self,
        account: Account,
        key: Digest,
        change: impl FnOnce(Option<V>) -> Option<V>,
    ) -> Option<V> {
        let tables = &mut *self.tables.lock();
        let value = change(tables.remove(account, key))?;
        if tables.len >= self.most {
            tables.shrink_largest();
        }
        let [newer, older] = tables.by_account.entry(account).or_default();
        if newer.len() >= self.most / 2 {
            tables.len -= older.len();
            *older = mem::take(newer);
        }
        newer.insert(key, value.clone());
        tables.len += 1;
        Some(value)
    }
}

impl<V> Tables<V> {
    fn remove(&mut self, account: Account, key: Digest) -> Option<V> {
        let [newer, older] = self.by_account.get_mut(&account)?;
        let value = newer.remove(&key).or_else(|| older.remove(&key))?;
        self.len -= 1;
        Some(value)
    }

    /// Drops the older entries of the largest account, or half of its newer ones if it has no others.
    fn shrink_largest(&mut self) {
        let largest = self.by_account.values_mut().max_by_key(|[newer, older]| newer.len() + older.len());
        let Some([newer, older]) = largest else { return };
        let before = newer.len() + older.len();
        let kept = mem::take(newer);
        *older = if older.is_empty() { kept.into_iter().take(before / 2).collect() } else { kept };
        self.len -= before - older.len();
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::AppId;

    use super::*;

    fn key(n: u32) -> Digest {
        Digest::of(&[&n.to_le_bytes()])
    }

    fn len<V>(recent: &DigestCache<V>) -> usize {
        let tables = recent.tables.lock();
        assert_eq!(tables.by_account.values().flatten().map(HashMap::len).sum::<usize>(), tables.len);
        tables.len
    }

    #[test]
    fn what_is_used_stays_and_the_rest_goes() {
        let recent = DigestCache::new(8);
        for n in 0..100 {
            recent.put(None, key(n), n);
            assert_eq!(recent.get(None, key(0)), Some(0));
            assert!(len(&recent) <= 8);
        }
        assert_eq!((recent.get(None, key(99)), recent.get(None, key(1))), (Some(99), None));
    }

    #[test]
    fn busy_apps_do_not_displace_the_entries_of_a_small_one() {
        let (recent, small) = (DigestCache::new(64), Some(AppId(9)));
        (0..10).for_each(|n| recent.put(small, key(n), ()));
        for n in 10..2_000 {
            recent.put(Some(AppId(n % 3)), key(n), ());
            assert!(len(&recent) <= 64);
        }
        assert!((0..10).all(|n| recent.get(small, key(n)).is_some()));
    }

    #[test]
    fn parts_do_not_run_into_each_other() {
        assert_ne!(Digest::of(&[b"ab", b"c"]), Digest::of(&[b"a", b"bc"]));
    }
}
