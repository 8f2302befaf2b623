//! The sites that the tests of one program share.

use std::{
    ops::{Deref, DerefMut},
    sync::{Arc, LazyLock, Mutex, PoisonError, Weak},
    thread,
};

use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

use super::{Site, block_on};

/// The id of the dedicated edge of the shared cluster. It forwards every command, and killing it causes no election.
pub const EDGE: u64 = 4;

/// Returns the shared `carillon dev --anonymous`, which runs until the test program exits.
pub fn dev() -> &'static Site {
    static DEV: LazyLock<Site> = LazyLock::new(|| Site::start_dev(&[]));
    &DEV
}

impl Site {
    /// Returns the shared cluster of three control nodes and an [`EDGE`], which admits anonymous terminals. No other
    /// test kills or pauses its nodes meanwhile.
    pub fn shared() -> OwnedRwLockReadGuard<Self> {
        block_on(cluster().read_owned())
    }

    /// Returns the shared cluster for a test that kills or pauses nodes.
    pub fn exclusive() -> Exclusive {
        Exclusive(block_on(cluster().write_owned()))
    }
}

/// Starts the shared cluster, unless another test uses it or waits for it.
fn cluster() -> Arc<RwLock<Site>> {
    static SHARED: Mutex<Weak<RwLock<Site>>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    shared.upgrade().unwrap_or_else(|| {
        let site = Arc::new(RwLock::new(Site::with(3, 1).anonymous().start()));
        *shared = Arc::downgrade(&site);
        site
    })
}

/// Exclusive access to the shared cluster. Dropping it heals the cluster.
#[derive(Debug)]
pub struct Exclusive(OwnedRwLockWriteGuard<Site>);

impl Deref for Exclusive {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.0
    }
}

impl DerefMut for Exclusive {
    fn deref_mut(&mut self) -> &mut Site {
        &mut self.0
    }
}

impl Drop for Exclusive {
    fn drop(&mut self) {
        if thread::panicking() {
            // Ignore errors, because a second panic would hide the first. The next test detects a broken cluster.
            let _ = self.try_heal();
        } else {
            self.heal();
        }
    }
}
