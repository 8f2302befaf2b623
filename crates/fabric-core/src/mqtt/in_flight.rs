//! The in-flight window of one connection: assigns packet ids to deliveries, and tracks the stage of each exchange.
//!
//! ```text
//!                       QoS 1:  ──PUBLISH──► Sent ──PUBACK──► free
//!  QoS 2, kept in memory alone: ──PUBLISH──► Sent ──PUBREC──► PubRelSent ──PUBCOMP──► free
//!  QoS 2, recorded:  Begin ──recorded──► Ready ──PUBLISH──► Sent ──PUBREC──► Receive ──recorded──► PubRelSent …
//! ```
//!
//! *Recorded* means committed to the log, which only persistent sessions do. A resumed session continues from
//! `Ready`, which resends PUBLISH, or from `PubRelSent`, which resends PUBREL.

use std::collections::VecDeque;

use cluster_proto::{PushId, Qos, TerminalNo, link::CopyPlace};

use super::{action::RequestNo, lazy_deque::LazyDeque};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The start of the QoS 2 exchange is being committed. PUBLISH may be written after that.
    Begin(RequestNo),
    /// PUBLISH may be written when its turn comes.
    Ready,
    Sent,
    /// The step to PUBREL, which usually follows PUBREC, is being committed. PUBREL is written after that.
    Receive(RequestNo),
    PubRelSent,
}

/// A delivery that has a packet id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InFlight {
    pub(super) packet_id: u16,
    /// The id of the push or retained message.
    pub(super) push: PushId,
    pub(super) share: Option<TerminalNo>,
    pub(super) qos: Qos,
    pub(super) phase: Phase,
    /// Whether the delivery continues from an earlier connection, which may have written the PUBLISH.
    pub(super) resumed: bool,
    /// When the leader first asked to withdraw the push after it was written, in seconds of the edge's clock. If the
    /// leader asks again after `WITHDRAWN_ACK_WAIT_S` and the push is still unacknowledged, it is reported as sent.
    pub(super) withdrawn_at_s: Option<u32>,
    /// Set if the push is split into [`super::copies`]. A QoS 0 copy has an entry too, until it is written.
    pub(super) copy: Option<PushCopy>,
}

/// The PUBLISH of a push for one Subscription Identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PushCopy {
    pub(super) identifier: Option<u32>,
    pub(super) retain: bool,
    /// Whether the push is known to have no other copy.
    pub(super) is_only: bool,
    /// The terminal's response to this copy, once it has arrived: `true` for success. The exchange advances only
    /// when all earlier copies are acknowledged.
    pub(super) accepted: Option<bool>,
    /// Once this connection has split the push, all its copies have the same value here.
    pub(super) progress: Progress,
}

/// How far the delivery of a split push has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// No copy was written.
    Unwritten,
    /// An earlier connection began the exchanges without recording their Subscription Identifiers. This connection
    /// has not matched the exchanges to identifiers yet.
    Resumed,
    /// An earlier connection began this exchange, and recorded its Subscription Identifier and its place
    /// among the copies.
    Recorded { place: CopyPlace },
    /// The terminal may have received a copy.
    Written,
    /// The terminal has refused a copy on this or an earlier connection, or an earlier connection has abandoned a copy.
    Incomplete,
    /// The push has been reported as sent or was abandoned. Later acknowledgements produce no receipt.
    Settled,
}

impl InFlight {
    /// Returns whether the exchange counts against the terminal's Receive Maximum ([MQTT-3.3.4-9]).
    fn is_written(&self) -> bool {
        matches!(self.phase, Phase::Sent | Phase::Receive(_) | Phase::PubRelSent)
    }

    /// Returns whether the exchange has not advanced past its PUBLISH.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Begin(_) | Phase::Ready | Phase::Sent)
    }
}

/// The deliveries that have a packet id. A new delivery is added only while there are fewer than `window`, or fewer
/// than `shared_window` for a share's push with QoS 1. Resumed deliveries and the copies of a push may exceed these
/// limits. A QoS 1 or 2 message among them is written only while fewer than `window` written deliveries are unfinished.
#[derive(Clone, Debug)]
pub(super) struct Window {
    /// The deliveries, oldest first. Acknowledgements mostly come in this order ([MQTT-4.6.0-2]), so searches are
    /// short.
    entries: VecDeque<InFlight>,
    window: u16,
    /// The limit that replaces `window` for a share's push with QoS 1. It is never smaller than `window`.
    shared_window: u16,
    last_packet_id: u16,
    /// The number of ids after `last_packet_id` that are known to be free.
    free_ids: u16,
    /// The pending commits that end QoS 2 exchanges whose PUBLISH was never written, each with its push. No
    /// later push is written until they are committed. If the edge were lost first, the next connection would
    /// resume such an exchange, and deliver its push out of order (I12).
    pub(super) abandoning: LazyDeque<(RequestNo, PushId)>,
}

impl Window {
    pub(super) fn new(window: u16) -> Self {
        debug_assert!(window > 0, "Receive Maximum 0 is refused by the decoder");
        Self {
            entries: VecDeque::new(),
            window,
            shared_window: window,
            last_packet_id: 0,
            free_ids: 0,
            abandoning: LazyDeque::default(),
        }
    }

    /// Returns how many more deliveries fit into `window`.
    pub(super) fn room(&self) -> usize {
        usize::from(self.window).saturating_sub(self.entries.len())
    }

    /// Returns whether `push` must wait for a commit in [`Self::abandoning`].
    #[inline]
    pub(super) fn awaits_abandoned(&self, push: PushId) -> bool {
        !self.abandoning.is_empty()
            && !push.is_retained()
            && self.abandoning.iter().any(|(_, earlier)| *earlier < push || earlier.is_retained())
    }

    pub(super) fn widen_for_shares(&mut self, window: u16) {
        self.shared_window = window.max(self.window);
    }

    pub(super) fn has_room_for(&self, share: Option<TerminalNo>, qos: Qos) -> bool {
        let is_wide = share.is_some() && qos == Qos::AtLeastOnce;
        self.entries.len() < usize::from(if is_wide { self.shared_window } else { self.window })
    }

    /// Adds a delivery and returns its new packet id. The window must have room.
    #[inline]
    pub(super) fn claim(&mut self, push: PushId, share: Option<TerminalNo>, qos: Qos, phase: Phase) -> u16 {
        debug_assert!(self.has_room_for(share, qos));
        let packet_id = self.next_packet_id();
        let (resumed, withdrawn_at_s, copy) = (false, None, None);
        self.entries.push_back(InFlight {
            packet_id,
            push,
            share,
            qos,
            phase,
            resumed,
            withdrawn_at_s,
            copy,
        });
        packet_id
    }

    /// Adds a delivery that an earlier connection began. Calls must be in the order of first sending.
    pub(super) fn resume(&mut self, entry: InFlight) {
        (self.last_packet_id, self.free_ids) = (entry.packet_id, 0);
        self.entries.push_back(entry);
    }

    /// Adds the copies of a push at the end, or in the place of the entries whose packet ids they take over.
    pub(super) fn put_copies(&mut self, copies: &[InFlight]) {
        let is_replaced = |entry: &InFlight| copies.iter().any(|copy| copy.packet_id == entry.packet_id);
        let at = self.entries.iter().position(is_replaced).unwrap_or(self.entries.len());
        self.entries.retain(|entry| !is_replaced(entry));
        for (offset, copy) in copies.iter().enumerate() {
            self.entries.insert(at + offset, *copy);
        }
    }

    /// Reserves memory for `count` more deliveries, or for as many as the window allows.
    #[inline]
    pub(super) fn reserve(&mut self, count: usize) {
        let count = count.min(self.room());
        match self.entries.capacity() {
            0 => self.entries = VecDeque::with_capacity(count),
            _ => self.entries.reserve(count),
        }
    }

    #[inline]
    pub(super) fn next_packet_id(&mut self) -> u16 {
        loop {
            let id = self.last_packet_id.checked_add(1).unwrap_or(1);
            self.last_packet_id = id;
            if self.free_ids == 0 {
                let distances = self.entries.iter().filter_map(|entry| entry.packet_id.checked_sub(id));
                self.free_ids = distances.min().unwrap_or(u16::MAX - id + 1);
            }
            if self.free_ids > 0 {
                self.free_ids -= 1;
                return id;
            }
        }
    }

    pub(super) fn get(&self, packet_id: u16) -> Option<&InFlight> {
        self.entries.iter().find(|entry| entry.packet_id == packet_id)
    }

    pub(super) fn get_mut(&mut self, packet_id: u16) -> Option<&mut InFlight> {
        self.entries.iter_mut().find(|entry| entry.packet_id == packet_id)
    }

    pub(super) fn may_write(&self, packet_id: u16) -> bool {
        let ready = self.get(packet_id).is_some_and(|entry| entry.phase == Phase::Ready);
        // Only resumed deliveries, copies and the QoS 1 pushes of shares can exceed `window`.
        let crowded = self.entries.len() > usize::from(self.window);
        let written = || self.entries.iter().filter(|entry| entry.is_written()).count();
        ready && (!crowded || written() < usize::from(self.window))
    }

    #[inline]
    pub(super) fn remove(&mut self, packet_id: u16) -> Option<InFlight> {
        let at = self.entries.iter().position(|entry| entry.packet_id == packet_id)?;
        let entry = if at == 0 { self.entries.pop_front() } else { self.entries.remove(at) };
        if self.entries.is_empty() {
            self.entries = VecDeque::new();
        }
        entry
    }

    /// Advances the delivery that waited for the commit of `request` to its next phase, and returns it.
    pub(super) fn recorded(&mut self, request: RequestNo) -> Option<InFlight> {
        let entry = self.entries.iter_mut().find(|entry| match entry.phase {
            Phase::Begin(waits) | Phase::Receive(waits) => waits == request,
            _ => false,
        })?;
        entry.phase = match entry.phase {
            Phase::Begin(_) => Phase::Ready,
            _ => Phase::PubRelSent,
        };
        Some(*entry)
    }

    pub(super) fn find(&mut self, push: PushId, share: Option<TerminalNo>) -> Option<&mut InFlight> {
        self.entries.iter_mut().find(|entry| entry.push == push && entry.share == share)
    }

    /// Returns whether the window has a resumed delivery of `push` to the terminal itself.
    pub(super) fn has_resumed(&self, push: PushId) -> bool {
        // Resumed deliveries are at the front, because they are added before any new one.
        let mut resumed = self.entries.iter().take_while(|entry| entry.resumed);
        resumed.any(|entry| entry.push == push && entry.share.is_none())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &InFlight> {
        self.entries.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut InFlight> {
        self.entries.iter_mut()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(window: &mut Window, push: u64) -> u16 {
        window.claim(PushId(push), None, Qos::AtLeastOnce, Phase::Sent)
    }

    #[test]
    fn packet_ids_wrap_around_without_zero_and_skip_those_in_use() {
        let mut window = Window::new(3);
        (window.last_packet_id, window.free_ids) = (u16::MAX - 1, 0);
        assert_eq!(claim(&mut window, 1), u16::MAX);
        assert_eq!(claim(&mut window, 2), 1);
        (window.last_packet_id, window.free_ids) = (u16::MAX - 1, 0);
        assert_eq!(claim(&mut window, 3), 2);
        assert_eq!(window.room(), 0);
        assert_eq!(window.remove(1).map(|entry| entry.push), Some(PushId(2)));
        assert_eq!(window.remove(1), None);
        assert_eq!(window.room(), 1);
    }

    #[test]
    fn ids_that_are_never_acknowledged_are_skipped_in_every_round() {
        let stuck = [1, 2, 700, u16::MAX];
        let mut window = Window::new(5);
        let later = (1..=u16::MAX).filter(|id| !stuck.contains(id));
        for id in (1..=u16::MAX).chain(later.clone()).chain(later) {
            assert_eq!(claim(&mut window, 1), id);
            if !stuck.contains(&id) {
                window.remove(id);
            }
        }
    }

    #[test]
    fn only_a_shares_push_with_qos_1_has_the_wider_window() {
        let (mut window, share) = (Window::new(1), Some(TerminalNo(7)));
        window.widen_for_shares(2);
        claim(&mut window, 1);
        assert!(
            !window.has_room_for(None, Qos::AtLeastOnce) && !window.has_room_for(share, Qos::ExactlyOnce)
        );
        window.claim(PushId(2), share, Qos::AtLeastOnce, Phase::Sent);
        assert!(!window.has_room_for(share, Qos::AtLeastOnce));
    }

    #[test]
    fn resumed_deliveries_are_written_only_as_the_window_allows() {
        let mut window = Window::new(1);
        for packet_id in [3, 9] {
            window.resume(InFlight {
                packet_id,
                push: PushId(packet_id.into()),
                share: None,
                qos: Qos::ExactlyOnce,
                phase: Phase::Ready,
                resumed: true,
                withdrawn_at_s: None,
                copy: None,
            });
        }
        assert!(window.may_write(3));
        window.get_mut(3).unwrap().phase = Phase::Sent;
        assert!(!window.may_write(9));
        window.remove(3);
        assert!(window.may_write(9));
    }
}
