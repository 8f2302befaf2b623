use std::{os::unix::fs::PermissionsExt as _, path::PathBuf, time::SystemTime};

use cluster_proto::NodeId;
use rustls::pki_types::UnixTime;
use tempfile::TempDir;

use super::*;
use crate::{Certificates, Identity, LinkTls, Roles, certs::CertificatePaths, pem};

const DAY: Duration = Duration::from_secs(86_400);

#[test]
fn issuers_sign_issuers_up_to_the_limit_without_the_key_of_the_root() {
    let (cluster, mut last) = Cluster::new();
    fs::remove_dir_all(cluster.ca()).unwrap();
    for id in 2..=u64::from(ISSUERS_MAX) + 1 {
        assert!(is_accepted(&last.operator()));
        last = cluster.join(&last, id, Roles::BOTH);
        assert!(is_accepted(&last.node()));
    }
    assert!(last.issuer().unwrap().is_none());
}

#[test]
fn an_expired_certificate_is_renewed_with_the_same_identity_and_hosts() {
    let (_cluster, first) = Cluster::new();
    let before = first.holder().unwrap();
    expire(&first, &first);
    assert!(!is_accepted(&first.node()));
    let renewed = [(); 2].map(|()| first.renew_with(&issuer_of(&first), DAY, None).unwrap());
    assert_eq!(renewed, [true, false]);
    assert!(is_accepted(&first.node()));
    let after = first.holder().unwrap();
    assert_eq!((after.identity, after.hosts), (before.identity, before.hosts));
}

#[test]
fn an_expired_certificate_is_renewable_only_if_an_issuer_of_the_same_ca_signed_it() {
    let (cluster, first) = Cluster::new();
    let edge = cluster.join(&first, 2, Roles::EDGE);
    for node in [&first, &edge] {
        expire(node, &first);
        node.check_renewable().unwrap();
    }
    expire(&edge, &Cluster::new().1);
    assert!(edge.check_renewable().is_err());
}

#[test]
fn any_issuer_of_the_cluster_recognises_an_expired_certificate_but_only_with_its_key() {
    let (cluster, first) = Cluster::new();
    let second = cluster.join(&first, 2, Roles::BOTH);
    let edge = cluster.join(&first, 3, Roles::EDGE);
    expire(&edge, &first);
    let holder = issuer_of(&second).holder(&chain_of(&edge), &request_of(&edge)).unwrap();
    assert_eq!(holder.identity, Identity { node: NodeId(3), roles: Roles::EDGE });
    assert!(issuer_of(&second).holder(&chain_of(&first), &request_of(&edge)).is_err());
    let (_other, foreign) = Cluster::new();
    assert!(issuer_of(&foreign).holder(&chain_of(&edge), &request_of(&edge)).is_err());
}

#[test]
fn a_renewal_gains_no_host_from_its_request_or_from_a_certificate_that_the_node_signed() {
    let (cluster, first) = Cluster::new();
    let edge = cluster.join(&first, 2, Roles::EDGE);
    let (issuer, before) = (issuer_of(&first), edge.holder().unwrap());
    let key = certs::read_key(&edge.node().key).unwrap();
    let wider = certs::node_params(before.identity, &["other.example".to_owned()], before.until).unwrap();
    let asked = rcgen::CertificateParams::new(vec!["other.example".to_owned()]).unwrap();
    let request = Request::parse(&asked.serialize_request(&key).unwrap().pem().unwrap()).unwrap();

    let self_signed = wider.self_signed(&key).unwrap().pem() + chain_of(&edge).as_str();
    assert!(issuer.holder(&self_signed, &request).is_err());
    let holder = issuer.holder(&chain_of(&edge), &request).unwrap();
    edge.replace(&issuer.sign_node(&request, holder.identity, &holder.hosts, DAY).unwrap()).unwrap();
    assert_eq!(edge.holder().unwrap().hosts, before.hosts);
}

#[test]
fn an_unusable_renewal_leaves_the_certificate_in_place() {
    let (cluster, first) = Cluster::new();
    let (_other, foreign) = Cluster::new();
    let edge = cluster.join(&first, 2, Roles::EDGE);
    let before = chain_of(&edge);
    let sign = |by: &IdentityDir, key: &IdentityDir, id| {
        let identity = Identity { node: NodeId(id), roles: Roles::EDGE };
        issuer_of(by).sign_node(&request_of(key), identity, &[], DAY).unwrap()
    };
    for chain in [String::new(), sign(&foreign, &edge, 2), sign(&first, &first, 2), sign(&first, &edge, 3)] {
        assert!(edge.replace(&chain).is_err());
    }
    assert_eq!(chain_of(&edge), before);
    edge.replace(&sign(&first, &edge, 2)).unwrap();
}

#[test]
fn signing_an_issuer_with_the_root_shortens_the_chain_of_its_node() {
    let (cluster, first) = Cluster::new();
    let second = cluster.join(&first, 2, Roles::BOTH);
    let renewed_len = || {
        assert!(second.renew_with(&issuer_of(&second), DAY, None).unwrap());
        decode(&chain_of(&second)).unwrap().len()
    };
    assert_eq!(renewed_len(), 3);
    let stored = Request::parse(&pem::text(&second.path().join("issuer.csr")).unwrap()).unwrap();
    let chain = Issuer::root(&cluster.ca()).unwrap().sign_issuer(&stored).unwrap().unwrap();
    fs::write(second.path().join("issuer.pem"), chain).unwrap();
    assert_eq!(renewed_len(), 2);
}

#[test]
fn renewal_is_due_after_a_third_of_the_shorter_lifetime_and_after_a_clock_was_set_back() {
    let holder = Cluster::new().1.holder().unwrap();
    let is_due = |days: u32, lifetime: u32| holder.is_due(holder.issued + DAY * days, DAY * lifetime);
    assert_eq!([is_due(29, 90), is_due(30, 90), is_due(30, 900), is_due(1, 3)], [false, true, true, true]);
    assert!(holder.is_due(holder.issued - DAY * 2, LIFETIME_DEFAULT));
}

#[test]
fn a_joiner_accepts_only_control_nodes_below_the_pinned_root() {
    let (cluster, first) = Cluster::new();
    let (_other, foreign) = Cluster::new();
    let edge = cluster.join(&first, 2, Roles::EDGE);
    let root = pem::text(&cluster.ca().join(AUTHORITY_FILE)).unwrap();
    assert_eq!(pin(&root).unwrap(), pin(issuer_of(&first).ca_pem()).unwrap());
    assert!(pin(&format!("{root}{}", issuer_of(&foreign).ca_pem())).is_err());
    let accepted = [first, edge, foreign].map(|server| {
        let chain = decode(&chain_of(&server)).unwrap();
        let name = certs::SERVER_NAME.try_into().unwrap();
        control_node(&root)
            .unwrap()
            .verify_server_cert(&chain[0], &chain[1..], &name, &[], UnixTime::now())
            .is_ok()
    });
    assert_eq!(accepted, [true, false, false]);
}

#[test]
fn keys_are_private_and_survive_a_repeated_step() {
    let (cluster, first) = Cluster::new();
    assert_eq!(request_of(&first).key_id(), request_of(&first).key_id());
    for key in ["ca/ca.key", "1/node.key", "1/issuer.key", "1/operator.key"] {
        assert_eq!(cluster.0.path().join(key).metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    fs::remove_file(cluster.ca().join(AUTHORITY_FILE)).unwrap();
    write_root(&cluster.ca()).unwrap();
    let manual = certs::write_node(&cluster.ca(), NodeId(9), Roles::EDGE, &[]).unwrap();
    assert!(is_accepted(&CertificatePaths { ca: first.node().ca, ..manual }));
}

#[test]
fn a_manual_certificate_is_not_renewed_whatever_follows_it_in_the_chain() {
    let (cluster, first) = Cluster::new();
    let request = request_of(&IdentityDir::new(cluster.0.path().join("manual")));
    for identity in [Identity { node: NodeId(9), roles: Roles::EDGE }, Identity::EDGES] {
        let alone = Issuer::root(&cluster.ca()).unwrap().sign_node(&request, identity, &[], DAY).unwrap();
        for chain in [format!("{alone}{}", chain_of(&first)), alone] {
            let error = issuer_of(&first).holder(&chain, &request).unwrap_err().to_string();
            assert!(error.contains("not renewed"), "{error}");
        }
    }
}

struct Cluster(TempDir);

impl Cluster {
    fn new() -> (Self, IdentityDir) {
        let cluster = Self(tempfile::tempdir().unwrap());
        write_root(&cluster.ca()).unwrap();
        let first = IdentityDir::new(cluster.0.path().join("1"));
        let hosts = ["a.example", "10.0.0.1", "fd00::1"].map(str::to_owned);
        let identity = Identity { node: NodeId(1), roles: Roles::BOTH };
        first.found(&cluster.ca(), identity, &hosts, LIFETIME_DEFAULT).unwrap();
        (cluster, first)
    }

    fn ca(&self) -> PathBuf {
        self.0.path().join("ca")
    }

    fn join(&self, through: &IdentityDir, id: u64, roles: Roles) -> IdentityDir {
        let dir = IdentityDir::new(self.0.path().join(id.to_string()));
        let issuer = issuer_of(through);
        let chain =
            issuer.sign_node(&request_of(&dir), Identity { node: NodeId(id), roles }, &[], DAY).unwrap();
        let own = issuer.sign_issuer(&Request::parse(&dir.issuer_request().unwrap()).unwrap()).unwrap();
        dir.install(issuer.ca_pem(), &chain, own.as_deref().filter(|_| roles.control)).unwrap();
        dir
    }
}

fn expire(dir: &IdentityDir, by: &IdentityDir) {
    let Holder { identity, hosts, .. } = dir.holder().unwrap();
    let params = certs::node_params(identity, &hosts, SystemTime::now() - DAY / 2).unwrap();
    fs::write(dir.node().cert, issuer_of(by).sign(params, &request_of(dir).key).unwrap()).unwrap();
}

fn issuer_of(dir: &IdentityDir) -> Issuer {
    dir.issuer().unwrap().unwrap()
}

fn request_of(dir: &IdentityDir) -> Request {
    Request::parse(&dir.node_request().unwrap()).unwrap()
}

fn chain_of(dir: &IdentityDir) -> String {
    pem::text(&dir.node().cert).unwrap()
}

fn is_accepted(paths: &CertificatePaths) -> bool {
    LinkTls::check(paths, &Certificates::load(paths).unwrap()).is_ok()
}
