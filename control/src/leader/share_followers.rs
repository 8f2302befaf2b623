//! QoS 0 messages for a share that must not overtake pushes which no member has had room for yet.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{PushId, TerminalNo, link::Transient};

/// Bytes that wait for one share; one message may go beyond.
const LEN_MAX: usize = 1024 * 1024;

#[derive(Debug)]
pub(super) struct Follower {
    /// It follows the pushes up to this one.
    pub(super) after: PushId,
    pub(super) transient: Transient,
    /// When it came, in monotonic time.
    pub(super) since_ms: u64,
}

impl Follower {
    fn len(&self) -> usize {
        size_of::<Self>() + self.transient.topic.len() + self.transient.body.len()
    }
}

#[derive(Debug, Default)]
struct Queue {
    /// By `after`, then in the order they came.
    followers: VecDeque<Follower>,
    len: usize,
}

#[derive(Debug, Default)]
pub(super) struct Followers(BTreeMap<TerminalNo, Queue>);

impl Followers {
    /// The shares for which something waits.
    pub(super) fn shares(&self) -> Vec<TerminalNo> {
        self.0.keys().copied().collect()
    }

    /// The push that the first message for a share follows.
    pub(super) fn first(&self, share: TerminalNo) -> Option<PushId> {
        Some(self.0.get(&share)?.followers.front()?.after)
    }

    /// Returns whether there was room.
    pub(super) fn push(&mut self, share: TerminalNo, follower: Follower) -> bool {
        let Queue { followers, len } = self.0.entry(share).or_default();
        let has_room = *len < LEN_MAX;
        if has_room {
            *len += follower.len();
            followers.insert(followers.partition_point(|other| other.after <= follower.after), follower);
        }
        has_room
    }

    pub(super) fn pop_if(
        &mut self,
        share: TerminalNo,
        is_due: impl FnOnce(PushId) -> bool,
    ) -> Option<Follower> {
        let queue = self.0.get_mut(&share)?;
        let follower = queue.followers.pop_front_if(|first| is_due(first.after))?;
        queue.len -= follower.len();
        if queue.followers.is_empty() {
            self.0.remove(&share);
        }
        Some(follower)
    }
}
