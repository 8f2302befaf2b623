//! Batches the pulls of many terminals into one frame, and their pages into another. Needs [`crate::Level::V0_3`].

use serde::{Deserialize, Serialize};

use super::{After, Owed, OwedPush};
use crate::{Epoch, Message, PushId, TerminalNo};

/// The most pulls or pages in a frame. A `u8` can index them.
pub const PAGES_MAX: usize = 256;

/// One terminal's request for the next page of what it is owed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRequest {
    pub no: TerminalNo,
    pub epoch: Epoch,
    /// The page starts after these pushes.
    pub after: After,
    /// The maximum number of pushes to return.
    pub max: u16,
}

/// The pages of several terminals. A push that many of them are owed with the same flags is encoded only
/// once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OwedMany {
    /// The pages, each with an empty `pushes`.
    pages: Vec<Owed>,
    /// The pushes of all pages, in the order of [`Owed::pushes`]. Each comes with the indexes of the pages that list
    /// it.
    pushes: Vec<(OwedPush, Vec<u8>)>,
    /// The messages of some of the pushes. The edge fetches the others, unless it has them.
    pub messages: Vec<(PushId, Message)>,
}

impl OwedMany {
    /// Merges up to [`PAGES_MAX`] pages. `is_dup` decides [`OwedPush::dup`]. It is called for all terminals of one push
    /// before those of the next.
    pub fn new(mut pages: Vec<Owed>, mut is_dup: impl FnMut(PushId, TerminalNo) -> bool) -> Self {
        assert!(pages.len() <= PAGES_MAX, "too many pages for one frame");
        let mut all = Vec::with_capacity(pages.iter().map(|page| page.pushes.len()).sum());
        for (page, index) in pages.iter_mut().zip(0..=u8::MAX) {
            all.extend(std::mem::take(&mut page.pushes).into_iter().map(|owed| (owed, index)));
        }
        all.sort_by_key(|(owed, _)| (!owed.urgent, owed.push));
        let mut pushes = Vec::<(OwedPush, Vec<u8>)>::new();
        for (mut owed, index) in all {
            owed.dup = is_dup(owed.push, pages[usize::from(index)].no);
            let mut of_push = pushes.iter_mut().rev().take_while(|(other, _)| other.push == owed.push);
            match of_push.find(|(other, _)| *other == owed) {
                Some((_, indexes)) => indexes.push(index),
                None => pushes.push((owed, vec![index])),
            }
        }
        Self { pages, pushes, messages: Vec::new() }
    }

    /// Returns each terminal's page, or `None` if a push names a page that the frame lacks.
    pub fn pages(&self) -> Option<Vec<Owed>> {
        let mut pages = self.pages.clone();
        for (owed, indexes) in &self.pushes {
            for index in indexes {
                pages.get_mut(usize::from(*index))?.pushes.push(owed.clone());
            }
        }
        Some(pages)
    }

    /// See [`super::Deliver::weight`]. Each page counts once, and so does every 16 KiB of messages.
    pub(super) fn weight(&self) -> usize {
        self.pages.len()
            + self.messages.iter().map(|(_, message)| message.size()).sum::<usize>() / (16 * 1024)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{
        collection::{btree_map, vec},
        prelude::*,
    };

    use super::*;
    use crate::{LeaderMs, PushHead};

    fn page(no: u32, pushes: Vec<OwedPush>) -> Owed {
        Owed { no: TerminalNo(no), epoch: Epoch::default(), pushes, live: no.is_multiple_of(2) }
    }

    fn owed(id: u64) -> OwedPush {
        OwedPush::new(PushHead::new(PushId(id), LeaderMs(id)).with_urgency(id.is_multiple_of(3)))
    }

    proptest! {
        #[test]
        fn merged_pages_come_apart_as_they_were(all in vec(btree_map(1..9u64, any::<(bool, bool)>(), 0..6), 0..20)) {
            let pages = Vec::from_iter((0..).zip(&all).map(|(no, flags)| {
                let mut pushes = Vec::from_iter(flags.iter().map(|(id, &(marked, dup))| OwedPush { marked, dup, ..owed(*id) }));
                pushes.sort_by_key(|push| !push.urgent);
                page(no, pushes)
            }));
            let many = OwedMany::new(pages.clone(), |push, no| all[no.0 as usize][&push.0].1);
            prop_assert_eq!(many.pages(), Some(pages));
        }
    }

    #[test]
    fn a_push_is_named_once_and_only_for_pages_of_its_frame() {
        let pages = Vec::from_iter((0..PAGES_MAX as u32).map(|no| page(no, vec![owed(1)])));
        let mut many = OwedMany::new(pages.clone(), |_, _| false);
        assert_eq!((many.pushes.len(), many.pages()), (1, Some(pages)));
        many.pages.pop();
        assert_eq!(many.pages(), None);
    }
}
