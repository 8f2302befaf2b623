//! `carillon terminal`: registers, updates, inspects and deletes terminals, and issues and revokes their credentials.

mod address;
pub(super) mod connections;
mod credentials;
mod export;
mod inspect;
mod profile;
mod registration;
mod sign_in;

use std::{path::PathBuf, time::Duration};

use clap::Subcommand;
use cluster_grpc::admin;
use cluster_proto::{Audience, Feature};
use fabric_core::audience;
use serde_json::json;

pub(super) use self::inspect::TerminalInfo;
pub(super) use self::profile::ProfileArgs;
use self::{
    address::AddressArgs,
    connections::unregistered,
    credentials::{CredentialOptions, credential, credentials, read_ids, without_spaces},
    inspect::{get, list, subscriptions},
    registration::FileOptions,
};
use super::audiences::to_audience;
use crate::{
    cli::{
        Failure,
        client::{Client, level, rpc},
        input::{
            format::Format,
            key_value,
            terminal_list::{single_values, tag_lists},
        },
        output::{Out, time, warn},
    },
    config::parse_duration,
};

/// What a credential allows.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct Permissions {
    /// A topic filter that the terminal may publish to; may be repeated [default: the app's ACL rules]
    ///
    /// {terminal} stands for the terminal's id. An empty filter allows nothing. An app without ACL rules allows
    /// everything except $SYS.
    #[arg(long, value_name = "FILTER")]
    pub publish: Vec<String>,
    /// A topic filter that the terminal may subscribe to, with the same syntax and default as --publish
    #[arg(long, value_name = "FILTER")]
    pub subscribe: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum TerminalCommand {
    /// Register a terminal or replace its tags and alias, or do so for all terminals in a file
    Register {
        /// The terminal id, which is the MQTT client id
        #[arg(required_unless_present = "from_file", conflicts_with = "from_file")]
        id: Option<String>,
        /// A tag with a single value; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = key_value, conflicts_with = "from_file")]
        tags: Vec<(String, String)>,
        /// One value of a tag that has several; repeat it with the same key for each value
        #[arg(long = "list-tag", value_name = "KEY=VALUE", value_parser = key_value, conflicts_with = "from_file")]
        add_tags: Vec<(String, String)>,
        /// The alias, which all terminals of one user share; an empty value removes it
        #[arg(long, value_name = "NAME", conflicts_with = "from_file")]
        alias: Option<String>,
        /// Keep the existing tags that have other keys
        #[arg(long)]
        merge_tags: bool,
        #[command(flatten)]
        profile: ProfileArgs,
        /// Read the file's columns or tags language, time_zone and quiet_hours as those settings, not as tags
        #[arg(long, requires = "from_file", conflicts_with = "id")]
        profile_columns: bool,
        /// Register the terminals in this file: plain lines, JSON or CSV
        ///
        /// A plain line has an id and tags as KEY=VALUE, separated by spaces. A JSON object looks like {"id": "tv-1",
        /// "tags": {"os": "tv"}, "alias": "user 7"}. CSV needs a header with id, optionally alias, and the keys of the
        /// tags.
        #[arg(long, value_name = "FILE", conflicts_with_all = ["language", "time_zone", "quiet_hours"])]
        from_file: Option<PathBuf>,
        /// The format of --from-file; without it, the format is detected and ambiguous lines are refused
        #[arg(long, value_name = "lines|csv|json", requires = "from_file", conflicts_with = "id")]
        format: Option<Format>,
    },
    /// Change the tags, alias, language, time zone or quiet hours of all terminals in an audience
    Update {
        /// The terminals to change: an audience as for `carillon push --to`, without the term topic
        #[arg(long = "where", value_name = "AUDIENCE", value_parser = audience::parse)]
        meant: Audience,
        /// Set a tag, replacing its current value; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = key_value)]
        tags: Vec<(String, String)>,
        /// Remove the tag with this key; may be repeated
        #[arg(long = "remove-tag", value_name = "KEY")]
        remove_tags: Vec<String>,
        /// Add a value to a tag, keeping its other values; may be repeated
        #[arg(long = "add-tag", value_name = "KEY=VALUE", value_parser = key_value)]
        add_tags: Vec<(String, String)>,
        /// Remove one value from a tag; may be repeated
        #[arg(long = "drop-tag", value_name = "KEY=VALUE", value_parser = key_value)]
        drop_tags: Vec<(String, String)>,
        /// Set the alias; an empty value removes it
        #[arg(long, value_name = "NAME")]
        alias: Option<String>,
        #[command(flatten)]
        profile: ProfileArgs,
    },
    /// Delete terminals and all their data; their pending pushes are dropped
    Delete {
        /// The ids of the terminals
        #[arg(required_unless_present = "meant", conflicts_with = "meant")]
        ids: Vec<String>,
        /// Delete all terminals in this audience, such as 'all and not seen:90d'; needs --yes
        #[arg(long = "where", value_name = "AUDIENCE", value_parser = audience::parse)]
        meant: Option<Audience>,
        /// Confirm the deletion; without it, --where only counts the matching terminals
        #[arg(long)]
        yes: bool,
    },
    /// Show a terminal's attributes, state and last connection
    Get {
        /// The terminal id
        id: String,
    },
    /// List the clients that are connected but not registered
    Unregistered {
        /// Continue from the cursor that an earlier list printed
        #[arg(long, value_name = "NEXT", default_value = "")]
        after: String,
        /// Maximum number of entries to list; 0 lists all, which is the default with --csv
        #[arg(long, value_name = "N", default_value_t = 100, default_value_if("csv", "true", "0"))]
        limit: u32,
    },
    /// List registered terminals, sorted by id, or with --where in order of registration
    List {
        /// Only terminals in this audience, such as 'tag:os=tv and not seen:30d'
        #[arg(long = "where", value_name = "AUDIENCE", value_parser = audience::parse)]
        meant: Option<Audience>,
        /// Continue the list after this id
        #[arg(long, value_name = "ID", default_value = "")]
        after: String,
        /// Maximum number of entries to list; 0 lists all, which is the default with --csv
        #[arg(long, value_name = "N", default_value_t = 100, default_value_if("csv", "true", "0"))]
        limit: u32,
    },
    /// List a terminal's subscriptions
    Subscriptions {
        /// The terminal id
        id: String,
    },
    /// Disconnect a terminal, on whichever edge it is connected
    #[command(visible_alias = "disconnect")]
    Kick {
        /// The terminal id
        id: String,
    },
    /// Sign a user in and print a credential; registers the terminal if necessary, and signs out any other user
    SignIn(sign_in::SignInArgs),
    /// Sign the user out: remove their alias, tags, pending pushes, credentials, session and wake address, unless that is native
    SignOut(sign_in::SignOutArgs),
    /// Print another credential for a user who is still signed in
    Renew(sign_in::UserCredentialArgs),
    /// Log the user out of a terminal: remove its alias, and drop its pending pushes that were addressed to an alias
    Logout {
        /// The terminal id
        id: String,
        /// Refuse to log out if the terminal has a different alias than this
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        alias: String,
        /// Drop all pending pushes of the terminal, however they were addressed
        #[arg(long)]
        everything: bool,
    },
    /// Issue a credential for a terminal, and register the terminal if necessary
    Credential {
        /// The terminal id
        #[arg(required_unless_present = "from_file", conflicts_with = "from_file")]
        id: Option<String>,
        /// How long the credential is valid
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration)]
        ttl: Duration,
        /// Issue credentials for the ids in this file (- for standard input): one per line, or in any format that
        /// `terminal register` accepts
        #[arg(long, value_name = "IDS", requires = "out")]
        from_file: Option<PathBuf>,
        /// The format of --from-file; without it, the format is detected and ambiguous lines are refused
        #[arg(long, value_name = "lines|csv|json", requires = "from_file", conflicts_with = "id")]
        format: Option<Format>,
        /// Write "clientid username password" lines to this file (mode 0600)
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        #[command(flatten)]
        may: Permissions,
    },
    /// Revoke all credentials issued for a terminal so far, and disconnect it
    Revoke {
        /// The terminal id
        id: String,
    },
    /// Let a revoked or deleted terminal log in again with a password, a hook, or a JWT without iat
    Readmit {
        /// The terminal id
        id: String,
    },
    /// Set who may log in as a terminal, and disconnect it; `terminal get` shows the owner
    Owner(OwnerArgs),
    /// Set or remove the address at which a terminal is woken; setting it prints a new secret for its inbox
    Address(AddressArgs),
    /// Print the id of the terminal that has a wake address
    Find(address::FindArgs),
    /// Write all terminals with their users, tags, addresses and opt-outs to a file; needs the scope admin, and is audited
    Export(export::ExportArgs),
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("owner").required(true))]
pub(super) struct OwnerArgs {
    /// The terminal id
    id: String,
    /// Allow only this user, and logins with the terminal's own credential or certificate
    ///
    /// The owner is the app's password user of this name. If there is none, it is the first user who logs in with this
    /// name. The same holds for owners set by an import.
    #[arg(long, value_name = "NAME", group = "owner")]
    user: Option<String>,
    /// Allow everyone who can log in to the app
    #[arg(long, group = "owner")]
    shared: bool,
    /// Clear the owner; the next user who logs in becomes the owner and receives the queued messages
    #[arg(long, group = "owner")]
    release: bool,
}

pub(super) async fn run(command: TerminalCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    match command {
        TerminalCommand::Register { from_file: Some(file), format, merge_tags, profile_columns, .. } => {
            registration::register_all(
                &file,
                FileOptions { format, merge_tags, profile_columns },
                client,
                out,
            )
            .await
        }
        TerminalCommand::Register { id, tags, add_tags, alias, merge_tags, profile, .. } => {
            let ProfileArgs { language, time_zone, quiet_hours } = profile.checked(client).await?;
            let id = id.unwrap_or_default();
            let tags = single_values(tags).map_err(Failure::Usage)?;
            let tag_lists = tag_lists(add_tags);
            let terminal = admin::NewTerminal {
                id,
                tags,
                alias,
                tag_lists,
                merge_tags,
                language,
                time_zone,
                quiet_hours,
            };
            register(terminal, client, out).await
        }
        TerminalCommand::Update { meant, tags, remove_tags, add_tags, drop_tags, alias, profile } => {
            let ProfileArgs { language, time_zone, quiet_hours } = profile.checked(client).await?;
            let request = admin::UpdateTerminalsRequest {
                app: client.app.clone(),
                audience: Some(to_audience(&meant)),
                set_tags: single_values(tags).map_err(Failure::Usage)?,
                remove_tags,
                add_values: tag_lists(add_tags),
                remove_values: tag_lists(drop_tags),
                language,
                time_zone,
                quiet_hours,
                alias,
            };
            update(request, client, out).await
        }
        TerminalCommand::Delete { meant: Some(meant), yes: false, .. } => {
            count_deletion(&meant, client, out).await
        }
        TerminalCommand::Delete { ids, meant, .. } => {
            let audience = meant.as_ref().map(to_audience);
            delete(admin::DeleteTerminalsRequest { app: client.app.clone(), ids, audience }, client, out)
                .await
        }
        TerminalCommand::Get { id } => get(id, client, out).await,
        TerminalCommand::List { meant, after, limit } => {
            list(meant.as_ref(), after, limit, client, out).await
        }
        TerminalCommand::Unregistered { after, limit } => unregistered(after, limit, client, out).await,
        TerminalCommand::Subscriptions { id } => subscriptions(id, client, out).await,
        TerminalCommand::Kick { id } => kick(id, client, out).await,
        TerminalCommand::Logout { id, alias, everything } => {
            log_out(admin::LogOutRequest { app: client.app.clone(), id, alias, everything }, client, out)
                .await
        }
        TerminalCommand::SignIn(args) => sign_in::sign_in(args, client, out).await,
        TerminalCommand::SignOut(args) => sign_in::sign_out(args, client, out).await,
        TerminalCommand::Renew(args) => sign_in::renew(args, client, out).await,
        TerminalCommand::Revoke { id } => revoke(id, client, out).await,
        TerminalCommand::Readmit { id } => readmit(id, client, out).await,
        TerminalCommand::Address(args) => address::run(args, client, out).await,
        TerminalCommand::Find(args) => address::find(args, client, out).await,
        TerminalCommand::Export(args) => export::run(args, client, out).await,
        TerminalCommand::Owner(args) => set_owner(args, client, out).await,
        TerminalCommand::Credential { id: Some(id), ttl, may, out: None, .. } => {
            credential(id, &CredentialOptions { ttl, may }, client, out).await
        }
        TerminalCommand::Credential { id: Some(id), ttl, may, out: Some(file), .. } => {
            let ids = [without_spaces(id).map_err(Failure::Usage)?];
            credentials(&ids, &file, &CredentialOptions { ttl, may }, client, out).await
        }
        TerminalCommand::Credential { ttl, may, from_file: Some(list), format, out: Some(file), .. } => {
            let ids = read_ids(&list, format, std::io::stdin());
            let ids = ids.map_err(|why| Failure::Refused(format!("{}: {why}", list.display())))?;
            credentials(&ids, &file, &CredentialOptions { ttl, may }, client, out).await
        }
        TerminalCommand::Credential { .. } => {
            Err(Failure::Usage("give a terminal id, or --from-file and --out".to_owned()))
        }
    }
}

async fn register(terminal: admin::NewTerminal, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(Feature::Profiles, &[("--merge-tags", terminal.merge_tags)], client).await?;
    if !terminal.tag_lists.is_empty() {
        level::require(Feature::ListTags, &[("--list-tag", true)], client).await?;
    }
    let id = terminal.id.clone();
    let request = admin::RegisterRequest { app: client.app.clone(), terminals: vec![terminal] };
    let answer = client.call(request, rpc!(terminals.register)).await?;
    warn(&answer.warnings);
    out.result(&json!({ "terminal": id, "registered": answer.registered, "updated": answer.updated }), || {
        let what = if answer.registered == 1 { "is registered" } else { "was already registered" };
        format!("terminal {id} {what}")
    })
}

async fn update(
    request: admin::UpdateTerminalsRequest,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    if !request.add_values.is_empty() || !request.remove_values.is_empty() {
        level::require(Feature::ListTags, &[("--add-tag or --drop-tag", true)], client).await?;
    }
    let admin::UpdateTerminalsResponse { changed, left, warnings } =
        client.call(request, rpc!(terminals.update)).await?;
    warn(&warnings);
    out.result(&json!({ "changed": changed, "left": left }), || match left {
        0 => format!("{changed} terminals are changed"),
        left => format!(
            "{changed} terminals are changed; {left} are unchanged, because they would have more than 64 tags"
        ),
    })
}

async fn delete(
    request: admin::DeleteTerminalsRequest,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let deleted = client.call(request, rpc!(terminals.delete)).await?.deleted;
    out.result(&json!({ "deleted": deleted }), || match deleted {
        1 => "1 terminal is deleted".to_owned(),
        _ => format!("{deleted} terminals are deleted"),
    })
}

/// Prints how many terminals a deletion by audience would delete.
async fn count_deletion(meant: &Audience, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = admin::DryRunRequest {
        app: client.app.clone(),
        audience: Some(to_audience(meant)),
        sample: 10,
        ..Default::default()
    };
    let admin::DryRunResponse { audience, sample, .. } = client.call(request, rpc!(pushes.dry_run)).await?;
    out.result(&json!({ "deleted": 0, "meant": audience, "sample": sample }), || {
        let sample = sample.join(", ");
        match audience {
            0 => "no terminal matches, so nothing would be deleted".to_owned(),
            1 => format!("1 terminal would be deleted, {sample}: add --yes"),
            _ => format!("{audience} terminals would be deleted, such as {sample}: add --yes"),
        }
    })
}

async fn kick(id: String, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = one(id.clone(), client);
    let was_online = client.call(request, rpc!(terminals.kick)).await?.was_online;
    out.result(&json!({ "terminal": id, "was_online": was_online }), || {
        format!("terminal {id} {}", if was_online { "is disconnected" } else { "was not connected" })
    })
}

async fn log_out(request: admin::LogOutRequest, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let id = request.id.clone();
    let taken = client.call(request, rpc!(terminals.log_out)).await?.taken;
    out.result(&json!({ "terminal": id, "taken": taken }), || {
        format!("terminal {id} is logged out and has no alias; pending pushes dropped: {taken}")
    })
}

async fn revoke(id: String, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = one(id.clone(), client);
    let until = client.call(request, rpc!(terminals.revoke)).await?.issued_until;
    out.result(&json!({ "terminal": id, "issued_until": until }), || {
        format!(
            "the credentials of terminal {id} issued until {} are revoked",
            time(until.saturating_mul(1_000))
        )
    })
}

async fn readmit(id: String, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = one(id.clone(), client);
    client.call(request, rpc!(terminals.readmit)).await?;
    out.result(&json!({ "terminal": id }), || {
        format!("terminal {id} may log in again with a password, a hook, or a JWT without iat")
    })
}

async fn set_owner(
    OwnerArgs { id, user, shared, release }: OwnerArgs,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let app = client.app.clone();
    let user = user.unwrap_or_default();
    let request = admin::SetOwnerRequest { app, id: id.clone(), user, shared, release };
    let what = if release { "has no owner until its next login" } else { "has its new owner" };
    client.call(request, rpc!(terminals.set_owner)).await?;
    out.result(&json!({ "terminal": id }), || format!("terminal {id} {what}"))
}

fn one(id: String, client: &Client) -> admin::GetTerminalRequest {
    admin::GetTerminalRequest { app: client.app.clone(), id, after: String::new() }
}
