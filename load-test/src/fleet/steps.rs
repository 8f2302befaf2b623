//! Performs the steps of a fleet run, and compares what the terminals received with the status that the API reports.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_grpc::admin::{
    Audience, Everyone, NewTerminal, PushRequest, StatusResponse, Subscribers, Tag, audience::Of,
};
use cluster_proto::PushId;
use standard_push::text;
use tokio::time::{Instant, sleep};

use super::{
    PAYLOAD_LEN,
    args::{FleetArgs, Step},
    edge::Edge,
    edges::{Edges, STALLED_AFTER},
    terminals,
};
use crate::{coordinator::Node, push_api::Api};

const LOOK_EVERY: Duration = Duration::from_millis(50);
const TTL_MS: u64 = 3_600_000;
/// One of each user's two terminals has this tag.
const TAG: (&str, &str) = ("device", "first");

#[derive(Debug)]
pub(super) struct Steps<'a> {
    pub(super) args: &'a FleetArgs,
    pub(super) api: &'a Api,
    pub(super) app: &'a str,
    pub(super) nodes: &'a [Node],
    pub(super) edges: Edges,
    /// The number of pushes so far.
    pub(super) pushes: u32,
    /// The number of times that the terminals were given users.
    pub(super) user_changes: u32,
    /// The pushes that no terminal has acknowledged.
    pub(super) backlog: Vec<PushId>,
}

impl Steps<'_> {
    fn all(&self) -> u64 {
        self.args.terminals.into()
    }

    /// Registers the terminals, or gives them new users.
    pub(super) async fn register(&mut self) -> Result<()> {
        self.user_changes += 1;
        let has_users = self.args.has(Step::ChangeUsers) || self.args.has(Step::PushUsers);
        let terminal = |index: u32| NewTerminal {
            id: terminals::id(index).as_str().to_owned(),
            alias: has_users.then(|| format!("user-{}-{}", self.user_changes, index / 2)),
            tags: (has_users && index.is_multiple_of(2))
                .then(|| (TAG.0.to_owned(), TAG.1.to_owned()))
                .into_iter()
                .collect(),
            ..Default::default()
        };
        self.api.register_in(self.app, (0..self.args.terminals).map(terminal)).await
    }

    pub(super) async fn connect(&self) -> Result<()> {
        let (began, all, mut next) = (Instant::now(), self.args.terminals, 0);
        while next < all {
            let due =
                self.args.connect_rate.map_or(all, |rate| (began.elapsed().as_secs_f64() * rate) as u32);
            let end = due.min(all);
            self.edges.connect(&(next..end));
            next = end;
            sleep(Duration::from_millis(1)).await;
        }
        self.edges.until_steady(self.all()).await
    }

    /// Gives the terminals their backlog if the step needs one. This is not measured.
    pub(super) async fn prepare(&mut self, step: Step) -> Result<()> {
        let audience = match step {
            Step::CleanStart => Of::Topic(Subscribers {}),
            Step::ChangeUsers | Step::Delete => everyone(),
            _ => return Ok(()),
        };
        self.edges.set_stalled(true);
        for _ in 0..self.args.backlog {
            let push = self.push(audience.clone()).await?;
            self.until_received(push).await?;
            self.backlog.push(push);
        }
        self.edges.set_stalled(false);
        Ok(())
    }

    pub(super) async fn perform(&mut self, step: Step) -> Result<()> {
        let (all, before) = (self.all(), self.edges.counts());
        match step {
            Step::Push => self.push_and_check(everyone()).await,
            Step::PushUsers => {
                let tagged = Of::Tag(Tag { key: TAG.0.to_owned(), value: TAG.1.to_owned() });
                self.push_and_check(Of::Users(Box::new(Audience { of: Some(tagged) }))).await
            }
            Step::KillLeader => {
                let leader = self.api.leader().await?;
                let node = self.nodes.iter().find(|node| node.id == leader);
                node.with_context(|| format!("--cluster does not list the leader, node {leader}"))?.kill()?;
                self.push_and_check(everyone()).await
            }
            Step::LoseEdges => {
                let lost = self.edges.lose_tenth();
                let push = self.push(everyone()).await?;
                sleep(Duration::from_secs(self.args.reconnect_after)).await;
                self.edges.connect(&lost.iter().copied());
                self.check_delivered(push).await
            }
            Step::CleanStart => {
                self.edges.change_all(Edge::start_clean);
                self.check_backlog_dropped(all).await
            }
            Step::ChangeUsers => {
                self.register().await?;
                let have_returned = |it: &terminals::Terminals| it.counts.connects >= before.connects + all;
                self.edges.until("the connections of the new users", have_returned).await?;
                self.check_backlog_dropped(all).await
            }
            Step::Delete => {
                self.api.delete_terminals(self.app, Audience { of: Some(everyone()) }).await?;
                self.check_backlog_dropped(0).await
            }
            Step::Relay => self.edges.relay(self.args.messages.into()).await,
        }
    }

    async fn push(&mut self, audience: Of) -> Result<PushId> {
        self.pushes += 1;
        let request = PushRequest {
            app: self.app.to_owned(),
            audience: Some(Audience { of: Some(audience) }),
            topic: self.args.common_topic().unwrap_or("fleet").to_owned(),
            payload: text::bytes(PAYLOAD_LEN, self.pushes.into()),
            qos: 1,
            ttl_ms: TTL_MS,
            idempotency_key: self.pushes.to_string(),
            ..Default::default()
        };
        Ok(PushId(self.api.push(request).await?.push))
    }

    async fn push_and_check(&mut self, audience: Of) -> Result<()> {
        let push = self.push(audience).await?;
        self.check_delivered(push).await
    }

    async fn until_received(&self, push: PushId) -> Result<()> {
        let what = format!("all terminals to receive push {}", push.0);
        self.edges.until(&what, |terminals| terminals.receivers(push) == self.all()).await
    }

    async fn check_delivered(&self, push: PushId) -> Result<()> {
        self.until_received(push).await?;
        self.edges.until_steady(self.all()).await?;
        let (all, status) = (self.all(), self.settled(push).await?);
        ensure!(
            (status.audience, status.delivered) == (all, all),
            "all {all} terminals have acknowledged push {}, but its status is {status:?}",
            push.0
        );
        Ok(())
    }

    /// A push of the backlog that a new connection received would be acknowledged, and so count as delivered.
    async fn check_backlog_dropped(&mut self, live: u64) -> Result<()> {
        self.edges.until_steady(live).await?;
        for push in std::mem::take(&mut self.backlog) {
            let (all, status) = (self.all(), self.settled(push).await?);
            ensure!(
                (status.audience, status.dropped + status.sent) == (all, all),
                "push {} must count as dropped or sent for all {all} terminals, but its status is {status:?}",
                push.0
            );
        }
        self.edges.change_all(Edge::forget_backlog);
        Ok(())
    }

    /// Returns the status once nothing is pending, or once it has stopped changing.
    async fn settled(&self, push: PushId) -> Result<StatusResponse> {
        let (mut pending, mut changed) = (u64::MAX, Instant::now());
        loop {
            let status = self.api.status_in(self.app, push.0).await?;
            if std::mem::replace(&mut pending, status.pending) != status.pending {
                changed = Instant::now();
            }
            if pending == 0 || changed.elapsed() > STALLED_AFTER {
                return Ok(status);
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

fn everyone() -> Of {
    Of::All(Everyone {})
}
