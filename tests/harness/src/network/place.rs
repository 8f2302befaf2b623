//! A node's network namespace, which holds only the node's device.

use std::{
    fs,
    net::Ipv4Addr,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

const LIMIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(2);

/// The network namespace of one node.
#[derive(Debug)]
pub struct Place {
    /// The node's IP address.
    pub address: Ipv4Addr,
    device: String,
    /// Keeps the namespace alive while no node runs. It exits when this process does, which closes its input.
    holder: Child,
}

impl Place {
    pub(super) fn new(address: Ipv4Addr, device: String) -> Result<Self> {
        let mut holder = Command::new("unshare");
        holder.args(["--net", "cat"]).stdin(Stdio::piped()).stdout(Stdio::null());
        let place = Self { address, device, holder: holder.spawn().context("start unshare")? };
        let own = fs::read_link("/proc/self/ns/net")?;
        let deadline = Instant::now() + LIMIT;
        while fs::read_link(place.namespace())? == own {
            ensure!(Instant::now() < deadline, "no network namespace within {LIMIT:?}");
            thread::sleep(POLL);
        }
        Ok(place)
    }

    pub(super) fn holder(&self) -> u32 {
        self.holder.id()
    }

    fn namespace(&self) -> String {
        format!("/proc/{}/ns/net", self.holder.id())
    }

    /// Returns a command that runs `program` in this namespace.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.namespace())).arg("--").arg(program);
        command
    }

    /// Sets the MTU of the node's device.
    pub fn set_mtu(&self, mtu: u32) -> Result<()> {
        super::ip(Some(self), &["link", "set", &self.device, "mtu", &mtu.to_string()])
    }

    /// Undoes [`Place::set_mtu`].
    pub fn reset_mtu(&self) -> Result<()> {
        self.set_mtu(super::MTU)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // The holder has no state to save, and may have exited already.
        drop(self.holder.kill());
        drop(self.holder.wait());
    }
}
