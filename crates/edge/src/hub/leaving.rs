//! Disconnects terminals gradually when the edge is drained, shuts down, is rebalanced, or is isolated.
//!
//! An edge is isolated when it has reached no control node for 60 s (by default). A control role in the same process
//! counts only while it is the leader.

use cluster_proto::{
    EdgeMs, Feature,
    drain::{Intake, SendAway},
    link::EdgeControl,
};
use fabric_core::link::{
    EdgeState,
    departure::{Departure, Guidance},
};

use super::{context::Context, event::Action, link::Link};
use crate::{
    Limits,
    messages::{Leave, ToShard},
};

#[derive(Debug)]
pub(super) struct Leaving {
    pub(super) departure: Departure,
    /// The [`Intake`] that the last `advance` computed, or `None` if it must be reported to the leader again.
    sent_intake: Option<Intake>,
    is_isolated: bool,
    is_drained: bool,
    /// Whether the driver waits for [`Action::Left`].
    is_awaited: bool,
}

impl Leaving {
    pub(super) fn new(limits: &Limits) -> Self {
        let departure = Departure::new(limits.connections_max as u64, limits.drain_notice.as_millis() as u64);
        Self { departure, sent_intake: None, is_isolated: false, is_drained: false, is_awaited: false }
    }

    pub(super) fn stop(&mut self, cx: &Context, within_ms: u64) {
        self.departure.stop(cx.now_ms, within_ms);
        self.is_awaited = true;
    }

    pub(super) fn leader_changed(&mut self) {
        self.sent_intake = None;
    }

    pub(super) fn set_drained(&mut self, cx: &mut Context, is_drained: bool, terminals: usize) {
        if std::mem::replace(&mut self.is_drained, is_drained) != is_drained {
            tracing::info!(is_drained, terminals, "the drain state of this edge changed");
        }
        cx.actions.push(Action::Drained(is_drained));
        self.departure.set_drained(cx.now_ms, is_drained);
    }

    /// Updates `is_isolated`. An edge keeps its terminals during an election, but disconnects them if it reaches no
    /// control node for `isolation_grace`.
    fn notice_isolation(&mut self, cx: &Context, link: &Link) {
        let silent_ms = cx.now_ms.ms_since(link.machine.last_contact_ms());
        let is_isolated = silent_ms >= cx.limits.isolation_grace.as_millis() as u64;
        if is_isolated && !self.is_isolated {
            tracing::warn!(
                silent_ms,
                "no control node on another machine is reachable; disconnecting the terminals gradually"
            );
        }
        self.is_isolated = is_isolated;
    }

    /// Disconnects the terminals that are due, and reports a changed [`Intake`] to the leader.
    pub(super) fn advance(&mut self, cx: &mut Context, link: &mut Link, terminals: usize) {
        self.notice_isolation(cx, link);
        let guidance = self.guidance(link);
        let count = self.departure.poll(cx.now_ms, terminals as u64, guidance);
        spread(cx, count, if self.is_isolated { Leave::CutOff } else { Leave::Elsewhere });
        let intake = self.departure.intake();
        if self.sent_intake.replace(intake) != Some(intake) {
            cx.shared.set_refusing(intake.refuses);
            // Without a leader, the report is sent after the next Welcome.
            if guidance == Guidance::Paced {
                link.send_control(cx, EdgeControl::Intake(intake));
            }
        }
        if intake.stops && guidance == Guidance::Unpaced {
            // A leader of version 0.1.0 understands only `Draining`, not `Intake`.
            if link.machine.state() != EdgeState::Draining {
                link.machine.drain();
            }
            if cx.shared.peers.is_empty() {
                self.departure.set_alone();
            }
        }
        if self.departure.is_over(cx.now_ms, terminals as u64) && std::mem::take(&mut self.is_awaited) {
            cx.actions.push(Action::Left);
        }
    }

    fn guidance(&self, link: &Link) -> Guidance {
        let is_welcome = link.is_welcome() || link.machine.state() == EdgeState::Draining;
        if self.is_isolated {
            Guidance::Isolated
        } else if is_welcome && link.supports(Feature::Drains) {
            Guidance::Paced
        } else if link.is_open() && link.machine.is_live() {
            Guidance::Unpaced
        } else {
            Guidance::Searching
        }
    }
}

/// Carries out the leader's order to redirect terminals.
pub(super) fn send_away(cx: &mut Context, SendAway { count, to }: SendAway) {
    cx.shared.peers.set(to);
    spread(cx, u64::from(count), Leave::Elsewhere);
}

/// Disconnects `count` terminals, divided among the shards in proportion to their connections.
fn spread(cx: &mut Context, mut count: u64, leave: Leave) {
    if count == 0 {
        return;
    }
    cx.delays.end_upto(&mut cx.ports, EdgeMs::NEVER);
    let connected = cx.shared.connected_by_shard();
    let mut all: u64 = connected.iter().sum();
    for (shard, here) in (0u16..).zip(connected) {
        let part = (count * here + all / 2).checked_div(all).unwrap_or(0).min(count);
        (count, all) = (count - part, all - here);
        if part > 0 {
            cx.ports.push(shard, ToShard::SendAway(part as usize, leave));
        }
    }
}
