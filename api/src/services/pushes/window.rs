//! How many pushes of one call are under way at a time.
//!
//! Apply freezes an audience while everybody else waits, and how large one is shows only then. So a call begins with few, and
//! goes on with as many as the audiences that it had allow.

/// Of small pushes.
const PUSHES_MAX: usize = 256;
/// Before anything is known.
const PUSHES_FIRST: usize = 16;
/// Terminals that the pushes under way are for together: some tens of milliseconds of apply.
const TERMINALS_MAX: u64 = 2_000_000;

#[derive(Debug)]
pub(super) struct Window(usize);

impl Default for Window {
    fn default() -> Self {
        Self(PUSHES_FIRST)
    }
}

impl Window {
    pub(super) fn len(&self) -> usize {
        self.0
    }

    /// A push was for so many.
    pub(super) fn accepted(&mut self, audience: u64) {
        let allowed = (TERMINALS_MAX / audience.max(1)) as usize;
        self.0 = (self.0 + 1).min(allowed.clamp(2, PUSHES_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_pushes_go_by_the_hundred_and_broad_ones_by_the_few() {
        let mut window = Window::default();
        for (audience, len) in [(1, 256), (140_000, 14), (10_000_000, 2), (0, 256)] {
            (0..300).for_each(|_| window.accepted(audience));
            assert_eq!(window.len(), len, "{audience}");
        }
    }
}
