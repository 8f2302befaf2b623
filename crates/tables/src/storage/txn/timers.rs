//! Writes the rows of the queues that are ordered by time, together with their [index by app](keys::timer_of_app).

use cluster_proto::{AppId, Feature};

use super::Txn;
use crate::storage::{
    keys::{self, Key},
    value::Stored,
};

impl Txn<'_> {
    pub(crate) fn put_timer<T: Stored>(&mut self, app: AppId, key: Key, value: &T) {
        self.index_timer(app, &key);
        self.put(key, value);
    }

    /// Adds a key without a value to a timed queue and to the index by app. As for [`Self::insert`], the
    /// key must not exist.
    pub(crate) fn insert_timer(&mut self, app: AppId, key: Key) {
        if self.has(Feature::IndexByApp) {
            self.insert(keys::timer_of_app(app, &key), &());
        }
        self.insert(key, &());
    }

    pub(crate) fn index_timer(&mut self, app: AppId, key: &Key) {
        if self.has(Feature::IndexByApp) {
            self.put(keys::timer_of_app(app, key), &());
        }
    }

    pub(crate) fn delete_timer(&mut self, app: AppId, key: Key) {
        if self.has(Feature::IndexByApp) {
            self.delete(keys::timer_of_app(app, &key));
        }
        self.delete(key);
    }
}
