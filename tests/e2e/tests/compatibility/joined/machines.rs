//! The machines of a joined cluster that is being recorded or was recorded.

use std::{
    env,
    fs::{self, File},
    path::Path,
};

use harness::cluster::{Node, Ports, READY_LIMIT, find_binary};
use serde_json::Value;
use tempfile::TempDir;
use wake_mocks::{Device, Kind, Mock, Settings};

use crate::compatibility::directory;

/// The number of the first edge. The machines before it are control nodes.
pub(super) const EDGE: u64 = 4;
/// The members' addresses are in the recorded log, so the ports are fixed. No other test uses these.
const FIRST_PORT: u16 = 20_900;

pub(super) struct Machines {
    pub(super) services: Mock,
    root: TempDir,
    clock_shift_s: i64,
    _port_lock: File,
}

impl Machines {
    /// Waits until no other test uses the ports.
    pub(super) fn new() -> Self {
        let lock = File::create(env::temp_dir().join(format!("carillon-test-ports-{FIRST_PORT}"))).unwrap();
        lock.lock().unwrap();
        let services = Mock::with(Settings { ignores_times: true, ..Settings::default() });
        Self { services, root: TempDir::new().unwrap(), clock_shift_s: 0, _port_lock: lock }
    }

    /// Unpacks a recording, and returns its facts. All clocks continue from the moment of the kill.
    pub(super) fn unpack(archive: &Path) -> (Self, Value) {
        let mut machines = Self::new();
        let facts = directory::unpack(archive, machines.root());
        machines.clock_shift_s = facts["killed_at_s"].as_i64().unwrap() + 1 - directory::now_s();
        (machines, facts)
    }

    pub(super) fn root(&self) -> &Path {
        self.root.path()
    }

    pub(super) fn machine(&self, number: u64) -> Node {
        let mut node = Node::new(number, number < EDGE, &find_binary().unwrap(), self.root()).unwrap();
        let api = FIRST_PORT + 5 * u16::try_from(number).unwrap();
        node.ports = Ports { api, link: api + 1, mqtt: api + 2, ws: api + 3, http: api + 4 };
        if self.clock_shift_s != 0 {
            node.shift_clock(self.clock_shift_s).unwrap();
        }
        node
    }

    /// Returns an unpacked machine, whose files now name the directory that they are in.
    pub(super) fn recorded(&self, number: u64, facts: &Value) -> Node {
        let node = self.machine(number);
        let files = ["carillon.toml", "contexts.toml"].map(|name| node.dir().join(name));
        for file in files.iter().filter(|file| file.exists()) {
            let text = fs::read_to_string(file).unwrap();
            fs::write(file, text.replace(facts["root"].as_str().unwrap(), self.root().to_str().unwrap()))
                .unwrap();
        }
        node
    }

    /// Returns the `[wake]` section, which differs in every run.
    pub(super) fn wake_config(&self) -> String {
        format!("{}key_file = {:?}\n", self.services.node_config(), self.root().join("wake.key"))
    }

    /// Starts the nodes with the mock push services, and waits until they are ready.
    pub(super) async fn start(&self, nodes: &mut [Node]) {
        for node in &mut *nodes {
            node.add_config(&self.wake_config()).unwrap();
            node.start().unwrap();
        }
        for node in nodes {
            node.wait_for("/readyz", READY_LIMIT).await.unwrap();
        }
    }

    /// Gives a terminal the device's wake address, and returns its inbox secret.
    pub(super) fn set_address(&self, node: &Node, terminal: &str, device: &Device) -> Value {
        let keys = format!("--p256dh={} --auth={}", device.p256dh(), device.auth());
        let address = match device.kind() {
            Kind::Fcm => format!("--fcm={} {keys}", device.token()),
            Kind::Apns => format!("--apns={} {keys}", device.token()),
            _ => {
                let file = self.root().join("subscription.json");
                fs::write(&file, device.subscription()).unwrap();
                format!("--webpush {}", file.display())
            }
        };
        json(node, &format!("terminal address {terminal} {address}"))["inbox_secret"].take()
    }
}

/// Runs a command with the machine's context, and returns its output.
pub(super) fn run(node: &Node, arguments: &[&str]) -> String {
    let output = node.cli(arguments).into_std().output().unwrap();
    assert!(output.status.success(), "carillon {arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub(super) fn json(node: &Node, line: &str) -> Value {
    let arguments: Vec<_> = line.split_whitespace().chain(["--json"]).collect();
    serde_json::from_str(&run(node, &arguments)).unwrap()
}
