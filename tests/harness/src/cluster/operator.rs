//! An operator's tools in a test cluster: the command line, the CA and spare machines.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tokio::{process::Command, time::sleep};

use super::{Addresses, Cluster, Node, Setup, api_of, certificate, certify, run};

/// A command whose outcome is unknown, or that finds no leader, is retried for this long.
const COMMAND_LIMIT: Duration = Duration::from_secs(120);
const EXIT_UNKNOWN: i32 = 3;
const POLL: Duration = Duration::from_millis(100);

impl Cluster {
    /// Returns the directory with the files of the nodes and the operator.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the binary that the operator's commands use.
    pub fn binary(&self) -> &Path {
        &self.binary
    }

    /// The operator uses this program from now on, and every node from its next start.
    pub fn set_binary(&mut self, binary: &Path) {
        binary.clone_into(&mut self.binary);
        self.nodes.iter_mut().chain(&mut self.spares).for_each(|node| node.set_binary(binary));
    }

    /// Runs `carillon ARGUMENTS --json` as the administrator, and returns the last document that it prints.
    pub async fn command(&self, arguments: &[&str]) -> Result<Value> {
        let deadline = Instant::now() + COMMAND_LIMIT;
        // Pass one address at a time, because the first release does not accept a list.
        for node in self.nodes.iter().filter(|node| node.is_running()).cycle() {
            let mut command = Command::new(&self.binary);
            command.args(arguments).args(["--json", "--api", &api_of(node)]);
            command.arg("--ca").arg(self.authority().join("ca.pem")).env("CARILLON_TOKEN", &self.admin_token);
            let output = tokio::time::timeout(COMMAND_LIMIT, command.kill_on_drop(true).output()).await;
            let output = output.with_context(|| format!("carillon {arguments:?} timed out"))??;
            if output.status.success() {
                let documents = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
                return Ok(documents.map_while(Result::ok).last().unwrap_or_default());
            }
            let error = String::from_utf8_lossy(&output.stderr);
            let may_retry = output.status.code() == Some(EXIT_UNKNOWN) || error.contains("UNAVAILABLE");
            ensure!(may_retry && Instant::now() < deadline, "carillon {arguments:?}: {}", error.trim());
            sleep(POLL).await;
        }
        bail!("no node is running")
    }

    /// Runs a command that calls no cluster, and returns what it prints.
    pub async fn local_command(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.binary);
        command.args(arguments);
        run(command).await
    }

    /// Returns `word` if the help of this command has it. A run can test a released program, which lacks newer options.
    pub async fn offered(&self, command: &str, word: &'static str) -> Result<Option<&'static str>> {
        Ok(self.local_command(&[command, "--help"]).await?.contains(word).then_some(word))
    }

    /// The directory of the certificate authority.
    pub fn authority(&self) -> PathBuf {
        self.dir.join("certs")
    }

    /// Creates another CA, with an operator's certificate.
    pub async fn make_authority(&self, dir: &Path) -> Result<()> {
        certificate(&self.binary, "authority", &[], dir).await?;
        certificate(&self.binary, "operator", &["--ca", &dir.to_string_lossy()], dir).await
    }

    /// Gives every machine a new certificate from this CA.
    pub async fn certify_all(&self, authority: &Path) -> Result<()> {
        for node in self.machines() {
            certify(&self.binary, node, authority).await?;
        }
        Ok(())
    }

    /// The nodes in service, then the spares.
    pub fn machines(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().chain(&self.spares)
    }

    /// Prepares a spare control node, and adds it to the seeds of all nodes. Call this before any node runs.
    pub async fn prepare_spare(&mut self, setup: &Setup<'_>) -> Result<()> {
        let mut spare = self.prepare_control(setup).await?;
        spare.is_seed = true;
        self.spares.push(spare);
        let addresses = Addresses::of(self.machines());
        self.machines().try_for_each(|node| addresses.configure(node, &self.authority(), setup))
    }

    /// Kills a node, empties its data directory, and keeps the machine as a spare.
    pub async fn set_aside(&mut self, id: u64) -> Result<()> {
        self.node(id).empty().await?;
        self.spares.extend(self.nodes.extract_if(.., |node| node.id == id));
        Ok(())
    }

    /// Takes a spare machine into service; its node does not run yet.
    pub fn take_spare(&mut self, id: u64) -> Result<&mut Node> {
        let place = self.spares.iter().position(|node| node.id == id).context("no such spare")?;
        self.nodes.push(self.spares.remove(place));
        Ok(self.node(id))
    }
}

/// Polls until `look` returns something.
pub async fn wait_until<T>(
    what: &str,
    limit: Duration,
    mut look: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(found) = look().await? {
            return Ok(found);
        }
        ensure!(Instant::now() < deadline, "timed out after {limit:?} waiting for: {what}");
        sleep(POLL).await;
    }
}
