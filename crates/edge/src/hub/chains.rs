//! Finds the [`Predecessor`] of each QoS 1 or 2 message of an MQTT 3 connection. Such messages are *chained*:
//! once one is refused, all later ones of the connection are refused too, which keeps their order.

use cluster_proto::link::{Predecessor, PublishBody, PublishResult};
use fabric_core::link::Unanswered;

use crate::messages::{ConnId, Requester};

/// The last message of each connection, by shard and slot. A slot's next connection replaces the entry.
#[derive(Debug, Default)]
pub(super) struct Chains(Vec<Vec<Option<Last>>>);

#[derive(Clone, Copy, Debug)]
struct Last {
    serial: u64,
    seq: u64,
    index: u8,
    /// Whether this or an earlier message was refused. The shard keeps forwarding messages until it learns of that.
    is_refused: bool,
}

impl Chains {
    /// Records a message's sequence number in the publish lane and its index in its bundle. Returns its predecessor if
    /// that has no response yet. If the chain is already refused, records nothing and returns `Predecessor::REFUSED`.
    pub(super) fn add<T>(
        &mut self,
        unanswered: &mut Unanswered<T>,
        conn: ConnId,
        seq: u64,
        index: u8,
    ) -> Option<Predecessor> {
        let entry = self.entry(conn);
        let last = entry.filter(|last| last.serial == conn.serial);
        if last.is_some_and(|last| last.is_refused) {
            return Some(Predecessor::REFUSED);
        }
        *entry = Some(Last { serial: conn.serial, seq, index, is_refused: false });
        let last = last.filter(|last| last.seq == seq || unanswered.get_mut(last.seq).is_some())?;
        Some(Predecessor { distance: u32::try_from(seq - last.seq).unwrap_or(u32::MAX), index: last.index })
    }

    /// Calls [`Self::add`] for each message of a bundle whose bit is set in `chained`. Returns the
    /// predecessors by index, without trailing `None`s.
    pub(super) fn add_bundle<T>(
        &mut self,
        unanswered: &mut Unanswered<T>,
        requesters: &[Requester],
        chained: u64,
        seq: u64,
    ) -> Vec<Option<Predecessor>> {
        let mut predecessors = Vec::new();
        for (index, conn) in among(requesters, chained) {
            if let Some(predecessor) = self.add(unanswered, conn, seq, index) {
                predecessors.reserve(requesters.len() - predecessors.len());
                predecessors.resize(usize::from(index), None);
                predecessors.push(Some(predecessor));
            }
        }
        predecessors
    }

    /// Records that the edge itself refused a message of `conn`, because the publish lane was full.
    pub(super) fn refuse(&mut self, conn: ConnId) {
        *self.entry(conn) = Some(Last { serial: conn.serial, seq: 0, index: 0, is_refused: true });
    }

    /// Marks the chain of `conn` as refused if `result` is an error. Does nothing if `conn` has no chained messages.
    #[inline]
    pub(super) fn answered(&mut self, conn: ConnId, result: PublishResult) {
        if result.is_err()
            && let Some(slots) = self.0.get_mut(usize::from(conn.shard))
            && let Some(Some(last)) = slots.get_mut(conn.slot as usize)
        {
            last.is_refused |= last.serial == conn.serial;
        }
    }

    fn entry(&mut self, conn: ConnId) -> &mut Option<Last> {
        let (shard, slot) = (usize::from(conn.shard), conn.slot as usize);
        if self.0.len() <= shard {
            self.0.resize_with(shard + 1, Vec::new);
        }
        let slots = &mut self.0[shard];
        if slots.len() <= slot {
            slots.resize(slot + 1, None);
        }
        &mut slots[slot]
    }
}

/// Returns the index and connection of each message of a bundle whose bit is set in `chained`.
pub(super) fn among(requesters: &[Requester], chained: u64) -> impl Iterator<Item = (u8, ConnId)> {
    (0..u64::BITS as u8)
        .zip(requesters.iter().map(|requester| requester.0))
        .filter(move |(index, _)| chained >> *index & 1 == 1)
}

/// Adds `predecessor` to the body of a single, unbundled message.
pub(super) fn behind(body: PublishBody, predecessor: Option<Predecessor>) -> PublishBody {
    let Some(predecessor) = predecessor else { return body };
    let (message, ttl_ms, exchange, previous) = match body {
        PublishBody::Push { message, ttl_ms, exchange } => (message, ttl_ms, exchange, None),
        PublishBody::PushAfter { message, ttl_ms, exchange, previous } => {
            (message, ttl_ms, Some(exchange), Some(previous))
        }
        other => return other,
    };
    PublishBody::PushBehind { message, ttl_ms, exchange, previous, predecessor }
}

#[cfg(test)]
mod tests {
    use cluster_proto::link::RefuseReason;
    use fabric_core::mqtt::RequestNo;

    use super::*;

    fn conn(slot: u32, serial: u64) -> ConnId {
        ConnId { shard: 1, slot, serial }
    }

    #[test]
    fn a_message_names_the_previous_one_of_its_connection_until_that_is_answered() {
        let (mut chains, mut unanswered) = (Chains::default(), Unanswered::default());
        let requesters = [0, 1, 0, 1].map(|slot| (conn(slot, 1), RequestNo(1)));
        let in_bundle = Some(Predecessor { distance: 0, index: 0 });
        assert_eq!(chains.add_bundle(&mut unanswered, &requesters, 0b0101, 1), [None, None, in_bundle]);
        unanswered.push(1, ());
        assert_eq!(
            chains.add(&mut unanswered, conn(0, 1), 3, 0),
            Some(Predecessor { distance: 2, index: 2 })
        );
        unanswered.push(3, ());
        unanswered.answer(3);
        assert_eq!(chains.add(&mut unanswered, conn(0, 1), 4, 0), None);
    }

    #[test]
    fn a_refusal_holds_for_the_rest_of_its_connection_and_for_no_other() {
        let (mut chains, mut unanswered) = (Chains::default(), Unanswered::<()>::default());
        chains.refuse(conn(0, 1));
        assert_eq!(chains.add(&mut unanswered, conn(0, 1), 1, 0), Some(Predecessor::REFUSED));
        assert_eq!(chains.add(&mut unanswered, conn(0, 2), 2, 0), None);
        chains.answered(conn(0, 1), Err(RefuseReason::Stale));
        assert_eq!(chains.add(&mut unanswered, conn(0, 2), 3, 0), None);
        chains.answered(conn(0, 2), Err(RefuseReason::Quota));
        assert_eq!(chains.add(&mut unanswered, conn(0, 2), 4, 0), Some(Predecessor::REFUSED));
    }
}
