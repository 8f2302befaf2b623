//! Renews the certificate of a node that has no issuer of its own.
//!
//! The new certificate has the key of the old one, so it is useless to anybody who replays the request. The decision
//! rests on this node's tables, so that certificates do not expire while the cluster has no leader.

use std::time::{Duration, UNIX_EPOCH};

use cluster_grpc::admin;
use cluster_proto::join::{Digest, Enrolment, JoinRefusal};
use net::{Identity, pki::Holder};
use tonic::Status;

use super::{request::key, signer::unusable};
use crate::{reason::Reason, services::Services, status};

impl Services {
    /// Returns the new chain.
    pub(super) async fn renew_node(&self, asked: admin::RenewCertificateRequest) -> Result<String, Status> {
        let signer = self.signer()?;
        if !self.is_member(self.group().own().0) || self.group().is_catching_up() {
            return Err(Reason::NodeNotReady.status(
                "this node does not have the cluster's data; nothing was done, call another control node",
            ));
        }
        let (services, lifetime) = (self.clone(), signer.lifetime);
        let signed = signer.run(move |issuer| {
            let key = key("node_request", &asked.node_request)?;
            let holder = issuer.holder(&asked.certificate, &key).map_err(|error| {
                Reason::JoinRefused
                    .status(format!("{error}: check the address, or join the cluster as a new node"))
            })?;
            let is_same_root = issuer.shares_root_with(&asked.certificate, holder.until);
            services.check_renewal(&holder, &key.key_id(), is_same_root)?;
            let hosts = services.tables.node_hosts(holder.identity.node).unwrap_or(holder.hosts);
            issuer.sign_node(&key, holder.identity, &hosts, lifetime).map_err(unusable)
        });
        signed.await
    }

    /// A chain alone must not lead from one root to another: the old root is trusted during a rotation, and so are the
    /// leaked issuers that the rotation is meant to retire. Nor must a control node's key, which leaks with its issuer.
    fn check_renewal(&self, holder: &Holder, key: &Digest, is_same_root: bool) -> Result<(), Status> {
        let Identity { node, roles } = holder.identity;
        let has_joined_key = self.tables.joined_with(key).is_some_and(|(id, _)| id == node);
        let has_expired = holder.until < UNIX_EPOCH + Duration::from_millis(self.authorizer.now_ms());
        let is_member = self.is_member(node);
        let why = match self.tables.enrolment(node) {
            // An operator may have added a removed node again.
            Some(Enrolment::Removed) if !is_member => return Err(status::join(JoinRefusal::Removed(node))),
            Some(Enrolment::Edge) if roles.control => "has other roles than the node joined with",
            Some(Enrolment::Edge) if has_joined_key => return Ok(()),
            _ if !is_same_root && is_member => {
                return Err(Reason::JoinRefused.status(format!(
                    "the certificate of control node {node} is from another root CA: sign the node's issuer.csr \
                     with `carillon certs issuer`"
                )));
            }
            _ if !is_same_root => "is from another root CA, and no edge has joined with its key",
            _ if has_joined_key => return Ok(()),
            Some(Enrolment::Edge | Enrolment::Control) => "has another key than the node joined with",
            _ if has_expired && !is_member => "has expired, and the cluster has no record of its join",
            // The first node never joined, and a restore may have lost the join of another.
            _ => return Ok(()),
        };
        Err(Reason::JoinRefused
            .status(format!("the certificate of node {node} {why}: join the cluster as a new node")))
    }
}
