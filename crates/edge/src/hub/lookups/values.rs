//! Looks up the values with which sessions fill their templates.

use std::collections::VecDeque;

use cluster_proto::{
    AppId, Feature, TerminalNo,
    link::{Lookup, SessionRequestBody},
};

use super::{
    UNDER_WAY_MAX,
    queue::{Queue, Request},
};
use crate::{
    hub::{context::Context, link::Link},
    messages::{ToShard, ValuesRequest},
};

#[derive(Debug, Default)]
pub(in crate::hub) struct Values {
    /// The unsent requests. A connection has few, because it asks only for the push at the front of its queue.
    queue: Queue<ValuesRequest>,
    /// The batches of unanswered lookups, in the order in which the leader responds.
    under_way: VecDeque<Vec<ValuesRequest>>,
}

impl Request for ValuesRequest {
    fn sender(&self) -> (AppId, TerminalNo) {
        (self.app, self.no)
    }

    fn weight(&self) -> usize {
        1
    }
}

impl Values {
    pub(super) fn len(&self) -> usize {
        self.queue.len() + self.under_way.len()
    }

    pub(in crate::hub) fn add(&mut self, request: ValuesRequest) {
        self.queue.push(request);
    }

    pub(super) fn link_lost(&mut self) {
        self.under_way.drain(..).flatten().for_each(|request| self.queue.push(request));
    }

    pub(super) fn send(&mut self, link: &mut Link) {
        while self.under_way.len() < UNDER_WAY_MAX
            && link.machine.is_live()
            && link.supports(Feature::Templates)
            && let Some(batch) = self.queue.next_batch()
        {
            let items = batch.iter().map(|request| (request.no, request.push)).collect();
            link.machine.request(SessionRequestBody::Lookup(Lookup::Values(items)));
            self.under_way.push_back(batch);
        }
    }

    pub(super) fn handle_reply(&mut self, cx: &mut Context, all: Vec<Vec<(String, String)>>) {
        for (ValuesRequest { conn, push, .. }, tags) in
            self.under_way.pop_front().into_iter().flatten().zip(all)
        {
            cx.respond(conn, ToShard::Values(conn, push, tags));
        }
    }
}
