//! Models terminal numbers: which terminal has which, and when a temporary number becomes free.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    TerminalId, TerminalNo,
    command::{AttributeChange, NewTerminal},
};
use tables::world::audience::Attributes;

#[derive(Default)]
pub(crate) struct Numbers {
    pub(crate) registered: BTreeMap<TerminalId, u32>,
    /// Ever registered.
    last: u32,
    /// Who was seen, by day; of all that are registered.
    pub(crate) seen: BTreeMap<u32, BTreeSet<u32>>,
    /// Of all that are registered.
    pub(crate) attributes: BTreeMap<u32, Attributes>,
    /// Of clients; shares have a number and no id.
    temporary: BTreeMap<TerminalId, u32>,
    count: u32,
    free: BTreeSet<u32>,
    /// Until no push up to the first is left; with the client they are of.
    waiting: BTreeMap<(u64, u32), Option<TerminalId>>,
    pub(crate) returned: usize,
}

impl Numbers {
    pub(crate) fn register(&mut self, id: &TerminalId) {
        self.temporary.remove(id);
        self.last += 1;
        self.registered.insert(id.clone(), self.last);
    }

    pub(crate) fn id_of_registered(&self, no: u32) -> Option<TerminalId> {
        self.registered.iter().find(|(_, of)| **of == no).map(|(id, _)| id.clone())
    }

    pub(crate) fn delete(&mut self, id: &TerminalId) {
        let no = self.registered.remove(id).unwrap();
        self.attributes.remove(&no);
        for seen in self.seen.values_mut() {
            seen.remove(&no);
        }
    }

    /// Labels that are not given stay as they were.
    pub(crate) fn label(&mut self, terminal: &NewTerminal) {
        let (tags, alias) = self.attributes.entry(self.registered[&terminal.id]).or_default();
        if let Some(given) = &terminal.tags {
            tags.clone_from(given);
        }
        if let Some(given) = &terminal.alias {
            *alias = Some(given.clone()).filter(|alias| !alias.is_empty());
        }
    }

    /// Returns whether the attributes of a registered terminal have changed.
    pub(crate) fn change(&mut self, no: TerminalNo, change: &AttributeChange) -> bool {
        let Some(attributes) = self.attributes.get_mut(&no.0) else { return false };
        let before = attributes.clone();
        attributes.0.retain(|(key, _)| !change.remove.contains(key));
        for (key, value) in &change.set {
            attributes.0.retain(|(of, _)| of != key);
            attributes.0.push((key.clone(), value.clone()));
        }
        attributes.0.sort();
        if let Some(alias) = &change.alias {
            attributes.1 = Some(alias.clone()).filter(|alias| !alias.is_empty());
        }
        *attributes != before
    }

    pub(crate) fn of(&self, id: &TerminalId) -> Option<u32> {
        self.registered.get(id).or_else(|| self.temporary.get(id)).copied()
    }

    /// The number of a client that needs one.
    pub(crate) fn find_or_assign_temporary(&mut self, id: &TerminalId) -> u32 {
        if let Some(no) = self.of(id) {
            self.waiting.retain(|(_, waiting), _| *waiting != no);
            return no;
        }
        let no = self.assign_temporary();
        self.temporary.insert(id.clone(), no);
        no
    }

    pub(crate) fn assign_temporary(&mut self) -> u32 {
        self.free.pop_first().unwrap_or_else(|| {
            self.count += 1;
            TerminalNo::UNREGISTERED_FIRST.0 + self.count - 1
        })
    }

    /// Its session or share ended.
    pub(crate) fn release(&mut self, no: u32, id: Option<&TerminalId>, oldest_push: u64, last_push: u64) {
        if TerminalNo(no).is_registered() {
            return;
        }
        if oldest_push > last_push {
            return self.give_back(no, id.cloned());
        }
        self.waiting.insert((last_push, no), id.cloned());
    }

    pub(crate) fn give_back_purged(&mut self, oldest_push: u64, limit: usize) {
        let purged = self.waiting.range(..(oldest_push, 0)).take(limit.max(1)).map(|(key, _)| *key);
        for key in purged.collect::<Vec<_>>() {
            let id = self.waiting.remove(&key).unwrap();
            self.give_back(key.1, id);
        }
    }

    fn give_back(&mut self, no: u32, id: Option<TerminalId>) {
        if let Some(id) = id.filter(|id| self.temporary.get(id) == Some(&no)) {
            self.temporary.remove(&id);
        }
        self.free.insert(no);
        self.returned += 1;
    }
}
