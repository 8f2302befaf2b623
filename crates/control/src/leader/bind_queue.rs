//! Tracks the Binds (CONNECT requests from edges) in progress, and what each one waits for.
//!
//! A terminal has one Bind in progress, and at most one waiting behind it. A newer Bind replaces the waiting
//! one, which is refused as stale.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    AppId, Epoch, NodeId, TerminalId, TerminalNo, TerminalSet,
    link::{Bind, RefuseReason, Unacknowledged},
    login::OwnRules,
};
use fabric_core::link::{Binding, Who};

use super::{
    event::{LinkId, Now},
    listing::Listing,
    output::{LossNo, Output},
};

/// How long a Bind normally waits for the old edge to confirm a takeover, and for the receipts of both edges. Also how
/// long an edge's publish lane counts as busy after its last response.
const TAKEOVER_WAIT_MS: u64 = 2_000;
/// The longest wait for the old edge to confirm a takeover. The wait lasts beyond `TAKEOVER_WAIT_MS` while that edge's
/// publishes are being committed or the leader holds back session requests, because the old connection's last messages
/// may be queued behind those.
const TAKEOVER_DRAIN_MAX_MS: u64 = 60_000;
/// The most Binds that one turn takes from `BindQueue::ready`. The loss of an edge may end the waits of thousands at
/// once, and the leader responds to no heartbeat during a turn.
const ADVANCED_TOGETHER_MAX: usize = 64;

pub(super) type Key = (AppId, TerminalId);

#[derive(Debug)]
pub(super) struct BindRequest {
    pub(super) link: LinkId,
    pub(super) edge: NodeId,
    pub(super) request: u64,
    pub(super) bind: Bind,
    /// The ACL rules that the login has added, if the will is subject to ACL rules.
    pub(super) own_rules: Option<Box<OwnRules>>,
    /// The binding that this Bind asked an edge to close before it was postponed, and the link used for that.
    pub(super) close_requested: Option<(Epoch, LinkId)>,
}

impl BindRequest {
    fn own_receipts(&self) -> (NodeId, u64) {
        (self.edge, self.bind.after_receipts)
    }
}

/// The Bind in progress for one terminal.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) bind_request: BindRequest,
    pub(super) next: Option<BindRequest>,
    pub(super) stage: Stage,
    /// The unacknowledged QoS 1 deliveries that the old edge reported when it confirmed the takeover.
    pub(super) unacknowledged: Option<Vec<Unacknowledged>>,
    /// The epoch of the old binding, once its edge has confirmed closing it.
    pub(super) taken_over: Option<Epoch>,
    /// Whether the wait timed out while this Bind's own edge may still send receipts of the terminal's previous
    /// connection.
    pub(super) overlaps: bool,
    pub(super) has_timed_out: bool,
    /// The number of the last [loss command](super::losses) that must be applied before this Bind continues. `None`
    /// until the Bind has had to wait for one.
    pub(super) loss: Option<LossNo>,
    /// The subscriptions of a large session that have been read so far.
    listing: Option<Box<Listing>>,
    /// Whether the Bind has finished waiting for deferred work to settle its terminal's pushes (see
    /// `BindQueue::cut_off`), and must now propose `OpenSession` again.
    is_freed: bool,
    deadline_ms: u64,
}

#[derive(Debug, PartialEq)]
pub(super) enum Stage {
    /// Just admitted, with nothing to wait for.
    Admitted,
    /// The Bind waits for the old connection's edge, `from`, to close the binding with this epoch.
    TakingOver { from: NodeId, epoch: Epoch },
    /// The old edge lost its link before it responded. The Bind starts over, because it may have to be postponed.
    Interrupted,
    /// Each of these edges' receipts must be applied up to this sequence number.
    AwaitingReceipts(Vec<(NodeId, u64)>),
    /// `OpenSession` has been proposed. Holds the previous binding, which a lookup might no longer find: its temporary
    /// number may be freed with the old session.
    Opening(Option<(Who, Epoch)>),
}

/// How far one edge's receipts and publishes have been committed.
#[derive(Debug, Default)]
struct Progress {
    applied: u64,
    /// The Binds that wait for more receipts, by the last sequence number that they need.
    awaited: BTreeMap<u64, Vec<Key>>,
    publishes: PublishLane,
}

#[derive(Debug, Default)]
struct PublishLane {
    received: u64,
    answered: u64,
    answered_at_ms: Option<u64>,
}

impl PublishLane {
    fn is_busy(&self, now: Now) -> bool {
        self.answered < self.received
            || self.answered_at_ms.is_some_and(|at_ms| now.mono_ms < at_ms + TAKEOVER_WAIT_MS)
    }
}

#[derive(Debug, Default)]
pub(super) struct BindQueue {
    jobs: BTreeMap<Key, Job>,
    /// The Binds that wait for an edge to close a binding, by that binding's epoch.
    taking_over: BTreeMap<Epoch, Key>,
    /// The Binds whose wait may have ended. An entry may be a duplicate, or name a finished Bind.
    ready: VecDeque<Key>,
    /// The Binds whose sessions cannot be resumed until deferred work has settled their terminals' pushes.
    cut_off: BTreeMap<TerminalNo, Key>,
    /// The Binds that wait for loss commands to be applied, by the number of the last command that each needs.
    after_losses: BTreeMap<LossNo, Vec<Key>>,
    /// The progress of each edge, from its `Hello` until its incarnation ends.
    receipts: BTreeMap<NodeId, Progress>,
    /// The monotonic time until which takeovers may wait beyond `TAKEOVER_WAIT_MS`, because session requests were
    /// recently held back.
    takeovers_extended_until_ms: u64,
    epoch_counter: u64,
}

impl BindQueue {
    pub(super) fn get(&self, key: &Key) -> Option<&Job> {
        self.jobs.get(key)
    }

    /// Returns whether the terminal has a Bind in progress that has proposed `OpenSession`.
    pub(super) fn is_opening(&self, key: &Key) -> bool {
        self.jobs.get(key).is_some_and(|job| matches!(job.stage, Stage::Opening(_)))
    }

    pub(super) fn all_opening(&self) -> impl Iterator<Item = (&Key, &Job)> {
        self.jobs.iter().filter(|(_, job)| matches!(job.stage, Stage::Opening(_)))
    }

    /// Returns the Bind if its terminal has none in progress, and otherwise queues it.
    pub(super) fn begin_or_queue(
        &mut self,
        out: &mut Output,
        key: &Key,
        bind_request: BindRequest,
    ) -> Option<BindRequest> {
        let Some(job) = self.jobs.get_mut(key) else { return Some(bind_request) };
        if let Some(displaced) = job.next.replace(bind_request) {
            out.refuse(displaced.link, displaced.request, RefuseReason::Stale);
        }
        None
    }

    /// Starts a Bind, and returns whether it can continue at once. `old` is the terminal's previous binding, if the
    /// Bind must wait for an edge to close it.
    pub(super) fn begin(
        &mut self,
        now: Now,
        key: &Key,
        bind_request: BindRequest,
        old: Option<Binding>,
    ) -> bool {
        let (edge, seq) = bind_request.own_receipts();
        let stage = match old {
            Some(old) => {
                self.taking_over.insert(old.epoch, key.clone());
                Stage::TakingOver { from: old.edge, epoch: old.epoch }
            }
            None if self.receipts.get(&edge).is_some_and(|receipts| receipts.applied >= seq) => {
                Stage::Admitted
            }
            None => Stage::AwaitingReceipts(vec![(edge, seq)]),
        };
        let is_admitted = stage == Stage::Admitted;
        let deadline_ms = now.mono_ms + TAKEOVER_WAIT_MS;
        let job = Job {
            bind_request,
            next: None,
            stage,
            unacknowledged: None,
            taken_over: None,
            overlaps: false,
            has_timed_out: false,
            loss: None,
            listing: None,
            is_freed: false,
            deadline_ms,
        };
        self.jobs.insert(key.clone(), job);
        is_admitted
    }

    /// Returns the Binds that wait for this edge to close a binding, each with that binding's epoch.
    pub(super) fn taking_over_from(&self, from: NodeId) -> Vec<(Key, Epoch)> {
        let waits = |(epoch, key): &(&Epoch, &Key)| {
            self.jobs.get(key).is_some_and(|job| job.stage == Stage::TakingOver { from, epoch: **epoch })
        };
        self.taking_over.iter().filter(waits).map(|(epoch, key)| (key.clone(), *epoch)).collect()
    }

    /// Records that an edge has closed a connection at the leader's request. Returns the Bind that waited for that.
    pub(super) fn unbound(
        &mut self,
        now: Now,
        edge: NodeId,
        epoch: Epoch,
        receipts_seq: u64,
        unacknowledged: Option<Vec<Unacknowledged>>,
    ) -> Option<Key> {
        let key = self.taking_over.remove(&epoch)?;
        let job =
            self.jobs.get_mut(&key).filter(|job| job.stage == Stage::TakingOver { from: edge, epoch })?;
        job.stage = Stage::AwaitingReceipts(vec![(edge, receipts_seq), job.bind_request.own_receipts()]);
        job.unacknowledged = unacknowledged;
        job.taken_over = Some(epoch);
        // Leave time for the receipts even if `Unbound` arrived just before the deadline.
        job.deadline_ms = job.deadline_ms.max(now.mono_ms + TAKEOVER_WAIT_MS / 2);
        Some(key)
    }

    /// Returns whether a Bind can continue now. A Bind that still waits for receipts is queued again once they are
    /// applied.
    pub(super) fn advance(&mut self, key: &Key) -> bool {
        let Some(job) = self.jobs.get_mut(key) else { return false };
        let Stage::AwaitingReceipts(waits) = &job.stage else { return std::mem::take(&mut job.is_freed) };
        for (edge, seq) in waits {
            if let Some(receipts) = self.receipts.get_mut(edge).filter(|receipts| receipts.applied < *seq) {
                receipts.awaited.entry(*seq).or_default().push(key.clone());
                return false;
            }
        }
        true
    }

    pub(super) fn opening(&mut self, key: &Key, bound: Option<(Who, Epoch)>) {
        if let Some(job) = self.jobs.get_mut(key) {
            job.stage = Stage::Opening(bound);
        }
    }

    /// Stores the [`Listing`] of a Bind, and queues the Bind for another turn unless the listing is complete.
    pub(super) fn continue_listing(&mut self, key: &Key, listing: Box<Listing>) {
        if let Some(job) = self.jobs.get_mut(key) {
            self.ready.extend((!listing.is_complete()).then(|| key.clone()));
            job.listing = Some(listing);
        }
    }

    pub(super) fn take_listing(&mut self, key: &Key, is_complete: bool) -> Option<Box<Listing>> {
        self.jobs.get_mut(key)?.listing.take_if(|listing| listing.is_complete() == is_complete)
    }

    /// Makes a Bind wait until [`Self::losses_applied`] reaches `loss`.
    pub(super) fn wait_for_loss(&mut self, key: &Key, loss: LossNo) {
        let Some(job) = self.jobs.get_mut(key) else { return };
        if job.stage == Stage::Admitted {
            job.stage = Stage::AwaitingReceipts(Vec::new());
        }
        job.loss = Some(loss);
        self.after_losses.entry(loss).or_default().push(key.clone());
    }

    pub(super) fn losses_applied(&mut self, upto: LossNo) {
        let later = self.after_losses.split_off(&(upto + 1));
        self.ready.extend(std::mem::replace(&mut self.after_losses, later).into_values().flatten());
    }

    /// Makes a Bind wait while deferred work settles its terminal's pushes. [`Self::continue_cut_off`] ends the wait.
    pub(super) fn wait_while_cut_off(&mut self, key: &Key, no: TerminalNo) {
        self.cut_off.insert(no, key.clone());
    }

    /// Continues the Binds that waited for deferred work: those of the `freed` terminals, or all if `freed` is `None`.
    pub(super) fn continue_cut_off(&mut self, freed: Option<&TerminalSet>) {
        let keys: Vec<Key> = match freed {
            Some(freed) => freed.iter().filter_map(|no| self.cut_off.remove(&no)).collect(),
            None => std::mem::take(&mut self.cut_off).into_values().collect(),
        };
        for key in keys {
            if let Some(job) = self.jobs.get_mut(&key) {
                job.is_freed = true;
                self.ready.push_back(key);
            }
        }
    }

    /// Updates the previous binding in [`Stage::Opening`] when that binding is given the temporary number `no`.
    pub(super) fn numbered(&mut self, key: &Key, no: TerminalNo) {
        if let Some(Job { stage: Stage::Opening(Some((who, _))), .. }) = self.jobs.get_mut(key) {
            *who = Who::Numbered(no);
        }
    }

    pub(super) fn finish(&mut self, key: &Key) -> Option<Job> {
        let job = self.jobs.remove(key)?;
        if let Stage::TakingOver { epoch, .. } = job.stage {
            self.taking_over.remove(&epoch);
        }
        Some(job)
    }

    pub(super) fn next_epoch(&mut self, term: u64) -> Epoch {
        self.epoch_counter += 1;
        Epoch { term, counter: self.epoch_counter }
    }

    /// Takes one turn's batch of the Binds whose wait may have ended.
    pub(super) fn next_turn(&mut self) -> Vec<Key> {
        let some = self.ready.len().min(ADVANCED_TOGETHER_MAX);
        self.ready.drain(..some).collect()
    }

    pub(super) fn wants_turn(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Records that session requests are being held back because too many session writes are uncommitted. This extends
    /// the waits of takeovers.
    pub(super) fn extend_takeovers(&mut self, now: Now) {
        self.takeovers_extended_until_ms = now.mono_ms + TAKEOVER_WAIT_MS;
    }

    /// Ends the waits for takeovers and receipts that have timed out. The terminal may then receive its pushes in
    /// flight twice.
    pub(super) fn expire_waits(&mut self, now: Now) {
        for (key, job) in &mut self.jobs {
            if job.deadline_ms > now.mono_ms {
                continue;
            }
            let own = job.bind_request.edge;
            let lacks = |&(edge, seq): &(NodeId, u64)| {
                edge == own && self.receipts.get(&own).is_some_and(|it| it.applied < seq)
            };
            job.overlaps = match &job.stage {
                Stage::TakingOver { from, .. }
                    if now.mono_ms < job.deadline_ms + TAKEOVER_DRAIN_MAX_MS - TAKEOVER_WAIT_MS
                        && (now.mono_ms < self.takeovers_extended_until_ms
                            || self.receipts.get(from).is_some_and(|edge| edge.publishes.is_busy(now))) =>
                {
                    continue;
                }
                Stage::TakingOver { from, epoch } => {
                    self.taking_over.remove(epoch);
                    *from == own
                }
                Stage::AwaitingReceipts(waits) if !waits.is_empty() => waits.iter().any(lacks),
                _ => continue,
            };
            job.stage = Stage::AwaitingReceipts(Vec::new());
            job.has_timed_out = true;
            self.ready.push_back(key.clone());
        }
    }

    pub(super) fn edge_greeted(&mut self, node: NodeId) {
        self.receipts.entry(node).or_default();
    }

    /// Resets an edge's progress for a new link. `applied` is the sequence number of its last applied receipts. It may
    /// be lower than before, because a new incarnation numbers its receipts from the start.
    pub(super) fn edge_welcomed(&mut self, node: NodeId, applied: u64) {
        let progress = self.receipts.entry(node).or_default();
        (progress.applied, progress.publishes) = (applied, PublishLane::default());
        self.receipts_applied(node, applied);
    }

    pub(super) fn publish_received(&mut self, node: NodeId, seq: u64) {
        if let Some(Progress { publishes, .. }) = self.receipts.get_mut(&node) {
            publishes.received = publishes.received.max(seq);
        }
    }

    pub(super) fn publish_answered(&mut self, now: Now, node: NodeId, seq: u64) {
        if let Some(Progress { publishes, .. }) = self.receipts.get_mut(&node) {
            (publishes.answered, publishes.answered_at_ms) = (publishes.answered.max(seq), Some(now.mono_ms));
        }
    }

    /// Records that an edge's receipts are applied up to `upto`, and queues the Binds that waited for them.
    pub(super) fn receipts_applied(&mut self, node: NodeId, upto: u64) {
        let Some(receipts) = self.receipts.get_mut(&node) else { return };
        receipts.applied = receipts.applied.max(upto);
        let later = receipts.awaited.split_off(&(receipts.applied + 1));
        self.ready.extend(std::mem::replace(&mut receipts.awaited, later).into_values().flatten());
    }

    /// Ends all waits for an edge that has lost its link.
    pub(super) fn edge_unlinked(&mut self, lost: NodeId) {
        for (key, job) in &mut self.jobs {
            match &mut job.stage {
                Stage::TakingOver { from, epoch } if *from == lost => {
                    self.taking_over.remove(epoch);
                    job.stage = Stage::Interrupted;
                }
                Stage::AwaitingReceipts(waits) if waits.iter().any(|(edge, _)| *edge == lost) => {
                    waits.retain(|(edge, _)| *edge != lost);
                }
                _ => continue,
            }
            self.ready.push_back(key.clone());
        }
        if let Some(receipts) = self.receipts.get_mut(&lost) {
            receipts.awaited.clear();
        }
    }

    pub(super) fn edge_ended(&mut self, node: NodeId) {
        self.receipts.remove(&node);
    }
}
