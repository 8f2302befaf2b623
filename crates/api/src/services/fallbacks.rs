//! The `Fallbacks` service: manages the webhook that receives the terminals that pushes hand over.

use cluster_grpc::admin::{self, fallbacks_server::Fallbacks};
use tables::receipts::Feed;
use tonic::{Request, Response, Status};

use super::Services;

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
