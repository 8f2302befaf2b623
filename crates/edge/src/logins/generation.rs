//! Detects whether the policy or a user changed while a login was being decided, in which case it must be decided
//! again.

use std::{
    collections::{HashSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;

/// How many changes of users are remembered. A user's login that spans more of them is decided again.
const KEPT_MAX: usize = 64;

/// Counts the changes of the policy and of users. It is incremented before the shards are notified of a change.
#[derive(Debug, Default)]
pub(crate) struct Generation {
    count: AtomicU64,
    changes: Mutex<Changes>,
}

#[derive(Debug, Default)]
struct Changes {
    /// The generation of the last change that affects every login.
    of_all: u64,
    /// For each of the latest changes since `of_all`, the serials of the users that it voided; newest first.
    voided: VecDeque<Arc<HashSet<u64>>>,
}

impl Generation {
    pub(crate) fn get(&self) -> u64 {
        self.count.load(Ordering::SeqCst)
    }

    /// Counts a change that affects the users with these serials, or every login if `serials` is `None`.
    pub(super) fn raise(&self, serials: Option<Arc<HashSet<u64>>>) {
        let mut changes = self.changes.lock();
        let generation = self.count.fetch_add(1, Ordering::SeqCst) + 1;
        match serials {
            Some(serials) => {
                changes.voided.truncate(KEPT_MAX - 1);
                changes.voided.push_front(serials);
            }
            None => *changes = Changes { of_all: generation, voided: VecDeque::new() },
        }
    }

    /// Returns whether a login that began at `generation` is unaffected by later changes. `serial` is its user's, if
    /// any. Other users are ignored, or an app that keeps changing its users would delay the logins of all apps.
    pub(crate) fn holds(&self, generation: u64, serial: Option<u64>) -> bool {
        if generation == self.get() {
            return true;
        }
        let Changes { of_all, voided } = &*self.changes.lock();
        let since = usize::try_from(self.get() - generation).unwrap_or(usize::MAX);
        let may_be_voided = |serial| {
            since > voided.len() || voided.iter().take(since).any(|serials| serials.contains(&serial))
        };
        *of_all <= generation && !serial.is_some_and(may_be_voided)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn void(generation: &Generation, serial: u64) {
        generation.raise(Some(Arc::new(HashSet::from([serial]))));
    }

    #[test]
    fn a_login_holds_until_its_own_user_or_the_policy_changes() {
        let generation = Generation::default();
        let holding = |since| [Some(7), Some(8), None].map(|serial| generation.holds(since, serial));
        void(&generation, 7);
        void(&generation, 9);
        assert_eq!((holding(0), holding(1)), ([false, true, true], [true; 3]));
        generation.raise(None);
        void(&generation, 9);
        assert_eq!((holding(2), holding(3)), ([false; 3], [true; 3]));
    }

    #[test]
    fn a_login_that_is_older_than_what_is_remembered_holds_only_if_it_has_no_user() {
        let generation = Generation::default();
        (0..=KEPT_MAX).for_each(|_| void(&generation, 9));
        assert_eq!([0, 1].map(|since| generation.holds(since, Some(7))), [false, true]);
        assert!(generation.holds(0, None));
    }
}
