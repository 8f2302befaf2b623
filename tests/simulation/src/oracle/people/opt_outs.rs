//! Tells which opt-outs an edge must know of, so that it no longer writes what it had queued before them.

use crate::{
    event::Conn,
    oracle::{NOTICED_WITHIN, Oracle, REACHED_WITHIN},
    scheduler::Micros,
};

/// While all nodes are ready, a withdrawal reaches its session within this time.
const WITHDRAWN_WITHIN: Micros = NOTICED_WITHIN + REACHED_WITHIN;

/// The times in which all nodes were ready, in order. The last may be open, and then ends at `Micros::MAX`.
#[derive(Debug, Default)]
pub(super) struct Readiness(Vec<(Micros, Micros)>);

impl Readiness {
    fn follow(&mut self, now: Micros, is_ready: bool) {
        match self.0.last_mut().filter(|(_, until)| *until == Micros::MAX) {
            Some((_, until)) if !is_ready => *until = now,
            None if is_ready => self.0.push((now, Micros::MAX)),
            _ => {}
        }
    }

    /// Returns the latest time whose withdrawals have certainly arrived by `at`.
    fn withdrawn_until(&self, at: Micros) -> Option<Micros> {
        self.0
            .iter()
            .rev()
            .find_map(|&(from, until)| until.min(at).checked_sub(WITHDRAWN_WITHIN).filter(|it| from <= *it))
    }
}

impl Oracle {
    pub(crate) fn follow_readiness(&mut self, now: Micros, are_nodes_ready: bool) {
        self.people.readiness.follow(now, are_nodes_ready);
    }

    /// Returns the time up to which opt-outs apply to what a connection is handed at `handed_at`.
    pub(super) fn opt_outs_known_until(&self, conn: Conn, handed_at: Micros) -> Micros {
        let own = &self.clients.connections[conn];
        let resume = self.clients.resumes.iter().rfind(|(edge, at)| *edge == own.edge && *at < handed_at);
        let withdrawn_until = self.people.readiness.withdrawn_until(handed_at);
        resume.map(|(_, at)| *at).max(withdrawn_until).unwrap_or(0).max(own.opened_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scheduler::SECOND;

    #[test]
    fn a_withdrawal_is_due_only_after_all_nodes_were_ready_for_long_enough() {
        let mut readiness = Readiness::default();
        for (at_s, is_ready) in [(1, true), (2, true), (10, false), (20, true)] {
            readiness.follow(at_s * SECOND, is_ready);
        }
        assert_eq!(readiness.withdrawn_until(2 * SECOND), None);
        assert_eq!(readiness.withdrawn_until(21 * SECOND), Some(10 * SECOND - WITHDRAWN_WITHIN));
        assert_eq!(readiness.withdrawn_until(30 * SECOND), Some(30 * SECOND - WITHDRAWN_WITHIN));
    }
}
