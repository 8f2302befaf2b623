//! `carillon fallback`: sets an app's fallback budget, pauses its posts, and decides on held fallbacks.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde_json::{Value, json};

use crate::{
    cli::{
        Failure,
        client::{Client, level, rpc},
        output::{Out, table, time},
    },
    config::{parse_duration, print_duration},
};

#[derive(Debug, Subcommand)]
pub(super) enum FallbackCommand {
    /// Show the settings, the items that wait, and the fallbacks that a restore has held
    Show,
    /// Change the budget, or the wait after an outage
    Set(SetArgs),
    /// Stop posting, and keep the items
    Pause,
    /// Post the kept items, except those whose terminals were reached meanwhile
    Resume,
    /// Discard the items that wait to be posted; a pause stays in force
    Discard,
    /// Let held fallbacks continue: terminals that are not known to have the push are handed over
    SendHeld(HeldArgs),
    /// End held fallbacks; the pushes themselves are still delivered
    DiscardHeld(HeldArgs),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub(super) struct SetArgs {
    /// Post at most this many items in each period; further items wait
    #[arg(long, value_name = "ITEMS", requires = "per", group = "change")]
    budget: Option<u64>,
    /// The budget's period, such as 1h or 1d
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "budget")]
    per: Option<Duration>,
    /// Remove the budget
    #[arg(long, conflicts_with_all = ["budget", "per"], group = "change")]
    no_budget: bool,
    /// How long deadlines wait for reconnects after an outage or the loss of an edge: 0s to 15m
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, group = "change")]
    outage_wait: Option<Duration>,
    /// Return to the default wait, which is each push's --fallback-after, but from 1m to 5m
    #[arg(long, conflicts_with = "outage_wait", group = "change")]
    default_outage_wait: bool,
}

#[derive(Debug, Args)]
pub(super) struct HeldArgs {
    /// The ids of the pushes
    #[arg(value_name = "PUSH", required_unless_present = "all")]
    pushes: Vec<u64>,
    /// Select all held fallbacks of the app
    #[arg(long, conflicts_with = "pushes")]
    all: bool,
}

pub(super) async fn run(command: FallbackCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(Feature::FallbackControl, &[("`carillon fallback`", true)], client).await?;
    let app = client.app.clone();
    let which = admin::FallbackRequest { app: app.clone() };
    let state = match command {
        FallbackCommand::Show => client.call(which, rpc!(fallbacks.get)).await?,
        FallbackCommand::Set(args) => client.call(args.request(app), rpc!(fallbacks.update)).await?,
        FallbackCommand::Pause => client.call(which, rpc!(fallbacks.pause)).await?,
        FallbackCommand::Resume => client.call(which, rpc!(fallbacks.resume)).await?,
        FallbackCommand::Discard => {
            let items = client.call(which, rpc!(fallbacks.discard)).await?.items;
            return out.result(&json!({ "items": items }), || format!("discarded items: {items}"));
        }
        FallbackCommand::SendHeld(HeldArgs { pushes, all }) => {
            let request = admin::HeldFallbacksRequest { app, pushes, all };
            let pushes = client.call(request, rpc!(fallbacks.send_held)).await?.pushes;
            return out
                .result(&json!({ "pushes": pushes }), || format!("held fallbacks that continue: {pushes}"));
        }
        FallbackCommand::DiscardHeld(HeldArgs { pushes, all }) => {
            let request = admin::HeldFallbacksRequest { app, pushes, all };
            let pushes = client.call(request, rpc!(fallbacks.discard_held)).await?.pushes;
            return out
                .result(&json!({ "pushes": pushes }), || format!("discarded held fallbacks: {pushes}"));
        }
    };
    out.result(&as_json(&state), || text(&state))
}

impl SetArgs {
    fn request(&self, app: String) -> admin::UpdateFallbackRequest {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let budget =
            self.budget.zip(self.per).map(|(items, per)| admin::FallbackBudget { items, period_ms: ms(per) });
        admin::UpdateFallbackRequest {
            app,
            budget,
            remove_budget: self.no_budget,
            outage_wait_ms: self.outage_wait.map(ms),
            reset_outage_wait: self.default_outage_wait,
        }
    }
}

fn as_json(state: &admin::FallbackState) -> Value {
    let held = |held: &admin::HeldFallback| {
        json!({
            "push": held.push, "accepted_at_ms": held.accepted_at_ms, "expires_at_ms": held.expires_at_ms,
            "audience": held.audience, "delivered": held.delivered,
        })
    };
    json!({
        "app": state.app,
        "budget": state.budget.map(|budget| json!({ "items": budget.items, "period_ms": budget.period_ms })),
        "outage_wait_ms": state.outage_wait_ms,
        "budget_used": state.budget_used,
        "period_ends_at_ms": state.period_ends_at_ms,
        "paused_at_ms": state.paused_at_ms,
        "waiting": state.waiting,
        "more_waiting": state.more_waiting,
        "discarded_items": state.discarded_items,
        "discarded_pushes": state.discarded_pushes,
        "held": state.held.iter().map(held).collect::<Value>(),
    })
}

fn text(state: &admin::FallbackState) -> String {
    let span = |ms| print_duration(Duration::from_millis(ms));
    let mut budget = state
        .budget
        .map_or_else(|| "none".to_owned(), |it| format!("{} items per {}", it.items, span(it.period_ms)));
    if state.period_ends_at_ms > 0 {
        budget += &format!("; {} used until {}", state.budget_used, time(state.period_ends_at_ms));
    }
    let paused =
        if state.paused_at_ms > 0 { format!("since {}", time(state.paused_at_ms)) } else { "no".to_owned() };
    let wait = state
        .outage_wait_ms
        .map_or_else(|| "each push's --fallback-after, but from 1m to 5m".to_owned(), span);
    let more = if state.more_waiting { " or more" } else { "" };
    let mut text = format!(
        "budget: {budget}\npaused: {paused}\nwait after an outage: {wait}\nwaiting items: {}{more}\n\
         discarded items: {}\ndiscarded held fallbacks: {}",
        state.waiting, state.discarded_items, state.discarded_pushes
    );
    if !state.held.is_empty() {
        let row = |held: &admin::HeldFallback| {
            let delivered = format!("{} of {}", held.delivered, held.audience);
            vec![held.push.to_string(), time(held.accepted_at_ms), delivered, time(held.expires_at_ms)]
        };
        let rows: Vec<_> = state.held.iter().map(row).collect();
        text += &format!(
            "\n\nHeld, because receipts may have been lost; run `carillon fallback send-held` or `discard-held`:\n{}",
            table(&["PUSH", "ACCEPTED", "DELIVERED TO", "EXPIRES"], &rows).trim_end()
        );
    }
    text
}
