//! Limits how many pushes of one call are in flight at a time.
//!
//! Apply evaluates an audience while all other commands wait, and the size of the audience is known only afterwards. So
//! a call starts with few pushes in flight, and adapts the number to the sizes of its earlier audiences.

/// Of small pushes.
const PUSHES_MAX: usize = 256;
/// Before anything is known.
const PUSHES_FIRST: usize = 16;
/// Terminals that the pushes under way are for together: some tens of milliseconds of apply.
const TERMINALS_MAX: u64 = 2_000_000;
/// The bytes that the pushes under way may have together for who is online and for resolved audiences. Each push logs
/// its own copy.
pub(super) const SETS_LEN_MAX: usize = 4 * 1024 * 1024;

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

    /// Records that a push had so many bytes of sets.
    pub(super) fn logged_sets(&mut self, len: usize) {
        self.0 = self.0.min((SETS_LEN_MAX / len.max(1)).max(1));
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
    fn few_pushes_are_in_flight_if_each_logs_millions_of_online_terminals() {
        let mut window = Window::default();
        for (sets_len, len) in [(0, 256), (1_250_000, 3), (100, 256)] {
            for _ in 0..300 {
                window.accepted(1);
                window.logged_sets(sets_len);
            }
            assert_eq!(window.len(), len, "{sets_len}");
        }
    }

    #[test]
    fn small_pushes_go_by_the_hundred_and_broad_ones_by_the_few() {
        let mut window = Window::default();
        for (audience, len) in [(1, 256), (140_000, 14), (10_000_000, 2), (0, 256)] {
            (0..300).for_each(|_| window.accepted(audience));
            assert_eq!(window.len(), len, "{audience}");
        }
    }
}
