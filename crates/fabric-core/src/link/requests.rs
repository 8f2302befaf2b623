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

/// Subscriptions kept for a Bound that is still to come (I10). A leader sends fewer: the last part is in the Bound.
pub(super) const SUBSCRIPTIONS_AHEAD_MAX: usize = subscriptions_per_session_max(Level::NEWEST);

/// While this many requests are unanswered, further ones are collected and sent together. Each packet and each log entry
/// has a fixed cost at the leader.
const BUSY_FROM: usize = 16;
/// The most requests that are collected.
const BATCH_MAX: u64 = 256;

/// The parts of a reply hold more subscriptions than a session can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyParts;

/// Requests kept until answered and sent again, in the order first asked, on a new link. Subscribe and Unsubscribe
/// are numbered in lane Session besides. Those that only read, and Inbox, are not kept: their senders ask again.
#[derive(Clone, Debug)]
pub struct Requests {
    kept: BTreeMap<u64, SessionRequestBody>,
    /// Retained, Login and Inbox, sent on this link: their answers are to be heard.
    heard: BTreeSet<u64>,
    /// Binds sent on this link and then given up: whoever hears the answer ends the binding.
    given_up: BTreeSet<u64>,
    /// Of the Bound that comes next on this link; at most [`SUBSCRIPTIONS_AHEAD_MAX`].
    subscriptions: Vec<Subscription>,
    /// Requests up to here were sent, on this link or an earlier one.
    sent_upto: u64,
    /// The same, on this link.
    on_link_upto: u64,
    /// Requests that are kept and not sent, in order, with the sequence of the receipts that are to be committed first.
    held: VecDeque<(u64, u64)>,
    next_request: u64,
    next_seq: u64,
    kept_max: usize,
}

impl Requests {
    /// Keeps at most `kept_max` binds and subscription changes; then it refuses more.
    pub fn new(kept_max: usize) -> Self {
        Self {
            kept: BTreeMap::new(),
            heard: BTreeSet::new(),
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

    /// Takes a request that is kept, and numbers it; `None` when full. An Unbind is always taken: there is at most one for
    /// each connection that was bound.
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

    /// Numbers a request that is sent once, and at once.
    pub fn pass(&mut self, body: SessionRequestBody) -> SessionRequest {
        let request = self.number();
        if let SessionRequestBody::Retained(_)
        | SessionRequestBody::Login(_)
        | SessionRequestBody::Inbox(_)
        | SessionRequestBody::ConfirmFilters = body
        {
            self.heard.insert(request);
        }
        SessionRequest { request, body }
    }

    fn number(&mut self) -> u64 {
        self.next_request += 1;
        self.next_request - 1
    }

    /// Puts a reply together that comes in parts; `None`: more of it follows.
    pub fn whole(&mut self, mut body: SessionReplyBody) -> Result<Option<SessionReplyBody>, TooManyParts> {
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

    /// Returns the end of a refused Bind that asks for a session, because an earlier attempt may have opened it.
    pub fn end_of_refused(&self, request: u64) -> Option<Unbind> {
        let bind = self.kept.get(&request)?.bind()?;
        (bind.session_expiry_s > 0 || bind.will.is_some()).then(|| end_of(bind))
    }

    /// Answered, or given up: whether it was waiting.
    pub fn answer(&mut self, request: u64) -> bool {
        self.given_up.remove(&request);
        self.kept.remove(&request).is_some() || self.heard.remove(&request)
    }

    /// The request that was just taken, and all that are kept behind it, wait until receipts are committed.
    pub fn hold(&mut self, request: u64, receipts_seq: u64) {
        self.held.push_back((request, receipts_seq));
    }

    /// Returns whether there are unsent requests that should wait for more, because the leader is busy with earlier ones.
    pub fn is_collecting(&self) -> bool {
        let last = self.kept.last_key_value().map_or(0, |(last, _)| *last);
        (1..BATCH_MAX).contains(&last.saturating_sub(self.on_link_upto))
            && self.kept.range(..=self.on_link_upto).nth(BUSY_FROM - 1).is_some()
    }

    /// The next of those that are kept, to be sent on this link; receipts are committed up to `receipts_seq`.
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

    /// Gives up a Bind whose connection is gone; says whether its answer may come on this link, if there is one. Numbered
    /// requests cannot be given up: that would leave a gap.
    pub fn give_up_bind(&mut self, request: u64, is_live: bool) -> bool {
        if request > self.sent_upto {
            self.kept.remove(&request);
        } else if is_live && request <= self.on_link_upto {
            return self.kept.contains_key(&request) && self.given_up.insert(request);
        } else {
            self.end_instead(request);
        }
        false
    }

    /// A new link: only what is kept is answered on it.
    pub fn rewind(&mut self) {
        self.on_link_upto = 0;
        self.heard.clear();
        self.subscriptions = Vec::new();
        for request in std::mem::take(&mut self.given_up) {
            self.end_instead(request);
        }
    }

    /// A Bind that was sent and given up is not sent again: it would take the terminal from a connection it may have
    /// elsewhere by now. But the session may be with its connection: so its end is told, which is void in every other case.
    fn end_instead(&mut self, request: u64) {
        if let Some(body) = self.kept.get_mut(&request)
            && let Some(bind) = body.bind()
        {
            *body = SessionRequestBody::Unbind(end_of(bind));
        }
    }

    /// Lane Session is applied up to `seq`: the requests this answers, in order.
    pub fn answer_upto(&mut self, seq: u64) -> Vec<u64> {
        let covered = |body: &SessionRequestBody| matches!(seq_of(body), Some(s) if s <= seq);
        let requests: Vec<u64> =
            self.kept.iter().filter(|(_, body)| covered(body)).map(|(request, _)| *request).collect();
        for request in &requests {
            self.kept.remove(request);
        }
        requests
    }

    /// Whether everything is answered.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// How many wait.
    pub fn len(&self) -> usize {
        self.kept.len()
    }
}

/// The end of a connection whose binding was never heard of: it has no epoch, and no will that was accepted
/// ([MQTT-3.1.2-7]).
fn end_of(bind: &Bind) -> Unbind {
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

/// Whether it is sent again on a new link.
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

/// Returns whether a request must wait for the commit of the earlier receipts. Their pushes would otherwise be dropped
/// with a session or share that ends, or be sent again on the terminal's next connection.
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

    /// Number and sequence of what a new link is sent.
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
        assert_eq!(requests.whole(SessionReplyBody::Subscriptions(vec![held("lost")])), Ok(None));
        requests.rewind();
        assert_eq!(requests.whole(SessionReplyBody::Subscriptions(vec![held("b")])), Ok(None));
        assert_eq!(requests.whole(bound(vec![held("a")])), Ok(Some(bound(vec![held("a"), held("b")]))));
        assert_eq!(requests.whole(bound(Vec::new())), Ok(Some(bound(Vec::new()))));
    }
}
