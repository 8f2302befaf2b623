//! Keys that index the queues of due work by app.

use cluster_proto::AppId;

use super::{Builder, Key, tag};

/// (app, key): the item with this key in a [queue of due work](crate::timers) belongs to the app.
pub(crate) fn timer_of_app(app: AppId, key: &[u8]) -> Key {
    let mut indexed = Builder::new(tag::TIMER_OF_APP).u32(app.0).done();
    indexed.extend(key);
    indexed
}

/// Returns the `key` from which a [`timer_of_app`] key was built.
pub(crate) fn timer_in(key: &[u8]) -> &[u8] {
    key.get(5..).unwrap_or_default()
}

/// The exclusive upper bound of the keys before `at_ms` in a queue that is sorted by time. `queue` is its prefix.
pub(crate) fn before_time(queue: Key, at_ms: u64) -> Key {
    Builder(queue).u64(at_ms).done()
}
