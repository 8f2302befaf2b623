//! The list of all commands, and the dispatcher that runs them.
//!
//! Each command lives in a submodule together with its arguments. Doc comments on arguments are the help texts, and
//! `make reference` copies them to `docs/reference/cli.md`. The first paragraph is shown by `-h`, and all paragraphs by
//! `--help`. Released commands and flags keep their names; add an alias to offer a better one.

mod apps;
mod audiences;
mod audit;
mod backup;
mod bridges;
mod campaigns;
mod certs;
mod cluster;
mod config;
pub(super) mod config_file;
mod context;
mod describe;
mod doctor;
mod events;
mod fallbacks;
mod funnel;
mod health;
mod help;
mod import;
mod keys;
mod lists;
mod log_level;
mod login;
mod nodes;
mod opt_outs;
mod push;
mod push_search;
mod receipts;
mod recovery;
mod sending;
mod setup;
mod status;
mod terminals;
mod tokens;
mod topics;
mod trace;
mod user;
mod users;
mod wakes;
mod webhooks;

#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::{Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, parser::ValueSource};

use self::{
    apps::AppCommand,
    audiences::AudienceCommand,
    audit::AuditArgs,
    backup::BackupArgs,
    bridges::BridgeCommand,
    certs::CertsCommand,
    cluster::ClusterCommand,
    config::ConfigCommand,
    describe::Describe,
    doctor::DoctorArgs,
    events::EventsArgs,
    fallbacks::FallbackCommand,
    health::HealthArgs,
    import::ImportArgs,
    keys::KeyCommand,
    log_level::LogLevelArgs,
    login::LoginCommand,
    nodes::{DevArgs, NodeArgs},
    opt_outs::OptOutCommand,
    push::PushArgs,
    push_search::PushesArgs,
    receipts::ReceiptsArgs,
    recovery::{RecoverArgs, RestoreArgs},
    status::{CancelArgs, ExplainArgs, HoldArgs, StatusArgs},
    terminals::TerminalCommand,
    tokens::TokenArgs,
    trace::TraceArgs,
    wakes::WakeCommand,
    webhooks::WebhookCommand,
};
use super::{
    EXIT_STATUSES, Failure,
    client::{Client, args::ClientArgs},
    output::Out,
};

/// A clustered MQTT push server: send one message to many devices, and track exactly which of them received it.
#[derive(Debug, Parser)]
#[command(name = "carillon", version = net::version::full(), propagate_version = true, max_term_width = 100)]
#[command(after_help = exit_statuses())]
pub(super) struct Cli {
    #[command(subcommand)]
    command: Command,
}

fn exit_statuses() -> String {
    let lines = EXIT_STATUSES.map(|(status, meaning)| format!("  {status}  {meaning}"));
    format!("Exit status:\n{}", lines.join("\n"))
}

impl Cli {
    /// Parses a command line.
    pub(super) fn read(line: impl IntoIterator<Item: Into<OsString> + Clone>) -> Result<Self, clap::Error> {
        let line: Vec<OsString> = line.into_iter().map(Into::into).collect();
        let mut command = help::grouped(Self::command());
        if tokens::issues(&line) {
            command = command.mut_subcommand("token", |_| ClientArgs::augment_args(tokens::issuing()));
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
        let csv_layout = lists::csv_layout(&typed)
            .map_err(|why| clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, format!("{why}\n")))?;
        if let Some(shared) = cli.command.list_options() {
            shared.csv_layout = csv_layout;
        }
        Ok(cli)
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a single-node cluster with default settings, for trials and development
    Dev(DevArgs),
    /// Create a cluster with TLS on this machine, and print the command with which others join it
    ///
    /// Creates the CA, the certificates, the configuration and a context, and starts the service if systemd runs. After
    /// an interruption, repeat the command.
    Setup(setup::first_node::SetupArgs),
    /// Add this machine to a cluster that `carillon setup` created
    ///
    /// Obtains certificates, writes the configuration, and starts the service if systemd runs. A control node becomes a
    /// voter when that makes a group of three or five. After an interruption, repeat the command.
    Join(setup::join::JoinArgs),
    /// Create, list and revoke the tokens for `carillon join`
    JoinToken {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: setup::tokens::JoinTokenCommand,
    },
    /// Run a node of a cluster
    ///
    /// The node logs a warning if a key file is world-readable.
    Node(NodeArgs),
    /// Check whether the node on this machine is ready; exits with status 1 if it is not
    Health(HealthArgs),
    /// Validate or print a node's configuration, or keep the cluster's configuration in a file
    Config {
        /// Print the result as JSON
        #[arg(long, global = true)]
        json: bool,
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Remember clusters, so that commands need no addresses or credentials
    ///
    /// Contexts are stored in ~/.config/carillon/contexts.toml, or in the file that CARILLON_CONTEXTS names. Flags and
    /// variables override the current context. Without a subcommand, the contexts are listed.
    Context {
        /// Print the result as JSON
        #[arg(long, global = true)]
        json: bool,
        #[command(subcommand)]
        command: Option<context::ContextCommand>,
    },
    /// Bootstrap a cluster, show its status, and manage its members and settings
    Cluster {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Register, inspect and delete terminals, and issue their credentials
    Terminal {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: TerminalCommand,
    },
    /// Send a push; returns when a quorum has written it to disk
    Push(Box<PushArgs>),
    /// List and search pushes, newest first
    ///
    /// With --json, prints one line per push, in the format of `carillon status --json`.
    Pushes(PushesArgs),
    /// List campaigns (pushes that share a label) with their totals, the latest first
    ///
    /// With --json, prints one line per campaign.
    Campaigns(campaigns::CampaignsArgs),
    /// Show the delivery status of a push
    Status(StatusArgs),
    /// Explain why a terminal has or has not received a push
    Explain(ExplainArgs),
    /// Recall a push from all terminals that have not received it yet
    #[command(visible_alias = "recall")]
    Cancel(CancelArgs),
    /// Pause the release of a scheduled, paced or staged push
    Hold(HoldArgs),
    /// Resume the release of a held push
    Resume(HoldArgs),
    /// Stream delivery receipts, optionally from a cursor
    Receipts(ReceiptsArgs),
    /// Stream the messages that terminals publish, and their connects and disconnects
    Events {
        #[command(flatten)]
        args: EventsArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Save, list and remove named audiences
    Audience {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: AudienceCommand,
    },
    /// Store tags, a language, a time zone and quiet hours on a user
    User {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: user::UserCommand,
    },
    /// List the users, which are the aliases of terminals, with the number of their devices
    Users(users::UsersArgs),
    /// List the retained messages that match a topic filter
    Retained(topics::RetainedArgs),
    /// List the subscriptions that match a topic
    ///
    /// Unshared QoS 0 subscriptions of non-persistent sessions are known only to their edges, and are not listed.
    Subscribers(topics::SubscribersArgs),
    /// Manage the list of terminals and aliases that have opted out of pushes
    OptOut {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: OptOutCommand,
    },
    /// Check every node for problems, and suggest fixes
    ///
    /// Findings are problems, warnings or notes. Notes report a learner (`learner`) and a changed log level (`log-level`).
    ///
    /// Certificates are checked as loaded, so a renewed file counts once the node has read it. A short-lived
    /// certificate is a warning in the last quarter of its life, and a problem in the last tenth. `files` warns about a
    /// limit of open files that is below 8,192 or too low for mqtt.connections_max.
    ///
    /// --json prints problems, warnings, nodes and findings, each finding with severity, code, nodes, what and advice.
    Doctor {
        #[command(flatten)]
        args: DoctorArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Show the log level of the nodes, or change it temporarily
    ///
    /// If the filter has no default level, only the targets that it names log. Libraries other than openraft never log
    /// below info.
    ///
    /// If a node does not respond, the others are still changed, and the exit status is 3. Without a leader, the change
    /// is logged as a warning instead of being audited.
    LogLevel {
        #[command(flatten)]
        args: LogLevelArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Trace one terminal or one push live, across all nodes
    ///
    /// Times come from each node's own clock, and events are held for 200 ms to sort them. A new edge is followed
    /// within a second. Without a leader, the trace is logged as a warning instead of being audited.
    ///
    /// An admitted device is shown only in the app of the login step that admitted it, under the terminal id that the
    /// step gives it. A refusal is shown in each app whose step refused. Its `connect` event, which has the address and
    /// the will, is omitted if steps of several apps refused or the step could not check the password.
    Trace {
        #[command(flatten)]
        args: TraceArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Manage the webhook to which an app's receipts, events or fallbacks are posted
    Webhook {
        /// Act on the webhook for events instead of the one for receipts
        #[arg(long, global = true)]
        events: bool,
        /// Act on the webhook that receives the terminals that `push --fallback-after` hands over
        #[arg(long, global = true, conflicts_with = "events")]
        fallback: bool,
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: WebhookCommand,
    },
    /// Limit, pause and resume an app's fallback to SMS or mail, and decide on what a restore has held
    ///
    /// `carillon webhook set --fallback` sets the receiver.
    Fallback {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: FallbackCommand,
    },
    /// Manage the push services (Web Push, FCM, APNs) through which an app wakes phones and browsers
    Wake {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: WakeCommand,
    },
    /// Create, update, delete and list apps (tenants)
    App {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: AppCommand,
    },
    /// Configure device authentication (passwords, JWT, HTTP hook, certificates) and ACL rules
    Login {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: LoginCommand,
    },
    /// Import users, rules and sessions from mosquitto or EMQX, or devices from OneSignal, Firebase and others
    ///
    /// The kind of each file is detected by its content. Devices need the scope terminals, and everything else the scope
    /// admin. That scope is needed in all apps to import ACL rules, and to import sessions if the app has a bridge.
    ///
    /// An import of sessions waits until the app's bridges have forwarded all earlier messages, including scheduled
    /// pushes. It reports subscriptions outside the bridges' filters, and messages that a bridge has lost.
    Import {
        #[command(flatten)]
        args: ImportArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Manage MQTT bridges to other brokers
    Bridge {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: BridgeCommand,
    },
    /// Issue, list and revoke API tokens
    ///
    /// The number of tokens is unlimited, and issuing one costs one log write. With --scope, NAME is always the name of a
    /// new token, even if it is `list` or `revoke`.
    Token {
        #[command(flatten)]
        args: TokenArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Rotate, list and retire the keys that sign API tokens and terminal credentials
    Key {
        #[command(flatten)]
        shared: ClientArgs,
        #[command(subcommand)]
        command: KeyCommand,
    },
    Audit(AuditArgs),
    /// Write a backup of a running cluster to one encrypted file, or list, verify and request scheduled backups
    ///
    /// The leader serves one backup at a time, on a low-priority thread that mostly rests while the cluster is in use.
    /// A backup holds a fingerprint of the CA.
    Backup {
        #[command(flatten)]
        args: BackupArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Restore a backup into the empty data directory of the first node of a new cluster
    ///
    /// Run as root, the command acts as the owner of the directory, or of its parent. With --json, the result includes
    /// held_releases, scheduled_releases and held_fallbacks.
    Restore(RestoreArgs),
    /// Recover from a lost quorum: turn the data of a stopped control node into a new single-node cluster
    Recover(RecoverArgs),
    /// Create the CA of a cluster, and certificates for nodes and operators
    Certs {
        /// Print the result as JSON
        #[arg(long, global = true)]
        json: bool,
        #[command(subcommand)]
        command: CertsCommand,
    },
    #[command(flatten)]
    Describe(Describe),
}

impl Command {
    /// Returns the client options of a command that can print one of the [`lists`].
    fn list_options(&mut self) -> Option<&mut ClientArgs> {
        match self {
            Self::Cluster { shared, .. }
            | Self::Terminal { shared, .. }
            | Self::Events { shared, .. }
            | Self::Audience { shared, .. }
            | Self::OptOut { shared, .. }
            | Self::User { shared, .. }
            | Self::Doctor { shared, .. }
            | Self::Wake { shared, .. }
            | Self::App { shared, .. }
            | Self::Login { shared, .. }
            | Self::Bridge { shared, .. }
            | Self::Token { shared, .. }
            | Self::JoinToken { shared, .. }
            | Self::Key { shared, .. }
            | Self::Backup { shared, .. }
            | Self::Pushes(PushesArgs { shared, .. })
            | Self::Campaigns(campaigns::CampaignsArgs { shared, .. })
            | Self::Retained(topics::RetainedArgs { shared, .. })
            | Self::Subscribers(topics::SubscribersArgs { shared, .. })
            | Self::Users(users::UsersArgs { shared, .. })
            | Self::Status(StatusArgs { shared, .. })
            | Self::Explain(ExplainArgs { shared, .. })
            | Self::Receipts(ReceiptsArgs { shared, .. })
            | Self::Audit(AuditArgs { shared, .. }) => Some(shared),
            _ => None,
        }
    }
}

pub(super) fn run(cli: Cli) -> Result<(), Failure> {
    match cli.command {
        Command::Dev(args) => nodes::dev(args),
        Command::Setup(args) => setup::first_node::run(&args),
        Command::Join(args) => setup::join::run(&args),
        Command::JoinToken { shared, command } => call(&shared, command, setup::tokens::run),
        Command::Node(args) => nodes::node(args),
        Command::Health(args) => health::run(&args),
        Command::Config { json, command } => config::run(command, &mut Out::new(json)),
        Command::Context { json, command } => context::run(command, &mut Out::new(json)),
        Command::Certs { json, command } => certs::run(command, &mut Out::new(json)),
        Command::Restore(args) => recovery::restore(args),
        Command::Recover(args) => recovery::recover(&args),
        Command::Describe(command) => describe::run(command),
        Command::Backup { args, shared } => backup::run(args, &shared),
        Command::Cluster { shared, command } => call(&shared, command, cluster::run),
        Command::Terminal { shared, command } => call(&shared, command, terminals::run),
        Command::Audience { shared, command } => call(&shared, command, audiences::run),
        Command::OptOut { shared, command } => call(&shared, command, opt_outs::run),
        Command::Retained(args) => call(&args.shared.clone(), args, topics::retained),
        Command::Subscribers(args) => call(&args.shared.clone(), args, topics::subscribers),
        Command::User { shared, command } => call(&shared, command, user::run),
        Command::Users(args) => call(&args.shared.clone(), args, users::list),
        Command::Bridge { shared, command } => call(&shared, command, bridges::run),
        Command::Import { args, shared } => call(&shared, args, import::run),
        Command::App { shared, command } => call(&shared, command, apps::run),
        Command::Events { args, shared } => call(&shared, args, events::run),
        Command::Webhook { shared, events, fallback, command } => {
            call(&shared, (command, events, fallback), webhooks::run)
        }
        Command::Fallback { shared, command } => call(&shared, command, fallbacks::run),
        Command::Token { args, shared } => call(&shared, args, tokens::run),
        Command::Wake { shared, command } => call(&shared, command, wakes::run),
        Command::Key { shared, command } => call(&shared, command, keys::run),
        Command::Login { shared, command } => call(&shared, command, login::run),
        Command::Doctor { args, shared } => call(&shared, args, doctor::run),
        Command::LogLevel { args, shared } => call(&shared, args, log_level::run),
        Command::Trace { args, shared } => call(&shared, args, trace::run),
        Command::Audit(args) => call(&args.shared.clone(), args, audit::run),
        Command::Push(args) => call(&args.shared.clone(), *args, push::run),
        Command::Pushes(args) => call(&args.shared.clone(), args, push_search::list),
        Command::Campaigns(args) => call(&args.shared.clone(), args, campaigns::list),
        Command::Status(args) => call(&args.shared.clone(), args, status::status),
        Command::Explain(args) => call(&args.shared.clone(), args, status::explain),
        Command::Cancel(args) => call(&args.shared.clone(), args, status::cancel),
        Command::Hold(args) => call(&args.shared.clone(), args, status::hold),
        Command::Resume(args) => call(&args.shared.clone(), args, status::resume),
        Command::Receipts(args) => call(&args.shared.clone(), args, receipts::run),
    }
}

/// Runs a command that calls a cluster, until it returns or Ctrl-C is pressed.
fn call<A>(
    shared: &ClientArgs,
    args: A,
    command: impl AsyncFnOnce(A, &mut Client, &mut Out) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut client = Client::new(shared)?;
        let mut out = shared.csv_layout.map_or_else(|| Out::new(shared.json), Out::csv);
        tokio::select! {
            // A command that listens for Ctrl-C itself can say how far it got.
            biased;
            done = command(args, &mut client, &mut out) => done,
            _ = tokio::signal::ctrl_c() => Err(Failure::Refused("interrupted".to_owned())),
        }?;
        client.refresh_context().await;
        out.finish()
    })
}
