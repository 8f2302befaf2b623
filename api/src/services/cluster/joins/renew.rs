//! Renews the certificate of a node that has no issuer of its own.
//!
//! The new certificate has the key of the old one, so it is useless to anybody who replays the request. The decision
//! rests on this node's tables, so that certificates do not expire while the cluster has no leader.

use std::time::{Duration, UNIX_EPOCH};

use cluster_proto::{
    NodeId, admin,
    join::{Enrolment, JoinRefusal},
};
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
            let has_expired = holder.until < UNIX_EPOCH + Duration::from_millis(services.authorizer.now_ms());
            services.check_renewal(holder.identity.node, has_expired)?;
            issuer.sign_node(&key, holder.identity, &holder.hosts, lifetime).map_err(unusable)
        });
        signed.await
    }

    fn check_renewal(&self, node: NodeId, has_expired: bool) -> Result<(), Status> {
        match self.tables.enrolment(node) {
            // An operator may have added a removed node again.
            _ if self.is_member(node) => Ok(()),
            Some(Enrolment::Removed) => Err(status::join(JoinRefusal::Removed(node))),
            // A valid certificate needs no record, because a restore may have lost the node's join.
            None | Some(Enrolment::Manual) if has_expired => Err(Reason::JoinRefused.status(format!(
                "the certificate of node {node} has expired, and the cluster has no record of its join: join the \
                 cluster as a new node"
            ))),
            _ => Ok(()),
        }
    }
}
