//! Bootstraps a cluster: initialises the control group, creates the default app, and installs the first signing key.

use std::{collections::BTreeSet, time::Duration};

use cluster_proto::{
    Feature, Level, NodeId,
    access::{TTL_MAX_S, TokenRow},
    audit::{Act, Actor, Shelf},
    command::Quotas,
    credential::{AUDIENCE_API, ApiClaims, Scope, SigningKey},
    link::NodeAddresses,
};
use control::ControlHandle;
use futures_util::future::try_join_all;
use net::tokens::{self, Revoked};
use raft_store::{Command, CommandBody, ControlGroup, MachineClock as _, SystemClock};
use tables::{Applied, Tables};
use tonic::Status;

use super::newcomers::check_api;
use crate::{
    reason::Reason,
    services::{
        access::issue,
        validate::{APP_DEFAULT, invalid},
    },
    status,
};

/// A new cluster takes some tenths of a second for it.
const RAISED_WITHIN: Duration = Duration::from_secs(2);
/// How long bootstrapping waits for the first election.
const FIRST_LEADER_WITHIN: Duration = Duration::from_secs(5);
/// The first admin token tends to stay behind in terminals and files. It is for issuing the lasting ones.
pub(super) const FIRST_TOKEN_TTL_S: u64 = 24 * 3_600;
/// Between two attempts to bootstrap a cluster.
const FOUND_PAUSE: Duration = Duration::from_millis(50);
const FOUND_WITHIN: Duration = Duration::from_secs(15);

/// Who bootstraps a cluster, and the lifetime of the admin token that is returned.
pub(crate) struct Founder {
    pub actor: Actor,
    pub token_ttl_s: u64,
}

impl Founder {
    /// This node, unasked.
    pub(crate) fn own(control: &ControlHandle, token_ttl_s: u64) -> Self {
        Self {
            actor: Actor { name: format!("node {}", control.group().own().0), ..Actor::default() },
            token_ttl_s,
        }
    }
}

/// Bootstraps a cluster of `nodes`, once: the group, the default app, the first signing key. Returns an admin token.
///
/// May be repeated until it has answered: what an earlier try left undone is done then. The rest of the work is the
/// leader's, which need not be this node: then the answer is UNAVAILABLE, and a repeated call finds the leader.
pub(crate) async fn found(
    control: &ControlHandle,
    nodes: Vec<(NodeId, NodeAddresses)>,
    founder: Founder,
    now_s: u64,
) -> Result<String, Status> {
    let group = control.group();
    let tables = control.group().tables();
    if tables.signing_key().is_some() {
        return Err(Reason::ClusterInitialised
            .status("the cluster is initialised already: issue more tokens with `carillon token`"));
    }
    if group.members().is_empty() {
        check_founders(&nodes, group.own().0)?;
        let checks = nodes.iter().map(|(id, addresses)| check_api(group, *id, addresses));
        try_join_all(checks).await.map_err(status::membership)?;
        group.initialize(nodes).await.map_err(status::membership)?;
    }
    wait_for_leader(control).await?;
    if tables.app_by_name(APP_DEFAULT).is_none() {
        let body = CommandBody::CreateApp { name: APP_DEFAULT.to_owned(), quotas: Quotas::default() };
        group.propose(Command::own(body)).await.map_err(status::propose)?;
    }
    wait_for_level(group).await?;
    let key = tokens::generate_key(&mut rand::rng());
    let (token, row) = admin_token(&tables, &key, now_s, founder.token_ttl_s)?;
    let mut commands = vec![Command::own(CommandBody::InstallKey(key))];
    if tables.has(Feature::AccessRecords) {
        let what = format!("key {}, token {} of {}", row.kid, row.id, row.name);
        let action = "cluster.init".to_owned();
        let app = String::new();
        let act = Act { actor: founder.actor, action, app, what, shelf: Shelf::Administration };
        commands.push(Command::own(issue::noted(row).audited(Some(act))));
    }
    let answers = group.propose_all(&commands).await.map_err(status::propose)?;
    answers
        .iter()
        .find(|answer| **answer != Applied::Done)
        .map_or(Ok(token), |other| Err(status::unexpected(other)))
}

/// For `carillon dev`: bootstraps a cluster of this node unless that is done. Returns a fresh admin token at every start,
/// so that a lost or expired one does not matter.
pub async fn found_alone(control: &ControlHandle, addresses: NodeAddresses) -> anyhow::Result<String> {
    let tables = control.group().tables();
    let Some(key) = tables.signing_key() else { return found_self(control, addresses, TTL_MAX_S).await };
    let (token, row) = admin_token(&tables, &key, SystemClock.read().wall_ms / 1_000, TTL_MAX_S)
        .map_err(|why| anyhow::anyhow!("failed to issue the admin token: {}", why.message()))?;
    // The node must start even if it cannot write, for example so that its user can free space on a full disk.
    if let Err(why) = record_token(control, row).await {
        tracing::warn!(why = why.message(), "the new admin token has no record in the audit log");
    }
    Ok(token)
}

/// Adds an admin token that this node has issued by itself to the list of tokens and to the audit log.
async fn record_token(control: &ControlHandle, row: TokenRow) -> Result<(), Status> {
    if control.group().tables().has(Feature::AccessRecords) {
        wait_for_leader(control).await?;
        let what = format!("{} of {}, admin, for {TTL_MAX_S} s", row.id, row.name);
        let (actor, action) = (Founder::own(control, TTL_MAX_S).actor, "token.issue".to_owned());
        let act = Act { actor, action, app: String::new(), what, shelf: Shelf::Administration };
        control
            .group()
            .propose(Command::own(issue::noted(row).audited(Some(act))))
            .await
            .map_err(status::propose)?;
    }
    Ok(())
}

/// Like [`found_alone`], for `carillon setup`, which has an operator certificate. The admin token expires at once.
pub async fn found_without_token(control: &ControlHandle, addresses: NodeAddresses) -> anyhow::Result<()> {
    found_self(control, addresses, 1).await.map(drop)
}

async fn found_self(
    control: &ControlHandle,
    addresses: NodeAddresses,
    token_ttl_s: u64,
) -> anyhow::Result<String> {
    let group = control.group();
    let tables = control.group().tables();
    let own = (group.own().0, addresses);
    let deadline = tokio::time::Instant::now() + FOUND_WITHIN;
    loop {
        let now_s = SystemClock.read().wall_ms / 1_000;
        if let Some(key) = tables.signing_key() {
            let signed = admin_token(&tables, &key, now_s, token_ttl_s);
            return signed
                .map(|(token, _)| token)
                .map_err(|why| anyhow::anyhow!("failed to issue the admin token: {}", why.message()));
        }
        match found(control, vec![own.clone()], Founder::own(control, token_ttl_s), now_s).await {
            Ok(token) => return Ok(token),
            Err(status) if tokio::time::Instant::now() >= deadline => {
                anyhow::bail!("failed to bootstrap the cluster: {}", status.message());
            }
            Err(status) => {
                tracing::debug!(why = status.message(), "failed to bootstrap the cluster; retrying")
            }
        }
        tokio::time::sleep(FOUND_PAUSE).await;
    }
}

/// A token that may do everything, for `cluster init` and for `carillon dev`.
fn admin_token(
    tables: &Tables,
    key: &SigningKey,
    now_s: u64,
    ttl_s: u64,
) -> Result<(String, TokenRow), Status> {
    let claims = ApiClaims {
        aud: AUDIENCE_API.to_owned(),
        sub: "admin".to_owned(),
        app: None,
        app_id: None,
        scopes: vec![Scope::Admin],
        iat: now_s,
        exp: now_s + ttl_s,
        jti: None,
    };
    issue::sign(key, &Revoked::new(tables.revocations()), claims)
}

/// Waits for the newest level, unless a member runs an older version. The caller can then use every feature at once, and
/// apply does not mistake the cluster for one that was upgraded from 0.1.0, which has a key at the first level.
async fn wait_for_level(group: &ControlGroup) -> Result<(), Status> {
    group.note_bootstrap();
    let tables = group.tables();
    let mut positions = group.positions();
    let raised = async { while tables.level() < Level::NEWEST && positions.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(RAISED_WITHIN, raised).await;
    let members = group.members();
    let has_older = members.iter().filter_map(|member| member.level).any(|level| level < Level::NEWEST);
    if tables.level() > Level::V0_1 || has_older {
        return Ok(());
    }
    Err(status::unavailable(&match members.iter().find(|member| member.level.is_none()) {
        Some(silent) => {
            format!("node {} does not respond at its link address: check that it is running", silent.id)
        }
        None => "the nodes have not agreed on their version yet".to_owned(),
    }))
}

/// Until this node leads, or another one does.
async fn wait_for_leader(control: &ControlHandle) -> Result<(), Status> {
    let mut leadership = control.leadership();
    let own = control.group().own().0;
    let settled = leadership.wait_for(|now| now.is_leader || now.leader.is_some_and(|leader| leader != own));
    match tokio::time::timeout(FIRST_LEADER_WITHIN, settled).await {
        Ok(Ok(now)) if now.is_leader => Ok(()),
        Ok(Ok(_)) => Err(status::unavailable("another node became the leader")),
        Ok(Err(_)) => Err(status::going_down()),
        Err(_) => Err(status::unavailable(
            "no leader was elected in 5 s: check that all nodes are running, and can reach each other's link addresses",
        )),
    }
}

fn check_founders(nodes: &[(NodeId, NodeAddresses)], own: NodeId) -> Result<(), Status> {
    let ids: BTreeSet<_> = nodes.iter().map(|(id, _)| *id).collect();
    if ids.len() != nodes.len() {
        let why = "two nodes have the same id: give each node its own id";
        return Err(invalid(Reason::FieldInvalid, "nodes", why));
    }
    if !ids.contains(&own) {
        let why = format!("nodes does not contain the node that was called, {own}: add it");
        return Err(invalid(Reason::FieldInvalid, "nodes", why));
    }
    Ok(())
}
