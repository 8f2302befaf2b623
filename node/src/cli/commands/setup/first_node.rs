//! `carillon setup`: creates a CA, and a cluster whose only node is this machine.
//!
//! The node runs inside this process while the cluster is bootstrapped, so an interruption leaves no process behind.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, anyhow, ensure};
use clap::Args;
use cluster_grpc::admin;
use cluster_proto::NodeId;
use jiff::Timestamp;
use net::{
    Identity, Roles,
    certs::{AUTHORITY_KEY_FILE, EARLIEST_TIME_S},
    pki::{self, Issuer, LIFETIME_DEFAULT, Request},
};
use serde::Serialize;

use super::{
    MachineArgs,
    addresses::Host,
    config_file::{self, Role},
    domain::{self, AcmeValues, DomainArgs},
    installation::Installation,
    layout::Layout,
    service, shell_word,
    summary::{self, Summary},
    tokens::Invitation,
};
use crate::{
    cli::{
        Failure,
        client::{Client, rpc},
        contexts::{Context, Placement},
        output::{Out, note, progress::Progress},
    },
    config::Config,
    node,
};

const FIRST_NODE: u64 = 1;
/// The same printed command runs on every other machine of a cluster of five.
const TOKEN_USES: u32 = 4;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The first machine has no other clock to compare with, so only a date that this program will never see is refused.
const PROGRAM_AGE_MAX_S: i64 = 50 * 365 * 86_400;

#[derive(Debug, Args)]
#[command(mut_arg("host", |host| host.required(false).required_unless_present("domain")))]
pub(in crate::cli::commands) struct SetupArgs {
    #[command(flatten)]
    machine: MachineArgs,
    #[command(flatten)]
    acme: DomainArgs,
    /// Only write the certificates and the configuration, for a cluster that `carillon restore` then creates
    #[arg(long)]
    for_restore: bool,
    /// The directory with ca.pem and ca.key of the lost cluster, which clients already trust; not for a rehearsal
    /// [default: a new CA]
    #[arg(long, value_name = "DIR", requires = "for_restore")]
    ca_dir: Option<PathBuf>,
}

#[derive(Debug, Serialize)]
struct Created {
    #[serde(flatten)]
    summary: Summary,
    #[serde(flatten)]
    invitation: Invitation,
    ca_key: PathBuf,
}

pub(in crate::cli::commands) fn run(setup: &SetupArgs) -> Result<(), Failure> {
    let acme = setup.acme.values()?;
    let args = &setup.machine()?;
    check_clock(Timestamp::now())?;
    let layout = Layout::new(args.dir.as_deref())?;
    let addresses = args.addresses()?.for_domains(setup.acme.domain.iter().map(String::as_str));
    let mut installation = Installation::begin(&layout, &setup.describe(args))?;
    if installation.committed_id().is_some() && service::is_managed(&layout) {
        service::stop()?;
    }
    // The operator may have started the node of a run that was interrupted at its very end.
    let ports_error = match addresses.check().and_then(|()| setup.acme.check_port(&addresses)) {
        Err(error) if setup.for_restore || installation.committed_id().is_none() => return Err(error.into()),
        checked => checked.err(),
    };
    if args.host().is_name_of_loopback()? {
        note(&format!(
            "warning: {} is a loopback address on this machine: the node listens on all interfaces, but other \
             machines must find that name in DNS or in their /etc/hosts",
            args.host()
        ));
    }

    let progress = Progress::start("setting up");
    progress.step("creating certificates");
    if setup.ca_dir.is_none() {
        installation.track_dir(&layout.root_dir())?;
    }
    create_certificates(&layout, &args.hosts(), setup.ca_dir.as_deref())?;
    let config = installation.draft(&config_file::text(FIRST_NODE, Role::Control, &addresses, &layout))?;
    let context = summary::operator_context(vec![addresses.own_api()], &layout)
        .context("the operator certificate is missing")?;
    if setup.for_restore {
        installation.commit()?;
        drop(progress);
        let name = summary::remember(context, Placement::Separate);
        let mut summary = Summary::new(FIRST_NODE, name, &addresses, &layout);
        summary.start_command = Some(service::start_command(&layout));
        Out::new(args.json).result(&summary, || restore_advice(&summary, &layout))?;
        return Ok(installation.finish()?);
    }
    progress.step("creating the cluster");
    let invitation = match ports_error {
        None => layout.as_node(|| bootstrap(config, &context, &acme))?,
        Some(error) => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(invite(&context)).map_err(|_| error)?
        }
    };
    installation.commit()?;
    if service::is_managed(&layout) {
        service::start(&addresses, &progress)?;
    }
    drop(progress);

    let summary =
        Summary::new(FIRST_NODE, summary::remember(context, Placement::Current), &addresses, &layout);
    let created = Created { summary, invitation, ca_key: layout.root_dir().join(AUTHORITY_KEY_FILE) };
    Out::new(args.json).result(&created, || created.text(&domain::advice(&acme, &addresses)))?;
    Ok(installation.finish()?)
}

impl SetupArgs {
    /// Returns the options for this machine, with a host even if only a domain was given.
    fn machine(&self) -> anyhow::Result<MachineArgs> {
        let mut machine = self.machine.clone();
        if machine.host.is_empty() {
            machine.host.push(Host::facing(self.acme.domain.first().context("--host is missing")?)?);
        }
        Ok(machine)
    }

    /// Returns the command that a repetition must equal.
    fn describe(&self, machine: &MachineArgs) -> String {
        let domains: String = self.acme.domain.iter().map(|domain| format!(" --domain {domain}")).collect();
        let restore = if self.for_restore { " --for-restore" } else { "" };
        let ca = self.ca_dir.as_ref().map(|dir| format!(" --ca-dir {}", dir.display())).unwrap_or_default();
        format!("`carillon setup {}{domains}{restore}{ca}`", machine.fixed_options())
    }
}

fn restore_advice(summary: &Summary, layout: &Layout) -> String {
    format!(
        "This machine is node {FIRST_NODE}, and has no data yet.\n\n{}\n\
         Restore the backup:\n\n  carillon restore --from FILE --identity KEY --config {}\n\n\
         Add --rehearsal for a test copy that runs beside the cluster.\n\n\
         {}Then add the other machines with `carillon join-token create{}`.",
        summary.details(),
        shell_word(&layout.config().to_string_lossy()),
        summary.start_advice(),
        summary.context_option()
    )
}

fn check_clock(now: Timestamp) -> anyhow::Result<()> {
    ensure!(
        (0..PROGRAM_AGE_MAX_S).contains(&(now.as_second() - i64::from(EARLIEST_TIME_S))),
        "this machine's clock shows {now:.0}, which cannot be right: set the clock, for example with NTP, and repeat \
         this command"
    );
    Ok(())
}

fn create_certificates(layout: &Layout, hosts: &[String], ca_dir: Option<&Path>) -> anyhow::Result<()> {
    let dir = layout.identity();
    // The node's certificate is written last. After that, the root's key may already be offline.
    if dir.node().cert.exists() {
        return Ok(());
    }
    let own = layout.root_dir();
    if ca_dir.is_none() {
        DirBuilder::new().recursive(true).mode(0o700).create(&own)?;
        pki::write_root(&own)?;
    }
    let root = Issuer::root(ca_dir.unwrap_or(own.as_path()))?;
    let (node, issuer) = layout.as_node(|| Ok((dir.node_request()?, dir.issuer_request()?)))?;
    let identity = Identity { node: NodeId(FIRST_NODE), roles: Roles::BOTH };
    let node = root.sign_node(&Request::parse(&node)?, identity, hosts, LIFETIME_DEFAULT)?;
    let issuer = root.sign_issuer(&Request::parse(&issuer)?)?;
    ensure!(
        issuer.is_some(),
        "this CA cannot sign issuers: give one that `carillon setup` created, or omit --ca-dir"
    );
    let ca = root.ca_pem();
    layout.as_node(|| Ok(dir.install(ca, &node, issuer.as_deref())?))
}

fn bootstrap(config: Config, context: &Context, acme: &AcmeValues) -> anyhow::Result<Invitation> {
    let configured = async { configure(context, acme).await.map_err(|failure| anyhow!("{failure}")) };
    node::block_on(true, |threads| Box::pin(node::bootstrap(config, threads, configured)))
        .context("cannot create the cluster")
}

/// Turns on the safer app settings and ACME, and creates the first join token.
async fn configure(context: &Context, acme: &AcmeValues) -> Result<Invitation, Failure> {
    let mut client = Client::to(context, CALL_TIMEOUT)?;
    let settings =
        admin::ClusterSettings { strict_apps: Some(true), values: acme.clone(), ..Default::default() };
    client.call(settings, rpc!(cluster.update_settings)).await?;
    let default_app = admin::UpdateAppRequest {
        name: "default".to_owned(),
        alias_change: admin::AliasChange::Logout.into(),
        unknown_ids: admin::UnknownIds::Refuse.into(),
        ..Default::default()
    };
    client.call(default_app, rpc!(apps.update)).await?;
    invite(context).await
}

async fn invite(context: &Context) -> Result<Invitation, Failure> {
    let mut client = Client::to(context, CALL_TIMEOUT)?;
    let request = admin::CreateJoinTokenRequest { role: "control".to_owned(), ttl_s: 0, uses: TOKEN_USES };
    Invitation::create(request, &mut client).await
}

impl Created {
    fn text(&self, acme_advice: &str) -> String {
        format!(
            "This machine is node {FIRST_NODE} of a new cluster.\n\n{}\n\
             The CA's key is {}. No node needs that file: move it to offline storage.\n\
             To log in to the console, issue a token: carillon token NAME --scope admin --all-apps\n\n{acme_advice}{}{}",
            self.summary.details(),
            self.ca_key.display(),
            self.summary.start_advice(),
            self.invitation.text()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_impossible_date_creates_no_ca_but_an_old_program_does() {
        assert!(check_clock("2050-01-01T00:00Z".parse().unwrap()).is_ok());
        assert!(check_clock("2099-01-01T00:00Z".parse().unwrap()).is_err());
        assert!(check_clock(Timestamp::UNIX_EPOCH).unwrap_err().to_string().contains("1970-01-01"));
    }
}
