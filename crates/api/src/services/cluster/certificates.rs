//! Shows and renews the public certificate, and sets the hosts in a node's certificate.

use std::net::IpAddr;

use cluster_grpc::admin;
use cluster_proto::{NodeId, acme::AcmeChange, join::Enrolment};
use raft_store::CommandBody;
use tonic::Status;

use super::joins::check_hosts;
use crate::{auth::Caller, reason::Reason, services::Services};

impl Services {
    pub(super) async fn public_certificate(&self) -> Result<admin::PublicCertificate, Status> {
        self.linearize().await?;
        let state = self.tables.acme().unwrap_or_default();
        let served = state.served();
        Ok(admin::PublicCertificate {
            domains: state.target.domains.clone(),
            names: served.map(|it| it.names.clone()).unwrap_or_default(),
            expires_ms: served.map_or(0, |it| it.until_ms),
            next_order_ms: state.next_order_ms().map_or(0, |due_ms| due_ms.max(self.authorizer.now_ms())),
            error: state.attempts.error.clone(),
        })
    }

    pub(super) async fn order_certificate(
        &self,
        caller: &Caller,
        forgets_account: bool,
    ) -> Result<(), Status> {
        let domains = self.public_certificate().await?.domains;
        if self.tables.is_rehearsal() {
            return Err(Reason::Rehearsal.status("this cluster is a rehearsal, which never calls the CA"));
        }
        if domains.is_empty() {
            return Err(Reason::NoDomains.status(
                "the cluster has no public certificate: set its names with `carillon cluster settings --acme-domains`",
            ));
        }
        if self.tables.is_outbound_paused() {
            return Err(
                Reason::OutboundPaused.status("outbound traffic is paused: run `carillon cluster resume`")
            );
        }
        let account = if forgets_account { " with a new account" } else { "" };
        let act = caller.act("certificate.renew", "", format_args!("{}{account}", domains.join(",")));
        self.commit_as(act, CommandBody::Acme(Box::new(AcmeChange::Renew { forgets_account }))).await
    }

    /// Renewals take hosts only from this record or from the old certificate, so a node cannot choose its own.
    pub(super) async fn set_hosts(
        &self,
        caller: &Caller,
        asked: admin::NodeHosts,
    ) -> Result<admin::NodeHosts, Status> {
        let (id, node) = (asked.id, NodeId(asked.id));
        check_hosts(&asked.hosts)?;
        self.linearize().await?;
        let is_known = match self.tables.enrolment(node) {
            _ if self.is_member(node) => true,
            Some(enrolment) => enrolment != Enrolment::Removed,
            // A restore may have lost the record of an edge's join.
            None => self.tables.last_incarnation(node).is_some(),
        };
        if !is_known {
            return Err(Reason::NodeNotFound
                .status(format!("the cluster has no node {id}: see `carillon cluster status`")));
        }
        if self.tables.joins().is_none() && self.signer.is_none() {
            return Err(Reason::NoIssuer.status(
                "this cluster does not renew its certificates: issue one with `carillon certs node --host HOST`",
            ));
        }
        let hosts: Vec<_> = asked.hosts.iter().map(|host| canonical(host)).collect();
        let act = caller.act("node.hosts", "", format_args!("node {id}: {}", hosts.join(",")));
        self.commit_as(act, CommandBody::SetNodeHosts(node, hosts.clone())).await?;
        Ok(admin::NodeHosts { id, hosts })
    }
}

/// Returns a host as it is read back from a certificate.
fn canonical(host: &str) -> String {
    host.parse::<IpAddr>().map_or_else(|_| host.to_ascii_lowercase(), |ip| ip.to_string())
}
