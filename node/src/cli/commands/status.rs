//! The commands that act on an existing push: `carillon status`, `explain`, `cancel`, `hold` and `resume`.

use clap::{Args, ValueEnum};
use cluster_grpc::admin;
use cluster_proto::{Feature, campaign::PushLabel};
use serde::Serialize;

use super::{funnel, push_search};
use crate::cli::{
    Failure,
    client::{Client, args::ClientArgs, level, refused, rpc},
    output::{Out, push_status::PushStatus, time},
};

#[derive(Debug, Args)]
pub(super) struct HoldArgs {
    /// The id of the push
    pub push: u64,
    #[command(flatten)]
    pub shared: ClientArgs,
}

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// The id of the push
    #[arg(required_unless_present = "label")]
    pub push: Option<u64>,
    /// Show the combined status of all pushes with this label
    #[arg(long, value_name = "KEY=VALUE", conflicts_with_all = ["push", "watch", "terminals"])]
    pub label: Option<PushLabel>,
    /// Print every change until no terminal is pending
    #[arg(long, conflicts_with = "terminals")]
    pub watch: bool,
    /// Count each terminal or user once, and show the open rate
    #[arg(long, value_name = "WHAT", conflicts_with_all = ["watch", "terminals"])]
    pub by: Option<funnel::By>,
    /// List the terminals that are in this state or reported it, in order of registration
    #[arg(long, value_name = "STATE")]
    pub terminals: Option<TargetState>,
    /// Continue the list after this terminal
    #[arg(long, value_name = "ID", requires = "terminals")]
    pub after: Option<String>,
    /// Maximum number of terminals to list
    #[arg(long, value_name = "N", requires = "terminals")]
    pub limit: Option<u32>,
    #[command(flatten)]
    pub shared: ClientArgs,
}

#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    /// The id of the push
    pub push: u64,
    /// The terminal id, or #NUMBER for a deleted terminal, as lists print it
    ///
    /// Without it, the command shows which tags stand out among the terminals that lack the push.
    pub terminal: Option<String>,
    #[command(flatten)]
    pub shared: ClientArgs,
}

#[derive(Debug, Args)]
pub(super) struct CancelArgs {
    /// The id of the push
    #[arg(required_unless_present = "label")]
    pub push: Option<u64>,
    /// Recall all pushes with this label
    #[arg(long, value_name = "KEY=VALUE", conflicts_with_all = ["push", "wait"])]
    pub label: Option<PushLabel>,
    /// Print every change until no terminal is pending, at which point the counts are final
    ///
    /// A terminal with the push in flight stays pending until it acknowledges or disconnects, for about 10 seconds at
    /// most.
    #[arg(long)]
    pub wait: bool,
    /// Also send a silent wake through FCM and APNs, so that sleeping phones remove the notification
    #[arg(long)]
    pub wake: bool,
    #[command(flatten)]
    pub shared: ClientArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum TargetState {
    Pending,
    Delivered,
    Sent,
    Expired,
    Cancelled,
    Collapsed,
    Dropped,
    /// The terminal's application reported the push as displayed
    Displayed,
    /// The terminal's application reported the push as opened
    Opened,
    /// A push service accepted the terminal's wake
    Woken,
    /// The terminal could not be woken
    Unwakeable,
    /// The terminal was handed over to the fallback webhook
    HandedOver,
}

pub(super) async fn status(args: StatusArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    if let Some(by) = args.by {
        return funnel::show(args.push, args.label, by, client, out).await;
    }
    if let Some(label) = args.label {
        return push_search::campaign(&label, None, client, out).await;
    }
    let app = client.app.clone();
    let push = args.push.unwrap_or_default();
    if let Some(state) = args.terminals {
        let request = admin::ListTargetsRequest {
            push,
            app,
            state: to_proto(state) as i32,
            after: args.after.unwrap_or_default(),
            limit: args.limit.unwrap_or_default(),
        };
        return terminals(request, client, out).await;
    }
    let request = admin::StatusRequest { push, app };
    if args.watch {
        return watch(request, client, out).await;
    }
    let answer = client.call(request, rpc!(pushes.status)).await?;
    show(answer, out)
}

pub(super) async fn explain(args: ExplainArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let Some(terminal) = args.terminal else { return push_search::breakdown(args.push, client, out).await };
    let request = admin::ExplainRequest { push: args.push, app: client.app.clone(), terminal };
    let answer = client.call(request, rpc!(pushes.explain)).await?;
    let state = match answer.state() {
        admin::TargetState::Unspecified => None,
        state => Some(state.as_str_name().to_ascii_lowercase()),
    };
    let explained = Explained {
        push: answer.push,
        state,
        explanation: answer.explanation().as_str_name().to_ascii_lowercase().replace('_', "-"),
        words: answer.words,
        edge: Some(answer.edge).filter(|edge| *edge != 0),
        offline_since_ms: Some(answer.offline_since_ms).filter(|since| *since != 0),
        owed_before: answer.owed_before,
        language: answer.language,
        variant: answer.variant,
        release_at_ms: Some(answer.release_at_ms).filter(|at_ms| *at_ms != 0),
        quiet_until_ms: Some(answer.quiet_until_ms).filter(|until| *until != 0),
        revoked: answer.revoked,
        refusal: answer.refusal.map(Into::into),
        displayed: answer.displayed,
        opened: answer.opened,
        wake: answer.wake.map(|admin::WakeMark { mark, reason }| WakeMark { mark, reason }),
        handed_over: answer.handed_over,
        awaits_audience: answer.awaits_audience,
        expires_at_ms: answer.expires_at_ms,
        terminal: answer.terminal,
    };
    let text = explained.text();
    out.result(&explained, || text)
}

#[derive(Debug, Serialize)]
struct Explained {
    push: u64,
    terminal: String,
    /// `None` if the terminal is not in the audience.
    state: Option<String>,
    explanation: String,
    words: String,
    edge: Option<u64>,
    offline_since_ms: Option<u64>,
    owed_before: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    language: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    variant: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    release_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quiet_until_ms: Option<u64>,
    revoked: bool,
    refusal: Option<super::terminals::connections::LastRefusal>,
    displayed: bool,
    opened: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    wake: Option<WakeMark>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    handed_over: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    awaits_audience: bool,
    expires_at_ms: u64,
}

#[derive(Debug, Serialize)]
struct WakeMark {
    mark: String,
    reason: String,
}

impl Explained {
    fn text(&self) -> String {
        let absent = if self.awaits_audience { "audience not evaluated yet" } else { "not in the audience" };
        let state = self.state.as_deref().unwrap_or(absent);
        let mut text = format!("push {}, terminal {}: {state}\n{}", self.push, self.terminal, self.words);
        if let Some(since) = self.offline_since_ms {
            text += &format!("\nnot connected since {}", time(since));
        }
        if self.state.as_deref() == Some("pending") {
            text += &format!("\ndeliverable until {}", time(self.expires_at_ms));
        }
        text
    }
}

pub(super) async fn cancel(args: CancelArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(Feature::WakeOptions, &[("--wake", args.wake)], client).await?;
    if let Some(label) = args.label {
        return push_search::campaign(&label, Some(args.wake), client, out).await;
    }
    let push = args.push.unwrap_or_default();
    let request = admin::CancelRequest { push, app: client.app.clone(), wake: args.wake };
    let answer = client.call(request, rpc!(pushes.cancel)).await?;
    if args.wait {
        return watch(admin::StatusRequest { push, app: client.app.clone() }, client, out).await;
    }
    show(answer, out)
}

pub(super) async fn hold(args: HoldArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = admin::HoldRequest { push: args.push, app: client.app.clone() };
    let answer = client.call(request, rpc!(pushes.hold)).await?;
    show(answer, out)
}

/// This call is never retried, because each call may release another stage.
pub(super) async fn resume(args: HoldArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let request = admin::HoldRequest { push: args.push, app: client.app.clone() };
    let answer = client.call(request, rpc!(pushes.resume)).await?;
    show(answer, out)
}

/// Prints one line per change. If the stream breaks, for example at a leader change, it is reopened at another node.
async fn watch(request: admin::StatusRequest, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut last = None;
    loop {
        let mut stream = client.call(request.clone(), rpc!(pushes.watch)).await?;
        while let Ok(Some(now)) = stream.message().await {
            let waits_for_device = now.waits_for_device;
            let status = PushStatus::from(now);
            if last.as_ref() != Some(&status) {
                let line = status.line();
                out.result(&status, || line)?;
            }
            let settled = status.pending == 0 && !waits_for_device;
            last = Some(status);
            if settled {
                return Ok(());
            }
        }
        client.broken();
    }
}

async fn terminals(
    request: admin::ListTargetsRequest,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let push = request.push;
    let mut stream = client.call(request, rpc!(pushes.list_targets)).await?;
    let mut are_first = true;
    out.frame(&format!(r#"{{"push":{push},"terminals":["#));
    while let Some(page) = stream.message().await.map_err(|status| refused(&status))? {
        if out.is_json() {
            out.items(&page.ids, std::mem::take(&mut are_first))?;
        } else {
            out.text(&page.ids.join("\n"));
        }
    }
    out.frame("]}\n");
    Ok(())
}

fn to_proto(state: TargetState) -> admin::TargetState {
    match state {
        TargetState::Pending => admin::TargetState::Pending,
        TargetState::Delivered => admin::TargetState::Delivered,
        TargetState::Sent => admin::TargetState::Sent,
        TargetState::Expired => admin::TargetState::Expired,
        TargetState::Cancelled => admin::TargetState::Cancelled,
        TargetState::Collapsed => admin::TargetState::Collapsed,
        TargetState::Dropped => admin::TargetState::Dropped,
        TargetState::Displayed => admin::TargetState::Displayed,
        TargetState::Opened => admin::TargetState::Opened,
        TargetState::Woken => admin::TargetState::Woken,
        TargetState::Unwakeable => admin::TargetState::Unwakeable,
        TargetState::HandedOver => admin::TargetState::HandedOver,
    }
}

fn show(answer: admin::StatusResponse, out: &mut Out) -> Result<(), Failure> {
    let status = PushStatus::from(answer);
    let text = status.table();
    out.result(&status, || text)
}
