//! Tracks the terminal's packets that wait for the leader's response, or behind other packets that do.

use std::collections::BTreeSet;

use cluster_proto::link::RefuseReason;

use super::Changed;
use crate::mqtt::{
    action::RequestNo,
    held::{Held, SEARCHED_MAX},
    packet::{Codes, Packet, Publish, Subscribe, Unsubscribe},
    reason::Reason,
};

/// SUBSCRIBE and UNSUBSCRIBE packets that wait for the leader; then no more is read from the connection (I10).
pub(super) const REQUESTS_MAX: usize = 16;

/// The leader's response: `Ok(None)` if it had nothing to commit.
pub(super) type RequestResult = Result<Option<Changed>, RefuseReason>;

/// A packet that is answered when the leader has.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) request: RequestNo,
    pub(super) answer: Codes,
    pub(super) change: Change,
    /// A SUBSCRIBE with both best-effort and replicated filters also waits for this confirmation.
    pub(super) confirmation: Option<RequestNo>,
    /// The leader's response, while the confirmation or the response to an earlier packet is missing.
    pub(super) result: Option<RequestResult>,
    /// The link was lost meanwhile, so the change may have taken effect earlier than the response says.
    pub(super) is_repeated: bool,
    /// The forbidden subscriptions that this SUBSCRIBE replaces. If it is refused, the leader has to remove them.
    pub(super) deferred_removals: Vec<Held>,
}

/// What the leader is asked for, with the place of each filter in the answer.
#[derive(Debug)]
pub(super) enum Change {
    Subscribe(Adding),
    Unsubscribe(Vec<(usize, Box<str>)>),
}

/// Subscriptions of one packet that are being replicated.
#[derive(Debug, Default)]
pub(super) struct Adding {
    pub(super) held: Vec<(usize, Held)>,
    pub(super) filters: BTreeSet<Box<str>>,
    /// How many of them take a place that the session did not use.
    pub(super) new: usize,
    /// They are announced by [`crate::mqtt::Action::Subscribing`].
    pub(super) is_announced: bool,
}

impl Pending {
    pub(super) fn new(request: RequestNo, answer: Codes, change: Change) -> Self {
        Self {
            request,
            answer,
            change,
            confirmation: None,
            result: None,
            is_repeated: false,
            deferred_removals: Vec::new(),
        }
    }

    pub(super) fn adding(&self) -> Option<&Adding> {
        match &self.change {
            Change::Subscribe(adding) => Some(adding),
            Change::Unsubscribe(_) => None,
        }
    }

    /// Returns whether this SUBSCRIBE has nothing to commit, and waits only for the confirmation of its filters.
    pub(super) fn awaits_confirmation(&self) -> bool {
        self.adding().is_some_and(|adding| adding.held.is_empty())
    }

    pub(super) fn adds(&self, filter: &str) -> bool {
        self.adding().is_some_and(|adding| adding.filters.contains(filter))
    }

    /// Whether it may add a subscription to this topic. Thousands are not searched to spare a push the time of a commit.
    pub(super) fn matches(&self, topic: &str) -> bool {
        self.adding().is_some_and(|Adding { held, .. }| {
            held.len() > SEARCHED_MAX || held.iter().any(|(_, held)| held.matches(topic))
        })
    }

    pub(super) fn answered(self) -> Packet {
        match self.change {
            Change::Subscribe(_) => Packet::SubAck(self.answer),
            Change::Unsubscribe(_) => Packet::UnsubAck(self.answer),
        }
    }

    pub(super) fn refuse(&mut self, reason: Reason) {
        let places: Vec<usize> = match &self.change {
            Change::Subscribe(adding) => adding.held.iter().map(|(place, _)| *place).collect(),
            Change::Unsubscribe(filters) => filters.iter().map(|(place, _)| *place).collect(),
        };
        for place in places {
            self.answer.codes[place] = reason;
        }
    }
}

/// A packet that waits for the answers to earlier ones.
#[derive(Debug)]
pub(super) enum PutOff {
    /// For every change of subscriptions: on whatever topic, it may be a request whose response they are made for.
    /// With QoS 0 also for a run of such messages in the log.
    Publish(Box<Publish>),
    /// For everything before it. With each filter, whether it matches one of those publishes: only the log can tell then what came
    /// before the subscription, so it is replicated.
    Subscribe(Subscribe, Vec<bool>),
    /// For the publishes before it, and for the SUBACKs of best-effort subscriptions.
    Unsubscribe(Unsubscribe),
}
