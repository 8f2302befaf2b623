//! Tracks the terminal's packets that wait for the leader's response, or behind other packets that do.

use std::collections::BTreeSet;

use cluster_proto::link::RefuseReason;

use super::Changed;
use crate::mqtt::{
    action::RequestNo,
    held::{ActiveSubscription, SEARCHED_MAX},
    packet::{Codes, Packet, Publish, Subscribe, Unsubscribe},
    reason::Reason,
};

/// The most SUBSCRIBE and UNSUBSCRIBE packets that wait for the leader. Reading stops at this bound (I10).
pub(super) const REQUESTS_MAX: usize = 16;

/// The leader's response. `Ok(None)` answers `ConfirmFilters`, which commits nothing.
pub(super) type RequestResult = Result<Option<Changed>, RefuseReason>;

/// A SUBSCRIBE or UNSUBSCRIBE that is acknowledged once the leader has responded.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) request: RequestNo,
    pub(super) answer: Codes,
    pub(super) change: Change,
    /// The outstanding `ConfirmFilters` request, if this SUBSCRIBE has both best-effort and replicated
    /// filters. The SUBACK waits for its response as well as for the commit.
    pub(super) confirmation: Option<RequestNo>,
    /// The leader's response, while the confirmation or the response to an earlier packet is missing.
    pub(super) result: Option<RequestResult>,
    /// Whether the link was lost while the request was pending. The edge then resends the request, so the
    /// change may have taken effect at an earlier log position than the response reports.
    pub(super) is_repeated: bool,
    /// The forbidden subscriptions that are still in the tables, and whose filters this SUBSCRIBE adds again.
    /// If the leader refuses this SUBSCRIBE, the session asks it to remove them.
    pub(super) deferred_removals: Vec<ActiveSubscription>,
}

/// The requested change. Each filter has the index of its reason code in the SUBACK or UNSUBACK.
#[derive(Debug)]
pub(super) enum Change {
    Subscribe(Adding),
    Unsubscribe(Vec<(usize, Box<str>)>),
}

#[derive(Debug, Default)]
pub(super) struct Adding {
    pub(super) held: Vec<(usize, ActiveSubscription)>,
    pub(super) filters: BTreeSet<Box<str>>,
    /// The number of filters that are new to the session, and so count towards its limit.
    pub(super) new: usize,
    /// Whether the filters were announced by [`crate::mqtt::Action::Subscribing`].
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

    /// Returns whether this packet may add a subscription that matches `topic`. A packet with many filters is
    /// assumed to match without a search. A false match only delays a delivery by one commit.
    pub(super) fn matches(&self, topic: &str) -> bool {
        self.adding().is_some_and(|Adding { held, .. }| {
            held.len() > SEARCHED_MAX || held.iter().any(|(_, held)| held.matches(topic))
        })
    }

    pub(super) fn into_ack(self) -> Packet {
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

#[derive(Debug)]
pub(super) enum Deferred {
    /// Waits for every earlier SUBSCRIBE and UNSUBSCRIBE, whatever its filters. The PUBLISH may be a request,
    /// and the terminal may have just subscribed to the topic of the response. It also waits for earlier
    /// messages if `Sequence::must_defer` says so.
    Publish(Box<Publish>),
    /// Waits for all earlier packets. There is one flag per filter, which is set if the filter may match an
    /// earlier PUBLISH. Such a subscription is replicated even with QoS 0, because only the log can order it
    /// after that PUBLISH.
    Subscribe(Subscribe, Vec<bool>),
    /// Waits for earlier PUBLISH packets, and for each earlier SUBSCRIBE that adds only best-effort subscriptions.
    Unsubscribe(Unsubscribe),
}
