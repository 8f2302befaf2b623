//! Asks an edge to hold back the responses to messages that have found a subscriber's backlog full.
//!
//! The leader itself responds at once, so the edge's lane and its other publishers do not wait.

use std::collections::BTreeMap;

use cluster_proto::{
    PushId,
    link::{PublishOutcome, Published},
};
use tables::{Applied, FULL_DELAY_MS_MAX, Refusal};

use crate::leader::{
    context::Context,
    event::{Action, LinkId},
};

/// Tells the edge which responses to delay, and for how long. Must be called before the response is sent. `results` has
/// the result of each proposed message, with its index in the bundle.
pub(super) fn announce<'a>(
    cx: &mut Context,
    (link, seq): (LinkId, u64),
    results: impl Iterator<Item = (usize, &'a Applied)> + Clone,
) {
    let mut pushes = results.clone().filter_map(|(_, result)| new_push(result));
    let first = pushes.next();
    let delayed =
        first.map(|first| cx.tables.delays(first, pushes.last().unwrap_or(first))).unwrap_or_default();
    let mut by_delay = BTreeMap::<u16, u64>::new();
    for (index, result) in results {
        let ms = match result {
            // Without a delay, a publisher that ignores the refusal or reconnects would go on at full speed.
            Applied::Refused(Refusal::BacklogFull(_)) => Some(FULL_DELAY_MS_MAX),
            _ => delayed.iter().find(|(push, _)| Some(*push) == new_push(result)).map(|(_, ms)| *ms),
        };
        ms.into_iter().for_each(|ms| *by_delay.entry(ms).or_default() |= 1 << index);
    }
    // The edge uses only the first delay that it gets for a connection, so send the longest first.
    for (ms, messages) in by_delay.into_iter().rev() {
        let result = Ok(PublishOutcome::Delay { messages, ms });
        cx.out.push(Action::Published(link, Published { seq, result }));
    }
}

fn new_push(result: &Applied) -> Option<PushId> {
    match *result {
        Applied::Accepted { push, repeated: false, .. } => Some(push),
        _ => None,
    }
}
