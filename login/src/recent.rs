//! What is remembered of secrets: by digests that mean nothing outside this process, and not too much.

use std::{
    collections::HashMap,
    sync::{LazyLock, Mutex, PoisonError},
};

use ring::hmac;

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

/// Keeps what was used last: at least half of `most` entries, and never more than all.
#[derive(Debug)]
pub(crate) struct Recent<V> {
    most: usize,
    /// The newer first.
    halves: Mutex<[HashMap<Digest, V>; 2]>,
}

impl<V: Clone> Recent<V> {
    pub(crate) fn new(most: usize) -> Self {
        Self { most, halves: Mutex::default() }
    }

    pub(crate) fn get(&self, key: Digest) -> Option<V> {
        self.update(key, |value| value)
    }

    pub(crate) fn put(&self, key: Digest, value: V) {
        self.update(key, |_| Some(value));
    }

    /// Answers what the key has afterwards.
    pub(crate) fn update(&self, key: Digest, change: impl FnOnce(Option<V>) -> Option<V>) -> Option<V> {
        let [newer, older] = &mut *self.halves.lock().unwrap_or_else(PoisonError::into_inner);
        let value = change(newer.remove(&key).or_else(|| older.remove(&key)))?;
        if newer.len() >= self.most / 2 {
            *older = std::mem::take(newer);
        }
        newer.insert(key, value.clone());
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_used_stays_and_the_rest_goes() {
        let (recent, key) = (Recent::new(8), |n: u8| Digest::of(&[&[n]]));
        for n in 0..100 {
            recent.put(key(n), n);
            assert_eq!(recent.get(key(0)), Some(0));
        }
        assert!(recent.halves.lock().unwrap().iter().map(HashMap::len).sum::<usize>() <= 8);
        assert_eq!((recent.get(key(99)), recent.get(key(1))), (Some(99), None));
    }

    #[test]
    fn parts_do_not_run_into_each_other() {
        assert_ne!(Digest::of(&[b"ab", b"c"]), Digest::of(&[b"a", b"bc"]));
    }
}
