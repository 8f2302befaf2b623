//! [`PushMap`], an ordered map for mostly consecutive push ids.

use std::collections::{BTreeMap, VecDeque, btree_map::Entry};

use cluster_proto::PushId;

const PAGE_LEN: u64 = u64::BITS as u64;

/// Values by push id. The ids in flight are mostly consecutive, so they are kept in pages of 64. That makes the tree
/// small enough for the processor's cache, and neighbouring pushes are neighbours in memory.
#[derive(Clone, Debug)]
pub struct PushMap<T> {
    pages: BTreeMap<u64, Page<T>>,
    len: usize,
}

/// The values of up to 64 consecutive push ids. A page is never empty.
#[derive(Clone, Debug)]
struct Page<T> {
    /// A bit for each id that has a value.
    present: u64,
    /// The values, in the order of their ids.
    values: VecDeque<T>,
}

impl<T> Default for PushMap<T> {
    fn default() -> Self {
        Self { pages: BTreeMap::new(), len: 0 }
    }
}

impl<T> PushMap<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, push: PushId) -> Option<&T> {
        let page = self.pages.get(&(push.0 / PAGE_LEN))?;
        page.values.get(page.search(push).ok()?)
    }

    pub fn get_mut(&mut self, push: PushId) -> Option<&mut T> {
        let page = self.pages.get_mut(&(push.0 / PAGE_LEN))?;
        page.values.get_mut(page.search(push).ok()?)
    }

    pub fn get_or_insert_with(&mut self, push: PushId, new: impl FnOnce() -> T) -> &mut T {
        let page =
            self.pages.entry(push.0 / PAGE_LEN).or_insert(Page { present: 0, values: VecDeque::new() });
        let at = page.search(push).unwrap_or_else(|at| {
            page.present |= bit(push);
            page.insert(at, new());
            self.len += 1;
            at
        });
        &mut page.values[at]
    }

    /// Passes the value stored for `push` to `is_done`. Removes and returns the value if `is_done` returns `true`.
    pub fn remove_if(&mut self, push: PushId, is_done: impl FnOnce(&mut T) -> bool) -> Option<T> {
        let Entry::Occupied(mut entry) = self.pages.entry(push.0 / PAGE_LEN) else { return None };
        let page = entry.get_mut();
        let at = page.search(push).ok().filter(|at| is_done(&mut page.values[*at]))?;
        page.present &= !bit(push);
        self.len -= 1;
        let value = page.values.remove(at);
        match page.values.len() {
            0 => drop(entry.remove()),
            // One long-lived push must not keep the memory for 64 values allocated.
            len if page.values.capacity() >= 16 * len => page.values.shrink_to_fit(),
            _ => {}
        }
        value
    }

    /// Returns the pushes from `first` on, in ascending order.
    pub fn iter_from(&self, first: PushId) -> impl Iterator<Item = (PushId, &T)> {
        let all = self.pages.range(first.0 / PAGE_LEN..).flat_map(|(no, page)| {
            let ids = (0..PAGE_LEN).map(move |offset| PushId(no * PAGE_LEN + offset));
            ids.filter(|id| page.present & bit(*id) != 0).zip(&page.values)
        });
        all.skip_while(move |(id, _)| *id < first)
    }
}

impl<T> Page<T> {
    /// Inserts `value` at index `at`. The capacity grows fourfold to save reallocations, as most pages become full.
    fn insert(&mut self, at: usize, value: T) {
        let len = self.values.len();
        if len == self.values.capacity() {
            self.values.reserve_exact((4 * len).clamp(4, PAGE_LEN as usize) - len);
        }
        if at == len { self.values.push_back(value) } else { self.values.insert(at, value) }
    }

    /// Returns the index of `push` in `values`, or the index at which to insert it, like [`slice::binary_search`].
    fn search(&self, push: PushId) -> Result<usize, usize> {
        let at = (self.present & (bit(push) - 1)).count_ones() as usize;
        if self.present & bit(push) != 0 { Ok(at) } else { Err(at) }
    }
}

#[inline]
fn bit(push: PushId) -> u64 {
    1 << (push.0 % PAGE_LEN)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn it_agrees_with_a_tree(steps in vec((0..150u64, any::<bool>()), 0..400), is_high: bool) {
            let (mut map, mut tree) = (PushMap::default(), BTreeMap::new());
            for (nth, (id, adds)) in steps.into_iter().enumerate() {
                let id = PushId(if is_high { !id } else { id });
                if adds {
                    prop_assert_eq!(map.get_or_insert_with(id, || nth), tree.entry(id).or_insert(nth));
                    prop_assert_eq!(map.remove_if(id, |_| false), None);
                } else {
                    prop_assert_eq!(map.remove_if(id, |_| true), tree.remove(&id));
                }
                prop_assert_eq!((map.len(), map.get(id)), (tree.len(), tree.get(&id)));
                prop_assert!(map.iter_from(id).eq(tree.range(id..).map(|(id, nth)| (*id, nth))));
                prop_assert!(map.pages.len() <= map.len());
            }
        }
    }
}
