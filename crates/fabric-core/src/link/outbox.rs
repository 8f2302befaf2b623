//! An edge's outbox: collects delivery receipts into batches, and keeps each batch until the leader has committed it
//! (I9).

use std::collections::BTreeMap;

use cluster_proto::{
    EdgeMs, Outcome, PushId, TerminalNo, TerminalSet,
    link::{ExchangeStep, Receipt, Receipts, Step},
};
use smallvec::SmallVec;

use super::{lane::Lane, push_map::PushMap};

/// The most batches that are sent and not committed. Further receipts collect in the open batch. With two, a
/// hurried batch ([`Outbox::hurry`]) need not wait for the commit of the previous one.
const IN_FLIGHT_MAX: u64 = 2;
/// After a batch that was not full, receipts are collected for this many times the duration of the last commit, within
/// the limits below. A busy leader thus gets fewer, larger batches. This helps because much of a batch's cost does not
/// depend on its size (measured: a push reached 100,000 terminals in 4 s instead of 6).
const GATHER: u64 = 10;
/// The upper limit on the collection time that `GATHER` gives.
const GATHER_MS_MAX: u64 = 250;
/// The lower limit on the collection time. If `GATHER` times the last measured round trip of a batch is less, that
/// product is the collection time instead.
const GATHER_MS_LIGHT: u64 = 30;
/// A batch with this many receipts of shares is due at once. Until the commit, their pushes count against
/// the limits on the shares' backlogs.
const SHARE_RECEIPTS_MAX: usize = 512;
/// The approximate size in bytes at which the open batch is closed: an eighth of the largest frame.
const BATCH_LEN_MAX: usize = 1024 * 1024;
/// The most bytes that one (push, outcome) pair adds to a batch, not counting its terminals.
const ITEM_LEN: usize = 32;
const TERMINAL_LEN: usize = 10;
const STEP_LEN: usize = 40;

/// Terminal numbers in order of arrival. Sorting them once costs less than inserting each into a set.
type Terminals = SmallVec<TerminalNo, 4>;

/// The uncommitted receipts (I9), as a set of terminals per push and outcome, and the steps of QoS 2 exchanges in
/// order. A step is never committed before a receipt that was added earlier.
///
/// The outbox has no limit of its own. Each receipt or step belongs to a delivery that the leader handed out, and
/// without a leader no new deliveries arrive.
#[derive(Clone, Debug)]
pub struct Outbox {
    /// The receipts of the open batch, which is still being collected: for each push, its outcomes in ascending order.
    open: PushMap<SmallVec<(Outcome, Terminals), 1>>,
    open_steps: Vec<ExchangeStep>,
    open_len: usize,
    open_share_receipts: usize,
    closed: Lane<Receipts>,
    /// The batch whose commit is being timed: its number, when it was sent, and how long the leader may let it wait.
    timed: Option<(u64, EdgeMs, u64)>,
    gather_ms: u64,
    /// When the open batch is due. It is closed earlier if it is full.
    due_ms: EdgeMs,
    /// The sequence number of the last batch that was hurried, because something waits for its commit.
    awaited: u64,
    /// The last sequence number sent in `AwaitReceipts` on this link, or 0.
    announced: u64,
}

impl Default for Outbox {
    fn default() -> Self {
        Self {
            open: PushMap::default(),
            open_steps: Vec::new(),
            open_len: 0,
            open_share_receipts: 0,
            closed: Lane::new(usize::MAX),
            timed: None,
            gather_ms: 0,
            due_ms: EdgeMs::PAST,
            awaited: 0,
            announced: 0,
        }
    }
}

impl Outbox {
    /// Adds a terminal's receipt to the open batch.
    pub fn add(&mut self, push: PushId, outcome: Outcome, no: TerminalNo) {
        let outcomes = self.open.get_or_insert_with(push, SmallVec::new);
        let at = outcomes.binary_search_by_key(&outcome, |(outcome, _)| *outcome).unwrap_or_else(|at| {
            outcomes.insert(at, (outcome, Terminals::new()));
            self.open_len += ITEM_LEN;
            at
        });
        outcomes[at].1.push(no);
        self.open_len += TERMINAL_LEN;
        if self.open_len >= BATCH_LEN_MAX {
            self.close_batch();
        }
    }

    /// Like [`Self::add`], for a share. Hurries a receipt that may leave the push pending, so that the leader can give
    /// the push to another member.
    pub fn add_of_share(&mut self, push: PushId, outcome: Outcome, share: TerminalNo) {
        self.open_share_receipts += 1;
        self.add(push, outcome, share);
        if outcome.state().is_none() || self.open_share_receipts >= SHARE_RECEIPTS_MAX {
            self.hurry();
        }
    }

    /// Adds a step of a QoS 2 exchange, and returns the sequence number of its batch.
    ///
    /// A terminal may get several copies of a push, one per Subscription Identifier. The steps that begin these
    /// copies stay in one batch, so they are committed together. Otherwise a resumed session could treat a copy as
    /// finished although its step was never committed.
    pub fn add_step(&mut self, step: ExchangeStep) -> u64 {
        let is_copy = |last: &ExchangeStep| {
            let (last, step) = (last.without_identifier(), step.without_identifier());
            matches!(step.step, Step::Begin { .. }) && (last.no, last.step) == (step.no, step.step)
        };
        if self.open_len >= BATCH_LEN_MAX && !self.open_steps.last().is_some_and(is_copy) {
            self.close_batch();
        }
        let seq = self.closed.last_seq() + 1;
        self.open_steps.push(step);
        self.open_len += STEP_LEN;
        // An exchange usually waits for the commit of its step.
        self.hurry();
        seq
    }

    /// Records that something waits for the commit of all receipts so far. The open batch is then sent as
    /// soon as `IN_FLIGHT_MAX` allows.
    pub fn hurry(&mut self) {
        self.hurry_upto(self.covering_seq());
    }

    /// Like [`Self::hurry`], for the batches up to `seq`.
    pub fn hurry_upto(&mut self, seq: u64) {
        self.awaited = self.awaited.max(seq.min(self.covering_seq()));
        if self.has_open() && seq >= self.covering_seq() {
            self.due_ms = EdgeMs::PAST;
        }
    }

    /// Returns the sequence number to send in `AwaitReceipts`, which tells the leader not to delay the
    /// batches up to it. Returns `None` if nothing waits for a batch that the leader might delay. Each number
    /// is returned once per link.
    pub fn take_awaited(&mut self) -> Option<u64> {
        let unannounced = self.announced + 1..=self.awaited;
        self.closed.iter().find(|batch| unannounced.contains(&batch.seq) && batch.may_wait())?;
        self.announced = self.awaited;
        Some(self.awaited)
    }

    /// Returns the next batch to send on this link, if one is due and there is room for it.
    pub fn next_unsent(&mut self, now_ms: EdgeMs) -> Option<Receipts> {
        if !self.has_room() {
            return None;
        }
        let is_due = self.has_open() && now_ms >= self.due_ms;
        let batch = match self.closed.next_unsent() {
            Some(batch) => batch.clone(),
            None if !is_due => return None,
            None => {
                self.due_ms = now_ms + self.gather_ms;
                self.close_batch();
                self.closed.next_unsent()?.clone()
            }
        };
        let wait_ms = if batch.seq > self.awaited && batch.may_wait() { Receipts::WAIT_MS_MAX } else { 0 };
        self.timed.get_or_insert((batch.seq, now_ms, wait_ms));
        Some(batch)
    }

    /// Returns when the open batch can be sent. Call this after [`Outbox::next_unsent`] has returned `None`.
    pub fn due_ms(&self) -> EdgeMs {
        if self.has_open() && self.has_room() { self.due_ms } else { EdgeMs::NEVER }
    }

    /// Removes the batches up to `seq`, which are committed, and adapts the collection time to the commit's duration.
    pub fn committed(&mut self, now_ms: EdgeMs, seq: u64) {
        self.closed.answer_upto(seq);
        if let Some((_, sent_ms, wait_ms)) = self.timed.take_if(|(timed, ..)| *timed <= seq) {
            // The leader may have delayed the batch by up to `wait_ms`, so the commit itself took between `shortest`
            // and `longest`. The collection time is therefore clamped to `GATHER` times that range.
            let longest = now_ms.ms_since(sent_ms);
            let shortest = longest.saturating_sub(wait_ms);
            let gather_ms = self.gather_ms.max(GATHER_MS_LIGHT).clamp(GATHER * shortest, GATHER * longest);
            self.gather_ms = gather_ms.min(GATHER_MS_MAX);
        }
    }

    /// Marks all uncommitted batches as unsent, for a new link.
    pub fn rewind(&mut self) {
        self.closed.rewind();
        // The time without a link must not count as commit time.
        (self.timed, self.gather_ms) = (None, 0);
        self.announced = 0;
    }

    /// Removes the assignment numbers from the receipts that return a share's push, for a leader that does not
    /// understand them.
    pub fn forget_assignments(&mut self) {
        self.close_batch();
        for receipt in self.closed.iter_mut().flat_map(|batch| &mut batch.items) {
            receipt.outcome = receipt.outcome.without_assignment();
        }
    }

    /// Removes the `Outcome::Unacknowledged` receipts, which a leader below level 9 does not understand.
    pub fn forget_unacknowledged(&mut self) {
        self.close_batch();
        for batch in self.closed.iter_mut() {
            batch.items.retain(|receipt| receipt.outcome != Outcome::Unacknowledged);
        }
    }

    /// Returns the sequence number of the newest batch, even if it is still open. Its commit covers
    /// everything added so far.
    pub fn covering_seq(&self) -> u64 {
        self.closed.last_seq() + u64::from(self.has_open())
    }

    /// Returns the sequence number of the last committed batch.
    pub fn committed_seq(&self) -> u64 {
        self.closed.last_seq() - self.closed.len() as u64
    }

    pub fn is_empty(&self) -> bool {
        !self.has_open() && self.closed.is_empty()
    }

    /// Returns the number of uncommitted batches, including the open one.
    pub fn len(&self) -> usize {
        self.closed.len() + usize::from(self.has_open())
    }

    /// Returns the terminals with uncommitted receipts, per push. The leader must treat these pushes as in
    /// flight.
    ///
    /// A share's push with `Outcome::Returned` is left out, so that the leader assigns it to a member again.
    /// When that receipt arrives later, it has the old assignment number and the leader ignores it.
    pub fn uncommitted(&self) -> BTreeMap<PushId, TerminalSet> {
        let mut sets: BTreeMap<PushId, TerminalSet> = BTreeMap::new();
        let open = self.open_receipts();
        let all = self.closed.iter().flat_map(|batch| &batch.items).chain(&open);
        for receipt in all.filter(|receipt| !matches!(receipt.outcome, Outcome::Returned(_))) {
            *sets.entry(receipt.push).or_default() |= &receipt.terminals;
        }
        sets
    }

    fn has_room(&self) -> bool {
        self.closed.in_flight() < IN_FLIGHT_MAX
    }

    fn has_open(&self) -> bool {
        !self.open.is_empty() || !self.open_steps.is_empty()
    }

    fn close_batch(&mut self) {
        if !self.has_open() {
            return;
        }
        let items = self.open_receipts();
        let steps = std::mem::take(&mut self.open_steps);
        (self.open, self.open_len, self.open_share_receipts) = (PushMap::default(), 0, 0);
        self.closed.push(|seq| Receipts { seq, items, steps });
    }

    fn open_receipts(&self) -> Vec<Receipt> {
        let (mut receipts, mut sorted) = (Vec::with_capacity(self.open.len()), Vec::new());
        for (push, outcomes) in self.open.iter_from(PushId(0)) {
            for (outcome, terminals) in outcomes {
                let terminals = if let [only] = terminals[..] {
                    TerminalSet::one(only)
                } else {
                    terminals[..].clone_into(&mut sorted);
                    sorted.sort_unstable();
                    TerminalSet::from_sorted(&sorted)
                };
                receipts.push(Receipt { push, outcome: *outcome, terminals });
            }
        }
        receipts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUSH: PushId = PushId(1);

    fn step(packet_id: u16) -> ExchangeStep {
        ExchangeStep { no: TerminalNo(1), bind_no: 1, packet_id, step: Step::Receive }
    }

    fn deliver(outbox: &mut Outbox, nos: std::ops::Range<u32>) {
        for no in nos {
            outbox.add(PUSH, Outcome::Delivered, TerminalNo(no));
        }
    }

    #[test]
    fn receipts_of_one_push_travel_as_one_set() {
        let mut outbox = Outbox::default();
        deliver(&mut outbox, 0..100);
        let batch = outbox.next_unsent(EdgeMs(0)).expect("a batch");
        assert_eq!(batch.seq, 1);
        assert_eq!(batch.items.len(), 1);
        assert_eq!(batch.items[0].terminals.len(), 100);
        assert!(outbox.next_unsent(EdgeMs(0)).is_none());
    }

    #[test]
    fn while_batches_are_under_way_receipts_gather_in_the_open_one() {
        let mut outbox = Outbox::default();
        for no in 0..20 {
            deliver(&mut outbox, no..no + 1);
            outbox.next_unsent(EdgeMs(0));
        }
        assert_eq!(outbox.covering_seq(), IN_FLIGHT_MAX + 1);
        outbox.committed(EdgeMs(0), 1);
        let batch = outbox.next_unsent(EdgeMs(0)).expect("a batch");
        assert_eq!(batch.items[0].terminals.len(), 20 - IN_FLIGHT_MAX);
    }

    #[test]
    fn after_a_batch_receipts_gather_the_longer_the_longer_it_took_unless_somebody_waits() {
        let mut outbox = Outbox::default();
        deliver(&mut outbox, 0..1);
        assert_eq!(outbox.due_ms(), EdgeMs(0), "the first goes at once");
        outbox.next_unsent(EdgeMs(100)).expect("a batch");
        outbox.committed(EdgeMs(103), 1);
        deliver(&mut outbox, 1..2);
        outbox.next_unsent(EdgeMs(103)).expect("one more, as the first was not committed when it went");
        outbox.committed(EdgeMs(105), 2);
        deliver(&mut outbox, 2..3);
        assert_eq!(outbox.due_ms(), EdgeMs(103 + 3 * GATHER));
        assert_eq!(outbox.next_unsent(EdgeMs(102 + 3 * GATHER)), None);
        outbox.next_unsent(EdgeMs(103 + 3 * GATHER)).expect("a batch");
        assert_eq!(outbox.due_ms(), EdgeMs::NEVER, "nothing is open");
        outbox.committed(EdgeMs(10_000), 3);
        assert_eq!(outbox.next_unsent(EdgeMs(10_000)), None);
        deliver(&mut outbox, 3..4);
        outbox.next_unsent(EdgeMs(10_000)).expect("a batch at once, after a while without any");
        deliver(&mut outbox, 4..5);
        assert_eq!(outbox.due_ms(), EdgeMs(10_000 + GATHER_MS_MAX));
        outbox.hurry();
        outbox.next_unsent(EdgeMs(10_000)).expect("a second one under way, because somebody waits");
    }

    #[test]
    fn the_time_that_a_small_batch_may_have_waited_does_not_count_as_commit_time() {
        for (terminals, gather_ms) in [(1, GATHER_MS_LIGHT), (10_000, GATHER * Receipts::WAIT_MS_MAX)] {
            let mut outbox = Outbox::default();
            deliver(&mut outbox, 0..terminals);
            outbox.next_unsent(EdgeMs(0)).expect("a batch");
            outbox.committed(EdgeMs(Receipts::WAIT_MS_MAX), 1);
            assert_eq!(outbox.gather_ms, gather_ms);
        }
    }

    #[test]
    fn an_awaited_batch_is_announced_once_on_each_link_if_the_leader_might_let_it_wait() {
        let mut outbox = Outbox::default();
        outbox.add_step(step(1));
        outbox.next_unsent(EdgeMs(0)).expect("a batch");
        deliver(&mut outbox, 0..1);
        outbox.next_unsent(EdgeMs(0)).expect("a batch");
        assert_eq!(outbox.take_awaited(), None, "steps never wait, and nobody awaits the receipt");
        outbox.hurry();
        assert_eq!([outbox.take_awaited(), outbox.take_awaited()], [Some(2), None]);
        outbox.rewind();
        assert_eq!(outbox.take_awaited(), Some(2));
        outbox.committed(EdgeMs(0), 2);
        outbox.rewind();
        assert_eq!(outbox.take_awaited(), None);
    }

    #[test]
    fn receipts_of_a_share_gather_until_they_are_many_or_return_a_push() {
        let mut outbox = Outbox::default();
        deliver(&mut outbox, 0..1);
        outbox.next_unsent(EdgeMs(0)).expect("a batch");
        outbox.committed(EdgeMs(100), 1);
        deliver(&mut outbox, 1..2);
        outbox.next_unsent(EdgeMs(100)).expect("a batch");
        let temporary = TerminalNo::UNREGISTERED_FIRST;
        outbox.add(PUSH, Outcome::Delivered, temporary);
        assert_eq!(outbox.next_unsent(EdgeMs(100)), None, "receipts of terminals gather, registered or not");
        let share = TerminalNo(temporary.0 + 1);
        for push in 0..SHARE_RECEIPTS_MAX as u64 {
            assert_eq!(outbox.next_unsent(EdgeMs(100)), None);
            outbox.add_of_share(PushId(push), Outcome::Delivered, share);
        }
        outbox.next_unsent(EdgeMs(100)).expect("a batch");
        outbox.committed(EdgeMs(200), 3);
        outbox.add_of_share(PUSH, Outcome::Sent, share);
        assert_eq!(outbox.next_unsent(EdgeMs(200)), None);
        outbox.add_of_share(PushId(2), Outcome::NotWritten, share);
        outbox.next_unsent(EdgeMs(200)).expect("a batch");
    }

    #[test]
    fn nothing_leaves_before_it_is_committed() {
        let mut outbox = Outbox::default();
        deliver(&mut outbox, 0..3);
        let first = outbox.next_unsent(EdgeMs(0)).expect("a batch");
        outbox.rewind();
        assert_eq!(outbox.next_unsent(EdgeMs(0)), Some(first));
        assert_eq!(outbox.uncommitted()[&PUSH].len(), 3);
        outbox.committed(EdgeMs(0), 1);
        assert!(outbox.is_empty());
    }

    #[test]
    fn the_covering_sequence_includes_the_open_batch() {
        let mut outbox = Outbox::default();
        assert_eq!(outbox.covering_seq(), 0);
        deliver(&mut outbox, 0..1);
        let covering = outbox.covering_seq();
        assert_eq!(outbox.next_unsent(EdgeMs(0)).map(|batch| batch.seq), Some(covering));
        assert_eq!(outbox.covering_seq(), covering);
    }

    #[test]
    fn steps_keep_their_order_and_are_covered_by_the_batch_they_travel_in() {
        let mut outbox = Outbox::default();
        deliver(&mut outbox, 1..2);
        let seq = outbox.add_step(step(7));
        assert_eq!((seq, outbox.add_step(step(8))), (1, 1));
        assert_eq!(outbox.covering_seq(), 1);
        let batch = outbox.next_unsent(EdgeMs(0)).expect("a batch");
        assert_eq!((batch.seq, batch.items.len()), (1, 1));
        assert_eq!(batch.steps, [step(7), step(8)]);
        assert_eq!(outbox.add_step(step(9)), 2);
        outbox.committed(EdgeMs(0), 1);
        assert!(!outbox.is_empty(), "a step alone makes a batch");
        assert_eq!(outbox.next_unsent(EdgeMs(0)).map(|batch| batch.steps), Some(vec![step(9)]));
    }

    #[test]
    fn many_steps_make_several_batches_in_order() {
        let mut outbox = Outbox::default();
        let mut covering = Vec::new();
        for n in 0..3 * (BATCH_LEN_MAX / STEP_LEN) as u32 {
            covering.push(outbox.add_step(step(n as u16)));
        }
        let mut at = 0;
        while let Some(batch) = outbox.next_unsent(EdgeMs(0)) {
            for sent in &batch.steps {
                assert_eq!((sent.packet_id, covering[at]), (at as u16, batch.seq));
                at += 1;
            }
            outbox.committed(EdgeMs(0), batch.seq);
        }
        assert_eq!(at, covering.len());
    }

    #[test]
    fn the_copies_of_a_push_begin_in_one_batch() {
        let mut outbox = Outbox::default();
        let mut last_seq = 0;
        for push in 0..(BATCH_LEN_MAX / STEP_LEN) as u64 {
            let begin = Step::Begin { push: PushId(push), target: TerminalNo(1) };
            let seqs = [1, 2, 3, 4]
                .map(|packet_id| outbox.add_step(ExchangeStep { step: begin, ..step(packet_id) }));
            assert_eq!(seqs, [seqs[0]; 4]);
            last_seq = seqs[0];
        }
        assert_eq!(last_seq, 4, "full batches are closed between pushes");
    }

    #[test]
    fn a_batch_never_outgrows_a_frame() {
        let mut outbox = Outbox::default();
        for push in 0..60_000 {
            outbox.add(PushId(push), Outcome::Sent, TerminalNo(push as u32 * 70_000));
        }
        while let Some(batch) = outbox.next_unsent(EdgeMs(0)) {
            let mut bytes = bytes::BytesMut::new();
            cluster_proto::codec::encode(&batch, &mut bytes).expect("encode");
            assert!(bytes.len() <= 2 * BATCH_LEN_MAX);
            outbox.committed(EdgeMs(0), batch.seq);
        }
        assert!(outbox.is_empty());
    }
}
