//! `carillon cluster certificate` and `carillon cluster hosts`: the public certificate, and the names of a node.

use std::time::{Duration, Instant};

use clap::Args;
use cluster_grpc::admin;
use serde_json::json;
use tokio::time::sleep;

use crate::cli::{
    Failure,
    client::{Client, Repeat, rpc},
    output::{Out, time},
};

/// An edge learns its hosts within 5 seconds, and every node looks at its certificate within 10.
const RENEWED_WITHIN: Duration = Duration::from_secs(40);
const POLL_EVERY: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(in crate::cli::commands) struct CertificateArgs {
    /// Order a new certificate now, with a new key; this counts towards the CA's rate limits
    #[arg(long)]
    renew: bool,
    /// Also create a new account at the CA, after the key of the old one has leaked
    #[arg(long, requires = "renew")]
    new_account: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli::commands) struct HostsArgs {
    /// The id of the node
    id: u64,
    /// All DNS names and IP addresses that the certificate should have; omit them to show the current ones
    #[arg(value_name = "HOST")]
    hosts: Vec<String>,
}

pub(super) async fn public(args: CertificateArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let admin::PublicCertificate { domains, names, expires_ms, next_order_ms, error } = if args.renew {
        let request = admin::RenewPublicCertificateRequest { new_account: args.new_account };
        client.call(request, rpc!(cluster.renew_public_certificate)).await?
    } else {
        client.call(admin::GetPublicCertificateRequest {}, rpc!(cluster.get_public_certificate)).await?
    };
    let result = json!({
        "domains": domains, "names": names, "expires_ms": expires_ms, "next_order_ms": next_order_ms, "error": error,
    });
    out.result(&result, || {
        if domains.is_empty() {
            return "ACME is off: turn it on with `carillon cluster settings --acme-domains NAME`".to_owned();
        }
        let served = match names.is_empty() {
            true => "none yet".to_owned(),
            false => format!("for {}, until {}", names.join(", "), time(expires_ms)),
        };
        let failure = if error.is_empty() { String::new() } else { format!("\nlast error   {error}") };
        format!(
            "domains      {}\ncertificate  {served}\nnext order   {}{failure}",
            domains.join(", "),
            time(next_order_ms)
        )
    })
}

pub(super) async fn hosts(args: HostsArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let HostsArgs { id, hosts } = args;
    let hosts = if hosts.is_empty() {
        let unknown = || format!("node {id} does not report its hosts: see `carillon doctor`");
        current_hosts(id, client).await?.ok_or_else(|| Failure::Refused(unknown()))?
    } else {
        let set = client.call(admin::NodeHosts { id, hosts }, rpc!(cluster.set_node_hosts)).await?;
        wait_for_renewal(&set, client).await?
    };
    out.result(&json!({ "node": id, "hosts": hosts }), || {
        format!("the certificate of node {id} is for {}", hosts.join(", "))
    })
}

async fn wait_for_renewal(set: &admin::NodeHosts, client: &mut Client) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + RENEWED_WITHIN;
    while Instant::now() < deadline {
        if let Ok(Some(current)) = current_hosts(set.id, client).await
            && net::pki::are_same_hosts(&current, &set.hosts)
        {
            return Ok(current);
        }
        sleep(POLL_EVERY).await;
    }
    Err(Failure::Unknown(format!(
        "the hosts are stored, but node {} has not reported a certificate with them yet: the node renews when it \
         runs with `tls.renew`, and `carillon doctor` reports a failure",
        set.id
    )))
}

async fn current_hosts(id: u64, client: &mut Client) -> Result<Option<Vec<String>>, Failure> {
    let examined =
        client.call(admin::ExamineRequest {}, rpc!(diagnosis.examine).with_repeat(Repeat::Slow)).await?;
    let report = examined.nodes.into_iter().find(|node| node.id == id).and_then(|node| node.report);
    Ok(report.map(|report| report.hosts).filter(|hosts| !hosts.is_empty()))
}
