//! Splits the leader's deliveries and withdrawals among the shards, and converts their times to the edge's clock.

use cluster_proto::{
    Assignment, Outcome, PushId, TerminalSet,
    bundle::Bundle,
    link::{
        AssignedPush, DirectPush, DirectPushes, Owed, OwedMany, OwedPush, PushDelivery, PushMetadata,
        SharedDelivery, SharedInFlight, Timing,
    },
};
use fabric_core::mqtt::{MessageHandle as _, Queued, Shared};

use super::{bindings::Bindings, context::Context, link::Link, mutes::Mutes, payloads::Payloads};
use crate::{
    codec::Outgoing,
    interest::TopicHashes,
    messages::{BundleTimes, DirectPart, OwedPart, PushPart, ShardDelivery, ToShard},
    metadata::Carried,
    timing::Stamp,
};

/// See [`cluster_proto::link::Deliver::Metadata`].
type Metadata = [(PushId, PushMetadata)];

pub(super) struct Deliverer<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) link: &'a mut Link,
    pub(super) bindings: &'a Bindings,
    pub(super) payloads: &'a mut Payloads,
    pub(super) mutes: &'a mut Mutes,
}

impl Deliverer<'_> {
    pub(super) fn push(&mut self, delivery: PushDelivery, timing: Option<Timing>, metadata: &Metadata) {
        let clock = self.link.machine.leader_clock();
        let head = clock.edge_head(delivery.head());
        let stamp = timing.map(|timing| Stamp::new(clock.edge_ms(timing.accepted_at_ms), timing.trace));
        let PushDelivery { targets, targets_marked, best_effort, message, .. } = delivery;
        let message = message.or_else(|| Some(self.payloads.cache.get(head.id())?.message().clone()));
        // Do not cache a push to one terminal. It is needed again only after a reconnect, and would evict
        // payloads that many terminals need.
        let message = message.map(|message| match targets.len() {
            1 => Outgoing::stamped(message, stamp.clone()),
            _ => self.payloads.keep(head.id(), message, stamp.clone()),
        });
        let muted = self.mutes.take(head.id());
        let other_audience = self.mutes.take_other_audience(head.id());
        let hashes = message.as_ref().and_then(|message| TopicHashes::of(message.message()));
        // A large message is sent to the shard separately, like a fetched one. A session then keeps it in
        // memory only if it is the next to be written.
        let is_large = message.as_ref().is_some_and(|message| message.message().is_large());
        for (shard, targets) in (0u16..).zip(self.bindings.split(&targets)) {
            let may_match = || self.cx.shared.interest(shard).may_match(hashes.as_ref());
            if targets.is_empty() && !(best_effort && may_match()) {
                continue;
            }
            if message.is_none() {
                self.payloads.fetch(self.cx, self.link, head.id(), shard, stamp.clone());
            }
            let marked = &targets_marked & &targets;
            let part = PushPart {
                head,
                targets,
                marked,
                best_effort,
                muted: muted.clone(),
                other_audience: other_audience.clone(),
                message: message.as_ref().filter(|_| !is_large).cloned(),
                metadata: Carried::find(metadata, head.id()),
            };
            self.send(shard, ShardDelivery::Push(part));
            if is_large {
                self.cx.ports.push(shard, ToShard::Payload(head.id(), message.clone()));
            }
        }
    }

    pub(super) fn bundle(
        &mut self,
        DirectPushes { accepted_at_ms, pushes }: &DirectPushes,
        ahead_ms: Option<i64>,
    ) {
        let clock = self.link.machine.leader_clock();
        let times = BundleTimes {
            accepted_ms: clock.edge_ms(*accepted_at_ms),
            accepted_in_log: *accepted_at_ms,
            ahead_ms,
        };
        let mut by_shard: Vec<_> = (0..self.cx.ports.len()).map(|_| Vec::new()).collect();
        let has_best_effort =
            (0u16..).zip(&by_shard).any(|(shard, _)| self.cx.shared.interest(shard).has_best_effort());
        for (index, (push, message)) in pushes.iter().enumerate() {
            let DirectPush { target, marked, best_effort, expires_at_ms: expires_in_log, .. } = *push;
            let (head, own) = (clock.edge_head(push.head()), self.bindings.shard_of(target));
            let hashes =
                (best_effort && has_best_effort).then(|| TopicHashes::at(message.app(), message.topic()));
            for (shard, parts) in (0u16..).zip(&mut by_shard) {
                let target = (own == Some(shard)).then_some(target);
                if target.is_some()
                    || (hashes.is_some() && self.cx.shared.interest(shard).may_match(hashes.as_ref()))
                {
                    parts.push((index, DirectPart { head, expires_in_log, target, marked, best_effort }));
                }
            }
        }
        for (shard, parts) in (0u16..).zip(by_shard).filter(|(_, parts)| !parts.is_empty()) {
            self.send(shard, ShardDelivery::Bundle(times, pushes.select(parts)));
        }
    }

    pub(super) fn owed(&mut self, Owed { no, epoch, pushes, live }: Owed, metadata: &Metadata) {
        // Drop the page if the terminal has disconnected. Its next connection pulls what is still owed.
        let Some(shard) = self.bindings.shard_of(no) else { return };
        let pushes = pushes.into_iter().map(|owed| self.owed_part(shard, &owed, metadata)).collect();
        self.send(shard, ShardDelivery::Owed { no, epoch, pushes, live });
    }

    pub(super) fn owed_many(&mut self, many: OwedMany, metadata: &Metadata) {
        let Some(pages) = many.pages() else {
            tracing::error!("the leader sent malformed pages of owed pushes; reconnecting to it");
            return self.link.machine.restart(self.cx.now_ms);
        };
        for (push, message) in many.messages {
            self.payloads.keep(push, message, None);
        }
        pages.into_iter().for_each(|page| self.owed(page, metadata));
    }

    fn owed_part(&mut self, shard: u16, owed: &OwedPush, metadata: &Metadata) -> OwedPart {
        let head = self.link.machine.leader_clock().edge_head(owed.head());
        let message = self.payloads.get(self.cx, self.link, head.id(), shard);
        OwedPart {
            head,
            marked: owed.marked,
            dup: owed.dup,
            message,
            metadata: Carried::find(metadata, head.id()),
        }
    }

    /// Makes these terminals pull what they are owed.
    pub(super) fn behind(&mut self, targets: &TerminalSet) {
        for (shard, part) in (0u16..).zip(self.bindings.split(targets)) {
            self.send(shard, ShardDelivery::Behind(part));
        }
    }

    pub(super) fn rewind(&mut self, targets: &TerminalSet) {
        let link = self.link.no();
        self.send_parts(targets, |part| ToShard::Deliver(link, ShardDelivery::Rewind(part)));
    }

    /// Passes a withdrawal to the shards of `targets`. The edge sends no receipt for a terminal that has disconnected,
    /// because it no longer knows whether the push was written. The leader later settles the push for that terminal.
    pub(super) fn withdraw(&mut self, push: PushId, targets: &TerminalSet) {
        let link = self.link.no();
        self.send_parts(targets, |part| ToShard::Deliver(link, ShardDelivery::Withdraw(push, part)));
    }

    pub(super) fn withdraw_on_resume(&mut self, push: PushId, targets: &TerminalSet) {
        self.send_parts(targets, |part| ToShard::Withdrawn(push, part));
    }

    fn send_parts(&mut self, targets: &TerminalSet, message: impl Fn(TerminalSet) -> ToShard) {
        for (shard, part) in (0u16..).zip(self.bindings.split(targets)) {
            if !part.is_empty() {
                self.cx.ports.push(shard, message(part));
            }
        }
    }

    pub(super) fn shared(&mut self, delivery: SharedDelivery, assignment: Option<Assignment>) {
        let head = self.link.machine.leader_clock().edge_head(delivery.head());
        let SharedDelivery { to, granted, dup, message, .. } = delivery;
        let message = message.map(|message| self.payloads.keep(to.push, message, None));
        let Some(shard) = self.bindings.shard_of(to.member) else {
            return self.link.machine.share_receipt(to.push, Outcome::returned(assignment), to.share);
        };
        let message = message.or_else(|| self.payloads.get(self.cx, self.link, to.push, shard));
        let shared = Some(Shared { share: to.share, granted, assignment });
        let queued = Queued { dup, shared, ..Queued::new(head, message) };
        self.send(shard, ShardDelivery::Shared(to.member, queued));
    }

    pub(super) fn shared_bundle(&mut self, pushes: &Bundle<AssignedPush>) {
        let mut by_shard: Vec<_> = (0..self.cx.ports.len()).map(|_| Vec::new()).collect();
        for (index, push) in pushes.heads().enumerate() {
            let AssignedPush { to, granted, dup, assignment, .. } = *push;
            let Some(shard) = self.bindings.shard_of(to.member) else {
                self.link.machine.share_receipt(to.push, Outcome::Returned(assignment), to.share);
                continue;
            };
            let head = self.link.machine.leader_clock().edge_head(push.head());
            let shared = Some(Shared { share: to.share, granted, assignment: Some(assignment) });
            let queued = Queued { dup, shared, ..Queued::new(head, None) };
            by_shard[usize::from(shard)].push((index, (to.member, queued)));
        }
        for (shard, parts) in (0u16..).zip(by_shard).filter(|(_, parts)| !parts.is_empty()) {
            self.send(shard, ShardDelivery::SharedBundle(pushes.select(parts)));
        }
    }

    /// Like [`Self::withdraw`], for a push that a member holds for its share.
    pub(super) fn withdraw_shared(&mut self, held: SharedInFlight, assignment: Option<Assignment>) {
        if let Some(shard) = self.bindings.shard_of(held.member) {
            self.send(shard, ShardDelivery::WithdrawShared(held, assignment));
        }
    }

    pub(super) fn reclaim(&mut self, held: SharedInFlight, assignment: Option<Assignment>) {
        if let Some(shard) = self.bindings.shard_of(held.member) {
            self.send(shard, ShardDelivery::Reclaim(held, assignment));
        }
    }

    fn send(&mut self, shard: u16, delivery: ShardDelivery) {
        self.cx.ports.push(shard, ToShard::Deliver(self.link.no(), delivery));
    }
}
