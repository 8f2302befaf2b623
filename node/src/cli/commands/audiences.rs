//! `carillon audience`: saves audience expressions under names, which pushes refer to as `saved:NAME`.

use clap::Subcommand;
use cluster_grpc::admin;
use cluster_proto::Audience;
use fabric_core::audience::{self, Text};
use serde_json::{Value, json};

use crate::cli::{
    Failure,
    client::{Client, rpc},
    output::{Out, table},
};

#[derive(Debug, Subcommand)]
pub(super) enum AudienceCommand {
    /// Save or replace an expression for use as saved:NAME; each push evaluates it again
    Save {
        /// The name: 1 to 64 characters of a-z, 0-9, '-', '_' and '.'
        name: String,
        /// An expression as for `carillon push --to`, without the terms topic, online, offline and saved
        #[arg(value_parser = audience::parse)]
        audience: Audience,
    },
    /// List the saved audiences
    List,
    /// Remove a saved audience
    #[command(visible_alias = "delete")]
    Remove {
        /// The name of the audience
        name: String,
    },
}

/// Converts a parsed audience to the expression that a request carries.
pub(super) fn to_audience(audience: &Audience) -> admin::Audience {
    admin::Audience { of: Some(admin::audience::Of::Expression(Text(audience).to_string())) }
}

pub(super) async fn run(command: AudienceCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let app = client.app.clone();
    match command {
        AudienceCommand::Save { name, audience } => {
            let request = admin::SaveAudienceRequest { app, name, audience: Some(to_audience(&audience)) };
            let saved = client.call(request, rpc!(audiences.save)).await?;
            out.result(&as_json(&saved), || format!("saved:{} is {}", saved.name, saved.expression))
        }
        AudienceCommand::List => list(client, out).await,
        AudienceCommand::Remove { name } => {
            let request = admin::RemoveAudienceRequest { app, name: name.clone() };
            client.call(request, rpc!(audiences.remove)).await?;
            out.result(&json!({ "name": name }), || format!("saved:{name} is removed"))
        }
    }
}

async fn list(client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut all = Vec::new();
    let mut after = Some(String::new());
    while let Some(after_this) = after {
        let request = admin::ListAudiencesRequest { app: client.app.clone(), after: after_this };
        let page = client.call(request, rpc!(audiences.list)).await?;
        all.extend(page.audiences);
        after = Some(page.next).filter(|next| !next.is_empty());
    }
    out.result(&json!({ "audiences": all.iter().map(as_json).collect::<Vec<_>>() }), || {
        let rows: Vec<_> =
            all.iter().map(|saved| vec![saved.name.clone(), saved.expression.clone()]).collect();
        table(&["NAME", "AUDIENCE"], &rows)
    })
}

fn as_json(saved: &admin::SavedAudience) -> Value {
    json!({ "name": saved.name, "expression": saved.expression })
}
