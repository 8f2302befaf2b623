//! Locking.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// A panic under the lock has been reported where it happened.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
