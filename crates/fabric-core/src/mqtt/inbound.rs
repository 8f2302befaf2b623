//! Tracks the unfinished QoS 1 and 2 exchanges for PUBLISH packets from the terminal.

use std::collections::{BTreeSet, VecDeque};

use cluster_proto::Qos;
use smallvec::SmallVec;

use super::{action::RequestNo, reason::Reason};
use crate::subscriptions::{Filter, filter};

/// The inbound exchanges of one connection, which are acknowledged in order of arrival ([MQTT-4.6.0-2],
/// [MQTT-4.6.0-3]).
///
/// `Live::may_read` bounds the number of `entries`, normally by the Receive Maximum. The exchanges that wait for PUBREL
/// are bounded by the number of packet ids. A QoS 0 message that goes through the log has an entry too, but no packet
/// id or acknowledgement.
#[derive(Clone, Debug, Default)]
pub(super) struct Inbound {
    /// The packets that wait for their commit or their turn to be acknowledged.
    entries: VecDeque<Entry>,
    /// Allocated on demand, because most terminals never publish with QoS 2.
    exchanges: Option<Box<Exchanges>>,
    /// How much of the edge's Receive Maximum the terminal has used, counted as in MQTT 5, section 4.9. The
    /// count starts at 0 on every connection. Every finished exchange decrements it, even one that an earlier
    /// connection began.
    used: u16,
    has_answered: bool,
    /// See [`Self::probe`].
    is_probing: bool,
}

/// The QoS 2 exchanges whose PUBREC was sent.
#[derive(Clone, Debug, Default)]
struct Exchanges {
    /// The packet ids that stay in use until PUBCOMP is sent ([MQTT-4.3.3-10]).
    taken: BTreeSet<u16>,
    /// The exchanges whose PUBCOMP waits for the commit of their PUBREL.
    completing: Vec<(RequestNo, u16)>,
}

#[derive(Clone, Debug)]
struct Entry {
    packet_id: u16,
    qos: Qos,
    request: RequestNo,
    answer: Option<Reason>,
    /// The topic, or empty if the PUBLISH is not forwarded to subscribers. Most topics fit inline.
    topic: SmallVec<u8, 64>,
}

/// The state of the packet id of an inbound PUBLISH.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    /// The packet id is free.
    Never,
    /// A PUBLISH with the same id and QoS waits for its acknowledgement.
    Waiting,
    /// A QoS 2 exchange with this id has had its PUBREC, but not its PUBCOMP.
    Taken,
    /// The packet id is used by an exchange of another QoS.
    InUse,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) packet_id: u16,
    pub(super) qos: Qos,
    pub(super) reason: Reason,
}

impl Inbound {
    /// Restores the QoS 2 packet ids that a resumed session has in use.
    pub(super) fn resume(&mut self, taken: Vec<u16>) {
        if !taken.is_empty() {
            self.exchanges.get_or_insert_default().taken.extend(taken);
        }
    }

    /// Returns the count that the Receive Maximum limits ([MQTT-3.3.4-7]).
    pub(super) fn used(&self) -> u16 {
        self.used
    }

    pub(super) fn waiting(&self) -> usize {
        self.entries.len()
    }

    /// Pauses reading until `pop_answered` has returned this connection's first answer. Call it for a resent PUBLISH
    /// before MQTT 5, where a refusal closes the connection.
    ///
    /// If the message is refused again, the terminal reconnects and resends the messages behind it too.
    /// Without the pause, those would be published once more on every reconnect.
    pub(super) fn probe(&mut self) {
        self.is_probing = !self.has_answered;
    }

    pub(super) fn is_probing(&self) -> bool {
        self.is_probing
    }

    /// Returns whether a message waits for its commit or its turn to be acknowledged. Packets that the edge has
    /// refused, and reports to `$carillon` topics, do not count.
    pub(super) fn has_messages(&self) -> bool {
        self.entries.iter().any(|entry| !entry.topic.is_empty())
    }

    /// Returns the packet id of the latest QoS 2 message that waits for its PUBREC.
    pub(super) fn last_qos_2(&self) -> Option<u16> {
        let is_meant = |entry: &&Entry| entry.qos == Qos::ExactlyOnce && !entry.topic.is_empty();
        self.entries.iter().rfind(is_meant).map(|entry| entry.packet_id)
    }

    pub(super) fn seen(&self, packet_id: u16, qos: Qos) -> Seen {
        if let Some(entry) = self.entries.iter().find(|entry| entry.packet_id == packet_id) {
            return if entry.qos == qos { Seen::Waiting } else { Seen::InUse };
        }
        let taken = self.exchanges.as_ref().is_some_and(|exchanges| exchanges.taken.contains(&packet_id));
        match (taken, qos) {
            (false, _) => Seen::Never,
            (true, Qos::ExactlyOnce) => Seen::Taken,
            (true, _) => Seen::InUse,
        }
    }

    pub(super) fn uses(&self, packet_id: u16) -> bool {
        self.seen(packet_id, Qos::AtLeastOnce) != Seen::Never
    }

    /// Adds a PUBLISH that is not forwarded to subscribers: a report to a `$carillon` topic, or a refused message. Even
    /// if `answer` is already known, the packet is acknowledged only after all earlier ones.
    pub(super) fn push(&mut self, packet_id: u16, qos: Qos, request: RequestNo, answer: Option<Reason>) {
        self.entries.push_back(Entry { packet_id, qos, request, answer, topic: SmallVec::new() });
        self.used = self.used.saturating_add(1);
    }

    /// Adds a message that the leader has to commit.
    pub(super) fn push_message(&mut self, packet_id: u16, qos: Qos, request: RequestNo, topic: &str) {
        if self.entries.is_empty() {
            self.entries = VecDeque::with_capacity(1);
        }
        let topic = SmallVec::from(topic.as_bytes());
        self.entries.push_back(Entry { packet_id, qos, request, answer: None, topic });
        self.used = self.used.saturating_add(u16::from(qos != Qos::AtMostOnce));
    }

    /// Returns whether the topic filter `asked` matches a message that waits for its commit or its turn to be
    /// acknowledged.
    pub(super) fn matches(&self, asked: &str) -> bool {
        if self.entries.is_empty() {
            return false;
        }
        let Ok(Filter::Plain(plain) | Filter::Shared { filter: plain, .. }) = filter::validate_filter(asked)
        else {
            return false;
        };
        self.entries
            .iter()
            .filter_map(|entry| str::from_utf8(&entry.topic).ok())
            .any(|topic| !topic.is_empty() && filter::matches(topic, plain))
    }

    pub(super) fn answer(&mut self, request: RequestNo, answer: Reason) {
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.request == request) {
            entry.answer = Some(answer);
        }
    }

    /// Removes the oldest entry if it has its answer. A QoS 2 packet id stays in use unless refused ([MQTT-4.3.3-9]).
    pub(super) fn pop_answered(&mut self) -> Option<Answer> {
        let reason = self.entries.front()?.answer?;
        let Entry { packet_id, qos, .. } = self.entries.pop_front()?;
        (self.has_answered, self.is_probing) = (true, false);
        if self.entries.is_empty() {
            self.entries = VecDeque::new();
        }
        if qos == Qos::ExactlyOnce && !reason.is_error() {
            self.exchanges.get_or_insert_default().taken.insert(packet_id);
        } else if qos != Qos::AtMostOnce {
            self.used = self.used.saturating_sub(1);
        }
        Some(Answer { packet_id, qos, reason })
    }

    /// Notes that the PUBREL for `packet_id` is being committed.
    pub(super) fn pubrel(&mut self, packet_id: u16, request: RequestNo) {
        self.exchanges.get_or_insert_default().completing.push((request, packet_id));
    }

    pub(super) fn is_completing(&self, packet_id: u16) -> bool {
        let exchanges = self.exchanges.as_ref();
        exchanges.is_some_and(|exchanges| exchanges.completing.iter().any(|(_, id)| *id == packet_id))
    }

    pub(super) fn pubrel_committed(&mut self, request: RequestNo) -> Option<u16> {
        let completing = &mut self.exchanges.as_mut()?.completing;
        let at = completing.iter().position(|(waits, _)| *waits == request)?;
        Some(completing.remove(at).1)
    }

    /// Ends a QoS 2 exchange, and returns whether it existed.
    pub(super) fn complete(&mut self, packet_id: u16) -> bool {
        let Some(exchanges) = &mut self.exchanges else { return false };
        let taken = exchanges.taken.remove(&packet_id);
        self.used = self.used.saturating_sub(u16::from(taken));
        if exchanges.taken.is_empty() && exchanges.completing.is_empty() {
            self.exchanges = None;
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONCE: Qos = Qos::ExactlyOnce;

    fn answered(inbound: &mut Inbound) -> Option<(u16, Reason)> {
        inbound.pop_answered().map(|answer| (answer.packet_id, answer.reason))
    }

    #[test]
    fn answers_leave_in_the_order_the_packets_came() {
        let mut inbound = Inbound::default();
        inbound.push(5, Qos::AtLeastOnce, RequestNo(1), None);
        inbound.push(3, ONCE, RequestNo(2), Some(Reason::NOT_AUTHORIZED));
        assert_eq!(answered(&mut inbound), None);
        inbound.answer(RequestNo(1), Reason::SUCCESS);
        assert_eq!(answered(&mut inbound), Some((5, Reason::SUCCESS)));
        assert_eq!(answered(&mut inbound), Some((3, Reason::NOT_AUTHORIZED)));
        assert_eq!(inbound.used(), 0, "refused: the packet id is free");
    }

    #[test]
    fn a_packet_id_is_taken_from_pubrec_to_pubrel() {
        let mut inbound = Inbound::default();
        inbound.push(5, ONCE, RequestNo(1), None);
        assert_eq!(inbound.seen(5, ONCE), Seen::Waiting);
        assert_eq!(inbound.seen(5, Qos::AtLeastOnce), Seen::InUse);
        inbound.answer(RequestNo(1), Reason::SUCCESS);
        inbound.pop_answered();
        assert_eq!((inbound.seen(5, ONCE), inbound.used()), (Seen::Taken, 1));
        assert!(inbound.complete(5) && !inbound.complete(5));
        assert_eq!((inbound.seen(5, ONCE), inbound.used()), (Seen::Never, 0));
    }
}
