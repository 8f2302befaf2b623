//! The queue of pushes waiting to be written to one connection: in dispatch order, with urgent pushes before ordinary
//! ones.
//!
//! ```text
//!             page, not the last                    queue full
//!              ┌──────────┐                ┌───────────────────────────┐
//!              ▼          │                ▼                           │
//!  Off ─► Behind ──pull─► Pulling ──page, live──► Live ────────────────┘
//!   ▲                        │                    │  ▲
//!   └────── link lost ───────┘           link lost│  │Resume
//!                                                 ▼  │
//!                                                Paused
//! ```
//!
//! In `Live`, the queue takes pushes as they are dispatched. In the other states it skips them, and later pulls from
//! the leader what the terminal is owed after `after`. The leader learns from the resume what a paused terminal lacks,
//! and sends it. The queue is bounded by [`QUEUED_PER_TERMINAL_MAX`] (I10): a push that does not fit makes a live
//! terminal fall behind, and a pull never requests more than fits. Pushes for shares have a bound of their own.
//!
//! An urgent push is queued behind other urgent pushes and deliveries that have begun, and before the remaining
//! ordinary pushes. A full queue takes [`URGENT_BEYOND_MAX`] more urgent pushes. Every urgent push arrives when it is
//! dispatched, even while ordinary ones are behind. It is taken only if all earlier urgent pushes were, which is why
//! pages bring those first.
//!
//! While a QoS 0 message waits for a SUBACK, for retained messages or for room, later QoS 0 messages queue behind it
//! and behind pushes.
//!
//! A push keeps a fetched [large message](cluster_proto::Message::is_large) only at the front of the queue. Further back it
//! is *postponed*, and fetched again in its turn, so that a backlog of such messages does not fill the edge's memory.

mod retained;

use std::collections::VecDeque;

use bytes::Bytes;
use cluster_proto::{
    EdgeMs, Message, MessageProperties, PushHead, PushId, Qos, TerminalNo,
    limits::{OWED_PER_PULL_MAX, QUEUED_PER_TERMINAL_MAX, SHARED_WINDOW_MAX, URGENT_BEYOND_MAX},
    link::{After, Order},
};

use super::{action::Queued, held::Matching, in_flight::Window, lazy_deque::LazyDeque};

/// How the terminal gets to know of pushes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feed {
    /// It has no number yet, or there is no leader and it may lack pushes.
    Off,
    /// It is owed more than it has queued; a pull follows when there is room.
    Behind,
    /// A pull is under way.
    Pulling,
    /// Every push comes as it is dispatched.
    Live,
    /// It was live when the link was lost. Resume tells the leader, who sends what did not come.
    Paused,
}

/// Something to be written, in its place in the order.
#[derive(Clone, Debug)]
pub(super) struct Waiting<M> {
    pub(super) queued: Queued<M>,
    /// Effective; known once the message is.
    pub(super) qos: Qos,
    /// In the window already: to be recorded first, or of an earlier connection.
    pub(super) packet_id: Option<u16>,
    pub(super) origin: Origin,
    pub(super) metadata: Metadata,
}

/// Whether a queued push waits for its metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metadata {
    /// The message has it, or needs none.
    Ready,
    /// It is requested once the message is here.
    Missing,
    Requested,
}

/// Where something to be written comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A push of the feed, or for a share.
    Push,
    /// Begun by an earlier connection.
    Resumed,
    /// A retained message, with the identifier of its subscription.
    Retained(Option<u32>),
    /// A retained message that stays behind a live value of its topic, and for which the next page does not wait. It has
    /// the identifier of its subscription, or 0.
    Trailing(u32),
    /// A message without status that must not overtake what is in front of it.
    Shown {
        /// The terminal has published it.
        own: bool,
        matching: Matching,
        /// Its size, as [`blocks_of`] counts it.
        blocks: u16,
    },
}

impl<M> Waiting<M> {
    /// Whether its message is here.
    pub(super) fn is_here(&self) -> bool {
        self.queued.message.is_some()
    }

    /// Whether it is a message without status that waits for the answer to a SUBSCRIBE. Then its id counts as its position
    /// does; that of the others counts 0.
    pub(super) fn is_early(&self) -> bool {
        matches!(self.origin, Origin::Shown { .. }) && self.queued.head.id().counter() != 0
    }

    /// It waits for no SUBSCRIBE any more.
    pub(super) fn end_early(&mut self) {
        self.queued.head = PushHead::new(PushId::retained(0), self.queued.head.expires_at_ms());
    }

    pub(super) fn share(&self) -> Option<TerminalNo> {
        self.queued.shared.map(|shared| shared.share)
    }

    /// Nothing overtakes it any more: it is in the window, or of an earlier connection.
    fn is_begun(&self) -> bool {
        self.packet_id.is_some() || self.origin == Origin::Resumed
    }

    pub(super) fn is(&self, push: PushId, share: Option<TerminalNo>) -> bool {
        self.queued.head.id() == push && self.share() == share
    }

    /// Whether it may no longer be written. A QoS 2 exchange that an earlier connection began was handed out in time, and
    /// goes on as it was ([MQTT-4.3.3-7]); what QoS 1 sends again is a hand-out like the first (I3).
    pub(super) fn is_expired(&self, now_ms: EdgeMs) -> bool {
        let expires_at_ms = self.queued.head.expires_at_ms();
        expires_at_ms <= now_ms
            && match (self.qos, self.origin, self.packet_id) {
                (Qos::ExactlyOnce, Origin::Resumed, _) => false,
                (Qos::ExactlyOnce, _, Some(_)) => now_ms.ms_since(expires_at_ms) >= BEGUN_WITHIN_MS,
                _ => true,
            }
    }
}

/// Few sessions have any, so an idle one holds only a pointer.
type Following<M> = VecDeque<(PushId, Waiting<M>)>;

/// Queue, window and feed of one connection.
#[derive(Clone, Debug)]
pub(super) struct Deliveries<M> {
    pub(super) feed: Feed,
    /// The last pushes queued here.
    pub(super) after: After,
    /// No urgent push is missing: the next is taken as it is dispatched, whatever `feed` says of ordinary ones.
    urgent_live: bool,
    pub(super) queue: LazyDeque<Waiting<M>>,
    pub(super) window: Window,
    /// Pushes this connection began with, beyond `after`: a page may bring one again that was acknowledged here, as long
    /// as the receipt is not committed. Bounded by the window of the connection before. After [`Self::rewind`], the
    /// pushes that were in the queue or the window then.
    resumed: LazyDeque<PushId>,
    /// Of the queue: pushes whose large messages are to be fetched again, each with its message less payload and
    /// properties, by which retained messages find their place.
    postponed: LazyDeque<(PushId, Message)>,
    /// Of the queue: pushes that [`QUEUED_PER_TERMINAL_MAX`] bounds.
    pushes: u16,
    /// Of the queue: pushes for shares, which [`SHARED_WINDOW_MAX`] bounds.
    shared: u16,
    /// Of the queue: retained messages, bounded by the page they came in.
    retained: u16,
    /// Messages without status that follow a push which is still to be pulled; by that push.
    following: Option<Box<Following<M>>>,
    /// Bytes of [`Origin::Shown`], in the queue and following.
    shown_len: u32,
    /// None of those follows an earlier push than this.
    shown_after: PushId,
    /// One of those has no position, so the next of its publisher would not ask [`Self::holds_back`].
    has_unordered_shown: bool,
    /// A QoS 2 delivery may wait for its packet id.
    pub(super) unbegun: bool,
}

/// A QoS 2 delivery that was begun in time may be written this long after its expiry. Otherwise a terminal whose backlog is
/// as old as its time to live would get nothing, because each push would expire while its beginning is committed.
const BEGUN_WITHIN_MS: u64 = 500;
/// Below this much queue the next page is asked for, so that it arrives before the queue is empty.
const PULL_BELOW: usize = QUEUED_PER_TERMINAL_MAX / 2;
/// Most pushes queued, urgent ones included.
const PUSHES_MAX: usize = QUEUED_PER_TERMINAL_MAX + URGENT_BEYOND_MAX;
/// Below this the next page is asked for while urgent pushes are missing: they do not wait for ordinary ones.
const PULL_URGENT_BELOW: usize = PUSHES_MAX - URGENT_BEYOND_MAX / 2;
/// Bytes of messages without status that may wait behind pushes; one may go beyond.
const SHOWN_LEN_MAX: u32 = 1024 * 1024;
/// Further bytes for those that are retained: each may be the last value of its topic.
const RETAINED_BEYOND_MAX: u32 = 1024 * 1024;
/// In such units a size fits 16 bits, which keeps a place in the queue small.
const BLOCK_LEN: usize = 32;
const _: () = assert!(SHOWN_LEN_MAX as usize / BLOCK_LEN <= u16::MAX as usize);

/// Returns what a message without status of this size counts. A large one fills the room of ordinary messages, and leaves
/// that of retained ones.
pub(super) fn blocks_of(size: usize) -> u16 {
    size.min(SHOWN_LEN_MAX as usize).div_ceil(BLOCK_LEN) as u16
}

impl<M> Deliveries<M> {
    pub(super) fn new(window: u16) -> Self {
        Self {
            feed: Feed::Off,
            after: After::default(),
            urgent_live: false,
            queue: LazyDeque::default(),
            window: Window::new(window),
            resumed: LazyDeque::default(),
            postponed: LazyDeque::default(),
            pushes: 0,
            shared: 0,
            retained: 0,
            following: None,
            shown_len: 0,
            shown_after: PushId(0),
            has_unordered_shown: false,
            unbegun: false,
        }
    }

    /// Takes a dispatched push, unless the terminal is not live. Whoever is live has seen everything up to `after`,
    /// so an older push is a repetition.
    pub(super) fn push_live(&mut self, waiting: Waiting<M>) {
        let head = waiting.queued.head;
        if !self.is_live_for(head) || self.has_passed(head) {
            return;
        }
        if self.has_begun(head.id()) {
            self.pass(head);
        } else if self.has_room(head) {
            self.pass(head);
            self.put(waiting);
        } else {
            self.miss(head);
        }
    }

    /// Returns whether dispatched pushes of this one's priority are taken.
    pub(super) fn is_live_for(&self, head: PushHead<EdgeMs>) -> bool {
        if head.is_urgent() { self.urgent_live } else { self.feed == Feed::Live }
    }

    /// Takes a dispatched push without queueing it, if nothing has to be written before it and the window has room. The
    /// caller must then write it.
    #[inline]
    pub(super) fn bypass_queue(&mut self, head: PushHead<EdgeMs>) -> bool {
        let is_next = self.feed == Feed::Live
            && !head.is_urgent()
            && self.queue.is_empty()
            && self.following.is_none()
            && self.window.abandoning.is_empty()
            && self.window.room() > 0
            && !self.has_passed(head)
            && !self.has_begun(head.id());
        if is_next {
            self.pass(head);
        }
        is_next
    }

    /// A push did not fit: it is pulled later, and until then nothing newer of its priority is taken.
    fn miss(&mut self, head: PushHead<EdgeMs>) {
        self.urgent_live &= !head.is_urgent();
        if self.feed == Feed::Live {
            self.feed = Feed::Behind;
        }
    }

    /// The link to the leader is lost: live delivery stops.
    pub(super) fn link_lost(&mut self) {
        self.feed = if matches!(self.feed, Feed::Live | Feed::Paused) { Feed::Paused } else { Feed::Off };
        self.urgent_live = false;
    }

    /// Like [`Self::link_lost`] for a terminal that is known to lack pushes, and so does not count as paused.
    pub(super) fn switch_off(&mut self) {
        self.feed = Feed::Off;
        self.urgent_live = false;
    }

    /// There is a leader again, and Resume has told it who is paused.
    pub(super) fn link_ready(&mut self) {
        if self.feed == Feed::Paused {
            self.feed = Feed::Live;
            self.urgent_live = true;
        } else {
            self.fall_behind();
        }
    }

    /// The terminal is owed something, and has to pull.
    pub(super) fn fall_behind(&mut self) {
        self.feed = Feed::Behind;
        self.urgent_live = false;
    }

    /// Makes the next pull start at the first ordinary push. Returns whether that pull could find pushes that have left the
    /// queue and the window.
    pub(super) fn rewind(&mut self) -> bool {
        // After a resume, urgent pushes may be missing too.
        self.fall_behind();
        if std::mem::take(&mut self.after.ordinary) == PushId(0) {
            return false;
        }
        let queued = self.queue.iter().filter(|it| it.share().is_none()).map(|it| it.queued.head.id());
        let in_window = self.window.iter().filter(|it| it.share.is_none()).map(|it| it.push);
        self.resumed = LazyDeque::default();
        for push in queued.chain(in_window).filter(|push| !push.is_retained()) {
            self.resumed.to_mut().push_back(push);
        }
        true
    }

    fn has_passed(&self, head: PushHead<EdgeMs>) -> bool {
        head.id() <= if head.is_urgent() { self.after.urgent } else { self.after.ordinary }
    }

    fn has_room(&self, head: PushHead<EdgeMs>) -> bool {
        usize::from(self.pushes) < if head.is_urgent() { PUSHES_MAX } else { QUEUED_PER_TERMINAL_MAX }
    }

    /// Whether `push` was handed out on this connection beside the order of `after`.
    fn has_begun(&self, push: PushId) -> bool {
        self.resumed.contains(&push) || self.window.has_resumed(push)
    }

    /// Everything of its priority up to this push is queued here, or was.
    #[inline]
    fn pass(&mut self, head: PushHead<EdgeMs>) {
        if head.is_urgent() {
            self.after.urgent = head.id();
        } else {
            self.after.ordinary = head.id();
        }
        if !self.resumed.is_empty() {
            // Of which priority they are is not known.
            let passed = self.after.ordinary.min(self.after.urgent);
            self.resumed.to_mut().retain(|resumed| *resumed > passed);
        }
    }

    /// The connection goes on with a delivery of the one before it.
    pub(super) fn resume(&mut self, waiting: Waiting<M>) {
        if waiting.share().is_none() && !waiting.queued.head.id().is_retained() {
            self.resumed.to_mut().push_back(waiting.queued.head.id());
        }
        self.enqueue(waiting);
    }

    /// Takes a push for a share this terminal is a member of, in its turn behind what is queued. `false`: not live, or
    /// full, and another member has to get it.
    pub(super) fn push_shared(&mut self, waiting: Waiting<M>) -> bool {
        let push = waiting.queued.head.id();
        let share = waiting.share();
        if let Some(queued) = self.queue.iter_mut().find(|queued| queued.is(push, share)) {
            queued.queued.shared = waiting.queued.shared;
            return true;
        }
        if let Some(entry) = self.window.find(push, share) {
            // An exchange that the leader has ended with PUBREL gets no receipt.
            return entry.is_open();
        }
        if self.feed != Feed::Live || usize::from(self.shared) >= SHARED_WINDOW_MAX {
            return false;
        }
        self.put(waiting);
        true
    }

    /// Takes a page that was pulled. A pull may be answered twice (asked before and after a link was lost), and after
    /// Resume the leader may have a live terminal pull: it goes by its last answer, so a later page that is not the last
    /// ends what an earlier one began.
    pub(super) fn page(&mut self, pushes: impl IntoIterator<Item = Waiting<M>>, live: bool) {
        if self.feed == Feed::Live && !live {
            self.feed = Feed::Pulling;
            self.urgent_live = false;
        }
        if self.feed != Feed::Pulling {
            return;
        }
        self.feed = if live { Feed::Live } else { Feed::Behind };
        self.urgent_live |= live;
        for waiting in pushes {
            let head = waiting.queued.head;
            // A page brings urgent ones first: before an ordinary one there were all of them.
            self.urgent_live |= !head.is_urgent();
            if self.has_passed(head) {
                continue;
            }
            if self.has_begun(head.id()) {
                self.pass(head);
                continue;
            }
            if !self.has_room(head) {
                // More than fits: the rest is pulled again.
                return self.miss(head);
            }
            self.pass(head);
            self.put(waiting);
        }
        self.release(if live { PushId(u64::MAX) } else { self.after.ordinary });
    }

    /// Whether a message without status that follows the push `after` would overtake something if it were written now.
    pub(super) fn holds_back(&self, after: PushId, can_be_owed: bool) -> bool {
        let is_ahead = |waiting: &Waiting<M>| {
            let id = waiting.queued.head.id();
            !matches!(waiting.origin, Origin::Shown { .. }) && (id.is_retained() || id <= after)
        };
        self.retained > 0
            || (self.shown_len > 0 && self.shown_after <= after)
            || (can_be_owed && self.may_lack(after))
            || self.queue.iter().any(is_ahead)
    }

    /// Whether a push up to this one may still have to be pulled.
    fn may_lack(&self, push: PushId) -> bool {
        !matches!(self.feed, Feed::Live | Feed::Paused) && self.after.ordinary < push
    }

    pub(super) fn has_unordered_shown(&self) -> bool {
        self.has_unordered_shown
    }

    pub(super) fn has_room_for_shown(&self, is_retained: bool) -> bool {
        self.shown_len < SHOWN_LEN_MAX + if is_retained { RETAINED_BEYOND_MAX } else { 0 }
    }

    /// Queues a message without status behind the pushes that it follows, and behind all such messages.
    pub(super) fn put_shown(&mut self, order: Order, can_be_owed: bool, waiting: Waiting<M>) {
        self.shown_after = if self.shown_len > 0 { self.shown_after.min(order.after) } else { order.after };
        self.has_unordered_shown |= !order.is_set();
        match self.following.as_ref().and_then(|all| all.back()) {
            Some(&(last, _)) => {
                self.note(&waiting);
                self.follow(last.max(order.after), waiting);
            }
            None => self.put_after(order.after, can_be_owed, waiting),
        }
    }

    /// Like [`Self::put_shown`], but before the queued pushes that the message does not follow, as if it had been written
    /// at once.
    pub(super) fn put_shown_ahead(&mut self, order: Order, can_be_owed: bool, waiting: Waiting<M>) {
        // Messages without status have the ids of retained ones.
        let is_ahead =
            |it: &Waiting<M>| it.queued.head.id().is_retained() || it.queued.head.id() <= order.after;
        let at = self.queue.iter().rposition(is_ahead).map_or(0, |last| last + 1);
        let len = self.queue.len();
        self.put_shown(order, can_be_owed, waiting);
        if at < len
            && let Some(waiting) = self.queue.remove(len)
        {
            self.queue.to_mut().insert(at, waiting);
        }
    }

    /// Queues something behind all pushes up to `after`, and before later ones that are not queued yet.
    pub(super) fn put_after(&mut self, after: PushId, can_be_owed: bool, waiting: Waiting<M>) {
        self.note(&waiting);
        if can_be_owed && self.may_lack(after) {
            self.follow(after, waiting);
        } else {
            self.queue.to_mut().push_back(waiting);
        }
    }

    /// Lets `keep` change each message that waits for a SUBSCRIBE, and removes those for which it returns `None`. Otherwise it
    /// returns the push that the message follows, which a terminal that has just got its number may have to pull first.
    pub(super) fn retain_early(
        &mut self,
        can_be_owed: bool,
        mut keep: impl FnMut(&mut Waiting<M>) -> Option<PushId>,
    ) {
        let following = self.following.take().into_iter().flat_map(|all| *all);
        let queued = self.queue.take().into_iter().map(|waiting| (None, waiting));
        // No message without status overtakes an earlier one.
        let mut last_shown = None;
        for (place, mut waiting) in queued.chain(following.map(|(after, waiting)| (Some(after), waiting))) {
            let place = match waiting.is_early().then(|| keep(&mut waiting)) {
                None => place,
                Some(Some(after)) => (can_be_owed && self.may_lack(after)).then_some(after).max(place),
                Some(None) => {
                    self.count(&waiting, -1);
                    continue;
                }
            };
            let is_shown = matches!(waiting.origin, Origin::Shown { .. });
            if is_shown {
                last_shown = last_shown.max(place);
            }
            match if is_shown { last_shown } else { place } {
                Some(after) => self.follow(after, waiting),
                None => self.queue.to_mut().push_back(waiting),
            }
        }
    }

    fn follow(&mut self, after: PushId, waiting: Waiting<M>) {
        let following = self.following.get_or_insert_default();
        following.insert(following.partition_point(|(id, _)| *id <= after), (after, waiting));
    }

    /// Everything up to `push` is queued, or was not owed.
    fn release(&mut self, push: PushId) {
        let Some(following) = &mut self.following else { return };
        let due = following.partition_point(|(after, _)| *after <= push);
        // The search for QoS 2 deliveries sees only the queue, and may have finished while these were not in it.
        self.unbegun |= due > 0;
        self.queue.to_mut().extend(following.drain(..due).map(|(_, waiting)| waiting));
        if following.is_empty() {
            self.following = None;
        }
    }

    /// How many messages without status wait, retained ones aside.
    pub(super) fn shown(&self) -> usize {
        let following = self.following.iter().flat_map(|all| all.iter().map(|(_, waiting)| waiting));
        self.queue
            .iter()
            .chain(following)
            .filter(|waiting| matches!(waiting.origin, Origin::Shown { .. }))
            .count()
    }

    /// Puts a push into its place in the queue.
    fn put(&mut self, waiting: Waiting<M>) {
        if !waiting.queued.head.is_urgent() {
            self.release(PushId(waiting.queued.head.id().0.saturating_sub(1)));
            return self.enqueue(waiting);
        }
        // What is begun holds places of the window: before it, an urgent one could wait for a place for ever.
        let keeps_its_place = |queued: &Waiting<M>| queued.queued.head.is_urgent() || queued.is_begun();
        let at = self.queue.iter().rposition(keeps_its_place).map_or(0, |last| last + 1);
        self.note(&waiting);
        self.queue.to_mut().insert(at, waiting);
    }

    /// Puts something at the end of the queue, whatever its bound.
    pub(super) fn enqueue(&mut self, waiting: Waiting<M>) {
        self.note(&waiting);
        self.queue.to_mut().push_back(waiting);
    }

    /// Returns a message to the front of the queue, because some of its copies are not written yet.
    pub(super) fn put_back(&mut self, waiting: Waiting<M>) {
        self.count(&waiting, 1);
        self.has_unordered_shown |= matches!(waiting.origin, Origin::Shown { .. });
        self.queue.to_mut().push_front(waiting);
    }

    fn note(&mut self, waiting: &Waiting<M>) {
        self.count(waiting, 1);
        self.unbegun |= waiting.qos == Qos::ExactlyOnce && waiting.packet_id.is_none();
    }

    fn count(&mut self, waiting: &Waiting<M>, by: i16) {
        let counter = match waiting.origin {
            Origin::Push if waiting.queued.shared.is_some() => &mut self.shared,
            Origin::Push => &mut self.pushes,
            Origin::Retained(_) => &mut self.retained,
            Origin::Shown { blocks, .. } => {
                let len = i32::from(blocks) * BLOCK_LEN as i32;
                self.shown_len = self.shown_len.saturating_add_signed(len * i32::from(by));
                self.has_unordered_shown &= self.shown_len > 0;
                return;
            }
            Origin::Resumed | Origin::Trailing(_) => return,
        };
        *counter = counter.saturating_add_signed(by);
    }

    /// How many pushes to ask for now, if any.
    pub(super) fn next_pull(&mut self) -> Option<u16> {
        let (below, most) = match self.urgent_live {
            true => (PULL_BELOW, QUEUED_PER_TERMINAL_MAX),
            false => (PULL_URGENT_BELOW, PUSHES_MAX),
        };
        if self.feed != Feed::Behind || usize::from(self.pushes) > below {
            return None;
        }
        self.feed = Feed::Pulling;
        let room = most.saturating_sub(usize::from(self.pushes));
        Some(room.min(OWED_PER_PULL_MAX) as u16)
    }

    /// Whether all retained messages that came are written.
    pub(super) fn has_no_retained(&self) -> bool {
        self.retained == 0
    }

    /// Takes a push out of the queue.
    pub(super) fn unqueue(&mut self, push: PushId, share: Option<TerminalNo>) -> Option<Waiting<M>> {
        let at = self.queue.iter().position(|waiting| waiting.is(push, share))?;
        let waiting = self.queue.remove(at)?;
        self.count(&waiting, -1);
        Some(waiting)
    }

    /// The next that waits for the message of `push`.
    pub(super) fn waiting_for(&mut self, push: PushId) -> Option<&mut Waiting<M>> {
        self.queue.iter_mut().find(|waiting| waiting.queued.head.id() == push && !waiting.is_here())
    }

    /// The large message of `push` has arrived. Returns whether it is too early, and must not be kept.
    #[cold]
    pub(super) fn postpone(&mut self, push: PushId, message: &Message) -> bool {
        if self.queue.front().is_none_or(|next| next.queued.head.id() == push) {
            return false;
        }
        let outline =
            Message { payload: Bytes::new(), properties: MessageProperties::default(), ..message.clone() };
        let others = self.postponed.take().into_iter().filter(|(other, _)| *other != push);
        for postponed in others.chain([(push, outline)]) {
            if self.waiting_for(postponed.0).is_some() {
                self.postponed.to_mut().push_back(postponed);
            }
        }
        true
    }

    /// Returns a postponed push once it has reached the front of the queue.
    #[inline]
    pub(super) fn next_fetch(&mut self) -> Option<PushId> {
        let push = self.queue.front().filter(|next| !next.is_here())?.queued.head.id();
        let at = self.postponed.iter().position(|(postponed, _)| *postponed == push)?;
        self.postponed.remove(at).map(|(push, _)| push)
    }

    pub(super) fn pop(&mut self) -> Option<Waiting<M>> {
        let waiting = self.queue.pop_front();
        if let Some(waiting) = &waiting {
            self.count(waiting, -1);
        }
        waiting
    }
}

#[cfg(test)]
mod tests;
