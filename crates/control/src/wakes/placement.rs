//! Decides which control node encrypts and sends each claimed wake of one app.
//!
//! The schedule stays on the leader, so quotas and back-offs hold for the cluster as a whole. A node gets wakes only while
//! it replies to the leader's calls. If a call fails, every attempt that the node has not reported is lost.
//!
//! - `peer`: the calls to one node.
//! - `obstacles`: which node cannot reach which destination.

mod obstacles;
mod peer;

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, NodeId,
    wake::{WakeReply, WakeRequest},
};
use wake::{Response, Verdict};

use self::{obstacles::Obstacles, peer::Peer};
use super::{Ticket, Wake, WakeOutcome};

/// The other nodes are called for this long after the app's last wake, so that they can take the next ones.
const ACTIVE_FOR_MS: u64 = 5_000;
/// Each other node gets so many turns. The leader gets one less, because it also schedules all wakes.
const TURNS: usize = 3;
/// A node that has so many attempts, and half more than its share, is slow and gets no more.
const SLOW_FROM: usize = 32;

/// Why a [`WakeRequest`] has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallFailure {
    /// The node has certainly sent none of the request's wakes.
    Refused,
    /// The node may have accepted the request.
    Unknown,
}

/// The attempts of one app, from their claim to their outcome, during one term. It runs on log time.
#[derive(Debug)]
pub struct Placement {
    own: NodeId,
    term: u64,
    app: AppId,
    peers: BTreeMap<NodeId, Peer>,
    obstacles: Obstacles,
    /// The attempts that this node makes itself.
    own_load: usize,
    turn: usize,
    active_until_ms: u64,
    outcomes: Vec<(Ticket, WakeOutcome)>,
}

impl Placement {
    /// Keeps all wakes on the leader `own` until it is given peers.
    pub fn new(own: NodeId, term: u64, app: AppId) -> Self {
        Self {
            own,
            term,
            app,
            peers: BTreeMap::new(),
            obstacles: Obstacles::default(),
            own_load: 0,
            turn: 0,
            active_until_ms: 0,
            outcomes: Vec::new(),
        }
    }

    /// Sets the control nodes. One that has left is called until it has reported its attempts.
    pub fn set_members(&mut self, members: &[NodeId]) {
        for node in members.iter().filter(|node| **node != self.own) {
            self.peers.entry(*node).or_default();
        }
        self.peers.retain(|node, peer| {
            peer.has_left = !members.contains(node);
            !(peer.has_left && peer.is_idle())
        });
    }

    /// Returns the wakes that this node must send, whose responses go to [`Self::responded`]. The others leave with
    /// [`Self::requests`].
    pub fn place(&mut self, wakes: Vec<Wake>, now_ms: u64) -> Vec<Wake> {
        if !wakes.is_empty() {
            self.active_until_ms = now_ms + ACTIVE_FOR_MS;
        }
        let all = self.own_load + wakes.len() + self.peers.values().map(Peer::load).sum::<usize>();
        let nodes = 1 + self.peers.values().filter(|peer| peer.is_available(now_ms)).count();
        let load_max = (all * 3 / 2 / nodes).max(SLOW_FROM);
        let (mut own, mut candidates) = (Vec::new(), Vec::new());
        for wake in wakes {
            let Ticket { destination, is_repetition, .. } = &wake.ticket;
            let can_send = |node| self.obstacles.may_try(destination, node, now_ms);
            let can_own = can_send(self.own);
            candidates.clear();
            // A wake has three attempts, of which failing nodes should use up only one.
            if !(can_own && *is_repetition) {
                let has_room =
                    |peer: &Peer| peer.is_available(now_ms) && (peer.load() < load_max || !can_own);
                let able = self.peers.iter().filter(|(node, peer)| has_room(peer) && can_send(**node));
                candidates.extend(able.map(|(node, _)| *node));
            }
            let node = self.take_turn(&candidates, can_own);
            self.obstacles.note_attempt(destination, node, now_ms);
            match self.peers.get_mut(&node) {
                Some(peer) => peer.queue(wake),
                None => own.push(wake),
            }
        }
        self.own_load += own.len();
        own
    }

    /// Takes the response to a wake that this node has sent.
    pub fn responded(&mut self, ticket: Ticket, response: Response, now_ms: u64) {
        self.own_load -= 1;
        self.judge(self.own, ticket, response, now_ms);
    }

    /// Returns the calls to make now. The result of each must be passed to [`Self::replied`].
    pub fn requests(&mut self, now_ms: u64, unix_ms: u64) -> Vec<(NodeId, WakeRequest)> {
        self.obstacles.forget_old(now_ms);
        let (term, app, is_active) = (self.term, self.app, now_ms < self.active_until_ms);
        let mut requests = Vec::new();
        for (node, peer) in &mut self.peers {
            if !peer.is_available(now_ms) {
                self.outcomes.extend(peer.take_queued().map(|ticket| (ticket, WakeOutcome::NotSent(*node))));
            }
            if peer.is_due(now_ms, is_active) {
                let (continues, pushes) = peer.begin_call(now_ms);
                requests.push((*node, WakeRequest { term, app, at_ms: now_ms, unix_ms, continues, pushes }));
            }
        }
        requests
    }

    /// Takes the result of a call.
    pub fn replied(&mut self, node: NodeId, result: Result<WakeReply, CallFailure>, now_ms: u64) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        match result {
            Ok(reply) => {
                for (ticket, response) in peer.end_call(reply, now_ms) {
                    self.judge(node, ticket, response, now_ms);
                }
            }
            Err(failure) => {
                let (unsent, lost) = peer.fail_call(failure == CallFailure::Refused, now_ms);
                self.outcomes.extend(unsent.into_iter().map(|ticket| (ticket, WakeOutcome::NotSent(node))));
                self.outcomes.extend(lost.into_iter().map(|ticket| (ticket, WakeOutcome::Lost(node))));
            }
        }
    }

    /// Returns the attempts that have ended, for [`super::WakeSender::end_attempt`].
    pub fn take_outcomes(&mut self) -> Vec<(Ticket, WakeOutcome)> {
        std::mem::take(&mut self.outcomes)
    }

    /// The leader also takes the wakes that no node can send, so that their failures reach the schedule.
    fn take_turn(&mut self, peers: &[NodeId], can_own: bool) -> NodeId {
        if peers.is_empty() {
            return self.own;
        }
        let nodes = peers.len() + usize::from(can_own);
        self.turn += 1;
        peers.get(self.turn % (TURNS * nodes - usize::from(can_own)) % nodes).copied().unwrap_or(self.own)
    }

    /// A failure that may be the node's own counts against the service only once no other node is left to try.
    fn judge(&mut self, node: NodeId, ticket: Ticket, response: Response, now_ms: u64) {
        let destination = &ticket.destination;
        let tries_another = if response.is_local {
            let available = self.peers.iter().filter(|(_, peer)| peer.is_available(now_ms));
            let mut nodes = available.map(|(node, _)| *node).chain([self.own]);
            let is_noted = self.obstacles.add(destination, node, now_ms);
            // A follower's configuration must not give a final status that the leader's would not.
            let is_refusal = matches!(response.verdict, Verdict::Failed(_));
            (node != self.own && (is_refusal || !is_noted))
                || (is_noted && nodes.any(|other| self.obstacles.may_try(destination, other, now_ms)))
        } else {
            self.obstacles.remove(destination, node);
            false
        };
        if tries_another {
            tracing::debug!(app = %self.app, %node, "a node cannot send a wake, and another one tries: {}", response.text);
        }
        let outcome =
            if tries_another { WakeOutcome::NotSent(node) } else { WakeOutcome::Responded(response) };
        self.outcomes.push((ticket, outcome));
    }
}
