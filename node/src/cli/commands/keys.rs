//! `carillon key`: lists, rotates and retires the keys that sign API tokens and terminal credentials.

use clap::Subcommand;
use cluster_grpc::admin;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, rpc},
    output::{Out, table, time},
};

#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// List the keys that verify tokens and credentials
    List,
    /// Start signing with a new key; existing tokens and credentials stay valid. Takes a few seconds
    Rotate,
    /// Remove a key permanently: all tokens and credentials that it signed become invalid, and their terminals are
    /// disconnected
    Retire {
        /// The id of the key
        id: String,
        /// Retire the key; without this option, the command only reports what would become invalid
        #[arg(long)]
        confirm: bool,
    },
}

pub(super) async fn run(command: KeyCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let answer = match command {
        KeyCommand::List => client.call(admin::ListKeysRequest {}, rpc!(access.list_keys)).await?,
        KeyCommand::Rotate => client.call(admin::RotateKeyRequest {}, rpc!(access.rotate_key)).await?,
        KeyCommand::Retire { id, confirm } => {
            let request = admin::RetireKeyRequest { id, confirm };
            client.call(request, rpc!(access.retire_key)).await?
        }
    };
    out.result(&json!({ "keys": answer.keys.iter().map(json).collect::<Vec<_>>() }), || {
        let rows: Vec<_> = answer.keys.iter().map(row).collect();
        table(&["ID", "STATE", "SIGNS FROM", "UNTIL", "REMOVED"], &rows)
    })
}

fn json(key: &admin::Key) -> serde_json::Value {
    let admin::Key { id, state, signs_from_ms, signs_until_ms, expires_at_ms } = key;
    json!({
        "id": id, "state": state,
        "signs_from_ms": signs_from_ms, "signs_until_ms": signs_until_ms, "expires_at_ms": expires_at_ms,
    })
}

fn row(key: &admin::Key) -> Vec<String> {
    let when = |ms| if ms == 0 { "-".to_owned() } else { time(ms) };
    let times = [key.signs_from_ms, key.signs_until_ms, key.expires_at_ms].map(when);
    [key.id.clone(), key.state.clone()].into_iter().chain(times).collect()
}
