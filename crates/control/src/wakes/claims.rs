//! Turns the schedule's batches into claims, and committed claims into wakes.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{
    PushId, TerminalNo, TerminalSet,
    wake::{AddressRow, Attempt, Mark, Unwakeable, WakeChange},
};
use roaring::RoaringBitmap;
use tables::Applied;
use wake::{Content, Envelope, schedule::Batch};

use super::{Ticket, Wake, WakeSender};

/// How soon a wake is tried again that waits for another with its collapse key.
const COLLAPSE_RETRY_MS: u64 = 100;

#[derive(Debug)]
pub(super) struct Claim {
    batch: Batch,
    content: Arc<Content>,
    /// What each terminal gets instead, if `content` is a template.
    filled: BTreeMap<TerminalNo, Arc<Content>>,
    collapse_key: Option<Arc<str>>,
    with_message: TerminalSet,
    /// The highest version among the addresses. One that is registered later may belong to the next user.
    newest_address: u64,
}

impl Claim {
    pub(super) fn change(&self) -> WakeChange {
        WakeChange::Claim {
            job: self.batch.job.id,
            with_message: self.with_message.clone(),
            with_signal: TerminalSet::from(self.batch.terminals.clone()) - &self.with_message,
        }
    }
}

impl WakeSender {
    /// Takes the results of the last round's commands, and returns the wakes to send.
    pub fn committed(&mut self, applied: Vec<Applied>) -> Vec<Wake> {
        let claimed = |applied| if let Applied::Claimed(set) = applied { Some(set) } else { None };
        let claims =
            std::mem::take(&mut self.claims).into_iter().zip(applied.into_iter().filter_map(claimed));
        claims.flat_map(|(claim, claimed)| self.wakes(&claim, &claimed)).collect()
    }

    /// Adds a claim for those terminals of a batch that need not wait.
    pub(super) fn prepare(&mut self, mut batch: Batch) {
        let Some(content) = self.content(batch.job.id).map(Arc::new) else {
            return self.schedule.release(&batch, RoaringBitmap::new(), &batch.terminals);
        };
        let collapse_key = content.envelope.collapse_key.as_deref().map(Arc::from);
        // Quiet hours may have begun since these terminals were routed. Routing them again holds them.
        let quiet = self.quiet_among(batch.job, &batch.terminals.clone().into());
        if !quiet.is_empty() {
            self.schedule.postpone(&mut batch, quiet.into_bitmap(), 0);
        }
        let (mut with_message, mut unfit) = (TerminalSet::new(), RoaringBitmap::new());
        let (mut newest_address, mut filled) = (0, BTreeMap::new());
        for (no, row) in self.tables.wake_addresses(self.app, batch.terminals.iter().map(TerminalNo)) {
            newest_address = newest_address.max(row.version);
            let own = match content.envelope.message.is_template() {
                true => content
                    .filled(&self.tables.tags_of(no), &row.address)
                    .map(|own| &**filled.entry(no).or_insert(Arc::new(own))),
                false => Some(&*content),
            };
            if own.is_none_or(|own| !own.is_fit_for(&row.address)) {
                unfit.insert(no.0);
                self.results.mark(batch.job.id, no, Mark::Unwakeable(Unwakeable::MessageRejected));
            } else if let Some(until_ms) = self.waits_until(no, &row, collapse_key.as_ref()) {
                self.schedule.postpone(&mut batch, [no.0].into(), until_ms);
            } else if own.is_some_and(|own| own.has_message_for(&row.address)) {
                with_message.insert(no);
            }
        }
        if !unfit.is_empty() {
            self.schedule.release(&batch, RoaringBitmap::new(), &unfit);
            batch.terminals -= unfit;
        }
        if !batch.terminals.is_empty() {
            self.claims.push(Claim { batch, content, filled, collapse_key, with_message, newest_address });
        }
    }

    /// Reads the addresses again, so that a logout or revocation that precedes the claim in the log stops the wake.
    fn wakes(&mut self, claim: &Claim, claimed: &TerminalSet) -> Vec<Wake> {
        let Claim { batch, content, filled, collapse_key, newest_address, .. } = claim;
        let mut unsent = claimed.clone();
        let quiet = self.quiet_among(batch.job, claimed);
        let mut wakes = Vec::new();
        for (no, row) in self.tables.wake_addresses(self.app, claimed.iter()) {
            let Ok(account) = self.account_for(&row) else { continue };
            let content = filled.get(&no).unwrap_or(content);
            let is_as_claimed = !content.envelope.message.is_template()
                && row.version <= *newest_address
                && wake::destination(&row.address.target) == *batch.destination;
            if !is_as_claimed
                || quiet.contains(no)
                || self.waits_until(no, &row, collapse_key.as_ref()).is_some()
            {
                continue;
            }
            unsent.remove(no);
            self.collapsing.extend(collapse_key.clone().map(|key| (no, key)));
            let ticket = Ticket {
                attempt: Attempt { no, address: row.version, account },
                service: row.address.target.service(),
                destination: Arc::clone(&batch.destination),
                job: batch.job,
                collapse_key: collapse_key.clone(),
                is_repetition: self.schedule.is_repetition(batch.job, no),
                is_native: row.address.is_native(),
            };
            wakes.push(Wake { ticket, address: row, content: Arc::clone(content) });
        }
        unsent.iter().for_each(|no| self.results.unclaim(batch.job.id, no));
        self.schedule.release(batch, unsent.into_bitmap(), &(&batch.terminals - &*claimed.bitmap()));
        wakes
    }

    fn waits_until(&self, no: TerminalNo, row: &AddressRow, collapse_key: Option<&Arc<str>>) -> Option<u64> {
        let back_off =
            row.back_off.filter(|it| it.until_ms > self.now_ms && self.account_for(row) == Ok(it.account));
        let is_collapsing = collapse_key.is_some_and(|key| self.collapsing.contains(&(no, Arc::clone(key))));
        back_off.map(|it| it.until_ms).or(is_collapsing.then_some(self.now_ms + COLLAPSE_RETRY_MS))
    }

    fn content(&self, wave: PushId) -> Option<Content> {
        let (_, id) = self.tables.app_and_own_id(wave)?;
        let push = self.tables.push(wave)?;
        let envelope = Envelope {
            id: self.tables.shown_as(wave)?,
            wave,
            time_ms: self.tables.released_at_ms(wave)?,
            expires_at_ms: self.tables.true_ms(push.expires_at_ms),
            urgent: push.options.urgent,
            collapse_key: push.options.collapse_key,
            message: push.message,
        };
        let content = Content::new(envelope, self.tables.wake_status(id).options?);
        Some(content.with(self.tables.wake_overrides(id), self.tables.category(id)))
    }
}
