//! Checks that no push waits for 2 s while all nodes are ready and its terminal is idle (I11), even if the leader has missed
//! its hint (I7).

use std::collections::BTreeSet;

use cluster_proto::{PushId, Qos, State};

use super::{
    ledger::{Ledger, Sent},
    violation::{Checked, ensure},
};
use crate::{
    message,
    plan::operation::Manner,
    scheduler::{Micros, SECOND},
};

pub(crate) const REACHED_WITHIN: Micros = 2 * SECOND;

#[derive(Debug)]
pub(super) struct Promptness {
    /// By terminal: since when it could have received a push, and has received nothing.
    idle_since: Vec<Option<Micros>>,
    pub(super) lost_hints: BTreeSet<PushId>,
}

impl Promptness {
    pub(super) fn new(terminals: usize) -> Self {
        Self { idle_since: vec![None; terminals], lost_hints: BTreeSet::new() }
    }

    /// The terminal is busy or cannot be reached.
    pub(super) fn reset(&mut self, terminal: usize) {
        self.idle_since[terminal] = None;
    }

    /// The terminal is idle, and all nodes are ready.
    pub(super) fn check(&mut self, now: Micros, terminal: usize, ledger: &Ledger) -> Checked {
        let is_overdue = |since: Micros| since + REACHED_WITHIN <= now;
        if !is_overdue(*self.idle_since[terminal].get_or_insert(now)) {
            return Ok(());
        }
        for (key, sent) in ledger.watched().filter(|(_, sent)| must_be_sent(sent, now)) {
            let Some((logged, id)) = sent.logged.as_ref().and_then(|it| Some((it, it.id?))) else { continue };
            let waits =
                logged.member(terminal).is_some_and(|it| it.state == State::Pending && is_overdue(it.since));
            let invariant = if self.lost_hints.contains(&id) { "I7" } else { "I11" };
            ensure(!waits || logged.excused.contains(&terminal), invariant, || {
                let name = message::name(terminal);
                format!(
                    "push {id} ({key:?}) has been pending for 2 s while {name} was idle and all nodes were ready"
                )
            })?;
        }
        Ok(())
    }
}

/// Returns whether a pending push can only be waiting for its delivery, not for its release or another final state.
fn must_be_sent(sent: &Sent, now: Micros) -> bool {
    sent.qos != Qos::AtMostOnce
        && sent.expires_from.is_none_or(|from| now < from)
        && sent.push.is_none_or(|push| push.manner == Manner::Plain)
}
