//! Tests bridges, which carry messages to and from another broker.

mod losses;
mod v311;

use std::collections::BTreeSet;

use harness::{
    build,
    property::{self, id},
};

use super::{mosquitto::Mosquitto, *};

fn subscriber(mut client: Client) -> Client {
    assert_eq!(client.subscribe("#", 1), 1);
    client
}

fn office(id: &str) -> Connect {
    device(id, "office", "pw")
}

#[test]
fn each_message_crosses_once_and_only_where_it_is_to() {
    let site = fleet();
    let old = Mosquitto::start(&site);
    old.bridge(&site, "--both chat/# --in up/# --out down/#");
    // The same broker by another name, which would close a circle.
    let (password, port) = (site.file("password", "pw"), old.address.port());
    site.ok(&format!(
        "bridge add twin mqtt://localhost:{port} --user office --password-file {password} --in down/#"
    ));
    eventually("both are connected", || site.json("bridge list")["bridges"][1]["connected"] == true);
    let (mut here, mut there) =
        (subscriber(site.open(EDGE, &site.login("a"))), subscriber(old.open(&office("a"))));
    let mut sender = site.open(EDGE, &site.login("b"));
    ["up/a", "down/a", "other"].iter().for_each(|topic| assert_eq!(sender.publish(topic, topic, 1), 0));
    sender.retain("chat/a", "end", 1);
    assert_eq!(here.texts_until("end"), ["up/a", "down/a", "other"]);
    assert_eq!(there.texts_until("end"), ["down/a"]);
    assert!(subscriber(old.open(&office("late"))).message().retain, "it is retained there too");
    let mut sender = old.open(&office("b"));
    for (topic, payload) in [("up/a", "up"), ("other", "other"), ("chat/a", "end")] {
        assert_eq!(sender.publish(topic, payload, 1), 0);
    }
    assert_eq!(here.texts_until("end"), ["up"]);
    // In by the twin, out by the first, and no further.
    assert_eq!(sender.publish("down/b", "round", 1), 0);
    assert_eq!(here.texts_until("round"), [""; 0]);
    let counts = || {
        let listed = site.json("bridge list");
        [0, 1].map(|at| {
            ["passed_inward", "passed_outward"].map(|count| listed["bridges"][at][count].as_u64().unwrap())
        })
    };
    eventually("what came back is not passed again", || counts() == [[2, 3], [1, 0]]);
    site.refuses(&format!("bridge add more mqtt://{} --out up/a", old.address), "BRIDGE_EXISTS");
    site.refuses("bridge add far mqtt://old.example --in a", "--allow-clear");
    let client_id = site.json("bridge list")["bridges"][0]["client_id"].as_str().unwrap().to_owned();
    site.ok("bridge remove old");
    eventually("its session there has ended", || {
        !String::from_utf8_lossy(&fs::read(old.save()).unwrap()).contains(&format!("{client_id}chat/#"))
    });
}

#[test]
fn a_bridge_loses_nothing_when_its_edge_dies_or_the_other_broker_is_away() {
    let mut site = with_edges(2);
    let mut old = Mosquitto::start(&site);
    // The first edge is the control node's, and gets this one.
    site.ok(&format!("bridge add spare mqtt://localhost:{} --in spare", old.address.port()));
    eventually("it is refused there", || {
        site.json("bridge list")["bridges"][0]["trouble"].as_str().unwrap().ends_with("NotAuthorized")
    });
    old.bridge(&site, "--both #");
    let edge = |site: &Site| site.json("bridge list")["bridges"][0]["edge"].as_u64();
    let runs_it = edge(&site).unwrap();
    let other = if runs_it == EDGE { EDGE + 1 } else { EDGE };
    let mut here = subscriber(site.open(other, &site.login("a")));
    subscriber(old.open(&office("a").resume())).bye();
    let mut sender = old.open(&office("b"));
    let mut missing: BTreeSet<_> = (0..600).map(|n| n.to_string()).collect();
    for n in 0..600 {
        assert_eq!(sender.publish("a", &n.to_string(), 1), 0);
        if n == 300 {
            site.kill(runs_it);
        }
    }
    eventually("another edge runs it", || edge(&site).is_some_and(|edge| edge != runs_it));
    while !missing.is_empty() {
        missing.remove(&here.take().text());
    }
    old.stop();
    site.push_news("topic", "meanwhile");
    eventually("it says what is wrong, and what waits", || {
        let bridge = &site.json("bridge list")["bridges"][0];
        bridge["waiting"] == 1 && bridge["trouble"].as_str().unwrap().starts_with("the other broker: ")
    });
    old.start_again();
    assert_eq!(old.open(&office("a").resume()).until("meanwhile").len(), 600);
    site.heal();
}

#[test]
fn a_message_that_one_side_will_never_take_is_dropped_and_holds_up_no_other() {
    let site = fleet();
    let old = Mosquitto::start(&site);
    old.bridge(&site, "--both #");
    let mut there = subscriber(old.open(&office("a")));
    let mut here = site.open(EDGE, &site.login("a"));
    assert_eq!(here.subscribe("in", 1), 1);
    let answered = property::text(id::RESPONSE_TOPIC, &"r".repeat(2_000));
    old.open(&office("b")).publish_this(&build::Publish::new("in", "odd").qos(1, 1).with(answered));
    old.open(&office("b")).publish("in", "end", 1);
    assert_eq!(here.texts_until("end"), [""; 0]);
    for (topic, payload) in [("a\tb", "odd"), ("out", &"x".repeat(2_000)), ("out", "last")] {
        assert_eq!(here.publish(topic, payload, 1), 0);
    }
    assert_eq!(there.texts_until("last"), ["odd", "end"]);
    let (large, small) = (site.push_news("topic", &"x".repeat(2_000)), site.push_news("topic", "small"));
    eventually("the large push is dropped", || site.count(large, "dropped") == 1);
    eventually("the small push is delivered", || site.count(small, "delivered") == 1);
    let targets = site.ok(&format!("status {large} --terminals dropped"));
    let id = targets.split_whitespace().find(|word| word.starts_with("bridge-old-")).expect(&targets);
    assert_eq!(site.json(&format!("explain {large} {id}"))["explanation"], "refused-by-terminal");
    // One incoming and three outgoing messages, each counted once.
    losses::expect_loss(&site, "refused", 4);
}

#[test]
fn nobody_else_can_use_or_change_the_terminal_of_a_bridge() {
    let site = start(Site::with(1, 1).anonymous(), "");
    let mut old = Mosquitto::start(&site);
    old.bridge(&site, "--out #");
    old.stop();
    let targets = site.ok(&format!("status {} --terminals pending", site.push_news("topic", "waits")));
    let id = targets.split_whitespace().find(|word| word.starts_with("bridge-old-")).expect(&targets);
    for command in ["terminal register", "terminal credential", "terminal revoke", "terminal kick"] {
        site.refuses(&format!("{command} {id}"), "reserved");
    }
    let file = site.file("terminals.csv", &format!("id\n{id}\n"));
    site.refuses(&format!("terminal register --from-file {file}"), "reserved");
    set_user(&site, "eve", "pw", &[]);
    site.ok("login add passwd --register");
    site.open(EDGE, &device("tv-1", "eve", "pw"));
    assert_eq!(
        [device(id, "eve", "pw"), Connect::new(V5, id)].map(|it| site.connack(EDGE, &it)),
        [NOT_AUTHORIZED; 2]
    );
    assert_eq!(site.json("bridge list")["bridges"][0]["waiting"], 1);
}
