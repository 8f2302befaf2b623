//! `carillon opt-out`: manages the lists of terminals and aliases that receive no pushes, or none of a category.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, level, rpc},
    output::{Out, note, table},
};

#[derive(Debug, Subcommand)]
pub(super) enum OptOutCommand {
    /// Add terminals or aliases to the opt-out list
    ///
    /// Pushes that go out from now on are dropped for them, except pushes to subscribers and pushes with
    /// --ignore-opt-out.
    Add(Change),
    /// Remove terminals or aliases from the list, so that they receive pushes again
    Remove(Change),
    /// Print the opt-out list
    List(ListName),
}

#[derive(Debug, Args)]
pub(super) struct Change {
    #[command(flatten)]
    names: Names,
    #[command(flatten)]
    list: ListName,
}

#[derive(Debug, Args)]
pub(super) struct ListName {
    /// Use the list of this category, such as marketing, instead of the list for all pushes
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    category: Option<String>,
}

impl ListName {
    /// Fails if the cluster is too old, and would use the general list instead.
    async fn checked(self, client: &mut Client) -> Result<String, Failure> {
        level::require(Feature::UserPushOptions, &[("--category", self.category.is_some())], client).await?;
        Ok(self.category.unwrap_or_default())
    }
}

#[derive(Debug, Args)]
#[group(required = true)]
pub(super) struct Names {
    /// Terminal ids, which need not be registered
    ids: Vec<String>,
    /// An alias, which covers every terminal that has it now or later; may be repeated
    #[arg(long = "alias", visible_alias = "user", value_name = "NAME")]
    aliases: Vec<String>,
}

pub(super) async fn run(command: OptOutCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let (change, is_out) = match command {
        OptOutCommand::Add(change) => (change, true),
        OptOutCommand::Remove(change) => (change, false),
        OptOutCommand::List(name) => return list(name, client, out).await,
    };
    let Names { ids, aliases } = change.names;
    let category = change.list.checked(client).await?;
    let of = if category.is_empty() { String::new() } else { format!(" of {category}") };
    let request = admin::OptOutRequest { app: client.app.clone(), ids, aliases, category };
    let answer = if is_out {
        client.call(request, rpc!(audiences.opt_out)).await?
    } else {
        client.call(request, rpc!(audiences.opt_in)).await?
    };
    let changed = answer.changed;
    let done = if is_out { "added to" } else { "removed from" };
    out.result(&json!({ "changed": changed }), || format!("{done} the opt-out list{of}: {changed}"))
}

async fn list(name: ListName, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let category = name.checked(client).await?;
    let mut categories = BTreeMap::new();
    let mut ids = Vec::new();
    let mut aliases = Vec::new();
    let mut after = Some(String::new());
    while let Some(after_this) = after {
        let request = admin::ListOptOutsRequest {
            app: client.app.clone(),
            after: after_this,
            category: category.clone(),
        };
        let page = client.call(request, rpc!(audiences.list_opt_outs)).await?;
        categories.extend(page.categories);
        ids.extend(page.ids);
        aliases.extend(page.aliases);
        after = Some(page.next).filter(|next| !next.is_empty());
    }
    let mut json = json!({ "ids": ids, "aliases": aliases });
    if category.is_empty() && !categories.is_empty() {
        json["categories"] = json!(categories);
        if out.is_for_people() {
            let lists: Vec<_> = categories.iter().map(|(name, len)| format!("{name} ({len})")).collect();
            note(&format!("--category shows the other lists: {}", lists.join(", ")));
        }
    }
    if out.is_csv() {
        let entries =
            ids.iter().map(|id| ("terminal", id)).chain(aliases.iter().map(|alias| ("alias", alias)));
        let mut rows =
            entries.map(|(kind, name)| json!({ "kind": kind, "name": name, "category": category }));
        return rows.try_for_each(|row| out.json(&row));
    }
    out.result(&json, || {
        let rows = |kind: &str, names: &[String]| -> Vec<_> {
            names.iter().map(|name| vec![kind.to_owned(), name.clone()]).collect()
        };
        table(&["KIND", "NAME"], &[rows("terminal", &ids), rows("alias", &aliases)].concat())
    })
}
