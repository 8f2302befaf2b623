//! Adds and removes items in queues of due work, and from level 9 also in their [index by app](keys::timer_of_app).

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

    /// Like [`Self::put_timer`], for an item without a value. As for [`Self::insert`], the key must not exist.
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
