//! Exchanges a join token for a node id and certificates.

use std::time::Duration;

use cluster_grpc::admin::{self, joins_client::JoinsClient};
use cluster_proto::{
    NodeId,
    audit::{Act, Actor, Shelf},
    join::{JoinChange, Redemption},
    link::NodeAddresses,
};
use net::{Identity, pki};
use raft_store::{CommandBody, Member};
use tables::Applied;
use tokio::time::timeout;
use tonic::Status;

use super::{
    request::Joiner,
    signer::{busy, removed, unusable},
};
use crate::{
    reason::{self, Reason},
    services::Services,
    status,
};

const LEADER_RESPONDS_WITHIN: Duration = Duration::from_secs(10);

impl Services {
    /// Serves a join on the node that the machine at `from` has called.
    pub(super) async fn redeem(
        &self,
        asked: admin::JoinRequest,
        from: String,
    ) -> Result<admin::JoinResponse, Status> {
        let signer = self.signer()?;
        let read = signer.run(move |issuer| {
            let joiner = Joiner::read(&asked)?;
            if joiner.token.pin != pki::pin(issuer.ca_pem()).map_err(unusable)? {
                return Err(Reason::JoinTokenInvalid.status(
                    "the join token belongs to another cluster: check the address, or create a token for this \
                     cluster with `carillon join-token create`",
                ));
            }
            Ok((joiner, asked))
        });
        let (joiner, asked) = read.await?;
        // This node may not have applied a new token yet, so only the leader refuses one.
        let hash = joiner.token.hash();
        let is_known = self.tables.joins().is_some_and(|joins| joins.tokens.iter().any(|it| it.hash == hash));
        let _place = (!is_known).then(|| signer.unverified.try_acquire()).transpose().map_err(|_| busy())?;
        let leadership = *self.control.leadership().borrow();
        let node = match leadership.is_leader {
            true => self.commit_join(&joiner, from, None).await?,
            false => {
                self.record_at(leadership.leader, admin::RecordJoinRequest { join: Some(asked), from })
                    .await?
            }
        };
        let lifetime = signer.lifetime;
        let signed = signer.run(move |issuer| {
            let identity = Identity { node, roles: joiner.roles };
            let below = joiner.issuer_key.as_ref().map_or(Ok(None), |key| issuer.sign_issuer(key));
            Ok(admin::IssuedCertificates {
                node: issuer
                    .sign_node(&joiner.node_key, identity, &joiner.hosts, lifetime)
                    .map_err(unusable)?,
                issuer: below.map_err(unusable)?.unwrap_or_default(),
            })
        });
        let certificates = Some(signed.await?);
        let members = self.group().members().into_iter().map(describe).collect();
        Ok(admin::JoinResponse {
            id: node.0,
            rehearsal: self.tables.is_rehearsal(),
            certificates,
            members,
            has_settings: self.tables.setting_reports().cluster.is_some(),
            settings: self.tables.shared_settings().values().into_iter().collect(),
            disputed_settings: self.disputed_settings(),
        })
    }

    async fn record_at(
        &self,
        leader: Option<NodeId>,
        request: admin::RecordJoinRequest,
    ) -> Result<NodeId, Status> {
        let no_leader = || status::unavailable("the cluster has no leader now");
        let leader =
            self.group().members().into_iter().find(|it| Some(it.id) == leader).ok_or_else(no_leader)?;
        let channel = self.signer()?.channels.to(&leader.addresses.api).map_err(|_| no_leader())?;
        let mut client = JoinsClient::new(channel);
        match timeout(LEADER_RESPONDS_WITHIN, client.record_join(request)).await {
            Ok(Ok(response)) => Ok(NodeId(response.into_inner().id)),
            Ok(Err(refused)) if !reason::info(&refused).reason.is_empty() => {
                Err(reason::reworded(&refused, refused.message().to_owned()))
            }
            _ => {
                Err(Reason::OutcomeUnknown.status("the cluster's leader did not respond: repeat the command"))
            }
        }
    }

    /// On the leader: checks the token and the machine, and commits the join. A refused request writes nothing to the log.
    pub(super) async fn commit_join(
        &self,
        joiner: &Joiner,
        from: String,
        via: Option<NodeId>,
    ) -> Result<NodeId, Status> {
        self.still_leads().await?;
        // The node that would sign the certificates may not know of its removal yet.
        if let Some(signer) = via.filter(|node| !self.is_member(*node)) {
            return Err(removed(signer));
        }
        let members = self.group().members();
        let redemption = Redemption {
            token: joiner.token.hash(),
            key: joiner.node_key.key_id(),
            control: joiner.roles.control.then(|| joiner.addresses.clone()),
            members: members.iter().map(|member| member.id).collect(),
        };
        let joins = self.effective_joins();
        let known = self.tables.joined_with(&redemption.key);
        // The token comes first, because the other refusals describe the cluster.
        joins.check(&redemption, known, self.group().now_ms()).map_err(status::join)?;
        let has_guard = self.tables.shared_settings().requires_certificates();
        joiner.check_machine(self.authorizer.now_ms(), self.tables.level(), has_guard)?;
        joiner.check_name().await?;
        // Held until the commit, so that the second of two simultaneous joins at one address sees the first.
        let _admission = if joiner.roles.control { Some(self.admission.lock().await) } else { None };
        let own = self.tables.joined_with(&redemption.key).map(|(node, _)| node);
        joiner.check_addresses(own, &self.group().members())?;
        joiner.check_waiting(own, &self.tables.joins().unwrap_or_default().waiting)?;
        let act = Act {
            actor: Actor {
                name: "join-token".to_owned(),
                id: joiner.token.id(),
                is_operator: false,
                from,
                via,
            },
            action: "node.join".to_owned(),
            app: String::new(),
            what: format!("({}) at {} for {}", joiner.roles, joiner.addresses.link, joiner.hosts.join(",")),
            // Repetitions are unlimited, and must not displace the records of administrators.
            shelf: if known.is_some() { Shelf::Routine } else { Shelf::Administration },
        };
        match self.propose_as(act, CommandBody::join(JoinChange::Redeem(redemption))).await? {
            Applied::Joined(node) => {
                tracing::info!(%node, roles = %joiner.roles, link = joiner.addresses.link, "a node used a join token");
                Ok(node)
            }
            other => Err(status::unexpected(&other)),
        }
    }
}

fn describe(member: Member) -> admin::Node {
    let NodeAddresses { link, api, mqtt } = member.addresses;
    admin::Node { id: member.id.0, link, api, mqtt }
}
