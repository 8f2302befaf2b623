//! Remembers which backlogs were full recently, for reports, and which acknowledgements should be delayed because of
//! them.
//!
//! None of this is stored, and no result of apply depends on it. Each control node collects it from the entries that it
//! has applied since it started.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{AppId, PushId, TerminalId, TerminalNo};

/// The most consumers (terminals or shares) per app that have their own counts. Beyond that, the consumer
/// whose backlog was full longest ago is merged into `OfApp::others`.
const NAMED_MAX: usize = 32;
/// The most acknowledgement delays that are remembered: enough for the full publish lanes of four edges. The oldest are
/// forgotten.
const DELAYS_MAX: usize = 256 * 1024;

/// What happened to a push that found a backlog full.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Overflow {
    Dropped,
    Refused,
    Delayed,
}

/// How many pushes a full backlog has dropped, refused or delayed, and when it last did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Occurrences {
    pub count: u64,
    /// The log time of the last such push.
    pub last_at_ms: u64,
}

/// The pushes that have found one consumer's backlog full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FullBacklog {
    pub app: AppId,
    /// The terminal's id, or `$share/NAME/FILTER`. `None` marks the sum over the app's remaining consumers,
    /// if there are too many to list.
    pub consumer: Option<TerminalId>,
    /// The pushes that were dropped as `over-quota`.
    pub dropped: Occurrences,
    pub refused: Occurrences,
    /// The messages whose acknowledgement was delayed.
    pub delayed: Occurrences,
}

impl FullBacklog {
    pub(crate) fn new(app: AppId, consumer: Option<TerminalId>) -> Self {
        let none = Occurrences::default();
        Self { app, consumer, dropped: none, refused: none, delayed: none }
    }

    pub(crate) fn count(&mut self, what: Overflow, at_ms: u64) {
        let one = Occurrences { count: 1, last_at_ms: at_ms };
        match what {
            Overflow::Dropped => self.dropped.add(one),
            Overflow::Refused => self.refused.add(one),
            Overflow::Delayed => self.delayed.add(one),
        }
    }

    fn add(&mut self, other: &Self) {
        self.dropped.add(other.dropped);
        self.refused.add(other.refused);
        self.delayed.add(other.delayed);
    }

    fn last_at_ms(&self) -> u64 {
        self.dropped.last_at_ms.max(self.refused.last_at_ms).max(self.delayed.last_at_ms)
    }
}

impl Occurrences {
    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.last_at_ms = self.last_at_ms.max(other.last_at_ms);
    }
}

/// The full backlogs and acknowledgement delays that one transaction has recorded.
#[derive(Debug, Default)]
pub(crate) struct Found {
    backlogs: BTreeMap<(AppId, TerminalNo), FullBacklog>,
    delays: Vec<(PushId, u16)>,
}

impl Found {
    /// Counts a push that found the terminal's backlog full. Returns `false`, and counts nothing, unless the terminal
    /// was [added](Self::add).
    pub(crate) fn count(&mut self, app: AppId, no: TerminalNo, what: Overflow, at_ms: u64) -> bool {
        self.backlogs.get_mut(&(app, no)).map(|backlog| backlog.count(what, at_ms)).is_some()
    }

    pub(crate) fn add(&mut self, no: TerminalNo, backlog: FullBacklog) {
        self.backlogs.insert((backlog.app, no), backlog);
    }

    pub(crate) fn delay(&mut self, push: PushId, ms: u16) {
        self.delays.push((push, ms));
    }
}

/// The full backlogs and acknowledgement delays that committed transactions have recorded.
#[derive(Debug, Default)]
pub(super) struct FullBacklogs {
    by_app: BTreeMap<AppId, OfApp>,
    /// The milliseconds by which to delay each push's acknowledgement, sorted by push id.
    delays: VecDeque<(PushId, u16)>,
}

#[derive(Debug, Default)]
struct OfApp {
    /// The backlogs of individual consumers, ordered by the last transaction that found each of them full.
    named: VecDeque<FullBacklog>,
    others: Option<FullBacklog>,
}

impl FullBacklogs {
    pub(super) fn add(&mut self, Found { backlogs, delays }: Found) {
        self.delays.extend(delays);
        self.delays.drain(..self.delays.len().saturating_sub(DELAYS_MAX));
        for mut backlog in backlogs.into_values() {
            let OfApp { named, others } = self.by_app.entry(backlog.app).or_default();
            let known = named.iter().position(|known| known.consumer == backlog.consumer);
            known.and_then(|at| named.remove(at)).inspect(|known| backlog.add(known));
            named.push_back(backlog);
            if named.len() > NAMED_MAX
                && let Some(oldest) = named.pop_front()
            {
                others.get_or_insert_with(|| FullBacklog::new(oldest.app, None)).add(&oldest);
            }
        }
    }

    /// Forgets the backlogs that have not been full since `at_ms`, and returns the others.
    pub(super) fn since(&mut self, at_ms: u64) -> Vec<FullBacklog> {
        self.by_app.retain(|_, OfApp { named, others }| {
            named.retain(|backlog| backlog.last_at_ms() >= at_ms);
            others.take_if(|backlog| backlog.last_at_ms() < at_ms);
            !named.is_empty() || others.is_some()
        });
        self.by_app.values().flat_map(|app| app.named.iter().chain(&app.others)).cloned().collect()
    }

    pub(super) fn delays(&self, first: PushId, last: PushId) -> Vec<(PushId, u16)> {
        let from = self.delays.partition_point(|(push, _)| *push < first);
        self.delays.range(from..).take_while(|(push, _)| *push <= last).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drop_for(all: &mut FullBacklogs, app: u32, no: u32, at_ms: u64) {
        let mut backlog = FullBacklog::new(AppId(app), TerminalId::new(no.to_string()).ok());
        backlog.count(Overflow::Dropped, at_ms);
        let mut found = Found::default();
        found.add(TerminalNo(no), backlog);
        all.add(found);
    }

    #[test]
    fn the_most_recent_consumers_of_each_app_are_named_and_every_drop_is_counted() {
        let mut all = FullBacklogs::default();
        drop_for(&mut all, 2, 7, 1);
        for no in 1..=1_000 {
            drop_for(&mut all, 1, no, no.into());
            drop_for(&mut all, 1, 0, no.into());
        }
        let backlogs = all.since(0);
        let dropped = |app, name: &str| {
            let is_it = |it: &&FullBacklog| it.app.0 == app && it.consumer == TerminalId::new(name).ok();
            backlogs.iter().find(is_it).map(|it| it.dropped.count)
        };
        assert_eq!(backlogs.len(), NAMED_MAX + 2);
        assert_eq!([dropped(1, "0"), dropped(1, "1"), dropped(2, "7")], [Some(1_000), None, Some(1)]);
        assert_eq!(backlogs.iter().map(|it| it.dropped.count).sum::<u64>(), 2_001);
        assert_eq!(all.since(1_000).len(), 2);
    }
}
