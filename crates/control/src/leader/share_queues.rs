//! Queues a share's QoS 0 messages while earlier pushes still wait for a member with room, so that the
//! messages do not overtake them.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    AppId, PushId, TerminalNo,
    link::{Order, Transient},
};

/// The most bytes that are queued for one share. The last message may exceed this.
const SHARE_LEN_MAX: usize = 1024 * 1024;
/// The most bytes that are queued for all shares of one app. The last message may exceed this.
const APP_LEN_MAX: usize = 64 * SHARE_LEN_MAX;

#[derive(Debug)]
pub(super) struct Queued {
    pub(super) order: Order,
    pub(super) transient: Transient,
    /// When the message was queued, in monotonic time.
    pub(super) since_ms: u64,
}

impl Queued {
    fn len(&self) -> usize {
        size_of::<Self>() + self.transient.topic.len() + self.transient.body.len()
    }
}

#[derive(Debug, Default)]
struct Queue {
    /// The messages, sorted by the push that each must follow, and then by arrival.
    messages: VecDeque<Queued>,
    len: usize,
}

#[derive(Debug, Default)]
pub(super) struct ShareQueues {
    queues: BTreeMap<TerminalNo, Queue>,
    app_lens: BTreeMap<AppId, usize>,
}

impl ShareQueues {
    pub(super) fn shares(&self) -> Vec<TerminalNo> {
        self.queues.keys().copied().collect()
    }

    /// Returns the push that a share's first queued message must follow.
    pub(super) fn first(&self, share: TerminalNo) -> Option<PushId> {
        Some(self.queues.get(&share)?.messages.front()?.order.after)
    }

    /// Queues a message for a share. Returns `false`, and drops the message, if the share or its app has no room.
    pub(super) fn push(&mut self, share: TerminalNo, queued: Queued) -> bool {
        let app_len = self.app_lens.entry(queued.transient.app).or_default();
        if *app_len >= APP_LEN_MAX || self.queues.get(&share).is_some_and(|it| it.len >= SHARE_LEN_MAX) {
            return false;
        }
        let Queue { messages, len } = self.queues.entry(share).or_default();
        *app_len += queued.len();
        *len += queued.len();
        messages.insert(messages.partition_point(|other| other.order.after <= queued.order.after), queued);
        true
    }

    pub(super) fn pop_if(
        &mut self,
        share: TerminalNo,
        is_due: impl FnOnce(PushId) -> bool,
    ) -> Option<Queued> {
        let queue = self.queues.get_mut(&share)?;
        let queued = queue.messages.pop_front_if(|first| is_due(first.order.after))?;
        queue.len -= queued.len();
        if queue.messages.is_empty() {
            self.queues.remove(&share);
        }
        self.app_lens.entry(queued.transient.app).and_modify(|len| *len -= queued.len());
        Some(queued)
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::NodeId;

    use super::*;

    #[test]
    fn the_shares_of_one_app_together_are_bounded_and_leave_room_for_another_app() {
        let body = bytes::Bytes::from(vec![0; SHARE_LEN_MAX]);
        let queued = |app| {
            let (origin, topic, body) = (NodeId(1), "jobs".to_owned(), body.clone());
            let transient = Transient { origin, app: AppId(app), topic, ttl_ms: None, members: None, body };
            Queued { order: Order::default(), transient, since_ms: 0 }
        };
        let mut queues = ShareQueues::default();
        assert!(queues.push(TerminalNo(0), queued(1)) && !queues.push(TerminalNo(0), queued(1)));
        assert_eq!((1..100).filter(|no| queues.push(TerminalNo(*no), queued(1))).count(), 63);
        assert!(queues.push(TerminalNo(100), queued(2)));
        assert!(queues.pop_if(TerminalNo(0), |_| true).is_some() && queues.push(TerminalNo(99), queued(1)));
    }
}
