//! Metadata and recalls over MQTT 5, in a cluster that does not use wakes.

use harness::{
    V5,
    build::{self, Connect, Will},
    client::Client,
    eventually,
    packet::{PUBACK, Publish},
    property::{self, Properties as _},
    site::{EDGE, Site},
    unique,
};
use serde_json::{Value, json};

const METADATA: &str = "carillon-metadata";
const RECALLED: &str = "$carillon/recalled";
const SHOWN: &str = "$carillon/shown";
const NOT_AUTHORIZED: u8 = 0x87;
const QUOTA_EXCEEDED: u8 = 0x97;

fn open(site: &Site, node: u64, connect: Connect) -> Client {
    let (client, connack) = Client::open_with(site.mqtt(node), &connect.with(property::user(METADATA, "1")));
    assert_eq!(connack.properties.pairs(), [(METADATA, "1")]);
    client
}

fn terminal(site: &Site, node: u64) -> Client {
    open(site, node, Connect::new(V5, &site.registered("phone")))
}

fn push(site: &Site, to: &str, options: &[&str]) -> u64 {
    site.push(&format!("terminal:{to}"), &[&["--topic", "news"], options].concat())
}

fn delivered(site: &Site, client: &mut Client, options: &[&str]) -> String {
    let id = push(site, &client.id, options);
    assert_eq!(metadata(&client.take())["id"], id.to_string());
    eventually("the push is delivered", || site.count(id, "delivered") == 1);
    id.to_string()
}

#[track_caller]
fn metadata(message: &Publish) -> Value {
    let [("carillon-push", wave), (METADATA, json), ..] = message.properties.pairs()[..] else {
        panic!("{message:?}")
    };
    let json: Value = serde_json::from_str(json).unwrap();
    assert_eq!(json.get("wave").unwrap_or(&json["id"]), wave);
    json
}

#[track_caller]
fn notice(client: &mut Client) -> String {
    let message = client.message();
    assert_eq!((message.topic.as_str(), message.qos), (RECALLED, 0));
    message.text()
}

#[test]
fn a_push_has_the_same_metadata_live_pulled_and_resent() {
    let site = Site::shared();
    for qos in ["1", "2"] {
        let (mut live, away) = (terminal(&site, 1), site.registered("away"));
        let options = ["--qos", qos, "--urgent", "--ttl", "1h", "--collapse-key", "é\""];
        let id = push(&site, &format!("{},{away}", live.id), &options).to_string();
        let first = metadata(&live.take());
        let (time, tag) = (first["time"].as_u64().unwrap(), first["tag"].as_str().unwrap());
        let expires = time + 3_600_000;
        assert_eq!(
            first,
            json!({ "id": id, "time": time, "expires": expires, "urgent": true, "collapse_key": "é\"", "tag": tag })
        );
        for (node, dup) in [(EDGE, false), (2, true)] {
            let mut client = open(&site, node, Connect::new(V5, &away).resume());
            let message = client.message();
            assert_eq!((message.dup, &metadata(&message)), (dup, &first));
            client.bye();
        }
    }
}

#[test]
fn a_batch_and_a_large_push_arrive_in_order_with_their_metadata() {
    let site = Site::shared();
    let mut client = terminal(&site, EDGE);
    let mut ids = vec![push(&site, &client.id, &["--payload", &"x".repeat(100_000)])];
    let line = json!({ "to": format!("terminal:{}", client.id), "topic": "n", "payload": "x" });
    ids.extend(site.push_all(&format!("{line}\n").repeat(400)));
    for id in ids {
        assert_eq!(metadata(&client.take())["id"], id.to_string());
    }
}

#[test]
fn metadata_and_notices_of_waves_name_the_whole_push() {
    let site = Site::shared();
    let mut clients = [1, EDGE].map(|node| terminal(&site, node));
    let id = push(&site, &format!("{},{}", clients[0].id, clients[1].id), &["--per-second", "1"]).to_string();
    let [first, second] = clients.each_mut().map(|client| metadata(&client.take()));
    assert!(first["id"] == id && second["id"] == id && first["wave"] != second["wave"], "{first} {second}");
    assert_eq!(clients[1].publish("$carillon/opened", &id, 1), 0);
    site.ok(&["cancel", &id]);
    assert_eq!(clients.each_mut().map(notice), [id.as_str(); 2]);
}

/// Returns the options of a push with a collapse key that is due in so many seconds.
fn due_in(seconds: i64, key: &str) -> [String; 4] {
    let at = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(seconds);
    ["--at".to_owned(), at.to_string(), "--collapse-key".to_owned(), key.to_owned()]
}

#[test]
fn editing_one_scheduled_push_keeps_the_later_ones_with_its_collapse_key() {
    let site = Site::shared();
    let (mut client, away, key) = (terminal(&site, EDGE), site.registered("away"), unique("briefing"));
    let to = format!("{},{away}", client.id);
    let schedule = |seconds| push(&site, &to, &due_in(seconds, &key).each_ref().map(String::as_str));
    let [monday, tuesday] = [3_600, 7_200].map(schedule);
    let sunday = push(&site, &to, &["--collapse-key", &key]);
    assert_eq!(metadata(&client.take())["id"], sunday.to_string());

    // These are the steps of the console's Edit.
    site.ok(&["hold", &monday.to_string()]);
    schedule(3);
    site.ok(&["cancel", &monday.to_string()]);
    client.take();
    eventually("the edited push replaces the released one", || site.count(sunday, "collapsed") == 1);
    assert_eq!([site.count(monday, "cancelled"), site.count(tuesday, "pending")], [2, 2]);
}

#[test]
fn a_scheduled_push_follows_an_immediate_one_under_a_higher_id_that_reports_and_notices_use() {
    let site = Site::shared();
    let (mut client, away, key) = (terminal(&site, EDGE), site.registered("away"), unique("order"));
    let to = format!("{},{away}", client.id);
    let courier = push(&site, &to, &due_in(5, &key).each_ref().map(String::as_str));
    site.ok(&["hold", &courier.to_string()]);
    let confirmed = push(&site, &to, &["--collapse-key", &key]);
    site.ok(&["resume", &courier.to_string()]);
    let [first, second] = [(); 2].map(|()| metadata(&client.take()));
    let id = second["id"].as_str().unwrap();
    assert_eq!(
        (first["id"].as_str().unwrap(), &first["tag"]),
        (confirmed.to_string().as_str(), &second["tag"])
    );
    assert!(id.parse::<u64>().unwrap() > confirmed, "{second}");
    eventually("the earlier release is replaced", || site.count(confirmed, "collapsed") == 1);

    assert_eq!(client.publish("$carillon/opened", id, 1), 0);
    assert_eq!(site.count(courier, "opened"), 1);
    site.ok(&["cancel", &courier.to_string()]);
    assert_eq!(notice(&mut client), id);
    client.send(&build::Publish::new(SHOWN, id).bytes(V5));
    assert_eq!(notice(&mut client), id);
}

#[test]
fn the_recall_of_a_settled_campaign_reaches_only_the_clients_that_asked() {
    let site = Site::shared();
    let mut asking = terminal(&site, EDGE);
    let mut plain = site.connect(EDGE, &Connect::new(V5, &site.registered("tv")));
    let label = format!("campaign={}", unique("sale"));
    push(&site, &plain.id, &["--label", &label]);
    assert_eq!(plain.take().properties.pairs(), []);
    let id = delivered(&site, &mut asking, &["--label", &label]);
    site.ok(&["cancel", "--label", &label]);
    assert_eq!(notice(&mut asking), id);
    push(&site, &plain.id, &[]);
    assert_eq!(plain.take().topic, "news");
}

#[test]
fn a_client_that_was_away_learns_which_of_its_own_pushes_are_recalled() {
    let site = Site::shared();
    let [mut client, mut other] = [1, EDGE].map(|node| terminal(&site, node));
    let [kept, recalled] = [(); 2].map(|()| delivered(&site, &mut client, &[]));
    let (foreign, name) = (delivered(&site, &mut other, &[]), client.id.clone());
    client.bye();
    site.ok(&["cancel", &recalled]);
    site.ok(&["cancel", &foreign]);
    assert_eq!(notice(&mut other), foreign);

    let mut client = open(&site, EDGE, Connect::new(V5, &name));
    assert_eq!(client.publish(SHOWN, &format!("{kept}\n{foreign}\n0\n{}", u64::MAX), 1), 0);
    for qos in [0, 1] {
        client.send(&build::Publish::new(SHOWN, &format!("{kept}\n{recalled}")).qos(qos, 9).bytes(V5));
        assert_eq!(notice(&mut client), recalled);
    }
    assert_eq!(client.ack(PUBACK, 9).reason, 0);
    assert!((0..1_000).any(|_| client.publish(SHOWN, &kept, 1) == QUOTA_EXCEEDED));
}

#[test]
fn no_sender_can_forge_metadata() {
    let site = Site::shared();
    let (mut client, topic) = (terminal(&site, EDGE), unique("forged"));
    let mut sender = Client::open(site.mqtt(EDGE), V5);
    let forged = build::Publish::new(&topic, "x").with(property::user(METADATA, "forged"));
    let masked = [("carillon-push", "0"), (METADATA, "{}"), (METADATA, "forged")];
    sender.publish_this(&forged.clone().qos(1, 1).retain());
    client.subscribe(&topic, 1);
    assert_eq!(client.take().properties.pairs(), masked);
    sender.publish_this(&forged);
    assert_eq!(client.take().properties.pairs(), masked);
    sender.publish_this(&forged.qos(1, 2));
    assert_eq!(metadata(&client.take())["urgent"], false);
    delivered(&site, &mut client, &["--user-property", "carillon-metadata=forged"]);
}

#[test]
fn no_sender_can_forge_a_notice() {
    let site = Site::shared();
    let mut client = terminal(&site, EDGE);
    assert_eq!(client.publish(RECALLED, "1", 1), NOT_AUTHORIZED);
    let with_will = Connect::new(V5, &unique("will")).will(Will::new(RECALLED, "1"));
    assert_eq!(site.connack(EDGE, &with_will), NOT_AUTHORIZED);
    let forged = site.push(&format!("terminal:{}", client.id), &["--topic", RECALLED, "--payload", "1"]);
    delivered(&site, &mut client, &[]);
    assert_eq!(site.count(forged, "dropped"), 1);
}

#[test]
fn a_client_that_stays_connected_through_a_failover_learns_of_a_recall() {
    let mut site = Site::exclusive();
    let mut client = terminal(&site, EDGE);
    let id = delivered(&site, &mut client, &[]);
    let leader = site.leader();
    site.kill(leader);
    site.heal();
    site.ok(&["cancel", &id]);
    assert_eq!(notice(&mut client), id);
    delivered(&site, &mut client, &[]);
}
