//! A second app, whose terminals log in with tokens of another issuer. They have the ids of terminals of the first app,
//! and subscribe to all of its topics.

use std::{fs, net::SocketAddrV4, sync::Arc};

use anyhow::Result;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::hmac;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{
    intruder::Attempt,
    subscriber::Subscriber,
    user::{STAYS, User, addresses, log_in},
};
use crate::{
    evidence::Key,
    terminal::{
        CHAT, KEPT, OUTSIDE, WILLS,
        connection::{Connection, Incoming, Login, Message},
    },
    world::World,
};
use harness::cluster::{Cluster, Node, READY_LIMIT, wait_until};

pub(super) const APP: &str = "second";
/// The only topic to which its terminals may publish.
pub(super) const JOBS: &str = "jobs";
const SECRET: &str = "the secret of the issuer of the second app";
const STEP: &str = "login add jwt --name second --user-prefix second- --require fleet=chaos --user-claim account \
                    --terminal mqtt:client-id --register --tag round --relabel --secret-file";
const FLEET: &str = "chaos";
/// The user name of every CONNECT. Only the claim `account` tells users apart.
const USER_NAME: &str = "second-device";
const OWNER: &str = "owner";
const TERMINALS: [&str; 2] = ["terminal-1", "terminal-2"];
/// The terminal whose tag changes with each probe.
const RELABELLED: &str = "relabelled";
/// No push of the first app has such a key.
const FIRST_KEY: u64 = 1 << 48;

/// Returns when the terminals have subscribed, with the logins that must be refused from then on.
pub(super) async fn start(
    cluster: &Cluster,
    world: &Arc<World>,
    tasks: &mut JoinSet<()>,
) -> Result<Vec<Attempt>> {
    let shared = [CHAT, OUTSIDE, WILLS, "news/#", &format!("{KEPT}/#")].map(str::to_owned);
    configure(cluster, &shared).await?;
    for node in &cluster.nodes {
        log_in(node, "intruder", &user("intruder", FLEET, 0)).await?;
    }
    for id in TERMINALS {
        world.evidence().features.second_received.entry(id).or_default();
        let subscriber = Subscriber {
            id,
            users: vec![user(OWNER, FLEET, 0)],
            addresses: addresses(cluster),
            filters: [&shared[..], &[format!("users/{OWNER}")]].concat(),
            stays: STAYS,
            received: |record, id| record.second_received.entry(id).or_default(),
        };
        subscriber.start(world, tasks).await?;
    }
    let id = TERMINALS[0];
    Ok(vec![
        Attempt {
            what: "another account as a terminal of the second app",
            id,
            user: user("intruder", FLEET, 0),
        },
        Attempt { what: "a token without the required claim", id, user: user(OWNER, "another", 0) },
    ])
}

async fn configure(cluster: &Cluster, filters: &[String]) -> Result<()> {
    let file = cluster.dir().join("second-secret");
    fs::write(&file, SECRET)?;
    cluster.command(&["app", "create", APP]).await?;
    cluster.command(&["app", "update", APP, "--denied-publish", "drop"]).await?;
    let filters = filters.iter().map(String::as_str).chain(["users/{user}", JOBS]);
    let mut rules: Vec<_> = filters.map(|filter| format!("allow subscribe {filter}")).collect();
    rules.push(format!("allow publish {JOBS}"));
    command(cluster, ["login", "rules", "set"].into_iter().chain(rules.iter().map(String::as_str))).await?;
    command(cluster, STEP.split(' ').chain([&*file.to_string_lossy()])).await.map(drop)
}

pub(super) fn connect(id: &str, address: SocketAddrV4) -> Connection {
    user(OWNER, FLEET, 0).connect(id, address)
}

/// A login must change its terminal's tag. Then all terminals get a push, on a topic that the first app uses too.
pub(super) async fn probe(cluster: &Cluster, world: &World, round: u64) -> Result<()> {
    let node = &cluster.nodes[round as usize % cluster.nodes.len()];
    log_in(node, RELABELLED, &user(OWNER, FLEET, round)).await?;
    let tagged = format!("tag:round={round} and not tag:round={}", round - 1);
    let listed = command(cluster, ["terminal", "list", "--where", &tagged]).await?;
    world
        .evidence()
        .features
        .stale_tags
        .extend((listed["terminals"][0]["id"] != RELABELLED).then_some(round));
    publish_denied(node, round).await?;
    let key = Key(FIRST_KEY + round);
    world.evidence().features.second_pushes.insert(key);
    let payload = String::from_utf8(key.payload())?;
    let to = if round % 2 == 1 { "topic" } else { "all" };
    command(cluster, ["push", "--to", to, "--topic", CHAT, "--payload", &payload]).await.map(drop)
}

/// The app drops what its rules forbid, so MQTT 3.1.1 gets a PUBACK. A terminal that receives the message is reported.
async fn publish_denied(node: &Node, round: u64) -> Result<()> {
    let User(name, token) = user(OWNER, FLEET, round);
    let id = RELABELLED.to_owned();
    let address = node.at(node.ports.mqtt);
    let login = Login { id, token: Some(token), address, persistent: true, will: None };
    let message = Message { topic: CHAT.to_owned(), payload: Key(FIRST_KEY - 1).payload(), retain: false };
    wait_until("a forbidden PUBLISH is acknowledged", READY_LIMIT, async || {
        let mut connection = Connection::v4_as(name, &login);
        connection.publish(message.clone())?;
        while let Ok(incoming) = connection.next().await {
            if matches!(incoming, Incoming::Published) {
                return Ok(Some(()));
            }
        }
        Ok(None)
    })
    .await
}

async fn command<'a>(cluster: &Cluster, arguments: impl IntoIterator<Item = &'a str>) -> Result<Value> {
    let arguments: Vec<_> = arguments.into_iter().chain(["--app", APP]).collect();
    cluster.command(&arguments).await
}

/// The token has no dates, because clocks jump.
fn user(account: &str, fleet: &str, round: u64) -> User {
    let parts = [json!({ "alg": "HS256" }), json!({ "account": account, "fleet": fleet, "round": round })];
    let message = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), message.as_bytes());
    User(USER_NAME, format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}
