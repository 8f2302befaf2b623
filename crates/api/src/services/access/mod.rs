//! The `Access` service: manages API tokens and signing keys, and reads the audit log.

pub(super) mod issue;
mod keys;
mod records;
mod revoke;
mod tokens;
mod upkeep;

use cluster_grpc::admin::{self, access_server::Access};
use cluster_proto::{Feature, Level};
use tonic::{Request, Response, Status};

use super::Services;
use crate::{auth, forward::token_check, reason, status};

/// Tokens or records in one answer.
const PAGE_LEN_MAX: usize = 1_000;

#[tonic::async_trait]
impl Access for Services {
    async fn caller(
        &self,
        request: Request<admin::CallerRequest>,
    ) -> Result<Response<admin::CallerResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        // Clients refuse new features because of this level. Without a leader, the console still needs a response.
        let may_be_stale =
            self.tables.level() < Level::NEWEST && self.control.leadership().borrow().leader.is_some();
        if may_be_stale && !self.group().has_applied_own_log().await {
            return Err(status::catching_up());
        }
        Ok(Response::new(caller.into_proto(self.tables.level())))
    }

    async fn list_tokens(
        &self,
        request: Request<admin::ListTokensRequest>,
    ) -> Result<Response<admin::ListTokensResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.upgraded().await?;
        self.token_page(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn revoke_token(
        &self,
        request: Request<admin::RevokeTokenRequest>,
    ) -> Result<Response<admin::RevokeTokenResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.upgraded().await?;
        self.revoke_tokens(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn list_keys(
        &self,
        request: Request<admin::ListKeysRequest>,
    ) -> Result<Response<admin::KeysResponse>, Status> {
        self.authorizer.allow(&request)?;
        self.upgraded().await?;
        Ok(Response::new(self.keys()))
    }

    async fn rotate_key(
        &self,
        request: Request<admin::RotateKeyRequest>,
    ) -> Result<Response<admin::KeysResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.upgraded().await?;
        self.rotate(&caller).await?;
        Ok(Response::new(self.keys()))
    }

    async fn retire_key(
        &self,
        request: Request<admin::RetireKeyRequest>,
    ) -> Result<Response<admin::KeysResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.upgraded().await?;
        let own_key = caller.token_id.as_ref().and_then(|_| auth::key_id(request.metadata().as_ref()));
        self.retire(&caller, own_key, request.into_inner()).await?;
        Ok(Response::new(self.keys()))
    }

    async fn check_token(
        &self,
        request: Request<admin::CheckTokenRequest>,
    ) -> Result<Response<admin::CheckTokenResponse>, Status> {
        self.authorizer.allow_node(&request)?;
        if !self.authorizer.has_keys() {
            return Err(self.authorizer.without_keys());
        }
        let leads = token_check::leads(self.group());
        let applied = self.tables.applied().index;
        let headers = request.metadata().as_ref();
        if self.authorizer.lacks_key(headers) && token_check::stores_key(self.group(), headers) {
            return Err(token_check::key_unconfirmed());
        }
        let refused = self.authorizer.authenticate(headers, request.extensions()).err();
        let (reason, message) =
            refused.map(|why| (reason::info(&why).reason, why.message().to_owned())).unwrap_or_default();
        Ok(Response::new(admin::CheckTokenResponse { reason, message, applied, leads }))
    }

    async fn audit(
        &self,
        request: Request<admin::AuditRequest>,
    ) -> Result<Response<admin::AuditResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.upgraded().await?;
        self.audit_page(&caller, request.into_inner()).await.map(Response::new)
    }
}

impl Services {
    /// After it the tables are up to date, and of a level that has all this.
    pub(super) async fn upgraded(&self) -> Result<(), Status> {
        self.linearize().await?;
        self.require(Feature::AccessRecords)
    }
}

/// How many items a page has.
pub(super) fn page_len(asked: u32) -> usize {
    if asked == 0 { PAGE_LEN_MAX } else { PAGE_LEN_MAX.min(asked as usize) }
}
