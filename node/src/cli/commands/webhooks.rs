//! `carillon webhook`: sets, shows and removes an app's webhook for receipts, events or fallbacks.

use clap::Subcommand;
use cluster_grpc::admin;
use cluster_proto::receipts::Feed;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, rpc},
    input::files,
    output::{Out, note, time},
};

#[derive(Debug, Subcommand)]
pub(super) enum WebhookCommand {
    /// Create or update the webhook; an update keeps the stream position and the secret
    Set {
        /// The URL to post to, such as `https://HOST/PATH`
        url: String,
        /// The signing secret: whsec_ followed by base64, or @FILE
        ///
        /// Without it, a new webhook gets a generated secret, which is printed once.
        #[arg(long, value_name = "SECRET", env = "CARILLON_WEBHOOK_SECRET", hide_env_values = true)]
        secret: Option<String>,
        /// Generate and print a new secret, even if the webhook already has one
        #[arg(long, conflicts_with = "secret")]
        new_secret: bool,
        /// Post terminal ids instead of sets of terminal numbers
        #[arg(long)]
        expand: bool,
        /// Post only receipts of this delivery state; may be repeated
        #[arg(long = "state", value_name = "STATE")]
        states: Vec<String>,
        /// Start from this cursor of `carillon receipts` or `carillon events`
        #[arg(long, value_name = "CURSOR")]
        from: Option<String>,
    },
    /// Show the webhook's URL, lag and recent failures
    Show,
    /// Remove the webhook
    Remove,
}

pub(super) async fn run(
    (command, events, fallback): (WebhookCommand, bool, bool),
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let feed = match (events, fallback) {
        (false, false) => Feed::Receipts,
        (true, false) => Feed::Events,
        (false, true) => Feed::Fallback,
        // Clap misses the conflict if the subcommand stands between the two.
        (true, true) => return Err(Failure::Usage("give only one of --events and --fallback".to_owned())),
    };
    let app = client.app.clone();
    match command {
        WebhookCommand::Set { url, secret, new_secret, expand, states, from } => {
            let secret = secret.filter(|secret| !secret.is_empty()).map(read_secret).transpose()?;
            let secret = secret.unwrap_or_default();
            let cursor = from.unwrap_or_default();
            let request = admin::SetWebhookRequest { app, url, secret, expand, states, cursor, new_secret };
            // This call is not retried: a second response would not contain the secret that the first call generated.
            let answer = match feed {
                Feed::Receipts => client.call(request, rpc!(apps.set_webhook)).await?,
                Feed::Events => client.call(request, rpc!(events.set_webhook)).await?,
                Feed::Fallback => client.call(request, rpc!(fallbacks.set_webhook)).await?,
            };
            show_set(answer, out)
        }
        WebhookCommand::Show => {
            let request = admin::WebhookRequest { app };
            let webhook = match feed {
                Feed::Receipts => client.call(request, rpc!(apps.get_webhook)).await?,
                Feed::Events => client.call(request, rpc!(events.get_webhook)).await?,
                Feed::Fallback => client.call(request, rpc!(fallbacks.get_webhook)).await?,
            };
            out.result(&as_json(&webhook), || text(&webhook, feed))
        }
        WebhookCommand::Remove => {
            let request = admin::WebhookRequest { app };
            let answer = match feed {
                Feed::Receipts => client.call(request, rpc!(apps.remove_webhook)).await?,
                Feed::Events => client.call(request, rpc!(events.remove_webhook)).await?,
                Feed::Fallback => client.call(request, rpc!(fallbacks.remove_webhook)).await?,
            };
            let was_set = answer.was_set;
            out.result(&json!({ "was_set": was_set }), || {
                if was_set { "the webhook is removed" } else { "there was no webhook" }.to_owned()
            })
        }
    }
}

fn show_set(answer: admin::SetWebhookResponse, out: &mut Out) -> Result<(), Failure> {
    let admin::SetWebhookResponse { secret, old_secret_until_ms } = answer;
    let shown = Some(&secret).filter(|secret| !secret.is_empty());
    let json = json!({ "secret": shown, "old_secret_until_ms": old_secret_until_ms });
    out.result(&json, || match shown {
        Some(secret) => secret.clone(),
        None => "the webhook is set".to_owned(),
    })?;
    if shown.is_some() && !out.is_json() {
        note("the webhook is set; its secret is printed above, and will not be shown again");
    }
    if old_secret_until_ms > 0 && !out.is_json() {
        note(&signed_twice(old_secret_until_ms));
    }
    Ok(())
}

fn as_json(webhook: &admin::Webhook) -> serde_json::Value {
    json!({
        "app": webhook.app,
        "url": webhook.url,
        "expand": webhook.expand,
        "states": webhook.states,
        "cursor": webhook.cursor,
        "lag_ms": webhook.lag_ms,
        "last_error": webhook.last_error,
        "failures": webhook.failures,
        "next_attempt_ms": webhook.next_attempt_ms,
        "gone": webhook.gone,
        "set_at_ms": webhook.set_at_ms,
        "old_secret_until_ms": webhook.old_secret_until_ms,
        "skipped": webhook.skipped,
        "last_skipped": webhook.last_skipped,
        "last_skipped_at_ms": webhook.last_skipped_at_ms,
    })
}

fn text(webhook: &admin::Webhook, feed: Feed) -> String {
    let what = if webhook.expand { "ids of terminals" } else { "sets of terminal numbers" };
    let states = if webhook.states.is_empty() { "every state".to_owned() } else { webhook.states.join(", ") };
    let what = if feed == Feed::Receipts { format!("{what}, {states}") } else { feed.to_string() };
    let mut text = format!("{}\n{what}; set {}", webhook.url, time(webhook.set_at_ms));
    text += &match (webhook.gone, webhook.lag_ms) {
        (true, _) => {
            "\nthe receiver responded with 410: nothing is posted until the webhook is set again".to_owned()
        }
        (false, 0) => "\nthe receiver is up to date".to_owned(),
        (false, lag_ms) => format!("\nthe receiver is {:.1} s behind", lag_ms as f64 / 1_000.0),
    };
    if webhook.failures > 0 {
        let n = webhook.failures;
        let why = &webhook.last_error;
        let at = time(webhook.next_attempt_ms);
        text += &format!("\n{n} attempts failed, the last with: {why}; the next attempt is at {at}");
    }
    if webhook.skipped > 0 {
        let n = webhook.skipped;
        let last = &webhook.last_skipped;
        let at = time(webhook.last_skipped_at_ms);
        let what = if feed == Feed::Fallback {
            "pushes whose items were discarded after 30 days"
        } else {
            "skipped as too large for the receiver"
        };
        text += &format!("\n{what}: {n}; the last, at {at}, was {last}");
    }
    if webhook.old_secret_until_ms > 0 {
        text += &format!("\n{}", signed_twice(webhook.old_secret_until_ms));
    }
    text + &format!("\ncommitted cursor {}", webhook.cursor)
}

fn signed_twice(until_ms: u64) -> String {
    format!("posts are also signed with the old secret until {}", time(until_ms))
}

/// Returns the secret as given, or reads it from `@FILE`.
fn read_secret(text: String) -> Result<String, Failure> {
    match text.strip_prefix('@') {
        Some(path) => Ok(files::read_secret(std::path::Path::new(path))?),
        None => Ok(text),
    }
}
