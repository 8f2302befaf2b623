//! Models shared subscriptions.

use std::collections::BTreeMap;

use cluster_proto::{Qos, TerminalNo};
use fabric_core::subscriptions::filter;

use crate::model::Model;

/// By filter, `$share/` and name included.
#[derive(Default)]
pub(crate) struct Shares(pub(crate) BTreeMap<String, Share>);

pub(crate) struct Share {
    pub(crate) no: u32,
    pub(crate) members: BTreeMap<u32, Qos>,
}

impl Shares {
    /// The numbers of the shares that subscribe to a topic.
    pub(crate) fn matching(&self, topic: &str) -> Vec<u32> {
        let matching = self.0.iter().filter(|(shared, _)| filter::matches(topic, plain(shared)));
        let mut matching: Vec<_> = matching.map(|(_, share)| share.no).collect();
        matching.sort();
        matching
    }

    /// By filter.
    pub(crate) fn of(&self, member: u32) -> Vec<TerminalNo> {
        let shares = self.0.values().filter(|share| share.members.contains_key(&member));
        shares.map(|share| TerminalNo(share.no)).collect()
    }
}

fn plain(shared: &str) -> &str {
    shared.splitn(3, '/').last().unwrap()
}

impl Model {
    pub(crate) fn join(&mut self, filter: &str, member: u32, granted: Qos) {
        if !self.shares.0.contains_key(filter) {
            let share = Share { no: self.numbers.assign_temporary(), members: BTreeMap::new() };
            self.shares.0.insert(filter.to_owned(), share);
        }
        self.shares.0.get_mut(filter).unwrap().members.insert(member, granted);
    }

    /// Returns the share's number if that was its last member.
    pub(crate) fn leave(&mut self, filter: &str, member: u32) -> Option<u32> {
        let share = self.shares.0.get_mut(filter)?;
        share.members.remove(&member);
        if !share.members.is_empty() {
            return None;
        }
        self.seen.shares_gone += 1;
        self.shares.0.remove(filter).map(|share| share.no)
    }
}
