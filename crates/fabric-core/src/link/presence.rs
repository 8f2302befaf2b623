//! The leader's record of which terminal is connected to which edge. A new leader rebuilds it from the edges' resumes.
//!
//! Terminals with a number are stored in the pages of a dense array, so a binding takes 32 bytes and a lookup two index
//! operations. Clients without a number (anonymous, with nothing replicated) are looked up by id.

use std::collections::BTreeMap;

use cluster_proto::{AppId, Epoch, NodeId, TerminalId, TerminalNo};

/// "This terminal is on that edge".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Binding {
    /// The terminal's app.
    pub app: AppId,
    /// The edge that serves the terminal.
    pub edge: NodeId,
    /// Fences it: the higher wins (I6).
    pub epoch: Epoch,
    /// Live Delivers reach it; otherwise it is catching up.
    pub live: bool,
}

/// Who a binding belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    /// A terminal with a number.
    Numbered(TerminalNo),
    /// A client without one.
    Named(AppId, TerminalId),
}

/// Terminals of one page. Larger ones would cost a small cluster as much as a full one.
const PAGE_LEN: usize = 1 << 12;
/// By one call of [`Presence::temporary_from`].
const PAGES_SEARCHED_MAX: usize = 32;

#[derive(Debug)]
struct Page {
    slots: Box<[Option<Binding>]>,
    used: usize,
}

/// All bindings.
#[derive(Debug, Default)]
pub struct Presence {
    /// By the upper bits of the number; a page exists while it holds a binding.
    pages: BTreeMap<u32, Page>,
    named: BTreeMap<(AppId, TerminalId), Binding>,
    /// How many there are of each app that has any.
    by_app: BTreeMap<AppId, u64>,
    /// The same by edge.
    by_edge: BTreeMap<NodeId, u64>,
}

impl Presence {
    /// How many terminals are bound, of each app that has any.
    pub fn by_app(&self) -> &BTreeMap<AppId, u64> {
        &self.by_app
    }

    /// How many terminals of an app are bound.
    pub fn connected(&self, app: AppId) -> u64 {
        self.by_app.get(&app).copied().unwrap_or(0)
    }

    /// How many terminals are bound to an edge, with a number or without.
    pub fn at(&self, edge: NodeId) -> u64 {
        self.by_edge.get(&edge).copied().unwrap_or(0)
    }

    /// Some bindings of an app, at most `limit`. Looks at those of all apps, until it has them.
    pub fn of_app(&self, app: AppId, limit: usize) -> Vec<(Who, Binding)> {
        let named = self.named.iter().map(|((app, id), binding)| (Who::Named(*app, id.clone()), *binding));
        let numbered = self.pages.iter().flat_map(|(number, page)| {
            let first = number * PAGE_LEN as u32;
            let slots = page.slots.iter().zip(first..);
            slots.filter_map(|(slot, no)| Some((Who::Numbered(TerminalNo(no)), (*slot)?)))
        });
        let limit = limit.min(self.connected(app) as usize);
        named.chain(numbered).filter(|(_, binding)| binding.app == app).take(limit).collect()
    }

    /// The clients of an app that have no number, in the order of their ids.
    pub fn named_after(
        &self,
        app: AppId,
        after: Option<&TerminalId>,
        limit: usize,
    ) -> Vec<(TerminalId, NodeId)> {
        // Ids have no control characters, so a space is the first of all.
        let Some(from) = after.cloned().or_else(|| TerminalId::new(" ").ok()) else { return Vec::new() };
        let own = self.named.range((app, from)..).take_while(|((of, _), _)| *of == app);
        let later = own.filter(|((_, id), _)| Some(id) != after);
        later.take(limit).map(|((_, id), binding)| (id.clone(), binding.edge)).collect()
    }

    /// Returns the clients of an app with a temporary number from `from` on, and the number to continue at. All apps
    /// share these numbers, so one call searches only some pages.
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
                let Some(binding) = slot.filter(|binding| binding.app == app && no >= from) else { continue };
                if found.len() == limit {
                    return (found, Some(no));
                }
                found.push((no, binding.edge));
            }
        }
        (found, None)
    }

    fn count(&mut self, added: Option<Binding>, removed: Option<Binding>) {
        count(&mut self.by_app, added.map(|it| it.app), removed.map(|it| it.app));
        count(&mut self.by_edge, added.map(|it| it.edge), removed.map(|it| it.edge));
    }

    /// The binding of `who`, if it is online.
    pub fn get(&self, who: &Who) -> Option<&Binding> {
        match who {
            Who::Numbered(no) => self.numbered(*no),
            Who::Named(app, terminal) => self.named.get(&(*app, terminal.clone())),
        }
    }

    /// The binding of a numbered terminal.
    pub fn numbered(&self, no: TerminalNo) -> Option<&Binding> {
        self.pages.get(&page_of(no))?.slots[slot(no)].as_ref()
    }

    /// Binds `who`, unless it has a binding with a higher epoch; answers the binding that lost.
    pub fn bind(&mut self, who: Who, binding: Binding) -> Result<Option<Binding>, Binding> {
        let existing = self.get(&who).copied();
        if let Some(newer) = existing.filter(|b| b.epoch > binding.epoch) {
            return Err(newer);
        }
        match who {
            Who::Numbered(no) => {
                let page = self.pages.entry(page_of(no)).or_insert_with(Page::new);
                page.used += usize::from(page.slots[slot(no)].is_none());
                page.slots[slot(no)] = Some(binding);
            }
            Who::Named(app, terminal) => {
                self.named.insert((app, terminal), binding);
            }
        }
        self.count(Some(binding), existing);
        Ok(existing)
    }

    /// Removes the binding of `who` if it still has this epoch.
    pub fn unbind(&mut self, who: &Who, epoch: Epoch) -> Option<Binding> {
        let binding = *self.get(who).filter(|b| b.epoch == epoch)?;
        self.count(None, Some(binding));
        match who {
            Who::Named(app, terminal) => self.named.remove(&(*app, terminal.clone())),
            Who::Numbered(no) => {
                let page = self.pages.get_mut(&page_of(*no))?;
                let gone = page.slots[slot(*no)].take();
                page.used -= usize::from(gone.is_some());
                if page.used == 0 {
                    self.pages.remove(&page_of(*no));
                }
                gone
            }
        }
    }

    /// Marks a numbered terminal live or catching up; answers its edge if it is bound with this epoch.
    pub fn set_live(&mut self, no: TerminalNo, epoch: Epoch, live: bool) -> Option<NodeId> {
        let binding = self.pages.get_mut(&page_of(no))?.slots[slot(no)].as_mut()?;
        (binding.epoch == epoch).then(|| {
            binding.live = live;
            binding.edge
        })
    }

    /// Moves the binding of a client that has just been given a temporary number.
    pub fn give_number(&mut self, app: AppId, terminal: &TerminalId, no: TerminalNo) -> bool {
        let Some(binding) = self.named.remove(&(app, terminal.clone())) else { return false };
        self.count(None, Some(binding));
        self.bind(Who::Numbered(no), binding).is_ok()
    }

    /// Removes every binding of clients without a number on `edge`.
    pub fn unbind_named_of(&mut self, edge: NodeId) {
        let gone: Vec<_> = self.named.values().filter(|b| b.edge == edge).copied().collect();
        self.named.retain(|_, binding| binding.edge != edge);
        gone.into_iter().for_each(|binding| self.count(None, Some(binding)));
    }
}

impl Page {
    fn new() -> Self {
        Self { slots: vec![None; PAGE_LEN].into_boxed_slice(), used: 0 }
    }
}

fn count<K: Ord>(counts: &mut BTreeMap<K, u64>, added: Option<K>, removed: Option<K>) {
    if let Some(key) = added {
        *counts.entry(key).or_default() += 1;
    }
    if let Some(key) = removed
        && let Some(count) = counts.get_mut(&key)
    {
        *count -= 1;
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
        presence.bind(Who::Named(AppId::DEFAULT, terminal.clone()), binding(1, 5)).expect("bind");
        let no = TerminalNo::UNREGISTERED_FIRST;
        assert!(presence.give_number(AppId::DEFAULT, &terminal, no));
        assert_eq!(presence.numbered(no), Some(&binding(1, 5)));
        assert_eq!(presence.get(&Who::Named(AppId::DEFAULT, terminal)), None);
    }

    #[test]
    fn the_bindings_of_an_app_are_counted_whatever_becomes_of_them() {
        let mut presence = Presence::default();
        let named = |name: &str| Who::Named(AppId::DEFAULT, TerminalId::new(name).expect("id"));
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
        presence.unbind_named_of(NodeId(1));
        presence.unbind(&numbered, Epoch { term: 1, counter: 5 });
        assert_eq!(count(&presence), 2);
        presence.unbind(&numbered, Epoch { term: 1, counter: 6 });
        assert_eq!(count(&presence), 1);
        presence.unbind(&Who::Numbered(TerminalNo::UNREGISTERED_FIRST), Epoch { term: 1, counter: 7 });
        assert!(presence.by_app.is_empty());
    }
}
