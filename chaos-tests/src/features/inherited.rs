//! An app whose pushes are older than level 9. One is being released in steps when the level rises, and the rise needs steps
//! of its own to index the others.

use anyhow::{Context as _, Result, ensure};
use cluster_grpc::admin::{
    Audience, DeleteTerminalsRequest, NewTerminal, PushRequest, RegisterRequest, Release, StatusRequest,
    StatusResponse, audience::Of, pushes_client::PushesClient, release::Pace,
    terminals_client::TerminalsClient,
};
use harness::cluster::{Cluster, READY_LIMIT, wait_until};

use super::crowd::push_all;
use crate::api::Api;

const APP: &str = "inherited";
/// At one per second, their release outlasts an upgrade.
const TERMINALS: u64 = 300;
/// More than one log entry indexes, and at most two batches.
const BACKLOG: usize = 1_500;

#[derive(Debug)]
pub(crate) struct Inherited(Vec<u64>);

impl Inherited {
    /// Before the upgrade.
    pub(crate) async fn start(cluster: &Cluster, api: &Api) -> Result<Self> {
        cluster.command(&["app", "create", APP]).await?;
        let terminals =
            (0..TERMINALS).map(|n| NewTerminal { id: format!("t{n}"), ..Default::default() }).collect();
        let request = RegisterRequest { app: APP.to_owned(), terminals };
        let registered = api.repeat("register the inherited terminals", |channel| {
            let request = api.request(request.clone());
            async move { TerminalsClient::new(channel).register(request).await }
        });
        registered.await?;
        let paced = Release { pace: Some(Pace::PerSecond(1)), ..Default::default() };
        let push = |n| PushRequest {
            app: APP.to_owned(),
            audience: Some(everyone()),
            topic: "news".to_owned(),
            qos: 1,
            idempotency_key: format!("{n}"),
            release: (n == 0).then(|| paced.clone()),
            ..PushRequest::default()
        };
        let mut pushes = push_all(api, (0..BACKLOG / 2).map(push).collect()).await?;
        pushes.extend(push_all(api, (BACKLOG / 2..BACKLOG).map(push).collect()).await?);
        Ok(Self(pushes))
    }

    /// Right after the rise: deletes the terminals, whose pushes only the new index finds.
    pub(crate) async fn finish(self, api: &Api) -> Result<()> {
        let paced = status(api, self.0[0]).await?;
        let released = paced.release.as_ref().map_or(0, |release| release.released);
        ensure!((1..TERMINALS).contains(&released), "the rise did not interrupt the release: {paced:?}");
        let request =
            DeleteTerminalsRequest { app: APP.to_owned(), ids: Vec::new(), audience: Some(everyone()) };
        let deleted = api.repeat("delete the inherited terminals", |channel| {
            let request = api.request(request.clone());
            async move { TerminalsClient::new(channel).delete(request).await }
        });
        deleted.await?;
        for &push in self.0.iter().step_by(BACKLOG / 30).chain(self.0.last()) {
            let settled = async || Ok(Some(status(api, push).await?).filter(|status| status.pending == 0));
            let status = wait_until("an inherited push settles", READY_LIMIT, settled)
                .await
                .with_context(|| format!("push {push}"))?;
            // The leader has changed, and lower levels do not record to whom a push was written.
            let dropped = status.dropped_by_reason.get("terminal-deleted").copied().unwrap_or(0);
            ensure!(dropped + status.sent == TERMINALS, "a push to deleted terminals has {status:?}");
        }
        Ok(())
    }
}

async fn status(api: &Api, push: u64) -> Result<StatusResponse> {
    let status = api.repeat("status of an inherited push", |channel| {
        let request = api.request(StatusRequest { push, app: APP.to_owned() });
        async move { PushesClient::new(channel).status(request).await }
    });
    Ok(status.await?.into_inner())
}

fn everyone() -> Audience {
    Audience { of: Some(Of::Expression("all".to_owned())) }
}
