//! Forwards inbox requests to the leader.

use std::collections::HashMap;

use cluster_proto::{
    Feature,
    link::{INBOX_REQUESTS_MAX, InboxReply, SessionReplyBody, SessionRequestBody},
};
use fabric_core::link::SessionAnswer;
use tokio::sync::oneshot;

use super::link::Link;
use crate::inbox::Forward;

/// The reply channels of the current link's requests, by request number. Dropping a channel makes the HTTP
/// request fail with status 503.
#[derive(Debug, Default)]
pub(super) struct InboxRequests(HashMap<u64, oneshot::Sender<InboxReply>>);

impl InboxRequests {
    pub(super) fn forward(&mut self, link: &mut Link, Forward { request, reply }: Forward) {
        if link.supports(Feature::Inbox)
            && self.0.len() < INBOX_REQUESTS_MAX
            && let Some(number) = link.machine.request(SessionRequestBody::Inbox(request))
        {
            self.0.insert(number, reply);
        }
    }

    /// Handles the response to an inbox request. Returns `answer` if it belongs to another kind of request.
    pub(super) fn answered(&mut self, request: u64, answer: SessionAnswer) -> Option<SessionAnswer> {
        let Some(caller) = self.0.remove(&request) else { return Some(answer) };
        if let SessionAnswer::Reply(SessionReplyBody::Inbox(reply)) = answer {
            // The caller may have timed out.
            let _ = caller.send(*reply);
        }
        None
    }
}
