//! Tests that MQTT's guarantees hold whichever nodes the clients connect to, and when nodes fail.
//!
//! The cluster has three nodes with both roles and a dedicated edge. Tests share it; a test that kills or pauses nodes
//! has exclusive use of it meanwhile.

#[expect(clippy::duplicate_mod, reason = "the same tests run on one node and on a cluster")]
#[path = "conformance/devices.rs"]
mod devices;

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    time::{Duration, Instant},
};

use harness::{
    BOTH, V5, V311, Version,
    answer::number,
    build::{self, Connect, Publish, Will},
    client::Client,
    packet::{PUBACK, PUBCOMP, PUBREC, PUBREL, Packet},
    property::{self, Properties as _, id},
    site::{EDGE, Site},
    unique,
    websocket::WebSocket,
};

/// A killed edge's terminals are lost to the leader once its link is.
const EDGE_LOST_LIMIT: Duration = Duration::from_secs(30);

/// Where the tests of `devices` connect.
fn on_edges(test: impl FnOnce(&[SocketAddr])) {
    let site = Site::shared();
    test(&(1..=EDGE).map(|id| site.mqtt(id)).collect::<Vec<_>>());
}

fn open(address: SocketAddr, version: Version) -> Client {
    Client::open(address, version)
}

fn lasting(address: SocketAddr, version: Version) -> Client {
    Client::open_with(address, &Connect::new(version, &unique("lasting")).resume()).0
}

fn resume(address: SocketAddr, version: Version, id: &str) -> Client {
    let (client, connack) = Client::open_with(address, &Connect::new(version, id).resume());
    assert!(connack.session_present, "the session of {id} is there");
    client
}

/// Waits until a message has come, for longer than usual: nodes have to notice that another is dead.
fn eventually(client: &mut Client, limit: Duration) -> harness::packet::Publish {
    match client.next(Instant::now() + limit) {
        Some(Packet::Publish(message)) => {
            client.acknowledge(&message);
            message
        }
        other => panic!("a message expected, not {other:?}"),
    }
}

#[test]
fn a_message_reaches_subscribers_on_every_node() {
    let site = Site::shared();
    for version in BOTH {
        let topic = unique("everywhere");
        let mut subscribers: Vec<Client> = (1..=EDGE).map(|id| open(site.mqtt(id), version)).collect();
        subscribers.iter_mut().for_each(|one| {
            one.subscribe(&topic, 2);
        });
        // QoS 0 messages follow the filters that nodes tell each other: let them know this one.
        settle(&site, &topic, &mut subscribers);
        for from in 1..=EDGE {
            for qos in [0, 1, 2] {
                open(site.mqtt(from), version).publish(&topic, &format!("{from}/{qos}"), qos);
                for subscriber in &mut subscribers {
                    let mut message = subscriber.take();
                    while message.text() == "settle" {
                        message = subscriber.take();
                    }
                    assert_eq!((message.text(), message.qos), (format!("{from}/{qos}"), qos));
                }
            }
        }
    }
}

/// Until QoS 0 messages from every node reach every subscriber.
fn settle(site: &Site, topic: &str, subscribers: &mut [Client]) {
    let deadline = Instant::now() + Duration::from_secs(20);
    for from in 1..=EDGE {
        let mut publisher = open(site.mqtt(from), V311);
        let mut deaf: BTreeSet<usize> = (0..subscribers.len()).collect();
        while !deaf.is_empty() {
            assert!(Instant::now() < deadline, "QoS 0 of node {from} does not reach {deaf:?}");
            publisher.publish(topic, "settle", 0);
            publisher.publish(topic, "settled", 1);
            for (place, subscriber) in subscribers.iter_mut().enumerate() {
                if subscriber.until("settled").iter().any(|message| message.text() == "settle") {
                    deaf.remove(&place);
                }
            }
        }
    }
}

#[test]
fn a_push_to_an_expression_reaches_exactly_whom_it_means_wherever_they_are() {
    let site = Site::shared();
    let (run, topic) = (unique("run"), unique("news"));
    let id = |kind: &str| format!("{kind}-{run}");
    let (tag, alias) = (format!("run={run}"), format!("user-{run}"));
    for (kind, labels) in [
        ("tv", &["--tag", "os=tv", "--alias", &alias][..]),
        ("phone", &["--tag", "os=phone", "--alias", &alias]),
        ("box", &["--tag", "os=tv"]),
        ("away", &["--tag", "os=tv"]),
    ] {
        site.ok(&[&["terminal", "register", &id(kind), "--tag", &tag], labels].concat());
    }
    assert!(site.ok(&["terminal", "get", &id("tv"), "--json"]).contains(&alias));
    let connect = |kind: &str, node| site.connect(node, &Connect::new(V5, &id(kind)));
    let (mut tv, mut phone, mut cube) = (connect("tv", 1), connect("phone", 2), connect("box", EDGE));
    let push = |expression: &str, payload: &str| {
        let to = format!("tag:{tag} and ({expression})");
        let push = ["push", "--to", &to, "--topic", &topic, "--payload", payload, "--json"];
        let answer = site.ok(&push);
        (number(&answer, "push"), number(&answer, "audience"))
    };

    let (first, audience) = push("online and not tag:os=phone", "first");
    assert_eq!(audience, 2);
    for client in [&mut tv, &mut cube] {
        assert_eq!(client.take().text(), "first");
    }
    site.ok(&["status", &first.to_string(), "--watch"]);
    assert_eq!(push(&format!("alias:{alias} and not delivered:{first}"), "second").1, 1);
    assert_eq!(phone.take().text(), "second", "and not the first");

    let offline = format!("tag:{tag} and offline");
    let tried = site.ok(&["push", "--dry-run", "--to", &offline, "--topic", &topic, "--json"]);
    assert_eq!(number(&tried, "audience"), 1);
    assert!(tried.contains(&id("away")), "{tried}");

    // Two halves are everyone, and share nobody.
    let (one, other) = (push("sample:0-50%", "half").1, push("sample:50-100%", "half").1);
    assert_eq!(one + other, 4);
    assert_eq!(push("all", "last").1, 4);
    let mut away = connect("away", 3);
    for client in [&mut tv, &mut phone, &mut cube, &mut away] {
        assert_eq!(client.texts_until("last"), ["half"]);
    }
}

// [MQTT-3.1.4-3], 3.1.1 [MQTT-3.1.4-2].
#[test]
fn a_takeover_on_another_node_ends_the_old_connection() {
    let site = Site::shared();
    for version in BOTH {
        let connect = Connect::new(version, &unique("takeover")).resume();
        let mut old = site.connect(1, &connect);
        for node in [2, EDGE, 3, 1] {
            let (mut new, answer) = Client::open_with(site.mqtt(node), &connect);
            assert!(answer.session_present);
            old.is_thrown_out(&[0x8E]);
            new.ping();
            old = new;
        }
    }
}

// [MQTT-4.4.0-1], [MQTT-3.1.2-5].
#[test]
fn a_session_moves_to_another_node_with_its_unfinished_deliveries() {
    let site = Site::shared();
    for version in BOTH {
        let topic = unique("moves");
        let mut client = lasting(site.mqtt(1), version);
        let id = client.id.clone();
        client.subscribe(&topic, 2);
        let mut publisher = open(site.mqtt(2), version);
        for (text, qos) in [("acknowledged", 1), ("sent", 1), ("begun", 2), ("received", 2)] {
            publisher.publish(&topic, text, qos);
        }
        let first: Vec<_> = (0..4).map(|_| client.message()).collect();
        client.send(&build::ack(PUBACK, first[0].id));
        client.send(&build::ack(PUBREC, first[3].id));
        client.ack(PUBREL, first[3].id);
        // And one towards the server that is not released.
        client.send(&Publish::new(&unique("nobody"), "x").qos(2, 77).bytes(version));
        client.ack(PUBREC, 77);
        client.bye();
        // A message that the leader has handed to the old edge would come with DUP.
        harness::eventually("the leader knows of the disconnect", || {
            let online = ["push", "--dry-run", "--to", "topic and online", "--topic", &topic, "--json"];
            number(&site.ok(&online), "audience") == 0
        });
        publisher.publish(&topic, "meanwhile", 1);

        let mut client = resume(site.mqtt(EDGE), version, &id);
        let (mut again, mut released, mut new) = (Vec::new(), Vec::new(), Vec::new());
        while again.len() + released.len() + new.len() < 4 {
            match client.receive() {
                Packet::Publish(message) if message.dup => again.push((message.text(), message.id)),
                Packet::Publish(message) => new.push(message.text()),
                Packet::Ack(ack) if ack.kind == PUBREL => released.push(ack.id),
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(again, [("sent".to_owned(), first[1].id), ("begun".to_owned(), first[2].id)]);
        assert_eq!(released, [first[3].id]);
        assert_eq!(new, ["meanwhile"]);
        client.send(&Publish::new("repeated", "x").qos(2, 77).dup().bytes(version));
        client.ack(PUBREC, 77);
        client.send(&build::ack(PUBREL, 77));
        assert_eq!(client.ack(PUBCOMP, 77).reason, 0);
    }
}

// [MQTT-3.3.1-5], 3.1.1 [MQTT-3.3.1-5].
#[test]
fn a_retained_message_is_kept_for_all_nodes() {
    let site = Site::shared();
    for version in BOTH {
        for qos in [0, 1, 2] {
            let topic = unique("retained");
            let mut publisher = open(site.mqtt(EDGE), version);
            publisher.retain(&topic, "kept", qos);
            publisher.publish(&unique("behind"), "it", 1);
            for node in 1..=EDGE {
                let mut later = open(site.mqtt(node), version);
                later.subscribe(&topic, 2);
                let message = later.take();
                assert_eq!((message.text(), message.qos, message.retain), ("kept".to_owned(), qos, true));
            }
            open(site.mqtt(1), version).retain(&topic, "", 1);
        }
    }
}

// Section 4.8.2.
#[test]
fn a_shared_group_spans_nodes_and_each_message_comes_once() {
    let site = Site::shared();
    for qos in [1, 2] {
        let topic = unique("group");
        let filter = format!("$share/g/{topic}");
        let mut members: Vec<Client> = (1..=EDGE).map(|node| open(site.mqtt(node), V5)).collect();
        members.iter_mut().for_each(|member| {
            assert_eq!(member.subscribe(&filter, qos), qos);
        });
        let mut publisher = open(site.mqtt(2), V5);
        let texts: BTreeSet<String> = (0..40).map(|n| n.to_string()).collect();
        texts.iter().for_each(|text| {
            publisher.publish(&topic, text, qos);
        });
        let got = gather(&mut members, 40);
        assert_eq!(got.iter().map(Vec::len).sum::<usize>(), 40, "{got:?}");
        assert_eq!(got.iter().flatten().cloned().collect::<BTreeSet<_>>(), texts);
        assert!(got.iter().all(|one| !one.is_empty()), "everybody gets some: {got:?}");
    }
}

// Section 4.8.2.
#[test]
fn a_member_on_another_node_takes_over_what_a_leaving_one_had() {
    let site = Site::shared();
    let topic = unique("takes-over");
    let filter = format!("$share/g/{topic}");
    let mut first = open(site.mqtt(1), V5);
    first.subscribe(&filter, 1);
    open(site.mqtt(2), V5).publish(&topic, "x", 1);
    assert_eq!(first.message().text(), "x");
    let mut second = open(site.mqtt(EDGE), V5);
    second.subscribe(&filter, 1);
    first.hang_up();
    assert_eq!(second.take().text(), "x");
}

// Section 4.8.2.
#[test]
fn what_a_member_has_queued_during_a_failover_goes_to_another_member_once() {
    let mut site = Site::exclusive();
    let topic = unique("queued");
    let filter = format!("$share/g/{topic}");
    let slow = Connect::new(V5, &unique("slow")).with(property::two(id::RECEIVE_MAXIMUM, 1));
    let mut slow = site.open(EDGE, &slow);
    slow.subscribe(&filter, 1);
    let mut publisher = open(site.mqtt(EDGE), V5);
    for text in ["written", "queued"] {
        publisher.publish(&topic, text, 1);
    }
    assert_eq!(slow.message().text(), "written");
    for victim in [1, 2, 3] {
        site.kill(victim);
        site.heal();
    }
    let mut other = site.open(EDGE, &Connect::new(V5, &unique("other")));
    other.subscribe(&filter, 1);
    slow.hang_up();
    assert_eq!(
        BTreeSet::from([other.take().text(), other.take().text()]),
        ["queued", "written"].map(String::from).into()
    );
    publisher.publish(&topic, "fence", 1);
    assert_eq!(other.take().text(), "fence");
}

/// Takes what comes to these clients until `count` messages came, and whatever else is there then.
fn gather(clients: &mut [Client], count: usize) -> Vec<Vec<String>> {
    let mut got = vec![Vec::new(); clients.len()];
    let deadline = Instant::now() + Duration::from_secs(20);
    while got.iter().map(Vec::len).sum::<usize>() < count {
        assert!(Instant::now() < deadline, "{count} messages expected, these came: {got:?}");
        for (client, got) in clients.iter_mut().zip(&mut got) {
            client.ping_past(|message| {
                got.push(message.text());
                true
            });
        }
    }
    got
}

// Section 3.1.2.5: a server that dies counts as a connection that is lost.
#[test]
fn a_will_is_published_when_its_edge_is_killed() {
    let mut site = Site::exclusive();
    let topic = unique("will");
    let mut subscriber = open(site.mqtt(1), V5);
    subscriber.subscribe(&topic, 2);
    let mut dying = Vec::new();
    for version in BOTH {
        let plain = Connect::new(version, &unique("dying"));
        for connect in [plain.clone(), plain.resume()] {
            let will = Will::new(&topic, "gone").qos(1);
            dying.push(site.open(EDGE, &connect.will(will)));
        }
    }
    site.kill(EDGE);
    for _ in 0..4 {
        assert_eq!(eventually(&mut subscriber, EDGE_LOST_LIMIT).text(), "gone");
    }
}

// [MQTT-4.3.3-10], [MQTT-4.4.0-1]: exactly once, through the loss of the node that held the connection.
#[test]
fn qos_2_delivers_exactly_once_through_the_kill_of_an_edge() {
    let mut site = Site::exclusive();
    for version in BOTH {
        let topic = unique("once");
        let mut subscriber = lasting(site.mqtt(EDGE), version);
        let id = subscriber.id.clone();
        subscriber.subscribe(&topic, 2);
        let mut publisher = lasting(site.mqtt(EDGE), version);
        let publisher_id = publisher.id.clone();
        for (packet, text) in [(1, "sent"), (2, "received"), (3, "released")] {
            publisher.send(&Publish::new(&topic, text).qos(2, packet).bytes(version));
            publisher.ack(PUBREC, packet);
        }
        publisher.send(&build::ack(PUBREL, 3));
        publisher.ack(PUBCOMP, 3);
        let first: Vec<_> = (0..3).map(|_| subscriber.message()).collect();
        subscriber.send(&build::ack(PUBREC, first[1].id));
        subscriber.ack(PUBREL, first[1].id);
        subscriber.acknowledge(&first[2]);
        subscriber.ping();
        site.kill(EDGE);

        // The publisher does not know whether its messages arrived: both are sent again, with DUP.
        let (mut publisher, connack) = site.open_session(1, &Connect::new(version, &publisher_id).resume());
        assert!(connack.session_present);
        for (packet, text) in [(1, "sent"), (2, "received")] {
            publisher.send(&Publish::new(&topic, text).qos(2, packet).dup().bytes(version));
            publisher.ack(PUBREC, packet);
            publisher.send(&build::ack(PUBREL, packet));
            assert_eq!(publisher.ack(PUBCOMP, packet).reason, 0);
        }
        publisher.publish(&topic, "fence", 2);

        let (mut subscriber, connack) = site.open_session(2, &Connect::new(version, &id).resume());
        assert!(connack.session_present);
        let (mut texts, mut released) = (Vec::<(String, u16, bool)>::new(), Vec::new());
        while texts.last().is_none_or(|(text, ..)| text != "fence") {
            match subscriber.receive() {
                Packet::Publish(message) => {
                    subscriber.send(&build::ack(PUBREC, message.id));
                    texts.push((message.text(), message.id, message.dup));
                }
                Packet::Ack(ack) if ack.kind == PUBREL => {
                    subscriber.send(&build::ack(PUBCOMP, ack.id));
                    released.push(ack.id);
                }
                other => panic!("{other:?}"),
            }
        }
        // What had its PUBREC is released, and never published again. The last one may be released again: its PUBCOMP
        // was not on record yet.
        assert_eq!(texts[0], ("sent".to_owned(), first[0].id, true));
        assert_eq!(texts.len(), 2, "{texts:?}");
        assert!(released.contains(&first[1].id), "{released:?}");
        site.heal();
    }
}

// DESIGN: nothing acknowledged is lost with an edge.
#[test]
fn qos_1_messages_survive_the_kill_of_an_edge() {
    let mut site = Site::exclusive();
    let topic = unique("survive");
    let mut subscriber = lasting(site.mqtt(EDGE), V5);
    let id = subscriber.id.clone();
    subscriber.subscribe(&topic, 1);
    let mut publisher = open(site.mqtt(EDGE), V5);
    for n in 0..20 {
        publisher.publish(&topic, &n.to_string(), 1);
    }
    assert_eq!(subscriber.take().text(), "0");
    site.kill(EDGE);
    open(site.mqtt(1), V5).publish(&topic, "fence", 1);
    let (mut subscriber, connack) = site.open_session(2, &Connect::new(V5, &id).resume());
    assert!(connack.session_present);
    let got: BTreeSet<String> = subscriber.texts_until("fence").into_iter().collect();
    assert!((1..20).all(|n| got.contains(&n.to_string())), "{got:?}");
}

// Sessions, subscriptions and retained messages are the cluster's, not a leader's.
#[test]
fn sessions_and_retained_messages_survive_the_kill_of_the_leader() {
    let mut site = Site::exclusive();
    let topic = unique("leader");
    let mut subscriber = lasting(site.mqtt(EDGE), V5);
    let id = subscriber.id.clone();
    subscriber.subscribe(&topic, 2);
    open(site.mqtt(EDGE), V5).retain(&topic, "kept", 1);
    assert_eq!(subscriber.take().text(), "kept");
    // Whichever leads: two of them are killed, one after the other, and the leader was one of any two of three at
    // least with the next election.
    for victim in [1, 2] {
        site.kill(victim);
        let mut publisher = site.open(EDGE, &Connect::new(V5, &unique("publisher")));
        publisher.publish(&topic, &format!("after {victim}"), 2);
        site.heal();
    }
    let mut subscriber = site.open(3, &Connect::new(V5, &id).resume());
    let mut later = site.open(3, &Connect::new(V5, &unique("later")));
    later.subscribe(&topic, 1);
    assert_eq!(later.take().text(), "kept");
    let mut publisher = open(site.mqtt(1), V5);
    publisher.publish(&topic, "fence", 2);
    let got = subscriber.texts_until("fence");
    assert!(got.contains(&"after 1".to_owned()) && got.contains(&"after 2".to_owned()), "{got:?}");
    publisher.retain(&topic, "", 1);
}

// Section 3.2.2.2: 0x88, in MQTT 3.1.1 return code 3.
#[test]
fn connect_without_a_leader_is_refused_as_server_unavailable_in_bounded_time() {
    let mut site = Site::exclusive();
    // Of three, one is no majority.
    site.pause(1);
    site.pause(2);
    for (version, code) in [(V311, 3), (V5, 0x88)] {
        for node in [3, EDGE] {
            let deadline = Instant::now() + Duration::from_secs(30);
            loop {
                let start = Instant::now();
                let mut client = Client::dial(site.mqtt(node), version);
                client.send(&Connect::new(version, &unique("c")).resume().bytes());
                let limit = Duration::from_secs(15);
                let Some(Packet::Connack(answer)) = client.next(start + limit) else {
                    panic!("node {node} does not answer CONNECT within {limit:?}")
                };
                if answer.reason == code {
                    client.is_closed();
                    break;
                }
                assert_eq!(answer.reason, 0, "refused for another reason");
                assert!(Instant::now() < deadline, "still accepted");
            }
        }
    }
}

// A cluster of its own is one broker for session expiry too.
#[test]
fn a_session_ends_when_its_expiry_passes_on_whatever_node() {
    let site = Site::shared();
    let id = unique("expires");
    let connect =
        Connect { clean: false, ..Connect::new(V5, &id) }.with(property::four(id::SESSION_EXPIRY, 1));
    site.connect(1, &connect).bye();
    std::thread::sleep(Duration::from_millis(3_000));
    let (_, answer) = Client::open_with(site.mqtt(2), &connect);
    assert!(!answer.session_present);
    assert_eq!(answer.properties.number(id::ASSIGNED_CLIENT_ID), None);
}

#[test]
fn a_will_that_was_discarded_is_not_published_when_the_client_reconnects_during_a_change_of_leader() {
    let mut site = Site::exclusive();
    let leader = site.leader();
    let (topic, other) = (unique("discarded"), leader % 3 + 1);
    let mut watcher = open(site.mqtt(other), V5);
    watcher.subscribe(&topic, 1);
    // In both directions, because either edge may be the first to find the new leader.
    let connects: Vec<_> = (0..12)
        .map(|n| Connect::new(V5, &unique("tidy")).will(Will::new(&topic, &format!("will {n}")).qos(1)))
        .collect();
    let edges = |n: usize| if n.is_multiple_of(2) { (EDGE, other) } else { (other, EDGE) };
    let first = connects.iter().enumerate().map(|(n, connect)| site.connect(edges(n).0, connect));
    let first: Vec<_> = first.collect();
    site.kill(leader);
    first.into_iter().for_each(Client::bye);
    let mut again: Vec<_> = (0..connects.len()).map(|n| Client::dial(site.mqtt(edges(n).1), V5)).collect();
    again.iter_mut().zip(&connects).for_each(|(client, connect)| client.send(&connect.bytes()));
    again.iter_mut().for_each(|client| assert!(matches!(client.receive(), Packet::Connack(_))));
    site.open(other, &Connect::new(V5, &unique("last"))).publish(&topic, "end", 1);
    assert_eq!(watcher.texts_until("end"), [""; 0]);
}

#[test]
fn pingreq_is_answered_while_a_publish_waits_for_a_leader() {
    let mut site = Site::exclusive();
    let (topic, mut client) = (unique("waits"), open(site.mqtt(EDGE), V5));
    (1..EDGE).for_each(|id| site.pause(id));
    let (subscribe, publish) = (build::subscribe(V5, 1, &[(&topic, 1)], &[]), Publish::new(&topic, "x"));
    client.send(&[subscribe, publish.bytes(V5)].concat());
    client.ping();
    client.ping();
}

/// The highest value of `mqtt.packet_size_max`.
const PACKET_LEN_MAX: usize = 16 << 20;

/// Returns a PUBLISH that has exactly [`PACKET_LEN_MAX`] bytes in MQTT 3.1.1.
fn largest(topic: &str, qos: u8) -> Publish {
    let mut payload = (qos..=250).collect::<Vec<u8>>().repeat(PACKET_LEN_MAX / 200);
    payload.truncate(PACKET_LEN_MAX - 7 - topic.len() - if qos > 0 { 2 } else { 0 });
    Publish { payload, ..Publish::new(topic, "").qos(qos, 1) }
}

fn receives(client: &mut Client, sent: &Publish, is_retained: bool) {
    let message = eventually(client, EDGE_LOST_LIMIT);
    assert_eq!(
        (message.topic.as_bytes(), message.qos, message.retain),
        (&sent.topic[..], sent.qos, is_retained)
    );
    assert!(message.payload == sent.payload, "the payload of {} differs", message.topic);
}

#[test]
fn a_retained_message_of_16_mib_reaches_every_node_with_each_qos_and_survives_a_restart() {
    let mut site = Site::with(3, 1).anonymous().websocket().prepare();
    (1..=EDGE).for_each(|id| site.configure(id, "mqtt", "packet_size_max = \"16MB\""));
    site.begin();
    for node in 1..=EDGE {
        harness::eventually("CONNACK announces the setting", || {
            let (_, answer) = Client::ask(site.mqtt(node), &Connect::new(V5, &unique("probe")));
            answer.properties.number(id::MAXIMUM_PACKET_SIZE) == Some(PACKET_LEN_MAX as u32)
        });
    }
    let mut over_websocket = Client::over(Box::new(WebSocket::open(site.ws(2))), V5);
    assert_eq!(over_websocket.login(&Connect::new(V5, &unique("browser"))).reason, 0);
    let mut subscribers = [lasting(site.mqtt(1), V311), over_websocket, open(site.mqtt(3), V5)];
    for (subscriber, filter) in subscribers.iter_mut().zip(["large/#", "large/#", "$share/workers/large/#"]) {
        assert_eq!(subscriber.subscribe(filter, 2), 2);
    }

    // The last message is not retained, so it bypasses the log.
    let retained = [0, 1, 2].map(|qos| largest(&format!("large/{qos}"), qos).retain());
    let relayed = largest("large/relayed", 0);
    for (sent, node) in retained.iter().chain([&relayed]).zip([1, 2, 3, EDGE]) {
        let mut publisher = open(site.mqtt(node), V311);
        assert_eq!(publisher.publish_this(sent), 0);
        subscribers.iter_mut().for_each(|subscriber| receives(subscriber, sent, false));
    }

    (1..EDGE).for_each(|node| site.kill(node));
    site.heal();
    for (sent, node) in retained.iter().zip([EDGE, 1, 2]) {
        let mut late = site.open(node, &Connect::new(V5, &unique("late")));
        assert_eq!(late.subscribe(&String::from_utf8_lossy(&sent.topic), 2), 2);
        receives(&mut late, sent, true);
    }
}
