//! Debian's `pebble`, a CA that validates for real, with a DNS server that resolves every name to 127.0.0.1.

use std::{fs, path::PathBuf, process::Stdio};

use harness::cluster::{Node, Ports, READY_LIMIT, wait_until};
use serde_json::json;
use tokio::{
    net::TcpStream,
    process::{Child, Command},
};

use crate::setup::Machines;

pub(super) struct Pebble {
    /// The URL of the directory.
    pub directory: String,
    /// The address of the directory.
    pub address: String,
    /// The certificate of that server.
    pub server_ca: PathBuf,
    /// The root of the certificates that it issues.
    pub root: PathBuf,
    /// The port that it calls instead of 80.
    pub challenge_port: u16,
    processes: [Child; 2],
}

impl Pebble {
    pub(super) async fn start(machines: &Machines, lifetime_s: u32) -> Self {
        let ports = Ports::allocate().unwrap();
        let [address, management, dns, dns_management] =
            [ports.api, ports.ws, ports.link, ports.mqtt].map(Node::address);
        let [server_ca, key, root, config] =
            ["server.pem", "server.key", "root.pem", "pebble.json"].map(|name| machines.0.path().join(name));
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        fs::write(&server_ca, own.cert.pem()).unwrap();
        fs::write(&key, own.signing_key.serialize_pem()).unwrap();
        let settings = json!({ "pebble": {
            "listenAddress": address, "managementListenAddress": management,
            "certificate": server_ca, "privateKey": key,
            "httpPort": ports.http, "tlsPort": ports.http, "certificateValidityPeriod": lifetime_s,
        }});
        fs::write(&config, settings.to_string()).unwrap();

        let mut resolver = Command::new("pebble-challtestsrv");
        resolver.args(["-dns01", &dns, "-management", &dns_management]);
        resolver.args(["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="]);
        let mut ca = Command::new("pebble");
        ca.args(["-strict", "-dnsserver", &dns, "-config"]).arg(config);
        ca.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_AUTHZREUSE", "0"), ("PEBBLE_WFE_NONCEREJECT", "0")]);
        let processes = [resolver, ca].map(|mut command| {
            command.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
            command.spawn().expect("pebble is not installed: run scripts/setup.sh")
        });

        for server in [&address, &management, &dns] {
            let listens = async || Ok(TcpStream::connect(server).await.ok().map(drop));
            wait_until("pebble listens", READY_LIMIT, listens).await.unwrap();
        }
        let mut fetch = Command::new("curl");
        fetch
            .args(["-fsS", "--noproxy", "*", &format!("https://{management}/roots/0"), "--cacert"])
            .arg(&server_ca);
        fs::write(&root, crate::setup::printed(fetch).await).unwrap();
        let directory = format!("https://{address}/dir");
        Self { directory, address, server_ca, root, challenge_port: ports.http, processes }
    }

    /// Returns the options that `setup` and `cluster settings` need for this CA.
    pub(super) fn options(&self) -> String {
        let Self { directory, server_ca, challenge_port, .. } = self;
        format!("--acme-directory {directory} --acme-ca {} --acme-port {challenge_port}", server_ca.display())
    }

    pub(super) async fn stop(&mut self) {
        for process in &mut self.processes {
            process.kill().await.unwrap();
        }
    }
}
