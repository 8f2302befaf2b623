//! Paces a task that polls the tables, so that it rarely wakes while no entry is applied.

use std::{sync::LazyLock, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout_at},
};

use crate::Positions;

/// Idle polls happen at whole seconds after this instant, so that one wake-up serves all tasks of a runtime.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Decides when a task next reads the tables.
#[derive(Debug)]
pub struct TablesPoll {
    positions: watch::Receiver<Positions>,
    /// The applied index at the last poll.
    applied: Option<u64>,
    polled_at: Instant,
}

impl TablesPoll {
    /// Takes [`crate::ControlGroup::positions`]. Creating this counts as the first poll.
    pub fn new(positions: watch::Receiver<Positions>) -> Self {
        let applied = positions.borrow().applied;
        Self { positions, applied, polled_at: Instant::now() }
    }

    /// Returns once an entry was applied and `pause` has passed since the last poll. Without an entry it returns within
    /// a second, because a repair also changes the tables. Cancel safe.
    pub async fn due(&mut self, pause: Duration) {
        let into_second = self.polled_at.saturating_duration_since(*ORIGIN).subsec_nanos();
        let next_second = self.polled_at + Duration::from_nanos(u64::from(1_000_000_000 - into_second));
        let applied = self.applied;
        let has_applied =
            timeout_at(next_second, self.positions.wait_for(|now| now.applied != applied)).await.is_ok();
        if has_applied {
            sleep_until(self.polled_at + pause).await;
        }
        self.applied = self.positions.borrow().applied;
        self.polled_at = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_millis(100);

    async fn waited(poll: &mut TablesPoll) -> Duration {
        let began = Instant::now();
        poll.due(PAUSE).await;
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn the_tables_are_polled_after_the_pause_only_if_an_entry_was_applied() {
        let (moves, positions) = watch::channel(Positions::default());
        let mut poll = TablesPoll::new(positions);
        moves.send_modify(|now| now.applied = Some(1));
        assert!((PAUSE..2 * PAUSE).contains(&waited(&mut poll).await));

        // These idle polls reach a whole second, wherever the origin is on the paused clock.
        while poll.polled_at < *ORIGIN {
            poll.due(PAUSE).await;
        }
        poll.due(PAUSE).await;
        moves.send_modify(|now| now.last_log = Some(2));
        assert!((9 * PAUSE..11 * PAUSE).contains(&waited(&mut poll).await));
    }
}
