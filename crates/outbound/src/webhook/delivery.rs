//! The task of one webhook. It reads new items, posts them, retries with backoff, and commits its cursor to the Raft log.

use std::{sync::Arc, time::Duration};

use cluster_proto::{Feature, fallback::FallbackChange};
use control::ControlHandle;
use fabric_core::link::backoff::Backoff;
use raft_store::{Command, CommandBody, MachineClock as _, Positions, SystemClock};
use tables::receipts::{Feed, StreamCursor};
use tokio::{sync::watch, time::Instant};

use super::{
    Hook, WebhookOptions, WebhookState, Webhooks,
    batch::{Batch, Oversized, Post},
    client::Answer,
    sign::Signer,
    source::Source,
};

/// Once something happened, what follows is gathered for so long.
const GATHER: Duration = Duration::from_millis(100);
/// A place is committed at most this often.
const COMMIT_EVERY: Duration = Duration::from_secs(1);
/// While items wait for their budget, it is checked this often, because a period ends without a log entry.
const BUDGET_CHECK_EVERY: Duration = Duration::from_secs(1);
/// Retries of a post that fails without a 413, before its size is suspected.
const RETRIES_UNCHANGED: u64 = 2;
/// The lowest default limit that we know of, which is that of AWS WAF.
const LEN_ACCEPTED_ANYWHERE: usize = 8 * 1024;

pub(super) struct Delivery {
    control: ControlHandle,
    webhooks: Arc<Webhooks>,
    hook: Hook,
    app_name: String,
    url: String,
    /// As of the current attempt.
    options: WebhookOptions,
    signer: Signer,
    source: Source,
    batch: Batch,
    positions: watch::Receiver<Positions>,
    state: WebhookState,
    backoff: Backoff,
    committed: StreamCursor,
    committed_at: Instant,
    /// The end of the `Retry-After` that an earlier task has recorded, in log time.
    not_before_ms: u64,
}

/// The delivery is over: the webhook wants nothing more, or this node cannot go on.
struct Over;

impl Delivery {
    /// `None` if the webhook was set anew or removed meanwhile.
    pub(super) fn new(
        control: &ControlHandle,
        webhooks: &Arc<Webhooks>,
        hook: Hook,
        generation: u64,
    ) -> Option<Self> {
        let tables = control.group().tables();
        let (app, feed) = hook;
        let record = tables.webhook(app, feed).filter(|record| record.generation == generation)?;
        let (_, app_name) = tables.apps().into_iter().find(|(of, _)| *of == app)?;
        let state = WebhookState::at(generation, record.cursor);
        let signer = Signer::of(&record);
        let options = webhooks.options.get();
        Some(Self {
            url: record.webhook.url.clone(),
            signer,
            positions: control.group().positions(),
            committed: record.cursor,
            committed_at: Instant::now(),
            not_before_ms: record.not_before_ms,
            control: control.clone(),
            webhooks: Arc::clone(webhooks),
            hook,
            batch: Batch::new(app_name.clone(), generation, record.cursor),
            source: Source::new(tables, record),
            app_name,
            state,
            backoff: backoff(&options),
            options,
        })
    }

    pub(super) async fn run(mut self) {
        tracing::info!(
            target: "api::webhook::delivery",
            app = self.app_name, "started posting {} to the webhook", self.hook.1
        );
        self.report();
        // The series exists before it grows, or an alert would miss the first item.
        self.skipped().increment(0);
        self.wait_for_recorded_delay().await;
        // The reason for stopping is logged where it occurs.
        while self.step().await.is_ok() {}
    }

    async fn wait_for_recorded_delay(&mut self) {
        // After a restart of all nodes, the log time lacks the downtime until the leader has established it.
        while self.not_before_ms > 0 && !self.control.group().knows_time() {
            tokio::time::sleep(GATHER).await;
        }
        let delay = Duration::from_millis(self.not_before_ms.saturating_sub(self.control.group().now_ms()));
        if !delay.is_zero() {
            self.back_off("the receiver has asked for a pause with Retry-After".to_owned(), delay).await;
        }
    }

    /// One post, or one wait for something to post.
    async fn step(&mut self) -> Result<(), Over> {
        // Marked before the tables are read, so that nothing in between is slept through.
        self.positions.borrow_and_update();
        if self.source.rewind_if_revocable(self.state.place) || self.batch.is_empty() {
            let start = self.source.place();
            self.batch.fill(start, self.source.read().await.map_err(|_| Over)?);
        }
        match self.batch.post() {
            Some(post) => self.deliver(&post).await?,
            None => {
                // Items that the webhook's filter excludes count as delivered.
                self.state = WebhookState::at(self.state.generation, self.source.place());
                self.backoff.reset();
                self.report();
                match self.room_in_budget() {
                    Some(room) if room > 0 && self.admit().await => {}
                    room => self.wait(room.map(|_| Instant::now() + BUDGET_CHECK_EVERY)).await?,
                }
            }
        }
        self.report();
        if self.state.place != self.committed && self.committed_at.elapsed() >= COMMIT_EVERY {
            self.commit(false).await;
        }
        Ok(())
    }

    /// Returns the room in the app's budget, if fallback items wait to be charged to it.
    fn room_in_budget(&self) -> Option<u64> {
        let (group, place) = (self.control.group(), self.state.place);
        (self.hook.1 == Feed::Fallback).then(|| group.tables().room_for_hand_overs(place, group.now_ms()))?
    }

    /// Charges the next items to the budget, and returns whether that was committed.
    async fn admit(&self) -> bool {
        let body = CommandBody::Fallback(FallbackChange::Admit(self.state.place));
        self.control.group().propose(Command::own(body)).await.is_ok()
    }

    /// Waits for a change of the tables, for the next commit of the place, or `until` that time.
    async fn wait(&mut self, until: Option<Instant>) -> Result<(), Over> {
        let commit_at = (self.state.place != self.committed).then(|| self.committed_at + COMMIT_EVERY);
        let due = commit_at.into_iter().chain(until).min();
        let timer = async {
            match due {
                Some(due) => tokio::time::sleep_until(due).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            moved = self.positions.changed() => {
                moved.map_err(|_| Over)?;
                tokio::time::sleep(GATHER).await;
            }
            () = timer => {}
        }
        Ok(())
    }

    /// Retries until the post is accepted, split or skipped. There is no limit: the place stays, and receipts that are
    /// removed meanwhile are posted coalesced.
    async fn deliver(&mut self, post: &Post) -> Result<(), Over> {
        loop {
            self.follow_options();
            let answer = match self.send(post).await {
                Answer::TooLarge(_) if self.batch.shrink() => return Ok(()),
                Answer::TooLarge(why) => self.skip_if_oversized(post, why).await,
                Answer::Failed(_) if self.may_be_too_large(post).await && self.batch.shrink() => {
                    return Ok(());
                }
                answer => answer,
            };
            match answer {
                Answer::Taken => {
                    self.state = WebhookState::at(self.state.generation, self.batch.advance());
                    self.backoff.reset();
                    return Ok(());
                }
                Answer::Gone => {
                    tracing::warn!(
                        target: "api::webhook::delivery",
                        app = self.app_name,
                        "the webhook receiver responded with 410 Gone; posting stops until the webhook is set again"
                    );
                    self.commit(true).await;
                    return Err(Over);
                }
                // What a receiver asks for never makes posts come faster than they would without it.
                Answer::Later(why, pause) => {
                    self.commit_before_pause(pause).await;
                    let pause = pause.max(self.options.retry_min).max(self.next_pause());
                    self.back_off(why, pause).await;
                }
                Answer::TooLarge(why) | Answer::Failed(why) => {
                    self.commit_before_pause(Duration::ZERO).await;
                    let pause = self.next_pause();
                    self.back_off(why, pause).await;
                }
            }
            if self.hook.1 == Feed::Fallback {
                // The next step reads the items again, because some may have been recalled during the pause.
                return Ok(());
            }
        }
    }

    fn follow_options(&mut self) {
        let options = self.webhooks.options.get();
        if options != self.options {
            (self.backoff, self.options) = (backoff(&options), options);
        }
    }

    /// Firewalls and error handlers refuse a large body with other statuses than 413. A large post that keeps failing while an
    /// empty one is accepted may be such a case.
    async fn may_be_too_large(&self, post: &Post) -> bool {
        let is_suspect = self.options.split_failing
            && self.state.failures >= RETRIES_UNCHANGED
            && post.body.len() > LEN_ACCEPTED_ANYWHERE;
        match self.batch.probe().filter(|_| is_suspect && self.batch.can_shrink()) {
            Some(probe) => self.send(&probe).await == Answer::Taken,
            None => false,
        }
    }

    /// `post` has one item and was refused as too large. The item is skipped only if the receiver refuses it again between
    /// two small posts that it accepts, so neither an outage nor a receiver that refuses everything costs an item.
    /// Returns `Taken` if the item was accepted after all, or skipped.
    async fn skip_if_oversized(&self, post: &Post, why: String) -> Answer {
        let Some(Oversized { probe, notice, description }) = self.batch.oversized() else {
            return Answer::TooLarge(why);
        };
        if !self.control.group().tables().has(Feature::SkippedWebhookItems) {
            return Answer::TooLarge(format!(
                "{why}, or finish the upgrade so that the webhook can skip {description}"
            ));
        }
        match self.send(&probe).await {
            Answer::Taken => {}
            answer => return answer,
        }
        match self.send(post).await {
            Answer::TooLarge(_) => {}
            answer => return answer,
        }
        match self.send(&notice).await {
            Answer::Taken => self.record_skip(description).await,
            answer => answer,
        }
    }

    /// The record is committed before the place moves past the item, so no item is skipped without being counted.
    async fn record_skip(&self, item: String) -> Answer {
        let ((app, feed), generation, place) = (self.hook, self.state.generation, self.state.place);
        let body = CommandBody::SkipWebhookItem { app, generation, place, item: item.clone() };
        if let Err(error) = self.control.group().propose(Command::own(body)).await {
            return Answer::Failed(format!("cannot record that an oversized item is skipped: {error}"));
        }
        tracing::warn!(
            target: "api::webhook::delivery",
            app = self.app_name, %feed, item, "skipped an item that is too large for the webhook"
        );
        self.skipped().increment(1);
        Answer::Taken
    }

    /// One attempt.
    async fn send(&self, post: &Post) -> Answer {
        let answer = match (self.options.check_url(&self.url), self.webhooks.client(&self.options)) {
            (Ok(url), Ok(client)) => client.post(&url, &self.signer, post).await,
            (Err(why), _) | (_, Err(why)) => Answer::Failed(why),
        };
        let outcome = match &answer {
            Answer::Taken => "taken",
            Answer::Gone => "gone",
            Answer::Later(..) | Answer::TooLarge(_) | Answer::Failed(_) => "failed",
        };
        let name = match self.hook.1 {
            Feed::Receipts => "carillon_webhook_posts_total",
            Feed::Events => "carillon_events_webhook_posts_total",
            Feed::Fallback => "carillon_fallback_webhook_posts_total",
        };
        metrics::counter!(name, "app" => self.hook.0.to_string(), "outcome" => outcome).increment(1);
        answer
    }

    async fn back_off(&mut self, why: String, pause: Duration) {
        tracing::debug!(
            target: "api::webhook::delivery",
            app = self.app_name, why, ?pause, "a webhook request failed; retrying after a pause"
        );
        self.state.failures += 1;
        self.state.last_error = why;
        self.state.next_attempt_ms = SystemClock.read().wall_ms.saturating_add(pause.as_millis() as u64);
        self.report();
        // New options may have removed the cause, so they end the pause.
        let mut options = self.webhooks.options.clone();
        drop(tokio::time::timeout(pause, options.changed_from(&self.options)).await);
    }

    /// Returns the delay before the next retry. It doubles with each failure, and has jitter so that receivers are not
    /// all called at once.
    fn next_pause(&mut self) -> Duration {
        Duration::from_millis(self.backoff.next_ms())
    }

    /// Before a pause, commits the cursor if it has moved, and the receiver's `Retry-After` if a new leader should
    /// wait for it too.
    async fn commit_before_pause(&mut self, retry_after: Duration) {
        let (app, generation, place) = (self.hook.0, self.state.generation, self.state.place);
        if retry_after >= COMMIT_EVERY && self.control.group().tables().has(Feature::WebhookDelays) {
            let delay_ms = retry_after.as_millis() as u64;
            self.propose(CommandBody::DelayWebhook { app, generation, place, delay_ms }).await;
        } else if place != self.committed {
            self.commit(false).await;
        }
    }

    async fn commit(&mut self, is_gone: bool) {
        let (app, generation, place) = (self.hook.0, self.state.generation, self.state.place);
        self.propose(CommandBody::AdvanceWebhook { app, generation, place, is_gone }).await;
    }

    /// Proposes a command that stores the current cursor. If that fails, the cursor is committed the next time, or a new
    /// leader posts some items again.
    async fn propose(&mut self, body: CommandBody) {
        let place = self.state.place;
        self.committed_at = Instant::now();
        match self.control.group().propose(Command::own(body)).await {
            Ok(_) => self.committed = place,
            Err(error) => {
                tracing::debug!(
                    target: "api::webhook::delivery",
                    app = self.app_name, %error, "cannot commit the webhook's cursor"
                )
            }
        }
    }

    /// Publishes the state to `GetWebhook` and the metrics.
    fn report(&self) {
        self.webhooks.set(self.hook, self.state.clone());
        self.failures().set(self.state.failures as f64);
    }

    fn skipped(&self) -> metrics::Counter {
        let name = match self.hook.1 {
            Feed::Receipts => "carillon_webhook_skipped_total",
            Feed::Events => "carillon_events_webhook_skipped_total",
            Feed::Fallback => return metrics::Counter::noop(),
        };
        metrics::counter!(name, "app" => self.hook.0.to_string())
    }

    fn failures(&self) -> metrics::Gauge {
        let name = match self.hook.1 {
            Feed::Receipts => "carillon_webhook_failures",
            Feed::Events => "carillon_events_webhook_failures",
            Feed::Fallback => "carillon_fallback_webhook_failures",
        };
        metrics::gauge!(name, "app" => self.hook.0.to_string())
    }
}

fn backoff(options: &WebhookOptions) -> Backoff {
    Backoff::new(options.retry_min.as_millis() as u64, options.retry_max.as_millis() as u64, rand::random())
}

impl Drop for Delivery {
    /// Another node delivers now, or nobody: the last reported state is stale. It is removed here, because an
    /// aborted task may report once more before it ends.
    fn drop(&mut self) {
        self.webhooks.forget(self.hook, self.state.generation);
        self.failures().set(0.0);
    }
}
