//! The arguments of `carillon terminal`.

use std::{path::PathBuf, time::Duration};

use clap::Subcommand;
use cluster_proto::Audience;
use fabric_core::audience;

use super::key_value;
use crate::{cli::format::Format, config::parse_duration};

/// What a credential allows.
#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct Permissions {
    /// A filter it may publish to; {terminal} stands for the terminal's id. Repeated: any of them. Empty: nothing. Not
    /// given: everything but $SYS
    #[arg(long, value_name = "FILTER")]
    pub publish: Vec<String>,
    /// A filter it may subscribe to, as --publish
    #[arg(long, value_name = "FILTER")]
    pub subscribe: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum TerminalCommand {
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
pub(in crate::cli) struct OwnerArgs {
    /// Terminal id
    pub(in crate::cli) id: String,
    /// Only this user may, and logins that prove the id
    #[arg(long, value_name = "NAME", group = "owner")]
    pub(in crate::cli) user: Option<String>,
    /// Everybody who may log in to the app may
    #[arg(long, group = "owner")]
    pub(in crate::cli) shared: bool,
    /// The next login becomes the owner, and gets what is queued
    #[arg(long, group = "owner")]
    pub(in crate::cli) release: bool,
}
