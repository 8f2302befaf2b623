//! Holds the subscriptions of one session, and determines which of them match a message and with which options.

use cluster_proto::{
    Message, PushKind, Qos, TerminalNo,
    link::{Subscription, SubscriptionOptions},
};

use super::action::{Action, Shared};
use crate::subscriptions::{Filter, FilterTree, filter};

/// The most subscriptions that are searched linearly. A session with more has an index, and a pending SUBSCRIBE
/// with more is assumed to match every topic.
pub(super) const SEARCHED_MAX: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ActiveSubscription {
    /// The filter as subscribed, including the `$share/NAME/` of a shared subscription.
    pub(super) filter: Box<str>,
    /// The offset in `filter` at which the topic filter begins: the length of `$share/NAME/`, or 0.
    plain_at: u16,
    pub(super) qos: Qos,
    pub(super) options: SubscriptionOptions,
    /// Whether only this edge keeps the subscription (QoS 0 in a non-persistent session), which saves a log write.
    pub(super) best_effort: bool,
    /// The number of the subscription's share, once a delivery has revealed it.
    share: Option<TerminalNo>,
}

impl ActiveSubscription {
    pub(super) fn new(filter: String, qos: Qos, options: SubscriptionOptions, best_effort: bool) -> Self {
        let plain_at = match filter::validate_filter(&filter) {
            Ok(Filter::Shared { filter: plain, .. }) => filter.len() - plain.len(),
            _ => 0,
        };
        let filter = filter.into_boxed_str();
        Self { filter, plain_at: plain_at as u16, qos, options, best_effort, share: None }
    }

    pub(super) fn replicated(self) -> Self {
        Self { best_effort: false, ..self }
    }

    pub(super) fn is_shared(&self) -> bool {
        self.plain_at > 0
    }

    pub(super) fn plain(&self) -> &str {
        &self.filter[usize::from(self.plain_at)..]
    }

    pub(super) fn matches(&self, topic: &str) -> bool {
        filter::matches(topic, self.plain())
    }

    fn is_special(&self) -> bool {
        let options = self.options;
        options.no_local || options.retain_as_published || options.identifier.is_some()
    }

    pub(super) fn subscription(&self) -> Subscription {
        Subscription { filter: self.filter.to_string(), qos: self.qos, options: self.options }
    }
}

/// The subscriptions that receive a message without status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Matching {
    /// All subscriptions that are not shared.
    Any,
    /// Best-effort subscriptions, for a topic push whose audience does not include the terminal.
    BestEffort,
    /// Shared subscriptions, for a QoS 0 message for which this terminal is the chosen member.
    Shared,
    /// Subscriptions that are being committed, for a QoS 0 message that may have been published after their commit.
    /// Applies only if no subscription in effect matches.
    Pending,
}

/// The parts of a PUBLISH that depend on the matching subscriptions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    /// The Subscription Identifiers ([MQTT-3.3.4-3]), which are written only in MQTT 5.
    pub(super) identifiers: Box<[u32]>,
    /// The RETAIN flag ([MQTT-3.3.1-12], [MQTT-3.3.1-13]).
    pub(super) retain: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Subscriptions {
    held: Vec<ActiveSubscription>,
    /// Whether a delivery has to examine each matching subscription. That is needed if a subscription has No
    /// Local, Retain As Published or an identifier, or if the session has both best-effort and unshared
    /// replicated subscriptions.
    look_at_each: bool,
    index: Option<Box<Index>>,
}

#[derive(Clone, Debug, Default)]
struct Index {
    /// The indices into `Subscriptions::held`, keyed by the filter as subscribed. Shared subscriptions keep their
    /// `$share/NAME/` prefix, so a lookup by topic does not find the shares that match the topic.
    places: FilterTree<usize>,
    kinds: Kinds,
}

/// The counts of subscriptions that determine `look_at_each`.
#[derive(Clone, Copy, Debug, Default)]
struct Kinds {
    best_effort: i32,
    replicated: i32,
    special: i32,
}

impl Kinds {
    fn of(all: &[ActiveSubscription]) -> Self {
        let mut kinds = Self::default();
        all.iter().for_each(|held| kinds.count(held, 1));
        kinds
    }

    fn count(&mut self, held: &ActiveSubscription, by: i32) {
        self.best_effort += by * i32::from(held.best_effort);
        self.replicated += by * i32::from(!held.best_effort && !held.is_shared());
        self.special += by * i32::from(held.is_special());
    }
}

impl Subscriptions {
    pub(super) fn len(&self) -> usize {
        self.held.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &ActiveSubscription> {
        self.held.iter()
    }

    pub(super) fn get(&self, filter: &str) -> Option<&ActiveSubscription> {
        self.held.get(self.place(filter)?)
    }

    fn place(&self, filter: &str) -> Option<usize> {
        match &self.index {
            Some(index) => index.places.get(filter).copied(),
            None => self.held.iter().position(|held| &*held.filter == filter),
        }
    }

    fn add(&mut self, held: ActiveSubscription) {
        if self.index.is_none() && self.held.len() == SEARCHED_MAX {
            let mut places = FilterTree::new();
            for (place, held) in self.held.iter().enumerate() {
                places.insert(&held.filter, place);
            }
            self.index = Some(Box::new(Index { places, kinds: Kinds::of(&self.held) }));
        }
        match &mut self.index {
            Some(index) => {
                index.places.insert(&held.filter, self.held.len());
                index.kinds.count(&held, 1);
            }
            None => self.held.reserve_exact(1),
        }
        self.held.push(held);
    }

    fn take(&mut self, filter: &str) -> Option<ActiveSubscription> {
        let place = self.place(filter)?;
        let Some(index) = &mut self.index else { return Some(self.held.remove(place)) };
        let held = self.held.swap_remove(place);
        index.places.remove(filter);
        index.kinds.count(&held, -1);
        if let Some(moved) = self.held.get(place) {
            index.places.insert(&moved.filter, place);
        }
        Some(held)
    }

    /// Adds a subscription, replacing one with the same filter ([MQTT-3.8.4-3]). Returns whether there was one.
    pub(super) fn hold<M>(&mut self, held: ActiveSubscription, out: &mut Vec<Action<M>>) -> bool {
        let filter = held.filter.clone();
        let best_effort = held.best_effort;
        let shared = held.is_shared();
        let old = self.take(&filter);
        self.add(ActiveSubscription { share: old.as_ref().and_then(|old| old.share), ..held });
        let replaced = old.map(|old| old.best_effort);
        self.update_look_at_each();
        // The leader chooses the member that gets a share's message, so the caller's index needs no shared
        // subscriptions.
        if !shared && replaced != Some(best_effort) {
            // Adding before removing leaves no moment without a subscription ([MQTT-3.8.4-3]).
            out.push(Action::Subscribed { filter: filter.clone(), best_effort });
            if let Some(best_effort) = replaced {
                out.push(Action::Unsubscribed { filter, best_effort });
            }
        }
        replaced.is_some()
    }

    pub(super) fn remove<M>(&mut self, filter: &str, out: &mut Vec<Action<M>>) {
        let Some(held) = self.take(filter) else { return };
        self.update_look_at_each();
        if !held.is_shared() {
            out.push(Action::Unsubscribed { filter: held.filter, best_effort: held.best_effort });
        }
    }

    pub(super) fn remove_all<M>(self, out: &mut Vec<Action<M>>) {
        for held in self.held.into_iter().filter(|held| !held.is_shared()) {
            out.push(Action::Unsubscribed { filter: held.filter, best_effort: held.best_effort });
        }
    }

    fn update_look_at_each(&mut self) {
        let kinds = self.index.as_ref().map_or_else(|| Kinds::of(&self.held), |index| index.kinds);
        self.look_at_each = (kinds.best_effort > 0 && kinds.replicated > 0) || kinds.special > 0;
    }

    /// Returns the QoS of a delivery. A topic push may be downgraded to the QoS that its subscriptions were granted
    /// ([MQTT-3.8.4-8], [MQTT-3.3.4-2]). For `marked`, see [`super::Queued::marked`].
    #[inline]
    pub(super) fn effective_qos(
        &self,
        message: &Message,
        no: Option<TerminalNo>,
        marked: bool,
        shared: Option<Shared>,
    ) -> Qos {
        if let Some(shared) = shared {
            return message.qos.min(shared.granted);
        }
        if marked && message.kind == PushKind::Topic {
            return Qos::AtMostOnce;
        }
        if message.qos < Qos::ExactlyOnce || message.kind == PushKind::Identity {
            return message.qos;
        }
        let matching = self.plain_matching(message, is_own(message, no));
        // Use at least QoS 1: the terminal is not marked, so a subscription had QoS 1 or 2 when the push was accepted.
        matching.map(|held| held.qos).max().unwrap_or_default().max(Qos::AtLeastOnce)
    }

    /// Returns the Subscription Identifiers and RETAIN flag for a push. An identity push has neither.
    #[inline(always)]
    pub(super) fn view_of_push(
        &mut self,
        message: &Message,
        no: Option<TerminalNo>,
        shared: Option<Shared>,
    ) -> View {
        if !self.look_at_each || message.kind == PushKind::Identity {
            return View::default();
        }
        self.view_of_each(message, no, shared)
    }

    fn view_of_each(&mut self, message: &Message, no: Option<TerminalNo>, shared: Option<Shared>) -> View {
        match shared {
            Some(shared) => self.member(&message.topic, shared).map(|held| view(message, [held])),
            None => Some(view(message, self.plain_matching(message, is_own(message, no)))),
        }
        .unwrap_or_default()
    }

    /// Returns the view of a message without status, or `None` if it must not be delivered under `matching`. The caller
    /// must already have found a matching subscription, because that is not always checked here.
    #[inline]
    pub(super) fn view_of_untracked(
        &self,
        message: &Message,
        no: Option<TerminalNo>,
        own: bool,
        matching: Matching,
    ) -> Option<View> {
        // This runs once per subscriber and message, so the usual case is inlined and examines no
        // subscription.
        let is_plain = !self.look_at_each && matches!(matching, Matching::Any | Matching::BestEffort);
        Some(match is_plain {
            true => View::default(),
            false => self.view_of_matching(message, own || is_own(message, no), matching)?,
        })
    }

    fn view_of_matching(&self, message: &Message, own: bool, matching: Matching) -> Option<View> {
        match matching {
            Matching::Shared => {
                let mut members = self.held.iter().filter(|held| held.is_shared());
                members.find(|held| held.matches(&message.topic)).map(|held| view(message, [held]))
            }
            Matching::Pending => (!self.wants(message, own)).then(View::default),
            Matching::Any => {
                let mut wanted = self.plain_matching(message, own).peekable();
                wanted.peek()?;
                Some(view(message, wanted))
            }
            // If a replicated subscription matches too, the push arrives with status instead.
            Matching::BestEffort if self.wants_with_status(message, own) => None,
            Matching::BestEffort => {
                let mut wanted = self.plain_matching(message, own).peekable();
                wanted.peek()?;
                Some(view(message, wanted))
            }
        }
    }

    /// Returns whether a subscription that is not shared wants the message.
    pub(super) fn wants(&self, message: &Message, own: bool) -> bool {
        self.plain_matching(message, own).next().is_some()
    }

    /// Like `wants` for replicated subscriptions, which put the terminal into a push's audience.
    pub(super) fn wants_with_status(&self, message: &Message, own: bool) -> bool {
        self.plain_matching(message, own).any(|held| !held.best_effort)
    }

    /// Returns the matching subscriptions that are not shared. If `own`, omits those with No Local ([MQTT-3.8.3-3]).
    pub(super) fn plain_matching<'a>(
        &'a self,
        message: &'a Message,
        own: bool,
    ) -> impl Iterator<Item = &'a ActiveSubscription> + use<'a> {
        let mut found = Vec::new();
        let searched = match &self.index {
            Some(index) => {
                index.places.for_each_match(&message.topic, |place| found.push(&self.held[*place]));
                &[]
            }
            None => self.held.as_slice(),
        };
        searched
            .iter()
            .chain(found)
            .filter(|held| !held.is_shared() && held.matches(&message.topic))
            .filter(move |held| !own || !held.options.no_local)
    }

    /// Returns the shared subscription through which a share's push arrived. A delivery identifies its share
    /// only by number, and the session is not told which subscription has which number. If exactly one shared
    /// subscription with an unknown number matches the topic, the session stores the number there. If several
    /// match, it guesses by the granted QoS.
    fn member(&mut self, topic: &str, shared: Shared) -> Option<&ActiveSubscription> {
        let candidates = |held: &ActiveSubscription| held.is_shared() && held.matches(topic);
        let known = self.held.iter().position(|held| held.share == Some(shared.share) && candidates(held));
        if let Some(place) = known {
            return self.held.get(place);
        }
        if !self.held.iter().any(|held| candidates(held) && held.share.is_none()) {
            // Every matching subscription has another share's number, so a stored number may be wrong. Forget them all.
            self.held.iter_mut().for_each(|held| held.share = None);
        }
        let mut places = (0..self.held.len())
            .filter(|place| candidates(&self.held[*place]) && self.held[*place].share.is_none());
        let first = places.next()?;
        let granted = |place: &usize| self.held[*place].qos == shared.granted;
        let rest: Vec<usize> = places.collect();
        if rest.is_empty() {
            self.held[first].share = Some(shared.share);
            return self.held.get(first);
        }
        let chosen = [first].into_iter().chain(rest).find(granted).unwrap_or(first);
        self.held.get(chosen)
    }
}

pub(super) fn is_own(message: &Message, no: Option<TerminalNo>) -> bool {
    no.is_some() && message.publisher == no
}

fn view<'a>(message: &Message, from: impl IntoIterator<Item = &'a ActiveSubscription>) -> View {
    let mut identifiers = Vec::new();
    let mut retain = false;
    for held in from {
        identifiers.extend(held.options.identifier);
        retain |= held.options.retain_as_published;
    }
    View { identifiers: identifiers.into_boxed_slice(), retain: retain && message.retain }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{AppId, MessageProperties};

    use super::*;

    fn message(topic: &str) -> Message {
        Message {
            app: AppId::DEFAULT,
            kind: PushKind::Topic,
            topic: topic.to_owned(),
            qos: Qos::ExactlyOnce,
            payload: Default::default(),
            properties: MessageProperties::default(),
            retain: true,
            publisher: None,
            tells_expiry: false,
        }
    }

    fn holding(filters: &[(&str, Qos, u32)]) -> Subscriptions {
        let mut subscriptions = Subscriptions::default();
        for (filter, qos, identifier) in filters {
            let options = SubscriptionOptions { identifier: Some(*identifier), ..Default::default() };
            subscriptions.hold::<()>(
                ActiveSubscription::new((*filter).to_owned(), *qos, options, false),
                &mut Vec::new(),
            );
        }
        subscriptions
    }

    fn identifiers(subscriptions: &mut Subscriptions, topic: &str, share: u32) -> Vec<u32> {
        let shared = Shared::new(TerminalNo(share), Qos::AtLeastOnce);
        subscriptions.view_of_push(&message(topic), None, Some(shared)).identifiers.into()
    }

    #[test]
    fn the_highest_granted_qos_of_those_that_match_counts() {
        use Qos::{AtLeastOnce, AtMostOnce, ExactlyOnce};
        let subscriptions =
            holding(&[("a/#", AtLeastOnce, 1), ("a/+", ExactlyOnce, 2), ("b", AtMostOnce, 3)]);
        assert_eq!(subscriptions.effective_qos(&message("a/b"), None, false, None), ExactlyOnce);
        assert_eq!(subscriptions.effective_qos(&message("a/b/c"), None, false, None), AtLeastOnce);
        assert_eq!(subscriptions.effective_qos(&message("a/b"), None, true, None), AtMostOnce);
        assert_eq!(subscriptions.effective_qos(&message("gone"), None, false, None), AtLeastOnce);
    }

    #[test]
    fn a_share_number_is_learned_from_a_topic_that_matches_only_one_subscription() {
        use Qos::AtLeastOnce;
        let mut subscriptions =
            holding(&[("$share/x/a/#", AtLeastOnce, 1), ("$share/y/a/+", AtLeastOnce, 2)]);
        assert_eq!(identifiers(&mut subscriptions, "a/b/c", 100), [1], "only the first can be meant");
        assert_eq!(identifiers(&mut subscriptions, "a/b", 101), [2], "and this is not the first");
        assert_eq!(identifiers(&mut subscriptions, "a/b", 100), [1]);
        assert_eq!(
            identifiers(&mut subscriptions, "a/b", 102),
            [1],
            "what was learned was wrong: begin again"
        );
    }
}
