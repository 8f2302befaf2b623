//! An in-memory tree of each app's wildcard filters, for finding those that match a topic.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::AppId;
use fabric_core::subscriptions::FilterTree;

/// The wildcard filters that have a subscriber, by app. A share counts as a subscriber of its filter.
#[derive(Debug, Default)]
pub(crate) struct Wildcards {
    apps: BTreeMap<AppId, FilterTree<Arc<str>>>,
}

impl Wildcards {
    pub(crate) fn insert(&mut self, app: AppId, filter: &str) {
        self.apps.entry(app).or_default().insert(filter, filter.into());
    }

    pub(crate) fn remove(&mut self, app: AppId, filter: &str) {
        if let Some(filters) = self.apps.get_mut(&app) {
            filters.remove(filter);
        }
    }

    pub(crate) fn matching(&self, app: AppId, topic: &str) -> Vec<Arc<str>> {
        let mut matching = Vec::new();
        if let Some(filters) = self.apps.get(&app) {
            filters.for_each_match(topic, |filter| matching.push(filter.clone()));
        }
        matching
    }
}
