//! `carillon status --by`: prints the funnel of a push or campaign.

use clap::ValueEnum;
use cluster_grpc::admin;
use cluster_proto::campaign::PushLabel;
use serde::Serialize;

use crate::cli::{
    Failure,
    client::{Client, rpc},
    output::{Out, table},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum By {
    /// Terminals
    Terminal,
    /// Users: aliases, and terminals without one
    User,
    /// Terminals, by the language of their text
    Language,
    /// Terminals, by how they were reached
    Channel,
    /// Terminals, by the variant of their user
    Variant,
}

#[derive(Debug, Serialize)]
struct Funnel {
    by: &'static str,
    pushes: u64,
    unknown_audiences: u64,
    purged_pushes: u64,
    /// The languages, channels or variants, and then the total.
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    name: String,
    /// `None` while no audience is evaluated.
    audience: Option<u64>,
    delivered: u64,
    sent: u64,
    pending: u64,
    expired: u64,
    dropped: u64,
    cancelled: u64,
    collapsed: u64,
    displayed: u64,
    opened: u64,
    open_rate: Option<f64>,
}

pub(super) async fn show(
    push: Option<u64>,
    label: Option<PushLabel>,
    by: By,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let by = match by {
        By::Terminal => "terminal",
        By::User => "user",
        By::Language => "language",
        By::Channel => "channel",
        By::Variant => "variant",
    };
    let request = admin::FunnelRequest {
        app: client.app.clone(),
        push: push.unwrap_or_default(),
        label: label.map(|label| label.to_string()).unwrap_or_default(),
        by: by.to_owned(),
    };
    let admin::FunnelResponse { total, mut rows, pushes, unknown_audiences, purged_pushes } =
        client.call(request, rpc!(archive.funnel)).await?;
    rows.push(admin::FunnelRow { name: "total".to_owned(), ..total.unwrap_or_default() });
    let rows = rows
        .into_iter()
        .map(|row| Row::new(row, unknown_audiences == 0 || unknown_audiences < pushes))
        .collect();
    let funnel = Funnel { by, pushes, unknown_audiences, purged_pushes, rows };
    out.result(&funnel, || funnel.text())
}

impl Funnel {
    fn text(&self) -> String {
        let by = format!("BY {}", self.by.to_ascii_uppercase());
        let head = [
            by.as_str(),
            "AUDIENCE",
            "PENDING",
            "SENT",
            "MISSED",
            "DELIVERED",
            "DISPLAYED",
            "OPENED",
            "OPEN RATE",
        ];
        let table = table(&head, &self.rows.iter().map(Row::cells).collect::<Vec<_>>());
        let table = match (self.purged_pushes, self.by) {
            (0, _) => table,
            (purged, "user") => format!(
                "{}\npushes that are left out, because only their totals are kept: {purged}",
                table.trim_end()
            ),
            (purged, _) => format!(
                "{}\npushes that add their own counts, because only their totals are kept: {purged}",
                table.trim_end()
            ),
        };
        match self.unknown_audiences {
            0 => table,
            unknown => format!(
                "{}\npushes whose audience is not evaluated yet: {unknown} of {}",
                table.trim_end(),
                self.pushes
            ),
        }
    }
}

impl Row {
    fn new(row: admin::FunnelRow, is_audience_known: bool) -> Self {
        Self {
            name: row.name,
            audience: is_audience_known.then_some(row.audience),
            delivered: row.delivered,
            sent: row.sent,
            pending: row.pending,
            expired: row.expired,
            dropped: row.dropped,
            cancelled: row.cancelled,
            collapsed: row.collapsed,
            displayed: row.displayed,
            opened: row.opened,
            open_rate: row.open_rate,
        }
    }

    fn cells(&self) -> Vec<String> {
        let missed = self.expired + self.dropped + self.cancelled + self.collapsed;
        let counts = [self.pending, self.sent, missed, self.delivered, self.displayed, self.opened];
        let audience = self.audience.map_or_else(|| "unknown".to_owned(), |count| count.to_string());
        let mut cells = vec![self.name.clone(), audience];
        cells.extend(counts.map(|count| count.to_string()));
        cells.push(self.open_rate.map_or_else(|| "-".to_owned(), |rate| format!("{:.1} %", 100.0 * rate)));
        cells
    }
}
