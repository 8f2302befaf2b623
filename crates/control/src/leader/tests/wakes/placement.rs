//! Tests which node sends a wake, with scripted followers.

use super::*;
use crate::machine::{CallFailure, Placement};

const LEADER: NodeId = NodeId(1);
const FOLLOWERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

struct Group {
    w: World,
    sender: WakeSender,
    placement: Placement,
    now_ms: u64,
    /// The node and the address of each attempt.
    attempts: Vec<(NodeId, String)>,
    /// The results that each follower has not reported.
    results: [Vec<(u64, Response)>; 2],
}

impl Group {
    /// Creates a group with one push for this many phones.
    fn new(phones: usize) -> Self {
        let ids: Vec<_> = (0..phones).map(|n| n.to_string()).collect();
        let ids: Vec<_> = ids.iter().map(String::as_str).collect();
        let (mut w, sender) = world(&ids);
        push(&mut w, &ids, None);
        let mut placement = Placement::new(LEADER, 1, APP);
        placement.set_members(&[LEADER, FOLLOWERS[0], FOLLOWERS[1]]);
        Self { now_ms: w.now.log_ms, w, sender, placement, attempts: Vec::new(), results: Default::default() }
    }

    /// Runs until nothing waits, for 20 s at most. `breaks` says whether a reply to a request with wakes is lost.
    fn run(&mut self, respond: impl Fn(NodeId) -> Response, mut breaks: impl FnMut(NodeId) -> bool) {
        for _ in 0..200 {
            self.now_ms += 100;
            let wakes = round(&mut self.w, &mut self.sender, self.now_ms);
            for Wake { ticket, address, .. } in self.placement.place(wakes, self.now_ms) {
                self.attempts.push((LEADER, address.address.target.as_str().to_owned()));
                self.placement.responded(ticket, respond(LEADER), self.now_ms);
            }
            for (node, request) in self.placement.requests(self.now_ms, self.now_ms) {
                let open = &mut self.results[node.0 as usize - 2];
                let reply = WakeReply { results: std::mem::take(open) };
                for wake in request.pushes.into_iter().flat_map(|(_, wakes)| wakes) {
                    self.attempts.push((node, wake.address.address.target.as_str().to_owned()));
                    open.push((wake.number, respond(node)));
                }
                let is_lost = !open.is_empty() && breaks(node);
                self.placement.replied(
                    node,
                    if is_lost { Err(CallFailure::Unknown) } else { Ok(reply) },
                    self.now_ms,
                );
            }
            for (ticket, outcome) in self.placement.take_outcomes() {
                self.sender.end_attempt(ticket, &outcome);
            }
            if self.sender.waiting() == 0 {
                return;
            }
        }
    }

    fn attempts_by(&self, node: NodeId) -> usize {
        self.attempts.iter().filter(|(by, _)| *by == node).count()
    }

    fn marks(&self) -> Vec<(Mark, u64)> {
        self.w.tables.wake_status(PushId(1)).counts
    }
}

fn accepted(_: NodeId) -> Response {
    Verdict::Accepted.because("")
}

fn unreachable() -> Response {
    Verdict::RetryService(MINUTE).because("").local()
}

#[test]
fn every_node_sends_a_share_and_the_leader_the_smallest() {
    let mut group = Group::new(200);
    group.run(accepted, |_| false);
    assert_eq!((group.marks(), group.attempts.len()), (vec![(Mark::Woken, 200)], 200));
    let [leader, a, b] = [LEADER, FOLLOWERS[0], FOLLOWERS[1]].map(|node| group.attempts_by(node));
    assert!(40 <= leader && leader < a.min(b) && a.max(b) <= 80, "{leader}, {a}, {b}");
}

#[test]
fn a_node_that_cannot_send_costs_no_wake_and_pauses_no_service() {
    for unable in [LEADER, FOLLOWERS[0]] {
        let mut group = Group::new(100);
        // The followers have replied before the first wake.
        FOLLOWERS
            .into_iter()
            .for_each(|node| group.placement.replied(node, Ok(WakeReply::default()), group.now_ms));
        group.run(|node| if node == unable { unreachable() } else { accepted(node) }, |_| false);
        assert_eq!(group.marks(), [(Mark::Woken, 100)]);
        assert!((1..=8).contains(&group.attempts_by(unable)), "{}", group.attempts_by(unable));
        assert_eq!(group.w.tables.wake_settings(APP).pauses, []);
    }
}

#[test]
fn a_service_that_no_node_reaches_is_paused_for_all() {
    let mut group = Group::new(100);
    FOLLOWERS
        .into_iter()
        .for_each(|node| group.placement.replied(node, Ok(WakeReply::default()), group.now_ms));
    group.run(|_| unreachable(), |_| false);
    assert_eq!((group.marks(), group.w.tables.wake_settings(APP).pauses.len()), (vec![], 1));
    assert!(group.attempts.len() <= 3 * 8, "{}", group.attempts.len());
}

#[test]
fn followers_that_keep_failing_cost_a_wake_one_attempt_and_pause_no_service() {
    let mut group = Group::new(100);
    group.run(accepted, |_| true);
    assert_eq!(group.marks(), [(Mark::Woken, 100)]);
    let by_followers: Vec<_> =
        group.attempts.iter().filter(|(node, _)| *node != LEADER).map(|(_, to)| to).collect();
    assert!(!by_followers.is_empty() && BTreeSet::from_iter(&by_followers).len() == by_followers.len());
    assert_eq!((group.attempts_by(LEADER), group.w.tables.wake_settings(APP).pauses), (100, vec![]));
}
