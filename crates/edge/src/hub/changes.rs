//! Sends the changes of replicated subscriptions to the leader, and returns its responses to the shards.

use std::collections::HashMap;

use cluster_proto::{
    AppId, Epoch, PushId, TerminalId,
    link::{RefuseReason, SessionReplyBody, SessionRequestBody, Subscribe, Subscription, Unsubscribe},
};
use fabric_core::{
    link::SessionAnswer,
    mqtt::{Changed, RequestNo},
};

use super::{bindings::Bindings, context::Context, filters::FilterCounts, link::Link};
use crate::messages::{ConnId, ToShard};

/// The subscription changes that wait for the leader, by request.
pub(super) type Changes = HashMap<u64, PendingChange>;

#[derive(Debug)]
pub(super) struct PendingChange {
    pub(super) conn: ConnId,
    pub(super) request: RequestNo,
    pub(super) app: AppId,
    pub(super) terminal: TerminalId,
}

pub(super) struct Changer<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) link: &'a mut Link,
    pub(super) changes: &'a mut Changes,
    pub(super) bindings: &'a mut Bindings,
    pub(super) filters: &'a mut FilterCounts,
}

impl Changer<'_> {
    pub(super) fn subscribe(&mut self, change: PendingChange, subscriptions: Vec<Subscription>) {
        let Some((epoch, bind_no)) = self.binding_of(&change) else { return };
        let (app, terminal) = (change.app, change.terminal.clone());
        let subscribe = Subscribe { seq: 0, app, terminal, epoch, bind_no, subscriptions };
        // Send this edge's changed filters first, so that the leader relays matching messages here as soon as the
        // subscription is committed.
        self.filters.send_changes(self.link);
        self.request(change, SessionRequestBody::Subscribe(subscribe));
    }

    pub(super) fn unsubscribe(&mut self, change: PendingChange, filters: Vec<String>) {
        let Some((epoch, bind_no)) = self.binding_of(&change) else { return };
        let (app, terminal) = (change.app, change.terminal.clone());
        let unsubscribe = Unsubscribe { seq: 0, app, terminal, epoch, bind_no, filters };
        self.request(change, SessionRequestBody::Unsubscribe(unsubscribe));
    }

    /// Returns the epoch and `bind_no` of the binding of `change.conn`, or `None` if that connection is no longer
    /// bound.
    fn binding_of(&self, change: &PendingChange) -> Option<(Epoch, u64)> {
        let binding = self.bindings.get(change.app, &change.terminal)?;
        (binding.conn == change.conn).then_some((binding.epoch, binding.bind_no))
    }

    fn request(&mut self, change: PendingChange, body: SessionRequestBody) {
        match self.link.machine.request(body) {
            Some(request) => drop(self.changes.insert(request, change)),
            None => self.respond(&change, Err(RefuseReason::Unavailable)),
        }
    }

    /// Handles the response to `request`, if it was a subscription change. For `after`, see
    /// [`Changed::after`].
    pub(super) fn answered(&mut self, request: u64, answer: &SessionAnswer, after: PushId) {
        let Some(change) = self.changes.remove(&request) else { return };
        let result = match *answer {
            SessionAnswer::Reply(SessionReplyBody::Changed { no, session, index }) => {
                self.bindings.change(change.app, &change.terminal, change.conn, no, Some(session));
                Ok(Changed { no, session, index, after })
            }
            SessionAnswer::Reply(SessionReplyBody::Refused(reason)) => Err(reason),
            SessionAnswer::Reply(_) => Err(RefuseReason::Unavailable),
            // The change is committed, but its response was lost. Send a `Subscribe` without subscriptions, whose
            // response also has the terminal number and the session id.
            SessionAnswer::AlreadyCommitted => return self.subscribe(change, Vec::new()),
        };
        self.respond(&change, result);
    }

    fn respond(&mut self, change: &PendingChange, result: Result<Changed, RefuseReason>) {
        self.cx.respond(change.conn, ToShard::Changed(change.conn, change.request, result));
    }
}
