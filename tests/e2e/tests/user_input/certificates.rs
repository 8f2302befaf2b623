//! Tests behaviour that depends on certificates, in clusters of a control node and an edge.

use std::{
    fs,
    path::Path,
    process::Stdio,
    time::{Duration, SystemTime},
};

use harness::{
    eventually,
    http::Request,
    process::Process,
    site::{Site, assert_refused, printed},
};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, SanType};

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

/// Starts a control node, and an edge that admits terminals by their certificates.
fn start() -> Site {
    let mut site = Site::with(1, 1).prepare();
    let (address, ca) = (site.ws(2), site.dir.join("certs/ca.pem"));
    let tls =
        format!("tls_address = \"{address}\"\ntls_client_ca = {ca:?}\ntls_client_identity = \"common-name\"");
    site.configure(2, "mqtt", &tls);
    site.begin();
    site
}

/// Writes a new certificate with its key into `shown.pem`.
fn issue(site: &Site, name: &str, lasts: Duration) {
    let (cert, key) = sign(&site.dir.join("certs"), name, lasts);
    site.file("shown.pem", &(cert + &key));
}

fn as_operator(site: &Site, line: &str, node: u64) -> Command {
    let mut command = site.at(node).command(&format!("{line} --cert shown.pem --key shown.pem"));
    command.env_remove("CARILLON_TOKEN");
    command
}

fn as_terminal(site: &Site, program: &str) -> Command {
    let line = format!(
        "-V 5 -h localhost -p {} -i tv -t a -q 1 --cafile certs/ca.pem --cert shown.pem --key shown.pem",
        site.ws(2).port()
    );
    let mut command = Command::new(program);
    command.args(line.split(' ')).current_dir(&site.dir).stderr(Stdio::null());
    command
}

fn is_let_in(site: &Site) -> bool {
    as_terminal(site, "mosquitto_pub").arg("-n").status().unwrap().success()
}

/// Has the terminal connected, until this ends its connection.
fn is_thrown_out_by(site: &Site, what: impl FnOnce()) {
    let is_online = || site.ok("terminal get tv --json").contains("\"online\":true");
    eventually("it is not connected", || !is_online());
    let _running = Process::spawn(&mut as_terminal(site, "mosquitto_sub"));
    eventually("it is connected", is_online);
    what();
    eventually("it is thrown out", || !is_online());
}

#[test]
fn a_terminal_that_comes_with_a_certificate_can_be_locked_out() {
    let site = start();
    site.ok("terminal register tv");
    issue(&site, "tv", LONG);
    is_thrown_out_by(&site, || drop(site.ok("terminal revoke tv")));
    assert!(!is_let_in(&site));
    eventually("a newer certificate lets it in", || {
        issue(&site, "tv", LONG);
        is_let_in(&site)
    });
    site.ok("terminal delete tv");
    assert!(!is_let_in(&site));
}

#[test]
fn the_certificate_of_a_device_outlasts_a_sign_out_but_not_a_revocation() {
    let site = start();
    issue(&site, "tv", LONG);
    site.ok("terminal sign-in tv --user ada");
    eventually("the edge knows of the sign-in", || is_let_in(&site));
    site.ok("terminal sign-out tv");
    assert!(is_let_in(&site));
    site.ok("terminal revoke tv");
    assert!(!is_let_in(&site));
}

#[test]
fn the_connection_of_a_terminal_ends_with_its_certificate() {
    let site = start();
    site.ok("terminal register tv");
    issue(&site, "tv", SHORT);
    is_thrown_out_by(&site, || {});
}

#[test]
fn an_operator_may_call_an_edge() {
    let site = start();
    issue(&site, "carillon://operator", LONG);
    printed(as_operator(&site, "app create shop", 2).output().unwrap());
}

#[test]
fn the_call_of_an_operator_ends_with_the_certificate() {
    let site = start();
    issue(&site, "carillon://operator", SHORT);
    let mut follows = Process::spawn(as_operator(&site, "receipts --follow", 1).stderr(Stdio::piped()));
    eventually("it ends", || follows.0.try_wait().unwrap().is_some());
    let said = std::io::read_to_string(follows.0.stderr.take().unwrap()).unwrap();
    assert!(said.contains("the operator's certificate has expired"), "{said}");
}

#[test]
fn a_call_in_clear_is_told_that_the_port_speaks_tls() {
    let site = start();
    assert_refused(
        carillon(&format!("app list --api {}", site.api(1))).output().unwrap(),
        "this port needs TLS",
    );
    let response = Request::new("GET /v1/apps").send_blocking(site.api(1), None).unwrap();
    assert!(response.text().contains("this port needs TLS"), "{response:?}");
}

#[test]
fn a_node_whose_certificate_is_refused_is_told_so_and_so_is_who_refuses_it() {
    let other = tempfile::tempdir().unwrap();
    printed(carillon("certs authority --out .").current_dir(&other).output().unwrap());
    for is_of_another in [false, true] {
        let mut site = Site::start(1, 1);
        let name = "carillon://node/2?roles=edge";
        let (cert, key) = match is_of_another {
            true => sign(other.path(), name, LONG),
            false => sign(&site.dir.join("certs"), name, Duration::ZERO),
        };
        site.kill(2);
        site.file("node-2/certs/node.pem", &cert);
        site.file("node-2/certs/node.key", &key);
        site.launch(2);
        let why = "the other node refuses the certificate of this node";
        eventually(why, || site.page(2, "/readyz").contains(why));
        for (node, told) in [
            (2, "another node refuses the certificate of this node"),
            (1, "the certificate of another node is refused"),
        ] {
            assert_eq!(site.log(node).matches(told).count(), 1, "{told}");
        }
    }
}
