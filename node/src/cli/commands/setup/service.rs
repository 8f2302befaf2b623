//! Starts the packaged service where systemd runs, and otherwise says how to start the node.

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context as _, ensure};

use super::{
    addresses::Addresses,
    layout::{Layout, SERVICE_USER},
    shell_word,
};
use crate::cli::{Failure, commands::health, output::progress::Progress};

const UNIT: &str = "carillon.service";
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns whether systemd runs the node.
pub(super) fn is_managed(layout: &Layout) -> bool {
    layout.is_system() && Path::new("/run/systemd/system").is_dir()
}

/// Returns the command that starts the node.
pub(super) fn start_command(layout: &Layout) -> String {
    if is_managed(layout) {
        return format!("systemctl enable --now {UNIT}");
    }
    let command = format!("carillon node --config {}", shell_word(&layout.config().to_string_lossy()));
    if layout.is_system() { format!("runuser -u {SERVICE_USER} -- {command}") } else { command }
}

/// Enables and starts the service, and waits until the node is ready.
pub(super) fn start(addresses: &Addresses, progress: &Progress) -> Result<(), Failure> {
    progress.step("starting the service");
    systemctl(&["enable", "--now"]).map_err(|error| {
        Failure::Unknown(format!(
            "the node is configured but did not start ({error:#}): look at `journalctl -u carillon`, and repeat this \
             command"
        ))
    })?;
    progress.step("waiting until the node is ready");
    let reason = match health::wait(addresses.http, "/readyz", READY_TIMEOUT) {
        Ok((true, _)) => return Ok(()),
        Ok((false, text)) => text.lines().skip(1).collect::<Vec<_>>().join("; "),
        Err(error) => error.root_cause().to_string(),
    };
    Err(Failure::Unknown(format!(
        "the node was started but is not ready yet ({reason}): check that {} leads to this machine from the others, \
         and that all reach each other on TCP port {} and UDP port {}, and repeat this command to wait longer",
        addresses.host,
        addresses.api.port(),
        addresses.link.port()
    )))
}

pub(super) fn stop() -> anyhow::Result<()> {
    systemctl(&["stop"])
}

fn systemctl(arguments: &[&str]) -> anyhow::Result<()> {
    let output = Command::new("systemctl")
        .arg("--quiet")
        .args(arguments)
        .arg(UNIT)
        .output()
        .context("cannot run systemctl")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "systemctl: {}", error.lines().next().unwrap_or("failed"));
    Ok(())
}
