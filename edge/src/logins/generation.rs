//! Tells whether a login that was decided a moment ago still holds.

use std::{
    collections::{HashSet, VecDeque},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

/// Changes of users that are remembered. A login that lasted for more of them is decided again.
const KEPT_MAX: usize = 64;

/// Counts the changes of the policy and of users. Raised before shards are told of one.
#[derive(Debug, Default)]
pub(crate) struct Generation {
    count: AtomicU64,
    /// The serials that each of the latest changes ended, newest first, back to the last one that concerns every login.
    voided: Mutex<VecDeque<Arc<HashSet<u64>>>>,
}

impl Generation {
    pub(crate) fn get(&self) -> u64 {
        self.count.load(Ordering::SeqCst)
    }

    /// Counts a change that concerns only the users with these serials, or else every login.
    pub(super) fn raise(&self, serials: Option<Arc<HashSet<u64>>>) {
        let mut voided = self.voided.lock().unwrap_or_else(PoisonError::into_inner);
        voided.truncate(if serials.is_some() { KEPT_MAX - 1 } else { 0 });
        if let Some(serials) = serials {
            voided.push_front(serials);
        }
        self.count.fetch_add(1, Ordering::SeqCst);
    }

    /// Whether no change after `generation` concerns a login of the user with this serial, or of no user.
    ///
    /// Other users do not count, or an app that keeps changing its own would hold up the logins of all.
    pub(crate) fn holds(&self, generation: u64, serial: Option<u64>) -> bool {
        if generation == self.get() {
            return true;
        }
        let voided = self.voided.lock().unwrap_or_else(PoisonError::into_inner);
        let since = usize::try_from(self.get() - generation).unwrap_or(usize::MAX);
        let is_voided = |serial| voided.iter().take(since).any(|serials| serials.contains(&serial));
        since <= voided.len() && !serial.is_some_and(is_voided)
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
    fn a_login_that_is_older_than_what_is_remembered_does_not_hold() {
        let generation = Generation::default();
        (0..=KEPT_MAX).for_each(|_| void(&generation, 9));
        assert_eq!([0, 1].map(|since| generation.holds(since, Some(7))), [false, true]);
    }
}
