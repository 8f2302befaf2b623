//! A fixed amount of memory or threads that apps share fairly.
//!
//! An account never holds more than it leaves free. One app gets at most half of a pool, and the next at most half of
//! the rest, so there is always room for a smaller request of another app.

use std::{collections::HashMap, sync::Arc};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::account::Account;

/// An amount of memory or threads, and how much of it each account holds. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Pool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    released: Notify,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// Only accounts that hold something or wait.
    accounts: HashMap<Account, Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    held: usize,
    shares: usize,
    /// The requests of one account wait in order.
    queue: Arc<tokio::sync::Mutex<()>>,
}

/// A part of a pool, returned when dropped.
#[derive(Debug)]
pub(super) struct Share {
    pool: Pool,
    account: Account,
    amount: usize,
}

impl Pool {
    pub(super) fn new(size: usize) -> Self {
        let state = Mutex::new(State { free: size, accounts: HashMap::new() });
        Self(Arc::new(Shared { state, released: Notify::new() }))
    }

    pub(super) fn try_take(&self, account: &Account, amount: usize) -> Option<Share> {
        let (mut share, _) = self.enter(account);
        share.fill(amount).then_some(share)
    }

    /// Waits for room; the caller bounds the wait.
    pub(super) async fn take(&self, account: &Account, amount: usize) -> Share {
        let (mut share, queue) = self.enter(account);
        let _first = queue.lock().await;
        loop {
            let released = self.0.released.notified();
            if share.fill(amount) {
                return share;
            }
            released.await;
        }
    }

    fn enter(&self, account: &Account) -> (Share, Arc<tokio::sync::Mutex<()>>) {
        let mut state = self.state();
        let usage = state.accounts.entry(account.clone()).or_default();
        usage.shares += 1;
        (Share { pool: self.clone(), account: account.clone(), amount: 0 }, Arc::clone(&usage.queue))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

impl Share {
    fn fill(&mut self, amount: usize) -> bool {
        let State { free, accounts } = &mut *self.pool.state();
        let (Some(usage), Some(left)) = (accounts.get_mut(&self.account), free.checked_sub(amount)) else {
            return false;
        };
        let fits = usage.held + amount <= left;
        if fits {
            (usage.held, *free, self.amount) = (usage.held + amount, left, amount);
        }
        fits
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let State { free, accounts } = &mut *self.pool.state();
        *free += self.amount;
        if let Some(usage) = accounts.get_mut(&self.account) {
            usage.held -= self.amount;
            usage.shares -= 1;
            if usage.shares == 0 {
                accounts.remove(&self.account);
            }
        }
        if self.amount > 0 {
            self.pool.0.released.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn an_app_that_waits_for_its_share_does_not_hold_up_another() {
        let (pool, [one, other]) = (Pool::new(100), [1, 2].map(Account::App));
        let half = pool.try_take(&one, 50).expect("half");
        let mut waiting = Box::pin(pool.take(&one, 1));
        assert!((&mut waiting).now_or_never().is_none());
        assert!(pool.take(&other, 25).now_or_never().is_some());
        drop(half);
        assert!(waiting.now_or_never().is_some());
        assert!(pool.state().accounts.is_empty());
    }
}
