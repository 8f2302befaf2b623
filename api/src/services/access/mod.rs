//! The service of access: who did what.

mod records;

use cluster_proto::{
    Level,
    admin::{self, access_server::Access},
    credential::Scope,
};
use tonic::{Request, Response, Status};

use super::Services;
use crate::status;

#[tonic::async_trait]
impl Access for Services {
    async fn audit(
        &self,
        request: Request<admin::AuditRequest>,
    ) -> Result<Response<admin::AuditResponse>, Status> {
        let caller = self.gate.allow(&request, Scope::Admin)?;
        self.upgraded().await?;
        self.audit_page(&caller, request.into_inner()).await.map(Response::new)
    }
}

impl Services {
    /// After it the tables are up to date, and of a level that has all this.
    async fn upgraded(&self) -> Result<(), Status> {
        self.linearize().await?;
        match self.tables.level() >= Level::SETTINGS {
            true => Ok(()),
            false => Err(status::upgrade_unfinished(Level::SETTINGS, "")),
        }
    }
}

/// How many items a page has.
fn page_len(asked: u32) -> usize {
    const PAGE_LEN_MAX: usize = 1_000;
    if asked == 0 { PAGE_LEN_MAX } else { PAGE_LEN_MAX.min(asked as usize) }
}
