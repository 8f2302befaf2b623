//! `carillon users`: lists an app's aliases, each with its number of devices.

use clap::Args;
use cluster_grpc::admin;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, args::ClientArgs, rpc},
    output::{Out, Table, note},
};

/// The longest page that the API returns.
const PAGE_LEN: u32 = 1_000;

#[derive(Debug, Args)]
pub(super) struct UsersArgs {
    /// List only the users whose alias begins with this
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Continue the list after this alias
    #[arg(long, value_name = "ALIAS")]
    after: Option<String>,
    /// Maximum number of users to list; 0 lists all
    #[arg(long, value_name = "N", default_value_t = 100, default_value_if("csv", "true", "0"))]
    limit: u32,
    /// Also list the users who have a record and no device
    #[arg(long)]
    with_records: bool,
    #[command(flatten)]
    pub shared: ClientArgs,
}

pub(super) async fn list(args: UsersArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let limit = if args.limit == 0 { u32::MAX } else { args.limit };
    let mut request = admin::ListAliasesRequest {
        app: client.app.clone(),
        prefix: args.prefix.unwrap_or_default(),
        after: args.after.unwrap_or_default(),
        limit: limit.min(PAGE_LEN),
        with_records: args.with_records,
    };
    let mut page = client.call(request.clone(), rpc!(terminals.list_aliases)).await?;
    let (mut table, mut listed) = (Table::new(&["USER", "DEVICES"]), 0);
    out.frame(r#"{"users":["#);
    loop {
        let users = page.aliases.iter();
        if out.is_json() {
            let items: Vec<_> =
                users.map(|user| json!({ "alias": user.alias, "devices": user.devices })).collect();
            out.items(&items, listed == 0)?;
        } else {
            let rows: Vec<_> = users.map(|user| vec![user.alias.clone(), user.devices.to_string()]).collect();
            out.rows(&mut table, &rows);
        }
        listed += page.aliases.len() as u32;
        if page.next.is_empty() || listed >= limit {
            break;
        }
        (request.after, request.limit) = (page.next, (limit - listed).min(PAGE_LEN));
        page = client.call(request.clone(), rpc!(terminals.list_aliases)).await?;
    }
    out.frame("]}\n");
    if !page.next.is_empty() && out.is_for_people() {
        note(&format!(
            "there may be more: continue with --after {:?}, or list all with --limit 0",
            page.next
        ));
    }
    Ok(())
}
