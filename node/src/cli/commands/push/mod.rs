//! `carillon push`: sends one push, counts its audience in a dry run, or sends a batch from a file.

mod batch;
mod options;
mod platform;
mod texts;

use std::path::PathBuf;

use clap::Args;
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde::Serialize;
use serde_json::json;

use self::options::PushOptions;
use crate::cli::{
    Failure,
    client::{Client, args::ClientArgs, level, rpc},
    output::{Out, warn},
};

/// How many terminal ids a dry run prints.
const SAMPLE: u32 = 10;

#[derive(Debug, Args)]
pub(super) struct PushArgs {
    #[command(flatten)]
    options: PushOptions,
    /// Do not push: print the current size of the audience and a sample of its terminals
    #[arg(long, conflicts_with = "batch")]
    dry_run: bool,
    /// Send many pushes from a file of JSON objects, or from standard input with -
    ///
    /// The objects stand one per line or in an array. Their keys are the names of this command's options, as in
    /// {"to": "all", "topic": "news", "payload": "hi"}. --dry-run and --payload-file have no key.
    /// An object may also be a request of the HTTP API.
    #[arg(long, value_name = "F|-", conflicts_with_all = PushOptions::ids())]
    batch: Option<PathBuf>,
    #[command(flatten)]
    pub shared: ClientArgs,
}

pub(super) async fn run(args: PushArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    if let Some(path) = &args.batch {
        return batch::push(path, client, out).await;
    }
    if args.dry_run {
        return dry_run(args.options, client, out).await;
    }
    let request = args.options.into_request(&client.app)?;
    level::check_pushes([&request], client).await?;
    let key = request.idempotency_key.clone();
    let may_wait = request.wait_for_device;
    let answer = client.call(request, rpc!(pushes.push)).await.map_err(|failure| match failure {
        Failure::Unknown(why) => Failure::Unknown(format!(
            "{why}\nThe push was accepted either once or not at all. To retry safely, repeat the command with \
             --idempotency-key {key}"
        )),
        other => other,
    })?;
    warn(&answer.warnings);
    let json = Pushed {
        push: answer.push,
        audience: answer.audience,
        repeated: answer.repeated,
        online_only: answer.online_only,
        unknown: &answer.unknown,
    };
    out.result(&json, || {
        let known = if answer.repeated { " (it was accepted before)" } else { "" };
        let s = if answer.audience == 1 { "" } else { "s" };
        let push = answer.push;
        if may_wait && answer.audience == 0 {
            return format!("push {push} is accepted for the user's next device{known}");
        }
        let only =
            if answer.online_only { "; terminals that are not connected will not receive it" } else { "" };
        format!(
            "push {push} is accepted for {} terminal{s}{known}{only}{}",
            answer.audience,
            left_out(&answer.unknown)
        )
    })
}

async fn dry_run(args: PushOptions, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    level::require(Feature::UserPushOptions, &[("--category", args.category.is_some())], client).await?;
    let mut request = admin::DryRunRequest {
        app: client.app.clone(),
        audience: args.to.clone(),
        topic: args.topic.clone().unwrap_or_default(),
        sample: SAMPLE,
        category: args.category.clone().unwrap_or_default(),
        refuse_unknown: args.refuse_unknown,
        skip_unknown: args.skip_unknown,
        template: None,
    };
    if args.template {
        request.template = Some(admin::PushRequest { audience: None, ..args.into_request(&client.app)? });
        level::check_pushes(&request.template, client).await?;
    }
    let admin::DryRunResponse {
        audience,
        sample,
        unknown,
        opted_out,
        warnings,
        capped,
        caps,
        capped_without_device,
    } = client.call(request, rpc!(pushes.dry_run)).await?;
    warn(&warnings);
    out.result(
        &json!({ "audience": audience, "sample": sample, "unknown": unknown, "opted_out": opted_out, "capped": capped, "capped_without_device": capped_without_device }),
        || {
            let s = if audience == 1 { "" } else { "s" };
            let named: String = sample.iter().map(|id| format!("\n  {id}")).collect();
            let more = if audience > sample.len() as u64 { "\n  …" } else { "" };
            let out = if opted_out > 0 { format!("\nopted out: {opted_out} of them") } else { String::new() };
            let caps = match capped_without_device {
                _ if caps.is_empty() => caps,
                0 => format!("\ncapped by {caps}: {capped} of them"),
                users => format!("\ncapped by {caps}: {capped} of them, and users without a device: {users}"),
            };
            format!(
                "dry run: the push would go to {audience} terminal{s}{named}{more}{out}{caps}{}",
                left_out(&unknown)
            )
        },
    )
}

/// Returns an extra line that lists the unregistered terminals, if there are any.
fn left_out(unknown: &[String]) -> String {
    if unknown.is_empty() {
        String::new()
    } else {
        format!("\nnot registered, and left out: {}", unknown.join(", "))
    }
}

#[derive(Serialize)]
struct Pushed<'a> {
    push: u64,
    audience: u64,
    repeated: bool,
    online_only: bool,
    unknown: &'a [String],
}
