//! The gRPC services, a folder each, and what they share.
//!
//! Times in the tables are the log's. Callers are told true ones: see [`raft_store::Tables::true_ms`].

pub(crate) mod apps;
mod audience;
pub(crate) mod cluster;
pub(crate) mod pushes;
mod terminals;
pub(crate) mod validate;

use std::{sync::Arc, time::Duration};

use cluster_proto::{AppId, Audience, TerminalSet};
use futures_util::stream::StreamExt as _;
use raft_store::receipts::ReceiptCursor;
use tonic::Status;

use crate::{auth::Gate, backend::Control, reason::Reason, status, webhook::Webhooks};

/// The services over the control group. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Services<C> {
    control: C,
    gate: Gate,
    /// The longest time to live of a push.
    ttl_max: Duration,
    webhooks: Arc<Webhooks>,
}

impl<C: Control> Services<C> {
    /// Services over this group.
    pub(crate) fn new(control: C, gate: Gate, ttl_max: Duration, webhooks: Arc<Webhooks>) -> Self {
        let tables = control.clone();
        let gate = gate.knowing_apps(move |name| tables.app(name));
        Self { control, gate, ttl_max, webhooks }
    }

    /// The number of an app. An app made on another leader a moment ago may not be applied here yet: looked for
    /// again after a linearizable read.
    async fn app(&self, name: &str) -> Result<AppId, Status> {
        if let Some(app) = self.control.app(name) {
            return Ok(app);
        }
        self.control.linearize().await.map_err(status::no_leader)?;
        self.control.app(name).ok_or_else(|| status::no_app(name))
    }

    /// Who is connected, where an audience depends on it.
    async fn online_for(&self, audience: &Audience) -> Result<Option<TerminalSet>, Status> {
        if !audience.mentions_online() {
            return Ok(None);
        }
        let online = self.control.online().await;
        online.map(Some).ok_or_else(status::presence_unknown)
    }

    /// A cursor that a caller brings back.
    fn cursor(&self, app: AppId, text: &str) -> Result<ReceiptCursor, Status> {
        let wrong = |why: String| {
            let advice =
                "give one as a message of this stream had it, or an empty one to begin with what is kept";
            validate::wrong(Reason::CursorInvalid, "cursor", format!("{why}; {advice}"))
        };
        let cursor: ReceiptCursor = text.parse().map_err(|error| wrong(format!("{error}")))?;
        if cursor.app() != app {
            return Err(wrong("it is of the stream of another app".to_owned()));
        }
        if cursor.index() > self.control.receipts_end(app).index() {
            return Err(wrong(format!(
                "it is of log index {}, which this cluster has not reached: was its data lost, or is it another \
                 cluster?",
                cursor.index()
            )));
        }
        Ok(cursor)
    }
}
