//! Paces a drain or rebalance: how many terminals may be disconnected, and to which edges they are redirected.
//!
//! A terminal is *between edges* from its disconnect until another edge binds it. While moved terminals keep arriving,
//! the number between edges is limited to what the other edges bound in the last second, or to `FIRST` if that is more.
//! So a terminal waits about a second unless those edges are very slow, and the pace grows while they keep up.
//!
//! Most terminals pause before they reconnect, which must not be mistaken for slow edges. The pause is
//! measured on the first terminals that leave, and is added to the one second.

use std::collections::VecDeque;

use cluster_proto::drain::AT_ONCE;

/// The target for how long a reconnecting terminal waits for an edge.
const WAIT_MS: u64 = 1_000;
/// The number of terminals that may be disconnected at the start. This many may always be between edges.
pub const FIRST: u64 = 100;
/// The edges count as busy with moved terminals if at least this many arrived within `WAIT_MS` plus the reconnect
/// pause. Fewer arrivals are taken for ordinary reconnects.
const BUSY_FROM: u64 = 20;
/// The longest reconnect pause that is measured. A longer one counts as 0.
const PAUSE_MS_MAX: u64 = 10_000;
/// The percentage by which an edge may exceed its even share and still count as balanced.
const EVEN_WITHIN_PERCENT: u64 = 5;

/// The pace of all drains and rebalances together, because they move terminals to the same edges.
#[derive(Debug, Default)]
pub struct Pace {
    /// The terminals that were disconnected and have not arrived at another edge.
    away: Counts,
    arrived: Counts,
    pause: Pause,
    /// Whether overdue terminals were ever dropped from `away`.
    has_given_up: bool,
}

/// The estimate of how long terminals pause before they reconnect.
#[derive(Debug, Default)]
enum Pause {
    #[default]
    Unknown,
    /// The measurement began when the first group of terminals was disconnected. It ends when half as many terminals
    /// have arrived, or after `PAUSE_MS_MAX`. `awaited` is the number still missing.
    Measuring {
        since_ms: u64,
        awaited: u64,
    },
    Known(u64),
}

/// Counts of terminals as (time, count), oldest first.
#[derive(Debug, Default)]
struct Counts(VecDeque<(u64, u64)>);

impl Pace {
    /// Returns how many terminals may be disconnected now.
    pub fn allowance(&mut self, now_ms: u64) -> u64 {
        let round_ms = WAIT_MS + if let Pause::Known(ms) = self.pause { ms } else { 0 };
        self.arrived.forget(now_ms, round_ms);
        let arrived = self.arrived.sum();
        let away = self.away();
        if arrived >= BUSY_FROM {
            return arrived.max(FIRST).saturating_sub(away);
        }
        // Stops waiting for overdue terminals, because some never arrive at another edge.
        self.away.forget(now_ms, round_ms + WAIT_MS);
        self.has_given_up |= self.away() < away;
        if self.has_given_up { AT_ONCE } else { FIRST }.saturating_sub(self.away())
    }

    pub fn away(&self) -> u64 {
        self.away.sum()
    }

    /// Records that `count` terminals were disconnected.
    pub fn sent(&mut self, now_ms: u64, count: u64) {
        self.away.add(now_ms, count);
        if count > 0 && matches!(self.pause, Pause::Unknown) {
            self.pause = Pause::Measuring { since_ms: now_ms, awaited: count.div_ceil(2) };
        }
    }

    /// Records that the receiving edges have gained `count` terminals.
    pub fn arrived(&mut self, now_ms: u64, count: u64) {
        self.arrived.add(now_ms, count);
        self.away.remove_oldest(count);
        if let Pause::Measuring { since_ms, awaited } = &mut self.pause {
            *awaited = awaited.saturating_sub(count);
            match now_ms - *since_ms {
                ms if ms > PAUSE_MS_MAX => self.pause = Pause::Known(0),
                ms if *awaited == 0 => self.pause = Pause::Known(ms),
                _ => {}
            }
        }
    }
}

impl Counts {
    fn add(&mut self, now_ms: u64, count: u64) {
        if count > 0 {
            self.0.push_back((now_ms, count));
        }
    }

    fn sum(&self) -> u64 {
        self.0.iter().map(|(_, count)| count).sum()
    }

    fn forget(&mut self, now_ms: u64, after_ms: u64) {
        while self.0.pop_front_if(|(at_ms, _)| *at_ms + after_ms <= now_ms).is_some() {}
    }

    fn remove_oldest(&mut self, mut count: u64) {
        while let Some((_, whole)) = self.0.pop_front_if(|(_, oldest)| *oldest <= count) {
            count -= whole;
        }
        if let Some((_, oldest)) = self.0.front_mut() {
            *oldest -= count;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// The number of terminals that are bound to the edge.
    pub terminals: u64,
    /// The edge's maximum number of connections.
    pub places: u64,
}

impl Load {
    pub fn room(self) -> u64 {
        self.places.saturating_sub(self.terminals)
    }
}

/// Returns how many of `coming` terminals each edge should get, so that the loads are as even as capacity allows.
pub fn shares(loads: &[Load], coming: u64) -> Vec<u64> {
    let share = |load: &Load, level: u64| level.min(load.places).saturating_sub(load.terminals);
    let highest = loads.iter().map(|load| load.terminals).max().unwrap_or(0) + coming;
    let level = lowest(highest, |level| loads.iter().map(|load| share(load, level)).sum::<u64>() >= coming);
    loads.iter().map(|load| share(load, level)).collect()
}

/// Returns how many terminals each edge must give up to even out the loads, or 0 for an edge that is nearly balanced.
pub fn excess(loads: &[Load]) -> Vec<u64> {
    let all: u64 = loads.iter().map(|load| load.terminals).sum();
    let level = lowest(all, |level| loads.iter().map(|load| level.min(load.places)).sum::<u64>() >= all);
    let above = |load: &Load| load.terminals.saturating_sub(level);
    loads
        .iter()
        .map(above)
        .map(|above| if above * 100 > level * EVEN_WITHIN_PERCENT { above } else { 0 })
        .collect()
}

/// Returns the lowest number up to `highest` for which `is_enough` holds, or `highest` if there is none.
fn lowest(mut highest: u64, is_enough: impl Fn(u64) -> bool) -> u64 {
    let mut level = 0;
    while level < highest {
        let middle = level.midpoint(highest);
        match is_enough(middle) {
            true => highest = middle,
            false => level = middle + 1,
        }
    }
    level
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK_MS: u64 = 200;

    /// Simulates a drain of `left` terminals that reconnect after `pause_ms`, to edges that bind `binds_per_s`. Returns
    /// the drain's duration and the longest time that a terminal waited for an edge.
    fn drain(mut left: u64, pause_ms: u64, binds_per_s: u64) -> (u64, u64) {
        let (mut pace, mut now_ms, mut longest_ms) = (Pace::default(), 0, 0);
        let mut knocking = VecDeque::<(u64, u64)>::new();
        while left > 0 || !knocking.is_empty() {
            now_ms += TICK_MS;
            let (mut bound, most) = (0, binds_per_s * TICK_MS / 1_000);
            while let Some((since_ms, count)) =
                knocking.front_mut().filter(|it| it.0 <= now_ms && bound < most)
            {
                let taken = (*count).min(most - bound);
                (*count, bound, longest_ms) =
                    (*count - taken, bound + taken, longest_ms.max(now_ms - *since_ms));
                knocking.pop_front_if(|(_, count)| *count == 0);
            }
            pace.arrived(now_ms, bound);
            let count = pace.allowance(now_ms).min(left);
            pace.sent(now_ms, count);
            knocking.extend((count > 0).then_some((now_ms + pause_ms, count)));
            left -= count;
        }
        (now_ms, longest_ms)
    }

    #[test]
    fn the_pace_is_that_of_the_other_edges_and_nobody_waits_long_for_them() {
        for binds_per_s in [100, 500, 2_000, 20_000, 100_000] {
            let (took_ms, longest_ms) = drain(1_000_000, 0, binds_per_s);
            assert!(took_ms < 1_000_000_000 / binds_per_s + 5_000, "{binds_per_s}/s: {took_ms} ms");
            assert!(longest_ms <= 2_000, "{binds_per_s}/s: one waited {longest_ms} ms");
        }
    }

    #[test]
    fn terminals_do_not_pile_up_before_edges_that_are_very_slow() {
        let (_, longest_ms) = drain(3_000, 0, 50);
        assert!(longest_ms <= 3_000, "one waited {longest_ms} ms");
    }

    #[test]
    fn terminals_that_pause_before_they_come_back_are_not_taken_for_slow_edges() {
        let (took_ms, longest_ms) = drain(1_000_000, 3_000, 20_000);
        assert!(took_ms < 120_000, "{took_ms} ms");
        assert!(longest_ms <= 2_000, "one waited {longest_ms} ms");
    }

    #[test]
    fn terminals_that_never_come_back_slow_a_drain_down_and_do_not_stop_it() {
        let mut pace = Pace::default();
        assert_eq!(pace.allowance(0), FIRST);
        pace.sent(0, FIRST);
        assert_eq!((pace.allowance(1_999), pace.allowance(2_000)), (0, AT_ONCE));
    }

    fn loads<const N: usize>(terminals: [u64; N]) -> [Load; N] {
        terminals.map(|terminals| Load { terminals, places: 1_000 })
    }

    #[test]
    fn emptier_edges_get_more_and_none_more_than_it_holds() {
        assert_eq!(shares(&loads([0, 100, 900]), 300), [200, 100, 0]);
        assert_eq!(shares(&loads([0, 100, 900]), 5_000), [1_000, 900, 100]);
        let small = Load { terminals: 0, places: 10 };
        assert_eq!(shares(&[small, Load { terminals: 50, places: u64::MAX }], 100), [10, 90]);
    }

    #[test]
    fn only_what_is_above_an_even_share_is_excess() {
        assert_eq!(excess(&loads([900, 0, 0])), [600, 0, 0]);
        assert_eq!(excess(&loads([310, 300, 290])), [0, 0, 0], "nearly even");
        assert_eq!(excess(&loads([1, 0])), [0, 0]);
        assert_eq!(excess(&[loads([900])[0], Load { terminals: 0, places: 100 }]), [100, 0]);
    }
}
