//! `carillon bridge`: adds, lists, changes and removes the MQTT bridges between an app and other brokers.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cluster_grpc::admin;
use cluster_proto::bridge::Protocol;
use serde_json::{Value, json};

use super::login::read_line;
use crate::cli::{
    Failure,
    client::{Client, rpc},
    input::files,
    output::{Out, table},
};

#[derive(Debug, Subcommand)]
pub(super) enum BridgeCommand {
    /// Add a bridge between the app and another broker; one edge runs it, and another takes over if that edge fails
    Add(Box<AddArgs>),
    /// Change how a bridge connects to the other broker; its waiting messages are kept
    Update(Box<UpdateArgs>),
    /// List the bridges and their state
    List,
    /// Remove a bridge, and discard the messages that it has not forwarded yet
    Remove {
        /// The name of the bridge
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct AddArgs {
    /// The name of the bridge: 1 to 64 characters of a-z, 0-9, '-', '_' and '.'
    name: String,
    /// The other broker: `mqtts://HOST[:PORT]` or `mqtt://HOST[:PORT]`
    url: String,
    /// Forward these topics in both directions; may be repeated
    #[arg(long, value_name = "FILTER", required_unless_present_any = ["inward", "outward"])]
    both: Vec<String>,
    /// Forward these topics only from the other broker to Carillon; may be repeated
    #[arg(long = "in", value_name = "FILTER")]
    inward: Vec<String>,
    /// Forward these topics only from Carillon to the other broker; may be repeated
    #[arg(long = "out", value_name = "FILTER")]
    outward: Vec<String>,
    /// The bridge's client id at the other broker [default: a generated id]
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The user name at the other broker; the user must be allowed to publish and subscribe to the bridge's topics
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// A file with the password at the other broker, on one line
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Trust these CAs, or the broker's own certificate, instead of the system's CAs (PEM)
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// An X.509 version 3 client certificate and its unencrypted key, in one file (PEM)
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Allow a URL without TLS even if the broker is on another machine
    #[arg(long)]
    allow_clear: bool,
    /// The MQTT version to use with the other broker [default: 5]
    ///
    /// 3.1.1 sets mosquitto's bridge bit, and 3.1.1-plain is for brokers that do not support that bit.
    #[arg(long, value_name = "VERSION", value_parser = Protocol::ALL.map(Protocol::name))]
    protocol: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    /// The name of the bridge
    name: String,
    /// The other broker's new address; a bridge that has a password also needs --password-file
    #[arg(long, value_name = "URL", required_unless_present_any = ["user", "password_file", "trust", "identity"])]
    url: Option<String>,
    /// The user name at the other broker
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// A file with the password at the other broker, on one line
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Trust only these CAs, or the broker's own certificate (PEM)
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// An X.509 version 3 client certificate and its unencrypted key, in one file (PEM)
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Allow a URL without TLS even if the broker is on another machine
    #[arg(long)]
    allow_clear: bool,
}

pub(super) async fn run(command: BridgeCommand, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let answer = match command {
        BridgeCommand::Add(args) => {
            let request = args.read(client.app.clone())?;
            let name = request.name.clone();
            let is_v5 = request.protocol.is_empty();
            let answer = client.call(request, rpc!(bridges.add)).await?;
            if !is_v5 && answer.bridges.iter().flat_map(|it| &it.bridge).all(|it| it.protocol.is_empty()) {
                return Err(Failure::Refused(format!(
                    "the cluster's release does not support --protocol, and has added the bridge with MQTT 5: run \
                     `carillon bridge remove {name}`, and upgrade the cluster"
                )));
            }
            answer
        }
        BridgeCommand::Update(args) => client.call(args.read()?, rpc!(bridges.update)).await?,
        BridgeCommand::List => client.call(admin::ListBridgesRequest {}, rpc!(bridges.list)).await?,
        BridgeCommand::Remove { name } => {
            client.call(admin::RemoveBridgeRequest { name }, rpc!(bridges.remove)).await?
        }
    };
    out.result(&json!({ "bridges": answer.bridges.iter().map(as_json).collect::<Vec<_>>() }), || {
        let rows: Vec<_> = answer.bridges.iter().map(row).collect();
        match rows.is_empty() {
            true => "there are no bridges".to_owned(),
            false => {
                let table =
                    table(&["NAME", "APP", "URL", "IN", "OUT", "EDGE", "WAITING", "REFUSED", "STATE"], &rows);
                let losses = answer.bridges.iter().flat_map(|status| &status.losses);
                losses.fold(table, |text, loss| {
                    format!("{}\n- {}\n  to do: {}", text.trim_end(), loss_sentence(loss), loss.advice)
                })
            }
        }
    })
}

pub(super) fn loss_sentence(admin::BridgeLoss { bridge, what, count, .. }: &admin::BridgeLoss) -> String {
    format!("Bridge {bridge:?}: {what}: {count}.")
}

impl AddArgs {
    fn read(self, app: String) -> Result<admin::Bridge, Failure> {
        Ok(admin::Bridge {
            name: self.name,
            app,
            url: self.url,
            inward: [&self.both[..], &self.inward].concat(),
            outward: [self.both, self.outward].concat(),
            client_id: self.client_id.unwrap_or_default(),
            user: self.user.unwrap_or_default(),
            password: self.password_file.as_deref().map(read_line).transpose()?.unwrap_or_default(),
            trust: self.trust.as_deref().map(files::read_pem).transpose()?.unwrap_or_default(),
            identity: self
                .identity
                .as_deref()
                .map(net::pem::text)
                .transpose()
                .map_err(std::io::Error::other)?
                .unwrap_or_default(),
            allow_clear: self.allow_clear,
            protocol: self.protocol.filter(|name| name != Protocol::V5.name()).unwrap_or_default(),
        })
    }
}

impl UpdateArgs {
    fn read(self) -> Result<admin::UpdateBridgeRequest, Failure> {
        Ok(admin::UpdateBridgeRequest {
            name: self.name,
            url: self.url,
            user: self.user,
            password: self.password_file.as_deref().map(read_line).transpose()?,
            trust: self.trust.as_deref().map(files::read_pem).transpose()?,
            identity: self
                .identity
                .as_deref()
                .map(net::pem::text)
                .transpose()
                .map_err(std::io::Error::other)?,
            allow_clear: self.allow_clear,
        })
    }
}

fn as_json(status: &admin::BridgeStatus) -> Value {
    let admin::Bridge { name, app, url, inward, outward, client_id, user, protocol, .. } =
        status.bridge.clone().unwrap_or_default();
    let loss =
        |it: &admin::BridgeLoss| json!({ "kind": it.kind, "count": it.count, "last_at_ms": it.last_at_ms });
    json!({
        "name": name, "app": app, "url": url, "inward": inward, "outward": outward, "client_id": client_id, "user": user,
        "edge": Some(status.edge).filter(|edge| *edge > 0), "connected": status.connected, "trouble": status.trouble,
        "passed_inward": status.passed_inward, "passed_outward": status.passed_outward, "refused": status.refused,
        "waiting": status.waiting, "protocol": if protocol.is_empty() { Protocol::V5.name() } else { &protocol },
        "losses": status.losses.iter().map(loss).collect::<Vec<_>>(),
    })
}

fn row(status: &admin::BridgeStatus) -> Vec<String> {
    let admin::Bridge { name, app, url, inward, outward, .. } = status.bridge.clone().unwrap_or_default();
    let passed = |filters: Vec<String>, count| {
        if filters.is_empty() { String::new() } else { format!("{} ({count})", filters.join(" ")) }
    };
    vec![
        name,
        app,
        url,
        passed(inward, status.passed_inward),
        passed(outward, status.passed_outward),
        if status.edge > 0 { status.edge.to_string() } else { String::new() },
        status.waiting.to_string(),
        status.refused.to_string(),
        if status.connected { "connected".to_owned() } else { status.trouble.clone() },
    ]
}
