//! The state of all synthetic terminals, and the record of what each has received.

use std::collections::BTreeMap;

use cluster_proto::{EdgeMs, Epoch, PushId, TerminalId, TerminalNo};
use roaring::RoaringBitmap;

const ID_PREFIX: &str = "fleet-";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Feed {
    #[default]
    Offline,
    /// The terminal is bound, and pulls what it is owed.
    CatchingUp,
    Live,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Terminal {
    pub(super) epoch: Epoch,
    /// The last push of this connection.
    pub(super) after: PushId,
    pub(super) no: u32,
    pub(super) bind_no: u32,
    /// When its credential was issued, in seconds since the Unix epoch.
    pub(super) issued_at: u32,
    feed: Feed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// The terminals that are live now.
    pub(super) live: u64,
    pub(super) connects: u64,
    pub(super) closed_by_leader: u64,
    pub(super) deliveries: u64,
    pub(super) duplicates: u64,
    pub(super) relayed: u64,
    pub(super) links_lost: u64,
    pub(super) edges_declared_dead: u64,
}

/// Terminals are identified by their index, from which their id is made.
#[derive(Debug)]
pub(super) struct Terminals {
    all: Vec<Terminal>,
    /// The index of each terminal number that has been bound.
    indexes: Vec<u32>,
    received: BTreeMap<PushId, RoaringBitmap>,
    pub(super) counts: Counts,
    /// While this is set, terminals acknowledge nothing.
    pub(super) are_stalled: bool,
    /// No edge prepares its resume before this time.
    pub(super) next_resume_ms: EdgeMs,
    /// Why the run cannot continue.
    pub(super) failure: Option<String>,
}

impl Terminals {
    pub(super) fn new(count: u32) -> Self {
        Self {
            all: vec![Terminal::default(); count as usize],
            indexes: Vec::new(),
            received: BTreeMap::new(),
            counts: Counts::default(),
            are_stalled: false,
            next_resume_ms: EdgeMs(0),
            failure: None,
        }
    }

    pub(super) fn get(&self, index: u32) -> &Terminal {
        &self.all[index as usize]
    }

    pub(super) fn index_of(&self, no: TerminalNo) -> Option<u32> {
        self.indexes.get(no.0 as usize).copied().filter(|index| self.get(*index).no == no.0)
    }

    pub(super) fn feed(&self, index: u32) -> Feed {
        self.get(index).feed
    }

    pub(super) fn set_feed(&mut self, index: u32, feed: Feed) {
        let before = std::mem::replace(&mut self.all[index as usize].feed, feed);
        self.counts.live = self.counts.live + u64::from(feed == Feed::Live) - u64::from(before == Feed::Live);
    }

    /// Begins a connection of a terminal that is offline.
    pub(super) fn bind(&mut self, index: u32, no: TerminalNo, epoch: Epoch, bind_no: u32, issued_at: u32) {
        let (no, after, feed) = (no.0, PushId(0), Feed::CatchingUp);
        self.all[index as usize] = Terminal { epoch, after, no, bind_no, issued_at, feed };
        if self.indexes.len() <= no as usize {
            self.indexes.resize(no as usize + 1, 0);
        }
        self.indexes[no as usize] = index;
        self.counts.connects += 1;
    }

    pub(super) fn receive(&mut self, index: u32, push: PushId) {
        let after = &mut self.all[index as usize].after;
        *after = push.max(*after);
        match self.received.entry(push).or_default().insert(index) {
            true => self.counts.deliveries += 1,
            false => self.counts.duplicates += 1,
        }
    }

    /// Returns how many different terminals have received a push.
    pub(super) fn receivers(&self, push: PushId) -> u64 {
        self.received.get(&push).map_or(0, RoaringBitmap::len)
    }

    pub(super) fn fail(&mut self, reason: String) {
        self.failure.get_or_insert(reason);
    }
}

pub(super) fn id(index: u32) -> TerminalId {
    TerminalId::new(format!("{ID_PREFIX}{index}")).expect("a prefix and digits are a valid id")
}

pub(super) fn index_in(id: &TerminalId) -> Option<u32> {
    id.as_str().strip_prefix(ID_PREFIX)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_that_a_terminal_receives_twice_does_not_hide_that_another_lacks_it() {
        let mut terminals = Terminals::new(2);
        terminals.bind(1, TerminalNo(7), Epoch::default(), 1, 1);
        assert_eq!([7, 6, 8].map(|no| terminals.index_of(TerminalNo(no))), [Some(1), None, None]);
        terminals.receive(1, PushId(3));
        terminals.receive(1, PushId(3));
        assert_eq!((terminals.receivers(PushId(3)), terminals.counts.duplicates), (1, 1));
        assert_eq!(index_in(&id(1)), Some(1));
    }
}
