//! The hub's queues to the shards. Messages are batched, and the hub never waits for a shard.

use crate::messages::{ShardDelivery, ToShard};

/// While this many messages wait for one shard, the hub stops reading deliveries and drops QoS 0 messages for
/// that shard. Responses and orders to close are still queued, because the number of connections bounds them.
const GATHERED_MAX: usize = 8 * 1024;

/// One queue per shard, for the messages that have not entered its inbox yet. A full queue pauses the delivery stream,
/// which applies backpressure to the leader.
#[derive(Debug)]
pub(crate) struct Ports {
    ports: Vec<Port>,
    /// See [`Ports::push_last`].
    last: Vec<(u16, ToShard)>,
}

#[derive(Debug, Default)]
struct Port {
    gathered: Vec<ToShard>,
    /// The number of pushes in the queued bundles, beyond one per bundle.
    bundled: usize,
    /// Whether the messages in [`Ports::last`] wait for this queue to be flushed.
    is_awaited: bool,
}

impl Port {
    fn has_room(&self) -> bool {
        self.gathered.len() + self.bundled < GATHERED_MAX
    }
}

impl Ports {
    pub(crate) fn new(shards: usize) -> Self {
        Self { ports: (0..shards).map(|_| Port::default()).collect(), last: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.ports.len()
    }

    pub(crate) fn push(&mut self, shard: u16, message: ToShard) {
        let port = &mut self.ports[usize::from(shard)];
        port.bundled += match &message {
            ToShard::Deliver(_, ShardDelivery::Bundle(_, pushes)) => pushes.len().saturating_sub(1),
            ToShard::Deliver(_, ShardDelivery::SharedBundle(pushes)) => pushes.len().saturating_sub(1),
            _ => 0,
        };
        port.gathered.push(message);
    }

    /// Queues a message that is sent only once all earlier messages are in their shards' inboxes. Whatever
    /// `shard` then sends to another shard cannot overtake those earlier messages.
    pub(crate) fn push_last(&mut self, shard: u16, message: ToShard) {
        self.ports.iter_mut().for_each(|port| port.is_awaited = !port.gathered.is_empty());
        self.last.push((shard, message));
    }

    /// Queues a QoS 0 message, or returns `false` if the shard's queue is full.
    pub(crate) fn push_if_room(&mut self, shard: u16, message: ToShard) -> bool {
        let gathered = &mut self.ports[usize::from(shard)].gathered;
        let has_room = gathered.len() < GATHERED_MAX;
        if has_room {
            gathered.push(message);
        }
        has_room
    }

    pub(crate) fn push_all(&mut self, message: impl Fn() -> ToShard) {
        self.ports.iter_mut().for_each(|port| port.gathered.push(message()));
    }

    /// Returns whether every queue has room for deliveries.
    pub(crate) fn have_room(&self) -> bool {
        self.ports.iter().all(Port::has_room)
    }

    /// Offers each shard its queued messages as one batch. `offer` empties the vector if the shard's inbox has room.
    pub(crate) fn flush(&mut self, mut offer: impl FnMut(u16, &mut Vec<ToShard>)) {
        self.hand_over(&mut offer);
        if !self.last.is_empty() && !self.ports.iter().any(|port| port.is_awaited) {
            std::mem::take(&mut self.last).into_iter().for_each(|(shard, message)| self.push(shard, message));
            self.hand_over(&mut offer);
        }
    }

    fn hand_over(&mut self, offer: &mut impl FnMut(u16, &mut Vec<ToShard>)) {
        for (shard, port) in (0u16..).zip(&mut self.ports).filter(|(_, port)| !port.gathered.is_empty()) {
            offer(shard, &mut port.gathered);
            if port.gathered.is_empty() {
                (port.is_awaited, port.bundled) = (false, 0);
            }
        }
    }

    /// Returns a shard whose inbox had no room for its batch.
    pub(crate) fn blocked(&self) -> Option<usize> {
        self.ports.iter().position(|port| !port.gathered.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Flushes to the shards that have room, and returns the messages that shard 0 received.
    fn flush(ports: &mut Ports, with_room: &[u16]) -> Vec<ToShard> {
        let mut received = [Vec::new(), Vec::new()];
        ports.flush(|shard, batch| {
            if with_room.contains(&shard) {
                received[usize::from(shard)].append(batch);
            }
        });
        std::mem::take(&mut received[0])
    }

    #[test]
    fn what_is_pushed_last_waits_for_a_shard_whose_inbox_is_full() {
        let mut ports = Ports::new(2);
        ports.push(1, ToShard::Leased);
        ports.push_last(0, ToShard::Stop);
        assert!(flush(&mut ports, &[0]).is_empty());
        assert_eq!(ports.blocked(), Some(1));
        assert!(matches!(flush(&mut ports, &[0, 1])[..], [ToShard::Stop]));
    }

    #[test]
    fn qos_0_messages_for_a_shard_that_takes_nothing_are_bounded_and_orders_are_not_lost() {
        let mut ports = Ports::new(1);
        let taken = (0..2 * GATHERED_MAX).filter(|_| ports.push_if_room(0, ToShard::LinkLost)).count();
        assert_eq!(taken, GATHERED_MAX);
        flush(&mut ports, &[]);
        assert!(!ports.have_room() && !ports.push_if_room(0, ToShard::LinkLost));
        ports.push(0, ToShard::Stop);
        assert!(matches!(flush(&mut ports, &[0])[..], [.., ToShard::Stop]));
    }
}
