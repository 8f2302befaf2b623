//! The `Fallbacks` service: manages the webhook that receives the terminals that pushes hand over.

use cluster_proto::admin::{self, fallbacks_server::Fallbacks};
use raft_store::receipts::Feed;
use tonic::{Request, Response, Status};

use super::Services;

/// The most failing webhooks in a node's report.
const REPORTED_MAX: usize = 100;

#[tonic::async_trait]
impl Fallbacks for Services {
    async fn set_webhook(
        &self,
        request: Request<admin::SetWebhookRequest>,
    ) -> Result<Response<admin::SetWebhookResponse>, Status> {
        self.put_webhook(request, Feed::Fallback).await.map(Response::new)
    }

    async fn get_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
    ) -> Result<Response<admin::Webhook>, Status> {
        self.show_webhook(request, Feed::Fallback).await.map(Response::new)
    }

    async fn remove_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
    ) -> Result<Response<admin::RemoveWebhookResponse>, Status> {
        self.drop_webhook(request, Feed::Fallback).await.map(Response::new)
    }
}

impl Services {
    /// Returns nothing on a follower. The URLs are left out, because they may contain secrets.
    pub(super) fn failing_fallback_webhooks(&self) -> Vec<admin::Webhook> {
        if !self.control.leadership().borrow().is_leader {
            return Vec::new();
        }
        let webhooks = self.tables.apps().into_iter().filter_map(|(app, name)| {
            let admin::Webhook { app, failures, last_error, lag_ms, gone, .. } =
                self.describe_webhook(app, &name, Feed::Fallback)?;
            Some(admin::Webhook { app, failures, last_error, lag_ms, gone, ..Default::default() })
        });
        webhooks.filter(|webhook| webhook.gone || webhook.failures > 0).take(REPORTED_MAX).collect()
    }
}
