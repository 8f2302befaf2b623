//! Tests the information about the cluster that the leader sends to edges.

use super::*;

fn peers(sent: &[Sent]) -> Vec<Vec<String>> {
    let peers = |frame: LeaderControl| match frame {
        LeaderControl::Peers(peers) => Some(peers),
        LeaderControl::PeerListeners(peers) => {
            Some(peers.into_iter().map(|(kind, address)| format!("{} {address}", kind.name())).collect())
        }
        _ => None,
    };
    controls(sent).into_iter().filter_map(peers).collect()
}

fn forwards(sent: &[Sent]) -> Vec<bool> {
    let forward = |frame: LeaderControl| match frame {
        LeaderControl::ForwardTransient(forward) => Some(forward),
        _ => None,
    };
    controls(sent).into_iter().filter_map(forward).collect()
}

#[test]
fn edges_are_told_where_else_their_terminals_may_go() {
    let mut w = World::new();
    let a = w.link_edge(1);
    assert_eq!(peers(&w.take(a)), Vec::<Vec<String>>::new());
    let b = w.link_edge(2);
    assert_eq!(peers(&w.take(a)), [["tcp edge-2:1883".to_owned()]]);
    assert_eq!(peers(&w.take(b)), [["tcp edge-1:1883".to_owned()]]);
    w.event(Event::Control(b, EdgeControl::Draining));
    assert_eq!(peers(&w.take(a)), [Vec::<String>::new()], "nobody else takes terminals");
    assert_eq!(peers(&w.take(b)), Vec::<Vec<String>>::new(), "nothing has changed for it");
}

#[test]
fn listener_kinds_are_sent_only_to_edges_that_support_them() {
    let mut w = World::new();
    let (old, new) = (w.link_edge_at(1, Level::V0_1), w.link_edge(2));
    let third = w.link_edge(3);
    for link in [old, new, third] {
        w.take(link);
    }
    let listeners = [(ListenerKind::Tcp, "edge-3:1883"), (ListenerKind::Tls, "edge-3:8883")];
    let listeners = listeners.map(|(kind, address)| (kind, address.to_owned()));
    w.event(Event::Control(third, EdgeControl::Listeners(listeners.into())));
    let told = ["tcp edge-1:1883", "tcp edge-3:1883", "tls edge-3:8883"].map(str::to_owned);
    assert_eq!(peers(&w.take(new)), [told]);
    assert_eq!(peers(&w.take(old)), Vec::<Vec<String>>::new(), "nothing has changed for it");
    w.event(Event::Control(third, EdgeControl::Draining));
    assert_eq!(peers(&w.take(old)), [["edge-2:1883".to_owned()]]);
}

#[test]
fn heartbeats_are_answered_with_the_counters_of_all_edges() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let client = w.connect(a, w.persistent("guest"));
    w.publish(
        a,
        PublishBody::Retain {
            message: Message { retain: true, ..published("news", Qos::AtMostOnce) },
            ttl_ms: None,
        },
    )
    .expect("kept");
    // Each edge also has two sessions that are not replicated.
    let heartbeat = |nonce, connected| {
        let stats = Stats { connected, sessions: 2, bytes_sent: 100, ..Stats::default() };
        EdgeControl::Heartbeat { nonce, stats }
    };
    w.event(Event::Control(a, heartbeat(1, 1)));
    w.pass(200);
    w.event(Event::Confirmed(w.now.mono_ms));
    w.event(Event::Control(b, heartbeat(1, 0)));
    let acks = controls(&w.take(b));
    assert!(
        matches!(&acks[..], [.., LeaderControl::HeartbeatAck { cluster, .. }] if *cluster == Stats::UNKNOWN),
        "there is no sum before every edge has reported: {acks:?}"
    );
    w.pass(1_000);
    let now = w.now.mono_ms;
    w.event(Event::Confirmed(now));
    w.take(b);
    w.event(Event::Control(b, heartbeat(2, 0)));
    let expected = Stats { connected: 1, bytes_sent: 200, sessions: 5, retained: 1, ..Stats::default() };
    let acks = controls(&w.take(b));
    assert!(
        matches!(&acks[..], [LeaderControl::HeartbeatAck { nonce: 2, cluster, .. }] if *cluster == expected),
        "{acks:?}"
    );
    w.event(Event::LinkClosed(a));
    w.pass(200);
    w.event(Event::Control(b, heartbeat(3, 0)));
    let expected = Stats { connected: 0, sessions: 3, ..expected };
    let acks = controls(&w.take(b));
    assert!(
        matches!(&acks[..], [.., LeaderControl::HeartbeatAck { cluster, .. }] if *cluster == expected),
        "of an edge without a link, only the traffic counts: {acks:?}"
    );
    drop(client);
}

#[test]
fn qos_0_messages_are_forwarded_while_there_is_a_shared_group() {
    let mut w = World::new();
    let a = w.link_edge(1);
    let mut client = w.connect(a, w.bind("guest"));
    w.take(a);
    w.subscribe(&mut client, "$share/g/news", Qos::AtMostOnce);
    assert_eq!(forwards(&w.take(a)), [true]);
    w.unsubscribe(&client, "$share/g/news");
    w.pass(200);
    assert_eq!(forwards(&w.take(a)), [false]);
}

fn set_receive_max(w: &mut World, value: &str) -> LeaderControl {
    let set = [("mqtt.receive_max".to_owned(), Some(value.to_owned()))].into();
    let change = cluster_proto::settings::SharedChange { set, ..Default::default() };
    w.apply(CommandBody::ChangeShared(Box::new(change)));
    LeaderControl::Settings(w.tables.shared_settings().as_ref().clone())
}

#[test]
fn settings_precede_the_welcome_and_follow_each_change_on_links_of_level_9() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
    let first = set_receive_max(&mut w, "1");
    let (old, new) = (w.link_edge_at(1, Level::V0_3), w.link_edge(2));
    let sent = controls(&w.take(new));
    assert!(sent[0] == first && matches!(sent[1], LeaderControl::Welcome(_)), "{sent:?}");

    let second = set_receive_max(&mut w, "2");
    w.pass(400);
    let is_settings = |frame: &LeaderControl| matches!(frame, LeaderControl::Settings(_));
    assert_eq!(controls(&w.take(new)).into_iter().filter(is_settings).collect::<Vec<_>>(), [second]);
    assert!(!controls(&w.take(old)).iter().any(is_settings));
}

#[test]
fn no_terminal_is_redirected_to_a_listener_that_is_not_served() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let listeners = [(ListenerKind::Tls, "edge-2:8883"), (ListenerKind::Ws, "edge-2:8083")];
    let listeners = listeners.map(|(kind, address)| (kind, address.to_owned()));
    w.event(Event::Control(b, EdgeControl::Listeners(listeners.into())));
    w.take(a);
    for has_tls in [false, true] {
        let served = vec![(ListenerKind::Tls, has_tls), (ListenerKind::Ws, true)];
        w.event(Event::Control(b, EdgeControl::Served(served)));
    }
    assert_eq!(peers(&w.take(a)), [vec!["ws edge-2:8083"], vec!["tls edge-2:8883", "ws edge-2:8083"]]);
}
