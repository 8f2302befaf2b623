//! Tracks the retained messages that new subscriptions have yet to receive, which are requested from the leader page by
//! page.

use std::collections::{BTreeSet, VecDeque};

use cluster_proto::{PushId, Qos, limits::SUBSCRIPTIONS_PER_PART_MAX, link::RetainedRest};

use super::action::{Action, RequestNo};

/// What one subscription is still to get.
#[derive(Clone, Debug)]
pub(super) struct Ask {
    /// Plain.
    pub(super) filter: Box<str>,
    /// Granted.
    pub(super) qos: Qos,
    pub(super) identifier: Option<u32>,
    pub(super) no_local: bool,
    /// See [`cluster_proto::link::RetainedAsk::upto`].
    pub(super) upto: u64,
    /// The last topic that came.
    pub(super) after: Option<String>,
}

impl Ask {
    fn rest(&self) -> RetainedRest {
        RetainedRest { filter: self.filter.to_string(), upto: self.upto, after: self.after.clone() }
    }
}

/// One ask is under way at a time, and the next page is asked for when all of the last one is written: a terminal that
/// does not read holds one page. Bounded by the subscriptions of the session.
#[derive(Clone, Debug, Default)]
pub(super) struct Asks {
    asks: VecDeque<Ask>,
    /// Of all of them, so that thousands are not searched for each new one.
    filters: BTreeSet<Box<str>>,
    /// Under way.
    request: Option<Request>,
    /// Refused, for want of a leader: until there is one again.
    parked: bool,
    /// The page that is being written, and how far.
    page: Option<RetainedRest>,
    /// The push after which that page was read, until the page is moved ahead of the live messages that wait for it.
    pub(super) unplaced: Option<PushId>,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    no: RequestNo,
    /// It is not for the first ask, but for one that was given up meanwhile: its answer is awaited, and nothing else.
    given_up: bool,
}

impl Asks {
    /// Begins for a subscription, or again for one that was asked for before.
    pub(super) fn add(&mut self, ask: Ask) {
        self.remove(&ask.filter);
        self.filters.insert(ask.filter.clone());
        self.asks.push_back(ask);
    }

    /// The subscription was given up.
    pub(super) fn remove(&mut self, filter: &str) {
        if !self.filters.remove(filter) {
            return;
        }
        let Some(at) = self.asks.iter().position(|ask| *ask.filter == *filter) else { return };
        self.asks.remove(at);
        if at == 0
            && let Some(request) = &mut self.request
        {
            request.given_up = true;
        }
    }

    /// Nothing to ask for, and no answer to come.
    pub(super) fn is_empty(&self) -> bool {
        self.asks.is_empty() && self.request.is_none()
    }

    pub(super) fn is_parked(&self) -> bool {
        self.parked
    }

    /// Returns whether a page that is still to come for `filter` may contain `topic`. Pages are sorted by topic.
    pub(super) fn may_bring(&self, filter: &str, topic: &str) -> bool {
        let first = self.asks.front().filter(|ask| *ask.filter == *filter);
        self.filters.contains(filter)
            && first.and_then(|ask| ask.after.as_deref()).is_none_or(|after| after < topic)
    }

    pub(super) fn is_last_page_for(&self, filter: &str) -> bool {
        self.page.as_ref().is_some_and(|page| page.filter == filter)
    }

    /// The next page to ask for, if none is under way.
    pub(super) fn next<M>(&mut self, number: impl FnOnce() -> RequestNo) -> Option<Action<M>> {
        if self.request.is_some() || self.parked {
            return None;
        }
        let Ask { filter, upto, after, .. } = self.asks.front()?;
        let request = number();
        self.request = Some(Request { no: request, given_up: false });
        Some(Action::Retained { request, filter: filter.clone(), upto: *upto, after: after.clone() })
    }

    /// The ask a page answers, which goes on behind `next`.
    pub(super) fn answered(&mut self, request: RequestNo, next: Option<String>) -> Option<Ask> {
        if !self.ends(request) {
            return None;
        }
        self.page = self.asks.front().map(Ask::rest);
        match next {
            None => self.pop(),
            Some(_) => {
                let ask = self.asks.front_mut()?;
                ask.after = next;
                Some(ask.clone())
            }
        }
    }

    /// A message of the last page has left the queue. One that stayed behind its topic's live value leaves out of turn.
    pub(super) fn written(&mut self, topic: &str) {
        if let Some(page) = &mut self.page
            && page.after.as_deref() < Some(topic)
        {
            topic.clone_into(page.after.get_or_insert_default());
        }
    }

    /// What another connection has to go on with. `is_writing`: messages of the last page are still queued.
    pub(super) fn rest(&self, is_writing: bool) -> Vec<RetainedRest> {
        let page = self.page.clone().filter(|_| is_writing);
        let begun = page.as_ref().map(|page| page.filter.clone());
        // An ask without a position is that of a later SUBSCRIBE, and begins anew.
        let others =
            self.asks.iter().filter(|ask| Some(&*ask.filter) != begun.as_deref() || ask.after.is_none());
        page.into_iter().chain(others.map(Ask::rest)).take(SUBSCRIPTIONS_PER_PART_MAX).collect()
    }

    /// Not now: asked again when there is a leader.
    pub(super) fn park(&mut self, request: RequestNo) {
        if self.ends(request) {
            self.parked = true;
        }
    }

    /// Never: nothing comes for this subscription.
    pub(super) fn refused(&mut self, request: RequestNo) {
        if self.ends(request) {
            self.pop();
        }
    }

    fn pop(&mut self) -> Option<Ask> {
        self.asks.pop_front().inspect(|ask| drop(self.filters.take(&ask.filter)))
    }

    /// Whether `request`, which is answered, was for the first ask.
    fn ends(&mut self, request: RequestNo) -> bool {
        self.request.take_if(|under_way| under_way.no == request).is_some_and(|ended| !ended.given_up)
    }

    /// There is a leader again, who knows of no request.
    pub(super) fn restart(&mut self) {
        self.request = None;
        self.parked = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(filter: &str) -> Ask {
        Ask {
            filter: filter.into(),
            qos: Qos::AtMostOnce,
            identifier: None,
            no_local: false,
            upto: 1,
            after: None,
        }
    }

    fn next(asks: &mut Asks, request: u32) -> Option<(String, Option<String>)> {
        match asks.next::<()>(|| RequestNo(request)) {
            Some(Action::Retained { filter, after, .. }) => Some((filter.into(), after)),
            _ => None,
        }
    }

    #[test]
    fn one_page_is_under_way_at_a_time_and_the_next_goes_on_behind_it() {
        let mut asks = Asks::default();
        asks.add(ask("a/#"));
        asks.add(ask("b"));
        assert_eq!(next(&mut asks, 1), Some(("a/#".to_owned(), None)));
        assert_eq!(next(&mut asks, 2), None);
        assert!(asks.answered(RequestNo(1), Some("a/3".to_owned())).is_some());
        assert_eq!(next(&mut asks, 2), Some(("a/#".to_owned(), Some("a/3".to_owned()))));
        assert!(asks.answered(RequestNo(2), None).is_some());
        assert_eq!(next(&mut asks, 3), Some(("b".to_owned(), None)));
    }

    #[test]
    fn an_answer_for_a_subscription_that_is_gone_is_nothing() {
        let mut asks = Asks::default();
        asks.add(ask("a"));
        next(&mut asks, 1);
        asks.remove("a");
        assert!(asks.answered(RequestNo(1), None).is_none() && asks.is_empty());
    }

    /// Found by fuzzing: who subscribed and unsubscribed in turn had any number of requests with the leader.
    #[test]
    fn what_was_given_up_is_answered_before_the_next_is_asked_for() {
        let mut asks = Asks::default();
        asks.add(ask("a"));
        next(&mut asks, 1);
        asks.add(ask("a"));
        assert_eq!(next(&mut asks, 2), None);
        assert!(asks.answered(RequestNo(1), Some("a".to_owned())).is_none());
        assert_eq!(next(&mut asks, 2), Some(("a".to_owned(), None)));
    }

    #[test]
    fn without_a_leader_an_ask_waits_for_one() {
        let mut asks = Asks::default();
        asks.add(ask("a"));
        next(&mut asks, 1);
        asks.park(RequestNo(1));
        assert_eq!(next(&mut asks, 2), None);
        asks.restart();
        assert_eq!(next(&mut asks, 3), Some(("a".to_owned(), None)));
    }
}
