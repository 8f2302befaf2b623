//! `carillon campaigns`: lists the labels of an app's pushes with their totals.

use clap::Args;
use cluster_grpc::admin;
use serde_json::{Value, json};

use super::push_search;
use crate::cli::{
    Failure,
    client::{Client, args::ClientArgs, rpc},
    output::{Out, Table, note, push_status::PushStatus, time},
};

const PAGE_LEN: usize = 100;

#[derive(Debug, Args)]
pub(super) struct CampaignsArgs {
    /// Only labels with this key, such as campaign
    #[arg(long, value_name = "KEY")]
    label_key: Option<String>,
    /// Continue an earlier list with the campaigns whose newest push is older than this one
    #[arg(long, value_name = "PUSH")]
    before: Option<u64>,
    /// Number of campaigns to list; 0 lists all, which is the default with --csv
    ///
    /// Campaigns with the same newest push are listed together, even beyond this number.
    #[arg(long, value_name = "N", default_value_t = 100, default_value_if("csv", "true", "0"))]
    limit: usize,
    #[command(flatten)]
    pub shared: ClientArgs,
}

pub(super) async fn list(args: CampaignsArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut request = admin::ListCampaignsRequest {
        app: client.app.clone(),
        key: args.label_key.unwrap_or_default(),
        before: args.before.unwrap_or_default(),
        limit: 0,
    };
    let mut table = Table::new(&[
        "CAMPAIGN",
        "PUSHES",
        "AUDIENCE",
        "DELIVERED",
        "OPENED",
        "PENDING",
        "NEWEST",
        "DUE",
        "SENDER",
        "TO",
        "TEXT",
    ]);
    let mut left = if args.limit == 0 { usize::MAX } else { args.limit };
    while left > 0 {
        request.limit = left.min(PAGE_LEN) as u32;
        let admin::CampaignsPage { campaigns, next } =
            client.call(request.clone(), rpc!(archive.campaigns)).await?;
        (request.before, left) = (next, left.saturating_sub(campaigns.len()));
        if out.is_json() {
            campaigns.into_iter().try_for_each(|campaign| out.json(&as_json(campaign)))?;
        } else if !campaigns.is_empty() || next == 0 {
            out.rows(&mut table, &campaigns.into_iter().map(row).collect::<Vec<_>>());
        }
        if next == 0 {
            return Ok(());
        }
    }
    note(&format!(
        "there may be more: continue with --before {}, or list all with --limit 0",
        request.before
    ));
    Ok(())
}

fn as_json(admin::ListedCampaign { label, totals, newest }: admin::ListedCampaign) -> Value {
    let admin::CampaignStatus { pushes, unsettled, status, purged_pushes } = totals.unwrap_or_default();
    let status = push_search::sums_json(&status.unwrap_or_default().into());
    let newest = newest.map(push_search::as_json);
    json!({ "label": label, "pushes": pushes, "purged_pushes": purged_pushes, "unsettled": unsettled, "status": status, "newest": newest })
}

fn row(admin::ListedCampaign { label, totals, newest }: admin::ListedCampaign) -> Vec<String> {
    let totals = totals.unwrap_or_default();
    let sums = totals.status.unwrap_or_default();
    let admin::StatusResponse { delivered, opened, pending, accepted_at_ms, .. } = sums;
    let mut row = vec![label, totals.pushes.to_string(), PushStatus::from(sums).audience()];
    row.extend([delivered, opened, pending].map(|count| count.to_string()));
    row.push(time(accepted_at_ms));
    row.extend(push_search::summary(&newest.unwrap_or_default()));
    row
}
