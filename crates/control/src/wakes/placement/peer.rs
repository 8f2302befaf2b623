//! The leader's calls to one other control node about one app, and the attempts that the node has.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use cluster_proto::wake::{AssignedWake, Attempt, WakeContent, WakeReply};
use wake::Response;

use crate::wakes::{Ticket, Wake};

/// A node gets wakes for this long after a reply.
const AVAILABLE_FOR_MS: u64 = 1_000;
/// How often a node without attempts is called.
const IDLE_CALL_EVERY_MS: u64 = 250;
const RETRY_AFTER_MS: u64 = 1_000;
/// This many fit into a frame, even if each has a push of its own and the longest address.
const WAKES_PER_CALL_MAX: usize = 512;

/// The schedule bounds the wakes in all peers together.
#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) has_left: bool,
    queued: VecDeque<Wake>,
    /// The attempts that have left with a call, by number.
    assigned: BTreeMap<u64, Ticket>,
    next_number: u64,
    /// The first number of the call that is under way.
    call: Option<u64>,
    idle_call_at_ms: u64,
    available_until_ms: u64,
}

impl Peer {
    pub(super) fn load(&self) -> usize {
        self.queued.len() + self.assigned.len()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.load() == 0 && self.call.is_none()
    }

    pub(super) fn is_available(&self, now_ms: u64) -> bool {
        now_ms < self.available_until_ms && !self.has_left
    }

    pub(super) fn is_due(&self, now_ms: u64, is_active: bool) -> bool {
        self.call.is_none()
            && (self.load() > 0 || (is_active && !self.has_left && now_ms >= self.idle_call_at_ms))
    }

    pub(super) fn queue(&mut self, wake: Wake) {
        self.queued.push_back(wake);
    }

    pub(super) fn take_queued(&mut self) -> impl Iterator<Item = Ticket> {
        self.queued.drain(..).map(|wake| wake.ticket)
    }

    /// Returns whether the call continues earlier ones, and its wakes.
    pub(super) fn begin_call(&mut self, now_ms: u64) -> (bool, Vec<(WakeContent, Vec<AssignedWake>)>) {
        (self.call, self.idle_call_at_ms) = (Some(self.next_number), now_ms + IDLE_CALL_EVERY_MS);
        let continues = !self.assigned.is_empty();
        let (mut pushes, mut last) = (Vec::<(WakeContent, Vec<_>)>::new(), None);
        for Wake { ticket, address, content } in
            self.queued.drain(..self.queued.len().min(WAKES_PER_CALL_MAX))
        {
            let Attempt { no, account, .. } = ticket.attempt;
            let wake = AssignedWake { number: self.next_number, account, no, address };
            match pushes.last_mut().filter(|_| last.as_ref().is_some_and(|last| Arc::ptr_eq(last, &content)))
            {
                Some((_, wakes)) => wakes.push(wake),
                None => pushes.push((WakeContent::from(&*content), vec![wake])),
            }
            last = Some(content);
            self.assigned.insert(self.next_number, ticket);
            self.next_number += 1;
        }
        (continues, pushes)
    }

    pub(super) fn end_call(&mut self, reply: WakeReply, now_ms: u64) -> Vec<(Ticket, Response)> {
        (self.call, self.available_until_ms) = (None, now_ms + AVAILABLE_FOR_MS);
        let with_ticket = |(number, response)| Some((self.assigned.remove(&number)?, response));
        reply.results.into_iter().filter_map(with_ticket).collect()
    }

    /// Gives up all attempts. Returns those that were certainly not made, and the others.
    pub(super) fn fail_call(&mut self, is_refused: bool, now_ms: u64) -> (Vec<Ticket>, Vec<Ticket>) {
        (self.available_until_ms, self.idle_call_at_ms) = (0, now_ms + RETRY_AFTER_MS);
        let unsent_from = self.call.take().filter(|_| is_refused).unwrap_or(self.next_number);
        let unsent = self.assigned.split_off(&unsent_from).into_values().chain(self.take_queued()).collect();
        (unsent, std::mem::take(&mut self.assigned).into_values().collect())
    }
}
