//! `carillon join`: exchanges a join token for this machine's id and certificates, and configures its node.
//!
//! The leader adds the node once it runs. The cluster recognises a repeated join by the node's key, which is therefore
//! stored before the token is sent.

use std::{net::ToSocketAddrs as _, path::Path, time::Duration};

use clap::Args;
use cluster_grpc::admin;
use cluster_proto::Level;
use net::{join_token::JoinToken, pki::ISSUERS_MAX};
use tokio::time::{Instant, sleep};

use super::{
    MachineArgs,
    addresses::{Addresses, ApiAddress},
    config_file::{self, Role},
    domain,
    installation::Installation,
    layout::Layout,
    pinned_client::PinnedClient,
    service,
    summary::{self, Summary},
    take_over::TakeOver,
};
use crate::cli::{
    Failure,
    client::{Client, rpc},
    contexts::{Context, Placement},
    input::files,
    output::{Out, note, progress::Progress},
};
use crate::config::Config;

/// The numbers of control nodes at which the leader promotes learners.
const GROUP_SIZES: [usize; 2] = [3, 5];
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(in crate::cli::commands) struct JoinArgs {
    /// The API address of a control node, as HOST or HOST:PORT
    #[arg(value_name = "ADDR")]
    address: String,
    /// The token from `carillon setup` or `carillon join-token create`, or @FILE to read it from a file
    token: String,
    /// Only serve terminals; do not store the log or vote
    #[arg(long)]
    edge: bool,
    /// Do not start the service, so that you can first add files and settings
    #[arg(long)]
    no_start: bool,
    /// Start the service even if other edges may require client certificates that this node does not
    #[arg(long, conflicts_with = "no_start")]
    start: bool,
    #[command(flatten)]
    machine: MachineArgs,
}

/// The checked arguments.
struct Join {
    address: ApiAddress,
    token: JoinToken,
    is_edge: bool,
    addresses: Addresses,
    hosts: Vec<String>,
    layout: Layout,
}

pub(in crate::cli::commands) fn run(args: &JoinArgs) -> Result<(), Failure> {
    let join = Join::new(args)?;
    let Join { addresses, layout, .. } = &join;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut installation = Installation::begin(layout, &join.describe(&args.machine))?;
    let progress = Progress::start("joining");
    let (id, settings, placement) = match installation.committed_id() {
        // The response that said whether the cluster is a rehearsal is gone.
        Some(id) => (id, TakeOver::default(), Placement::Unchosen),
        None => runtime.block_on(join.enrol(&mut installation, &progress))?,
    };
    let api = vec![addresses.own_api(), join.address.to_string()];
    let context = summary::operator_context(api, layout);
    let mut is_voter = false;
    let starts = args.start || !(args.no_start || settings.may_lack_guard());
    if service::is_managed(layout) && starts {
        service::start(addresses, &progress)?;
        if let Some(context) = &context {
            progress.step("waiting for the leader's decision on voters");
            // The node has joined even if its status cannot be read.
            is_voter = runtime.block_on(wait_for_promotion(id, context)).unwrap_or(false);
        }
    }
    drop(progress);

    let role = match (join.is_edge, is_voter) {
        (true, _) => "an edge",
        (false, true) => "a voter",
        (false, false) => "a control node, which votes once three or five of them are running",
    };
    let has_issuer = context.is_some();
    if !join.is_edge && !has_issuer {
        note(&without_issuer(layout));
    }
    let name = context.and_then(|context| summary::remember(context, placement));
    let mut summary = Summary::new(id, name, addresses, layout);
    if !starts {
        if !args.no_start {
            note(
                "warning: the node is not started, because it may lack the client CA of other edges: check mqtt.tls_client_ca first",
            );
        }
        summary.start_command = Some(service::start_command(layout));
    }
    let mut json = serde_json::to_value(&summary).map_err(anyhow::Error::from)?;
    json["has_issuer"] = has_issuer.into();
    json["settings"] = serde_json::json!(settings);
    Out::new(args.machine.json).result(&json, || {
        let (details, start) = (summary.details(), summary.start_advice());
        format!("This machine is node {id}: {role}.\n\n{details}\n{}{start}", settings.words())
    })?;
    Ok(installation.finish()?)
}

fn without_issuer(layout: &Layout) -> String {
    format!(
        "warning: this node has no issuer, because a chain holds at most {ISSUERS_MAX}: no machine can join through it, \
         it has no operator certificate and no context, and it needs another control node to renew its certificate. To \
         give it an issuer, run `carillon certs issuer --ca CA_DIR --request {dir}/issuer.csr --out {dir}` with the \
         CA's key: see \"Sign an issuer with the root\" in docs/security/tls.md",
        dir = layout.identity_dir.display()
    )
}

impl Join {
    /// Parses the address and the token here, because clap's errors would quote the secret.
    fn new(args: &JoinArgs) -> Result<Self, Failure> {
        let address: ApiAddress = args.address.parse().map_err(|why: &str| Failure::Usage(why.to_owned()))?;
        let token = match args.token.strip_prefix('@') {
            Some(path) => files::read_secret(Path::new(path))?,
            None => args.token.clone(),
        };
        let token = token.trim().parse::<JoinToken>().map_err(|why| Failure::Refused(format!("{why}")))?;
        let (host, dir) = (args.machine.host(), &args.machine.dir);
        if host.is_loopback() && !address.host.is_local()? {
            return Err(Failure::Refused(format!(
                "{address} could not reach this machine at the loopback address {host}: give --host an address on \
                 the cluster's network"
            )));
        }
        let layout = Layout::new(dir.as_deref())?;
        Ok(Self {
            address,
            token,
            is_edge: args.edge,
            addresses: args.machine.addresses()?,
            hosts: args.machine.hosts(),
            layout,
        })
    }

    /// A repetition may use another token or control node, but only of the same cluster.
    fn describe(&self, machine: &MachineArgs) -> String {
        let edge = if self.is_edge { " --edge" } else { "" };
        let pin: String = self.token.pin[..8].iter().map(|byte| format!("{byte:02x}")).collect();
        format!(
            "`carillon join ADDR TOKEN {}{edge}` for the cluster with the CA {pin}",
            machine.fixed_options()
        )
    }

    /// Obtains the certificates, writes the configuration, and returns the node's id.
    async fn enrol(
        &self,
        installation: &mut Installation<'_>,
        progress: &Progress,
    ) -> Result<(u64, TakeOver, Placement), Failure> {
        self.addresses.check()?;
        progress.step("verifying the cluster");
        let mut client = PinnedClient::connect(&self.address, &self.token.pin).await?;
        progress.step("requesting certificates");
        let joined = client.join(self.layout.as_node(|| self.request())?).await;
        if !matches!(joined, Err(Failure::Refused(_))) {
            installation.keep();
        }
        let joined = joined?;
        check_members(&joined.members, self.is_edge)?;
        let settings = self.install(&joined, &client.ca, installation).map_err(|error| {
            Failure::Unknown(format!(
                "the cluster has accepted this machine, but its files are incomplete ({error:#}): correct that, and \
                 repeat this command"
            ))
        })?;
        Ok((joined.id, settings, if joined.rehearsal { Placement::Unchosen } else { Placement::Current }))
    }

    /// Creates the keys, unless an interrupted run has done so.
    fn request(&self) -> anyhow::Result<admin::JoinRequest> {
        let dir = self.layout.identity();
        Ok(admin::JoinRequest {
            token: self.token.expose(),
            edge: self.is_edge,
            node: Some(self.addresses.to_proto(0)),
            hosts: self.hosts.clone(),
            node_request: dir.node_request()?,
            issuer_request: if self.is_edge { String::new() } else { dir.issuer_request()? },
            level: Level::NEWEST.number(),
            ..Default::default()
        })
    }

    fn install(
        &self,
        joined: &admin::JoinResponse,
        ca: &str,
        installation: &mut Installation<'_>,
    ) -> anyhow::Result<TakeOver> {
        let certificates = joined.certificates.clone().unwrap_or_default();
        let issuer = Some(certificates.issuer.as_str()).filter(|chain| !chain.is_empty());
        self.layout.as_node(|| Ok(self.layout.identity().install(ca, &certificates.node, issuer)?))?;
        let role = if self.is_edge { Role::Edge { members: &joined.members } } else { Role::Control };
        let domains = joined.settings.get("acme.domains").into_iter().flat_map(|names| names.split(','));
        let addresses = self.addresses.clone().for_domains(domains);
        let mut text = config_file::text(joined.id, role, &addresses, &self.layout);
        let own = Config::from_text(&text)?;
        let mut settings = TakeOver::apply(&mut text, &own, joined);
        settings.acme_advice = domain::advice(&joined.settings, &self.addresses);
        installation.draft(&text)?;
        installation.commit()?;
        Ok(settings)
    }
}

/// Checks that this machine resolves the members' names, which the cluster reveals only for a valid token. One member is
/// enough for an edge, so that a lost machine does not stop edges from being added.
fn check_members(members: &[admin::Node], is_edge: bool) -> Result<(), Failure> {
    let unknown: Vec<_> = members.iter().filter(|member| member.link.to_socket_addrs().is_err()).collect();
    match unknown.first() {
        Some(admin::Node { id, link, .. }) if !is_edge || unknown.len() == members.len() => {
            Err(Failure::Unknown(format!(
                "this machine cannot resolve {link}, the address of node {id}: add the name to DNS or /etc/hosts, or \
                 run `carillon cluster remove {id}` if that node is gone, and repeat this command"
            )))
        }
        _ => Ok(()),
    }
}

/// Returns whether the node votes. Waits if the node completes a group, so that the cluster survives the loss of a
/// machine as soon as the command has returned.
async fn wait_for_promotion(id: u64, context: &Context) -> Result<bool, Failure> {
    let mut client = Client::to(context, PROMOTION_TIMEOUT)?;
    let deadline = Instant::now() + PROMOTION_TIMEOUT;
    loop {
        let nodes = client.call(admin::ClusterStatusRequest {}, rpc!(cluster.status)).await?.nodes;
        let ids = |kind: &str| -> Vec<u64> {
            nodes
                .iter()
                .filter(|node| node.member == kind)
                .filter_map(|node| Some(node.node.as_ref()?.id))
                .collect()
        };
        let (voters, learners) = (ids("voter"), ids("learner"));
        let is_due = !learners.is_empty() && GROUP_SIZES.contains(&(voters.len() + learners.len()));
        if !is_due || Instant::now() >= deadline {
            return Ok(voters.contains(&id));
        }
        sleep(POLL_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_control_node_must_resolve_every_member_and_an_edge_one() {
        let members = ["127.0.0.1:1", "invalid"]
            .map(|link| admin::Node { link: link.to_owned(), ..Default::default() });
        assert!(check_members(&members[..1], false).is_ok() && check_members(&members, true).is_ok());
        assert!(check_members(&members, false).is_err() && check_members(&members[1..], true).is_err());
    }
}
