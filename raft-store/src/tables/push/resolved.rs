//! The terminals that a new push is for.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

/// A resolved audience, by block.
#[derive(Debug, Default)]
pub(crate) struct Resolved {
    pub(crate) blocks: BTreeMap<u16, Part>,
    /// It is all subscribers of the topic, as the expression `topic` says.
    pub(crate) shown: bool,
}

impl Resolved {
    pub(crate) fn len(&self) -> u64 {
        self.blocks.values().map(|part| part.any.len()).sum()
    }

    pub(crate) fn union(&self, part: impl Fn(&Part) -> &RoaringBitmap) -> RoaringBitmap {
        self.blocks.values().fold(RoaringBitmap::new(), |all, block| all | part(block))
    }

    pub(crate) fn insert(&mut self, block: u16, any: RoaringBitmap, qos0: RoaringBitmap) {
        if !any.is_empty() {
            self.blocks.insert(block, Part { any, qos0 });
        }
    }
}

/// One block of it.
#[derive(Debug, Default)]
pub(crate) struct Part {
    /// Everyone.
    pub(crate) any: RoaringBitmap,
    /// Those whose matching subscriptions all granted QoS 0.
    pub(crate) qos0: RoaringBitmap,
}
