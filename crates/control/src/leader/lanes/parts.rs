//! Divides a bundle whose topics have too many subscribers for one log entry, and joins the results of its parts.

use std::collections::BTreeMap;

use cluster_proto::{
    Level,
    command::{AcceptBundle, BundlePart},
    link::Origin,
};
use raft_store::{Command, CommandBody};
use tables::Applied;

use super::give_up_link;
use crate::leader::{
    context::Context,
    event::{Answer, LinkId},
    output::{PublishingBundle, Waiting},
};

/// The results so far of the divided bundles that are being committed, by link and sequence number.
#[derive(Debug, Default)]
pub(in crate::leader) struct Parts(BTreeMap<(LinkId, u64), Vec<Applied>>);

impl Parts {
    /// Returns the command with the rest of the bundle, which usually is all of it.
    pub(super) fn propose_all_but_last(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        origin: Origin,
        whole: AcceptBundle,
    ) -> CommandBody {
        let starts = starts_of_later_parts(cx, &whole);
        if starts.is_empty() {
            return CommandBody::AcceptBundle(whole);
        }
        self.0.insert((link, origin.seq), Vec::new());
        let heads: Vec<_> = whole.pushes.heads().collect();
        let indexes: Vec<_> = (0..u64::BITS as u8).filter(|index| whole.refused >> index & 1 == 0).collect();
        let part = |start: usize, end: usize| {
            let from = start.checked_sub(1).map_or(0, |previous| indexes[previous] + 1);
            let pushes = whole.pushes.select((start..end).map(|at| (at, heads[at].clone())));
            let bundle = AcceptBundle { pushes, refused: whole.refused, category: None, sender: None };
            CommandBody::AcceptPart(BundlePart { from, is_last: end == heads.len() }, bundle)
        };
        let mut start = 0;
        for end in starts {
            let command = Command { origin: Some(origin), body: part(start, end) };
            cx.out.propose(command, Waiting::PublishedPart(link, origin.seq));
            start = end;
        }
        part(start, heads.len())
    }

    /// Keeps the results of a part other than the last.
    pub(in crate::leader) fn answered(
        &mut self,
        cx: &mut Context,
        (link, seq): (LinkId, u64),
        result: Answer,
    ) {
        match result {
            Ok(Applied::Bundle(results)) => {
                _ = self.0.entry((link, seq)).and_modify(|all| all.extend(results))
            }
            Ok(Applied::Duplicate) => {}
            _ => give_up_link(cx, link, &result),
        }
    }

    /// Returns the result of a whole bundle from that of its last command. If any message was decided by an earlier
    /// proposal, the bundle counts as a duplicate, for which the tables know the refused messages.
    pub(in crate::leader) fn join(&mut self, bundle: &PublishingBundle, last: Answer) -> Answer {
        let earlier = self.0.remove(&(bundle.link, bundle.seq));
        let Ok(Applied::Bundle(mut results)) = last else { return last };
        results.splice(..0, earlier.into_iter().flatten());
        let proposed = bundle.messages.heads().filter(|message| message.refused.is_none()).count();
        let is_new = results.len() == proposed && !results.contains(&Applied::Duplicate);
        Ok(if is_new { Applied::Bundle(results) } else { Applied::Duplicate })
    }
}

/// Returns the positions in `whole.pushes` at which the second and later parts begin.
fn starts_of_later_parts(cx: &Context, whole: &AcceptBundle) -> Vec<usize> {
    let (mut starts, mut weight) = (Vec::new(), 0);
    if cx.tables.level() < Level::V0_4 {
        return starts;
    }
    let (weight_max, mut previous) = (cx.tables.bundle_weight_max(), None);
    for (at, (_, message)) in whole.pushes.iter().enumerate() {
        let topic = (message.app(), message.topic());
        previous.take_if(|(other, _)| *other != topic);
        let (_, more) =
            *previous.get_or_insert_with(|| (topic, cx.tables.weight_of_topic(topic.0, topic.1).max(1)));
        if at > 0 && weight + more > weight_max {
            starts.push(at);
            weight = 0;
        }
        weight += more;
    }
    starts
}
