//! Measures the CPU time of the actor's turns for a metric. No decision depends on it.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

const LONGEST_TURN: &str = "carillon_leader_longest_turn_seconds";
/// Reading the thread's clock is a system call, so it is done about once in this time. Shorter turns are not measured,
/// and longer ones may count this much too long.
const RESOLUTION: Duration = Duration::from_millis(1);
/// The metric covers the current period and the one before it, so that every scrape sees a long turn.
const PERIOD: Duration = Duration::from_secs(60);

/// What a turn begins with. Every turn then continues the resumes, Binds and pulls.
#[derive(Clone, Copy, Debug)]
pub(super) enum Turn {
    Steps,
    Links,
    Lanes,
    Sessions,
    Hints,
    Question,
    Commits,
    Tick,
}

/// The labels, in the order of [`Turn`].
const LABELS: [&str; 8] = ["steps", "links", "lanes", "sessions", "hints", "question", "commits", "tick"];

#[derive(Debug)]
pub(super) struct TurnMeter {
    current: Option<(Turn, Instant)>,
    /// When the thread's clock was last read, and its value.
    reading: Option<(Instant, Duration)>,
    period_began: Instant,
    /// By kind of turn: in the last period, and in this one.
    longest: [[Duration; 2]; LABELS.len()],
}

impl TurnMeter {
    pub(super) fn new() -> Self {
        Self { current: None, reading: None, period_began: Instant::now(), longest: Default::default() }
    }

    /// The task must not await anything before [`Self::end`].
    pub(super) fn begin(&mut self, turn: Turn) {
        let now = Instant::now();
        if self.reading.is_none_or(|(at, _)| now - at > RESOLUTION) {
            self.reading = Some((now, thread_time()));
        }
        self.current = Some((turn, now));
    }

    pub(super) fn end(&mut self) {
        let (Some((turn, began)), Some((_, before))) = (self.current.take(), self.reading) else { return };
        let elapsed = began.elapsed();
        let [_, longest] = &mut self.longest[turn as usize];
        if elapsed > RESOLUTION.max(*longest) {
            *longest = thread_time().saturating_sub(before).min(elapsed).max(*longest);
        }
    }

    pub(super) fn publish(&mut self) {
        if self.period_began.elapsed() >= PERIOD {
            self.period_began = Instant::now();
            self.longest = self.longest.map(|[_, current]| [current, Duration::ZERO]);
        }
        for (label, [last, current]) in LABELS.into_iter().zip(self.longest) {
            metrics::gauge!(LONGEST_TURN, "turn" => label).set(last.max(current));
        }
    }
}

fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
