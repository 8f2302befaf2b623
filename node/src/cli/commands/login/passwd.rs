//! `carillon login passwd`: imports, sets, removes and lists the password users of an app. Passwords are hashed here,
//! and never sent to the cluster.

use std::{fs::File, path::PathBuf};

use clap::Subcommand;
use cluster_grpc::admin;
use cluster_proto::login::USERS_PER_CHANGE_MAX;
use serde_json::json;

use super::read_line;
use crate::cli::{
    Failure,
    client::{Client, rpc},
    input::{files::named, format::Format, user_file, user_row::UserArgs},
    output::{Out, Table, note},
};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum PasswdCommand {
    /// Add or replace the users in a file, keeping their hashes; if the file has an error, nothing is changed
    ///
    /// A title or `sep=,` may precede the header of a CSV file. The columns id, _id, created, created_at and updated_at
    /// are ignored. Any other unknown column with a value fails the import, unless --ignore-column names it. `NULL` and
    /// `\N` mean no password or salt.
    ///
    /// Clear-text passwords are hashed with 10,000 rounds of PBKDF2-SHA512.
    Import {
        /// A mosquitto password file, or CSV or JSON with EMQX's fields user_id, password_hash, salt and is_superuser
        file: PathBuf,
        /// The format of the file, where `lines` means USER:HASH [default: detected]
        #[arg(long, value_name = "lines|csv|json")]
        format: Option<Format>,
        #[command(flatten)]
        hashes: UserArgs,
    },
    /// Add or replace one user, and disconnect the user's terminals
    ///
    /// The user keeps their ACL rules unless --rule or --clear-rules is given.
    Set {
        /// The user name
        name: String,
        /// A file with the password on one line; /dev/stdin reads it from a pipe
        #[arg(long, value_name = "FILE")]
        password_file: PathBuf,
        /// Exempt the user from all ACL rules
        #[arg(long)]
        superuser: bool,
        /// An ACL rule for this user, checked before the app's rules; may be repeated
        #[arg(long, value_name = "RULE", conflicts_with = "superuser")]
        rule: Vec<String>,
        /// Remove the user's ACL rules
        #[arg(long, conflicts_with = "rule")]
        clear_rules: bool,
    },
    /// Remove users, and disconnect their terminals
    Remove {
        /// The user names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    /// List the users by name; with --json, one per line
    List,
}

pub(super) async fn run(command: PasswdCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    match command {
        PasswdCommand::Import { file, format, hashes } => {
            let source = File::open(&file).map_err(|error| named(&file, &error))?;
            let users = user_file::read(source, format, &hashes);
            set(
                users.map_err(|why| Failure::Refused(format!("{}: {why}", file.display())))?,
                true,
                client,
                out,
            )
            .await
        }
        PasswdCommand::Set { name, password_file, superuser, rule, clear_rules } => {
            let hash = login::hash::of_password(read_line(&password_file)?.as_bytes());
            set(
                vec![admin::User { name, hash, is_superuser: superuser, rules: rule }],
                !clear_rules,
                client,
                out,
            )
            .await
        }
        PasswdCommand::Remove { names } => remove(&names, client, out).await,
        PasswdCommand::List => list(client, out).await,
    }
}

async fn set(
    users: Vec<admin::User>,
    keep_rules: bool,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let count = users.len();
    let changed = put(&users, keep_rules, client).await?;
    out.result(&json!({ "users": count, "changed": changed }), || {
        format!("users: {count}, new or changed: {changed}")
    })
}

/// Stores the users, and returns how many are new or changed. Set `keep_rules` if the source has no ACL rules, because
/// a user who lost their rules could gain access.
pub(in crate::cli) async fn put(
    users: &[admin::User],
    keep_rules: bool,
    client: &mut Client,
) -> Result<u64, Failure> {
    let (mut changed, mut has_step) = (0, true);
    for (done, users) in (0..).step_by(USERS_PER_CHANGE_MAX).zip(users.chunks(USERS_PER_CHANGE_MAX)) {
        let request = admin::SetUsersRequest {
            app: client.app.clone(),
            users: users.to_vec(),
            keep_rules,
            rules_only: false,
        };
        let answer = client.call(request, rpc!(logins.set_users)).await.inspect_err(|_| {
            if done > 0 {
                note(&format!("the first {done} users are stored; repeat the command to store the rest"));
            }
        })?;
        (changed, has_step) = (changed + answer.changed, answer.has_step);
    }
    if !has_step {
        note("no login step checks the users of this app yet: add one with `carillon login add passwd`");
    }
    Ok(changed)
}

async fn remove(names: &[String], client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut removed = 0;
    for names in names.chunks(USERS_PER_CHANGE_MAX) {
        let request = admin::RemoveUsersRequest { app: client.app.clone(), names: names.to_vec() };
        removed += client.call(request, rpc!(logins.remove_users)).await?.changed;
    }
    out.result(&json!({ "removed": removed }), || format!("users removed: {removed}"))?;
    match names.len() as u64 - removed {
        0 => Ok(()),
        unknown => Err(Failure::Refused(format!(
            "app {} has no user for {unknown} of these names: `carillon login passwd list` shows its users",
            client.app
        ))),
    }
}

/// Returns the page of users whose names come after `after`.
pub(in crate::cli) async fn page(
    after: String,
    client: &mut Client,
) -> Result<admin::ListUsersResponse, Failure> {
    let request = admin::ListUsersRequest { app: client.app.clone(), after, limit: 0 };
    client.call(request, rpc!(logins.list_users)).await
}

async fn list(client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut table = Table::new(&["NAME", "HASH", "RULES"]);
    let mut after = String::new();
    loop {
        let page = page(after, client).await?;
        let mut rows = Vec::new();
        for admin::User { name, hash, is_superuser, rules } in page.users {
            match (out.is_json(), is_superuser) {
                (true, _) => out.json(
                    &json!({ "name": name, "hash": hash, "is_superuser": is_superuser, "rules": rules }),
                )?,
                (false, true) => rows.push(vec![name, hash, "superuser".to_owned()]),
                (false, false) => rows.push(vec![name, hash, rules.join("; ")]),
            }
        }
        if !out.is_json() {
            out.rows(&mut table, &rows);
        }
        if page.next.is_empty() {
            return Ok(());
        }
        after = page.next;
    }
}
