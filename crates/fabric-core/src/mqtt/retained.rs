//! Tracks the retained messages that new subscriptions have yet to receive. They are requested from the
//! leader page by page, in the order of their topics.
//!
//! An *ask* stands for the remaining retained messages of one subscription. Its *position* is the topic
//! after which they begin. A *live value* is a newly published message with the RETAIN flag.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_proto::{PushId, Qos, link::RetainedRest};

use super::action::{Action, RequestNo};

/// The retained messages that one subscription has yet to receive.
#[derive(Clone, Debug)]
pub(super) struct Ask {
    /// The filter, which is never that of a shared subscription.
    pub(super) filter: Box<str>,
    pub(super) qos: Qos,
    pub(super) identifier: Option<u32>,
    pub(super) no_local: bool,
    /// See [`cluster_proto::link::RetainedAsk::upto`].
    pub(super) upto: u64,
    /// The position: the next page begins after this topic.
    pub(super) after: Option<String>,
    /// If set, only this topic is requested, because an earlier connection received later topics but not this one.
    pub(super) topic: Option<String>,
}

impl Ask {
    fn only(&self, topic: String) -> Self {
        Self { after: None, topic: Some(topic), ..self.clone() }
    }

    fn rest(&self) -> RetainedRest {
        RetainedRest { filter: self.filter.to_string(), upto: self.upto, after: self.after.clone() }
    }
}

/// All asks of a session: at most one per subscription, plus those for single topics.
///
/// One request is outstanding at a time, and the next page is requested only when the previous one is
/// written. A terminal that does not read therefore holds at most one page in memory, apart from
/// `Origin::Trailing` messages.
#[derive(Clone, Debug, Default)]
pub(super) struct Asks {
    asks: VecDeque<Ask>,
    /// The filters in `asks`, so that a new subscription need not search thousands of them.
    filters: BTreeSet<Box<str>>,
    /// By filter, the topics of the single-topic asks. Those asks are at the front of `asks`, and do not add
    /// their filter to `filters`.
    topics: BTreeMap<Box<str>, BTreeSet<String>>,
    /// A single-topic ask for each retained message that is queued behind a live value of its topic. Later
    /// topics may be written first, which moves the position past this topic. If the connection ends then,
    /// the next one must request the topic separately.
    behind: Vec<Ask>,
    /// By filter, the topics that pages omit, because an earlier connection has begun their QoS 2 exchange.
    omitted: BTreeMap<Box<str>, BTreeSet<String>>,
    request: Option<Request>,
    /// Whether requests are suspended until there is a leader again.
    parked: bool,
    /// The ask of the most recent page. Its `after` advances as the page's messages are written.
    page: Option<Ask>,
    /// The last push before the leader read `page`. Set only while the page has yet to be moved ahead of the
    /// queued messages that wait for it.
    pub(super) unplaced: Option<PushId>,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    no: RequestNo,
    /// Whether the request's ask has been removed. The response is still awaited, but then ignored.
    given_up: bool,
}

impl Asks {
    /// Adds the ask of a subscription, replacing any earlier one for its filter.
    pub(super) fn add(&mut self, ask: Ask) {
        self.remove(&ask.filter);
        self.filters.insert(ask.filter.clone());
        self.asks.push_back(ask);
    }

    /// Adds the [exceptions](RetainedRest::exceptions) that an earlier connection left for the filter of `ask`. Topics
    /// after the filter's position are omitted from its pages, and the others are requested singly. Must precede the
    /// first request.
    pub(super) fn add_exceptions<'a>(&mut self, ask: &Ask, topics: impl DoubleEndedIterator<Item = &'a str>) {
        debug_assert!(self.request.is_none());
        let open = self.asks.iter().rfind(|open| open.topic.is_none() && open.filter == ask.filter);
        let position = open.map(|open| open.after.clone());
        for topic in topics.rev() {
            if position.as_ref().is_some_and(|after| after.as_deref() < Some(topic)) {
                self.omitted.entry(ask.filter.clone()).or_default().insert(topic.to_owned());
            } else if self.topics.entry(ask.filter.clone()).or_default().insert(topic.to_owned()) {
                self.asks.push_front(ask.only(topic.to_owned()));
            }
        }
    }

    pub(super) fn omits(&self, filter: &str, topic: &str) -> bool {
        self.omitted.get(filter).is_some_and(|topics| topics.contains(topic))
    }

    pub(super) fn remove(&mut self, filter: &str) {
        self.omitted.remove(filter);
        let had_topics = self.topics.remove(filter).is_some();
        if !self.filters.remove(filter) && !had_topics {
            return;
        }
        if self.asks.front().is_some_and(|ask| *ask.filter == *filter)
            && let Some(request) = &mut self.request
        {
            request.given_up = true;
        }
        self.asks.retain(|ask| *ask.filter != *filter);
    }

    /// Returns whether nothing is left to request, to await, or to record for the next connection.
    pub(super) fn is_empty(&self) -> bool {
        self.asks.is_empty() && self.request.is_none() && self.behind.is_empty()
    }

    pub(super) fn is_parked(&self) -> bool {
        self.parked
    }

    /// Returns whether a page that is still to come for `filter` may contain `topic`. Pages are sorted by topic.
    pub(super) fn may_bring(&self, filter: &str, topic: &str) -> bool {
        if self.topics.get(filter).is_some_and(|topics| topics.contains(topic)) {
            return true;
        }
        let first = self.asks.front().filter(|ask| *ask.filter == *filter);
        self.filters.contains(filter)
            && first.and_then(|ask| ask.after.as_deref()).is_none_or(|after| after < topic)
    }

    pub(super) fn is_last_page_for(&self, filter: &str) -> bool {
        self.page.as_ref().is_some_and(|page| *page.filter == *filter)
    }

    /// Returns the request for the next page, unless one is outstanding or requests are suspended.
    pub(super) fn next<M>(&mut self, number: impl FnOnce() -> RequestNo) -> Option<Action<M>> {
        if self.request.is_some() || self.parked {
            return None;
        }
        let Ask { filter, upto, after, topic, .. } = self.asks.front()?;
        let filter = topic.as_deref().map_or_else(|| filter.clone(), Box::from);
        let request = number();
        self.request = Some(Request { no: request, given_up: false });
        Some(Action::Retained { request, filter, upto: *upto, after: after.clone() })
    }

    /// Handles the response to `request`. `next` is the topic after which the next page begins, or `None` if
    /// this page is the last. Returns the ask that the page is for, or `None` if the response is to be
    /// ignored.
    pub(super) fn handle_response(&mut self, request: RequestNo, next: Option<String>) -> Option<Ask> {
        if !self.ends(request) {
            return None;
        }
        self.page = self.asks.front().cloned();
        match next {
            None => self.pop(),
            Some(_) => {
                let ask = self.asks.front_mut()?;
                ask.after = next;
                Some(ask.clone())
            }
        }
    }

    /// Records that the most recent page was moved to its final place in the queue. The retained messages of
    /// `topics` stay behind live values.
    pub(super) fn placed(&mut self, topics: Vec<String>) {
        self.unplaced = None;
        if let Some(page) = &self.page {
            self.behind.extend(topics.into_iter().map(|topic| page.only(topic)));
        }
    }

    /// Records that a retained message of `topic` has left the queue, written or not, and removes its entry
    /// in `behind`. If the topic has several entries, the first is removed, because its message was queued
    /// first.
    pub(super) fn unqueued(&mut self, topic: &str) {
        if let Some(at) = self.behind.iter().position(|ask| ask.topic.as_deref() == Some(topic)) {
            self.behind.remove(at);
        }
    }

    /// Records that a message of the most recent page has left the queue, and advances the page's position to
    /// `topic`. The position never moves back, although a message that stayed behind a live value leaves out of
    /// topic order.
    pub(super) fn written(&mut self, topic: &str) {
        self.unqueued(topic);
        if let Some(page) = &mut self.page
            && page.after.as_deref() < Some(topic)
        {
            topic.clone_into(page.after.get_or_insert_default());
        }
    }

    /// Returns what the next connection needs to continue: the position of each filter, and the
    /// [exceptions](RetainedRest::exceptions) to those positions.
    ///
    /// `is_writing` means that messages with `Origin::Retained` are still queued. The next connection resumes some
    /// queued retained messages as QoS 2 exchanges, and must not request them again. `recorded` has the topics of
    /// those with `Origin::Retained`, and `trailing` of those with `Origin::Trailing`.
    pub(super) fn rest(&self, is_writing: bool, recorded: &[&str], trailing: &[&str]) -> Vec<RetainedRest> {
        let page = self.page.as_ref().filter(|_| is_writing);
        let begun = page.filter(|page| page.topic.is_none()).map(|page| &*page.filter);
        // The ask for the filter of `page` already points past that partly written page, so `page` replaces it. An ask
        // without a position is kept: it comes from a later SUBSCRIBE to the same filter, and starts again.
        let others = self.asks.iter().filter(|ask| Some(&*ask.filter) != begun || ask.after.is_none());
        let all = page.into_iter().chain(others).chain(&self.behind);
        let open = all.clone().filter(|ask| ask.topic.is_none());
        let positions: BTreeMap<&str, &Ask> = open.clone().map(|ask| (&*ask.filter, ask)).collect();
        let ahead = |filter: &str, topic: &str| {
            positions.get(filter).filter(|open| open.after.as_deref() < Some(topic)).map(|open| open.upto)
        };
        let resumed: BTreeSet<&str> = recorded.iter().chain(trailing).copied().collect();
        let singles = all.filter_map(|ask| Some((ask, ask.topic.as_deref()?)));
        let of_page = page.into_iter().flat_map(|page| recorded.iter().map(move |topic| (page, *topic)));
        let mut exceptions: BTreeMap<(&str, u64), BTreeSet<&str>> = BTreeMap::new();
        for (ask, topic) in singles.chain(of_page) {
            // A topic is an exception if it is resumed although the position has not reached it, or if the
            // position has passed it and it is not resumed. A later SUBSCRIBE to the same filter must receive a
            // resumed topic again. The new ask has another `upto`, so the topic does not become an exception.
            let expected = resumed.contains(topic).then_some(ask.upto);
            if ahead(&ask.filter, topic) == expected {
                exceptions.entry((&*ask.filter, ask.upto)).or_default().insert(topic);
            }
        }
        for (filter, topics) in &self.omitted {
            for topic in topics {
                if let Some(upto) = ahead(filter, topic) {
                    exceptions.entry((&**filter, upto)).or_default().insert(topic.as_str());
                }
            }
        }
        let exceptions = exceptions
            .into_iter()
            .map(|((filter, upto), topics)| RetainedRest::exceptions(filter, upto, &Vec::from_iter(topics)));
        open.map(Ask::rest).chain(exceptions).collect()
    }

    /// Handles a temporary refusal: the request is repeated when there is a leader again.
    pub(super) fn park(&mut self, request: RequestNo) {
        if self.ends(request) {
            self.parked = true;
        }
    }

    /// Handles a permanent refusal: the ask is dropped.
    pub(super) fn refused(&mut self, request: RequestNo) {
        if self.ends(request) {
            self.pop();
        }
    }

    fn pop(&mut self) -> Option<Ask> {
        let ask = self.asks.pop_front()?;
        match (&ask.topic, self.topics.get_mut(&ask.filter)) {
            (Some(topic), Some(topics)) => topics.remove(topic),
            _ => self.filters.remove(&ask.filter),
        };
        Some(ask)
    }

    /// Ends `request` if it is outstanding. Returns `false` if it is not, or if its ask has been removed
    /// meanwhile.
    fn ends(&mut self, request: RequestNo) -> bool {
        self.request.take_if(|under_way| under_way.no == request).is_some_and(|ended| !ended.given_up)
    }

    /// Forgets the outstanding request, which is unknown to the leader on a new link, and allows requests again.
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
            topic: None,
        }
    }

    fn next(asks: &mut Asks, request: u32) -> Option<(String, Option<String>)> {
        match asks.next::<()>(|| RequestNo(request)) {
            Some(Action::Retained { filter, after, .. }) => Some((filter.into(), after)),
            _ => None,
        }
    }

    #[test]
    fn pages_are_requested_one_at_a_time_and_each_continues_the_last() {
        let mut asks = Asks::default();
        asks.add(ask("a/#"));
        asks.add(ask("b"));
        assert_eq!(next(&mut asks, 1), Some(("a/#".to_owned(), None)));
        assert_eq!(next(&mut asks, 2), None);
        assert!(asks.handle_response(RequestNo(1), Some("a/3".to_owned())).is_some());
        assert_eq!(next(&mut asks, 2), Some(("a/#".to_owned(), Some("a/3".to_owned()))));
        assert!(asks.handle_response(RequestNo(2), None).is_some());
        assert_eq!(next(&mut asks, 3), Some(("b".to_owned(), None)));
    }

    #[test]
    fn a_response_for_a_removed_subscription_is_ignored() {
        let mut asks = Asks::default();
        asks.add(ask("a"));
        next(&mut asks, 1);
        asks.remove("a");
        assert!(asks.handle_response(RequestNo(1), None).is_none() && asks.is_empty());
    }

    /// Found by fuzzing: alternating SUBSCRIBE and UNSUBSCRIBE must not pile up requests at the leader.
    #[test]
    fn the_next_request_waits_for_the_response_to_an_abandoned_one() {
        let mut asks = Asks::default();
        asks.add(ask("a"));
        next(&mut asks, 1);
        asks.add(ask("a"));
        assert_eq!(next(&mut asks, 2), None);
        assert!(asks.handle_response(RequestNo(1), Some("a".to_owned())).is_none());
        assert_eq!(next(&mut asks, 2), Some(("a".to_owned(), None)));
    }

    #[test]
    fn every_subscription_leaves_its_position() {
        let count = cluster_proto::limits::SUBSCRIPTIONS_PER_SESSION_DEFAULT;
        let mut asks = Asks::default();
        (0..count).for_each(|n| asks.add(ask(&n.to_string())));
        assert_eq!(asks.rest(false, &[], &[]).len(), count);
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
