//! Edges follow the cluster's settings, and never admit a terminal without the certificate that the cluster requires.

mod device;

use std::{fs, time::Instant};

use harness::{
    V5,
    back_end::until,
    build::{self, Connect, Publish},
    client::Client,
    cluster::{Node, READY_LIMIT},
    packet::{End, Packet},
    property::{self, Properties as _, id},
    released,
};

use self::device::{Authority, Device, fetch_inbox, is_resumed};
use super::{Invitation, Machines, json, output, start};

const SERVER_UNAVAILABLE: u8 = 0x88;
const SERVER_BUSY: u8 = 0x89;

impl Machines {
    /// Returns an edge that has joined, and does not run yet.
    async fn edge(&self, invitation: &Invitation) -> Node {
        let mut edge = self.machine(2);
        edge.control = false;
        edge.install(&invitation.join()).await.unwrap();
        edge
    }

    /// Starts a first node whose own file has the client CA, and waits until the cluster has adopted that.
    async fn first_node_with(&self, authority: &Authority) -> (Node, Invitation) {
        let mut first = self.machine(1);
        let invitation = Invitation(first.install(&["setup"]).await.unwrap());
        first.configure("mqtt", &format!("tls_client_ca = {:?}", authority.file)).unwrap();
        start(&mut first).await;
        let source = async || {
            json(&first, "cluster settings").await["settings"]["mqtt.tls_client_ca"]["source"].clone()
        };
        until("the cluster adopts the CA", async || source().await == "adopted").await;
        (first, invitation)
    }
}

async fn require_certificates(node: &Node, authority: &Authority) {
    json(node, &format!("cluster settings --tls-client-ca {}", authority.file.display())).await;
}

fn assert_closed(client: &mut Client) {
    let packet = client.next(Instant::now() + READY_LIMIT).unwrap();
    assert!(matches!(packet, Packet::Disconnect(End { reason: SERVER_BUSY, .. })), "{packet:?}");
}

#[tokio::test]
async fn a_joined_node_requires_the_certificate_that_the_first_nodes_file_requires() {
    let machines = Machines::new();
    let authority = Authority::new(machines.0.path(), "devices");
    let (first, invitation) = machines.first_node_with(&authority).await;
    let (mut edge, mut control) = (machines.edge(&invitation).await, machines.machine(3));
    control.install(&invitation.join()).await.unwrap();
    let (with, without) =
        (Device::new(&first, "with", Some(&authority)).await, Device::new(&first, "without", None).await);
    for node in [&mut edge, &mut control] {
        node.start().unwrap();
        let admits = async || {
            assert!(!without.is_admitted(node), "node {} admits a terminal without a certificate", node.id);
            with.is_admitted(node)
        };
        until("the node admits terminals", admits).await;
        assert!(without.ask(node).is_none());
        assert!(without.handshake(node.ports.ws).and_then(|it| fetch_inbox(it, &without.token)).is_err());
    }
}

#[tokio::test]
async fn a_handshake_from_before_the_link_admits_nobody() {
    let machines = Machines::new();
    let authority = Authority::new(machines.0.path(), "devices");
    let (mut first, invitation) = machines.first_node_with(&authority).await;
    let mut edge = machines.edge(&invitation).await;
    edge.configure("mqtt", "connect_timeout = \"5m\"").unwrap();
    let device = Device::new(&first, "tv", None).await;
    first.pause().unwrap();
    edge.start().unwrap();
    until("the edge listens", async || device.handshake(edge.ports.ws).is_ok()).await;
    assert_eq!(device.ask(&edge).unwrap().1.reason, SERVER_UNAVAILABLE);
    let [mqtt, inbox] = [edge.ports.mqtt, edge.ports.ws].map(|port| device.handshake(port).unwrap());
    assert!(is_resumed(&mqtt), "the device has session tickets");

    first.resume().unwrap();
    edge.wait_for("/readyz", READY_LIMIT).await.unwrap();
    assert_eq!(device.log_in(mqtt).unwrap().1.reason, SERVER_UNAVAILABLE);
    assert_eq!(fetch_inbox(inbox, &device.token).unwrap(), "503");
    assert!(device.ask(&edge).is_none());
}

#[tokio::test]
async fn a_new_requirement_closes_connections_voids_tickets_and_outlasts_sighup() {
    let machines = Machines::new();
    let (first, invitation) = machines.first_node().await;
    let mut edge = machines.edge(&invitation).await;
    start(&mut edge).await;
    let [authority, strangers] = ["devices", "strangers"].map(|name| Authority::new(machines.0.path(), name));
    let without = Device::new(&first, "without", None).await;
    let mut with = Device::new(&first, "with", Some(&authority)).await;
    without.open(&edge);
    let tls = without.handshake(edge.ports.mqtt).unwrap();
    assert!(is_resumed(&tls), "the device has session tickets");
    let (resumed, connack) = without.log_in(tls).unwrap();
    assert_eq!(connack.reason, 0);
    let mut open = [resumed, with.open(&first)];

    require_certificates(&first, &authority).await;
    open.iter_mut().for_each(assert_closed);
    assert!(without.ask(&edge).is_none() && without.ask(&first).is_none());
    edge.hang_up().unwrap();
    let has_reloaded = |line: &str| line.contains("certificates read again") && line.contains("mqtt");
    until("the edge reloads", async || edge.log().unwrap().lines().any(has_reloaded)).await;
    assert!(without.ask(&edge).is_none() && with.is_admitted(&edge));

    let stranger = machines.0.path().join("stranger.pem");
    fs::write(&stranger, &strangers.issue("tv")[0]).unwrap();
    let tested = output(
        &first,
        &format!("login test --client-id tv --listener tls --certificate {}", stranger.display()),
    )
    .await;
    assert!(tested.contains("no trusted CA has issued"), "{tested}");

    with.connect = Connect::new(V5, "with").keep_alive(600);
    assert!(!with.is_admitted(&edge));
    json(&first, "cluster settings --tls-client-identity common-name").await;
    until("a certificate alone logs in", async || with.is_admitted(&edge)).await;
    let mut by_certificate = with.open(&edge);
    json(&first, "cluster settings --reset tls-client-identity --reset tls-client-ca").await;
    assert_closed(&mut by_certificate);
    assert!(without.is_admitted(&edge));
}

#[tokio::test]
async fn new_limits_reach_a_running_edge_and_open_connections_keep_what_their_connack_said() {
    let machines = Machines::new();
    let (first, invitation) = machines.first_node().await;
    let mut edge = machines.edge(&invitation).await;
    start(&mut edge).await;
    let [early, mut late, third] = [
        Device::new(&first, "early", None).await,
        Device::new(&first, "late", None).await,
        Device::new(&first, "third", None).await,
    ];
    let mut early = early.open(&edge);
    late.connect = late
        .connect
        .with(property::four(id::SESSION_EXPIRY, 7_200))
        .with(property::byte(id::REQUEST_RESPONSE, 1));

    let limits = "--receive-max 7 --topic-alias-max 3 --packet-size-max 2KB --keep-alive-max 5m \
                  --session-expiry-max 1h --response-information replies --connections-per-app 2";
    json(&first, &format!("cluster settings {limits}")).await;
    let is_told = async || late.ask(&edge).unwrap().1.properties.number(id::RECEIVE_MAXIMUM) == Some(7);
    until("the edge has the limits", is_told).await;
    let (mut late, connack) = late.ask(&edge).unwrap();
    let told = [id::TOPIC_ALIAS_MAXIMUM, id::MAXIMUM_PACKET_SIZE, id::SERVER_KEEP_ALIVE, id::SESSION_EXPIRY];
    assert_eq!(told.map(|id| connack.properties.number(id)), [3, 2_048, 300, 3_600].map(Some));
    assert_eq!(connack.properties.text(id::RESPONSE_INFORMATION), Some("replies"));
    assert!(!third.is_admitted(&edge));

    let large = Publish::new("news", &"x".repeat(3_000)).bytes(V5);
    early.send(&[&large[..], &build::PINGREQ].concat());
    let packet = early.receive();
    assert!(!matches!(packet, Packet::Disconnect(_)), "{packet:?}");
    late.send(&large);
    late.is_thrown_out(&[0x95]);
}

#[tokio::test]
async fn an_edge_whose_file_weakens_a_requirement_serves_tls_only_while_that_is_merely_adopted() {
    let machines = Machines::new();
    let authority = Authority::new(machines.0.path(), "devices");
    let (first, invitation) = machines.first_node_with(&authority).await;
    let mut edge = machines.edge(&invitation).await;
    edge.configure("mqtt", "tls_client_auth = \"optional\"").unwrap();
    start(&mut edge).await;
    let (with, without) =
        (Device::new(&first, "with", Some(&authority)).await, Device::new(&first, "without", None).await);
    let address = Node::address(edge.ports.mqtt);
    let is_advertised = async || output(&first, "terminal credential with --json").await.contains(&address);
    assert!(is_advertised().await);
    let mut open = [with.open(&edge), without.open(&edge)];

    require_certificates(&first, &authority).await;
    open.iter_mut().for_each(assert_closed);
    until("the edge is not advertised", async || !is_advertised().await).await;
    assert!([edge.ports.mqtt, edge.ports.ws].iter().all(|port| with.handshake(*port).is_err()));
    let warning = format!("TLS is not served on node {}", edge.id);
    until("the command warns", async || output(&first, "cluster settings").await.contains(&warning)).await;
    let doctor = output(&first, "doctor").await;
    assert!(doctor.contains("PROBLEM guard"), "{doctor}");
    for text in [doctor, edge.page("/readyz").await.unwrap(), edge.log().unwrap()] {
        assert!(text.contains("`mqtt.tls_client_auth` at") && text.contains("makes them optional"), "{text}");
    }

    json(&first, "cluster settings --tls-client-auth optional").await;
    edge.wait_for("/readyz", READY_LIMIT).await.unwrap();
    until("the edge is advertised", is_advertised).await;
    assert!(without.is_admitted(&edge));
}

#[tokio::test]
async fn editing_the_only_nodes_file_does_not_end_a_requirement_that_was_set() {
    let machines = Machines::new();
    let (mut first, _) = machines.first_node().await;
    require_certificates(&first, &Authority::new(machines.0.path(), "devices")).await;
    let device = Device::new(&first, "tv", None).await;
    first.kill().await.unwrap();
    first.configure("mqtt", "tls_client_auth = \"optional\"\nreceive_max = 7").unwrap();
    first.start().unwrap();
    let is_listed = |line: &str| line.starts_with("receive-max") && line.contains("adopted");
    until("the leader has the report", async || {
        output(&first, "cluster settings").await.lines().any(is_listed)
    })
    .await;
    assert_eq!(
        json(&first, "cluster settings").await["settings"]["mqtt.tls_client_auth"]["value"],
        "required"
    );
    until("the node says why", async || first.page("/readyz").await.unwrap().contains("guard: ")).await;
    assert!(device.ask(&first).is_none());
}

#[tokio::test]
async fn an_edge_of_the_last_release_is_reported_or_refused_while_certificates_are_required() {
    let Some(program) = released::all().unwrap().into_iter().nth(2) else { return };
    let machines = Machines::new();
    let authority = Authority::new(machines.0.path(), "devices");
    let (first, invitation) = machines.first_node_with(&authority).await;
    let mut refused = machines.machine(3);
    refused.control = false;
    refused.set_binary(&program);
    let why = format!("{:#}", refused.install(&invitation.join()).await.unwrap_err());
    assert!(why.contains("needs release 0.4.0"), "{why}");

    let mut edge = machines.edge(&invitation).await;
    edge.set_binary(&program);
    start(&mut edge).await;
    let device = Device::new(&first, "tv", None).await;
    let mut open = device.open(&edge);
    until("doctor warns", async || output(&first, "doctor").await.contains("WARNING old-edge")).await;

    require_certificates(&first, &authority).await;
    assert_closed(&mut open);
    until("the edge says why", async || edge.page("/readyz").await.unwrap().contains("is too old")).await;
    assert!(!device.is_admitted(&edge));
}

#[tokio::test]
async fn an_edge_that_is_stopped_for_the_whole_upgrade_stays_public() {
    let Some(program) = released::all().unwrap().into_iter().nth(2) else { return };
    let machines = Machines::new();
    let [mut first, mut edge] = [1, 2].map(|number| machines.machine(number));
    edge.control = false;
    [&mut first, &mut edge].into_iter().for_each(|node| node.set_binary(&program));
    let invitation = Invitation(first.install(&["setup"]).await.unwrap());
    first
        .configure(
            "mqtt",
            &format!("tls_client_ca = {:?}", Authority::new(machines.0.path(), "devices").file),
        )
        .unwrap();
    start(&mut first).await;
    edge.install(&invitation.join()).await.unwrap();
    start(&mut edge).await;
    for node in [&mut edge, &mut first] {
        node.stop().await.unwrap();
        node.set_binary(&harness::cluster::find_binary().unwrap());
    }
    start(&mut first).await;
    let has_report = async || {
        json(&first, "cluster settings").await["settings"]["mqtt.tls_client_ca"]
            .to_string()
            .contains("sha256:")
    };
    until("the leader has stored its report", has_report).await;
    start(&mut edge).await;
    assert!(Device::new(&first, "tv", None).await.is_admitted(&edge));
}
