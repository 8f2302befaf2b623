//! The `Joins` service: join tokens, the certificates of joining nodes, and their renewal.
//!
//! The node that a machine calls signs its certificates. The leader checks the token, assigns the id, and later adds the
//! node to the control group. See `docs/internals/decisions/0028-joining.md`.

mod admission;
mod redeem;
mod renew;
mod request;
mod signer;
mod tokens;

use cluster_grpc::admin::{self, joins_server::Joins};
use tonic::{Request, Response, Status};

pub(crate) use self::{request::check_hosts, signer::Signer};
use crate::{
    forward::token_check,
    origin::{Arrival, Origin},
    services::Services,
};

#[tonic::async_trait]
impl Joins for Services {
    async fn create_join_token(
        &self,
        request: Request<admin::CreateJoinTokenRequest>,
    ) -> Result<Response<admin::CreateJoinTokenResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let creator = match caller.token_id {
            Some(_) => Some(Box::new(self.authorizer.token_row(request.metadata().as_ref())?)),
            None => None,
        };
        self.new_join_token(&caller, creator, request.into_inner()).await.map(Response::new)
    }

    async fn list_join_tokens(
        &self,
        request: Request<admin::ListJoinTokensRequest>,
    ) -> Result<Response<admin::ListJoinTokensResponse>, Status> {
        self.authorizer.allow(&request)?;
        Ok(Response::new(admin::ListJoinTokensResponse { tokens: self.current_join_tokens().await? }))
    }

    async fn revoke_join_token(
        &self,
        request: Request<admin::RevokeJoinTokenRequest>,
    ) -> Result<Response<admin::JoinToken>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.end_join_token(&caller, &request.get_ref().id).await.map(Response::new)
    }

    async fn get_authority(
        &self,
        request: Request<admin::GetAuthorityRequest>,
    ) -> Result<Response<admin::GetAuthorityResponse>, Status> {
        self.authorizer.allow_node(&request)?;
        let mut response = admin::GetAuthorityResponse::default();
        if let Some(node) = origin(&request).via {
            response.hosts = self.tables.node_hosts(node).unwrap_or_default();
            let members = self.group().members().into_iter();
            (response.control_links, response.control_apis) =
                members.map(|member| (member.addresses.link, member.addresses.api)).unzip();
            response.leads = token_check::leads(self.group());
        } else {
            response.ca = self.signer()?.run(|issuer| Ok(issuer.ca_pem().to_owned())).await?;
        }
        response.now_ms = self.authorizer.now_ms();
        Ok(Response::new(response))
    }

    async fn join(
        &self,
        request: Request<admin::JoinRequest>,
    ) -> Result<Response<admin::JoinResponse>, Status> {
        self.authorizer.allow_node(&request)?;
        let from = origin(&request).address.map(|address| address.to_string()).unwrap_or_default();
        self.redeem(request.into_inner(), from).await.map(Response::new)
    }

    async fn record_join(
        &self,
        request: Request<admin::RecordJoinRequest>,
    ) -> Result<Response<admin::RecordJoinResponse>, Status> {
        self.authorizer.allow_node(&request)?;
        let via = origin(&request).via;
        let admin::RecordJoinRequest { join, from } = request.into_inner();
        let joiner = request::Joiner::read(&join.unwrap_or_default())?;
        let id = self.commit_join(&joiner, from, via).await?;
        Ok(Response::new(admin::RecordJoinResponse { id: id.0 }))
    }

    async fn renew_certificate(
        &self,
        request: Request<admin::RenewCertificateRequest>,
    ) -> Result<Response<admin::IssuedCertificates>, Status> {
        self.authorizer.allow_node(&request)?;
        let node = self.renew_node(request.into_inner()).await?;
        Ok(Response::new(admin::IssuedCertificates { node, issuer: String::new() }))
    }
}

fn origin<T>(request: &Request<T>) -> Origin {
    Arrival::of(request.metadata().as_ref(), request.extensions()).origin()
}
