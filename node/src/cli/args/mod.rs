//! What can be typed.

mod apps;
mod certs;
mod cluster;
mod pushes;
mod terminals;
mod webhooks;

use std::{ffi::OsString, net::SocketAddr, path::PathBuf};

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, parser::ValueSource};

pub(super) use self::{apps::*, certs::*, cluster::*, pushes::*, terminals::*, webhooks::*};
use super::{
    archive::PushesArgs,
    audiences::AudienceCommand,
    audit::AuditArgs,
    backup::BackupArgs,
    bridges::BridgeCommand,
    describe::Describe,
    diagnosis_args::{DoctorArgs, LogLevelArgs, TraceArgs},
    events::EventsArgs,
    health::HealthArgs,
    import::ImportArgs,
    keys::KeyCommand,
    login::LoginCommand,
    opt_outs::OptOutCommand,
    refound::{RecoverArgs, RestoreArgs},
    shared::{ConfigArgs, Shared},
    tokens::{self, TokenArgs},
};

/// One push to many terminals, and exactly who has it.
#[derive(Debug, Parser)]
#[command(name = "carillon", version = net::version::full(), propagate_version = true, max_term_width = 100)]
#[command(after_help = "Exit status: 0 done, 1 refused, 2 wrong usage, 3 the outcome is unknown.")]
pub(super) struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

impl Cli {
    /// Reads a command line.
    pub(super) fn read(line: impl IntoIterator<Item: Into<OsString> + Clone>) -> Result<Self, clap::Error> {
        let line: Vec<OsString> = line.into_iter().map(Into::into).collect();
        let mut command = Self::command();
        if tokens::issues(&line) {
            command = command.mut_subcommand("token", |_| Shared::augment_args(tokens::issuing()));
        }
        let typed = command.try_get_matches_from(line)?;
        let mut cli = Self::from_arg_matches(&typed)?;
        let is_typed = |option| {
            typed.subcommand().and_then(|(_, typed)| typed.value_source(option))
                == Some(ValueSource::CommandLine)
        };
        match &mut cli.command {
            Command::Cluster { command: ClusterCommand::Add { is_limited, .. }, .. } => {
                *is_limited = is_typed("timeout")
            }
            Command::Token { args, shared } if is_typed("app") => args.only_app.clone_from(&shared.app),
            Command::Audit(args) if is_typed("app") => args.only_app.clone_from(&args.shared.app),
            _ => {}
        }
        Ok(cli)
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Runs one node with both roles, on embedded defaults, for trials and development
    Dev(DevArgs),
    /// Runs a node of a cluster
    Node(NodeArgs),
    /// Asks the node on this machine whether it is ready; the exit status says it
    Health(HealthArgs),
    /// Checks and shows configs
    Config {
        /// Output for machines
        #[arg(long, global = true)]
        json: bool,
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Founds a cluster and changes its members
    Cluster {
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Registers terminals, issues their credentials, shows what is known of them
    Terminal {
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: TerminalCommand,
    },
    /// Pushes a message; answers when it is fsynced on a majority
    Push(Box<PushArgs>),
    /// What was pushed, newest first
    Pushes(PushesArgs),
    /// Who has a push and who does not
    Status(StatusArgs),
    /// Why one terminal has or has not got a push
    Explain(ExplainArgs),
    /// Recalls a push from everyone who does not have it yet
    Cancel(CancelArgs),
    /// Releases no more of a push with a schedule, a pace or stages, until it is resumed
    Hold(HoldArgs),
    /// Goes on with the release of a push that is held
    Resume(HoldArgs),
    /// What became of every terminal of every push, from any kept position on
    Receipts(ReceiptsArgs),
    /// What terminals publish to chosen topics, and their connects and disconnects, from any kept position on
    Events {
        #[command(flatten)]
        args: EventsArgs,
        #[command(flatten)]
        shared: Shared,
    },
    /// Saves audiences by name, lists and removes them
    Audience {
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: AudienceCommand,
    },
    /// Keeps the list of the terminals and aliases that do not want pushes
    OptOut {
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: OptOutCommand,
    },
    /// Asks every node, and says what is wrong and what to do
    Doctor {
        #[command(flatten)]
        args: DoctorArgs,
        #[command(flatten)]
        shared: Shared,
    },
    /// Shows what the nodes log, or changes it for a while
    LogLevel {
        #[command(flatten)]
        args: LogLevelArgs,
        #[command(flatten)]
        shared: Shared,
    },
    /// Follows one terminal or one push through all nodes, as it happens
    Trace {
        #[command(flatten)]
        args: TraceArgs,
        #[command(flatten)]
        shared: Shared,
    },
    /// Where the receipts or the events of an app are posted to
    Webhook {
        /// The webhook of events, not that of receipts
        #[arg(long, global = true)]
        events: bool,
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: WebhookCommand,
    },
    /// Adds, changes, deletes and lists apps (tenants)
    App {
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: AppCommand,
    },
    /// Lets devices log in with what they have: passwords, tokens of other issuers, a hook, certificates; and their rules
    Login {
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: LoginCommand,
    },
    /// Takes over what mosquitto or EMQX has stored: users, rules, retained messages, and sessions with what they are owed
    Import {
        #[command(flatten)]
        args: ImportArgs,
        #[command(flatten)]
        shared: Shared,
    },
    /// Passes messages to and from another broker
    Bridge {
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: BridgeCommand,
    },
    /// Issues an API token with chosen scopes; lists and revokes tokens
    Token {
        #[command(flatten)]
        args: TokenArgs,
        #[command(flatten)]
        shared: Shared,
    },
    /// Rotates, lists and retires the keys that sign tokens and credentials
    Key {
        #[command(flatten)]
        shared: Shared,
        #[command(subcommand)]
        command: KeyCommand,
    },
    Audit(AuditArgs),
    /// Writes everything that a running cluster stores into one encrypted file
    Backup {
        #[command(flatten)]
        args: BackupArgs,
        #[command(flatten)]
        shared: Shared,
    },
    /// Starts a new cluster from a backup: fills the empty data directory of its first node
    Restore(RestoreArgs),
    /// After the loss of a majority: makes a new cluster of one from the data of a stopped control node
    Recover(RecoverArgs),
    /// Makes the authority of a cluster, and the certificates it signs
    Certs {
        /// Output for machines
        #[arg(long, global = true)]
        json: bool,
        #[command(subcommand)]
        command: CertsCommand,
    },
    #[command(flatten)]
    Describe(Describe),
}

#[derive(Debug, Args)]
pub(super) struct DevArgs {
    /// Where data, certificates and the admin token are kept
    #[arg(long, value_name = "DIR", env = "CARILLON_DATA_DIR", default_value = crate::config::DATA_DIR)]
    pub data_dir: PathBuf,
    /// MQTT listener [default: 127.0.0.1:1883]
    #[arg(long, value_name = "ADDR")]
    pub mqtt: Option<SocketAddr>,
    /// Listener of MQTT over WebSocket, path /mqtt [default: 127.0.0.1:8083; with --mqtt, none]
    #[arg(long, value_name = "ADDR")]
    pub ws: Option<SocketAddr>,
    /// gRPC listener [default: 127.0.0.1:7400]
    #[arg(long, value_name = "ADDR")]
    pub api: Option<SocketAddr>,
    /// HTTP listener (/livez, /readyz, /metrics) [default: 127.0.0.1:7480]
    #[arg(long, value_name = "ADDR")]
    pub http: Option<SocketAddr>,
    /// Link listener, UDP [default: 127.0.0.1:7401]
    #[arg(long, value_name = "ADDR")]
    pub link: Option<SocketAddr>,
    /// Let MQTT clients in without credentials
    #[arg(long)]
    pub anonymous: bool,
    /// error, warn, info, debug, trace, or a filter
    #[arg(long, value_name = "LEVEL", default_value = "info", env = "CARILLON_LOG__LEVEL")]
    pub log_level: String,
}

#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// Config file (TOML); without one, variables such as CARILLON_NODE__ID say everything
    #[arg(long, short, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Tells everything that is wrong with a config, then the first certificate or key that is of no use
    Check(ConfigArgs),
    /// Prints the effective values: defaults, file, environment
    Print(ConfigArgs),
    /// Prints a commented config with every default
    Example,
}

fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("must be KEY=VALUE".to_owned()),
    }
}
