//! Tracks one publisher's outstanding messages, which a closed loop waits for.

/// The longest window, which takes 256 KiB of memory per publisher.
const LEN_MAX: u32 = 65_536;

/// The messages from the oldest one that a client still lacks to the newest one.
#[derive(Debug)]
pub(super) struct Window {
    /// The number of clients that lack message `n`, at index `n` modulo the length, which is a power of two.
    lacking: Box<[u32]>,
    oldest: u64,
    next: u64,
    /// The total number of deliveries.
    arrivals: u64,
    /// The value of `arrivals` at the last call of [`Window::is_stuck`], and for how many calls it has not changed.
    seen: Option<(u64, u32)>,
}

impl Window {
    /// Creates a window for at most `len_max` messages, starting at the number `next`.
    pub(super) fn new(len_max: u32, next: u64) -> Self {
        let len = len_max.clamp(1, LEN_MAX).next_power_of_two() as usize;
        Self { lacking: vec![0; len].into_boxed_slice(), oldest: next, next, arrivals: 0, seen: None }
    }

    pub(super) fn len(&self) -> u64 {
        self.next - self.oldest
    }

    pub(super) fn has_room(&self, len_max: u32) -> bool {
        self.len() < u64::from(len_max.min(LEN_MAX))
    }

    /// Adds the next message, which `copies` clients must receive. `copies` must be at least 1.
    pub(super) fn add(&mut self, copies: u32) {
        let at = self.place(self.next);
        self.lacking[at] = copies;
        self.next += 1;
    }

    /// Records a delivery, and returns whether that made room in the window.
    pub(super) fn arrived(&mut self, number: u64) -> bool {
        self.arrivals += 1;
        if !(self.oldest..self.next).contains(&number) {
            return false;
        }
        let at = self.place(number);
        self.lacking[at] = self.lacking[at].saturating_sub(1);
        let before = self.oldest;
        while self.oldest < self.next && self.lacking[self.place(self.oldest)] == 0 {
            self.oldest += 1;
        }
        self.oldest > before
    }

    /// Returns whether messages are outstanding and none has arrived during the last `looks` intervals between calls.
    /// The age of the oldest message proves nothing, because a broker may send its whole queue to one client at a time.
    pub(super) fn is_stuck(&mut self, looks: u32) -> bool {
        let times = match self.seen {
            Some((arrivals, times)) if self.len() > 0 && arrivals == self.arrivals => times + 1,
            _ => 0,
        };
        self.seen = Some((self.arrivals, times));
        times >= looks
    }

    /// Stops waiting for all outstanding messages.
    pub(super) fn give_up(&mut self) {
        self.oldest = self.next;
        self.seen = None;
    }

    fn place(&self, number: u64) -> usize {
        number as usize & (self.lacking.len() - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_leaves_when_all_have_it_and_all_before_it_have_left() {
        let mut window = Window::new(3, 10);
        (0..3).for_each(|_| window.add(2));
        assert!(!window.has_room(3));
        assert!(!window.arrived(10) && !window.arrived(11) && !window.arrived(11));
        assert!(window.arrived(10));
        assert_eq!(window.len(), 1);
        assert!(!window.arrived(10) && !window.arrived(13));
    }

    #[test]
    fn a_window_is_stuck_when_nothing_comes_any_more() {
        let mut window = Window::new(2, 0);
        assert!(!window.is_stuck(2) && !window.is_stuck(2) && !window.is_stuck(2));
        (0..2).for_each(|_| window.add(2));
        assert!(!window.is_stuck(2));
        assert!(window.is_stuck(2));
        assert!(!window.arrived(1), "the oldest stays");
        assert!(!window.is_stuck(2));
        window.give_up();
        assert!(window.has_room(1) && !window.arrived(1));
    }
}
