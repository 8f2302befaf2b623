//! Keeps the order of deliveries around a push that is dropped because the rules deny it or it is too large (I12).
//!
//! Later pushes wait until the receipt of the drop is committed. If the edge were lost before that, the
//! dropped push would still be owed. The next connection might be allowed to receive it, and would get it
//! after the later pushes.

use cluster_proto::{DropReason, EdgeMs, Outcome, PushId, PushKind};

use super::{
    Context, Live,
    flush::{is_forbidden, len_min},
    live::AwaitedReceipts,
    live::push_receipt,
};
use crate::mqtt::{
    action::{Action, MessageHandle},
    deliveries::{Origin, Waiting},
};

impl<M: MessageHandle> Live<M> {
    #[inline]
    pub(super) fn awaits_drop(&self, waiting: &Waiting<M>) -> bool {
        let push = waiting.queued.head.id();
        self.skipped.as_ref().is_some_and(|skipped| skipped.first < push && !push.is_retained())
    }

    /// Emits the `Dropped` receipt for a push that has left the queue and is not for a share. If a later
    /// connection could still be owed the push, later pushes wait for the commit of that receipt.
    #[cold]
    pub(super) fn skip(
        &mut self,
        cx: &Context,
        (push, kind): (PushId, PushKind),
        reason: DropReason,
        now_ms: EdgeMs,
        out: &mut Vec<Action<M>>,
    ) {
        push_receipt(push, None, Outcome::Dropped(reason), out);
        // No commit is awaited for a retained message, which has no receipt, or for a topic push of a
        // non-persistent session, which no later connection is owed.
        if push.is_retained() || (kind == PushKind::Topic && !self.is_persistent()) {
            return;
        }
        // Also drop the queued pushes that would be dropped in their turn, so that one commit covers them
        // all.
        let doomed: Vec<_> = (self.deliveries.queue.iter())
            .filter(|waiting| !waiting.is_expired(now_ms))
            .filter_map(|waiting| Some((waiting.queued.head.id(), self.reason_to_skip(cx, waiting)?)))
            .collect();
        let mut first = self.skipped.as_ref().map_or(push, |skipped| skipped.first.min(push));
        for (push, reason) in doomed {
            self.deliveries.unqueue(push, None);
            push_receipt(push, None, Outcome::Dropped(reason), out);
            first = first.min(push);
        }
        let request = self.requests.next();
        self.skipped =
            Some(Box::new(AwaitedReceipts { request, first, delays_pull: self.is_pull_delayed() }));
        out.push(Action::AwaitReceipts(request));
    }

    fn reason_to_skip(&self, cx: &Context, waiting: &Waiting<M>) -> Option<DropReason> {
        let is_plain =
            waiting.origin == Origin::Push && waiting.packet_id.is_none() && waiting.share().is_none();
        let message = waiting.queued.message.as_ref().filter(|_| is_plain && !cx.awaits_permissions)?;
        if is_forbidden(cx, message.message(), waiting.queued.marked) {
            return Some(DropReason::Refused);
        }
        // By the time the push is written, a Topic Alias may replace its topic.
        let saved = if self.alias_maximum > 0 { message.message().topic.len() } else { 0 };
        (len_min(cx, message, waiting) - saved > self.packet_len_max as usize).then_some(DropReason::TooLarge)
    }
}
