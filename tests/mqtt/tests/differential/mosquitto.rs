//! A real mosquitto that lets anonymous clients do everything.

use std::{
    fs,
    net::SocketAddr,
    process::{Command, Stdio},
};

use harness::{cluster::Ports, process::Process};
use tempfile::TempDir;

use crate::differential::{intended::LIST, play::Broker};

/// No script reaches these limits. With all copies of a message, their highest QoS is known.
const SETTINGS: &str = "user root\nallow_anonymous true\nset_tcp_nodelay true\nmax_inflight_messages 1000\n\
                        max_queued_messages 0\nallow_duplicate_messages true\n";

pub(crate) struct Mosquitto {
    address: SocketAddr,
    _process: Process,
    _dir: TempDir,
}

impl Mosquitto {
    pub(crate) fn start() -> Self {
        let (dir, port) = (TempDir::new().expect("a directory"), Ports::allocate().expect("ports").mqtt);
        let config = dir.path().join("mosquitto.conf");
        fs::write(&config, format!("listener {port} 127.0.0.1\n{SETTINGS}")).expect("write");
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let process =
            Process::serve(Command::new("mosquitto").arg("-c").arg(config).stderr(Stdio::null()), address);
        Self { address, _process: process, _dir: dir }
    }

    /// With all intended differences made up for.
    pub(crate) fn broker(&self) -> Broker {
        Broker { name: "mosquitto", nodes: vec![self.address], adjusted: LIST.map(|(one, _)| one).to_vec() }
    }
}
