//! Tests the information that a device and its owner get: listeners, Reason Strings, last connections and unregistered
//! clients.

use std::{collections::BTreeSet, net::SocketAddr};

use harness::{
    build,
    packet::Packet,
    property::{self, Properties as _, Property, id},
    site::{Cli, dev},
    wait_for,
};

use super::*;

const EXPIRED: &str = "credential expired";
const REVOKED: &str = "credential revoked";
const DELETED: &str = "terminal deleted";
const ADMINISTRATIVE_ACTION: u8 = 0x98;

/// One node, or a cluster.
struct Broker {
    cli: Cli,
    /// Two edges; on one node, the same twice.
    edges: [SocketAddr; 2],
    ws: SocketAddr,
}

impl Broker {
    fn token(&self, id: &str, options: &str) -> String {
        self.cli.issue(&format!("terminal credential {id}{options}"))
    }

    fn open(&self, connect: &Connect) -> Client {
        Client::open_with(self.edges[0], connect).0
    }

    /// The reason code and the Reason String of CONNACK, at the other edge.
    fn answer(&self, connect: &Connect) -> (u8, String) {
        let answer = Client::ask(self.edges[1], connect).1;
        (answer.reason, reason_string(&answer.properties))
    }

    /// The terminal, once its record has this value.
    fn recorded(&self, id: &str, pointer: &str, value: &str) -> Value {
        wait_for(&format!("{id} has {value} at {pointer}"), || {
            let terminal = self.cli.json(&format!("terminal get {id}"));
            assert!(terminal.get("last_connection").is_some(), "{terminal}");
            terminal.pointer(pointer).is_some_and(|found| found == value).then_some(terminal)
        })
    }
}

fn reason_string(properties: &[Property]) -> String {
    properties.text(id::REASON_STRING).unwrap_or_default().to_owned()
}

fn farewell(client: &mut Client) -> (u8, String) {
    let Packet::Disconnect(end) = client.receive() else { panic!("DISCONNECT expected") };
    (end.reason, reason_string(&end.properties))
}

fn denied(text: &str) -> (u8, String) {
    (NOT_AUTHORIZED, text.to_owned())
}

fn a_credential_names_every_listener(broker: &Broker) {
    let credential = broker.cli.json("terminal credential listed");
    let listeners = credential["listeners"].as_array().unwrap();
    let [first, second] = broker.edges.map(|edge| format!("mqtt://{edge}"));
    for url in [first, second, format!("ws://{}/mqtt", broker.ws)] {
        assert!(listeners.contains(&json!(url)), "{url} is not in {listeners:?}");
    }
}

fn an_expired_credential_is_called_expired(broker: &Broker) {
    let token = broker.token("brief", " --ttl 1s");
    eventually("it expires", || broker.answer(&device("brief", "default", &token)).0 == NOT_AUTHORIZED);
    assert_eq!(broker.answer(&device("brief", "default", &token)), denied(EXPIRED));
    let refusal = &broker.recorded("brief", "/last_refusal/reason", "credential-expired")["last_refusal"];
    assert_eq!((&refusal["proven"], &refusal["code"]), (&json!(true), &json!(NOT_AUTHORIZED)));

    let by_method = |token: &str| {
        [property::text(id::AUTH_METHOD, "JWT"), property::binary(id::AUTH_DATA, token.as_bytes())]
    };
    let [method, data] = by_method(&broker.token("brief", ""));
    let mut client = broker.open(&Connect::new(V5, "brief").with(method).with(data));
    client.send(&build::auth(0x19, &by_method(&token)));
    assert_eq!(farewell(&mut client), denied(EXPIRED));
}

fn a_connection_that_outlives_its_credential_is_told_so(broker: &Broker) {
    let (mut client, _) = wait_for("a credential is used in time", || {
        let connect = device("outlived", "default", &broker.token("outlived", " --ttl 2s"));
        Some(Client::ask(broker.edges[0], &connect)).filter(|(_, answer)| answer.reason == 0)
    });
    assert_eq!(farewell(&mut client), denied(EXPIRED));
}

fn a_revoked_terminal_is_told_and_explained(broker: &Broker) {
    let connect = device("stolen", "default", &broker.token("stolen", ""));
    let mut client = broker.open(&connect);
    broker.cli.json("terminal revoke stolen");
    assert_eq!(farewell(&mut client), denied(REVOKED));
    assert_eq!(broker.answer(&connect), denied(REVOKED));
    assert_eq!(broker.answer(&device("stolen", "default", "a guess")), (BAD_PASSWORD, String::new()));
    broker.recorded("stolen", "/last_connection/end_reason", "revoked");
    broker.recorded("stolen", "/last_refusal/reason", "revoked");

    let push = broker.cli.json("push --to terminal:stolen --topic news --payload x")["push"].clone();
    let explain = || broker.cli.json(&format!("explain {push} stolen"));
    let explained = explain();
    let words = explained["words"].as_str().unwrap();
    assert!(words.contains("is revoked") && words.contains("is being refused (revoked)"), "{words}");
    assert_eq!((&explained["revoked"], &explained["explanation"]), (&json!(true), &json!("not-connected")));

    broker.open(&device("stolen", "default", &broker.token("stolen", ""))).hang_up();
    broker.recorded("stolen", "/last_connection/end_reason", "connection-lost");
    assert_eq!(explain()["revoked"], false);
}

fn a_deleted_terminal_is_told_and_leaves_no_record(broker: &Broker) {
    let connect = device("sold", "default", &broker.token("sold", ""));
    let mut client = broker.open(&connect);
    broker.recorded("sold", "/last_connection/protocol", "5");
    broker.cli.json("terminal delete sold");
    assert_eq!(farewell(&mut client), (ADMINISTRATIVE_ACTION, DELETED.to_owned()));
    assert_eq!(broker.answer(&connect), denied(DELETED));
    broker.cli.json("terminal register sold");
    assert_eq!(broker.answer(&connect), denied(DELETED));
    assert_eq!(broker.recorded("sold", "/last_refusal/reason", "deleted")["last_connection"], Value::Null);

    broker.cli.json("terminal register unproven");
    let mut anonymous = broker.open(&Connect::new(V5, "unproven"));
    broker.cli.json("terminal delete unproven");
    assert_eq!(farewell(&mut anonymous), (ADMINISTRATIVE_ACTION, String::new()));
}

fn a_terminal_of_a_deleted_app_is_called_deleted(broker: &Broker) {
    broker.cli.json("app create closed");
    let connect = device("tv", "closed", &broker.token("tv", " --app closed"));
    let mut client = broker.open(&connect);
    broker.cli.json("app delete closed --confirm closed");
    assert_eq!(farewell(&mut client), denied(DELETED));
    assert_eq!(broker.answer(&connect), denied(DELETED));
}

fn the_newest_connection_and_refusal_are_recorded(broker: &Broker) {
    let token = broker.token("meter", "");
    let mut old = broker.open(&device("meter", "default", &token));
    let new = Client::open_with(broker.edges[1], &Connect::new(V311, "meter").login("default", &token)).0;
    old.ends(&[0x8E]);
    let last = &broker.recorded("meter", "/last_connection/protocol", "3.1.1")["last_connection"];
    assert_eq!((&last["listener"], &last["end_reason"]), (&json!("tcp"), &Value::Null));
    assert!(last["address"].as_str().unwrap().starts_with("127.0.0.1:"), "{last}");
    new.bye();
    let ended = &broker.recorded("meter", "/last_connection/end_reason", "disconnect")["last_connection"];
    assert_eq!(ended["connected_at_ms"], last["connected_at_ms"]);
    assert!(ended["ended_at_ms"].is_u64() && ended["connected_at_ms"].is_u64(), "{ended}");

    assert_eq!(broker.answer(&device("meter", "default", "hunter2")).0, BAD_PASSWORD);
    let terminal = broker.recorded("meter", "/last_refusal/reason", "bad-credential");
    assert_eq!(terminal["last_refusal"]["proven"], false);
    let text = broker.cli.ok("terminal get meter");
    assert!(text.contains("MQTT 3.1.1 over tcp") && text.contains("bad-credential"), "{text}");
    assert!(!format!("{terminal}{text}").contains("hunter2"));
}

fn unregistered_clients_are_listed_in_pages(broker: &Broker) {
    let guest = |id| Connect::new(V5, id);
    let connects =
        [guest("guest-a"), guest("guest-b"), guest("guest-c").lasting(), guest("guest-d").lasting()];
    let _clients = connects.map(|connect| broker.open(&connect));
    let _member = broker.open(&device("guest-member", "default", &broker.token("guest-member", "")));
    let _joined = Client::open_with(broker.edges[1], &guest("guest-joined"));
    broker.cli.json("terminal register guest-joined");
    let (mut listed, mut after) = (BTreeSet::new(), Some(String::new()));
    while let Some(cursor) = after {
        let page = broker.cli.json(&format!("terminal unregistered --limit 1 --after={cursor}"));
        let clients = page["clients"].as_array().unwrap();
        assert!(clients.len() <= 1, "{page}");
        listed.extend(clients.iter().map(|it| format!("{} {}", it["id"].as_str().unwrap(), it["session"])));
        after = page["next"].as_str().map(str::to_owned);
    }
    listed.retain(|client| client.starts_with("guest-"));
    assert_eq!(Vec::from_iter(listed), ["guest-a false", "guest-b false", "guest-c true", "guest-d true"]);
    broker.cli.json("app create apart");
    assert_eq!(broker.cli.json("terminal unregistered --app apart")["clients"], json!([]));
}

/// The cases use different terminals, and mostly wait for records, so they run side by side.
fn run_cases(broker: &Broker) {
    let cases: [fn(&Broker); 8] = [
        a_credential_names_every_listener,
        an_expired_credential_is_called_expired,
        a_connection_that_outlives_its_credential_is_told_so,
        a_revoked_terminal_is_told_and_explained,
        a_deleted_terminal_is_told_and_leaves_no_record,
        a_terminal_of_a_deleted_app_is_called_deleted,
        the_newest_connection_and_refusal_are_recorded,
        unregistered_clients_are_listed_in_pages,
    ];
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(move || case(broker));
        }
    });
}

#[test]
fn one_node_tells_devices_and_owners_about_connections() {
    let site = dev();
    site.wait_for_level();
    run_cases(&Broker { cli: site.at(1), edges: [site.mqtt(1); 2], ws: site.ws(1) });
}

#[test]
fn three_nodes_tell_devices_and_owners_about_connections_and_a_lost_edge() {
    let mut site = Site::with(3, 1).anonymous().websocket().start();
    site.wait_for_level();
    let edge = 4;
    let broker = Broker { cli: site.at(edge), edges: [site.mqtt(edge), site.mqtt(2)], ws: site.ws(3) };
    run_cases(&broker);

    let connect = device("stranded", "default", &broker.token("stranded", ""));
    let _client = broker.open(&connect);
    broker.recorded("stranded", "/last_connection/protocol", "5");
    site.kill(edge);
    site.heal();
    broker.recorded("stranded", "/last_connection/end_reason", "edge-lost");
}

#[test]
fn a_login_step_tells_expired_revoked_and_deleted_apart_but_not_to_another_user() {
    let site = fleet();
    let edge = site.mqtt(EDGE);
    let broker = Broker { cli: site.at(EDGE), edges: [edge; 2], ws: edge };
    let tls = json!(format!("mqtts://{}", site.ws(EDGE)));
    assert!(broker.cli.json("terminal credential secure")["listeners"].as_array().unwrap().contains(&tls));
    set_user(&site, "ann", "pw", &[]);
    set_user(&site, "eve", "pw", &[]);
    site.ok("login add passwd --register");
    let sign = owners::issuer(&site, "--register");
    site.open(EDGE, &device("any", "", &sign(json!({ "sub": "meter" })))).bye();
    assert_eq!(
        broker.answer(&device("any", "", &sign(json!({ "sub": "meter", "exp": 5 })))),
        denied(EXPIRED)
    );

    site.open(EDGE, &device("phone", "ann", "pw")).bye();
    assert_eq!(broker.answer(&device("phone", "ann", "wrong")), (BAD_PASSWORD, String::new()));
    broker.recorded("phone", "/last_refusal/reason", "bad-credential");
    broker.recorded("meter", "/last_refusal/reason", "credential-expired");
    site.ok("terminal revoke phone");
    assert_eq!(broker.answer(&device("phone", "ann", "pw")), denied(REVOKED));
    assert_eq!(broker.answer(&device("phone", "eve", "pw")), denied(""));
    site.ok("terminal delete phone");
    assert_eq!(broker.answer(&device("phone", "ann", "pw")), denied(DELETED));
}

#[test]
fn a_refusal_for_size_is_named_in_the_log_and_in_terminal_get() {
    let site = fleet();
    let mut client = site.open(EDGE, &site.login("zigbee"));
    let mut header = vec![0x31];
    build::variable(1_400_000, &mut header);
    client.send(&header);
    client.is_thrown_out(&[0x95]);
    eventually("the edge's log names the terminal, the size and the setting", || {
        let log = site.log(EDGE);
        log.lines()
            .any(|line| ["zigbee", "1400004", "mqtt.packet_size_max"].iter().all(|it| line.contains(it)))
    });
    eventually("`terminal get` names the reason code", || {
        site.ok("terminal get zigbee").contains("refused (packet too large, 0x95)")
    });
    let last = &site.json("terminal get zigbee")["last_connection"];
    assert_eq!((&last["end_reason"], &last["end_code"]), (&json!("refused"), &json!(0x95)));
}
