//! `carillon import`: migrates users, ACL rules, retained messages and sessions from mosquitto or EMQX, or
//! [`devices`] from another push service.
//!
//! The `import` crate parses the files. All of them are read into a [`plan`] before [`send`] changes anything in the
//! cluster.

mod access;
mod bridges;
mod devices;
mod plan;
mod send;

use std::{fs, path::PathBuf, time::UNIX_EPOCH};

use clap::{Args, ValueEnum};
use cluster_proto::{Audience, Feature};
use fabric_core::audience;
use serde::Serialize;

use self::plan::Plan;
use crate::cli::{
    Failure,
    client::{Client, level},
    input::{files::named, user_file, user_row::UserArgs},
    output::{Out, progress::Progress, table},
};

/// The files cannot show whether this is needed: they lack clean sessions, and EMQX's lack subscription identifiers.
const COPIES_ADVICE: &str = "Set mqtt.copy_per_subscription = true on every edge. Otherwise overlapping subscriptions \
                             share one copy of a message, which Node-RED discards over MQTT 5.";

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// mosquitto's password file, ACL file and mosquitto.db; EMQX's acl.conf, exports and saved API responses; or
    /// OneSignal's export and tables of FCM, APNs or Web Push addresses
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Change nothing: report what would be imported, and what cannot be
    #[arg(long)]
    dry_run: bool,
    /// Import only these parts, separated by commas; `terminals` registers the client ids without their sessions
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<Part>,
    /// Import only the sessions of the registered terminals in this audience, such as 'sample:0-5%'
    #[arg(long = "where", value_name = "AUDIENCE", value_parser = audience::parse)]
    meant: Option<Audience>,
    /// Keep the app's ACL rules, and those of users for whom the files have none
    #[arg(long)]
    keep_rules: bool,
    /// Skip the wait for the app's bridges, with its checks and reports; moved devices may then miss earlier messages
    #[arg(long)]
    no_bridge_wait: bool,
    #[command(flatten)]
    sessions: SessionArgs,
    #[command(flatten)]
    hashes: UserArgs,
    #[command(flatten)]
    devices: devices::DeviceArgs,
}

#[derive(Clone, Copy, Debug, Default, Args)]
struct SessionArgs {
    /// Report no session at each device's first CONNECT, so that it subscribes again; its queue is kept
    #[arg(long)]
    resubscribe: bool,
    /// Do not make each session's user the owner of its terminal; the first user who logs in becomes the owner
    #[arg(long)]
    no_owners: bool,
    /// Push queued messages by terminal id, so that they need no subscription and skip the ACL rules
    #[arg(long)]
    unchecked_queues: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Users,
    Rules,
    Retained,
    Terminals,
    Sessions,
}

/// How many items of one kind the files hold, and how many of them are new in the cluster.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Count {
    found: u64,
    /// `None` if a dry run cannot determine it.
    taken: Option<u64>,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    dry_run: bool,
    users: Count,
    rules: Count,
    retained: Count,
    terminals: Count,
    sessions: Count,
    queued: Count,
    /// What the app's setting is changed to, because rules are imported.
    #[serde(skip_serializing_if = "Option::is_none")]
    denied_publish: Option<&'static str>,
    left_out: Vec<String>,
    /// Recommended settings. They are apart from `left_out`, which scripts test for a complete import.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    advice: Vec<String>,
}

pub(super) async fn run(mut args: ImportArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    args.devices.also_ignored.clone_from(&args.hashes.ignore_column);
    if has_devices(&args)? {
        return devices::run(&args.files, &args.devices, args.dry_run, client, out).await;
    }
    let is_wanted = |part| args.only.is_empty() || args.only.contains(&part);
    if args.meant.is_some() && !is_wanted(Part::Sessions) && !is_wanted(Part::Terminals) {
        return Err(Failure::Usage(
            "--where selects sessions, but --only excludes them: omit --where".to_owned(),
        ));
    }
    let progress = Progress::start("importing");
    progress.step("reading the files");
    let mut found = import::ImportData::default();
    let mut users = Vec::new();
    for file in &args.files {
        let wrong = |why| Failure::Refused(format!("{}: {why}", file.display()));
        let bytes = fs::read(file).map_err(|error| named(file, &error))?;
        if import::read(&bytes, &mut found).map_err(wrong)? == import::Kind::Users {
            users.extend(user_file::read(&bytes[..], None, &args.hashes).map_err(wrong)?);
        }
    }
    import::finish(&mut found).map_err(Failure::Refused)?;
    if !found.sessions.is_empty() {
        let bridges = send::bridge_ids(client).await?.unwrap_or_else(|| {
            let sentence =
                "This token cannot list bridges, so the session of a bridge would be imported as that of a device.";
            found.left_out.push(sentence.to_owned());
            Default::default()
        });
        let own = found.sessions.extract_if(.., |session| bridges.contains(&session.client_id)).count();
        found
            .left_out
            .extend((own > 0).then(|| format!("Sessions of this cluster's bridges are left out: {own}.")));
    }
    if let Some(meant) = &args.meant {
        let (ids, all) = (send::ids(meant, client).await?, send::ids(&Audience::All, client).await?);
        let unknown = found.sessions.iter().filter(|session| !all.contains(&session.client_id)).count();
        let sentence = format!(
            "Sessions of terminals that are not registered are in no slice: {unknown}. Import with --only terminals."
        );
        found.left_out.extend((unknown > 0).then_some(sentence));
        found.sessions.retain(|session| ids.contains(&session.client_id));
    }
    let now_s = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let mut plan = Plan::new(found, users, is_wanted, args.sessions, now_s).map_err(Failure::Refused)?;
    plan.access.keeps_rules = args.keep_rules;
    level::require(Feature::ImportOptions, &[("--resubscribe", args.sessions.resubscribe)], client).await?;
    if plan.terminals.iter().any(|terminal| !terminal.user.is_empty())
        && !level::has(Feature::Owners, client).await?
    {
        plan.leave_out_owners();
    }
    if plan.has_large_retained() && !level::has(Feature::LargeMessages, client).await? {
        plan.leave_out_large_retained();
    }
    let wait = bridges::Wait::prepare(!args.no_bridge_wait, &plan.terminals, client).await?;
    plan.left_out.extend(wait.unbridged(&plan.terminals));
    let mut report = send::send(plan, args.dry_run, &progress, client).await?;
    if !args.dry_run && !args.no_bridge_wait {
        progress.step("waiting for bridges");
        report.left_out.extend(wait.finish(client).await?);
    }
    // The imports of slices follow one without --where.
    if args.meant.is_none() {
        report.advice.push(COPIES_ADVICE.to_owned());
    }
    drop(progress);
    out.result(&report, || report.text())
}

/// Returns whether any file holds devices, and refuses the options that are for the other kind of file.
fn has_devices(args: &ImportArgs) -> Result<bool, Failure> {
    let mut has_devices = false;
    for file in &args.files {
        has_devices |= args.devices.open(file)?.is_some();
    }
    let SessionArgs { resubscribe, no_owners, unchecked_queues } = args.sessions;
    let flags = [args.keep_rules, args.no_bridge_wait, resubscribe, no_owners, unchecked_queues];
    let why = match has_devices {
        true if flags.contains(&true) || !args.only.is_empty() || args.meant.is_some() => {
            "the options for a broker's users, rules and sessions do not apply to devices: omit them"
        }
        false if args.devices.is_given() => {
            "the options for devices need a regular file whose header has a column of addresses, such \
             as fcm, apns, endpoint or token"
        }
        _ => return Ok(has_devices),
    };
    Err(Failure::Usage(why.to_owned()))
}

impl Count {
    fn new(found: usize, taken: u64) -> Self {
        Self { found: found as u64, taken: Some(taken) }
    }
}

impl Report {
    fn text(&self) -> String {
        let parts = [
            ("users", self.users),
            ("rules of the app", self.rules),
            ("retained messages", self.retained),
            ("terminals", self.terminals),
            ("sessions", self.sessions),
            ("queued messages", self.queued),
        ];
        let row = |(name, Count { found, taken }): (&str, Count)| {
            vec![
                name.to_owned(),
                found.to_string(),
                taken.map_or_else(|| format!("up to {found}"), |it| it.to_string()),
            ]
        };
        let taken = if self.dry_run { "WOULD BE TAKEN" } else { "TAKEN" };
        let mut lines = vec![table(&["", "FOUND", taken], &parts.map(row)).trim_end().to_owned()];
        lines.extend(self.denied_publish.map(|setting| {
            let gets = if self.dry_run { "would get" } else { "now has" };
            format!(
                "- The app {gets} --denied-publish {setting}: a device that publishes to a denied topic stays connected, \
                 as at the old broker."
            )
        }));
        lines.extend(self.left_out.iter().chain(&self.advice).map(|sentence| format!("- {sentence}")));
        lines.join("\n")
    }
}
