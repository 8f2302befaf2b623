//! With `tls.renew`, keeps an edge's addresses of the control nodes current, and stores them for the next start. The
//! configured addresses date from the join, and all those machines may have been replaced since.
//!
//! A control node stores the same file, so that the command line on its machine finds the others while the node is down.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, anyhow};
use cluster_grpc::admin::{GetAuthorityRequest, GetAuthorityResponse, joins_client::JoinsClient};
use control::ControlHandle;
use edge::EdgeHandle;
use health::{Check, Kind};
use net::{
    Certificates,
    certs::{SERVER_NAME, write_public},
    pki::{self, IdentityDir},
};
use raft_store::{ControlGroup, TablesPoll};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::watch,
    task::{JoinHandle, block_in_place},
    time::{sleep, timeout},
};
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Identity};

use super::Base;

const FILE: &str = "control-nodes.json";
const POLL_EVERY: Duration = Duration::from_secs(5);
const RECORD_EVERY: Duration = Duration::from_millis(500);
/// For connecting, and again for the call.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The most nodes that one search for the leader asks.
const ASKED_MAX: usize = 32;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Addresses {
    links: Vec<String>,
    apis: Vec<String>,
}

impl Addresses {
    fn read(dir: &Path) -> anyhow::Result<Self> {
        let path = dir.join(FILE);
        if !path.exists() {
            return Ok(Self::default());
        }
        fs::read(&path).and_then(|json| Ok(serde_json::from_slice::<Self>(&json)?)).map_err(|error| {
            anyhow!(
                "ignoring {} ({error}): a starting node rewrites that file once it knows the members",
                path.display()
            )
        })
    }

    fn read_or_warn(dir: &Path) -> Self {
        Self::read(dir).inspect_err(|error| tracing::warn!("{error}")).unwrap_or_default()
    }

    fn write(&self, dir: &Path) -> anyhow::Result<()> {
        let json = serde_json::to_string(self)?;
        block_in_place(|| write_public(&dir.join(FILE), &json))?;
        tracing::info!(apis = ?self.apis, "stored the addresses of the control nodes");
        Ok(())
    }
}

/// Returns the API addresses of the control nodes, if `dir` is the identity directory of a node.
pub(crate) fn stored_control_apis(dir: &Path) -> anyhow::Result<Vec<String>> {
    Ok(Addresses::read(dir)?.apis)
}

/// On a control node: starts the task that stores the addresses of the members.
pub(super) fn record(base: &Base, control: &ControlHandle) -> Option<JoinHandle<()>> {
    let (dir, group) = (base.config.tls.identity_dir()?, control.group().clone());
    Some(tokio::spawn(health::task("control_nodes", record_members(dir, group))))
}

async fn record_members(dir: IdentityDir, group: ControlGroup) {
    let check = Check::new(Kind::Maintenance, "store_member_addresses");
    let mut stored = Addresses::read_or_warn(dir.path());
    let mut poll = TablesPoll::new(group.positions());
    loop {
        let (links, apis) =
            group.members().into_iter().map(|it| (it.addresses.link, it.addresses.api)).unzip();
        let current = Addresses { links, apis };
        if current.apis.is_empty() || current == stored {
            check.ok();
        } else if let Err(error) = current.write(dir.path()) {
            check.failed(error);
        } else {
            stored = current;
        }
        poll.due(RECORD_EVERY).await;
    }
}

/// Starts an edge's task, unless the node has the control role and so knows the members itself.
pub(super) fn start(base: &Base, edge: &EdgeHandle) -> Option<JoinHandle<()>> {
    let dir = base.config.tls.identity_dir().filter(|_| !base.config.node.roles.control)?;
    let (set_seeds, apis) = (edge.seed_setter(), base.control_apis.clone());
    let apply = move |addresses: &Addresses| {
        if !addresses.apis.is_empty() {
            set_seeds(addresses.links.clone());
            apis.set(addresses.apis.clone());
        }
    };
    // Without a readable file, the configured addresses apply until the leader has been asked.
    let stored = Addresses::read_or_warn(dir.path());
    apply(&stored);
    let configured = base.config.cluster.control_api.clone();
    Some(tokio::spawn(health::task(
        "control_nodes",
        follow(dir, configured, stored, apply, base.set_hosts.clone()),
    )))
}

/// Connects to the API of a control node of this cluster.
pub(super) async fn dial(
    dir: &IdentityDir,
    api: &str,
    identity: Option<Identity>,
) -> anyhow::Result<JoinsClient<Channel>> {
    let mut tls = ClientTlsConfig::new().domain_name(SERVER_NAME);
    if let Some(identity) = identity {
        tls = tls.identity(identity);
    }
    let verifier = pki::control_node(&net::pem::text(&dir.node().ca)?)?;
    let endpoint =
        Endpoint::from_shared(format!("https://{api}"))?.tls_config_with_verifier(tls, verifier)?;
    // Health: the caller gets the outcome.
    let channel = timeout(TIMEOUT, endpoint.connect()).await.context("no response")?;
    Ok(JoinsClient::new(channel.map_err(|error| anyhow!("{}", net::error_chain(&error)))?))
}

/// Bounds a call, including the body of its response, and keeps only the message of a refusal.
pub(super) async fn response<T>(
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> anyhow::Result<T> {
    let response = timeout(TIMEOUT, call).await.context("no response")?;
    Ok(response.map_err(|status| anyhow!("{}", status.message()))?.into_inner())
}

async fn follow(
    dir: IdentityDir,
    configured: Vec<String>,
    mut stored: Addresses,
    apply: impl Fn(&Addresses),
    set_hosts: watch::Sender<Vec<String>>,
) {
    let check = Check::new(Kind::ControlAddresses, "");
    let mut leader: Option<String> = None;
    loop {
        let known = [leader.as_slice(), &stored.apis[..], &configured[..]].concat();
        let found = find_leader(known, |api| ask(dir.clone(), api, set_hosts.clone())).await;
        let updated = found.and_then(|(api, current)| {
            leader = Some(api);
            apply(&current);
            if current != stored {
                current.write(dir.path())?;
                stored = current;
            }
            Ok(())
        });
        check.record(&updated);
        sleep(POLL_EVERY).await;
    }
}

/// Returns the leader's API address and its list. A follower's list may be stale, so it only extends the search.
async fn find_leader<F>(
    mut queue: Vec<String>,
    ask: impl Fn(String) -> F,
) -> anyhow::Result<(String, Addresses)>
where
    F: Future<Output = anyhow::Result<GetAuthorityResponse>>,
{
    let mut asked = Vec::new();
    let mut failures = vec!["no leader responds".to_owned()];
    while asked.len() < ASKED_MAX {
        let Some(api) = queue.iter().find(|api| !asked.contains(*api)).cloned() else { break };
        match ask(api.clone()).await {
            Ok(GetAuthorityResponse { leads: true, control_links: links, control_apis: apis, .. }) => {
                return Ok((api, Addresses { links, apis }));
            }
            Ok(follower) => queue.extend(follower.control_apis.into_iter().take(ASKED_MAX)),
            Err(error) => failures.push(format!("{api}: {error}")),
        }
        asked.push(api);
    }
    Err(anyhow!(failures.join("; ")))
}

/// The leader's response also has the hosts for this node's certificate, which go to `set_hosts`.
async fn ask(
    dir: IdentityDir,
    api: String,
    set_hosts: watch::Sender<Vec<String>>,
) -> anyhow::Result<GetAuthorityResponse> {
    let own = Certificates::load(&dir.node())?;
    let mut client = dial(&dir, &api, Some(Identity::from_pem(own.cert_pem, own.key_pem))).await?;
    let authority = response(client.get_authority(GetAuthorityRequest {})).await?;
    if authority.leads {
        set_hosts.send_replace(authority.hosts.clone());
    }
    Ok(authority)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn search(known: &[&str]) -> anyhow::Result<(String, Addresses)> {
        find_leader(owned(known), |api| async move {
            let members: &[&str] = match api.as_str() {
                "stale" => &["stale", "lost"],
                "follower" => &["lost", "follower", "leader"],
                "leader" => &["follower", "leader"],
                _ => anyhow::bail!("no response"),
            };
            Ok(GetAuthorityResponse {
                leads: api == "leader",
                control_apis: owned(members),
                ..Default::default()
            })
        })
        .await
    }

    fn owned(addresses: &[&str]) -> Vec<String> {
        addresses.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_invalid_file_is_named_and_a_missing_one_is_no_error() {
        let dir = tempfile::tempdir().unwrap();
        assert!(stored_control_apis(dir.path()).unwrap().is_empty());
        fs::write(dir.path().join(FILE), "{").unwrap();
        assert!(stored_control_apis(dir.path()).unwrap_err().to_string().contains(FILE));
    }

    #[tokio::test]
    async fn one_surviving_member_leads_to_the_current_addresses() {
        let (leader, addresses) = search(&["lost", "stale", "follower"]).await.unwrap();
        assert_eq!((leader.as_str(), addresses.apis), ("leader", owned(&["follower", "leader"])));
    }

    #[tokio::test]
    async fn the_list_of_a_follower_is_never_adopted() {
        let error = search(&["stale", "lost"]).await.unwrap_err();
        assert_eq!(error.to_string(), "no leader responds; lost: no response");
    }
}
