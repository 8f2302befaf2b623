//! The other control nodes, which send wakes for the leader, and the faults of the calls to them.

use cluster_proto::wake::{AssignedWake, WakeReply, WakeRequest};
use control::machine::{Assignments, CallFailure, WAKE_CALL_TIMEOUT_MS};
use raft_store::Leadership;
use wake::{Content, Response};

use super::node_id;
use crate::{
    context::Context,
    control::term::Term,
    event::SenderEvent,
    scheduler::{MS, Micros},
};

/// Each attempt has the time of its response.
pub(super) type Follower = Assignments<Vec<(Micros, u64, Response)>>;

const TIMEOUT: Micros = WAKE_CALL_TIMEOUT_MS * MS;

impl Term {
    pub(super) fn call_followers(&mut self, cx: &mut Context) {
        let now_ms = cx.time.wall_ms();
        for (id, request) in self.sender.placement.requests(now_ms, now_ms) {
            let node = id.0 as usize - 1;
            // Not `Context::delay`: a slow call is no excuse for a late push over MQTT.
            let delay = |bound, purpose: &str| 1 + cx.time.below(bound, (purpose, node));
            let usual = cx.profile.timing.network;
            let odds = if request.pushes.is_empty() { 400 } else { 20 };
            // The delays of the request and of its reply. `TIMEOUT` stands for a loss.
            let (there, back) = match cx.time.below(odds, ("call", node)) {
                _ if !self.has_quorum(cx.now()) => (delay(2 * TIMEOUT, "cut"), TIMEOUT),
                _ if cx.is_calm => (delay(usual, "request"), delay(usual, "reply")),
                0 => (delay(2 * TIMEOUT, "late"), delay(usual, "reply")),
                1 => (delay(usual, "request"), TIMEOUT),
                2 => {
                    self.schedule_sender(cx, 1, SenderEvent::Reply(node, Err(CallFailure::Refused)));
                    continue;
                }
                fault => {
                    if fault == 3 {
                        // The node has restarted.
                        self.sender.followers[node] = Follower::default();
                    }
                    (delay(usual, "request"), delay(usual, "reply"))
                }
            };
            let back = Some(back).filter(|back| there + back < TIMEOUT);
            if back.is_none() {
                self.schedule_sender(cx, TIMEOUT, SenderEvent::Reply(node, Err(CallFailure::Unknown)));
            }
            self.schedule_sender(cx, there, SenderEvent::Request(node, Box::new(request), back));
        }
    }

    pub(super) fn serve_request(
        &mut self,
        cx: &mut Context,
        node: usize,
        request: WakeRequest,
        reply_delay: Option<Micros>,
    ) {
        let (now, from) = (cx.now(), node_id(self.node));
        let mut follower = std::mem::take(&mut self.sender.followers[node]);
        follower.follow(Leadership {
            term: self.number,
            leader: self.is_confirmed(now).then_some(from),
            is_leader: false,
        });
        let accepted = follower.accept(from, &request, cx.time.wall_ms());
        let result = accepted.map_err(|_| CallFailure::Refused).map(|attempts| {
            let ended = attempts.extract_if(.., |(at, ..)| *at <= now);
            let results = ended.map(|(_, number, response)| (number, response)).collect();
            for (content, wakes) in request.pushes {
                let content = Content::from(content);
                for AssignedWake { number, account, address, .. } in wakes {
                    let (delay, response) = self.send(cx, node, (&address, account), &content);
                    attempts.push((now + delay, number, response));
                }
            }
            WakeReply { results }
        });
        self.sender.followers[node] = follower;
        if let Some(delay) = reply_delay {
            self.schedule_sender(cx, delay, SenderEvent::Reply(node, result));
        }
    }
}
