//! Starts a prepared cluster with `carillon setup` and `carillon join`, instead of the manual procedure.

use std::fs;

use anyhow::{Context, Result};
use serde_json::Value;

use super::{Addresses, Cluster, Node, READY_LIMIT, Setup, api_of, run, wait_until};

impl Cluster {
    /// Like [`Cluster::begin`], for at most five machines, of which one, three or five are control nodes in service.
    ///
    /// The nodes then get the listeners and settings of `setup`. The CA's key moves to the operator's directory before
    /// anyone joins, and signs only for nodes that are added manually later. Spares join too, so that they have
    /// certificates, and are removed before they ever run.
    pub async fn begin_with_joins(&mut self, setup: &Setup<'_>) -> Result<()> {
        let addresses = Addresses::of(self.machines());
        let authority = self.authority();
        let install = async |node: &mut Node, arguments: &[&str]| {
            fs::remove_file(node.dir().join("carillon.toml"))?;
            let result = node.install(arguments).await?;
            addresses.configure(node, &authority, setup)?;
            anyhow::Ok(result)
        };

        let first = &mut self.nodes[0];
        let created = install(first, &["setup"]).await?;
        fs::remove_dir_all(&authority)?;
        fs::rename(first.dir().join("ca"), &authority)?;
        self.ca = fs::read(authority.join("ca.pem"))?;
        first.start()?;
        first.wait_for("/readyz", READY_LIMIT).await?;
        let issue = first.cli(&["token", "admin", "--scope", "admin", "--all-apps", "--ttl", "366d"]);
        run(issue).await?.trim().clone_into(&mut self.admin_token);
        fs::write(self.dir.join("admin.token"), &self.admin_token)?;

        let address = api_of(first);
        let join = ["join", &address, created["token"].as_str().context("setup printed no token")?];
        for node in self.nodes[1..].iter_mut().chain(&mut self.spares) {
            install(node, &join).await?;
        }
        for spare in &self.spares {
            self.command(&["cluster", "remove", &spare.id.to_string()]).await?;
        }
        self.heal()?;
        self.wait_ready().await?;
        wait_until("the leader promotes the joined nodes", READY_LIMIT, async || {
            let status = self.command(&["cluster", "status"]).await?;
            let is_learner = |node: &Value| node["member"] == "learner";
            Ok(status["nodes"].as_array().is_some_and(|nodes| !nodes.iter().any(is_learner)).then_some(()))
        })
        .await
    }
}
