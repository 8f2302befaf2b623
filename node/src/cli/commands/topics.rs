//! `carillon retained` and `carillon subscribers`: list an app's retained messages and subscriptions by topic.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;
use cluster_grpc::admin;
use serde_json::{Value, json};

use crate::cli::{
    Failure,
    client::{Client, args::ClientArgs, rpc},
    output::{Out, Table, note, time},
};

/// The longest page that the API returns.
const PAGE_LEN: u32 = 1_000;

#[derive(Debug, Args)]
pub(super) struct RetainedArgs {
    /// A topic or a topic filter
    #[arg(default_value = "#")]
    filter: String,
    /// Include whole payloads, in base64; needs the scope push
    #[arg(long)]
    payloads: bool,
    /// Maximum number of messages to list; 0 lists all
    #[arg(long, value_name = "N", default_value_t = 100, default_value_if("csv", "true", "0"))]
    limit: u32,
    #[command(flatten)]
    pub shared: ClientArgs,
}

#[derive(Debug, Args)]
pub(super) struct SubscribersArgs {
    /// A topic, or a filter for the subscriptions that match any of its topics [default: all subscriptions]
    topic: Option<String>,
    /// Maximum number of subscriptions to list; 0 lists all
    #[arg(long, value_name = "N", default_value_t = 100, default_value_if("csv", "true", "0"))]
    limit: u32,
    #[command(flatten)]
    pub shared: ClientArgs,
}

pub(super) async fn retained(args: RetainedArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let RetainedArgs { filter, payloads, limit, .. } = args;
    let row = |admin::ListedRetained { topic, qos, size, expires_at_ms, preview, payload, .. }| {
        let expires_at_ms = Some(expires_at_ms).filter(|at_ms| *at_ms > 0);
        let payload = payloads.then(|| STANDARD.encode(payload));
        let item = json!({
            "topic": topic, "qos": qos, "size": size, "expires_at_ms": expires_at_ms, "preview": preview,
            "payload": payload,
        });
        let expires = expires_at_ms.map_or_else(|| "never".to_owned(), time);
        (item, vec![topic, qos.to_string(), size.to_string(), expires, payload.unwrap_or(preview)])
    };
    let read = async |after, limit| {
        let app = client.app.clone();
        let request = admin::ListRetainedRequest { app, filter: filter.clone(), after, limit, payloads };
        let page = client.call(request, rpc!(topics.list_retained)).await?;
        Ok((page.messages.into_iter().map(row).collect(), page.next))
    };
    print_pages(out, "messages", &["TOPIC", "QOS", "BYTES", "EXPIRES", "PAYLOAD"], limit, read).await
}

pub(super) async fn subscribers(
    args: SubscribersArgs,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let topic = args.topic.unwrap_or_default();
    let row = |admin::ListedSubscriber { terminal, filter, qos, registered }| {
        let item = json!({ "filter": filter, "terminal": terminal, "qos": qos, "registered": registered });
        (item, vec![filter, terminal, qos.to_string()])
    };
    let mut unlisted = Vec::new();
    let read = async |after, limit| {
        let request =
            admin::ListSubscribersRequest { app: client.app.clone(), topic: topic.clone(), after, limit };
        let page = client.call(request, rpc!(topics.list_subscribers)).await?;
        unlisted = page.unlisted_edges;
        Ok((page.subscribers.into_iter().map(row).collect(), page.next))
    };
    print_pages(out, "subscribers", &["FILTER", "TERMINAL", "QOS"], args.limit, read).await?;
    for node in unlisted {
        note(&format!(
            "node {node} also has QoS 0 subscribers without a persistent session, which are not listed"
        ));
    }
    Ok(())
}

/// The items of a page, each as JSON and as the cells of a table, and the cursor of the next page.
type Page = (Vec<(Value, Vec<String>)>, String);

/// Prints up to `limit` items. `read` takes a cursor and the length of a page.
async fn print_pages(
    out: &mut Out,
    member: &str,
    head: &[&str],
    limit: u32,
    mut read: impl AsyncFnMut(String, u32) -> Result<Page, Failure>,
) -> Result<(), Failure> {
    let limit = if limit == 0 { u32::MAX } else { limit };
    let (mut page, mut next) = read(String::new(), limit.min(PAGE_LEN)).await?;
    let (mut table, mut listed) = (Table::new(head), 0);
    out.frame(&format!(r#"{{"{member}":["#));
    loop {
        let (items, rows): (Vec<_>, Vec<_>) = page.into_iter().unzip();
        if out.is_json() {
            out.items(&items, listed == 0)?;
        } else if !rows.is_empty() || next.is_empty() {
            // An empty first page would print the headings before the columns' widths are known.
            out.rows(&mut table, &rows);
        }
        listed += items.len() as u32;
        if next.is_empty() || listed >= limit {
            break;
        }
        (page, next) = read(next, (limit - listed).min(PAGE_LEN)).await?;
    }
    out.frame("]}\n");
    if !next.is_empty() && out.is_for_people() {
        note("there may be more: narrow the search, or list all with --limit 0");
    }
    Ok(())
}
