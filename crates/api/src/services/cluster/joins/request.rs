//! Validates a request to join. Everything that could make signing fail is refused here, before the token is used.

use std::time::Duration;

use cluster_grpc::admin;
use cluster_proto::{Feature, Level, NodeId, join::CLOCK_SKEW_MAX_MS, link::NodeAddresses};
use http::uri::Authority;
use net::{Roles, join_token::JoinToken, pki};
use raft_store::Member;
use tokio::{net::lookup_host, time::timeout};
use tonic::Status;

use crate::{reason::Reason, services::validate::wrong};

/// Long enough for the resolver to try a second server.
const RESOLVE_WITHIN: Duration = Duration::from_secs(7);
const HOSTS_MAX: usize = 16;
/// The longest DNS name.
const HOST_LEN_MAX: usize = 253;

/// A machine that asks to join. Its token is well-formed, but not verified.
#[derive(Debug)]
pub(super) struct Joiner {
    pub(super) token: JoinToken,
    pub(super) roles: Roles,
    pub(super) addresses: NodeAddresses,
    pub(super) hosts: Vec<String>,
    pub(super) node_key: pki::Request,
    /// Never set for an edge.
    pub(super) issuer_key: Option<pki::Request>,
    now_ms: u64,
    level: u32,
}

impl Joiner {
    pub(super) fn read(asked: &admin::JoinRequest) -> Result<Self, Status> {
        let token = asked.token.parse::<JoinToken>();
        let token = token.map_err(|error| Reason::JoinTokenInvalid.status(error.to_string()))?;
        check_hosts(&asked.hosts)?;
        let wants_issuer = !asked.edge && !asked.issuer_request.is_empty();
        Ok(Self {
            token,
            roles: if asked.edge { Roles::EDGE } else { Roles::BOTH },
            addresses: addresses(asked.node.clone().unwrap_or_default())?,
            hosts: asked.hosts.clone(),
            node_key: key("node_request", &asked.node_request)?,
            issuer_key: wants_issuer.then(|| key("issuer_request", &asked.issuer_request)).transpose()?,
            now_ms: asked.now_ms,
            level: asked.level,
        })
    }

    /// Checks the machine's clock and release against the cluster's. An older edge would ignore a guard of the cluster.
    pub(super) fn check_machine(&self, now_ms: u64, level: Level, has_guard: bool) -> Result<(), Status> {
        let skew_ms = self.now_ms.abs_diff(now_ms);
        if skew_ms > CLOCK_SKEW_MAX_MS {
            return Err(Reason::JoinRefused.status(format!(
                "the clocks of this machine and of the cluster's leader differ by {} s: correct the wrong one, for \
                 example with NTP, and repeat the command",
                skew_ms / 1_000
            )));
        }
        let level = if self.roles.control {
            Some(level)
        } else {
            has_guard.then_some(Feature::SharedSettings.level())
        };
        if let Some(level) = level.filter(|level| self.level < level.number()) {
            return Err(Reason::JoinRefused.status(format!(
                "the cluster needs release {} or a later one: install it on this machine, and repeat the command",
                level.version()
            )));
        }
        Ok(())
    }

    /// Checks that this node resolves the machine's name, which may exist only in the machine's own `/etc/hosts`.
    pub(super) async fn check_name(&self) -> Result<(), Status> {
        let api = self.addresses.api.as_str();
        if matches!(timeout(RESOLVE_WITHIN, lookup_host(api)).await, Ok(Ok(_))) {
            return Ok(());
        }
        Err(Reason::JoinRefused.status(format!(
            "the cluster's leader cannot resolve the name in {api}: give --host an IP address, or add the name to DNS \
             or to /etc/hosts on every machine"
        )))
    }

    /// Checks that no other node that waits to be added has the machine's addresses.
    pub(super) fn check_waiting(
        &self,
        own: Option<NodeId>,
        waiting: &[(NodeId, NodeAddresses)],
    ) -> Result<(), Status> {
        match waiting.iter().find(|(id, other)| own != Some(*id) && self.compare(other).contains(&true)) {
            Some((id, NodeAddresses { api, .. })) => Err(Reason::JoinRefused.status(format!(
                "node {id} has already joined at {api} and waits to be added: if this machine replaces it, run \
                 `carillon cluster remove {id}` on a member first; otherwise choose another --host or --base-port"
            ))),
            None => Ok(()),
        }
    }

    /// Returns whether the link address and the API address equal the machine's.
    fn compare(&self, NodeAddresses { link, api, .. }: &NodeAddresses) -> [bool; 2] {
        [link.eq_ignore_ascii_case(&self.addresses.link), api.eq_ignore_ascii_case(&self.addresses.api)]
    }

    /// Checks that no other member has the machine's addresses. `own` is the machine's id from an earlier attempt.
    pub(super) fn check_addresses(&self, own: Option<NodeId>, members: &[Member]) -> Result<(), Status> {
        for Member { id, addresses, .. } in members {
            let (same, api) = (self.compare(addresses), &addresses.api);
            let why = match own == Some(*id) {
                true if same.contains(&false) => format!(
                    "this machine is already a member, as node {id} at {api}: repeat the command with its original \
                     --host and --base-port"
                ),
                false if same.contains(&true) => format!(
                    "node {id} is already a member at {api}: if this machine replaces it, run `carillon cluster \
                     remove {id}` first; otherwise choose another --host or --base-port"
                ),
                _ => continue,
            };
            return Err(Reason::JoinRefused.status(why));
        }
        Ok(())
    }
}

/// Checks the hosts for a node's certificate.
pub(crate) fn check_hosts(hosts: &[String]) -> Result<(), Status> {
    if !(1..=HOSTS_MAX).contains(&hosts.len()) || !hosts.iter().all(|host| is_host(host)) {
        let why = format!("expected 1 to {HOSTS_MAX} DNS names or IP addresses, without ports or wildcards");
        return Err(wrong(Reason::FieldInvalid, "hosts", why));
    }
    Ok(())
}

/// Reads a certificate request.
pub(super) fn key(field: &str, pem: &str) -> Result<pki::Request, Status> {
    pki::Request::parse(pem).map_err(|error| wrong(Reason::FieldInvalid, field, error))
}

fn addresses(admin::Node { link, api, mqtt, .. }: admin::Node) -> Result<NodeAddresses, Status> {
    let optional = (!mqtt.is_empty()).then_some(("node.mqtt", &mqtt));
    for (field, address) in [("node.link", &link), ("node.api", &api)].into_iter().chain(optional) {
        if !is_address(address) {
            return Err(wrong(Reason::FieldInvalid, field, "expected host:port"));
        }
    }
    Ok(NodeAddresses { link, api, mqtt })
}

fn is_address(address: &str) -> bool {
    address.parse::<Authority>().is_ok_and(|parsed| {
        let is_plain = |port: u16| port > 0 && address == format!("{}:{port}", parsed.host());
        parsed.port_u16().is_some_and(is_plain) && is_host(parsed.host().trim_matches(['[', ']']))
    })
}

fn is_host(host: &str) -> bool {
    host.len() <= HOST_LEN_MAX && !host.contains('*') && pki::check_host(host).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port_and_nothing_else() {
        for address in ["a.example:7400", "192.0.2.1:1", "[2001:db8::1]:7400"] {
            assert!(is_address(address), "{address}");
        }
        for address in
            ["", "a", ":1", "a:0", "a:65536", "u@a:1", "a:1/x", "a b:1", "*.a:1", "2001:db8::1:7400"]
        {
            assert!(!is_address(address), "{address}");
        }
    }
}
