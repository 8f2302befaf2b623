//! The `Cluster` service: bootstraps the cluster, changes its membership, and reports its status.

mod backup;
mod certificates;
mod clocks;
mod drains;
pub(crate) mod founding;
pub(crate) mod joins;
mod members;
mod newcomers;
mod overview;
mod removal;
pub(crate) mod restored;
mod settings;
mod shared_settings;
pub(crate) mod stored_backups;

use cluster_grpc::admin::{self, cluster_server::Cluster};
use cluster_proto::{NodeId, access::TTL_MAX_S, audit::Act, link::NodeAddresses};
use raft_store::MembershipError;
use tonic::{Request, Response, Status};

use self::{
    founding::{FIRST_TOKEN_TTL_S, Founder, found},
    newcomers::{caught_up, check_api},
};
use super::{
    Services,
    validate::{invalid, lifetime},
};
use crate::{reason::Reason, status};

#[tonic::async_trait]
impl Cluster for Services {
    async fn init(
        &self,
        request: Request<admin::InitRequest>,
    ) -> Result<Response<admin::InitResponse>, Status> {
        let actor = self.authorizer.allow(&request)?.actor();
        if self.signer.is_some() && self.group().members().is_empty() {
            return Err(Reason::MembershipRefused.status(
                "this node is from `carillon setup` or `carillon join`, so bootstrapping would create a second cluster \
                 with the same CA: let the leader reach this node, restore a backup, or turn `tls.renew` off first",
            ));
        }
        let admin::InitRequest { nodes, token_ttl_s } = request.into_inner();
        let token_ttl_s = lifetime("token_ttl_s", token_ttl_s, FIRST_TOKEN_TTL_S, TTL_MAX_S, "")?;
        let nodes = nodes.into_iter().map(node).collect::<Result<Vec<_>, _>>()?;
        let now_s = self.authorizer.now_ms() / 1_000;
        let admin_token = found(&self.control, nodes, Founder { actor, token_ttl_s }, now_s).await?;
        Ok(Response::new(admin::InitResponse { admin_token, expires: now_s + token_ttl_s }))
    }

    async fn status(
        &self,
        request: Request<admin::ClusterStatusRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        self.authorizer.allow(&request)?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn add_node(
        &self,
        request: Request<admin::AddNodeRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let missing = || {
            invalid(
                Reason::FieldMissing,
                "node",
                "node is missing: give the id and addresses of the node to add",
            )
        };
        let asked = request.into_inner().node.ok_or_else(missing)?;
        let (id, addresses) = node(asked)?;
        tracing::info!(node = %id, link = addresses.link, "adding a node");
        check_api(self.group(), id, &addresses).await.map_err(status::membership)?;
        let act = caller.act("node.add", "", format_args!("node {id} at {}", addresses.link));
        self.change_members(act, self.group().add_learner(id, addresses)).await?;
        caught_up(&self.control, id).await?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn promote(
        &self,
        request: Request<admin::NodeRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        let (id, act) = self.named(request, "node.promote")?;
        tracing::info!(node = %id, "promoting a node");
        self.change_members(act, self.group().promote(id)).await?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn remove_node(
        &self,
        request: Request<admin::NodeRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        let (id, act) = self.named(request, "node.remove")?;
        tracing::info!(node = %id, "removing a node");
        self.remove_any_node(act, id).await?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn set_node_hosts(
        &self,
        request: Request<admin::NodeHosts>,
    ) -> Result<Response<admin::NodeHosts>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.set_hosts(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn get_public_certificate(
        &self,
        request: Request<admin::GetPublicCertificateRequest>,
    ) -> Result<Response<admin::PublicCertificate>, Status> {
        self.authorizer.allow(&request)?;
        self.public_certificate().await.map(Response::new)
    }

    async fn renew_public_certificate(
        &self,
        request: Request<admin::RenewPublicCertificateRequest>,
    ) -> Result<Response<admin::PublicCertificate>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.order_certificate(&caller, request.into_inner().new_account).await?;
        self.public_certificate().await.map(Response::new).map_err(status::done_but)
    }

    async fn transfer_leader(
        &self,
        request: Request<admin::NodeRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let to = Some(request.into_inner().id).filter(|id| *id != 0).map(NodeId);
        to.map_or(Ok(()), |to| self.check_may_lead(to))?;
        tracing::info!(?to, "transferring leadership");
        // The next leader lists them; the lead is handed over whatever becomes of this.
        let _ = self.write_token_usage().await;
        let what = to.map_or("to any node".to_owned(), |to| format!("to node {to}"));
        self.change_members(caller.act("leader.transfer", "", what), self.group().transfer_leader(to))
            .await?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn drain(&self, request: Request<admin::DrainRequest>) -> Result<Response<admin::Drains>, Status> {
        let rate = request.get_ref().rate;
        let (id, act) = self.named(request.map(|asked| admin::NodeRequest { id: asked.id }), "node.drain")?;
        self.drain_node(act, id, rate).await.map(Response::new)
    }

    async fn undrain(&self, request: Request<admin::NodeRequest>) -> Result<Response<admin::Drains>, Status> {
        let (id, act) = self.named(request, "node.undrain")?;
        self.undrain_node(act, id).await.map(Response::new)
    }

    async fn rebalance(
        &self,
        request: Request<admin::RebalanceRequest>,
    ) -> Result<Response<admin::Drains>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.begin_rebalance(&caller, request.into_inner().rate).await.map(Response::new)
    }

    async fn abort_rebalance(
        &self,
        request: Request<admin::AbortRebalanceRequest>,
    ) -> Result<Response<admin::Drains>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.end_rebalance(&caller).await.map(Response::new)
    }

    async fn get_drains(
        &self,
        request: Request<admin::GetDrainsRequest>,
    ) -> Result<Response<admin::Drains>, Status> {
        self.authorizer.allow(&request)?;
        self.drains().await.map(Response::new)
    }

    async fn accept_loss(
        &self,
        request: Request<admin::AcceptLossRequest>,
    ) -> Result<Response<admin::AcceptLossResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        tracing::warn!("an operator accepted data loss: this node will vote although it lost its log");
        self.group().accept_loss().await.map_err(status::membership)?;
        let what = format_args!("node {}", self.group().own().0);
        self.loss_accepted.send_replace(Some(caller.act("node.accept-loss", "", what)));
        Ok(Response::new(admin::AcceptLossResponse {}))
    }

    type BackupStream = backup::Parts;

    async fn backup(
        &self,
        request: Request<admin::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        let (caller, asked) = self.authorizer.allow_stream(request)?;
        self.back_up(caller, asked.known_level).await.map(Response::new)
    }

    async fn store_backup(
        &self,
        request: Request<admin::StoreBackupRequest>,
    ) -> Result<Response<admin::StoredBackup>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.store_backup_now(&caller).await.map(Response::new)
    }

    async fn list_backups(
        &self,
        request: Request<admin::ListBackupsRequest>,
    ) -> Result<Response<admin::ListBackupsResponse>, Status> {
        self.authorizer.allow(&request)?;
        self.stored_backups().await.map(Response::new)
    }

    async fn get_settings(
        &self,
        request: Request<admin::GetSettingsRequest>,
    ) -> Result<Response<admin::ClusterSettings>, Status> {
        self.authorizer.allow(&request)?;
        self.cluster_settings().await.map(Response::new)
    }

    async fn update_settings(
        &self,
        request: Request<admin::ClusterSettings>,
    ) -> Result<Response<admin::ClusterSettings>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.change_settings(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn resume(
        &self,
        request: Request<admin::ResumeClusterRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.resume_cluster(&caller, request.into_inner().replace_running_cluster).await?;
        Ok(Response::new(self.cluster_status().await))
    }
}

impl Services {
    /// Raft's own entries have no room for a record: it gets the entry before.
    async fn change_members(
        &self,
        act: Act,
        change: impl Future<Output = Result<(), MembershipError>>,
    ) -> Result<(), Status> {
        self.recorded(act, async { change.await.map_err(status::membership) }).await
    }

    fn named(&self, request: Request<admin::NodeRequest>, action: &str) -> Result<(NodeId, Act), Status> {
        let caller = self.authorizer.allow(&request)?;
        match request.into_inner().id {
            0 => Err(invalid(Reason::FieldMissing, "id", "id is missing: give the id of the node")),
            id => Ok((NodeId(id), caller.act(action, "", format_args!("node {id}")))),
        }
    }
}

fn node(asked: admin::Node) -> Result<(NodeId, NodeAddresses), Status> {
    if asked.id == 0 {
        return Err(invalid(
            Reason::FieldMissing,
            "id",
            "node id is missing: use the node.id from the node's configuration",
        ));
    }
    for (name, address, needed) in
        [("link", &asked.link, true), ("api", &asked.api, true), ("mqtt", &asked.mqtt, false)]
    {
        if !is_host_port(address) && (needed || !address.is_empty()) {
            let why = format!("node {}: {name} must be host:port, not {address:?}", asked.id);
            return Err(invalid(Reason::FieldInvalid, name, why));
        }
    }
    Ok((NodeId(asked.id), NodeAddresses { link: asked.link, api: asked.api, mqtt: asked.mqtt }))
}

fn is_host_port(address: &str) -> bool {
    address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|p| p > 0))
}
