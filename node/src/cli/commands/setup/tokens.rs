//! `carillon join-token`: creates, lists and revokes the tokens with which machines join.

use std::time::Duration;

use clap::Subcommand;
use cluster_grpc::admin;
use net::join_token::JoinToken;
use serde::Serialize;
use serde_json::json;

use super::shell_word;
use crate::{
    cli::{
        Failure,
        client::{Client, rpc},
        output::{Out, table, time},
    },
    config::{API_PORT, parse_duration},
};

#[derive(Debug, Subcommand)]
pub(in crate::cli::commands) enum JoinTokenCommand {
    /// Create a token, and print the `carillon join` command for the new machine
    ///
    /// Without --edge, whoever has the token can become a control node, which may do everything in the cluster.
    Create {
        /// Admit only edges
        #[arg(long)]
        edge: bool,
        /// How long the token is valid
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
        ttl: Duration,
        /// How many machines may join with the token
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        uses: u32,
    },
    /// List the tokens that have neither expired nor been revoked
    List,
    /// Revoke a token; nodes that have joined with it stay in the cluster
    Revoke {
        /// The id of the token, or the token itself
        id: String,
    },
}

/// A new token, with the command that uses it.
#[derive(Debug, Serialize)]
pub(super) struct Invitation {
    token: String,
    token_id: String,
    expires: u64,
    uses: u32,
    address: String,
    command: String,
}

pub(in crate::cli::commands) async fn run(
    command: JoinTokenCommand,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    match command {
        JoinTokenCommand::Create { edge, ttl, uses } => {
            let role = if edge { "edge" } else { "control" }.to_owned();
            let request = admin::CreateJoinTokenRequest { role, ttl_s: ttl.as_secs().max(1), uses };
            let invitation = Invitation::create(request, client).await?;
            out.result(&invitation, || invitation.text())
        }
        JoinTokenCommand::List => {
            let tokens =
                client.call(admin::ListJoinTokensRequest {}, rpc!(joins.list_join_tokens)).await?.tokens;
            out.result(&json!({ "tokens": tokens.iter().map(to_json).collect::<Vec<_>>() }), || {
                table(&["ID", "ROLE", "USED", "VALID UNTIL"], &tokens.iter().map(to_row).collect::<Vec<_>>())
            })
        }
        JoinTokenCommand::Revoke { id } => {
            let id = id.parse::<JoinToken>().map_or(id, |token| token.id());
            let token =
                client.call(admin::RevokeJoinTokenRequest { id }, rpc!(joins.revoke_join_token)).await?;
            out.result(&to_json(&token), || format!("the join token {} is revoked", token.id))
        }
    }
}

impl Invitation {
    pub(super) async fn create(
        request: admin::CreateJoinTokenRequest,
        client: &mut Client,
    ) -> Result<Self, Failure> {
        let created = client.call(request, rpc!(joins.create_join_token)).await?;
        let details = created.details.unwrap_or_default();
        let address = created.control_api.into_iter().next().unwrap_or_else(|| "ADDR".to_owned());
        let short = shell_word(address.strip_suffix(&format!(":{API_PORT}")).unwrap_or(&address));
        let edge = if details.role == "edge" { " --edge" } else { "" };
        Ok(Self {
            command: format!("carillon join {short} {}{edge} --host HOST", created.token),
            token: created.token,
            token_id: details.id,
            expires: details.expires,
            uses: details.uses,
            address,
        })
    }

    pub(super) fn text(&self) -> String {
        let machines =
            if self.uses == 1 { "one machine".to_owned() } else { format!("{} machines", self.uses) };
        format!(
            "To add a machine, run this there, with its own name or address as HOST:\n\n  {}\n\n\
             The token is a secret. It admits {machines} until {}.",
            self.command,
            time(self.expires.saturating_mul(1_000))
        )
    }
}

fn to_json(token: &admin::JoinToken) -> serde_json::Value {
    json!({ "id": token.id, "role": token.role, "used": token.used, "uses": token.uses, "expires": token.expires })
}

fn to_row(token: &admin::JoinToken) -> Vec<String> {
    let used = format!("{} of {}", token.used, token.uses);
    vec![token.id.clone(), token.role.clone(), used, time(token.expires.saturating_mul(1_000))]
}
