//! What can be typed.

use std::{collections::BTreeSet, ffi::OsString, net::SocketAddr, path::PathBuf, time::Duration};

use clap::{
    Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum, parser::ValueSource,
};
use cluster_proto::Audience;
use cluster_proto::campaign::PushLabel;
use fabric_core::audience;
use net::Roles;

use super::{
    archive::PushesArgs,
    audiences::AudienceCommand,
    audit::AuditArgs,
    backup::BackupArgs,
    bridges::BridgeCommand,
    describe::Describe,
    diagnosis_args::{DoctorArgs, LogLevelArgs, TraceArgs},
    drain::{DrainArgs, RebalanceArgs},
    events::EventsArgs,
    format::Format,
    health::HealthArgs,
    import::ImportArgs,
    keys::KeyCommand,
    login::LoginCommand,
    opt_outs::OptOutCommand,
    refound::{RecoverArgs, RestoreArgs},
    release::ReleaseArgs,
    shared::{ConfigArgs, Shared},
    tokens::{self, TokenArgs},
};
use crate::config::{parse_duration, parse_size};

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

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Founds a cluster, once; needs --ca, --cert and --key of an operator
    Init {
        /// A founding control node; without any, the nodes at --api are asked who they are
        #[arg(long = "node", value_name = "id=N,link=ADDR,api=ADDR[,mqtt=ADDR]", value_parser = NodeSpec::parse)]
        nodes: Vec<NodeSpec>,
        /// Where to write the admin token (mode 0600); without it, it is printed
        #[arg(long, value_name = "FILE")]
        token_out: Option<PathBuf>,
        /// How long the admin token is valid
        #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = parse_duration)]
        token_ttl: Duration,
        /// A cluster that is founded already is no failure; there is no token then
        #[arg(long)]
        if_new: bool,
        /// As --if-new, and records in this file that the cluster exists; with the file there, nothing is bootstrapped, even on
        /// empty nodes. Keep it apart from their disks
        #[arg(long, value_name = "FILE")]
        once: Option<PathBuf>,
    },
    /// Members, leader, edges
    Status {
        /// As the very node at --api sees it, with its position and digest
        #[arg(long)]
        local: bool,
    },
    /// Adds a control node as learner; returns when it has caught up, or after --timeout if that is given
    Add {
        /// The node, which must be running
        #[arg(long, value_name = "id=N,link=ADDR,api=ADDR[,mqtt=ADDR]", value_parser = NodeSpec::parse)]
        node: NodeSpec,
        /// --timeout was typed: its default is too short for a snapshot.
        #[arg(skip)]
        is_limited: bool,
    },
    /// Makes a learner a voter
    Promote {
        /// Node id
        id: u64,
    },
    /// Takes a member out
    Remove {
        /// Node id
        id: u64,
    },
    /// Empties a node: not ready first, then its terminals leave at a pace, and it hands the lead over; returns when it is
    /// empty, and holds until `undrain`
    Drain(DrainArgs),
    /// Ends a drain, finished or not: the node takes terminals again
    Undrain {
        /// Node id
        #[arg(value_name = "NODE")]
        id: u64,
    },
    /// Moves the excess of fuller edges to emptier ones, at a pace
    Rebalance(RebalanceArgs),
    /// Lets the control node at --api vote although its data directory was emptied or is a copy: only for a cluster that
    /// finds no leader without it. What only the lost directories had is lost; needs --ca, --cert and --key of an operator
    AcceptLoss,
    /// Resumes the delivery and the outbound traffic that a restore or recovery paused; held releases stay held
    Resume {
        /// Also fence the old cluster, even if it has a majority: what it accepted since the backup is given up
        #[arg(long)]
        replace_running_cluster: bool,
    },
    /// What holds for the whole cluster; with values, changes these first
    Settings(SettingsArgs),
    /// Hands leadership over, to the node named or to any
    TransferLeader {
        /// Node id
        id: Option<u64>,
    },
}

#[derive(Debug, Args)]
pub(super) struct SettingsArgs {
    /// Most pushes kept for one terminal; further ones are dropped (over-quota)
    #[arg(long, value_name = "N")]
    pub owed_per_terminal_max: Option<u64>,
    /// How long pushes stay deliverable that do not say
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub ttl_default: Option<Duration>,
    /// How long a PUBLISH or will without expiry is kept; session: as long as the session that is owed it
    #[arg(long, value_name = "DURATION|session", value_parser = parse_publish_ttl)]
    pub publish_ttl: Option<Duration>,
    /// Most retained messages of one app; 0: none
    #[arg(long, value_name = "N")]
    pub retained_max: Option<u64>,
    /// Most bytes of these
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub retained_bytes_max: Option<u64>,
}

/// Zero stands for `session`, as in the API.
fn parse_publish_ttl(text: &str) -> Result<Duration, String> {
    if text == "session" {
        return Ok(Duration::ZERO);
    }
    match parse_duration(text) {
        Ok(Duration::ZERO) => {
            Err("nothing could be delivered in no time: give a longer one, or session".to_owned())
        }
        parsed => parsed.map_err(|why| format!("{why}; or session")),
    }
}

/// What a credential allows.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct Permissions {
    /// A filter it may publish to; {terminal} stands for the terminal's id. Repeated: any of them. Empty: nothing. Not
    /// given: everything but $SYS
    #[arg(long, value_name = "FILTER")]
    pub publish: Vec<String>,
    /// A filter it may subscribe to, as --publish
    #[arg(long, value_name = "FILTER")]
    pub subscribe: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum TerminalCommand {
    /// Registers a terminal, or replaces its tags and alias; or any number of them from a file
    Register {
        /// Terminal id: the MQTT client id
        #[arg(required_unless_present = "from_file", conflicts_with = "from_file")]
        id: Option<String>,
        /// A tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = key_value, conflicts_with = "from_file")]
        tags: Vec<(String, String)>,
        /// As --tag, but a key may be given several values
        #[arg(long = "list-tag", value_name = "KEY=VALUE", value_parser = key_value, conflicts_with = "from_file")]
        add_tags: Vec<(String, String)>,
        /// What all terminals of one user share; empty: none any more
        #[arg(long, value_name = "NAME", conflicts_with = "from_file")]
        alias: Option<String>,
        /// Terminals, one a line: an id and tags as KEY=VALUE, separated by spaces, or JSON as
        /// {"id": "tv-1", "tags": {"os": "tv"}, "alias": "user 7"}; or CSV with a header: id, alias, and the keys of tags
        #[arg(long, value_name = "FILE")]
        from_file: Option<PathBuf>,
        /// The format of that file; without it, the format is detected and ambiguous lines are refused
        #[arg(long, value_name = "lines|csv|json", requires = "from_file", conflicts_with = "id")]
        format: Option<Format>,
    },
    /// Changes tags and alias of all terminals that an expression means
    Update {
        /// Which: as `carillon push --to`, without topic
        #[arg(long = "where", value_name = "AUDIENCE", value_parser = audience::parse)]
        meant: Audience,
        /// A tag to add, or to give another value; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = key_value)]
        tags: Vec<(String, String)>,
        /// The key of a tag to remove; may be repeated
        #[arg(long = "remove-tag", value_name = "KEY")]
        remove_tags: Vec<String>,
        /// A value for a tag, beside those it has; may be repeated
        #[arg(long = "add-tag", value_name = "KEY=VALUE", value_parser = key_value)]
        add_tags: Vec<(String, String)>,
        /// One value to take from a tag; may be repeated
        #[arg(long = "drop-tag", value_name = "KEY=VALUE", value_parser = key_value)]
        drop_tags: Vec<(String, String)>,
        /// The alias they get; empty: none
        #[arg(long, value_name = "NAME")]
        alias: Option<String>,
    },
    /// Deletes terminals with all that is theirs; what they must still get is dropped
    Delete {
        /// Terminal ids
        #[arg(required_unless_present = "meant", conflicts_with = "meant")]
        ids: Vec<String>,
        /// All that an expression means, as 'all and not seen:90d'; needs --yes
        #[arg(long = "where", value_name = "AUDIENCE", value_parser = audience::parse)]
        meant: Option<Audience>,
        /// Really; without it, --where only tells how many it means
        #[arg(long)]
        yes: bool,
    },
    /// What is known of a terminal
    Get {
        /// Terminal id
        id: String,
    },
    /// Clients that are connected and not registered
    Unregistered {
        /// Continue where an earlier list ended
        #[arg(long, value_name = "NEXT", default_value = "")]
        after: String,
        /// At most so many; 0: all
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u32,
    },
    /// Registered terminals, in the order of their ids; with --where, in the order of registration
    List {
        /// Only those that an expression means, as 'tag:os=tv and not seen:30d'
        #[arg(long = "where", value_name = "AUDIENCE", value_parser = audience::parse)]
        meant: Option<Audience>,
        /// Begin after this id
        #[arg(long, value_name = "ID", default_value = "")]
        after: String,
        /// At most so many; 0: all
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u32,
    },
    /// A terminal's subscriptions
    Subscriptions {
        /// Terminal id
        id: String,
    },
    /// Ends a terminal's connection, wherever it is
    Kick {
        /// Terminal id
        id: String,
    },
    /// The user of a terminal leaves: it loses its alias, and what was pushed to an alias and is pending for it
    Logout {
        /// Terminal id
        id: String,
        /// Only if the terminal has no other alias than this
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        alias: String,
        /// All that is pending for it, however it was addressed
        #[arg(long)]
        everything: bool,
    },
    /// Issues a credential; registers the terminal if it is not
    Credential {
        /// Terminal id
        #[arg(required_unless_present = "from_file", conflicts_with = "from_file")]
        id: Option<String>,
        /// How long it is valid
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration)]
        ttl: Duration,
        /// Terminal ids, one a line, or any list that `terminal register` takes: its ids alone count
        #[arg(long, value_name = "IDS", requires = "out")]
        from_file: Option<PathBuf>,
        /// The format of that file; without it, the format is detected and ambiguous lines are refused
        #[arg(long, value_name = "lines|csv|json", requires = "from_file", conflicts_with = "id")]
        format: Option<Format>,
        /// Where to write "clientid username password" lines (mode 0600)
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        #[command(flatten)]
        may: Permissions,
    },
    /// Voids every credential of a terminal issued until now, and disconnects it
    Revoke {
        /// Terminal id
        id: String,
    },
    /// Lets a terminal that was revoked or deleted log in again by a password, a hook, or a token without iat
    Readmit {
        /// Terminal id
        id: String,
    },
    /// Says who may log in as a terminal, and disconnects it; `terminal get` shows the owner
    Owner(OwnerArgs),
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("owner").required(true))]
pub(super) struct OwnerArgs {
    /// Terminal id
    pub(super) id: String,
    /// Only this user may, and logins that prove the id
    #[arg(long, value_name = "NAME", group = "owner")]
    pub(super) user: Option<String>,
    /// Everybody who may log in to the app may
    #[arg(long, group = "owner")]
    pub(super) shared: bool,
    /// The next login becomes the owner, and gets what is queued
    #[arg(long, group = "owner")]
    pub(super) release: bool,
}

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
pub(super) struct PushArgs {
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
pub(super) struct HoldArgs {
    /// Push id
    pub push: u64,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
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
pub(super) struct ExplainArgs {
    /// Push id
    pub push: u64,
    /// Terminal id; of a deleted one #NUMBER, as lists name it. Without it: which tags stand out among all who lack the push
    pub terminal: Option<String>,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Args)]
pub(super) struct CancelArgs {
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
pub(super) struct ReceiptsArgs {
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

#[derive(Debug, Subcommand)]
pub(super) enum WebhookCommand {
    /// Sets it, or sets it anew: the place in the stream and the secret stay
    Set {
        /// https://HOST/PATH
        url: String,
        /// Signs what is posted: whsec_ and base64, or @FILE; without it, a new one is made for a new webhook, and shown
        #[arg(long, value_name = "SECRET", env = "CARILLON_WEBHOOK_SECRET", hide_env_values = true)]
        secret: Option<String>,
        /// Make a new secret in any case, and show it
        #[arg(long, conflicts_with = "secret")]
        new_secret: bool,
        /// Name the terminals; without it, sets of their numbers
        #[arg(long)]
        expand: bool,
        /// Only this state; may be repeated
        #[arg(long = "state", value_name = "STATE")]
        states: Vec<String>,
        /// Begin at a cursor of `carillon receipts` or `carillon events`
        #[arg(long, value_name = "CURSOR")]
        from: Option<String>,
    },
    /// Where it posts to, and how that goes
    Show,
    /// Removes it
    Remove,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum TargetState {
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

/// How much an app may have; 0: no bound.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct QuotaArgs {
    /// Most registered terminals
    #[arg(long, value_name = "N")]
    pub terminals: Option<u64>,
    /// Most connections, in the whole cluster
    #[arg(long, value_name = "N")]
    pub connections: Option<u64>,
    /// Most accepted pushes a second, PUBLISH with QoS 1 and 2 among them
    #[arg(long, value_name = "N")]
    pub pushes_per_s: Option<u64>,
    /// Most pushes at once, before that rate holds; 0: as many as in a second
    #[arg(long, value_name = "N")]
    pub pushes_burst: Option<u64>,
    /// Most bytes of messages: of pushes until they are purged, and retained
    #[arg(long, value_name = "N")]
    pub stored_bytes: Option<u64>,
    /// Most subscriptions of each session, up to 100000; 0: as mqtt.subscriptions_per_session says
    #[arg(long, value_name = "N")]
    pub subscriptions: Option<u32>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum UnknownIds {
    /// Push to the registered terminals, and name the others
    Skip,
    /// Refuse the push
    Refuse,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum DeniedPublish {
    /// End the connection, unless MQTT 5 can refuse the message
    Disconnect,
    /// Drop the message and keep the connection, as mosquitto does
    Drop,
}

#[derive(Debug, Subcommand)]
pub(super) enum AppCommand {
    /// Adds an app
    Create {
        /// Its name: a-z 0-9 - _ .
        name: String,
        #[command(flatten)]
        quotas: QuotaArgs,
        /// What a push to a list does if some of its ids are not registered
        #[arg(long, value_name = "skip|refuse")]
        unknown_ids: Option<UnknownIds>,
        /// What happens when a terminal publishes to a topic that it may not use
        #[arg(long, value_name = "disconnect|drop")]
        denied_publish: Option<DeniedPublish>,
    },
    /// What an app has, and how much it may have
    Get {
        /// Its name
        name: String,
    },
    /// Changes an app's quotas and settings; what is not given stays
    Update {
        /// Its name
        name: String,
        #[command(flatten)]
        quotas: QuotaArgs,
        /// What a push to a list does if some of its ids are not registered
        #[arg(long, value_name = "skip|refuse")]
        unknown_ids: Option<UnknownIds>,
        /// What happens when a terminal publishes to a topic that it may not use
        #[arg(long, value_name = "disconnect|drop")]
        denied_publish: Option<DeniedPublish>,
    },
    /// Deletes an app and everything of it
    Delete {
        /// Its name
        name: String,
        /// Its name again
        #[arg(long, value_name = "NAME")]
        confirm: String,
    },
    /// All apps
    List,
}

#[derive(Debug, Subcommand)]
pub(super) enum CertsCommand {
    /// Makes the authority of a cluster: ca.pem and ca.key. Keep ca.key off the nodes
    Authority {
        /// Directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Makes a certificate for a node: node.pem and node.key
    Node {
        /// Directory of the authority
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// Node id
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// control, edge or control,edge
        #[arg(long, value_name = "ROLES", default_value = "control,edge")]
        roles: Roles,
        /// A name or address under which terminals and clients reach it; may be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// Directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Makes one certificate for any number of edges, which take their ids from their addresses: node.pem and node.key
    Edges {
        /// Directory of the authority
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// A name or address under which terminals and clients reach them; may be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// Directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Makes a client certificate for an operator: operator.pem and operator.key
    Operator {
        /// Directory of the authority
        #[arg(long = "ca", value_name = "DIR")]
        authority: PathBuf,
        /// Directory
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

/// A node as typed: `id=4,link=10.0.0.4:7401,api=10.0.0.4:7400,mqtt=10.0.0.4:1883`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeSpec {
    pub id: u64,
    pub link: String,
    pub api: String,
    pub mqtt: String,
}

impl NodeSpec {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut id, mut link, mut api, mut mqtt) = (None, None, None, String::new());
        let mut seen = BTreeSet::new();
        for part in text.split(',') {
            let (key, value) = part.split_once('=').ok_or_else(|| format!("{part:?} is not key=value"))?;
            if !seen.insert(key.trim()) {
                return Err(format!(
                    "{} is given twice: name each node with a --node of its own",
                    key.trim()
                ));
            }
            match key.trim() {
                "id" => id = Some(value.parse().map_err(|_| format!("id {value:?} is not a number"))?),
                "link" => link = Some(value.to_owned()),
                "api" => api = Some(value.to_owned()),
                "mqtt" => value.clone_into(&mut mqtt),
                other => return Err(format!("there is no {other:?}: id, link, api and mqtt")),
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

fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("must be KEY=VALUE".to_owned()),
    }
}
