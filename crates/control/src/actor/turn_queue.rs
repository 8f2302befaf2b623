//! Divides a queue of the actor into turns of bounded work. The work of an event is estimated from the items that it
//! names, so that a few large events cannot make a long turn.

use cluster_proto::link::{EdgeControl, FilterDelta, SessionRequestBody};
use tables::Effect;
use tokio::sync::mpsc;

use crate::leader::Event;

/// The weight of one turn. An ordinary event weighs 1, and some of those take half a millisecond.
pub(super) const TURN_WEIGHT: usize = 64;
/// This many terminals, filters or receipts that are handled one by one weigh as much as an event.
const ITEMS_PER_EVENT: usize = 8;
/// The same for the reports of a resume, which are only stored until they are restored in steps.
const REPORTS_PER_EVENT: usize = 256;
/// The same for terminals that are handled as a set.
const SET_MEMBERS_PER_EVENT: u64 = 16 * 1024;

pub(super) trait Weighed {
    /// Returns the work in addition to that of an ordinary event.
    fn extra_weight(&self) -> usize;
}

#[derive(Debug)]
pub(super) struct TurnQueue<T> {
    receiver: mpsc::Receiver<T>,
    /// Received, and not handled yet. At most [`TURN_WEIGHT`] events.
    taken: Vec<T>,
}

impl<T: Weighed> TurnQueue<T> {
    pub(super) fn new(receiver: mpsc::Receiver<T>) -> Self {
        Self { receiver, taken: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.taken.len() + self.receiver.len()
    }

    /// Waits for the events of the next turn, of which there is at least one. Returns `None` once the queue is closed.
    /// This is cancel safe.
    pub(super) async fn next_turn(&mut self) -> Option<Vec<T>> {
        if self.taken.is_empty() && self.receiver.recv_many(&mut self.taken, TURN_WEIGHT).await == 0 {
            return None;
        }
        let mut weight = 0;
        let last = self.taken.iter().position(|event| {
            weight += 1 + event.extra_weight();
            weight >= TURN_WEIGHT
        });
        let later = last.map(|last| self.taken.split_off(last + 1)).unwrap_or_default();
        Some(std::mem::replace(&mut self.taken, later))
    }
}

impl Weighed for Event {
    fn extra_weight(&self) -> usize {
        let filters = |delta: &FilterDelta| (delta.added.len() + delta.removed.len()) / ITEMS_PER_EVENT;
        match self {
            Self::Control(_, EdgeControl::Bindings(reports)) => reports.len() / REPORTS_PER_EVENT,
            Self::Control(_, EdgeControl::Filters(delta)) => filters(delta),
            // Each frees a place, for which a message may be read.
            Self::Control(_, EdgeControl::Credits(credits)) => {
                credits.iter().map(|credit| credit.pushes.len()).sum::<usize>() / TURN_WEIGHT
            }
            Self::Session(_, request) => match &request.body {
                SessionRequestBody::Pulls(pulls) => pulls.len() / ITEMS_PER_EVENT,
                SessionRequestBody::Filters(delta) => filters(delta),
                _ => 0,
            },
            Self::Receipts(_, receipts) => {
                let terminals: u64 = receipts.items.iter().map(|item| item.terminals.len()).sum();
                receipts.items.len() / TURN_WEIGHT + (terminals / SET_MEMBERS_PER_EVENT) as usize
            }
            _ => 0,
        }
    }
}

impl Weighed for Effect {
    fn extra_weight(&self) -> usize {
        match self {
            Self::Accepted(push) => (push.pending.len() / SET_MEMBERS_PER_EVENT) as usize,
            Self::Direct(all) => all.pushes.len() / TURN_WEIGHT,
            Self::OptedOut(_, terminals) => (terminals.len() / SET_MEMBERS_PER_EVENT) as usize,
            Self::AttributesChanged(terminals) => terminals.len() / ITEMS_PER_EVENT,
            Self::Registered(_, terminals) => terminals.len() / ITEMS_PER_EVENT,
            Self::SignedOut(terminals) => terminals.len() / ITEMS_PER_EVENT,
            Self::Deleted { terminals, .. } => terminals.len() / ITEMS_PER_EVENT,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        AppId, LeaderMs, Message, MessageProperties, PushId, PushKind, Qos, TerminalNo,
        bundle::OpenBundle,
        link::{DirectPush, DirectPushes},
    };

    use super::*;

    impl Weighed for usize {
        fn extra_weight(&self) -> usize {
            *self
        }
    }

    #[tokio::test]
    async fn a_turn_ends_with_the_event_that_fills_it_and_the_rest_keep_their_order() {
        let (sender, receiver) = mpsc::channel(8);
        [0, 1_000, 40, 41, 2].into_iter().for_each(|event| sender.try_send(event).expect("room"));
        drop(sender);
        let mut queue = TurnQueue::<usize>::new(receiver);
        assert_eq!((queue.next_turn().await, queue.len()), (Some(vec![0, 1_000]), 3));
        assert_eq!(queue.next_turn().await, Some(vec![40, 41]));
        assert_eq!(queue.next_turn().await, Some(vec![2]));
        assert_eq!(queue.next_turn().await, None);
    }

    #[test]
    fn a_hint_of_bundled_pushes_weighs_by_its_heads() {
        let message = Message {
            app: AppId::DEFAULT,
            kind: PushKind::Identity,
            topic: "t".to_owned(),
            qos: Qos::AtLeastOnce,
            payload: vec![7].into(),
            properties: MessageProperties::default(),
            publisher: None,
            retain: false,
            tells_expiry: false,
        };
        let head = DirectPush {
            push: PushId(1),
            target: TerminalNo(1),
            marked: false,
            best_effort: false,
            expires_at_ms: LeaderMs(1),
            urgent: false,
        };
        let mut open = OpenBundle::default();
        open.push((), &message);
        let messages = open.close();
        let weight = |heads: usize| {
            let pushes = messages.select(vec![(0, head); heads]);
            Effect::Direct(DirectPushes { accepted_at_ms: LeaderMs(0), pushes }).extra_weight()
        };
        assert_eq!([2, 512].map(weight), [0, 8]);
    }
}
