//! Builds the response of `Cluster/Status`, with the state of each node.

use std::collections::BTreeSet;

use cluster_grpc::admin;
use cluster_proto::{Level, NodeId, link::NodeAddresses, raft_rpc::LogTrust};
use control::EdgeInfo;
use raft_store::{Member, Replica, Standing};

use super::{
    clocks,
    members::{different, replica_of, report, silence, unfinished, version, wanting},
};
use crate::services::Services;

impl Services {
    pub(in crate::services) async fn cluster_status(&self) -> admin::ClusterStatusResponse {
        let leadership = *self.control.leadership().borrow();
        let members = self.group().ask_members().await;
        let replicas = self.group().replicas().borrow().clone();
        let edges = self.edges().await;
        let own = self.group().own();
        let mut ids: BTreeSet<_> = members.iter().map(|member| member.id).collect();
        ids.extend(edges.iter().map(|edge| edge.node));
        ids.insert(own.0);
        let describe = |id: NodeId| {
            let member = members.iter().find(|member| member.id == id);
            self.node_status(
                id,
                member,
                member.and(replica_of(&replicas, id)),
                edges.iter().find(|edge| edge.node == id),
                &own,
            )
        };
        admin::ClusterStatusResponse {
            leader: leadership.leader.map(|leader| leader.0),
            term: leadership.term,
            nodes: ids.into_iter().map(describe).collect(),
            level: self.tables.level().number(),
            upgrade: unfinished(self.tables.level(), &members, &replicas),
            tables: different(&members, &replicas),
            members: match leadership.leader {
                Some(_) => wanting(&members, &replicas, self.tables.applied().index),
                None => self.group().obstacles(),
            },
            clocks: clocks::wrong(&self.group().clocks()),
            drains: self.drains_if_known().await,
            restored: self.restored(),
        }
    }

    fn node_status(
        &self,
        id: NodeId,
        member: Option<&Member>,
        replica: Option<&Replica>,
        edge: Option<&EdgeInfo>,
        own: &(NodeId, NodeAddresses),
    ) -> admin::NodeStatus {
        let here = own.0 == id;
        let addresses = member.map(|member| &member.addresses).or(edge.map(|edge| &edge.addresses));
        let addresses = addresses.cloned().unwrap_or_else(|| own.1.clone());
        let position = self.tables.applied();
        let level = member.and_then(|member| member.level).or(edge.map(|edge| edge.level));
        let told =
            report(replica).map(|report| &report.version).or(edge.and_then(|edge| edge.version.as_ref()));
        admin::NodeStatus {
            member: match member {
                Some(member) if member.voter => "voter",
                Some(_) => "learner",
                None => "none",
            }
            .to_owned(),
            node: Some(admin::Node {
                id: id.0,
                link: addresses.link,
                api: addresses.api,
                mqtt: addresses.mqtt,
            }),
            edge_linked: edge.is_some(),
            terminals: edge.map_or(0, |edge| edge.terminals),
            matched: member.and_then(|member| member.matched).unwrap_or(0),
            applied: if here { position.index } else { 0 },
            digest: if here { format!("{:032x}", position.digest) } else { String::new() },
            release: version(told, level).to_owned(),
            tables: tables(replica).to_owned(),
            silent_ms: silence(replica).as_millis() as u64,
            log: log(replica).to_owned(),
            clock_ahead_ms: clocks::ahead_ms(&self.group().clocks(), id),
            level: level.map_or(0, Level::number),
        }
    }
}

fn tables(replica: Option<&Replica>) -> &'static str {
    match replica.map(|replica| replica.standing) {
        None | Some(Standing::Unknown) => "",
        Some(Standing::Agrees) => "agree",
        Some(Standing::Differs) => "differ",
        Some(Standing::Undecided) => "undecided",
    }
}

fn log(replica: Option<&Replica>) -> &'static str {
    match report(replica).map(|report| report.trust) {
        None => "",
        Some(LogTrust::Trusted) => "full",
        Some(LogTrust::Empty) => "empty",
        Some(LogTrust::Lost) => "lost",
        Some(LogTrust::CatchingUp) => "returning",
        Some(LogTrust::Removed) => "removed",
        Some(LogTrust::Suspect) => "doubted",
    }
}
