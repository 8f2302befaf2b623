//! `carillon login rules`: sets, shows and clears the ACL rules of an app.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use cluster_grpc::admin;
use fabric_core::mqtt::rules;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, rpc},
    input::files,
    output::{Out, note},
};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum RulesCommand {
    /// Replace the app's ACL rules
    ///
    /// The first matching rule decides, and anything that no rule matches is denied. Connected terminals lose the
    /// subscriptions that the new rules deny.
    Set {
        /// A rule: allow or deny, then publish, subscribe or all, then a topic filter
        ///
        /// The filter may contain {terminal}, {user}, {alias} and {tag:KEY}.
        #[arg(value_name = "RULE", required_unless_present = "file")]
        rules: Vec<String>,
        /// Read the rules from a file, one per line; a line that begins with # is a comment
        #[arg(long, value_name = "FILE", conflicts_with = "rules")]
        file: Option<PathBuf>,
    },
    /// Print the app's ACL rules, in the format that `set --file` reads
    Show,
    /// Remove all ACL rules of the app, which allows every topic except $SYS
    Clear,
}

pub(super) async fn run(command: RulesCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let app = client.app.clone();
    let rules = match command {
        RulesCommand::Set { file: Some(file), .. } => Some(read(&file)?),
        RulesCommand::Set { rules, .. } => Some(rules),
        RulesCommand::Clear => Some(Vec::new()),
        RulesCommand::Show => None,
    };
    let admin::TopicRules { app, rules } = match rules {
        Some(rules) => client.call(admin::TopicRules { app, rules }, rpc!(logins.set_rules)).await?,
        None => client.call(admin::GetRulesRequest { app }, rpc!(logins.get_rules)).await?,
    };
    if rules.is_empty() && !out.is_json() {
        note(&format!("app {app} has no ACL rules: every topic except $SYS is allowed"));
        return Ok(());
    }
    out.result(&json!({ "app": app, "rules": rules }), || rules.join("\n"))
}

fn read(file: &Path) -> Result<Vec<String>, Failure> {
    let wrong = |why: String| Failure::Refused(format!("{}: {why}", file.display()));
    let mut all = Vec::new();
    for (number, line) in (1..).zip(files::read_text(file)?.lines().map(str::trim)) {
        if !line.is_empty() && !line.starts_with('#') {
            rules::parse(line).map_err(|why| wrong(format!("line {number}: {why}")))?;
            all.push(line.to_owned());
        }
    }
    match all.is_empty() {
        true => Err(wrong(
            "the file contains no rule; to allow everything, run `carillon login rules clear`".to_owned(),
        )),
        false => Ok(all),
    }
}
