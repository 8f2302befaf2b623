//! Decides which wakes of one app are sent, during one term. The only I/O is reading the tables.
//!
//! Each round commits one log entry with the results so far and the next claims, and then sends what was claimed. So no
//! message leaves before its claim is durable, and no more than [`wake::schedule::IN_FLIGHT_MAX`] results are unrecorded.
//!
//! - `claims`: turns the schedule's batches into claims, and committed claims into wakes.
//! - `held`: keeps the wakes that wait for the end of quiet hours.
//! - `placement`: decides which node sends each wake, and `assignments` is the other nodes' side of that.
//! - `results`: collects what the next log entry records.

pub(crate) mod assignments;
mod claims;
mod held;
pub(crate) mod placement;
mod results;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use cluster_proto::{
    AppId, NodeId, PushId, TerminalNo, TerminalSet,
    wake::{AddressRow, Attempt, Mark, Service, Unwakeable, WakeAppRow, WakeChange},
};
use raft_store::{Command, CommandBody};
use roaring::RoaringBitmap;
use tables::Tables;
use wake::{
    Content, Response, Verdict,
    schedule::{Batch, JobKey, LOST, Schedule},
};

use self::{claims::Claim, held::HeldJobs, results::Results};

const JOBS_PER_ROUND: usize = 1_024;
const ROUTED_PER_ROUND: u64 = 4_096;
const SWEEP_EVERY_MS: u64 = 1_000;
const JOBS_PER_SWEEP: usize = 4_096;

/// An attempt to make now.
#[derive(Debug)]
pub struct Wake {
    /// Must be passed to [`WakeSender::respond`].
    pub ticket: Ticket,
    /// The address to send the wake to.
    pub address: AddressRow,
    /// The wake's content.
    pub content: Arc<Content>,
}

/// Names an attempt in flight.
#[derive(Debug)]
pub struct Ticket {
    /// The terminal, and the versions of its address and of the account.
    pub attempt: Attempt,
    /// The address's service.
    pub service: Service,
    /// The push or wave.
    pub job: JobKey,
    destination: Arc<str>,
    collapse_key: Option<Arc<str>>,
    /// An earlier attempt had no response.
    is_repetition: bool,
    is_native: bool,
}

/// The outcome of an attempt.
#[derive(Debug)]
pub enum WakeOutcome {
    /// The attempt was made.
    Responded(Response),
    /// This node has certainly not sent the wake, and another node may.
    NotSent(NodeId),
    /// This node may have sent the wake, but its result will never arrive.
    Lost(NodeId),
}

/// The state machine that sends an app's wakes. It runs on log time.
#[derive(Debug)]
pub struct WakeSender {
    tables: Tables,
    app: AppId,
    settings: WakeAppRow,
    schedule: Schedule,
    held: HeldJobs,
    /// When the last round began.
    now_ms: u64,
    /// All jobs up to this id have entered the schedule.
    loaded_upto: PushId,
    sweep_at_ms: u64,
    /// The claims that are being committed.
    claims: Vec<Claim>,
    /// The collapse keys in flight. A service keeps the wake that arrives last, so the next one waits for the response.
    collapsing: BTreeSet<(TerminalNo, Arc<str>)>,
    /// Without a verdict if the result is lost.
    responses: Vec<(Ticket, Option<Verdict>)>,
    results: Results,
}

impl WakeSender {
    /// Continues where the tables say that the last leader stopped.
    pub fn new(tables: Tables, app: AppId) -> Self {
        let settings = tables.wake_settings(app);
        let mut schedule = Schedule::with_pauses(&settings.pauses);
        schedule.set_channels(settings.services.iter().flat_map(|(row, _)| row.channels()));
        Self {
            tables,
            app,
            schedule,
            settings,
            held: HeldJobs::default(),
            now_ms: 0,
            loaded_upto: PushId(0),
            sweep_at_ms: 0,
            claims: Vec::new(),
            collapsing: BTreeSet::new(),
            responses: Vec::new(),
            results: Results::default(),
        }
    }

    /// Returns the settings that the last round used.
    pub fn settings(&self) -> &WakeAppRow {
        &self.settings
    }

    /// Returns how many wakes are queued or in flight.
    pub fn waiting(&self) -> u64 {
        self.schedule.waiting()
    }

    /// Returns whether [`Self::load_jobs`] has work to do.
    pub fn has_new_jobs(&mut self) -> bool {
        // Quiet hours depend on the time, which is unknown until the first round.
        if self.now_ms == 0 && self.tables.has_quiet_hours() {
            return false;
        }
        let last_push = self.tables.applied().last_push;
        if last_push <= self.loaded_upto || !self.schedule.has_room() {
            return false;
        }
        let has_jobs = !self.tables.wake_jobs(self.app, self.loaded_upto, 1).is_empty();
        if !has_jobs {
            self.loaded_upto = last_push;
        }
        has_jobs
    }

    /// Adds new jobs to the schedule. `online` is `None` until every edge has resumed, when anybody may be connected.
    pub fn load_jobs(&mut self, online: Option<&TerminalSet>) {
        for job in self.tables.wake_jobs(self.app, self.loaded_upto, JOBS_PER_ROUND) {
            if !self.schedule.has_room() {
                break;
            }
            let key = JobKey::new(job.id, job.urgent);
            let all = self.hold_quiet(key, self.tables.to_wake(job.id));
            let connected = &all & online.unwrap_or(&all);
            let offline = all - &connected;
            self.schedule.add(key, offline.into_bitmap(), connected.into_bitmap(), job.grace_until_ms);
            self.loaded_upto = job.id;
        }
    }

    /// Ends the pause of a destination that has accepted a test.
    pub fn resume(&mut self, destination: &str) {
        self.schedule.resume_destination(destination);
    }

    /// Takes the result of an attempt, for the next round.
    pub fn respond(&mut self, ticket: Ticket, verdict: Verdict) {
        self.responses.push((ticket, Some(verdict)));
    }

    /// Like [`Self::respond`], for any outcome.
    pub fn end_attempt(&mut self, ticket: Ticket, outcome: &WakeOutcome) {
        match outcome {
            WakeOutcome::Responded(response) => self.respond(ticket, response.verdict),
            WakeOutcome::Lost(_) => self.responses.push((ticket, None)),
            WakeOutcome::NotSent(_) => self.take_back(ticket),
        }
    }

    /// The wake is claimed anew, so that a logout or recall meanwhile stops it.
    fn take_back(
        &mut self,
        Ticket { attempt: Attempt { no, .. }, job, destination, collapse_key, .. }: Ticket,
    ) {
        if let Some(key) = collapse_key {
            self.collapsing.remove(&(no, key));
        }
        self.results.unclaim(job.id, no);
        let batch = Batch { destination, job, terminals: [no.0].into() };
        self.schedule.release(&batch, batch.terminals.clone(), &RoaringBitmap::new());
    }

    /// Returns the commands of the next log entry, which are safe to repeat. If there are any, [`Self::committed`] must
    /// precede the next round.
    pub fn next_round(&mut self, now_ms: u64) -> Vec<Command> {
        self.now_ms = now_ms;
        self.reload_evicted();
        self.review_held();
        let previous = std::mem::replace(&mut self.settings, self.tables.wake_settings(self.app));
        self.collect();
        self.resume_replaced(&previous);
        self.route();
        if now_ms >= self.sweep_at_ms {
            self.sweep_at_ms = now_ms + SWEEP_EVERY_MS;
            self.schedule.sweep(JOBS_PER_SWEEP, |job| self.tables.is_job_live(job.id));
        }
        for batch in self.schedule.take_batches(now_ms) {
            self.prepare(batch);
        }
        self.changes().into_iter().map(|change| Command::own(CommandBody::Wake(change))).collect()
    }

    fn reload_evicted(&mut self) {
        for _ in 0..JOBS_PER_ROUND {
            let Some(job) = self.schedule.pop_evicted() else { return };
            // The tables return its held terminals too.
            self.held.jobs.remove(&job.id);
            self.schedule.add(job, self.tables.to_wake(job.id).into_bitmap(), RoaringBitmap::new(), 0);
        }
    }

    fn collect(&mut self) {
        for (ticket, response) in std::mem::take(&mut self.responses) {
            let Ticket { attempt, service, destination, job, collapse_key, is_native, .. } = ticket;
            let mut verdict = response.unwrap_or(LOST);
            if verdict.blames_address() && self.is_outdated(attempt) {
                verdict = Verdict::RetryAddress(Duration::ZERO);
            }
            if let Some(key) = collapse_key {
                self.collapsing.remove(&(attempt.no, key));
            }
            if matches!(verdict, Verdict::Accepted) {
                self.results.accepted_by(job.id, attempt.no, service);
                if is_native {
                    self.results.sent_natively(job.id, attempt.no);
                }
            }
            self.results.add_verdict(job.id, attempt, verdict, self.now_ms);
            let mark = match response {
                Some(_) => self.schedule.respond(&destination, job, attempt.no, verdict, self.now_ms),
                None => self.schedule.lose(&destination, job, attempt.no, self.now_ms),
            };
            if let Some(mark) = mark {
                self.results.mark(job.id, attempt.no, mark);
            }
        }
    }

    /// Returns whether the terminal can now be woken with another address or account than an attempt used.
    fn is_outdated(&self, attempt: Attempt) -> bool {
        self.tables.wake_addresses(self.app, [attempt.no]).pop().is_some_and(|(_, row)| {
            self.account_for(&row)
                .is_ok_and(|account| (row.version, account) != (attempt.address, attempt.account))
        })
    }

    /// Ends the pauses of the services whose accounts have changed.
    fn resume_replaced(&mut self, previous: &WakeAppRow) {
        for service in Service::ALL {
            if previous.version(service) != self.settings.version(service) {
                self.schedule.resume(service);
                self.schedule.set_channels(self.settings.services.iter().flat_map(|(row, _)| row.channels()));
            }
        }
    }

    /// Queues terminals at their destinations, and marks those that have none.
    fn route(&mut self) {
        for (job, terminals) in self.schedule.take_unrouted(self.now_ms, ROUTED_PER_ROUND) {
            // Most connected terminals have acknowledged by the end of their grace period.
            let lacking = self.hold_quiet(job, self.tables.to_wake_among(job.id, &terminals));
            let mut addresses = self.tables.wake_addresses(self.app, lacking.iter()).into_iter().peekable();
            let mut done = terminals.len();
            for no in lacking.iter() {
                let row = addresses.next_if(|(of, _)| *of == no).ok_or(Unwakeable::NoAddress);
                match row.and_then(|(_, row)| self.account_for(&row).map(|_| row.address.target)) {
                    Ok(target) => {
                        let destination = wake::destination(&target);
                        self.schedule.route(job, no, target.service(), &destination, self.now_ms);
                        done -= 1;
                    }
                    Err(reason) => self.results.mark(job.id, no, Mark::Unwakeable(reason)),
                }
            }
            self.schedule.complete(job, done);
        }
    }

    /// Returns the version of the account that can wake an address.
    fn account_for(&self, row: &AddressRow) -> Result<u64, Unwakeable> {
        let version = self.settings.version_for(&row.address.target).ok_or(Unwakeable::NoService)?;
        if row.suspended_for == Some(version) { Err(Unwakeable::AddressRejected) } else { Ok(version) }
    }

    /// Results come first, because a refused attempt must lose its claim before it is claimed again.
    fn changes(&mut self) -> Vec<WakeChange> {
        let mut changes = self.results.take();
        let pauses = self.schedule.pauses(self.now_ms);
        if pauses != self.settings.pauses && self.tables.has_app(self.app) {
            changes.push(WakeChange::SetPauses(self.app, pauses));
        }
        let mut finished: Vec<_> = self.schedule.take_finished().iter().map(|job| job.id).collect();
        finished.retain(|job| !self.held.jobs.contains_key(job));
        finished.append(&mut self.held.ended);
        if !finished.is_empty() {
            changes.push(WakeChange::Finish(self.app, finished));
        }
        changes.extend(self.claims.iter().map(Claim::change));
        changes
    }
}
