//! Tests behaviour that depends on certificates, in clusters of a control node and an edge.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::{Duration, SystemTime},
};

use harness::{
    cluster::{Cluster, Listeners, Setup},
    eventually,
    nodes::Nodes,
    server::scratch,
};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, SanType};
use tokio::runtime::Runtime;

use super::*;

const LONG: Duration = Duration::from_secs(3_600);
/// Long enough to connect with, on a busy machine.
const SHORT: Duration = Duration::from_secs(6);

/// Returns a certificate and its key, signed by the CA in `dir`; `name` is its common name and its URI.
pub(super) fn sign(dir: &Path, name: &str, lasts: Duration) -> (String, String) {
    let read = |file| fs::read_to_string(dir.join(file)).unwrap();
    let issuer =
        Issuer::from_ca_cert_pem(&read("ca.pem"), KeyPair::from_pem(&read("ca.key")).unwrap()).unwrap();
    let mut params = CertificateParams::new(["carillon".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.subject_alt_names.push(SanType::URI(name.try_into().unwrap()));
    let now = SystemTime::now() - Duration::from_secs(1);
    (params.not_before, params.not_after) = (now.into(), (now + lasts).into());
    let key = KeyPair::generate().unwrap();
    (params.signed_by(&key, &issuer).unwrap().pem(), key.serialize_pem())
}

/// The edge lets terminals in by their certificates.
struct Site {
    nodes: Nodes,
    certs: PathBuf,
}

impl Site {
    fn new() -> Self {
        let (runtime, dir) = (Runtime::new().unwrap(), scratch(&unique("certificates")));
        let setup = Setup {
            binary: find_binary().unwrap(),
            control: 1,
            edges: 1,
            listeners: Listeners::default(),
            settings: "",
        };
        let (mut cluster, certs) =
            (runtime.block_on(Cluster::prepare(&dir, &setup)).unwrap(), dir.join("certs"));
        let (file, port) =
            (cluster.node(2).data_dir().with_file_name("carillon.toml"), cluster.node(2).ports.ws);
        let tls = format!(
            "[mqtt]\ntls_address = \"127.0.0.1:{port}\"\ntls_client_ca = {:?}\ntls_client_identity = \"common-name\"",
            certs.join("ca.pem")
        );
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("[mqtt]", &tls)).unwrap();
        runtime.block_on(cluster.begin(&setup.binary)).unwrap();
        Self { nodes: Nodes::of(runtime, cluster, dir), certs }
    }

    /// Writes a new certificate with its key into `shown.pem`.
    fn issue(&self, name: &str, lasts: Duration) {
        let (cert, key) = sign(&self.certs, name, lasts);
        fs::write(self.certs.join("shown.pem"), cert + &key).unwrap();
    }

    fn api(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.nodes.steady().nodes[node - 1].ports.api)
    }

    fn as_operator(&self, line: &str, node: usize) -> Command {
        let mut command = carillon(&format!(
            "{line} --ca ca.pem --cert shown.pem --key shown.pem --api {}",
            self.api(node)
        ));
        command.current_dir(&self.certs);
        command
    }

    fn as_terminal(&self, program: &str) -> Command {
        let line = format!(
            "-V 5 -h localhost -p {} -i tv -t a -q 1 --cafile ca.pem --cert shown.pem --key shown.pem",
            self.nodes.ws(2).port()
        );
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(&self.certs).stderr(Stdio::null());
        command
    }

    fn is_let_in(&self) -> bool {
        self.as_terminal("mosquitto_pub").arg("-n").status().unwrap().success()
    }

    /// Has the terminal connected, until this ends its connection.
    fn is_thrown_out_by(&self, what: impl FnOnce()) {
        let is_online =
            || self.nodes.command(&["terminal", "get", "tv", "--json"]).contains("\"online\":true");
        eventually("it is not connected", || !is_online());
        let _running = Running(self.as_terminal("mosquitto_sub").spawn().unwrap());
        eventually("it is connected", is_online);
        what();
        eventually("it is thrown out", || !is_online());
    }
}

#[test]
fn a_terminal_that_comes_with_a_certificate_can_be_locked_out() {
    let site = Site::new();
    site.nodes.command(&["terminal", "register", "tv"]);
    site.issue("tv", LONG);
    site.is_thrown_out_by(|| drop(site.nodes.command(&["terminal", "revoke", "tv"])));
    assert!(!site.is_let_in());
    eventually("a newer certificate lets it in", || {
        site.issue("tv", LONG);
        site.is_let_in()
    });
    site.nodes.command(&["terminal", "delete", "tv"]);
    assert!(!site.is_let_in());
}

#[test]
fn the_certificate_of_a_device_outlasts_a_sign_out_but_not_a_revocation() {
    let site = Site::new();
    site.issue("tv", LONG);
    site.nodes.command(&["terminal", "sign-in", "tv", "--user", "ada"]);
    eventually("the edge knows of the sign-in", || site.is_let_in());
    site.nodes.command(&["terminal", "sign-out", "tv"]);
    assert!(site.is_let_in());
    site.nodes.command(&["terminal", "revoke", "tv"]);
    assert!(!site.is_let_in());
}

#[test]
fn the_connection_of_a_terminal_ends_with_its_certificate() {
    let site = Site::new();
    site.nodes.command(&["terminal", "register", "tv"]);
    site.issue("tv", SHORT);
    site.is_thrown_out_by(|| {});
}

#[test]
fn an_operator_may_call_an_edge() {
    let site = Site::new();
    site.issue("carillon://operator", LONG);
    printed(site.as_operator("app create shop", 2).output().unwrap());
}

#[test]
fn the_call_of_an_operator_ends_with_the_certificate() {
    let site = Site::new();
    site.issue("carillon://operator", SHORT);
    let mut follows =
        Running(site.as_operator("receipts --follow", 1).stderr(Stdio::piped()).spawn().unwrap());
    eventually("it ends", || follows.0.try_wait().unwrap().is_some());
    let said = std::io::read_to_string(follows.0.stderr.take().unwrap()).unwrap();
    assert!(said.contains("the operator's certificate has expired"), "{said}");
}

#[test]
fn a_call_in_clear_is_told_that_the_port_speaks_tls() {
    let site = Site::new();
    is_refused(carillon(&format!("app list --api {}", site.api(1))).output().unwrap(), "this port needs TLS");
    let curl = Command::new("curl")
        .args(["-sS", "--noproxy", "*", &format!("http://{}/v1/apps", site.api(1))])
        .output();
    assert!(printed(curl.unwrap()).contains("this port needs TLS"));
}

#[test]
fn a_node_whose_certificate_is_refused_is_told_so_and_so_is_who_refuses_it() {
    let other = tempfile::tempdir().unwrap();
    printed(carillon("certs authority --out .").current_dir(&other).output().unwrap());
    for is_of_another in [false, true] {
        let (runtime, dir) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
        let _inside = runtime.enter();
        let mut cluster = runtime.block_on(Cluster::start(dir.path(), 1, 1)).unwrap();
        let name = "carillon://node/2?roles=edge";
        let (cert, key) = match is_of_another {
            true => sign(other.path(), name, LONG),
            false => sign(&dir.path().join("certs"), name, Duration::ZERO),
        };
        let edge = cluster.node(2);
        runtime.block_on(edge.kill()).unwrap();
        fs::write(edge.certs().join("node.pem"), cert)
            .and_then(|()| fs::write(edge.certs().join("node.key"), key))
            .unwrap();
        edge.start().unwrap();
        let why = "the other node refuses the certificate of this node";
        eventually(why, || runtime.block_on(edge.page("/readyz")).is_ok_and(|page| page.contains(why)));
        for (node, told) in [
            (2, "another node refuses the certificate of this node"),
            (1, "the certificate of another node is refused"),
        ] {
            assert_eq!(
                fs::read_to_string(cluster.node(node).log_path()).unwrap().matches(told).count(),
                1,
                "{told}"
            );
        }
    }
}
