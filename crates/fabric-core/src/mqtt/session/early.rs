//! Holds messages without status that arrive while a SUBSCRIBE is being committed.
//!
//! A subscription receives pushes from its commit on, but the session learns of the commit only later. If the
//! session missed the QoS 0 messages in between, the terminal could receive a retained message but not the
//! QoS 0 message that clears it. These *early* messages therefore wait in the queue, until the leader's
//! response shows which of them were published after the commit.
//!
//! A message that matches the new subscription waits even if an existing subscription matches it too. From the commit
//! on, the topic's pushes arrive with status, no longer as best-effort copies, and later QoS 0 messages must not
//! overtake them.

use cluster_proto::PushId;

use super::{
    Live,
    pending::{Adding, Pending},
};
use crate::{
    mqtt::{
        action::{Action, MessageHandle},
        deliveries::Origin,
        held::{Matching, is_own},
    },
    subscriptions::{Filter, filter::validate_filter},
};

impl Adding {
    pub(super) fn announce<M>(&mut self, out: &mut Vec<Action<M>>) {
        self.is_announced = true;
        out.extend(self.announced().map(Action::Subscribing));
    }

    pub(super) fn end_announcement<M>(&self, out: &mut Vec<Action<M>>) {
        out.extend(self.announced().map(Action::SubscribingEnded));
    }

    /// Returns the filters of this packet's [`Action::Subscribing`] actions. Shared ones are omitted, because
    /// the leader chooses which member gets a share's message.
    fn announced(&self) -> impl Iterator<Item = Box<str>> {
        let is_plain = |filter: &str| matches!(validate_filter(filter), Ok(Filter::Plain(_)));
        self.filters.iter().filter(move |filter| self.is_announced && is_plain(filter)).cloned()
    }
}

impl<M: MessageHandle> Live<M> {
    pub(super) fn is_subscribing_to(&self, topic: &str) -> bool {
        self.sequence.is_supported && self.pending.iter().any(|pending| pending.matches(topic))
    }

    /// Keeps or drops the messages that waited for the response to the SUBSCRIBE `answered`. `committed` is the last
    /// push before its commit, or `None` if nothing was committed.
    pub(super) fn decide_early(
        &mut self,
        answered: &Pending,
        committed: Option<PushId>,
        out: &mut Vec<Action<M>>,
    ) {
        let Some(adding) = answered.adding().filter(|adding| adding.is_announced) else { return };
        adding.end_announcement(out);
        let Self { deliveries, subscriptions, pending, no, .. } = self;
        let is_uncertain = answered.is_repeated && committed.is_some();
        let mut dropped = 0;
        deliveries.retain_early(no.is_some(), |waiting| {
            let Origin::Untracked { own, matching, .. } = &mut waiting.origin else { return None };
            let message = waiting.queued.message.as_ref()?.message();
            let after =
                PushId::new(committed.unwrap_or_default().partition(), waiting.queued.head.id().counter());
            let is_later = committed.is_some_and(|committed| committed < after);
            let own = *own || is_own(message, *no);
            let is_early = pending.iter().any(|pending| pending.matches(&message.topic));
            match matching {
                Matching::Pending if is_later && subscriptions.wants(message, own) => {
                    *matching = Matching::Any
                }
                Matching::Pending if !is_early => return None,
                Matching::BestEffort if is_later && subscriptions.wants_with_status(message, own) => {
                    return None;
                }
                // A resent SUBSCRIBE may have been committed before this push, which then also arrives with status.
                // Drop this copy: QoS 0 allows a loss, but not a duplicate.
                Matching::BestEffort if is_uncertain && subscriptions.wants_with_status(message, own) => {
                    dropped += 1;
                    return None;
                }
                // Deliver the message even though a replicated subscription may match by now.
                Matching::BestEffort if !is_early => *matching = Matching::Any,
                _ => {}
            }
            if !is_early {
                waiting.end_early();
            }
            Some(after)
        });
        out.extend((dropped > 0).then_some(Action::Dropped(dropped)));
    }
}
