//! [`LazyDeque`], which saves memory for the queues that are empty in nearly all sessions.

use std::{collections::VecDeque, ops::Deref};

/// A `VecDeque` that is boxed on demand, so that an unused one takes only one word.
#[derive(Clone, Debug)]
#[expect(clippy::box_collection, reason = "the box is a quarter of the collection's size")]
pub(super) struct LazyDeque<T>(Option<Box<VecDeque<T>>>);

impl<T> Default for LazyDeque<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Deref for LazyDeque<T> {
    type Target = VecDeque<T>;

    #[inline]
    fn deref(&self) -> &VecDeque<T> {
        self.0.as_deref().unwrap_or(const { &VecDeque::new() })
    }
}

impl<T> LazyDeque<T> {
    /// Returns the queue for adding items, and allocates it if necessary.
    #[inline]
    pub(super) fn to_mut(&mut self) -> &mut VecDeque<T> {
        self.0.get_or_insert_default()
    }

    #[inline]
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.as_mut().map(|all| all.iter_mut()).unwrap_or_default()
    }

    /// Removes an item, and frees the memory if the queue is then empty.
    #[inline]
    pub(super) fn remove(&mut self, at: usize) -> Option<T> {
        let all = self.0.as_mut()?;
        let item = if at == 0 { all.pop_front() } else { all.remove(at) };
        if all.is_empty() {
            self.0 = None;
        }
        item
    }

    #[inline]
    pub(super) fn pop_front(&mut self) -> Option<T> {
        self.remove(0)
    }

    pub(super) fn take(&mut self) -> VecDeque<T> {
        self.0.take().map(|all| *all).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_holds_memory_only_while_it_has_items() {
        let mut queue = LazyDeque::default();
        queue.to_mut().extend([1, 2]);
        assert_eq!([queue.remove(1), queue.pop_front(), queue.pop_front()], [Some(2), Some(1), None]);
        assert_eq!(queue.iter_mut().count() + queue.len(), 0);
        assert!(queue.0.is_none());
    }
}
