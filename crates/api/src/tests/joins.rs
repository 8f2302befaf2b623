//! Tests joining, renewal and removal, with the handlers of a real control group.

use std::{net::TcpListener, sync::Arc, time::Duration};

use cluster_grpc::admin::{self, cluster_server::Cluster, joins_server::Joins};
use cluster_proto::{Level, NodeId, access::Revocation, credential::Scope};
use net::{
    Identity, Roles,
    join_token::JoinToken,
    pki::{self, IdentityDir, Issuer},
    tokens::{Keyring, generate_key, public_key},
};
use tempfile::TempDir;
use tonic::{Request, Response, Status};

use super::{LateClock, Member, TTL_MAX, eventually, now_s, wakes, webhooks, with};
use crate::{auth::Authorizer, forward::channels::Channels, methods, reason, services::Services};

const LIFETIME: Duration = Duration::from_secs(120);

/// Node 1, which leads and has an issuer.
struct First {
    services: Services,
    keyring: Keyring,
    clock: Arc<LateClock>,
    issuer: Issuer,
    member: Member,
    files: TempDir,
}

/// A joining machine. Its API port accepts connections and does nothing else.
struct Machine {
    keys: IdentityDir,
    api: TcpListener,
    _files: TempDir,
}

impl First {
    async fn start() -> Self {
        let (member, files) = (Member::founded().await, tempfile::tempdir().unwrap());
        let (ca, keys) = (files.path().join("ca"), IdentityDir::new(files.path().join("tls")));
        pki::write_root(&ca).unwrap();
        keys.found(&ca, Identity { node: NodeId(1), roles: Roles::BOTH }, &[], LIFETIME).unwrap();
        let issuer = keys.issuer().unwrap().unwrap();
        let clock = Arc::new(LateClock::default());
        let keyring = Keyring::new(member.group().tables().public_keys());
        let authorizer = Authorizer::new(keyring.clone(), clock.clone());
        let services = Services::new(member.control.clone(), authorizer, TTL_MAX, webhooks(), wakes())
            .with_issuer(Some((keys, LIFETIME)), Channels::new(None));
        Self { services, keyring, clock, issuer, member, files }
    }

    fn as_admin<M>(&self, method: &str, message: M) -> Request<M> {
        call(method, with(&self.member, &[Scope::Admin], None, message))
    }

    async fn token(&self, role: &str, uses: u32) -> String {
        let asked = admin::CreateJoinTokenRequest { role: role.to_owned(), ttl_s: 0, uses };
        outcome(self.services.create_join_token(self.as_admin("Joins/CreateJoinToken", asked)).await)
            .unwrap()
            .token
    }

    async fn join(&self, asked: admin::JoinRequest) -> Result<admin::JoinResponse, String> {
        outcome(Joins::join(&self.services, call("Joins/Join", Request::new(asked))).await)
    }

    async fn renew(&self, machine: &Machine, chain: &str) -> Result<String, String> {
        let node_request = machine.keys.node_request().unwrap();
        let asked =
            Request::new(admin::RenewCertificateRequest { certificate: chain.to_owned(), node_request });
        outcome(self.services.renew_certificate(call("Joins/RenewCertificate", asked)).await)
            .map(|it| it.node)
    }

    async fn remove(&self, id: u64) -> Result<(), String> {
        let request = self.as_admin("Cluster/RemoveNode", admin::NodeRequest { id });
        outcome(Cluster::remove_node(&self.services, request).await).map(drop)
    }

    /// Joins and starts a control node, and waits until it is a member.
    async fn grow(&self, machine: &Machine, token: &str) {
        let id = NodeId(self.join(machine.request(token)).await.unwrap().id);
        self.member.newcomer_as(id).await;
        let tables = self.member.group().tables();
        eventually(async || !tables.joins().unwrap().is_waiting(id)).await;
    }

    fn voters(&self) -> Vec<u64> {
        self.member.group().members().iter().filter(|it| it.voter).map(|it| it.id.0).collect()
    }
}

impl Machine {
    fn new() -> Self {
        let files = tempfile::tempdir().unwrap();
        Self {
            keys: IdentityDir::new(files.path()),
            api: TcpListener::bind("127.0.0.1:0").unwrap(),
            _files: files,
        }
    }

    fn request(&self, token: &str) -> admin::JoinRequest {
        let api = self.api.local_addr().unwrap().to_string();
        admin::JoinRequest {
            token: token.to_owned(),
            edge: false,
            node: Some(admin::Node { id: 0, link: api.clone(), api, mqtt: String::new() }),
            hosts: vec!["b.example".to_owned()],
            node_request: self.keys.node_request().unwrap(),
            issuer_request: self.keys.issuer_request().unwrap(),
            now_ms: now_s() * 1_000,
            level: Level::NEWEST.number(),
        }
    }
}

fn call<M>(method: &str, mut request: Request<M>) -> Request<M> {
    request.extensions_mut().insert(methods::find(&format!("/carillon.v1.{method}")).unwrap());
    request
}

fn outcome<T>(result: Result<Response<T>, Status>) -> Result<T, String> {
    result.map(Response::into_inner).map_err(|status| reason::info(&status).reason)
}

#[tokio::test]
async fn a_refused_join_does_not_use_the_token_and_a_repeated_one_keeps_its_id() {
    let (first, machine) = (First::start().await, Machine::new());
    let token = first.token("control", 1).await;
    let valid = || machine.request(&token);
    let pin = token.parse::<JoinToken>().unwrap().pin;
    for (asked, expected) in [
        (machine.request(&token[..40]), "JOIN_TOKEN_INVALID"),
        (machine.request(&JoinToken::generate(pin).expose()), "JOIN_TOKEN_INVALID"),
        (machine.request(&JoinToken::generate([0; 32]).expose()), "JOIN_TOKEN_INVALID"),
        (machine.request(&first.token("edge", 1).await), "JOIN_REFUSED"),
        (admin::JoinRequest { now_ms: 0, ..valid() }, "JOIN_REFUSED"),
        (admin::JoinRequest { level: 7, ..valid() }, "JOIN_REFUSED"),
        (admin::JoinRequest { hosts: vec!["*.example".to_owned()], ..valid() }, "FIELD_INVALID"),
        (admin::JoinRequest { issuer_request: "x".to_owned(), ..valid() }, "FIELD_INVALID"),
        (admin::JoinRequest { node: None, ..valid() }, "FIELD_INVALID"),
    ] {
        assert_eq!(first.join(asked).await.unwrap_err(), expected);
    }
    assert!(first.member.group().tables().joins().unwrap().tokens.iter().all(|token| token.used == 0));
    for _ in 0..2 {
        let issued = first.join(valid()).await.unwrap().certificates.unwrap();
        machine.keys.install(first.issuer.ca_pem(), &issued.node, Some(&issued.issuer)).unwrap();
        assert_eq!(machine.keys.holder().unwrap().identity, Identity { node: NodeId(2), roles: Roles::BOTH });
    }
    assert_eq!(first.join(Machine::new().request(&token)).await.unwrap_err(), "JOIN_TOKEN_USED_UP");
    let records = format!("{:?}", first.member.group().tables().audit(None, 0, 0, 100));
    assert!(records.contains("node 2 (control,edge) at") && !records.contains(&token), "{records}");
}

#[tokio::test]
async fn an_edge_gets_no_issuer_and_renews_even_after_expiry_until_it_is_removed() {
    let (first, machine) = (First::start().await, Machine::new());
    let asked = admin::JoinRequest { edge: true, ..machine.request(&first.token("edge", 1).await) };
    let issued = first.join(asked).await.unwrap().certificates.unwrap();
    assert_eq!(issued.issuer, "");
    assert_eq!(first.renew(&Machine::new(), &issued.node).await.unwrap_err(), "JOIN_REFUSED");
    first.clock.pass(2 * LIFETIME);
    let renewed = first.renew(&machine, &issued.node).await.unwrap();
    machine.keys.install(first.issuer.ca_pem(), &renewed, None).unwrap();
    assert_eq!(machine.keys.holder().unwrap().identity, Identity { node: NodeId(2), roles: Roles::EDGE });
    let hosts = machine.keys.holder().unwrap().hosts;
    assert_eq!(hosts, ["carillon", "localhost", "127.0.0.1", "::1", "b.example"]);
    first.remove(2).await.unwrap();
    assert_eq!(first.renew(&machine, &renewed).await.unwrap_err(), "JOIN_REFUSED");
    assert_eq!(first.remove(2).await.unwrap_err(), "NODE_NOT_FOUND");
}

#[tokio::test]
async fn a_node_without_a_record_renews_only_before_its_certificate_expires() {
    let (first, machine) = (First::start().await, Machine::new());
    let key = pki::Request::parse(&machine.keys.node_request().unwrap()).unwrap();
    let chain = first
        .issuer
        .sign_node(&key, Identity { node: NodeId(9), roles: Roles::EDGE }, &[], LIFETIME)
        .unwrap();
    first.renew(&machine, &chain).await.unwrap();
    first.clock.pass(2 * LIFETIME);
    assert_eq!(first.renew(&machine, &chain).await.unwrap_err(), "JOIN_REFUSED");
}

#[tokio::test]
async fn only_the_key_id_and_roles_of_a_joined_edge_are_renewed_under_a_new_root() {
    let (first, edge, other) = (First::start().await, Machine::new(), Machine::new());
    let asked = admin::JoinRequest { edge: true, ..edge.request(&first.token("edge", 1).await) };
    let issued = first.join(asked).await.unwrap().certificates.unwrap();
    let control = Machine::new();
    assert_eq!(first.join(control.request(&first.token("control", 1).await)).await.unwrap().id, 3);

    let (ca, keys) = (first.files.path().join("new-ca"), IdentityDir::new(first.files.path().join("tls")));
    pki::write_root(&ca).unwrap();
    keys.found(&ca, Identity { node: NodeId(1), roles: Roles::BOTH }, &[], LIFETIME).unwrap();
    let (old, new) = (&first.issuer, keys.issuer().unwrap().unwrap());
    std::fs::write(keys.node().ca, [old.ca_pem(), new.ca_pem()].concat()).unwrap();

    for (machine, id, roles) in [
        (&other, 1, Roles::BOTH),
        (&other, 2, Roles::EDGE),
        (&other, 9, Roles::EDGE),
        (&edge, 1, Roles::BOTH),
        (&edge, 2, Roles::BOTH),
        (&control, 3, Roles::BOTH),
        (&control, 3, Roles::EDGE),
    ] {
        let key = pki::Request::parse(&machine.keys.node_request().unwrap()).unwrap();
        let chain = old.sign_node(&key, Identity { node: NodeId(id), roles }, &[], LIFETIME).unwrap();
        assert_eq!(first.renew(machine, &chain).await.unwrap_err(), "JOIN_REFUSED", "{id} {roles}");
    }
    let renewed = first.renew(&edge, &issued.node).await.unwrap();
    edge.keys.install(new.ca_pem(), &renewed, None).unwrap();
}

#[tokio::test]
async fn the_leader_promotes_joined_nodes_in_pairs_and_replaces_a_removed_voter_but_leaves_manual_learners() {
    let first = First::start().await;
    let token = first.token("control", 4).await;
    let (id, addresses) = first.member.newcomer().await.group().own();
    first.member.group().add_learner(id, addresses).await.unwrap();
    let machines = [(); 3].map(|()| Machine::new());
    let scenario = async {
        first.grow(&machines[0], &token).await;
        assert_eq!(first.voters(), [1]);
        first.grow(&machines[1], &token).await;
        eventually(async || first.voters() == [1, 3, 4]).await;
        let mut clash = Machine::new().request(&token);
        clash.node.as_mut().unwrap().link = first.member.group().members().pop().unwrap().addresses.link;
        assert_eq!(first.join(clash).await.unwrap_err(), "JOIN_REFUSED");
        first.grow(&machines[2], &token).await;
        first.remove(3).await.unwrap();
        eventually(async || first.voters() == [1, 4, 5]).await;
        assert_eq!(first.member.group().members().len(), 4);
    };
    tokio::select! {
        () = Box::pin(first.services.clone().admit_joined_nodes()) => unreachable!(),
        () = Box::pin(scenario) => {}
    }
}

#[tokio::test]
async fn an_address_must_resolve_and_belongs_to_one_waiting_node_until_its_removal() {
    let (first, machine) = (First::start().await, Machine::new());
    let token = first.token("control", 2).await;
    let wiped =
        || admin::JoinRequest { node: machine.request(&token).node, ..Machine::new().request(&token) };
    let mut unknown = wiped();
    // The label is too long for DNS, so no server is asked.
    unknown.node.as_mut().unwrap().api = format!("{}.invalid:7400", "a".repeat(64));
    assert_eq!(first.join(unknown).await.unwrap_err(), "JOIN_REFUSED");

    let (one, other) = tokio::join!(Box::pin(first.join(wiped())), Box::pin(first.join(wiped())));
    assert_eq!(one.err().xor(other.err()).unwrap(), "JOIN_REFUSED");
    first.remove(2).await.unwrap();
    assert_eq!(first.join(wiped()).await.unwrap().id, 3);
}

#[tokio::test]
async fn a_join_token_ends_when_its_creator_is_revoked_or_loses_its_key() {
    let (first, machine) = (First::start().await, Machine::new());
    let stored = || first.member.group().tables().joins().unwrap().tokens.remove(0);
    let revoked = first.token("control", 1).await;
    first.keyring.revoke(vec![Revocation::Id(stored().creator.unwrap().id)]);
    assert_eq!(first.join(machine.request(&revoked)).await.unwrap_err(), "JOIN_TOKEN_INVALID");

    let other = first.token("control", 2).await;
    assert!(stored().is_revoked);
    first.join(machine.request(&other)).await.unwrap();
    first.keyring.replace(vec![public_key(&generate_key(&mut rand::rng()))]);
    assert_eq!(first.join(Machine::new().request(&other)).await.unwrap_err(), "JOIN_TOKEN_INVALID");
}
