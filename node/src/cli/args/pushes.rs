//! The arguments of the commands that send, follow and cancel pushes.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};
use cluster_proto::{Audience, campaign::PushLabel};
use fabric_core::audience;

use super::key_value;
use crate::{
    cli::{release::ReleaseArgs, shared::Shared},
    config::parse_duration,
};

/// What says something of one push.
const PUSH_ARGS: [&str; 24] = [
    "labels",
    "to",
    "dry_run",
    "topic",
    "qos",
    "ttl",
    "payload",
    "payload_file",
    "content_type",
    "response_topic",
    "user_properties",
    "urgent",
    "collapse_key",
    "at",
    "per_second",
    "over",
    "stages",
    "halt",
    "count_offline",
    "idempotency_key",
    "refuse_unknown",
    "skip_unknown",
    "ignore_opt_out",
    "late_audience",
];

#[derive(Debug, Args)]
pub(in crate::cli) struct PushArgs {
    /// For whom: terminal:ID[,ID...], alias:NAME[,NAME...], tag:KEY=VALUE, tag:KEY<2.3 (or <=, >=, >), topic (its
    /// subscribers), all, online, offline, delivered:PUSH, pending:PUSH, displayed:PUSH, opened:PUSH, sample:A-B%, seen:DAYSd,
    /// saved:NAME; a label KEY=VALUE in place of PUSH; combined with not, and, or, ( )
    #[arg(long, value_name = "AUDIENCE", value_parser = audience::parse, required_unless_present = "batch")]
    pub to: Option<Audience>,
    /// Push nothing: tell how many the audience is now, and some of them
    #[arg(long)]
    pub dry_run: bool,
    /// Many pushes, as lines or an array of JSON objects with the names of these options, {"to": "all", "topic": "news",
    /// "payload": "hi"}, or as the HTTP API takes them; - for standard input
    #[arg(long, value_name = "F|-", conflicts_with_all = PUSH_ARGS)]
    pub batch: Option<PathBuf>,
    /// What terminals see; no wildcards
    #[arg(long, required_unless_present = "batch")]
    pub topic: Option<String>,
    /// At most once, at least once, exactly once
    #[arg(long, value_name = "0|1|2", default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=2))]
    pub qos: u32,
    /// How long it stays deliverable; 0s: now or never, for those who are connected; without it, the server's default
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub ttl: Option<Duration>,
    /// The message
    #[arg(long, value_name = "TEXT", conflicts_with = "payload_file")]
    pub payload: Option<String>,
    /// The message, from a file, or - for standard input
    #[arg(long, value_name = "F|-")]
    pub payload_file: Option<PathBuf>,
    /// MIME type of the message (MQTT 5)
    #[arg(long, value_name = "TYPE")]
    pub content_type: Option<String>,
    /// Topic for answers (MQTT 5)
    #[arg(long, value_name = "TOPIC")]
    pub response_topic: Option<String>,
    /// User property (MQTT 5); may be repeated
    #[arg(long = "user-property", value_name = "NAME=VALUE", value_parser = key_value)]
    pub user_properties: Vec<(String, String)>,
    /// What it is found, counted and recalled by; terminals do not see it; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE")]
    pub labels: Vec<PushLabel>,
    /// Overtakes ordinary pushes that wait for the same terminal
    #[arg(long)]
    pub urgent: bool,
    /// Replaces older pushes with the same key that were not handed out
    #[arg(long, value_name = "KEY")]
    pub collapse_key: Option<String>,
    #[command(flatten)]
    pub release: ReleaseArgs,
    /// With a schedule, a pace or stages: the audience is whom it means when the push goes out
    #[arg(long)]
    pub late_audience: bool,
    /// Refuse the push if one terminal of a list is not registered, whatever the app's --unknown-ids says
    #[arg(long)]
    pub refuse_unknown: bool,
    /// Push to the registered terminals of a list and name the others, whatever the app's --unknown-ids says
    #[arg(long, conflicts_with = "refuse_unknown")]
    pub skip_unknown: bool,
    /// Also for those on the opt-out list
    #[arg(long)]
    pub ignore_opt_out: bool,
    /// Repeating the command with the same key and content answers the first result; random if not given
    #[arg(long, value_name = "KEY")]
    pub idempotency_key: Option<String>,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct HoldArgs {
    /// Push id
    pub push: u64,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct StatusArgs {
    /// Push id
    #[arg(required_unless_present = "label")]
    pub push: Option<u64>,
    /// All pushes with this label, as one
    #[arg(long, value_name = "KEY=VALUE", conflicts_with_all = ["push", "watch", "terminals"])]
    pub label: Option<PushLabel>,
    /// Show every change until every terminal is settled
    #[arg(long, conflicts_with = "terminals")]
    pub watch: bool,
    /// List the terminals in this state, or whose applications reported this, in the order of registration
    #[arg(long, value_name = "STATE")]
    pub terminals: Option<TargetState>,
    /// Begin the list after this one of it
    #[arg(long, value_name = "ID", requires = "terminals")]
    pub after: Option<String>,
    /// List at most so many
    #[arg(long, value_name = "N", requires = "terminals")]
    pub limit: Option<u32>,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ExplainArgs {
    /// Push id
    pub push: u64,
    /// Terminal id; of a deleted one #NUMBER, as lists name it. Without it: which tags stand out among all who lack the push
    pub terminal: Option<String>,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct CancelArgs {
    /// Push id
    #[arg(required_unless_present = "label")]
    pub push: Option<u64>,
    /// All pushes with this label, as one
    #[arg(long, value_name = "KEY=VALUE", conflicts_with_all = ["push", "wait"])]
    pub label: Option<PushLabel>,
    /// Show every change until nobody is pending: then all sets are final. A terminal that has it in flight is pending until
    /// it acknowledges or its connection ends, for some 10 seconds at most
    #[arg(long)]
    pub wait: bool,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ReceiptsArgs {
    /// Go on after the message that had this cursor; without it, from the beginning of what is kept
    #[arg(long, value_name = "CURSOR")]
    pub from: Option<String>,
    /// Only what happens from now on
    #[arg(long, conflicts_with = "from", requires = "follow")]
    pub from_now: bool,
    /// Name the terminals; without it, only how many, or with --json sets of their numbers
    #[arg(long)]
    pub expand: bool,
    /// Wait for more, and go on when the leader changes
    #[arg(long)]
    pub follow: bool,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum TargetState {
    Pending,
    Delivered,
    Sent,
    Expired,
    Cancelled,
    Collapsed,
    Dropped,
    /// Its application reported that it was displayed
    Displayed,
    /// Its application reported that it was opened
    Opened,
}
