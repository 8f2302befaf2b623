//! Runs the proposer without Raft, for `make bench-guard`.

use futures_util::{FutureExt as _, future::BoxFuture};
use tables::Applied;

use crate::{
    Command,
    proposal::Proposal,
    proposer::{Log, Outcome, Proposer, Refused},
};

/// A log that only decodes each entry.
struct Decoding;

impl Log for Decoding {
    async fn submit(&self, proposal: Proposal, _: usize) -> BoxFuture<'static, Outcome> {
        let results = proposal.decode().map(|batch| vec![Applied::Done; batch.commands.len()]);
        std::future::ready(results.map_err(|_| Refused::Unknown(crate::NoResult::LeaderLost))).boxed()
    }

    async fn now_ms(&self) -> u64 {
        0
    }
}

/// Proposes each command in a call of its own, and returns how many calls succeeded.
#[doc(hidden)]
pub fn propose_without_raft(commands: &[Command]) -> usize {
    let (proposer, task) = Proposer::new(Decoding);
    let calls: Vec<_> = commands.chunks(1).map(|command| proposer.propose(command)).collect();
    drop(proposer);
    task.now_or_never();
    calls.into_iter().filter_map(|call| call.now_or_never()?.ok()).count()
}
