//! A fifth app, whose terminals all get new users just before each fault. Their backlogs are so long that the fault tends
//! to interrupt the steps that settle them. Some faults are repeated until they have done so.
//!
//! The terminals never connect and have no address, so no push may be `sent` for them.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use cluster_grpc::admin::{
    Audience, GetTerminalRequest, NewTerminal, PushBatchRequest, PushRequest, RegisterRequest, StatusRequest,
    StatusResponse, audience::Of, pushes_client::PushesClient, terminals_client::TerminalsClient,
};
use harness::cluster::{Cluster, READY_LIMIT, wait_until};
use tokio::{task::JoinSet, time::sleep};

use crate::{api::Api, faults::Fault};

const APP: &str = "crowd";
/// The largest audience in which each terminal has a row of its own.
const TERMINALS: u64 = 64;
const BATCH_LEN: usize = if cfg!(debug_assertions) { 80 } else { 1_000 };
/// The steps for so many batches outlast a failover, or the start of a backup.
const BATCHES_TO_OUTLAST: usize = 8;
/// Most faults last longer.
const BRIEF_TTL_MS: u64 = 1_000;
const WATCH_EVERY: Duration = Duration::from_millis(10);

/// When a fault happened.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Moment {
    Time(Instant),
    LogIndex(u64),
}

#[derive(Debug, Default)]
pub(crate) struct Crowd {
    round: u32,
    /// This round's pushes to the previous users.
    backlog: Vec<u64>,
    /// A push to the new users.
    welcome: u64,
    /// Another, which expires during the fault.
    brief: u64,
    /// The call that changes the users responds only after the steps.
    call: JoinSet<Result<()>>,
    /// Runs [`watch`] during a fault that must interrupt the steps.
    watch: JoinSet<Result<Option<(Instant, u64)>>>,
}

impl Crowd {
    pub(crate) async fn start(cluster: &Cluster, api: &Api) -> Result<Self> {
        cluster.command(&["app", "create", APP, "--alias-change", "logout"]).await?;
        register(api, 0).await.map(|()| Self::default())
    }

    /// Returns whether a fault must be seen to interrupt the steps. A debug build is too slow for the backlog that this takes.
    pub(crate) fn must_be_interrupted_by(fault: Fault) -> bool {
        !cfg!(debug_assertions) && matches!(fault, Fault::KillLeader | Fault::Rehearse)
    }

    /// Returns as soon as the users have changed.
    pub(crate) async fn before(&mut self, api: &Arc<Api>, fault: Fault) -> Result<()> {
        self.round += 1;
        let round = self.round;
        let labelled = |n| PushRequest {
            labels: [("round".to_owned(), round.to_string())].into(),
            ..push("all", round, n)
        };
        let len = BATCH_LEN * if Self::must_be_interrupted_by(fault) { BATCHES_TO_OUTLAST } else { 1 };
        self.backlog.clear();
        for from in (0..len).step_by(BATCH_LEN) {
            self.backlog.extend(push_all(api, (from..from + BATCH_LEN).map(labelled).collect()).await?);
        }
        let caller = api.clone();
        self.call.spawn(async move { register(&caller, round).await });
        while alias_of_first(api).await? != alias(0, round) {
            self.call.try_join_next().transpose()?.transpose()?;
        }
        let reminder = push(&format!("pending:round={round}"), round, len);
        let welcome = push("all", round, len + 1);
        let brief = PushRequest { ttl_ms: BRIEF_TTL_MS, ..push("all", round, len + 2) };
        let [reminder, welcome, brief] = push_all(api, vec![reminder, welcome, brief]).await?[..] else {
            anyhow::bail!("three pushes did not get three ids");
        };
        (self.welcome, self.brief) = (welcome, brief);
        ensure!(status(api, reminder).await?.audience == 0, "a reminder has selected the next users");
        if Self::must_be_interrupted_by(fault) {
            self.watch.spawn(watch(api.clone(), self.backlog[len - 1]));
        }
        Ok(())
    }

    /// After the fault, when all nodes are ready.
    pub(crate) async fn after(&mut self, api: &Api) -> Result<()> {
        // The call may be waiting for a node that is gone, and its command is committed.
        self.call.shutdown().await;
        Self::check_settled(api, &self.backlog).await?;
        let welcome = status(api, self.welcome).await?;
        ensure!(welcome.pending == TERMINALS, "a push to the new users has {welcome:?}");
        check_unsent(&status(api, self.brief).await?)
    }

    pub(crate) fn backlog(&self) -> &[u64] {
        &self.backlog
    }

    /// Waits until a sample of the previous users' pushes is settled, each for all terminals.
    pub(crate) async fn check_settled(api: &Api, backlog: &[u64]) -> Result<()> {
        for &push in backlog.iter().step_by(BATCH_LEN / 8).chain(backlog.last()) {
            let settled = async || Ok(Some(status(api, push).await?).filter(|status| status.pending == 0));
            let status = wait_until("the previous users' pushes settle", READY_LIMIT, settled).await?;
            let logged_out = status.dropped_by_reason.get("logged-out").copied().unwrap_or(0);
            // They never connect, so none is `sent`.
            ensure!(logged_out == TERMINALS, "a previous user's push has {status:?}");
        }
        Ok(())
    }

    /// Returns whether a status has shown that the steps were unfinished at `moment`. Waits for their end.
    pub(crate) async fn was_unfinished_at(&mut self, moment: Moment) -> Result<bool> {
        let Some(last_seen) = self.watch.join_next().await.transpose()?.transpose()?.flatten() else {
            return Ok(false);
        };
        Ok(match moment {
            Moment::Time(time) => last_seen.0 >= time,
            Moment::LogIndex(index) => last_seen.1 >= index,
        })
    }
}

fn check_unsent(status: &StatusResponse) -> Result<()> {
    ensure!(status.sent == 0, "a push to terminals that were neither connected nor woken has {status:?}");
    Ok(())
}

/// Reads the status of a push until it is settled. Returns when the last call began that showed it pending, and the log
/// index of that status. [`Crowd::after`] fails the run if the push stays pending.
async fn watch(api: Arc<Api>, push: u64) -> Result<Option<(Instant, u64)>> {
    let mut last_seen = None;
    loop {
        let began = Instant::now();
        let status = status(&api, push).await?;
        if status.pending == 0 {
            return Ok(last_seen);
        }
        last_seen = Some((began, status.log_index));
        sleep(WATCH_EVERY).await;
    }
}

fn alias(terminal: u64, round: u32) -> String {
    format!("user-{terminal}-{round}")
}

fn push(to: &str, round: u32, n: usize) -> PushRequest {
    PushRequest {
        app: APP.to_owned(),
        audience: Some(Audience { of: Some(Of::Expression(to.to_owned())) }),
        topic: "news".to_owned(),
        qos: 1,
        idempotency_key: format!("{round}-{n}"),
        ..PushRequest::default()
    }
}

#[expect(clippy::disallowed_methods, reason = "it rebuilds a status that a node has returned")]
pub(super) async fn push_all(api: &Api, requests: Vec<PushRequest>) -> Result<Vec<u64>> {
    let results = api.repeat("push a batch", |channel| {
        let request = api.request(PushBatchRequest { requests: requests.clone() });
        async move {
            let results = PushesClient::new(channel).push_batch(request).await?.into_inner().results;
            match results.iter().find(|result| result.response.is_none()) {
                Some(failed) => Err(tonic::Status::new((failed.code as i32).into(), &failed.message)),
                None => Ok(results),
            }
        }
    });
    Ok(results.await?.into_iter().filter_map(|result| Some(result.response?.push)).collect())
}

async fn register(api: &Api, round: u32) -> Result<()> {
    let terminal =
        |n| NewTerminal { id: format!("t{n}"), alias: Some(alias(n, round)), ..Default::default() };
    let request = RegisterRequest { app: APP.to_owned(), terminals: (0..TERMINALS).map(terminal).collect() };
    let registered = api.repeat("register the crowd", |channel| {
        let request = api.request(request.clone());
        async move { TerminalsClient::new(channel).register(request).await }
    });
    registered.await.map(drop)
}

async fn alias_of_first(api: &Api) -> Result<String> {
    let terminal = api.repeat("get a terminal of the crowd", |channel| {
        let request = api.request(GetTerminalRequest {
            app: APP.to_owned(),
            id: "t0".to_owned(),
            ..Default::default()
        });
        async move { TerminalsClient::new(channel).get(request).await }
    });
    Ok(terminal.await?.into_inner().alias)
}

async fn status(api: &Api, push: u64) -> Result<StatusResponse> {
    let status = api.repeat("status of the crowd", |channel| {
        let request = api.request(StatusRequest { push, app: APP.to_owned() });
        async move { PushesClient::new(channel).status(request).await }
    });
    Ok(status.await.with_context(|| format!("push {push}"))?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_that_is_sent_for_one_absent_terminal_is_found() {
        let ended = |sent| StatusResponse { sent, expired: TERMINALS - sent, ..Default::default() };
        check_unsent(&ended(0)).unwrap();
        check_unsent(&ended(1)).unwrap_err();
    }
}
