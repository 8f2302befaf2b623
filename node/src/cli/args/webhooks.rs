//! The arguments of `carillon webhook`.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum WebhookCommand {
    /// Sets it, or sets it anew: the place in the stream and the secret stay
    Set {
        /// https://HOST/PATH
        url: String,
        /// Signs what is posted: whsec_ and base64, or @FILE; without it, a new one is made for a new webhook, and shown
        #[arg(long, value_name = "SECRET", env = "CARILLON_WEBHOOK_SECRET", hide_env_values = true)]
        secret: Option<String>,
        /// Make a new secret in any case, and show it
        #[arg(long, conflicts_with = "secret")]
        new_secret: bool,
        /// Name the terminals; without it, sets of their numbers
        #[arg(long)]
        expand: bool,
        /// Only this state; may be repeated
        #[arg(long = "state", value_name = "STATE")]
        states: Vec<String>,
        /// Begin at a cursor of `carillon receipts` or `carillon events`
        #[arg(long, value_name = "CURSOR")]
        from: Option<String>,
    },
    /// Where it posts to, and how that goes
    Show,
    /// Removes it
    Remove,
}
