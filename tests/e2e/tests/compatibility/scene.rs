//! Makes a node store some of every kind of data before it is killed.

use std::time::Duration;

use harness::{
    V5,
    answer::text,
    build::{self, Connect, Publish, Will},
    client::Client,
    eventually,
    packet::{PUBACK, PUBREC, PUBREL},
    property::{self, id},
    site::Site,
};

/// More than a small audience has.
const TERMINALS: usize = 70;
const HOUR: Duration = Duration::from_secs(3_600);

/// Terminals named after `kind`, and pushes to them in every form and state. The first one is there, the others are away.
pub(crate) fn pushes(site: &Site, kind: &str) {
    register(site, kind);
    let (there, away, everyone) =
        (format!("{kind}-1"), format!("terminal:{kind}-2"), format!("tag:os={kind}"));
    let push = |to: &str, options: &[&str]| {
        site.push(to, &[&["--topic", &format!("news/{kind}"), "--payload", "news"], options].concat())
    };
    let becomes = |push: u64, state: &str| {
        eventually(state, || site.count(push, state) == 1 || site.count(push, "pending") == 0)
    };

    let mut client = site.connect(1, &Connect::new(V5, &there).resume());
    client.subscribe(&format!("news/{kind}"), 2);
    let there = format!("terminal:{there}");
    let opened = push(&there, &["--qos", "2"]);
    client.take();
    client.publish("$carillon/opened", &opened.to_string(), 1);
    let broad = push(&everyone, &[]);
    client.take();
    push("topic", &["--urgent", "--content-type", "text/plain", "--user-property", "a=b"]);
    client.take();
    let sent = push(&there, &["--qos", "0"]);
    client.take();
    becomes(broad, "delivered");
    becomes(sent, "sent");
    client.bye();

    push(&away, &["--qos", "0"]);
    push(&away, &["--urgent"]);
    becomes(push(&away, &["--ttl", "1s"]), "expired");
    site.ok(&["cancel", &push(&everyone, &[]).to_string()]);
    let replaced = push(&away, &["--collapse-key", kind]);
    push(&everyone, &["--collapse-key", kind]);
    becomes(replaced, "collapsed");
    releases(site, |options| push(&everyone, options));
}

fn register(site: &Site, kind: &str) {
    let line = |n| format!("{kind}-{n} os={kind} floor={}\n", n % 3);
    let file = site.file("terminals", &(1..=TERMINALS).map(line).collect::<String>());
    site.ok(&["terminal", "register", "--from-file", &file]);
    site.ok(&["terminal", "register", &format!("{kind}-3"), "--alias", "user-7"]);
    let deleted = format!("{kind}-deleted");
    site.ok(&["terminal", "register", &deleted]);
    site.push(&format!("terminal:{deleted}"), &["--topic", "news"]);
    site.ok(&["terminal", "delete", &deleted]);
    site.ok(&["app", "create", kind, "--terminals", "1000"]);
}

/// Pushes that wait for their time, for somebody, or are over; none of them moves while a test looks at it.
fn releases(site: &Site, push: impl Fn(&[&str]) -> u64) {
    let in_an_hour = (jiff::Timestamp::now() + HOUR).to_string();
    push(&["--at", &in_an_hour]);
    for held in [push(&["--at", &in_an_hour]), push(&["--over", "10h"])] {
        site.ok(&["hold", &held.to_string()]);
    }
    let stages = ["--stages", "50%/1s/90%,100%", "--count-offline"];
    let low = push(&stages);
    let halted = push(&[&stages[..], &["--halt"]].concat());
    let phase = |push: u64| text(&site.ok(&["status", "--json", &push.to_string()]), "phase");
    eventually("too few have it", || phase(low) == "held-low" && phase(halted) == "halted");
    eventually("the halted push is recalled", || site.count(halted, "pending") == 0);
}

/// The packet identifiers of a session that was left in the middle of everything.
#[derive(Debug)]
pub(crate) struct Exchanges {
    /// A PUBLISH with QoS 1 without PUBACK.
    pub(crate) sent: u16,
    /// One with QoS 2 without PUBREC.
    pub(crate) begun: u16,
    /// One with PUBREC and PUBREL, without PUBCOMP.
    pub(crate) received: u16,
}

/// A PUBLISH of the terminal, with PUBREC and without PUBREL.
pub(crate) const NOT_RELEASED: u16 = 77;

/// QoS 1 and 2, half way in both directions.
pub(crate) fn exchanges(site: &Site) -> Exchanges {
    let mut client = site.connect(1, &Connect::new(V5, "half-way").resume());
    client.subscribe("exchanges", 2);
    let mut publisher = Client::open(site.mqtt(1), V5);
    for (text, qos) in [("acknowledged", 1), ("sent", 1), ("begun", 2), ("received", 2)] {
        publisher.publish("exchanges", text, qos);
    }
    let [acknowledged, sent, begun, received] = std::array::from_fn(|_| client.message().id);
    client.send(&build::ack(PUBACK, acknowledged));
    client.send(&build::ack(PUBREC, received));
    client.ack(PUBREL, received);
    client.send(&Publish::new("nobody", "x").qos(2, NOT_RELEASED).bytes(V5));
    client.ack(PUBREC, NOT_RELEASED);
    client.bye();
    Exchanges { sent, begun, received }
}

/// Retained messages, one with a time to live that is longer than any test.
pub(crate) fn retained(site: &Site) {
    let mut publisher = Client::open(site.mqtt(1), V5);
    for qos in 0..=2 {
        publisher.retain(&format!("kept/{qos}"), &format!("with QoS {qos}"), qos);
    }
    let expiry = property::four(id::MESSAGE_EXPIRY, 24 * 3_600);
    publisher.publish_this(&Publish::new("kept/expiring", "for a day").qos(1, 99).retain().with(expiry));
}

/// A webhook that nothing is posted to: it is told of what applications report from now on, and none does.
pub(crate) fn webhook(site: &Site) {
    site.ok("webhook set https://receiver.invalid/carillon --state opened");
}

/// Wills, and a session that waits for them. The connection that is returned must live as long as the node.
pub(crate) fn wills(site: &Site) -> Client {
    let mut successor = site.connect(1, &Connect::new(V5, "heir").resume());
    successor.subscribe("wills/#", 1);
    successor.subscribe("$share/heirs/shared", 1);
    successor.bye();
    let later = Will::new("wills/later", "not yet").qos(1).with(property::four(id::WILL_DELAY, 3_600));
    site.connect(1, &Connect::new(V5, "patient").lasting().will(later)).hang_up();
    let now = Will::new("wills/now", "died with its node").qos(1);
    site.connect(1, &Connect::new(V5, "mourned").will(now))
}
