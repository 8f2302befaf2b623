//! Implements the gRPC services, each in a module of its own, and the helpers that they share.
//!
//! Every handler begins by calling the authorizer, which checks the rights that the method's policy declares. Every
//! change by an administrator is recorded in the audit log: see `audit`.
//!
//! The tables store log time. Responses give wall-clock time: see [`Tables::true_ms`].

mod access;
mod alias_change;
pub(crate) mod apps;
mod archive;
mod audience_request;
mod audiences;
mod audit;
mod bridges;
mod category;
pub(crate) mod cluster;
pub(crate) mod configuration;
mod default_wake;
mod deferred;
pub mod diagnosis;
mod events;
mod fallbacks;
mod import;
mod log_stream;
mod logins;
mod page;
mod profile;
pub(crate) mod pushes;
pub(crate) mod review;
pub(crate) mod secret_marks;
mod sending;
pub(crate) mod setting_rules;
mod spelling;
mod terminals;
mod topics;
pub(crate) mod validate;
mod wakes;
mod webhooks;
mod when_full;

use std::{sync::Arc, time::Duration};

use cluster_proto::{AppId, Audience, Feature, TerminalSet, audit::Act};
use control::{ControlHandle, EdgeInfo};
use net::Live;
use outbound::{wakes::Wakes, webhook::Webhooks};
use raft_store::{Command, CommandBody, ControlGroup};
use tables::{
    Applied, Tables,
    receipts::{Feed, StreamCursor},
};
use tokio::sync::{Semaphore, watch};
use tonic::Status;

use crate::{
    auth::{Authorizer, Caller},
    forward::token_check,
    reason::Reason,
    status,
};

/// The services over the control group. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Services {
    control: ControlHandle,
    tables: Tables,
    authorizer: Authorizer,
    /// The longest time to live of a push.
    ttl_max: Live<Duration>,
    webhooks: Arc<Webhooks>,
    wakes: Arc<Wakes>,
    review: Arc<review::Review>,
    /// One backup at a time.
    backups: Arc<Semaphore>,
    /// Absent where no server runs.
    scheduled_backups: Option<backups::Backups>,
    /// Held while an app is updated. That takes several commands, and a read must not see only the first of them.
    app_change: Arc<tokio::sync::Mutex<()>>,
    /// Held while the cluster settings are changed.
    settings_change: Arc<tokio::sync::Mutex<()>>,
    /// Held while signing keys are changed.
    keys_change: Arc<tokio::sync::Mutex<()>>,
    /// Held while an account at a push service is set.
    wake_accounts_change: Arc<tokio::sync::Mutex<()>>,
    /// Signs the certificates of other nodes. Absent without `tls.renew`.
    signer: Option<Arc<cluster::joins::Signer>>,
    /// Held while a joined node is added, so that a removal cannot overtake that.
    admission: Arc<tokio::sync::Mutex<()>>,
    /// Its record has to wait for a leader.
    loss_accepted: watch::Sender<Option<Act>>,
    /// For `login test`. Absent where no server runs.
    listeners: Option<logins::listeners::Listeners>,
}

impl Services {
    /// With the means to ask the listeners of this node and of the edges.
    pub(crate) fn asking(
        self,
        here: Arc<dyn diagnosis::Machine>,
        channels: crate::forward::channels::Channels,
    ) -> Self {
        Self { listeners: Some(logins::listeners::Listeners { here, channels }), ..self }
    }

    /// Services over this group.
    pub(crate) fn new(
        control: ControlHandle,
        authorizer: Authorizer,
        ttl_max: impl Into<Live<Duration>>,
        webhooks: Arc<Webhooks>,
        wakes: Arc<Wakes>,
    ) -> Self {
        let tables = control.group().tables();
        let authorizer = authorizer.knowing_apps(tables.clone());
        Self {
            listeners: None,
            control,
            tables,
            authorizer,
            ttl_max: ttl_max.into(),
            webhooks,
            wakes,
            review: Arc::default(),
            backups: Arc::new(Semaphore::new(1)),
            scheduled_backups: None,
            app_change: Arc::default(),
            settings_change: Arc::default(),
            keys_change: Arc::default(),
            signer: None,
            admission: Arc::default(),
            wake_accounts_change: Arc::default(),
            loss_accepted: watch::Sender::default(),
        }
    }

    fn group(&self) -> &ControlGroup {
        self.control.group()
    }

    /// After it, the tables hold everything that was answered before it was called.
    async fn linearize(&self) -> Result<(), Status> {
        match self.group().linearize().await {
            Ok(_) => Ok(()),
            Err(_) if token_check::leads(self.group()) => Err(status::slow_read()),
            Err(_) => Err(status::unavailable("there is no leader now")),
        }
    }

    /// Fails unless the cluster's level has this feature.
    fn require(&self, feature: Feature) -> Result<(), Status> {
        if self.tables.has(feature) { Ok(()) } else { Err(status::upgrade_unfinished(feature.level(), "")) }
    }

    /// Before signing without a log write: a leader that was replaced has missed revocations.
    async fn still_leads(&self) -> Result<(), Status> {
        if token_check::leads(self.group()) { Ok(()) } else { self.linearize().await }
    }

    /// Puts one command into the log, and waits until it is applied.
    async fn propose(&self, body: CommandBody) -> Result<Applied, Status> {
        self.group().propose(Command::own(body)).await.map_err(status::propose)
    }

    /// The same for a command that is either done or refused.
    async fn commit(&self, body: CommandBody) -> Result<(), Status> {
        match self.propose(body).await? {
            Applied::Done => Ok(()),
            other => Err(status::unexpected(&other)),
        }
    }

    /// The edges that take terminals now.
    async fn edges(&self) -> Vec<EdgeInfo> {
        self.control.edge_infos().await.into_iter().filter(|edge| edge.linked && !edge.draining).collect()
    }

    /// Whom an audience means now. That takes time with its size, so it is found outside the runtime's own threads.
    async fn resolve_audience(
        &self,
        app: AppId,
        audience: Audience,
        topic: String,
    ) -> Result<TerminalSet, Status> {
        let online = self.online_for(&audience).await?;
        self.linearize().await?;
        let now_ms = self.group().now_ms();
        let meant =
            self.read_long(move |tables| tables.resolve(&audience, app, &topic, online.as_ref(), now_ms));
        meant.await?.map_err(|refusal| status::refusal(&refusal))
    }

    /// Reads the tables on a thread that may block.
    async fn read_long<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Tables) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let tables = self.tables.clone();
        tokio::task::spawn_blocking(move || read(&tables)).await.map_err(|_| status::going_down())
    }

    /// The number of an app. An app made on another leader a moment ago may not be applied here yet: looked for
    /// again after a linearizable read.
    async fn app(&self, name: &str) -> Result<AppId, Status> {
        if let Some(app) = self.tables.app_by_name(name) {
            return Ok(app);
        }
        self.linearize().await?;
        self.tables.app_by_name(name).ok_or_else(|| status::no_app(name))
    }

    /// The same, of the app that a request names, if its caller may act in it.
    async fn app_for<'a>(&self, caller: &Caller, asked: &'a str) -> Result<(AppId, &'a str), Status> {
        let name = validate::app_name(asked);
        caller.in_app(name)?;
        Ok((self.app(name).await?, name))
    }

    /// Who is connected, where an audience depends on it.
    async fn online_for(&self, audience: &Audience) -> Result<Option<TerminalSet>, Status> {
        if !audience.mentions_online() {
            return Ok(None);
        }
        let online = self.control.who_is_online().await;
        online.map(Some).ok_or_else(status::presence_unknown)
    }

    /// A cursor that a caller brings back.
    fn cursor(&self, app: AppId, feed: Feed, text: &str) -> Result<StreamCursor, Status> {
        let wrong = |why: String| {
            let advice = "pass a cursor that this stream returned, or an empty one to begin with the oldest stored item";
            validate::wrong(Reason::CursorInvalid, "cursor", format!("{why}; {advice}"))
        };
        let cursor: StreamCursor = text.parse().map_err(|error| wrong(format!("{error}")))?;
        if cursor.app() != app {
            return Err(wrong("the cursor belongs to another app".to_owned()));
        }
        if cursor.feed() != feed {
            return Err(wrong(format!("the cursor belongs to the stream of {}", cursor.feed())));
        }
        let (what, reached) = match feed {
            Feed::Receipts => ("log index", self.tables.receipts_end(app).index()),
            // Not the last event: a cluster that is restored lacks some, and numbers on beyond them.
            Feed::Events => ("event", self.tables.events_end(app).index().max(self.tables.command_index())),
            Feed::Fallback => return Err(wrong("the fallback stream cannot be read again".to_owned())),
        };
        if cursor.index() > reached {
            return Err(wrong(format!(
                "the cursor points to {what} {}, which this cluster has not reached: it is from another \
                 cluster, or this cluster has lost data",
                cursor.index()
            )));
        }
        Ok(cursor)
    }
}
