//! Tests with a real `carillon node` process: reloading certificates on SIGHUP, on a node that serves MQTT only over
//! TLS.

use std::{
    fmt::Write as _,
    io::{BufRead, BufReader},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Arc, mpsc},
    time::Duration,
};

use cluster_proto::NodeId;
use net::{
    Roles,
    certs::{self, CertificatePaths},
};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};

const PATIENCE: Duration = Duration::from_secs(20);

struct Process {
    child: Child,
    log: mpsc::Receiver<String>,
}

impl Process {
    /// Starts a node whose cluster is not bootstrapped. The node listens all the same.
    fn start(dir: &Path, settings: &[(&str, String)]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_carillon"));
        let file = dir.join("carillon.toml");
        let mut text = String::new();
        for (key, value) in settings {
            writeln!(text, "{key} = {value}").expect("write");
        }
        std::fs::write(&file, text).expect("write");
        command.args(["node", "--config"]).arg(&file).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("start");
        let (lines, log) = mpsc::channel();
        let log_lines = BufReader::new(child.stderr.take().expect("stderr"));
        std::thread::spawn(move || {
            log_lines.lines().map_while(Result::ok).for_each(|line| drop(lines.send(line)));
        });
        Self { child, log }
    }

    /// Waits for a line of the log.
    fn until(&self, what: &str) -> String {
        loop {
            let line = self.log.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("not in time: {what}"));
            if line.contains(what) {
                return line;
            }
        }
    }

    fn hangup(&self) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::HUP).expect("signal");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn free_ports<const N: usize>() -> [SocketAddr; N] {
    let held = std::array::from_fn::<_, N, _>(|_| TcpListener::bind("127.0.0.1:0").expect("bind"));
    held.each_ref().map(|listener| listener.local_addr().expect("address"))
}

/// The certificate that a client that trusts `ca` is shown; `None` if the handshake fails.
fn certificate_at(ca: &Path, address: SocketAddr) -> Option<CertificateDer<'static>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).expect("PEM")).expect("authority");
    let config = ClientConfig::builder_with_provider(net::provider())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = "localhost".try_into().expect("name");
    let mut tcp = TcpStream::connect(address).expect("connect");
    tcp.set_read_timeout(Some(PATIENCE)).expect("timeout");
    let mut client = ClientConnection::new(Arc::new(config), name).expect("client");
    client.complete_io(&mut tcp).ok()?;
    client.peer_certificates()?.first().cloned()
}

fn text(value: &dyn std::fmt::Display) -> String {
    format!("\"{value}\"")
}

/// Starts node 1 with MQTT over TLS alone. Returns the addresses of MQTT and the API too.
fn start(dir: &Path, node: &CertificatePaths, more: &[(&str, String)]) -> (Process, [SocketAddr; 2]) {
    let [link, api, http, mqtts] = free_ports();
    let settings = [
        ("node.id", "1".to_owned()),
        ("node.data_dir", text(&dir.join("data").display())),
        ("link.address", text(&link)),
        ("api.address", text(&api)),
        ("http.address", text(&http)),
        ("mqtt.address", text(&"")),
        ("mqtt.tls_address", text(&mqtts)),
        ("tls.ca", text(&node.ca.display())),
        ("tls.cert", text(&node.cert.display())),
        ("tls.key", text(&node.key.display())),
    ];
    let process = Process::start(dir, &[&settings, more].concat());
    process.until("started");
    (process, [mqtts, api])
}

#[test]
fn after_sighup_no_listener_serves_a_node_certificate_that_a_start_would_refuse() {
    let dir = tempfile::tempdir().expect("directory");
    certs::write_authority(dir.path()).expect("authority");
    let node = CertificatePaths::in_dir(dir.path(), "own");
    let install = |id, roles| {
        let new = certs::write_node(dir.path(), NodeId(id), roles, &[]).expect("node");
        std::fs::rename(new.cert, &node.cert).expect("rename");
        std::fs::rename(new.key, &node.key).expect("rename");
    };
    install(1, Roles::BOTH);
    let (process, addresses) = start(dir.path(), &node, &[]);
    let in_file = || CertificateDer::from_pem_file(&node.cert).ok();
    let served_after = |id, roles| {
        install(id, roles);
        process.hangup();
        // That of MQTT is reloaded last.
        while !process.until(" certificates").contains("mqtt") {}
        addresses.map(|address| certificate_at(&node.ca, address))
    };
    let first = [in_file(), in_file()];
    assert!(served_after(2, Roles::BOTH) == first, "that of another node is served");
    assert!(served_after(1, Roles::EDGE) == first, "one without the control role is served");
    assert!(served_after(1, Roles::BOTH) == [in_file(), in_file()], "a renewed one is not served");
}

#[test]
fn after_sighup_good_certificates_are_served_and_bad_ones_are_not() {
    let dir = tempfile::tempdir().expect("directory");
    certs::write_authority(dir.path()).expect("authority");
    let node = certs::write_node(dir.path(), NodeId(1), Roles::BOTH, &[]).expect("node");
    let served = CertificatePaths::in_dir(dir.path(), "served");
    std::fs::copy(&node.cert, &served.cert).expect("copy");
    std::fs::copy(&node.key, &served.key).expect("copy");
    let (process, [mqtts, api]) = start(
        dir.path(),
        &node,
        &[
            ("mqtt.tls_cert", text(&served.cert.display())),
            ("mqtt.tls_key", text(&served.key.display())),
            ("api.tls_cert", text(&served.cert.display())),
            ("api.tls_key", text(&served.key.display())),
        ],
    );
    let elsewhere = tempfile::tempdir().expect("directory");
    certs::write_authority(elsewhere.path()).expect("authority");
    let other = certs::write_node(elsewhere.path(), NodeId(7), Roles::EDGE, &[]).expect("node");
    // Of both listeners the same.
    let shown = |ca: &Path| {
        let [mqtt, api] = [mqtts, api].map(|address| certificate_at(ca, address).is_some());
        assert_eq!(mqtt, api);
        mqtt
    };
    assert!(shown(&node.ca), "an edge with TLS alone");

    std::fs::write(&served.cert, "-----BEGIN CERTIFICATE-----\nbroken").expect("write");
    process.hangup();
    for _ in ["api", "mqtt"] {
        let line = process.until("cannot reload certificates");
        assert!(line.contains("served.pem"), "{line}");
    }
    assert!(shown(&node.ca) && !shown(&other.ca));

    std::fs::copy(&other.cert, &served.cert).expect("copy");
    std::fs::copy(&other.key, &served.key).expect("copy");
    process.hangup();
    while !process.until("certificates read again").contains("mqtt") {}
    assert!(shown(&other.ca) && !shown(&node.ca));
}
