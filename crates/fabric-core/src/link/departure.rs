//! Decides when an edge refuses and disconnects its terminals, because it is drained, is shutting down or can
//! reach no control node.
//!
//! Normally the leader orders the disconnects ([`super::pace`]). Only an edge that is shutting down or isolated also
//! disconnects terminals by itself. It spreads them evenly until its deadline, and may go faster if no leader paces it.

use cluster_proto::{
    EdgeMs,
    drain::{AT_ONCE, Intake},
};

/// The interval between rounds of disconnects on an edge that is shutting down or reaches no control node.
const TICK_MS: u64 = 100;
/// The minimum number of terminals to disconnect every `TICK_MS` when no leader sets the pace.
const UNLED_PER_TICK: u64 = AT_ONCE;
/// How long a stopping edge waits for a leader before `UNLED_PER_TICK` applies. Waiting is worthwhile, because
/// a disconnected terminal cannot reconnect while there is no leader.
const LEADER_AWAITED_MS: u64 = 3_000;
/// The time within which an edge disconnects all its terminals after [`Guidance::Isolated`], unless it is shutting
/// down.
const CUT_OFF_WITHIN_MS: u64 = 30_000;

/// Whether the edge has a leader that paces its disconnects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guidance {
    /// The edge is linked to a leader that sets the pace.
    Paced,
    /// The edge is linked to a leader that speaks only the protocol of version 0.1.0, and sets no pace.
    Unpaced,
    /// The edge is looking for a leader.
    Searching,
    /// The edge has reached no control node for so long that its terminals should move to another edge.
    Isolated,
}

/// The state of an edge that may have to give up its terminals: whether it refuses CONNECT, and how many connections it
/// must close.
#[derive(Debug)]
pub struct Departure {
    intake: Intake,
    notice_ms: u64,
    /// Whether load balancers may have seen the edge as ready.
    has_served: bool,
    /// When the edge starts to refuse CONNECT. Set while it is drained or shutting down.
    refuses_from_ms: Option<EdgeMs>,
    /// When the last terminal must be disconnected. Set while the edge is shutting down.
    deadline_ms: Option<EdgeMs>,
    /// Whether the edge is shutting down and no other edge remains to take its terminals.
    is_alone: bool,
    countdown: Option<Countdown>,
    is_cut_off: bool,
    /// When a leader last set the pace, or when the shutdown began if that is later.
    led_ms: EdgeMs,
    next_tick_ms: EdgeMs,
}

/// A linear decrease in the number of terminals that may stay, from `terminals` at `from_ms` to 0 at `until_ms`.
#[derive(Clone, Copy, Debug)]
struct Countdown {
    terminals: u64,
    from_ms: EdgeMs,
    until_ms: EdgeMs,
}

impl Countdown {
    fn may_stay(self, now_ms: EdgeMs) -> u64 {
        let left_ms = self.until_ms.ms_since(now_ms);
        let all_ms = self.until_ms.ms_since(self.from_ms);
        self.terminals.saturating_mul(left_ms).div_ceil(all_ms.max(1))
    }
}

impl Departure {
    /// Creates the state of an edge that takes at most `places` connections. `notice_ms` is how long load balancers
    /// need to notice that the edge is no longer ready.
    pub fn new(places: u64, notice_ms: u64) -> Self {
        Self {
            intake: Intake { places, ..Intake::OPEN },
            notice_ms,
            has_served: false,
            refuses_from_ms: None,
            deadline_ms: None,
            is_alone: false,
            countdown: None,
            is_cut_off: false,
            led_ms: EdgeMs::PAST,
            next_tick_ms: EdgeMs::PAST,
        }
    }

    /// Returns the edge's state to report to the leader. Only [`Self::poll`] updates its field `refuses`.
    pub fn intake(&self) -> Intake {
        self.intake
    }

    /// Records that the link is live, which makes the edge ready unless it is drained.
    pub fn went_live(&mut self) {
        self.has_served |= !self.intake.is_drained;
    }

    /// Records whether the leader has marked the edge as drained.
    pub fn set_drained(&mut self, now_ms: EdgeMs, is_drained: bool) {
        self.intake.is_drained = is_drained;
        if is_drained {
            self.give_notice(now_ms, self.notice_ms);
        } else if !self.intake.stops {
            (self.refuses_from_ms, self.has_served) = (None, true);
        }
    }

    /// Begins the shutdown. All terminals must be disconnected within `within_ms`.
    pub fn stop(&mut self, now_ms: EdgeMs, within_ms: u64) {
        self.intake.stops = true;
        self.deadline_ms = Some(now_ms.saturating_add(within_ms));
        (self.countdown, self.led_ms) = (None, now_ms);
        self.give_notice(now_ms, self.notice_ms.min(within_ms / 2));
    }

    /// Records that no other edge remains, so pacing would not help. Ignored unless the edge is shutting down.
    pub fn set_alone(&mut self) {
        self.is_alone = self.intake.stops;
    }

    /// Returns whether the edge is shutting down and should close its remaining connections at once.
    pub fn is_over(&self, now_ms: EdgeMs, terminals: u64) -> bool {
        self.deadline_ms
            .is_some_and(|deadline_ms| now_ms >= deadline_ms || terminals <= AT_ONCE || self.is_alone)
    }

    /// Returns the latest time at which to call [`Self::poll`].
    pub fn poll_timeout(&self) -> EdgeMs {
        match self.intake.stops || self.is_cut_off {
            true => self.next_tick_ms,
            false => self.refuses_from_ms.filter(|_| !self.intake.refuses).unwrap_or(EdgeMs::NEVER),
        }
    }

    /// Advances the time, and returns how many terminals the edge must disconnect now without an order from the leader.
    pub fn poll(&mut self, now_ms: EdgeMs, terminals: u64, guidance: Guidance) -> u64 {
        self.intake.refuses = self.refuses_from_ms.is_some_and(|from_ms| now_ms >= from_ms);
        self.is_cut_off = guidance == Guidance::Isolated;
        if guidance == Guidance::Paced {
            self.led_ms = now_ms;
        }
        if now_ms < self.next_tick_ms {
            return 0;
        }
        self.next_tick_ms = now_ms + TICK_MS;
        let until_ms = match self.deadline_ms {
            Some(deadline_ms) if self.intake.refuses => deadline_ms,
            _ if self.is_cut_off => now_ms + CUT_OFF_WITHIN_MS,
            _ => {
                self.countdown = None;
                return 0;
            }
        };
        let countdown = self.countdown.get_or_insert(Countdown { terminals, from_ms: now_ms, until_ms });
        let late = terminals.saturating_sub(countdown.may_stay(now_ms));
        let is_unled = match guidance {
            Guidance::Paced => false,
            Guidance::Searching => now_ms.ms_since(self.led_ms) >= LEADER_AWAITED_MS,
            Guidance::Unpaced | Guidance::Isolated => true,
        };
        late.max(if is_unled { UNLED_PER_TICK } else { 0 }).min(terminals)
    }

    /// Schedules refusing CONNECT in `notice_ms`, or at once if load balancers never saw the edge as ready. Keeps an
    /// earlier time that is already scheduled.
    fn give_notice(&mut self, now_ms: EdgeMs, notice_ms: u64) {
        let from_ms = now_ms.saturating_add(if self.has_served { notice_ms } else { 0 });
        self.refuses_from_ms =
            Some(self.refuses_from_ms.map_or(from_ms, |earlier_ms| earlier_ms.min(from_ms)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serving() -> Departure {
        let mut departure = Departure::new(u64::MAX, 5_000);
        departure.went_live();
        departure
    }

    fn refuses(departure: &mut Departure, now_ms: u64) -> bool {
        assert_eq!(departure.poll(EdgeMs(now_ms), 10_000, Guidance::Paced), 0, "the leader sets the pace");
        departure.intake().refuses
    }

    /// Returns the times of the first and the last disconnect, and the most terminals that were disconnected at once.
    fn run(departure: &mut Departure, mut terminals: u64, guidance: Guidance) -> (u64, u64, u64) {
        let (mut now_ms, mut first_ms, mut most) = (EdgeMs(0), u64::MAX, 0);
        loop {
            let count = departure.poll(now_ms, terminals, guidance);
            (terminals, most) = (terminals - count, most.max(count));
            first_ms = if count > 0 { first_ms.min(now_ms.0) } else { first_ms };
            if terminals == 0 || departure.is_over(now_ms, terminals) {
                return (first_ms, now_ms.0, most.max(terminals));
            }
            now_ms = departure.poll_timeout();
        }
    }

    #[test]
    fn a_drained_edge_refuses_once_load_balancers_have_had_their_time_and_until_it_is_undrained() {
        let mut departure = serving();
        departure.set_drained(EdgeMs(1_000), true);
        departure.set_drained(EdgeMs(3_000), true);
        assert_eq!(departure.poll_timeout(), EdgeMs(6_000));
        assert!(!refuses(&mut departure, 5_999) && refuses(&mut departure, 6_000));
        departure.set_drained(EdgeMs(7_000), false);
        assert!(!refuses(&mut departure, 7_000));
    }

    #[test]
    fn an_edge_that_starts_drained_refuses_at_once() {
        let mut departure = Departure::new(u64::MAX, 5_000);
        departure.set_drained(EdgeMs(1_000), true);
        assert!(refuses(&mut departure, 1_000));
    }

    #[test]
    fn a_million_terminals_leave_evenly_by_the_deadline_if_the_leader_is_slower() {
        let mut departure = serving();
        departure.stop(EdgeMs(0), 55_000);
        assert_eq!(run(&mut departure, 1_000_000, Guidance::Paced), (5_100, 55_000, 2_000));
    }

    #[test]
    fn without_a_leader_an_edge_that_stops_takes_a_fixed_pace() {
        for guidance in [Guidance::Searching, Guidance::Unpaced] {
            let mut departure = serving();
            departure.stop(EdgeMs(0), 60_000);
            assert_eq!(run(&mut departure, 10_000, guidance), (5_000, 6_800, AT_ONCE));
        }
    }

    #[test]
    fn few_terminals_and_those_of_the_last_edge_are_not_waited_for() {
        let mut departure = serving();
        assert!(!departure.is_over(EdgeMs(0), 0), "it does not stop");
        departure.stop(EdgeMs(0), 60_000);
        assert!(departure.is_over(EdgeMs(0), AT_ONCE) && !departure.is_over(EdgeMs(0), AT_ONCE + 1));
        departure.set_alone();
        assert!(departure.is_over(EdgeMs(0), 1_000_000));
    }

    #[test]
    fn an_edge_that_is_cut_off_sends_its_terminals_away_over_half_a_minute() {
        let (first_ms, last_ms, most) = run(&mut serving(), 1_000_000, Guidance::Isolated);
        assert_eq!((first_ms, last_ms), (0, CUT_OFF_WITHIN_MS));
        assert!(most < 3_400, "{most}");
    }
}
