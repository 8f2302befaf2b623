//! [`Live`], a value that follows the cluster's settings while the node runs.

use std::{fmt, future::pending, sync::Arc};

use tokio::sync::watch;

/// A value that is derived from settings. It is cheap to clone.
///
/// Unlike a watch channel, it computes the value on demand. So a new leader never acts on older settings than its
/// tables have. A `Live` may keep those tables open: do not store one in a static.
pub struct Live<T> {
    read: Arc<dyn Fn() -> T + Send + Sync>,
    changes: watch::Receiver<()>,
}

impl<T: 'static> Live<T> {
    /// `changes` must be notified soon after the result of `read` has changed.
    pub fn new(read: impl Fn() -> T + Send + Sync + 'static, changes: watch::Receiver<()>) -> Self {
        Self { read: Arc::new(read), changes }
    }

    /// Returns the current value. On a control node, this briefly takes the read lock of the tables.
    pub fn get(&self) -> T {
        (self.read)()
    }

    /// Returns a value that is derived from this one.
    pub fn map<U: 'static>(&self, derive: impl Fn(T) -> U + Send + Sync + 'static) -> Live<U> {
        let read = self.read.clone();
        Live::new(move || derive(read()), self.changes.clone())
    }

    /// Waits until the value differs from `known`, and returns it. This is cancel safe.
    pub async fn changed_from(&mut self, known: &T) -> T
    where
        T: PartialEq,
    {
        loop {
            self.changes.mark_unchanged();
            let now = self.get();
            if now != *known {
                return now;
            }
            drop(now);
            if self.changes.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}

/// Makes a value that never changes.
impl<T: Clone + Send + Sync + 'static> From<T> for Live<T> {
    fn from(value: T) -> Self {
        Self::new(move || value.clone(), watch::channel(()).1)
    }
}

impl<T> Clone for Live<T> {
    fn clone(&self) -> Self {
        Self { read: self.read.clone(), changes: self.changes.clone() }
    }
}

impl<T> fmt::Debug for Live<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Live").finish_non_exhaustive()
    }
}
