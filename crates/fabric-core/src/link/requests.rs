//! Keeps an edge's session requests until the leader replies.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_proto::{
    Epoch, Level,
    limits::subscriptions_per_session_max,
    link::{
        Bind, SessionReplyBody, SessionRequest, SessionRequestBody, Subscribe, Subscription, Unbind,
        Unsubscribe, WillFate,
    },
};

/// The most subscriptions that are buffered for a `Bound` that has yet to arrive (I10). A correct leader
/// stays below this, because the `Bound` itself carries some of the session's subscriptions.
pub(super) const SUBSCRIPTIONS_AHEAD_MAX: usize = subscriptions_per_session_max(Level::NEWEST);

/// While this many kept requests are sent but unanswered, further ones are collected and sent together. That saves work
/// at the leader, where each packet and each log entry has a fixed cost.
const BUSY_FROM: usize = 16;
/// The number of collected requests at which they are sent without waiting for more.
const BATCH_MAX: u64 = 256;

/// The leader sent more subscriptions ahead of a `Bound` than a session can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyParts;

/// The session requests that have no reply yet. Binds, unbinds and subscription changes are *kept*: a new link resends
/// them in their original order. Other requests, such as reads, are not resent. `Subscribe` and `Unsubscribe` are also
/// numbered in the `Session` lane.
#[derive(Clone, Debug)]
pub struct Requests {
    kept: BTreeMap<u64, SessionRequestBody>,
    /// The requests on this link that are not kept, but whose replies the caller expects.
    expected: BTreeSet<u64>,
    /// The binds that were sent on this link and then abandoned. The caller ends the binding when the reply arrives.
    given_up: BTreeSet<u64>,
    /// The subscriptions received for the next `Bound` on this link, at most [`SUBSCRIPTIONS_AHEAD_MAX`].
    subscriptions: Vec<Subscription>,
    /// The last kept request that was sent on any link.
    sent_upto: u64,
    /// The last kept request that was sent on this link.
    on_link_upto: u64,
    /// The requests that are held back, in order, as (request, sequence number of the receipts to commit first).
    held: VecDeque<(u64, u64)>,
    next_request: u64,
    next_seq: u64,
    kept_max: usize,
}

impl Requests {
    pub fn new(kept_max: usize) -> Self {
        Self {
            kept: BTreeMap::new(),
            expected: BTreeSet::new(),
            given_up: BTreeSet::new(),
            subscriptions: Vec::new(),
            sent_upto: 0,
            on_link_upto: 0,
            held: VecDeque::new(),
            next_request: 1,
            next_seq: 1,
            kept_max,
        }
    }

    /// Keeps a request and returns its number, or `None` if the queue is full. An `Unbind` is always accepted, because
    /// there is at most one for each `Bind`.
    pub fn push(&mut self, mut body: SessionRequestBody) -> Option<u64> {
        debug_assert!(is_kept(&body));
        if !matches!(body, SessionRequestBody::Unbind(_)) && self.kept.len() >= self.kept_max {
            return None;
        }
        if let Some(seq) = seq_mut(&mut body) {
            *seq = self.next_seq;
            self.next_seq += 1;
        }
        let request = self.number();
        self.kept.insert(request, body);
        Some(request)
    }

    /// Numbers a request that is not kept, for the caller to send at once.
    pub fn pass(&mut self, body: SessionRequestBody) -> SessionRequest {
        let request = self.number();
        if let SessionRequestBody::Retained(_)
        | SessionRequestBody::Login(_)
        | SessionRequestBody::Inbox(_)
        | SessionRequestBody::ConfirmFilters = body
        {
            self.expected.insert(request);
        }
        SessionRequest { request, body }
    }

    fn number(&mut self) -> u64 {
        self.next_request += 1;
        self.next_request - 1
    }

    /// Buffers a `Subscriptions` reply and returns `None`. Returns any other reply, after adding the buffered
    /// subscriptions if it is a `Bound` or `Rebound`.
    pub fn assemble(&mut self, mut body: SessionReplyBody) -> Result<Option<SessionReplyBody>, TooManyParts> {
        match &mut body {
            SessionReplyBody::Subscriptions(part) => {
                if self.subscriptions.len() + part.len() > SUBSCRIPTIONS_AHEAD_MAX {
                    return Err(TooManyParts);
                }
                self.subscriptions.append(part);
                return Ok(None);
            }
            SessionReplyBody::Bound(bound) | SessionReplyBody::Rebound(bound, _) => {
                bound.subscriptions.extend(std::mem::take(&mut self.subscriptions))
            }
            _ => {}
        }
        Ok(Some(body))
    }

    /// Returns the `Unbind` to send if the refused `request` is a `Bind` with a persistent session or a will.
    /// The same `Bind` may have succeeded on an earlier link, and left the session attached to this
    /// connection.
    pub fn unbind_for_refused(&self, request: u64) -> Option<Unbind> {
        let bind = self.kept.get(&request)?.bind()?;
        (bind.session_expiry_s > 0 || bind.will.is_some()).then(|| unbind_for(bind))
    }

    /// Removes a request whose reply has arrived, and returns whether that reply was expected.
    pub fn answer(&mut self, request: u64) -> bool {
        self.given_up.remove(&request);
        self.kept.remove(&request).is_some() || self.expected.remove(&request)
    }

    /// Holds back `request`, which must be the newest, and all later kept requests, until the receipts up to
    /// `receipts_seq` are committed.
    pub fn hold(&mut self, request: u64, receipts_seq: u64) {
        self.held.push_back((request, receipts_seq));
    }

    /// Returns whether the unsent requests should wait to form a larger batch, because the leader is busy.
    pub fn is_collecting(&self) -> bool {
        let last = self.kept.last_key_value().map_or(0, |(last, _)| *last);
        (1..BATCH_MAX).contains(&last.saturating_sub(self.on_link_upto))
            && self.kept.range(..=self.on_link_upto).nth(BUSY_FROM - 1).is_some()
    }

    /// Returns the next kept request to send on this link, given that the receipts up to `receipts_seq` are committed.
    pub fn next_unsent(&mut self, receipts_seq: u64) -> Option<SessionRequest> {
        while self.held.pop_front_if(|(_, awaited)| *awaited <= receipts_seq).is_some() {}
        let (&request, body) = self.kept.range(self.on_link_upto + 1..).next()?;
        if self.held.front().is_some_and(|(held, _)| *held <= request) {
            return None;
        }
        self.on_link_upto = request;
        self.sent_upto = self.sent_upto.max(request);
        Some(SessionRequest { request, body: body.clone() })
    }

    /// Abandons a `Bind` whose connection has ended, and returns whether its reply may still arrive on this link.
    /// Subscription changes cannot be abandoned, because that would leave a gap in their lane.
    pub fn give_up_bind(&mut self, request: u64, is_live: bool) -> bool {
        if request > self.sent_upto {
            self.kept.remove(&request);
        } else if is_live && request <= self.on_link_upto {
            return self.kept.contains_key(&request) && self.given_up.insert(request);
        } else {
            self.replace_with_unbind(request);
        }
        false
    }

    /// Prepares for a new link: marks the kept requests as unsent, and forgets all others.
    pub fn rewind(&mut self) {
        self.on_link_upto = 0;
        self.expected.clear();
        self.subscriptions = Vec::new();
        for request in std::mem::take(&mut self.given_up) {
            self.replace_with_unbind(request);
        }
    }

    /// Turns a `Bind` that was sent and then abandoned into an `Unbind`.
    ///
    /// Resending the `Bind` could take over a newer connection of the terminal. Dropping it is not enough,
    /// because the leader may have attached the session to the ended connection. If the leader has not, the
    /// `Unbind` has no effect.
    fn replace_with_unbind(&mut self, request: u64) {
        if let Some(body) = self.kept.get_mut(&request)
            && let Some(bind) = body.bind()
        {
            *body = SessionRequestBody::Unbind(unbind_for(bind));
        }
    }

    /// Removes the subscription changes up to `seq` in the `Session` lane, and returns their request numbers in order.
    pub fn answer_upto(&mut self, seq: u64) -> Vec<u64> {
        let covered = |body: &SessionRequestBody| matches!(seq_of(body), Some(s) if s <= seq);
        let requests: Vec<u64> =
            self.kept.iter().filter(|(_, body)| covered(body)).map(|(request, _)| *request).collect();
        for request in &requests {
            self.kept.remove(request);
        }
        requests
    }

    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    pub fn len(&self) -> usize {
        self.kept.len()
    }
}

/// Returns the `Unbind` for a connection that never received its `Bound`, and so has no epoch. The will is
/// discarded, because the CONNECT was not accepted ([MQTT-3.1.2-7]).
fn unbind_for(bind: &Bind) -> Unbind {
    Unbind {
        app: bind.app,
        terminal: bind.terminal.clone(),
        epoch: Epoch::default(),
        bind_no: bind.bind_no,
        session_expiry_s: bind.session_expiry_s,
        will: WillFate::Discard,
        unacknowledged: None,
    }
}

/// Returns whether a request is kept until its reply arrives, and resent on a new link.
pub(super) fn is_kept(body: &SessionRequestBody) -> bool {
    !matches!(
        body,
        SessionRequestBody::Pull { .. }
            | SessionRequestBody::Pulls(_)
            | SessionRequestBody::Retained(_)
            | SessionRequestBody::Login(_)
            | SessionRequestBody::Inbox(_)
            | SessionRequestBody::Lookup(_)
            | SessionRequestBody::Filters(_)
            | SessionRequestBody::ConfirmFilters
    )
}

/// Returns whether a request must wait for the commit of the earlier receipts. If the request overtook them and
/// ended a session or share, acknowledged pushes would count as dropped. If the session persisted instead, its next
/// connection would receive those pushes again.
pub(super) fn follows_receipts(body: &SessionRequestBody) -> bool {
    matches!(body, SessionRequestBody::Unbind(_) | SessionRequestBody::Unsubscribe(_))
}

fn seq_of(body: &SessionRequestBody) -> Option<u64> {
    match body {
        SessionRequestBody::Subscribe(Subscribe { seq, .. })
        | SessionRequestBody::Unsubscribe(Unsubscribe { seq, .. }) => Some(*seq),
        _ => None,
    }
}

fn seq_mut(body: &mut SessionRequestBody) -> Option<&mut u64> {
    match body {
        SessionRequestBody::Subscribe(Subscribe { seq, .. })
        | SessionRequestBody::Unsubscribe(Unsubscribe { seq, .. }) => Some(seq),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        AppId, Qos, TerminalId, TerminalNo,
        link::{Bound, RetainedAsk, SubscriptionOptions},
    };

    use super::*;

    fn subscribe() -> SessionRequestBody {
        SessionRequestBody::Subscribe(Subscribe {
            seq: 0,
            app: AppId::DEFAULT,
            terminal: TerminalId::new("tv").expect("id"),
            epoch: Epoch::default(),
            bind_no: 1,
            subscriptions: Vec::new(),
        })
    }

    fn unbind() -> SessionRequestBody {
        SessionRequestBody::Unbind(Unbind {
            app: AppId::DEFAULT,
            terminal: TerminalId::new("tv").expect("id"),
            epoch: Epoch::default(),
            bind_no: 1,
            session_expiry_s: 0,
            unacknowledged: None,
            will: WillFate::Publish,
        })
    }

    /// Returns the request number and lane sequence number of each request that a new link sends.
    fn sent_anew(requests: &mut Requests) -> Vec<(u64, Option<u64>)> {
        requests.rewind();
        std::iter::from_fn(|| requests.next_unsent(0))
            .map(|sent| (sent.request, seq_of(&sent.body)))
            .collect()
    }

    #[test]
    fn only_subscription_changes_are_numbered_in_the_lane() {
        let mut requests = Requests::new(10);
        for body in [unbind(), subscribe(), subscribe()] {
            requests.push(body).expect("room");
        }
        assert_eq!(sent_anew(&mut requests), [(1, None), (2, Some(1)), (3, Some(2))]);
        assert_eq!(requests.answer_upto(1), [2]);
        assert_eq!(sent_anew(&mut requests), [(1, None), (3, Some(2))]);
    }

    #[test]
    fn a_full_table_still_takes_unbinds_and_does_not_use_up_numbers() {
        let mut requests = Requests::new(1);
        assert!(requests.push(subscribe()).is_some());
        assert!(requests.push(subscribe()).is_none());
        assert!(requests.push(unbind()).is_some());
        requests.answer(1);
        requests.answer(2);
        requests.push(subscribe());
        assert_eq!(sent_anew(&mut requests), [(3, Some(2))]);
    }

    #[test]
    fn retained_messages_are_asked_for_once_and_answered_on_the_same_link_only() {
        let mut requests = Requests::new(1);
        requests.push(subscribe());
        let ask = || {
            SessionRequestBody::Retained(RetainedAsk {
                app: AppId::DEFAULT,
                filter: "#".to_owned(),
                upto: 1,
                after: None,
            })
        };
        let first = requests.pass(ask()).request;
        let second = requests.pass(ask()).request;
        assert!(requests.answer(first) && !requests.answer(first));
        requests.rewind();
        assert!(!requests.answer(second));
        assert_eq!(sent_anew(&mut requests).len(), 1);
    }

    #[test]
    fn pulls_are_not_kept() {
        let mut requests = Requests::new(1);
        let pull = SessionRequestBody::Pull {
            no: TerminalNo(1),
            epoch: Epoch::default(),
            after: cluster_proto::link::After::default(),
            max: 1,
        };
        requests.pass(pull);
        assert!(requests.is_empty());
    }

    #[test]
    fn parts_belong_to_the_next_bound_of_their_link_and_to_no_other() {
        let held = |filter: &str| Subscription {
            filter: filter.to_owned(),
            qos: Qos::AtLeastOnce,
            options: SubscriptionOptions::default(),
        };
        let bound = |subscriptions| {
            SessionReplyBody::Bound(Bound {
                no: None,
                epoch: Epoch::default(),
                session_present: true,
                session: None,
                session_expiry_s: 1,
                subscriptions,
                outbound: Vec::new(),
                inbound: Vec::new(),
            })
        };
        let mut requests = Requests::new(8);
        assert_eq!(requests.assemble(SessionReplyBody::Subscriptions(vec![held("lost")])), Ok(None));
        requests.rewind();
        assert_eq!(requests.assemble(SessionReplyBody::Subscriptions(vec![held("b")])), Ok(None));
        assert_eq!(requests.assemble(bound(vec![held("a")])), Ok(Some(bound(vec![held("a"), held("b")]))));
        assert_eq!(requests.assemble(bound(Vec::new())), Ok(Some(bound(Vec::new()))));
    }
}
