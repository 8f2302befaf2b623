//! Collects the results of wakes as sets, until the sender's next log entry records them.

use std::collections::BTreeMap;

use cluster_proto::{
    PushId, TerminalNo, TerminalSet,
    wake::{Attempt, AttemptResult, Mark, Service, Unwakeable, WakeChange},
};
use wake::Verdict;

#[derive(Debug, Default)]
pub(super) struct Results(BTreeMap<PushId, OfJob>);

#[derive(Debug, Default)]
struct OfJob {
    marked: BTreeMap<Mark, TerminalSet>,
    accepted: BTreeMap<Service, TerminalSet>,
    native: TerminalSet,
    unclaimed: TerminalSet,
    addresses: Vec<AttemptResult>,
}

impl Results {
    pub(super) fn mark(&mut self, job: PushId, no: TerminalNo, mark: Mark) {
        self.0.entry(job).or_default().marked.entry(mark).or_default().insert(no);
    }

    pub(super) fn accepted_by(&mut self, job: PushId, no: TerminalNo, service: Service) {
        self.0.entry(job).or_default().accepted.entry(service).or_default().insert(no);
    }

    pub(super) fn sent_natively(&mut self, job: PushId, no: TerminalNo) {
        self.0.entry(job).or_default().native.insert(no);
    }

    pub(super) fn unclaim(&mut self, job: PushId, no: TerminalNo) {
        self.0.entry(job).or_default().unclaimed.insert(no);
    }

    /// Adds what a verdict means for the claim and the address.
    pub(super) fn add_verdict(&mut self, job: PushId, attempt: Attempt, verdict: Verdict, now_ms: u64) {
        let address = match verdict {
            Verdict::Accepted | Verdict::Failed(Unwakeable::NoResponse) => return,
            Verdict::Failed(Unwakeable::AddressGone) => Some(AttemptResult::Gone(attempt)),
            Verdict::Failed(Unwakeable::AddressRejected) => Some(AttemptResult::Rejected(attempt)),
            other => other
                .shared_wait()
                .map(|wait| AttemptResult::BackOff(attempt, now_ms + wait.as_millis() as u64)),
        };
        if !matches!(verdict, Verdict::Unknown(_)) {
            self.unclaim(job, attempt.no);
        }
        self.0.entry(job).or_default().addresses.extend(address);
    }

    pub(super) fn take(&mut self) -> Vec<WakeChange> {
        let record = |(job, OfJob { marked, accepted, native, unclaimed, addresses })| {
            let marked = marked.into_iter().map(|(mark, terminals)| AttemptResult::Marked(mark, terminals));
            let accepted = accepted
                .into_iter()
                .map(|(service, terminals)| AttemptResult::AcceptedBy(service, terminals));
            let unclaimed = (!unclaimed.is_empty()).then_some(AttemptResult::Unclaimed(unclaimed));
            let native = (!native.is_empty()).then_some(AttemptResult::SentNatively(native));
            WakeChange::Record(
                job,
                marked.chain(accepted).chain(native).chain(unclaimed).chain(addresses).collect(),
            )
        };
        std::mem::take(&mut self.0).into_iter().map(record).collect()
    }
}
