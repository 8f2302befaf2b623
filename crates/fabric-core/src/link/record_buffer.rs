//! Buffers the records of each terminal's last connection and last refused CONNECT, until an edge reports them or the
//! leader proposes them. It keeps one record per terminal, limits each app, and serves the apps round-robin.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    hash::Hash,
};

use cluster_proto::{AppId, last_connection::Merge};

/// The limits on how many records may wait, and on how fast they may be added.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The limit for all apps together. Once it is reached, only apps below their `reserve` may add records.
    pub total: usize,
    /// The number of records that each app may have waiting, regardless of `total`.
    pub reserve: usize,
    /// The number of records that one app may add between two calls of [`RecordBuffer::renew`], not counting merges.
    pub rate: usize,
}

impl Bounds {
    /// The bounds for records of connections, whose buffer is renewed every second.
    pub const CONNECTIONS: Self = Self { total: 100_000, reserve: 256, rate: usize::MAX };
    /// The bounds for records of refused connections, whose buffer is renewed every second. They are low, because
    /// anybody can cause a refusal.
    pub const REFUSALS: Self = Self { total: 10_000, reserve: 16, rate: 100 };
}

/// A bounded buffer of records, with one per terminal and a fair share for each app.
#[derive(Debug)]
pub struct RecordBuffer<K, V> {
    bounds: Bounds,
    apps: BTreeMap<AppId, OfApp<K, V>>,
    /// The apps that have records, in the order of their turns.
    turns: VecDeque<AppId>,
    len: usize,
}

#[derive(Debug)]
struct OfApp<K, V> {
    records: HashMap<K, V>,
    order: VecDeque<K>,
    added: usize,
}

impl<K: Clone + Eq + Hash, V: Merge> RecordBuffer<K, V> {
    pub fn new(bounds: Bounds) -> Self {
        Self { bounds, apps: BTreeMap::new(), turns: VecDeque::new(), len: 0 }
    }

    /// Adds a record, or returns `false` if a limit drops it. A record whose key is already waiting is always merged.
    #[must_use]
    pub fn add(&mut self, app: AppId, key: K, record: V) -> bool {
        let empty = || OfApp { records: HashMap::new(), order: VecDeque::new(), added: 0 };
        let own = self.apps.entry(app).or_insert_with(empty);
        if let Some(waiting) = own.records.get_mut(&key) {
            waiting.merge(record);
            return true;
        }
        let is_full = self.len >= self.bounds.total && own.order.len() >= self.bounds.reserve;
        if is_full || own.added >= self.bounds.rate {
            return false;
        }
        if own.order.is_empty() {
            self.turns.push_back(app);
        }
        own.records.insert(key.clone(), record);
        own.order.push_back(key);
        own.added += 1;
        self.len += 1;
        true
    }

    /// Removes and returns the oldest record of the next app in turn.
    pub fn pop(&mut self) -> Option<(AppId, K, V)> {
        let app = self.turns.pop_front()?;
        let own = self.apps.get_mut(&app)?;
        let key = own.order.pop_front()?;
        if !own.order.is_empty() {
            self.turns.push_back(app);
        }
        self.len -= 1;
        own.records.remove_entry(&key).map(|(key, record)| (app, key, record))
    }

    /// Starts a new period for `Bounds::rate`, and frees the memory of apps without records.
    pub fn renew(&mut self) {
        self.apps.retain(|_, own| {
            own.added = 0;
            !own.order.is_empty()
        });
    }
}

/// A buffer of refusals. Clients with and without a genuine credential have separate bounds.
#[derive(Debug)]
pub struct Refusals<K, V>([RecordBuffer<K, V>; 2]);

impl<K: Clone + Eq + Hash, V: Merge> Default for Refusals<K, V> {
    fn default() -> Self {
        Self([RecordBuffer::new(Bounds::REFUSALS), RecordBuffer::new(Bounds::REFUSALS)])
    }
}

impl<K: Clone + Eq + Hash, V: Merge> Refusals<K, V> {
    /// Like [`RecordBuffer::add`]. `is_proven` says whether the client had a genuine credential.
    #[must_use]
    pub fn add(&mut self, is_proven: bool, app: AppId, key: K, record: V) -> bool {
        self.0[usize::from(!is_proven)].add(app, key, record)
    }

    /// Removes and returns the next refusal. Those of clients with a genuine credential come first.
    pub fn pop(&mut self) -> Option<(AppId, K, V)> {
        self.0.iter_mut().find_map(RecordBuffer::pop)
    }

    pub fn renew(&mut self) {
        self.0.iter_mut().for_each(RecordBuffer::renew);
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::last_connection::LastConnection;

    use super::*;

    #[test]
    fn an_app_that_fills_the_queue_leaves_others_their_reserve_and_their_turn() {
        let mut buffer = RecordBuffer::new(Bounds { total: 4, reserve: 1, rate: 9 });
        let mut add = |app, key| buffer.add(AppId(app), key, LastConnection::default());
        assert_eq!((0..9).filter(|key| add(1, *key)).count(), 4);
        assert_eq!([add(1, 0), add(2, 0), add(2, 1)], [true, true, false]);
        let taken: Vec<_> = std::iter::from_fn(|| buffer.pop()).map(|(app, key, _)| (app.0, key)).collect();
        assert_eq!(taken, [(1, 0), (2, 0), (1, 1), (1, 2), (1, 3)]);
    }

    #[test]
    fn refusals_are_bounded_for_each_app_and_apart_for_proven_clients() {
        let mut refusals = Refusals::default();
        let mut flood = |is_proven, app| {
            (0..500)
                .filter(|key| refusals.add(is_proven, AppId(app), *key, LastConnection::default()))
                .count()
        };
        assert_eq!([flood(false, 1), flood(true, 1), flood(false, 2)], [100; 3]);
        while refusals.pop().is_some() {}
        assert!(!refusals.add(false, AppId(1), 0, LastConnection::default()));
        refusals.renew();
        assert!(refusals.add(false, AppId(1), 0, LastConnection::default()));
    }
}
