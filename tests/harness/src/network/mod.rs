//! A simulated network between nodes. Each node has its own network namespace with one device, and a [`Switch`] in this
//! process forwards the packets.
//!
//! This process has its own namespace too ([`enter`]), so no address, route or device of the machine is changed. The
//! kernel removes a namespace when its last process exits, however that process ends.

mod place;
mod switch;

use std::{
    env,
    net::Ipv4Addr,
    os::unix::process::CommandExt,
    path::Path,
    process::{Command, Stdio},
    sync::Arc,
    thread,
};

use anyhow::{Context, Result, bail, ensure};

pub use self::{
    place::Place,
    switch::{Line, Switch},
};

/// The environment variable that marks a process that has entered its own namespace.
const ENTERED: &str = "CARILLON_CHAOS_NETWORK";
/// The last byte of the address of this process, which runs the terminals and back-ends.
const HARNESS: u8 = 254;
/// The initial MTU of every device.
const MTU: u32 = 1_500;
const DEVICE: &str = "/dev/net/tun";

/// Re-executes this program in its own network namespace. Returns `Ok` only if the process is already there.
pub fn enter() -> Result<()> {
    if env::var_os(ENTERED).is_some() {
        return Ok(());
    }
    ensure!(Path::new(DEVICE).exists(), "there is no {DEVICE}");
    let unshare = || {
        let mut unshare = Command::new("unshare");
        unshare.arg("--net").args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
        unshare
    };
    let tried = unshare().args(["sh", "-c"]).arg(format!("ip link set lo up && : <>{DEVICE}")).output();
    let tried = tried.context("start unshare, of util-linux")?;
    if !tried.status.success() {
        bail!("{}", String::from_utf8_lossy(&tried.stderr).trim());
    }
    let error = unshare().arg(env::current_exe()?).args(env::args_os().skip(1)).env(ENTERED, "1").exec();
    Err(error).context("start again in a network namespace")
}

/// Returns whether this process is in its own namespace, which a [`Network`] requires.
pub fn is_entered() -> bool {
    env::var_os(ENTERED).is_some()
}

/// The simulated network that connects the nodes of one cluster.
#[derive(Debug)]
pub struct Network {
    switch: Arc<Switch>,
}

impl Network {
    /// Creates a network that contains only this process. The seed decides which packets are lost.
    pub fn new(seed: u64) -> Result<Self> {
        ensure!(
            is_entered(),
            "a simulated network needs its own network namespace; call network::enter first"
        );
        ip(None, &["link", "set", "lo", "up"])?;
        let network = Self { switch: Arc::new(Switch::new(seed)) };
        let switch = network.switch.clone();
        thread::Builder::new().name("delayed".to_owned()).spawn(move || switch.deliver_delayed())?;
        let device = network.connect(HARNESS)?;
        configure(None, &device, HARNESS)?;
        Ok(network)
    }

    /// Returns the switch that forwards the packets.
    pub fn switch(&self) -> &Switch {
        &self.switch
    }

    /// Creates a namespace for `node`, and connects it to the switch.
    pub fn join(&self, node: u64) -> Result<Place> {
        let node =
            u8::try_from(node).ok().filter(|node| (1..HARNESS).contains(node)).context("a node's number")?;
        let place = Place::new(address(node), format!("node{node}"))?;
        let device = self.connect(node)?;
        ip(None, &["link", "set", &device, "netns", &place.holder().to_string()])?;
        ip(Some(&place), &["link", "set", "lo", "up"])?;
        configure(Some(&place), &device, node)?;
        Ok(place)
    }

    /// Creates a TUN device that is connected to the switch, and returns its name.
    fn connect(&self, member: u8) -> Result<String> {
        let name = if member == HARNESS { "harness".to_owned() } else { format!("node{member}") };
        let device =
            chaos_sys::tun::open(&name).with_context(|| format!("make the network device {name}"))?;
        let device = self.switch.plug(member, device);
        let switch = self.switch.clone();
        thread::Builder::new().name(name.clone()).spawn(move || switch.carry(member, &device))?;
        Ok(name)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.switch.close();
    }
}

/// Returns the address at which nodes reach this process.
pub fn own_address() -> Ipv4Addr {
    address(HARNESS)
}

/// Returns the address of a node, or of this process for `HARNESS`.
fn address(member: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, member)
}

fn configure(place: Option<&Place>, device: &str, member: u8) -> Result<()> {
    ip(place, &["address", "add", &format!("{}/24", address(member)), "dev", device])?;
    ip(place, &["link", "set", device, "mtu", &MTU.to_string(), "up"])
}

/// Runs `ip ARGUMENTS` in the namespace `place`, or else in that of this process.
fn ip(place: Option<&Place>, arguments: &[&str]) -> Result<()> {
    let mut command = place.map_or_else(|| Command::new("ip"), |place| place.command(Path::new("ip")));
    let output = command.args(arguments).stdin(Stdio::null()).output();
    let output = output.context("start ip: scripts/setup.sh installs it")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip {}: {}", arguments.join(" "), error.trim());
    Ok(())
}
