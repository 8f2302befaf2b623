//! The leader's record of which terminal is connected to which edge. A new leader rebuilds it from the edges' resumes.
//!
//! Terminals with a number are stored in the pages of a dense array, so a binding takes 40 bytes, and a lookup only
//! has to find the page and index it. Clients without a number (unregistered, with no replicated session) are looked up
//! by client id; the code calls them *named*.
//!
//! Each binding belongs to a *generation* of its edge. Declaring a generation *void* ends all its bindings
//! without visiting them, and [`Presence::sweep`] frees their memory later.

use std::collections::BTreeMap;

use cluster_proto::{AppId, Epoch, NodeId, TerminalId, TerminalNo};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Binding {
    pub app: AppId,
    pub edge: NodeId,
    /// The binding's version. The higher epoch wins (I6).
    pub epoch: Epoch,
    /// Whether the terminal receives pushes as they are dispatched. Otherwise it is catching up.
    pub live: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    Numbered(TerminalNo),
    /// A client without a number, identified by its app and id.
    Unnumbered(AppId, TerminalId),
}

/// The number of terminals per page. Larger pages would waste memory in a small cluster.
const PAGE_LEN: usize = 1 << 12;
/// The most pages that one call of [`Presence::temporary_from`] or [`Presence::of_app`] reads.
const PAGES_SEARCHED_MAX: usize = 32;

/// The most pages that one call of [`Presence::sweep`] reads.
const PAGES_SWEPT_MAX: usize = 8;
/// The most clients without a number that one call of [`Presence::sweep`] reads.
const NAMED_SWEPT_MAX: usize = 8_192;

type Name = (AppId, TerminalId);

#[derive(Clone, Copy, Debug)]
struct Entry {
    binding: Binding,
    generation: u64,
}

#[derive(Debug)]
struct Page {
    slots: Box<[Option<Entry>]>,
    /// The number of entries of each app in this page, including those of ended bindings.
    used: BTreeMap<AppId, u64>,
}

/// An edge's current generation, and the counts of its bindings that have not ended.
#[derive(Debug)]
struct AtEdge {
    /// New bindings belong to this generation.
    generation: u64,
    /// How many bindings there are of each generation and app.
    counts: BTreeMap<(u64, AppId), u64>,
}

#[derive(Debug, Default)]
pub struct Presence {
    /// The bindings of terminals with a number, keyed by that number divided by `PAGE_LEN`. A page exists while it
    /// holds an entry.
    pages: BTreeMap<u32, Page>,
    named: BTreeMap<Name, Entry>,
    /// The number of bindings of each app that has any.
    by_app: BTreeMap<AppId, u64>,
    by_edge: BTreeMap<NodeId, AtEdge>,
    last_generation: u64,
    /// The generations whose bindings have ended, each with the number of its entries that are still stored.
    void: BTreeMap<u64, u64>,
    /// The key in `pages` at which the next call of `sweep` starts.
    next_page: u32,
    /// The key in `named` at which the next call of `sweep` starts.
    next_name: Option<Name>,
}

impl Presence {
    /// Returns the number of bindings of each app that has any.
    pub fn by_app(&self) -> &BTreeMap<AppId, u64> {
        &self.by_app
    }

    pub fn connected(&self, app: AppId) -> u64 {
        self.by_app.get(&app).copied().unwrap_or(0)
    }

    /// Returns the number of bindings at an edge, including those of clients without a number.
    pub fn at(&self, edge: NodeId) -> u64 {
        self.by_edge.get(&edge).map_or(0, |at| at.counts.values().sum())
    }

    /// Returns up to `limit` bindings of an app, from a bounded number of pages. If those pages hold only
    /// ended bindings, the result may be empty although the app has others. Call again after [`Self::sweep`].
    pub fn of_app(&self, app: AppId, limit: usize) -> Vec<(Who, Binding)> {
        let named =
            self.named_from(app, None).map(|(id, binding)| (Who::Unnumbered(app, id.clone()), *binding));
        let pages = self.pages.iter().filter(|(_, page)| page.used.contains_key(&app));
        let numbered = pages.take(PAGES_SEARCHED_MAX).flat_map(|(number, page)| {
            let slots = page.slots.iter().zip((number * PAGE_LEN as u32..=u32::MAX).map(TerminalNo));
            slots.filter_map(|(slot, no)| {
                let entry = slot.as_ref().filter(|entry| entry.binding.app == app)?;
                Some((Who::Numbered(no), *self.valid(entry)?))
            })
        });
        named.chain(numbered).take(limit).collect()
    }

    /// Returns up to `limit` of an app's clients that have no number, ordered by id, starting after `after`.
    pub fn named_after(
        &self,
        app: AppId,
        after: Option<&TerminalId>,
        limit: usize,
    ) -> Vec<(TerminalId, NodeId)> {
        let later = self.named_from(app, after).filter(|(id, _)| Some(*id) != after);
        later.take(limit).map(|(id, binding)| (id.clone(), binding.edge)).collect()
    }

    fn named_from(
        &self,
        app: AppId,
        from: Option<&TerminalId>,
    ) -> impl Iterator<Item = (&TerminalId, &Binding)> + use<'_> {
        // Ids have no control characters, so a single space is the smallest id.
        let from = from.cloned().or_else(|| TerminalId::new(" ").ok());
        let all = from.into_iter().flat_map(move |from| self.named.range((app, from)..));
        let own = all.take_while(move |((of, _), _)| *of == app);
        own.filter_map(|((_, id), entry)| Some((id, self.valid(entry)?)))
    }

    /// Returns up to `limit` clients of an app whose temporary number is at least `from`, and the number at which to
    /// continue, if any. One call reads a bounded number of pages, so it may find nothing although more clients follow.
    pub fn temporary_from(
        &self,
        app: AppId,
        from: TerminalNo,
        limit: usize,
    ) -> (Vec<(TerminalNo, NodeId)>, Option<TerminalNo>) {
        let from = from.max(TerminalNo::UNREGISTERED_FIRST);
        let mut found = Vec::new();
        for (searched, (number, page)) in self.pages.range(page_of(from)..).enumerate() {
            let first = number * PAGE_LEN as u32;
            if searched == PAGES_SEARCHED_MAX {
                return (found, Some(TerminalNo(first)));
            }
            for (slot, no) in page.slots.iter().zip((first..=u32::MAX).map(TerminalNo)) {
                let binding = slot.as_ref().and_then(|entry| self.valid(entry));
                let Some(binding) = binding.filter(|it| it.app == app && no >= from) else { continue };
                if found.len() == limit {
                    return (found, Some(no));
                }
                found.push((no, binding.edge));
            }
        }
        (found, None)
    }

    pub fn get(&self, who: &Who) -> Option<&Binding> {
        self.valid(self.entry(who)?)
    }

    pub fn numbered(&self, no: TerminalNo) -> Option<&Binding> {
        self.valid(self.pages.get(&page_of(no))?.slots[slot(no)].as_ref()?)
    }

    /// Returns the binding of `who` if it is older than the last [`Self::begin_generation`] of its edge.
    pub fn earlier(&self, who: &Who) -> Option<&Binding> {
        let entry = self.entry(who)?;
        let at = self.by_edge.get(&entry.binding.edge)?;
        self.valid(entry).filter(|_| entry.generation != at.generation)
    }

    fn entry(&self, who: &Who) -> Option<&Entry> {
        match who {
            Who::Numbered(no) => self.pages.get(&page_of(*no))?.slots[slot(*no)].as_ref(),
            Who::Unnumbered(app, terminal) => self.named.get(&(*app, terminal.clone())),
        }
    }

    fn valid<'a>(&self, entry: &'a Entry) -> Option<&'a Binding> {
        (!self.void.contains_key(&entry.generation)).then_some(&entry.binding)
    }

    /// Binds `who`, and returns the replaced binding. If the existing one has a higher epoch, returns it as the error.
    pub fn bind(&mut self, who: Who, binding: Binding) -> Result<Option<Binding>, Binding> {
        let existing = self.get(&who).copied();
        if let Some(newer) = existing.filter(|b| b.epoch > binding.epoch) {
            return Err(newer);
        }
        let at = self.by_edge.entry(binding.edge).or_insert_with(|| {
            self.last_generation += 1;
            AtEdge { generation: self.last_generation, counts: BTreeMap::new() }
        });
        let generation = at.generation;
        *at.counts.entry((generation, binding.app)).or_default() += 1;
        *self.by_app.entry(binding.app).or_default() += 1;
        self.store(who, Entry { binding, generation });
        Ok(existing)
    }

    /// Removes the binding of `who` if it still has this epoch.
    pub fn unbind(&mut self, who: &Who, epoch: Epoch) -> Option<Binding> {
        let binding = *self.get(who).filter(|b| b.epoch == epoch)?;
        self.remove(who);
        Some(binding)
    }

    /// Marks a terminal as live or catching up, and returns its edge. Returns `None` unless it is bound with `epoch`.
    pub fn set_live(&mut self, no: TerminalNo, epoch: Epoch, live: bool) -> Option<NodeId> {
        let Entry { binding, generation } = self.pages.get_mut(&page_of(no))?.slots[slot(no)].as_mut()?;
        (binding.epoch == epoch && !self.void.contains_key(generation)).then(|| {
            binding.live = live;
            binding.edge
        })
    }

    /// Moves a client's binding from its id to `no`, the number that it has just been given. Returns `false`
    /// if the client has no binding. If `no` has a binding with a higher epoch, drops the client's binding
    /// and returns `false`.
    pub fn give_number(&mut self, app: AppId, terminal: &TerminalId, no: TerminalNo) -> bool {
        let Some(entry) = self.named.remove(&(app, terminal.clone())) else { return false };
        let is_moved =
            self.valid(&entry).is_some_and(|own| self.numbered(no).is_none_or(|it| it.epoch <= own.epoch));
        match is_moved {
            true => self.store(Who::Numbered(no), entry),
            false => self.discount(entry),
        }
        is_moved
    }

    /// Starts a new generation for the edge's future bindings. Its existing bindings stay valid until
    /// [`Self::end_earlier`].
    pub fn begin_generation(&mut self, edge: NodeId) {
        if let Some(at) = self.by_edge.get_mut(&edge) {
            self.last_generation += 1;
            at.generation = self.last_generation;
        }
    }

    /// Ends the bindings of an edge that are older than its last [`Self::begin_generation`].
    pub fn end_earlier(&mut self, edge: NodeId) {
        let Some(at) = self.by_edge.get_mut(&edge) else { return };
        let current = at.generation;
        for ((generation, app), count) in at.counts.extract_if(.., |(of, _), _| *of != current) {
            *self.void.entry(generation).or_default() += count;
            subtract(&mut self.by_app, app, count);
        }
        if at.counts.is_empty() {
            self.by_edge.remove(&edge);
        }
    }

    /// Frees the entries of some ended bindings. Repeated calls free all of them.
    pub fn sweep(&mut self) {
        if self.void.is_empty() {
            return;
        }
        let is_void = |entry: &Entry| self.void.contains_key(&entry.generation);
        let mut found = Vec::new();
        let mut pages = self.pages.range(self.next_page..);
        for (number, page) in pages.by_ref().take(PAGES_SWEPT_MAX) {
            let slots = page.slots.iter().zip((number * PAGE_LEN as u32..=u32::MAX).map(TerminalNo));
            let void = slots.filter(|(slot, _)| slot.as_ref().is_some_and(is_void));
            found.extend(void.map(|(_, no)| Who::Numbered(no)));
        }
        self.next_page = pages.next().map_or(0, |(number, _)| *number);
        let mut named = match self.next_name.take() {
            Some(name) => self.named.range(name..),
            None => self.named.range(..),
        };
        let void = named.by_ref().take(NAMED_SWEPT_MAX).filter(|(_, entry)| is_void(entry));
        found.extend(void.map(|((app, id), _)| Who::Unnumbered(*app, id.clone())));
        self.next_name = named.next().map(|(name, _)| name.clone());
        found.iter().for_each(|who| self.remove(who));
    }

    /// Returns how many entries are stored, including those of ended bindings that are not freed yet.
    pub fn stored_len(&self) -> usize {
        let numbered: u64 = self.pages.values().flat_map(|page| page.used.values()).sum();
        self.named.len() + numbered as usize
    }

    /// Counts the bindings of terminals with a number. The cost is linear in the clients without a number.
    pub fn count_numbered(&self) -> u64 {
        let named = self.named.values().filter(|entry| self.valid(entry).is_some()).count();
        self.by_app.values().sum::<u64>() - named as u64
    }

    /// Panics unless the counts by app, by edge and by page agree.
    pub fn check_invariants(&self) {
        let mut by_app = BTreeMap::<AppId, u64>::new();
        for (&(generation, app), count) in self.by_edge.values().flat_map(|at| &at.counts) {
            assert!(!self.void.contains_key(&generation), "ended bindings are counted");
            *by_app.entry(app).or_default() += count;
        }
        assert_eq!(self.by_app, by_app, "the counts of bindings by app");
        let counted: u64 = by_app.values().chain(self.void.values()).sum();
        assert_eq!(self.stored_len() as u64, counted, "the count of stored bindings");
    }

    /// Stores an entry that `by_app` and `by_edge` already count, and subtracts any replaced entry from the counts.
    fn store(&mut self, who: Who, entry: Entry) {
        let replaced = match who {
            Who::Numbered(no) => {
                let page = self.pages.entry(page_of(no)).or_insert_with(Page::new);
                *page.used.entry(entry.binding.app).or_default() += 1;
                page.slots[slot(no)]
                    .replace(entry)
                    .inspect(|old| subtract(&mut page.used, old.binding.app, 1))
            }
            Who::Unnumbered(app, terminal) => self.named.insert((app, terminal), entry),
        };
        replaced.into_iter().for_each(|replaced| self.discount(replaced));
    }

    fn remove(&mut self, who: &Who) {
        let removed = match who {
            Who::Unnumbered(app, terminal) => self.named.remove(&(*app, terminal.clone())),
            Who::Numbered(no) => {
                let Some(page) = self.pages.get_mut(&page_of(*no)) else { return };
                let removed = page.slots[slot(*no)].take();
                removed.iter().for_each(|old| subtract(&mut page.used, old.binding.app, 1));
                if page.used.is_empty() {
                    self.pages.remove(&page_of(*no));
                }
                removed
            }
        };
        removed.into_iter().for_each(|removed| self.discount(removed));
    }

    fn discount(&mut self, Entry { binding, generation }: Entry) {
        if self.void.contains_key(&generation) {
            return subtract(&mut self.void, generation, 1);
        }
        subtract(&mut self.by_app, binding.app, 1);
        let Some(at) = self.by_edge.get_mut(&binding.edge) else { return };
        subtract(&mut at.counts, (generation, binding.app), 1);
        if at.counts.is_empty() {
            self.by_edge.remove(&binding.edge);
        }
    }
}

impl Page {
    fn new() -> Self {
        Self { slots: vec![None; PAGE_LEN].into_boxed_slice(), used: BTreeMap::new() }
    }
}

/// Subtracts `amount` from the count of `key`, and removes the count if it reaches 0.
fn subtract<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K, amount: u64) {
    if let Some(count) = counts.get_mut(&key) {
        *count -= amount;
        if *count == 0 {
            counts.remove(&key);
        }
    }
}

fn page_of(no: TerminalNo) -> u32 {
    no.0 / PAGE_LEN as u32
}

fn slot(no: TerminalNo) -> usize {
    no.0 as usize % PAGE_LEN
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binding(edge: u64, counter: u64) -> Binding {
        Binding { app: AppId::DEFAULT, edge: NodeId(edge), epoch: Epoch { term: 1, counter }, live: false }
    }

    #[test]
    fn a_binding_with_a_lower_epoch_never_replaces_a_higher_one() {
        let mut presence = Presence::default();
        let who = Who::Numbered(TerminalNo(7));
        assert_eq!(presence.bind(who.clone(), binding(1, 5)), Ok(None));
        assert_eq!(presence.bind(who.clone(), binding(2, 4)), Err(binding(1, 5)));
        assert_eq!(presence.bind(who.clone(), binding(2, 6)), Ok(Some(binding(1, 5))));
        assert_eq!(presence.get(&who).map(|b| b.edge), Some(NodeId(2)));
    }

    #[test]
    fn unbind_with_an_old_epoch_changes_nothing() {
        let mut presence = Presence::default();
        let who = Who::Numbered(TerminalNo(7));
        presence.bind(who.clone(), binding(1, 5)).expect("bind");
        assert_eq!(presence.unbind(&who, Epoch { term: 1, counter: 4 }), None);
        assert!(presence.unbind(&who, Epoch { term: 1, counter: 5 }).is_some());
        assert!(presence.pages.is_empty(), "an empty page is given back");
    }

    #[test]
    fn a_client_that_is_lent_a_number_keeps_its_binding() {
        let mut presence = Presence::default();
        let terminal = TerminalId::new("guest").expect("id");
        presence.bind(Who::Unnumbered(AppId::DEFAULT, terminal.clone()), binding(1, 5)).expect("bind");
        let no = TerminalNo::UNREGISTERED_FIRST;
        assert!(presence.give_number(AppId::DEFAULT, &terminal, no));
        assert_eq!(presence.numbered(no), Some(&binding(1, 5)));
        assert_eq!(presence.get(&Who::Unnumbered(AppId::DEFAULT, terminal)), None);
    }

    #[test]
    fn the_bindings_of_an_app_are_counted_whatever_becomes_of_them() {
        let mut presence = Presence::default();
        let named = |name: &str| Who::Unnumbered(AppId::DEFAULT, TerminalId::new(name).expect("id"));
        let (numbered, count) = (Who::Numbered(TerminalNo(7)), |p: &Presence| p.connected(AppId::DEFAULT));
        presence.bind(numbered.clone(), binding(1, 5)).expect("bind");
        presence.bind(numbered.clone(), binding(2, 6)).expect("a takeover");
        presence.bind(numbered.clone(), binding(1, 1)).expect_err("an older one");
        presence.bind(named("a"), binding(1, 7)).expect("bind");
        presence.bind(named("b"), binding(1, 8)).expect("bind");
        assert_eq!((count(&presence), presence.connected(AppId(2))), (3, 0));
        assert_eq!(
            (presence.of_app(AppId::DEFAULT, 9).len(), presence.of_app(AppId::DEFAULT, 2).len()),
            (3, 2)
        );
        assert!(presence.of_app(AppId(2), 9).is_empty());
        presence.give_number(
            AppId::DEFAULT,
            &TerminalId::new("a").expect("id"),
            TerminalNo::UNREGISTERED_FIRST,
        );
        assert_eq!(count(&presence), 3);
        presence.unbind(&named("b"), Epoch { term: 1, counter: 8 });
        presence.unbind(&numbered, Epoch { term: 1, counter: 5 });
        assert_eq!(count(&presence), 2);
        presence.unbind(&numbered, Epoch { term: 1, counter: 6 });
        assert_eq!(count(&presence), 1);
        presence.unbind(&Who::Numbered(TerminalNo::UNREGISTERED_FIRST), Epoch { term: 1, counter: 7 });
        assert!(presence.by_app.is_empty() && presence.by_edge.is_empty());
    }

    #[test]
    fn the_earlier_bindings_of_an_edge_end_at_once_and_are_freed_in_steps() {
        let mut presence = Presence::default();
        let named = |n: u32| Who::Unnumbered(AppId::DEFAULT, TerminalId::new(format!("c{n}")).expect("id"));
        let numbered = |n: u32| Who::Numbered(TerminalNo(n * 8));
        for who in (0..10_000).flat_map(|n| [named(n), numbered(n)]) {
            presence.bind(who, binding(1, 5)).expect("bind");
        }
        presence.bind(numbered(1), binding(2, 6)).expect("a takeover");
        presence.begin_generation(NodeId(1));
        presence.bind(named(2), binding(1, 5)).expect("reported again");
        assert_eq!([2, 3].map(|n| presence.earlier(&named(n)).is_some()), [false, true]);
        assert_eq!(presence.connected(AppId::DEFAULT), 20_000);

        presence.end_earlier(NodeId(1));
        assert_eq!((presence.connected(AppId::DEFAULT), presence.at(NodeId(1))), (2, 1));
        assert_eq!((presence.get(&named(3)), presence.get(&numbered(3))), (None, None));
        assert_eq!(presence.set_live(TerminalNo(24), Epoch { term: 1, counter: 5 }, true), None);
        assert_eq!(presence.named_after(AppId::DEFAULT, None, 9).len(), 1);
        assert_eq!(presence.bind(numbered(3), binding(2, 1)), Ok(None), "an ended binding has no epoch");

        let sweeps = std::iter::from_fn(|| (!presence.void.is_empty()).then(|| presence.sweep())).count();
        assert_eq!((sweeps, presence.pages.len(), presence.named.len()), (3, 1, 1));
        assert_eq!(presence.of_app(AppId::DEFAULT, 9).len(), 3);
    }
}
