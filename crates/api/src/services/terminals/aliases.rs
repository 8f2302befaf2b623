//! `Terminals/ListAliases`: lists an app's users, each with its number of devices.

use cluster_grpc::admin;
use cluster_proto::AppId;
use tonic::Status;

use crate::{
    services::{Services, page},
    status,
};

impl Services {
    pub(super) async fn aliases_page(
        &self,
        app: AppId,
        mut request: admin::ListAliasesRequest,
    ) -> Result<admin::AliasesPage, Status> {
        let limit = page::ask_one_more(&mut request.limit)?;
        self.linearize().await?;
        let page = self.read_long(move |tables| {
            tables.aliases(app, (&request.prefix, request.with_records), &request.after, limit)
        });
        let page = page.await?.map_err(|refusal| status::refusal(&refusal))?;
        let aliases = page.aliases.into_iter().map(|(alias, devices)| admin::ListedAlias { alias, devices });
        Ok(admin::AliasesPage { aliases: aliases.collect(), next: page.next.unwrap_or_default() })
    }
}
