//! `carillon restore` and `carillon recover`: both turn a data directory into the first node of a new cluster.
//!
//! `restore` reads a backup, and `recover` uses the data of a surviving control node. Both run while the node is
//! stopped. To avoid a split brain, they first check whether the old cluster still runs. `raft_store::recovery` does
//! the work on the data.

use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::Args;
use cluster_proto::{
    PushId,
    link::NodeAddresses,
    restoration::{Fencing, Pause},
};
use control::raft::QuicTransport;
use net::{Certificates, Endpoint};
use raft_store::{
    MachineClock as _, Options, SystemClock,
    recovery::{self, Left, Outcome, Plan, RecoveryError, Survivor, backup::Summary},
};
use rustix::{
    fs::Mode,
    process::{Gid, Uid, geteuid, umask},
    thread::{set_thread_gid, set_thread_groups, set_thread_uid},
};
use serde_json::{Value, json};

use super::backup::{self, encryption::SourceArgs};
use crate::{
    cli::{
        Failure,
        output::{Out, note, progress::Progress, restored, restored_settings::RestoredSettings, time},
    },
    config::{Config, Purpose, variables},
    node,
};

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// The empty data directory of the first node [default: node.data_dir of --config]
    ///
    /// The directory and its log/ may be separate mounts; lost+found does not count as data.
    #[arg(long, value_name = "DIR", required_unless_present = "config")]
    data_dir: Option<PathBuf>,
    /// The configuration file of that node, for its id and addresses
    ///
    /// Without it, they come from environment variables, or else from the first voter in the backup.
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Restore a test copy that may run beside the cluster: it signs with a key of its own, never calls bridges,
    /// webhooks or login hooks, sends no wakes, and fences no node
    #[arg(long, conflicts_with_all = ["replace_running_cluster", "no_pause"])]
    rehearsal: bool,
    #[command(flatten)]
    plan: PlanArgs,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// The configuration file of the surviving node, which must be stopped; without it, only defaults and environment
    /// variables apply
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The data directory of the surviving node [default: node.data_dir]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Change nothing: report how recent the node's data is, and whether it can be recovered
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    plan: PlanArgs,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct PlanArgs {
    /// Fence (permanently stop) the old cluster's nodes even if they have a quorum; what they accepted beyond this data is lost
    #[arg(long)]
    replace_running_cluster: bool,
    /// Pause all delivery and outbound traffic until `carillon cluster resume`
    #[arg(long)]
    hold: bool,
    /// Do not pause outbound traffic, even if the CA differs or the old cluster still runs
    #[arg(long, conflicts_with = "hold")]
    no_pause: bool,
    /// Send scheduled, paced and staged pushes that became due since this data was written, and let unfinished fallbacks continue, instead of holding them
    #[arg(long)]
    send_overdue: bool,
}

impl PlanArgs {
    fn plan(&self) -> Plan {
        Plan {
            replaces: self.replace_running_cluster,
            holds: self.hold,
            never_pauses: self.no_pause,
            sends_overdue: self.send_overdue,
            new_key: Some(net::tokens::generate_key(&mut rand::rng())),
            ..Plan::default()
        }
    }
}

impl From<RecoveryError> for Failure {
    fn from(error: RecoveryError) -> Self {
        Self::Refused(error.to_string())
    }
}

pub(super) fn restore(args: RestoreArgs) -> Result<(), Failure> {
    let (config, mut options) = load(args.config.as_deref(), args.data_dir)?;
    let progress = Progress::start("restoring");
    let backup = args.source.open(Some(&config), &progress)?;
    let summary = backup.summary().clone();
    if config.node.id == 0 {
        let unnamed = || {
            Failure::Usage(
                "the backup lists no voter: give the node's configuration with --config".to_owned(),
            )
        };
        (options.node, options.addresses) = summary.voters.first().cloned().ok_or_else(unnamed)?;
    }
    let certificates = node::certificate_paths(&config).and_then(|paths| Ok(Certificates::load(&paths)?));
    act_as_owner(&options.data_dir)?;
    let mut plan = Plan { is_rehearsal: args.rehearsal, ..args.plan.plan() };
    match certificates {
        Ok(certificates) if plan.is_rehearsal => check_rehearsal(&config, &certificates, &summary)?,
        _ if plan.is_rehearsal => {}
        Ok(certificates) => {
            let look = async |endpoint: &Endpoint, transport: &QuicTransport| {
                reasons_to_pause(endpoint, transport, &summary, &options, plan.replaces).await
            };
            plan.found = ask(&config, &certificates, look)?;
        }
        Err(why) => note(&format!(
            "cannot check whether the old control nodes run ({why}): the node checks at its first start, and also \
             compares its CA with the old one if the backup records that"
        )),
    }
    let outcome = recovery::restore(&options, backup, plan).map_err(|error| match error {
        RecoveryError::Backup(error) => args.source.failed(&error),
        other => other.into(),
    })?;
    drop(progress);
    if geteuid().is_root() {
        let dir = options.data_dir.display();
        note(&format!(
            "the files belong to root: if the node runs as another user, run `chown -R USER: {dir}`"
        ));
    }
    note(&age(summary.taken_at_ms, SystemClock.read().wall_ms));
    let mut json = backup::described(&summary);
    json["node"] = options.node.0.into();
    restored::add_outcome(&mut json, &outcome);
    let settings = RestoredSettings::new(&config, outcome.settings.as_ref());
    let settings = if args.rehearsal { settings.for_rehearsal() } else { settings };
    json["settings"] = json!(settings);
    Out::new(args.json).result(&json, || restored_words(&summary, &options, &outcome, &settings))
}

/// Compares the node's CA with production's. Contacts no other node.
fn check_rehearsal(config: &Config, certificates: &Certificates, summary: &Summary) -> Result<(), Failure> {
    let authorities = ask(config, certificates, async |endpoint, _| Ok(endpoint.authorities()))?;
    let production = summary.cluster_then();
    node::rehearsal::check_authority(config, &authorities, &production)?;
    if production.trusts(&authorities) {
        note(
            "warning: this node has production's CA, so production accepts its certificate, and clients cannot tell \
             the two clusters apart: give the rehearsal certificates from a new CA (`carillon certs ca`)",
        );
    }
    Ok(())
}

/// Fails if the node would take the address of a voter while the old cluster runs, unless it `replaces` that cluster.
async fn reasons_to_pause(
    endpoint: &Endpoint,
    transport: &QuicTransport,
    summary: &Summary,
    options: &Options,
    replaces: bool,
) -> Result<Vec<Pause>, Failure> {
    let old = summary.cluster_then();
    let own = &options.addresses.link;
    let running = recovery::find_running(transport, summary, own).await?;
    if let Some(node) = running.filter(|_| old.had_address(own) && !replaces) {
        return Err(RecoveryError::Runs(node).into());
    }
    let refused = endpoint.refusal().filter(|_| old.authorities.is_empty()).map(|_| Pause::OtherAuthority);
    let reasons =
        [running.map(|_| Pause::OldClusterRuns), refused, old.differs_from(&endpoint.authorities(), own)];
    Ok(reasons.into_iter().flatten().collect())
}

pub(super) fn recover(args: &RecoverArgs) -> Result<(), Failure> {
    let (config, options) = load(args.config.as_deref(), args.data_dir.clone())?;
    let paths = node::certificate_paths(&config).ok().filter(|_| config.node.id != 0);
    let needed = "recover needs this node's id and certificate to check whether the other control nodes run: give its --config";
    let paths = paths.ok_or_else(|| Failure::Usage(needed.to_owned()))?;
    let certificates = Certificates::load(&paths).map_err(anyhow::Error::from)?;
    act_as_owner(&options.data_dir)?;
    let survivor = Survivor::open(options.clone())?;
    check_lost(&survivor, &config, &certificates)?;
    let left = survivor.left().clone();
    let mut out = Out::new(args.json);
    if args.dry_run {
        return out.result(&left_json(&left, &options, None), || {
            format!(
                "{}\nNothing was changed; without --dry-run it would be recovered.",
                left_words(&left, &options)
            )
        });
    }
    let (last_push, outcome) = survivor.recover(args.plan.plan())?;
    let mut json = left_json(&left, &options, Some(last_push));
    restored::add_outcome(&mut json, &outcome);
    out.result(&json, || recovered(&left, &options, last_push, &outcome))
}

fn load(config: Option<&Path>, data_dir: Option<PathBuf>) -> Result<(Config, Options), Failure> {
    let mut config = Config::load(config, variables()?, Purpose::Print)?;
    if !config.node.roles.control {
        return Err(Failure::Usage(
            "this is the configuration of an edge, which stores no data: use that of a control node"
                .to_owned(),
        ));
    }
    config.node.data_dir = data_dir.unwrap_or(config.node.data_dir);
    let options = node::group_options(&config);
    Ok((config, options))
}

/// When run as root, switches to the owner of `dir`, or of its nearest existing ancestor. The node must be able to
/// write the files created here, and root must not follow a symbolic link that this user has left. On Linux the switch
/// affects only this thread and those that it starts later, so call this before any other thread exists.
fn act_as_owner(dir: &Path) -> anyhow::Result<()> {
    umask(Mode::RWXG | Mode::RWXO);
    let found = std::path::absolute(dir)?.ancestors().find_map(|dir| dir.metadata().ok());
    let Some(owner) = found.filter(|found| geteuid().is_root() && found.uid() != 0) else { return Ok(()) };
    set_thread_groups(&[])
        .and_then(|()| set_thread_gid(Gid::from_raw(owner.gid())))
        .and_then(|()| set_thread_uid(Uid::from_raw(owner.uid())))
        .with_context(|| {
            format!(
                "cannot switch to user {}, who owns {}: run this command as that user",
                owner.uid(),
                dir.display()
            )
        })
}

fn check_lost(survivor: &Survivor, config: &Config, certificates: &Certificates) -> Result<(), Failure> {
    ask(config, certificates, async |endpoint, transport| {
        survivor.check_lost(transport).await?;
        // A node that refused the handshake is running, but could not be counted.
        match endpoint.refusal() {
            Some(why) => Err(Failure::Refused(format!("{why}: fix that, or stop the node, and try again"))),
            None => Ok(()),
        }
    })
}

/// Runs `check` with a QUIC endpoint on an ephemeral port, so that other nodes do not mistake this process for the
/// node.
fn ask<T>(
    config: &Config,
    certificates: &Certificates,
    check: impl AsyncFnOnce(&Endpoint, &QuicTransport) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let any = if config.link.address.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let endpoint =
            Endpoint::bind(SocketAddr::new(any, 0), certificates, &[]).map_err(anyhow::Error::from)?;
        check(&endpoint, &QuicTransport::new(endpoint.clone(), node::group_options(config).partition)).await
    })
}

/// Returns a reminder to check the clock, which determines the new cluster's ids and what has expired.
fn age(taken_ms: u64, now_ms: u64) -> String {
    let what = if now_ms < taken_ms {
        "which is before the backup was taken"
    } else {
        "which decides what has expired"
    };
    format!(
        "this machine's clock says {}, {what}: if the clock is wrong, set it and restore again before you start the \
         node",
        time(now_ms)
    )
}

fn restored_words(
    summary: &Summary,
    options: &Options,
    outcome: &Outcome,
    settings: &RestoredSettings,
) -> String {
    format!(
        "restored the {}\n\nAll later changes are missing: pushes, registrations, revocations and new keys.\n{}{}",
        backup::in_words(summary),
        settings.words(),
        next_steps(options, outcome)
    )
}

fn recovered(left: &Left, options: &Options, last_push: PushId, outcome: &Outcome) -> String {
    format!(
        "{}\nThe last push that is kept is {last_push}.\n{}",
        left_words(left, options),
        next_steps(options, outcome)
    )
}

fn left_words(left: &Left, options: &Options) -> String {
    let Left { cluster, term, index, at_ms, unconfirmed, missing, differs, others } = left;
    let others: Vec<_> = others.iter().map(|(node, _)| node.to_string()).collect();
    let mut lines = vec![
        format!(
            "node {} has the data of cluster {} up to {} (term {term}, log index {index})",
            options.node,
            cluster.0,
            time(*at_ms)
        ),
        format!(
            "\nWhatever the other voters ({}) accepted after that may be missing: pushes, registrations, revocations, new keys.",
            others.join(", ")
        ),
    ];
    if *missing > 0 {
        lines.push(format!("At least {missing} log entries are known to be missing."));
    }
    if *unconfirmed > 0 {
        lines.push(format!(
            "The node's last {unconfirmed} log entries are kept, although their callers may have received no response."
        ));
    }
    if *differs {
        lines.push(
            "The node's tables had diverged from those of the other nodes: prefer another survivor, or a backup."
                .to_owned(),
        );
    }
    lines.join("\n")
}

fn left_json(left: &Left, options: &Options, last_push: Option<PushId>) -> Value {
    json!({
        "recovered": last_push.is_some(),
        "cluster": left.cluster.0,
        "node": options.node.0,
        "term": left.term,
        "log_index": left.index,
        "last_entry_at_ms": left.at_ms,
        "last_push": last_push.map(|push| push.0),
        "entries_unconfirmed": left.unconfirmed,
        "entries_known_missing": left.missing,
        "tables_differ": left.differs,
        "other_voters": left.others.iter().map(|(node, _)| node.0).collect::<Vec<_>>(),
    })
}

fn next_steps(Options { node, addresses, data_dir, .. }: &Options, outcome: &Outcome) -> String {
    let (dir, NodeAddresses { link, api, .. }) = (data_dir.display(), addresses);
    let fenced = match outcome.state.as_ref().map(|state| state.fencing) {
        Some(Fencing::Never) => "The new cluster fences no old member.",
        Some(Fencing::Minority) => {
            "The new cluster fences old members that contact it, unless they have a quorum."
        }
        Some(Fencing::Always) | None => {
            "The new cluster fences all old members that it reaches, even if they have a quorum."
        }
    };
    let pending = restored::outcome_words(outcome);
    if outcome.state.as_ref().is_some_and(|state| state.is_rehearsal()) {
        return format!(
            "{pending}\n{dir} now holds a rehearsal. Start node {node} (link {link}, api {api})."
        );
    }
    format!(
        "{pending}\n{dir} now holds a new cluster, whose only member is node {node} (link {link}, api {api}).
{fenced} Next steps:
  1. Start node {node}. Tokens and credentials from before still work; to issue a new token with an operator certificate:
       carillon token admin --scope admin --all-apps --api {api} --ca FILE --cert FILE --key FILE
     With the context from `carillon setup`, leave out the last four options.
  2. Revoke again, by name, the tokens that were revoked since; rotate and retire again a key that was retired since.
  3. In a cluster from `carillon setup`, let new machines join with `carillon join-token create`. Otherwise start each
     other control node with an empty data directory (do not restore or recover there), and add it:
       carillon cluster add --node id=N,link=ADDR,api=ADDR,mqtt=ADDR
       carillon cluster promote N
  4. Take a backup."
    )
}
