//! `carillon cluster`: bootstraps a cluster, prints its status and changes its members. Drains and cluster settings are
//! in the submodules.

mod certificates;
mod drain;
mod setting_options;
pub(super) mod settings;

use std::{
    collections::BTreeSet,
    io::Write as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use api::{
    LOCAL_HEADER,
    reason::{self, Reason},
};
use clap::Subcommand;
use cluster_grpc::admin;
use serde::Serialize;
use serde_json::json;
use tonic::{Request, Response};

use self::{
    certificates::{CertificateArgs, HostsArgs},
    drain::{DrainArgs, RebalanceArgs},
    settings::SettingsArgs,
};
use crate::{
    cli::{
        Failure,
        client::{self, Client, Repeat, rpc},
        output::{Out, note, restored, table, time},
    },
    config::parse_duration,
    private_file::{PrivateFile, named},
};

/// An election after a transfer of leadership takes well under a second.
const NEW_LEADER_WITHIN: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(50);

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Bootstrap a new cluster; needs an operator certificate (--ca, --cert and --key)
    #[command(visible_alias = "bootstrap")]
    Init {
        /// An initial control node; may be repeated [default: the nodes at --api, as they describe themselves]
        #[arg(long = "node", value_name = "id=N,link=ADDR,api=ADDR[,mqtt=ADDR]", value_parser = NodeSpec::parse)]
        nodes: Vec<NodeSpec>,
        /// Write the admin token to this file (mode 0600) instead of printing it
        #[arg(long, value_name = "FILE")]
        token_out: Option<PathBuf>,
        /// How long the admin token is valid
        #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = parse_duration)]
        token_ttl: Duration,
        /// Succeed, without issuing a token, if the cluster is already bootstrapped
        #[arg(long)]
        if_new: bool,
        /// Like --if-new, and record in this file that the cluster exists
        ///
        /// While the file exists, nothing is bootstrapped, even if the nodes are empty. Do not store it on the nodes'
        /// disks.
        #[arg(long, value_name = "FILE")]
        once: Option<PathBuf>,
    },
    /// Show the members, the leader and the edges
    Status {
        /// Show the view of the node at --api instead of the leader's, with its log position and digest
        #[arg(long)]
        local: bool,
    },
    /// Add a control node as a learner, and wait until it has caught up
    ///
    /// The command waits without a limit, unless --timeout is given.
    Add {
        /// The id and addresses of the node, which must be running
        #[arg(long, value_name = "id=N,link=ADDR,api=ADDR[,mqtt=ADDR]", value_parser = NodeSpec::parse)]
        node: NodeSpec,
        /// Whether `--timeout` was given. Its default is too short to transfer a snapshot.
        #[arg(skip)]
        is_limited: bool,
    },
    /// Promote a learner to a voter
    Promote {
        /// The id of the node
        id: u64,
    },
    /// Remove a member, a joined or lost edge, or an unfinished join from the cluster
    Remove {
        /// The id of the node
        id: u64,
    },
    /// Show or replace the hosts in the certificate of a node from `setup` or `join`
    ///
    /// The command waits until the node has renewed its certificate, which needs no restart. It does not change the
    /// addresses that the node advertises.
    Hosts(HostsArgs),
    /// Show the public certificate that the cluster obtains by ACME, or renew it
    Certificate(CertificateArgs),
    /// Move all terminals and the leadership away from a node, and wait until it is empty
    ///
    /// The node first reports that it is not ready, and stays drained until `cluster undrain`. The command needs the
    /// scope admin, and exits with status 1 if the drain is suspended. Repeating it with --rate changes a running
    /// drain.
    ///
    /// Terminals with no push in flight leave first. No more terminals are moving at once than the other edges accepted
    /// in the last second, starting with 100. The terminals' own reconnect delay, up to 10 seconds, is measured and
    /// allowed for. If none reconnects, 250 leave per second. All drains share this pace, and --rate only lowers it.
    Drain(DrainArgs),
    /// End a drain, finished or not, so that the node accepts terminals again
    Undrain {
        /// The id of the node
        #[arg(value_name = "NODE")]
        id: u64,
    },
    /// Move terminals gradually from edges with too many connections to the others
    ///
    /// A new leader computes the excess again. The command reports if the edges are still uneven at the end.
    Rebalance(RebalanceArgs),
    /// Let the control node at --api vote although its data directory was emptied or copied; may lose data
    ///
    /// Use this only if the cluster cannot elect a leader without that node. Data that only the lost directories held
    /// is lost. The command needs an operator certificate (--ca, --cert and --key).
    AcceptLoss,
    /// Resume the delivery and outbound traffic that a restore or recovery paused
    ///
    /// Held releases stay held. The command needs an admin token for all apps, and succeeds if nothing is paused.
    Resume {
        /// Also fence the old cluster, even if it has a quorum; what it accepted since the backup is lost
        #[arg(long)]
        replace_running_cluster: bool,
    },
    /// Show the cluster settings, after changing those that are given
    Settings(SettingsArgs),
    /// Transfer leadership to the given node, or to any other voter
    TransferLeader {
        /// The id of the node
        id: Option<u64>,
    },
}

/// The value of `--node`: `id=4,link=10.0.0.4:7401,api=10.0.0.4:7400,mqtt=10.0.0.4:1883`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeSpec {
    pub id: u64,
    pub link: String,
    pub api: String,
    pub mqtt: String,
}

impl NodeSpec {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut id = None;
        let mut link = None;
        let mut api = None;
        let mut mqtt = String::new();
        let mut seen = BTreeSet::new();
        for part in text.split(',') {
            let (key, value) = part.split_once('=').ok_or_else(|| format!("{part:?} is not key=value"))?;
            if !seen.insert(key.trim()) {
                return Err(format!("{} is given twice: use one --node for each node", key.trim()));
            }
            match key.trim() {
                "id" => id = Some(value.parse().map_err(|_| format!("id {value:?} is not a number"))?),
                "link" => link = Some(value.to_owned()),
                "api" => api = Some(value.to_owned()),
                "mqtt" => value.clone_into(&mut mqtt),
                other => return Err(format!("unknown key {other:?}: expected id, link, api or mqtt")),
            }
        }
        let missing = |what| format!("{what} is missing");
        Ok(Self {
            id: id.ok_or_else(|| missing("id"))?,
            link: link.ok_or_else(|| missing("link"))?,
            api: api.ok_or_else(|| missing("api"))?,
            mqtt,
        })
    }
}

pub(super) async fn run(command: ClusterCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    match command {
        ClusterCommand::Init { nodes, token_out, token_ttl, if_new, once } => {
            let if_new = if_new || once.is_some();
            unless_recorded(once, out, async |out| {
                init(nodes, token_out, token_ttl, if_new, client, out).await
            })
            .await
        }
        ClusterCommand::Resume { replace_running_cluster } => {
            show(resume(replace_running_cluster, client).await?, out)
        }
        ClusterCommand::Status { local } => {
            if local {
                client.require_named_node()?;
            }
            let request = admin::ClusterStatusRequest {};
            let status = client.call(
                request,
                rpc!(cluster.status, |channel, request| async move {
                    let request = if local { here(request) } else { request };
                    client::cluster(channel).status(request).await
                }),
            );
            let mut status = status.await?;
            if status.level == 0 && !local {
                add_levels(&mut status, client).await?;
            }
            show(status, out)
        }
        ClusterCommand::Add { node, is_limited } => show(add(node, is_limited, client).await?, out),
        ClusterCommand::Promote { id } => {
            let status = client.call(admin::NodeRequest { id }, rpc!(cluster.promote)).await?;
            show(status, out)
        }
        ClusterCommand::Remove { id } => show(remove(id, client).await?, out),
        ClusterCommand::Hosts(args) => certificates::hosts(args, client, out).await,
        ClusterCommand::Certificate(args) => certificates::public(args, client, out).await,
        ClusterCommand::Drain(args) => drain::drain(args, client, out).await,
        ClusterCommand::Undrain { id } => drain::undrain(id, client, out).await,
        ClusterCommand::Rebalance(args) => drain::rebalance(args, client, out).await,
        ClusterCommand::AcceptLoss => {
            client.require_named_node()?;
            let request = admin::AcceptLossRequest {};
            client.call(request, rpc!(cluster.accept_loss)).await?;
            out.result(&json!({}), || "this node votes again".to_owned())
        }
        ClusterCommand::Settings(args) => settings::run(args, client, out).await,
        ClusterCommand::TransferLeader { id } => show(transfer_leader(id, client).await?, out),
    }
}

async fn remove(id: u64, client: &mut Client) -> Result<admin::ClusterStatusResponse, Failure> {
    let status = client.call(admin::NodeRequest { id }, rpc!(cluster.remove_node)).await?;
    // Only a cluster with issuers responds with its root.
    let authority = client.call(admin::GetAuthorityRequest {}, rpc!(joins.get_authority)).await;
    if authority.is_ok_and(|authority| !authority.ca.is_empty()) {
        note(&format!(
            "Stop node {id}, and destroy its keys (/var/lib/carillon-tls or DIR/tls). A control node's keys keep full \
             access to the cluster: if somebody else may have them, rotate the CA (docs/security/tls.md)."
        ));
    }
    Ok(status)
}

async fn transfer_leader(
    id: Option<u64>,
    client: &mut Client,
) -> Result<admin::ClusterStatusResponse, Failure> {
    let before = status(client).await?;
    let request = admin::NodeRequest { id: id.unwrap_or(0) };
    let answer = client.call(request, rpc!(cluster.transfer_leader)).await?;
    let stays = id.is_some() && id == before.leader;
    if stays { Ok(answer) } else { next_leader(before.term, client).await }
}

async fn resume(
    replace_running_cluster: bool,
    client: &mut Client,
) -> Result<admin::ClusterStatusResponse, Failure> {
    let request = admin::ResumeClusterRequest { replace_running_cluster };
    client.call(request, rpc!(cluster.resume)).await
}

/// Adds a learner. The leader continues to bring it up to date if this command times out.
async fn add(
    node: NodeSpec,
    is_limited: bool,
    client: &mut Client,
) -> Result<admin::ClusterStatusResponse, Failure> {
    let id = node.id;
    let within = if is_limited { client.within() } else { Duration::MAX };
    let request = admin::AddNodeRequest { node: Some(node.into_proto()) };
    let added = client.call(request, rpc!(cluster.add_node));
    tokio::time::timeout(within, added).await.unwrap_or_else(|_| {
        Err(Failure::Unknown(format!(
            "node {id} did not respond at these addresses, or did not catch up, within {within:?}: `carillon \
             cluster status` shows whether it is a learner and how far behind it is; you can repeat this command"
        )))
    })
}

/// Fills in the levels from the node at `--api`, which may be newer than a leader of 0.1.0 that reports none.
async fn add_levels(status: &mut admin::ClusterStatusResponse, client: &mut Client) -> Result<(), Failure> {
    let request = admin::ClusterStatusRequest {};
    let own = client.call(
        request,
        rpc!(cluster.status, |channel, request| async move {
            client::cluster(channel).status(here(request)).await
        }),
    );
    let own = own.await?;
    (status.level, status.upgrade) = (own.level, own.upgrade);
    let id = |node: &admin::NodeStatus| node.node.as_ref().map(|node| node.id);
    for node in &mut status.nodes {
        if let Some(seen) = own.nodes.iter().find(|seen| id(seen) == id(node)) {
            (node.release, node.level) = (seen.release.clone(), seen.level);
        }
    }
    Ok(())
}

async fn status(client: &mut Client) -> Result<admin::ClusterStatusResponse, Failure> {
    let request = admin::ClusterStatusRequest {};
    client.call(request, rpc!(cluster.status)).await
}

/// Returns the status once a leader of a later term is known, or after [`NEW_LEADER_WITHIN`] at the latest.
async fn next_leader(term: u64, client: &mut Client) -> Result<admin::ClusterStatusResponse, Failure> {
    let asked = Instant::now();
    loop {
        let now = status(client).await?;
        if (now.term > term && now.leader.is_some()) || asked.elapsed() >= NEW_LEADER_WITHIN {
            return Ok(now);
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Runs `init` unless the file of `--once` exists. The file is opened first, so that no cluster is bootstrapped if the
/// file cannot be written.
async fn unless_recorded(
    once: Option<PathBuf>,
    out: &mut Out,
    init: impl AsyncFnOnce(&mut Out) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let Some(path) = once else { return init(out).await };
    if path.try_exists().map_err(|error| named(&path, &error))? {
        return recorded_before(&path, out);
    }
    let mut record = PrivateFile::create(&path)?;
    writeln!(
        record,
        "The cluster exists. While this file does, `carillon cluster init --once` bootstraps no other."
    )?;
    init(out).await?;
    Ok(record.finish()?)
}

fn recorded_before(path: &Path, out: &mut Out) -> Result<(), Failure> {
    out.result(&json!({ "founded_before": true }), || {
        format!(
            "{} records that the cluster was bootstrapped before, so nothing is done: if its nodes are empty now, restore a backup, \
             or delete that file to bootstrap an empty cluster",
            path.display()
        )
    })
}

/// Bootstraps the cluster. The token's file is opened first, so that no cluster is bootstrapped if the token cannot be
/// stored.
async fn init(
    nodes: Vec<NodeSpec>,
    token_out: Option<PathBuf>,
    token_ttl: Duration,
    if_new: bool,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let file = token_out.as_deref().map(PrivateFile::create).transpose()?;
    let nodes: Vec<_> = match nodes.is_empty() {
        true => discover(client).await?,
        false => nodes.into_iter().map(NodeSpec::into_proto).collect(),
    };
    let count = nodes.len();
    let request = admin::InitRequest { nodes, token_ttl_s: token_ttl.as_secs().max(1) };
    let answer = client.call(
        request,
        rpc!(cluster.init, |channel, request| async move {
            match client::cluster(channel).init(request).await {
                Err(status)
                    if if_new && reason::info(&status).reason == Reason::ClusterInitialised.name() =>
                {
                    Ok(Response::new(None))
                }
                answer => answer.map(|answer| answer.map(Some)),
            }
        })
        .with_repeat(Repeat::Slow),
    );
    let Some(founded) = answer.await? else {
        return out
            .result(&json!({ "founded_before": true }), || "the cluster is already bootstrapped".to_owned());
    };
    let admin::InitResponse { admin_token: token, expires } = founded;
    // A leader of 0.1.0 returns no expiry.
    if expires > 0 && !out.is_json() {
        note(&format!(
            "the admin token is valid until {}; with it, or with the operator's certificate, `carillon token NAME \
             --scope admin --all-apps --ttl 90d` issues a long-lived token",
            time(expires.saturating_mul(1_000))
        ));
    }
    match (file, token_out) {
        (Some(mut file), Some(path)) => {
            writeln!(file, "{token}")?;
            file.finish()?;
            let json = json!({ "nodes": count, "token_file": path, "expires": expires });
            out.result(&json, || {
                format!(
                    "the cluster of {count} nodes is bootstrapped; the admin token is in {}",
                    path.display()
                )
            })
        }
        _ => {
            out.result(&json!({ "nodes": count, "admin_token": token, "expires": expires }), || token.clone())
        }
    }
}

/// Asks every node at `--api` for its id and addresses.
async fn discover(client: &mut Client) -> Result<Vec<admin::Node>, Failure> {
    let answers = client.each(admin::ClusterStatusRequest {}, |channel, request| async move {
        client::cluster(channel).status(here(request)).await
    });
    let own = |status: admin::ClusterStatusResponse| {
        status.nodes.into_iter().find(|node| !node.digest.is_empty()).and_then(|node| node.node)
    };
    let nodes: Vec<_> = answers.await?.into_iter().filter_map(own).collect();
    if nodes.is_empty() {
        return Err(Failure::Refused(
            "no node at --api reported its id and addresses: give them with --node".to_owned(),
        ));
    }
    Ok(nodes)
}

fn here<M>(mut request: Request<M>) -> Request<M> {
    request.metadata_mut().insert(LOCAL_HEADER, tonic::metadata::MetadataValue::from_static("1"));
    request
}

impl NodeSpec {
    fn into_proto(self) -> admin::Node {
        admin::Node { id: self.id, link: self.link, api: self.api, mqtt: self.mqtt }
    }
}

fn show(status: admin::ClusterStatusResponse, out: &mut Out) -> Result<(), Failure> {
    let mut notes = status.drains.as_ref().map(drain::lines).unwrap_or_default();
    notes.extend(status.restored.iter().flat_map(restored::lines));
    let json = Json::from(status);
    out.result(&json, || {
        let leader = json.nodes.iter().find(|node| Some(node.id) == json.leader);
        let rows: Vec<_> = json.nodes.iter().map(|node| node.row(leader)).collect();
        let head =
            json.leader.map_or_else(|| "no leader".to_owned(), |leader| format!("leader: node {leader}"));
        let columns = [
            "NODE",
            "MEMBER",
            "EDGE",
            "TERMINALS",
            "LOG",
            "BEHIND",
            "RELEASE",
            "LEVEL",
            "API",
            "LINK",
            "MQTT",
        ];
        let (level, upgrade) = match json.level {
            0 => (
                String::new(),
                "the node that responded runs release 0.1.0, which does not report levels: call a newer node",
            ),
            level => (format!(", level {level}"), &*json.upgrade),
        };
        let told =
            [upgrade, &json.members, &json.clocks, &json.tables].into_iter().filter(|text| !text.is_empty());
        let told: String =
            told.chain(notes.iter().map(String::as_str)).map(|text| format!("\n{text}")).collect();
        format!("{head}, term {}{level}\n{}{told}", json.term, table(&columns, &rows))
    })
}

#[derive(Debug, Serialize)]
struct Json {
    leader: Option<u64>,
    term: u64,
    level: u32,
    upgrade: String,
    tables: String,
    members: String,
    clocks: String,
    drains: Option<serde_json::Value>,
    restored: Option<serde_json::Value>,
    nodes: Vec<NodeJson>,
}

#[derive(Debug, Serialize)]
struct NodeJson {
    id: u64,
    link: String,
    api: String,
    mqtt: String,
    member: String,
    edge_linked: bool,
    terminals: u64,
    matched: u64,
    applied: u64,
    digest: String,
    release: String,
    level: u32,
    tables: String,
    silent_ms: u64,
    log: String,
    clock_ahead_ms: Option<i64>,
}

impl From<admin::ClusterStatusResponse> for Json {
    fn from(status: admin::ClusterStatusResponse) -> Self {
        let admin::ClusterStatusResponse {
            leader,
            term,
            nodes,
            level,
            upgrade,
            tables,
            members,
            clocks,
            drains,
            restored,
        } = status;
        let nodes = nodes.into_iter().map(NodeJson::from).collect();
        let drains = drains.as_ref().map(drain::to_json);
        let restored = restored.as_ref().map(restored::to_json);
        Self { leader, term, level, upgrade, tables, members, clocks, drains, restored, nodes }
    }
}

impl From<admin::NodeStatus> for NodeJson {
    fn from(status: admin::NodeStatus) -> Self {
        let node = status.node.unwrap_or_default();
        Self {
            id: node.id,
            link: node.link,
            api: node.api,
            mqtt: node.mqtt,
            member: status.member,
            edge_linked: status.edge_linked,
            terminals: status.terminals,
            matched: status.matched,
            applied: status.applied,
            digest: status.digest,
            release: status.release,
            level: status.level,
            tables: status.tables,
            silent_ms: status.silent_ms,
            log: status.log,
            clock_ahead_ms: status.clock_ahead_ms,
        }
    }
}

impl NodeJson {
    fn row(&self, leader: Option<&Self>) -> Vec<String> {
        let member = if leader.is_some_and(|leader| leader.id == self.id) {
            "leader".to_owned()
        } else {
            self.member.clone()
        };
        // Only the leader knows how far a node has replicated, and only once that node has responded.
        let behind =
            leader.filter(|_| self.matched > 0).map(|leader| leader.matched.saturating_sub(self.matched));
        vec![
            self.id.to_string(),
            member,
            if self.edge_linked { "linked" } else { "-" }.to_owned(),
            if self.edge_linked || self.mqtt.is_empty() {
                self.terminals.to_string()
            } else {
                "-".to_owned()
            },
            match self.matched.max(self.applied) {
                0 => "-".to_owned(),
                index => index.to_string(),
            },
            behind.map_or_else(|| "-".to_owned(), |entries| entries.to_string()),
            if self.release.is_empty() { "-".to_owned() } else { self.release.clone() },
            if self.level == 0 { "-".to_owned() } else { self.level.to_string() },
            self.api.clone(),
            self.link.clone(),
            self.mqtt.clone(),
        ]
    }
}
