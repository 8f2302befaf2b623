//! [`Few`], a set of up to three terminal numbers that needs no allocation.

/// With its length, this many numbers fit into the room of a bitmap.
pub(super) const CAPACITY: usize = 3;

#[derive(Clone, Copy, Default)]
pub(super) struct Few {
    /// The first `len` are the members, in ascending order.
    nos: [u32; CAPACITY],
    len: u8,
}

impl Few {
    #[inline]
    pub(super) fn one(no: u32) -> Self {
        Self { nos: [no, 0, 0], len: 1 }
    }

    #[inline]
    pub(super) fn as_slice(&self) -> &[u32] {
        &self.nos[..usize::from(self.len).min(CAPACITY)]
    }

    /// Adds `no`, and returns whether it was new. Returns `None` if there is no room for it.
    #[inline]
    pub(super) fn insert(&mut self, no: u32) -> Option<bool> {
        if self.as_slice().contains(&no) {
            return Some(false);
        }
        let mut at = usize::from(self.len);
        *self.nos.get_mut(at)? = no;
        while at > 0 && self.nos[at - 1] > no {
            self.nos.swap(at - 1, at);
            at -= 1;
        }
        self.len += 1;
        Some(true)
    }

    /// Returns the members for which `keeps` holds.
    #[inline]
    pub(super) fn filtered(&self, keeps: impl Fn(u32) -> bool) -> Self {
        // The usual case. Copying a set right after the loop has written it piece by piece is slow.
        if self.len == 1 {
            return if keeps(self.nos[0]) { *self } else { Self::default() };
        }
        let mut kept = Self::default();
        for &no in self.as_slice().iter().filter(|no| keeps(**no)) {
            kept.nos[usize::from(kept.len)] = no;
            kept.len += 1;
        }
        kept
    }

    /// Returns the size of these numbers as a bitmap in the portable format: a header, 8 bytes for each block, and 2 for
    /// each number.
    pub(super) fn serialized_size(&self) -> usize {
        let nos = self.as_slice();
        8 + 8 * nos.chunk_by(|one, other| one >> 16 == other >> 16).count() + 2 * nos.len()
    }
}
