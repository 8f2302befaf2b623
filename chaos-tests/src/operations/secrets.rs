//! Rotates signing keys (`docs/security/api-tokens.md`), certificates and the CA (`docs/security/tls.md`).

use std::{fs, path::Path};

use anyhow::{Context, Result};

use crate::run::Run;
use harness::cluster::{Cluster, Node, READY_LIMIT, wait_until};

/// What a node logs after SIGHUP.
const RELOADED: &str = "certificates read again";

/// As after a leak: rotates the key, replaces the tokens and all credentials, and retires the old key.
pub(super) async fn rotate_key(run: &mut Run) -> Result<String> {
    let keys = run.cluster.command(&["key", "list"]).await?;
    let signing = keys["keys"].as_array().and_then(|keys| keys.iter().find(|key| key["state"] == "signs"));
    let old = signing.and_then(|key| key["id"].as_str()).context("the cluster has no signing key")?;
    run.cluster.command(&["key", "rotate"]).await?;
    run.cluster.admin_token = issue(&run.cluster, "admin").await?;
    issue_send_token(run).await?;
    run.renew_credentials().await?;
    run.cluster.command(&["key", "retire", old, "--confirm"]).await?;
    Ok(format!("key {old} was replaced and retired"))
}

/// Back-ends push with a new token of the scope `send`, as the guide recommends.
pub(crate) async fn issue_send_token(run: &mut Run) -> Result<()> {
    if let Some(scope) = run.cluster.offered("token", "send").await? {
        run.cluster.send_token = Some(issue(&run.cluster, scope).await?);
    }
    run.api.refresh(&run.cluster)
}

/// The token lasts longer than any clock jumps.
async fn issue(cluster: &Cluster, scope: &str) -> Result<String> {
    let issued = cluster.command(&["token", scope, "--scope", scope, "--all-apps", "--ttl", "366d"]).await?;
    Ok(issued["token"].as_str().context("no token")?.to_owned())
}

pub(super) async fn renew_certificates(run: &mut Run) -> Result<String> {
    if run.cluster.nodes.iter().any(|node| node.renews) {
        return wait_renewed(&run.cluster).await;
    }
    run.cluster.certify_all(&run.cluster.authority()).await?;
    reload(&run.cluster).await?;
    Ok("all nodes have new certificates".to_owned())
}

async fn wait_renewed(cluster: &Cluster) -> Result<String> {
    let certificate = |node: &Node| fs::read(node.certs().join("node.pem"));
    let renewing = || cluster.nodes.iter().filter(|node| node.renews);
    let before = renewing().map(certificate).collect::<Result<Vec<_>, _>>()?;
    for (node, before) in renewing().zip(before) {
        let what = format!("node {} renews its certificate", node.id);
        wait_until(&what, READY_LIMIT, async || Ok((certificate(node)? != before).then_some(()))).await?;
    }
    Ok("all joined nodes renewed their certificates".to_owned())
}

/// The three rounds of the manual. The leader then restarts, so that new connections use the new certificates.
pub(super) async fn replace_authority(run: &mut Run) -> Result<String> {
    let current = run.cluster.authority();
    let next = run.cluster.dir().join("next-authority");
    run.cluster.make_authority(&next).await?;
    let both = [fs::read(current.join("ca.pem"))?, fs::read(next.join("ca.pem"))?].concat();
    trust(run, &current, both).await?;
    run.cluster.certify_all(&next).await?;
    reload(&run.cluster).await?;
    for file in fs::read_dir(&next)? {
        let file = file?;
        fs::rename(file.path(), current.join(file.file_name()))?;
    }
    trust(run, &current, fs::read(current.join("ca.pem"))?).await?;
    let leader = run.api.leader().await?;
    run.cluster.node(leader).stop().await?;
    Ok("the CA was replaced".to_owned())
}

/// Makes nodes and back-ends trust these CAs.
async fn trust(run: &mut Run, dir: &Path, authorities: Vec<u8>) -> Result<()> {
    fs::write(dir.join("ca.pem"), &authorities)?;
    run.cluster.ca = authorities;
    run.api.refresh(&run.cluster)?;
    reload(&run.cluster).await
}

async fn reload(cluster: &Cluster) -> Result<()> {
    let reloads = |node: &Node| anyhow::Ok(node.log()?.matches(RELOADED).count());
    for node in &cluster.nodes {
        let before = reloads(node)?;
        node.hang_up()?;
        let what = format!("node {} reads its certificates again", node.id);
        wait_until(&what, READY_LIMIT, async || Ok((reloads(node)? > before).then_some(()))).await?;
    }
    Ok(())
}
