//! Fetches retained messages from the leader for new subscriptions, page by page.

use std::collections::{HashMap, VecDeque};

use cluster_proto::{
    PushId, TerminalId,
    link::{RefuseReason, RetainedAsk, RetainedMessage, SessionReplyBody, SessionRequestBody},
};
use fabric_core::{
    link::{EdgeLink, SessionAnswer},
    mqtt::{RequestNo, RetainedPublish},
};

use super::{bindings::Bindings, context::Context, payloads::Payloads};
use crate::{
    codec::Outgoing,
    messages::{ConnId, RetainedPage, ToShard},
};

/// The limit on outstanding page requests, so that a surge of subscribers cannot exhaust the edge's memory and the
/// leader's time. A page holds up to 64 KiB or one message ([`cluster_proto::limits::RETAINED_PAGE_LEN_MAX`]).
const UNDER_WAY_MAX: usize = 64;

/// The sessions' requests for pages. Bounded, because a session requests a page only after it has taken the previous
/// one. The requests are dropped when the link is lost, and the sessions repeat them on the next link.
#[derive(Debug, Default)]
pub(super) struct RetainedAsks {
    under_way: HashMap<u64, (ConnId, RequestNo)>,
    waiting: VecDeque<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    conn: ConnId,
    request: RequestNo,
    terminal: TerminalId,
    ask: RetainedAsk,
}

impl RetainedAsks {
    pub(super) fn len(&self) -> usize {
        self.under_way.len() + self.waiting.len()
    }

    pub(super) fn ask(&mut self, conn: ConnId, request: RequestNo, terminal: TerminalId, ask: RetainedAsk) {
        self.waiting.push_back(Waiting { conn, request, terminal, ask });
    }

    /// Sends waiting requests until `UNDER_WAY_MAX` are outstanding. Must be called after the changes of filters are
    /// sent. Otherwise a message that is retained just after the leader has read a page would be neither in the page
    /// nor relayed to this edge.
    pub(super) fn send(&mut self, cx: &mut Context, link: &mut EdgeLink, bindings: &Bindings) {
        while self.under_way.len() < UNDER_WAY_MAX {
            let Some(Waiting { conn, request, terminal, ask }) = self.waiting.pop_front() else {
                return;
            };
            let is_here = bindings.get(ask.app, &terminal).is_some_and(|binding| binding.conn == conn);
            if !is_here {
                continue; // The connection ended while its request was queued.
            }
            match link.request(SessionRequestBody::Retained(ask)) {
                Some(number) => drop(self.under_way.insert(number, (conn, request))),
                None => {
                    let refused = Err(RefuseReason::Unavailable);
                    cx.respond(conn, ToShard::Retained(conn, request, refused));
                }
            }
        }
    }

    /// Passes a page to its session, or returns `answer` if it is for another kind of request. From level 8, the
    /// leader read the page after the push whose id is `after`, and before the next push.
    pub(super) fn answered(
        &mut self,
        cx: &mut Context,
        link: &EdgeLink,
        payloads: &mut Payloads,
        number: u64,
        answer: SessionAnswer,
        after: PushId,
    ) -> Option<SessionAnswer> {
        let Some((conn, request)) = self.under_way.remove(&number) else { return Some(answer) };
        let page = match answer {
            SessionAnswer::Reply(SessionReplyBody::Retained { messages, next }) => {
                let messages = messages.into_iter().map(|message| convert(link, payloads, message)).collect();
                Ok(RetainedPage { messages, next, after })
            }
            SessionAnswer::Reply(SessionReplyBody::Refused(reason)) => Err(reason),
            _ => Err(RefuseReason::Unavailable),
        };
        cx.respond(conn, ToShard::Retained(conn, request, page));
        None
    }
}

fn convert(link: &EdgeLink, payloads: &mut Payloads, retained: RetainedMessage) -> RetainedPublish<Outgoing> {
    let RetainedMessage { id, message, expires_at_ms } = retained;
    let expires_at_ms = expires_at_ms.map(|expires| link.leader_clock().edge_ms(expires));
    RetainedPublish { id, message: payloads.retained(id, message), expires_at_ms }
}
