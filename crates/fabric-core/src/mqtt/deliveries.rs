//! The queue of pushes waiting to be written to one connection: in dispatch order, with urgent pushes before ordinary
//! ones.
//!
//! ```text
//!           ┌─────────────── queue full ───────────────┐
//!           │ ┌─ other page ─┐                         │
//!           ▼ ▼              │                         │
//!  Off ─► Behind ──pull─► Pulling ─────last page────► Live
//!   ▲                        │                        │  ▲
//!   └────── link lost ───────┘               link lost│  │resume
//!                                                     ▼  │
//!                                                    Paused
//! ```
//!
//! In `Live`, the queue takes pushes as they are dispatched. In the other states it ignores ordinary ones, and the
//! session later pulls the owed pushes that follow the last queued one. After the edge's resume, a `Paused` terminal
//! is live again, and the leader tells it to pull if it may lack a push.
//!
//! The queue is bounded by [`QUEUED_PER_TERMINAL_MAX`] (I10). A push that does not fit moves a live terminal
//! to `Behind`, and is pulled later. Pushes for shares have a separate bound.
//!
//! An urgent push is queued behind other urgent pushes and behind deliveries that have a packet id, but
//! before the remaining ordinary pushes. A full queue takes [`URGENT_BEYOND_MAX`] more urgent pushes. The
//! leader sends an urgent push when it is dispatched, even while the terminal still pulls ordinary ones. The
//! queue takes it only if no earlier urgent push is missing. Pulled pages list urgent pushes first, so that missing
//! ones arrive early.
//!
//! A QoS 0 message may wait in the queue too, for example for a SUBACK, for retained messages or for room. Later QoS 0
//! messages of its publisher then queue behind it.
//!
//! A fetched [large message](cluster_proto::Message::is_large) is kept only if its push is at the front of
//! the queue. Otherwise the push is *postponed*: its payload is discarded, and fetched again when the push
//! reaches the front. This keeps a backlog of large messages from filling the edge's memory.

mod retained;

use std::collections::VecDeque;

use bytes::Bytes;
use cluster_proto::{
    EdgeMs, Message, MessageProperties, PushHead, PushId, Qos, TerminalNo,
    limits::{OWED_PER_PULL_MAX, QUEUED_PER_TERMINAL_MAX, SHARED_WINDOW_MAX, URGENT_BEYOND_MAX},
    link::{After, Order},
};

use super::{action::Queued, held::Matching, in_flight::Window, lazy_deque::LazyDeque};

/// How the session learns of pushes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feed {
    /// The session neither queues nor pulls pushes. The terminal has no number yet, or the link was lost while the
    /// terminal was not live, or the edge has discarded its pushes because the link is ending.
    Off,
    /// The terminal may be owed more than is queued. A pull follows once the queue is short enough.
    Behind,
    Pulling,
    /// Pushes are queued as they are dispatched.
    Live,
    /// The terminal was live when the link was lost. After the edge's resume, the leader may tell it to pull.
    Paused,
}

#[derive(Clone, Debug)]
pub(super) struct Waiting<M> {
    pub(super) queued: Queued<M>,
    /// The effective QoS, which is known once the message has arrived.
    pub(super) qos: Qos,
    /// Set if the delivery is already in the window: it is resumed, it is split into copies, or its QoS 2
    /// exchange was begun ahead of its turn.
    pub(super) packet_id: Option<u16>,
    pub(super) origin: Origin,
    pub(super) metadata: Metadata,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metadata {
    /// The message has its metadata, or needs none.
    Ready,
    /// The metadata is requested once the message has arrived.
    Missing,
    Requested,
    /// The message is a template, and the terminal's values for it have been requested. Any metadata has arrived.
    AwaitsValues,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A dispatched or pulled push, for the terminal or for a share.
    Push,
    /// A delivery that an earlier connection began.
    Resumed,
    /// A retained message, with the identifier of its subscription.
    Retained(Option<u32>),
    /// A retained message that must stay behind another message of its topic, which in turn waits for a later
    /// page of retained messages. Unlike `Retained`, it does not delay the request for the next page. Holds
    /// the Subscription Identifier, or 0 for none.
    Trailing(u32),
    /// A message without status that must not overtake the entries before it.
    Untracked {
        /// Whether the message is known to come from this connection. If `false`, `held::is_own` decides.
        own: bool,
        matching: Matching,
        /// The message's size, as [`blocks_of`] counts it.
        blocks: u16,
    },
}

impl<M> Waiting<M> {
    pub(super) fn has_message(&self) -> bool {
        self.queued.message.is_some()
    }

    /// Returns whether this is a message without status that waits for the response to a SUBSCRIBE (see
    /// `session::early`). To keep entries small, such a message stores the counter of its `Order::position`
    /// in its otherwise unused id. For other messages without status, that counter is 0.
    pub(super) fn is_early(&self) -> bool {
        matches!(self.origin, Origin::Untracked { .. }) && self.queued.head.id().counter() != 0
    }

    pub(super) fn end_early(&mut self) {
        self.queued.head = PushHead::new(PushId::retained(0), self.queued.head.expires_at_ms());
    }

    pub(super) fn share(&self) -> Option<TerminalNo> {
        self.queued.shared.map(|shared| shared.share)
    }

    /// Returns whether the delivery is in the window or resumed. Urgent pushes and retained messages do not
    /// overtake such a delivery.
    fn is_begun(&self) -> bool {
        self.packet_id.is_some() || self.origin == Origin::Resumed
    }

    pub(super) fn is(&self, push: PushId, share: Option<TerminalNo>) -> bool {
        self.queued.head.id() == push && self.share() == share
    }

    /// Returns whether the delivery has expired and must not be written. A resumed QoS 2 exchange began in time, so it
    /// continues ([MQTT-4.3.3-7]). A QoS 1 retransmission expires like a first delivery (I3).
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

/// Entries that must follow a push which has not been pulled yet, each with the id of that push.
type Following<M> = VecDeque<(PushId, Waiting<M>)>;

#[derive(Clone, Debug)]
pub(super) struct Deliveries<M> {
    pub(super) feed: Feed,
    /// For each priority, the push after which the next pull starts.
    pub(super) after: After,
    /// Whether no urgent push is missing. Urgent pushes are then queued as they are dispatched, regardless of `feed`.
    urgent_live: bool,
    pub(super) queue: LazyDeque<Waiting<M>>,
    pub(super) window: Window,
    /// The pushes after `after` that this connection already has, and skips if a page brings them again. A
    /// page may repeat even an acknowledged push until its receipt is committed. The list holds the pushes
    /// that were resumed from the previous connection. [`Self::rewind`] replaces it with the pushes in the
    /// queue and the window.
    resumed: LazyDeque<PushId>,
    /// The queued pushes whose large messages must be fetched again. Each keeps its message without payload and
    /// properties, so that retained messages can be ordered against it.
    postponed: LazyDeque<(PushId, Message)>,
    /// The number of the terminal's own queued pushes, without resumed ones. It is at most `PUSHES_MAX`.
    pushes: u16,
    /// The number of queued pushes for shares, without resumed ones. It is at most [`SHARED_WINDOW_MAX`].
    shared: u16,
    /// The number of `Origin::Retained` messages in `queue` and `following`, bounded by the size of a page.
    retained: u16,
    /// The retained messages and messages without status that must follow a push which has not been pulled
    /// yet, sorted by that push. Boxed, because few sessions have any.
    following: Option<Box<Following<M>>>,
    /// The bytes of [`Origin::Untracked`] messages in `queue` and `following`, as rounded and capped by `blocks_of`.
    untracked_len: u32,
    /// A lower bound on the `Order::after` of the waiting messages without status.
    untracked_after: PushId,
    /// Whether a waiting message without status may lack an `Order`. The next message of its publisher may lack one
    /// too, and callers ask [`Self::must_queue`] only about messages that have one. While this is set, every message
    /// without status is queued, so that none overtakes the waiting one.
    has_unordered_untracked: bool,
    /// Whether a queued QoS 2 delivery may still need a packet id.
    pub(super) unbegun: bool,
}

/// How long after its expiry a QoS 2 push may still be written, if its exchange began before the expiry. The
/// start of an exchange is committed before the PUBLISH is written. Without this grace period, a terminal
/// that reaches each push of its backlog just before the expiry would get nothing: each push would expire
/// during that commit.
const BEGUN_WITHIN_MS: u64 = 500;
/// The next page is requested when at most this many of the terminal's own pushes are queued, so that it arrives
/// before the queue is empty.
const PULL_BELOW: usize = QUEUED_PER_TERMINAL_MAX / 2;
const PUSHES_MAX: usize = QUEUED_PER_TERMINAL_MAX + URGENT_BEYOND_MAX;
/// Replaces `PULL_BELOW` while urgent pushes may be missing, so that the pull for them does not wait until
/// half of the ordinary pushes are written.
const PULL_URGENT_BELOW: usize = PUSHES_MAX - URGENT_BEYOND_MAX / 2;
/// The most bytes of messages without status that wait for one connection; one message may exceed this.
const UNTRACKED_LEN_MAX: u32 = 1024 * 1024;
/// The bytes beyond `UNTRACKED_LEN_MAX` that are allowed for messages with the RETAIN flag, because each may be the
/// last value of its topic.
const RETAINED_BEYOND_MAX: u32 = 1024 * 1024;
/// The unit, in bytes, in which a queue entry stores a message's size, so that it fits 16 bits and entries stay small.
const BLOCK_LEN: usize = 32;
const _: () = assert!(UNTRACKED_LEN_MAX as usize / BLOCK_LEN <= u16::MAX as usize);

/// Converts the size of a message without status to units of `BLOCK_LEN`. The size is capped at
/// `UNTRACKED_LEN_MAX`, so that one large message does not also use up `RETAINED_BEYOND_MAX`.
pub(super) fn blocks_of(size: usize) -> u16 {
    size.min(UNTRACKED_LEN_MAX as usize).div_ceil(BLOCK_LEN) as u16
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
            untracked_len: 0,
            untracked_after: PushId(0),
            has_unordered_untracked: false,
            unbegun: false,
        }
    }

    /// Queues a dispatched push if the terminal is live for its priority, and the push is new and fits. A live terminal
    /// has seen every push up to `after`, so an older push is a duplicate.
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

    /// Returns whether pushes with the priority of `head` are queued as they are dispatched.
    pub(super) fn is_live_for(&self, head: PushHead<EdgeMs>) -> bool {
        if head.is_urgent() { self.urgent_live } else { self.feed == Feed::Live }
    }

    /// Returns whether a dispatched push may bypass the queue: it is ordinary and new, the terminal is live, nothing
    /// has to be written first, and the window has room. If so, advances `after`, and the caller must write the push.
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

    /// Handles a push that did not fit. It is pulled later, and until then no newer push of its priority is queued.
    fn miss(&mut self, head: PushHead<EdgeMs>) {
        self.urgent_live &= !head.is_urgent();
        if self.feed == Feed::Live {
            self.feed = Feed::Behind;
        }
    }

    pub(super) fn link_lost(&mut self) {
        self.feed = if matches!(self.feed, Feed::Live | Feed::Paused) { Feed::Paused } else { Feed::Off };
        self.urgent_live = false;
    }

    /// Like [`Self::link_lost`], for a terminal that has missed pushes. It pulls after the edge's resume,
    /// even if it was live.
    pub(super) fn switch_off(&mut self) {
        self.feed = Feed::Off;
        self.urgent_live = false;
    }

    /// Restarts delivery after the edge's resume has told the leader which terminals are paused.
    pub(super) fn link_ready(&mut self) {
        if self.feed == Feed::Paused {
            self.feed = Feed::Live;
            self.urgent_live = true;
        } else {
            self.fall_behind();
        }
    }

    pub(super) fn fall_behind(&mut self) {
        self.feed = Feed::Behind;
        self.urgent_live = false;
    }

    /// Makes the next pull start at the first ordinary push. Returns whether it would otherwise have started later.
    /// The pull may then return pushes that this connection has already delivered.
    pub(super) fn rewind(&mut self) -> bool {
        // This also clears `urgent_live`, which `link_ready` may have set although urgent pushes are missing.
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

    /// Returns whether this connection already has `push`, although `after` may not cover it.
    fn has_begun(&self, push: PushId) -> bool {
        self.resumed.contains(&push) || self.window.has_resumed(push)
    }

    /// Advances `after` to `head`. No earlier push of its priority may be missing.
    #[inline]
    fn pass(&mut self, head: PushHead<EdgeMs>) {
        if head.is_urgent() {
            self.after.urgent = head.id();
        } else {
            self.after.ordinary = head.id();
        }
        if !self.resumed.is_empty() {
            // `resumed` stores no priorities, so a push stays in it until `after` has passed it for both priorities.
            let passed = self.after.ordinary.min(self.after.urgent);
            self.resumed.to_mut().retain(|resumed| *resumed > passed);
        }
    }

    /// Queues a delivery that an earlier connection began.
    pub(super) fn resume(&mut self, waiting: Waiting<M>) {
        if waiting.share().is_none() && !waiting.queued.head.id().is_retained() {
            self.resumed.to_mut().push_back(waiting.queued.head.id());
        }
        self.enqueue(waiting);
    }

    /// Queues a push for a share of which the terminal is a member. Returns `false` if the push has to be returned to
    /// the leader, for example because the terminal is not live or its queue is full.
    pub(super) fn push_shared(&mut self, waiting: Waiting<M>) -> bool {
        let push = waiting.queued.head.id();
        let share = waiting.share();
        if let Some(queued) = self.queue.iter_mut().find(|queued| queued.is(push, share)) {
            queued.queued.shared = waiting.queued.shared;
            return true;
        }
        if let Some(entry) = self.window.find(push, share) {
            // The push is already in the window. If its exchange has reached PUBREL, it will produce no
            // further receipt, so the leader must get the push back.
            return entry.is_open();
        }
        if self.feed != Feed::Live || usize::from(self.shared) >= SHARED_WINDOW_MAX {
            return false;
        }
        self.put(waiting);
        true
    }

    /// Queues a pulled page. `live` means that it is the last page.
    ///
    /// A page may arrive although the terminal is live: a pull that is repeated on a new link may get two
    /// responses, and the caller passes an empty page to make a terminal pull. If such a page is not the last, the
    /// leader no longer treats the terminal as live, so the terminal falls behind here too.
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
            // Pages list urgent pushes first, so an ordinary push shows that no urgent one is missing.
            self.urgent_live |= !head.is_urgent();
            if self.has_passed(head) {
                continue;
            }
            if self.has_begun(head.id()) {
                self.pass(head);
                continue;
            }
            if !self.has_room(head) {
                // The rest of the page is pulled again.
                return self.miss(head);
            }
            self.pass(head);
            self.put(waiting);
        }
        self.release(if live { PushId(u64::MAX) } else { self.after.ordinary });
    }

    /// Returns whether a message without status has to be queued, because writing it now could overtake a retained
    /// message, a push up to `after`, or a message without status whose `Order::after` is at most `after`.
    /// `can_be_owed` means that the terminal has a number, without which it has no pushes to pull.
    pub(super) fn must_queue(&self, after: PushId, can_be_owed: bool) -> bool {
        let is_ahead = |waiting: &Waiting<M>| {
            let id = waiting.queued.head.id();
            !matches!(waiting.origin, Origin::Untracked { .. }) && (id.is_retained() || id <= after)
        };
        self.retained > 0
            || (self.untracked_len > 0 && self.untracked_after <= after)
            || (can_be_owed && self.may_lack(after))
            || self.queue.iter().any(is_ahead)
    }

    /// Returns whether a push up to `push` may still have to be pulled.
    fn may_lack(&self, push: PushId) -> bool {
        !matches!(self.feed, Feed::Live | Feed::Paused) && self.after.ordinary < push
    }

    pub(super) fn has_unordered_untracked(&self) -> bool {
        self.has_unordered_untracked
    }

    pub(super) fn has_room_for_untracked(&self, is_retained: bool) -> bool {
        self.untracked_len < UNTRACKED_LEN_MAX + if is_retained { RETAINED_BEYOND_MAX } else { 0 }
    }

    /// Queues a message without status behind the pushes up to `order.after`, and behind all other messages without
    /// status.
    pub(super) fn put_untracked(&mut self, order: Order, can_be_owed: bool, waiting: Waiting<M>) {
        self.untracked_after =
            if self.untracked_len > 0 { self.untracked_after.min(order.after) } else { order.after };
        self.has_unordered_untracked |= !order.is_set();
        match self.following.as_ref().and_then(|all| all.back()) {
            Some(&(last, _)) => {
                self.count_added(&waiting);
                self.follow(last.max(order.after), waiting);
            }
            None => self.put_after(order.after, can_be_owed, waiting),
        }
    }

    /// Like [`Self::put_untracked`], but the message may overtake the pushes at the end of the queue that are newer
    /// than `order.after`.
    pub(super) fn put_untracked_ahead(&mut self, order: Order, can_be_owed: bool, waiting: Waiting<M>) {
        // `is_retained` is also true for the id of a message without status.
        let is_ahead =
            |it: &Waiting<M>| it.queued.head.id().is_retained() || it.queued.head.id() <= order.after;
        let at = self.queue.iter().rposition(is_ahead).map_or(0, |last| last + 1);
        let len = self.queue.len();
        self.put_untracked(order, can_be_owed, waiting);
        if at < len
            && let Some(waiting) = self.queue.remove(len)
        {
            self.queue.to_mut().insert(at, waiting);
        }
    }

    /// Queues an entry behind all pushes up to `after`, and before later ones that are not queued yet.
    pub(super) fn put_after(&mut self, after: PushId, can_be_owed: bool, waiting: Waiting<M>) {
        self.count_added(&waiting);
        if can_be_owed && self.may_lack(after) {
            self.follow(after, waiting);
        } else {
            self.queue.to_mut().push_back(waiting);
        }
    }

    /// Calls `keep` on each message that waits for the response to a SUBSCRIBE. `keep` may change the
    /// message. It returns `None` to remove the message, or else the id of the last push that the message
    /// must follow. If that push may still have to be pulled, the message moves to `following`.
    pub(super) fn retain_early(
        &mut self,
        can_be_owed: bool,
        mut keep: impl FnMut(&mut Waiting<M>) -> Option<PushId>,
    ) {
        let following = self.following.take().into_iter().flat_map(|all| *all);
        let queued = self.queue.take().into_iter().map(|waiting| (None, waiting));
        // No message without status overtakes an earlier one.
        let mut last_untracked = None;
        for (place, mut waiting) in queued.chain(following.map(|(after, waiting)| (Some(after), waiting))) {
            let place = match waiting.is_early().then(|| keep(&mut waiting)) {
                None => place,
                Some(Some(after)) => (can_be_owed && self.may_lack(after)).then_some(after).max(place),
                Some(None) => {
                    self.count(&waiting, -1);
                    continue;
                }
            };
            let is_untracked = matches!(waiting.origin, Origin::Untracked { .. });
            if is_untracked {
                last_untracked = last_untracked.max(place);
            }
            match if is_untracked { last_untracked } else { place } {
                Some(after) => self.follow(after, waiting),
                None => self.queue.to_mut().push_back(waiting),
            }
        }
    }

    fn follow(&mut self, after: PushId, waiting: Waiting<M>) {
        let following = self.following.get_or_insert_default();
        following.insert(following.partition_point(|(id, _)| *id <= after), (after, waiting));
    }

    /// Queues the entries that waited for `push` or an earlier one. Every owed push up to `push` must have been queued.
    fn release(&mut self, push: PushId) {
        let Some(following) = &mut self.following else { return };
        let due = following.partition_point(|(after, _)| *after <= push);
        // `Live::begin_ahead` looks only at the queue, so it has not seen these entries yet.
        self.unbegun |= due > 0;
        self.queue.to_mut().extend(following.drain(..due).map(|(_, waiting)| waiting));
        if following.is_empty() {
            self.following = None;
        }
    }

    pub(super) fn untracked_count(&self) -> usize {
        let following = self.following.iter().flat_map(|all| all.iter().map(|(_, waiting)| waiting));
        self.queue
            .iter()
            .chain(following)
            .filter(|waiting| matches!(waiting.origin, Origin::Untracked { .. }))
            .count()
    }

    /// Inserts a push into the queue according to its priority.
    fn put(&mut self, waiting: Waiting<M>) {
        if !waiting.queued.head.is_urgent() {
            self.release(PushId(waiting.queued.head.id().0.saturating_sub(1)));
            return self.enqueue(waiting);
        }
        // Begun deliveries occupy the window. An urgent push in front of them could wait forever for room in
        // the window, and they would wait behind it.
        let keeps_its_place = |queued: &Waiting<M>| queued.queued.head.is_urgent() || queued.is_begun();
        let at = self.queue.iter().rposition(keeps_its_place).map_or(0, |last| last + 1);
        self.count_added(&waiting);
        self.queue.to_mut().insert(at, waiting);
    }

    /// Appends an entry to the queue without checking its bound.
    pub(super) fn enqueue(&mut self, waiting: Waiting<M>) {
        self.count_added(&waiting);
        self.queue.to_mut().push_back(waiting);
    }

    /// Puts a message back at the front of the queue, because some of its copies are not written yet.
    pub(super) fn put_back(&mut self, waiting: Waiting<M>) {
        self.count(&waiting, 1);
        self.has_unordered_untracked |= matches!(waiting.origin, Origin::Untracked { .. });
        self.queue.to_mut().push_front(waiting);
    }

    fn count_added(&mut self, waiting: &Waiting<M>) {
        self.count(waiting, 1);
        self.unbegun |= waiting.qos == Qos::ExactlyOnce && waiting.packet_id.is_none();
    }

    fn count(&mut self, waiting: &Waiting<M>, by: i16) {
        let counter = match waiting.origin {
            Origin::Push if waiting.queued.shared.is_some() => &mut self.shared,
            Origin::Push => &mut self.pushes,
            Origin::Retained(_) => &mut self.retained,
            Origin::Untracked { blocks, .. } => {
                let len = i32::from(blocks) * BLOCK_LEN as i32;
                self.untracked_len = self.untracked_len.saturating_add_signed(len * i32::from(by));
                self.has_unordered_untracked &= self.untracked_len > 0;
                return;
            }
            Origin::Resumed | Origin::Trailing(_) => return,
        };
        *counter = counter.saturating_add_signed(by);
    }

    /// Starts a pull if one is due, and returns how many pushes to request.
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

    pub(super) fn has_no_retained(&self) -> bool {
        self.retained == 0
    }

    pub(super) fn unqueue(&mut self, push: PushId, share: Option<TerminalNo>) -> Option<Waiting<M>> {
        let at = self.queue.iter().position(|waiting| waiting.is(push, share))?;
        let waiting = self.queue.remove(at)?;
        self.count(&waiting, -1);
        Some(waiting)
    }

    pub(super) fn waiting_for(&mut self, push: PushId) -> Option<&mut Waiting<M>> {
        self.queue.iter_mut().find(|waiting| waiting.queued.head.id() == push && !waiting.has_message())
    }

    /// Handles the arrival of a large message for `push`. Unless the push is at the front of the queue, marks
    /// it to be fetched again when it reaches the front, and returns `true`. The caller then discards the message.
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
        let push = self.queue.front().filter(|next| !next.has_message())?.queued.head.id();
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
