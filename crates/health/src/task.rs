//! Supervises the tasks that must run as long as their owner.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use parking_lot::Mutex;

use crate::{catalog::Kind, check::Check};

/// Keeps an ended task listed until one of the same name starts.
static ENDED: Mutex<BTreeMap<&str, Check>> = Mutex::new(BTreeMap::new());
static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Wraps a task that runs until it is aborted or the node stops. The task is reported if it returns or blocks its thread.
///
/// Waiting counts as healthy. To have a wait watched too, hold a [`Check::step`] of [`Kind::Task`] with the same name.
pub fn task<F: Future>(name: &'static str, future: F) -> impl Future<Output = F::Output> {
    ENDED.lock().remove(name);
    let check = Check::new(Kind::Task, name);
    let mut future = Box::pin(future);
    poll_fn(move |cx| {
        let _step = check.step();
        let polled = future.as_mut().poll(cx);
        if polled.is_ready() && !IS_STOPPING.load(Relaxed) {
            check.problem("ended unexpectedly");
            ENDED.lock().insert(name, check.clone());
        }
        polled
    })
}

/// Declares that the process is stopping, so that its tasks may end.
pub fn stopping() {
    IS_STOPPING.store(true, Relaxed);
}
