//! Quiet hours hold pushes, and release them on the same connection.

use harness::{
    V5,
    build::Connect,
    client::Client,
    eventually,
    site::{EDGE, Site},
    unique,
};
use jiff::{Timestamp, tz::TimeZone};

/// Returns the start and the end of quiet hours that are under way in UTC.
fn night() -> [String; 2] {
    let hour = TimeZone::UTC.to_datetime(Timestamp::now()).hour();
    [22, 3].map(|later| format!("{:02}:00", (hour + later) % 24))
}

#[test]
fn held_pushes_arrive_once_and_in_order_when_the_terminal_is_no_longer_quiet() {
    let site = Site::shared();
    let [from, to] = night();
    for qos in [1, 2] {
        let (id, topic) = (site.registered("phone"), unique("chat"));
        let set = |flag: &str, value: &str| site.ok(&["terminal", "register", &id, flag, value]);
        let push = |text: &str, more: &[&str]| {
            let qos = qos.to_string();
            let options = ["--topic", "news", "--payload", text, "--qos", &qos, "--ttl", "9h"];
            site.push(&format!("terminal:{id}"), &[&options[..], more].concat())
        };
        let evening = push("evening", &[]);
        set("--quiet-hours", &format!("{from}-{to}"));
        let mut phone = site.connect(EDGE, &Connect::new(V5, &id));
        phone.subscribe(&topic, 1);
        push("night", &[]);
        push("code", &["--urgent"]);
        assert_eq!(phone.take().text(), "code");

        // The message stays unacknowledged, so the rewind finds it again.
        Client::open(site.mqtt(EDGE), V5).publish(&topic, "chat", 1);
        assert_eq!(phone.message().text(), "chat");
        let explained = site.ok(&["explain", &evening.to_string(), &id]);
        assert!(explained.contains(&format!("quiet until {to} (UTC)")), "{explained}");
        assert_eq!(site.count(evening, "pending"), 1);

        set("--time-zone", "Asia/Tokyo");
        push("morning", &[]);
        let received = [(); 3].map(|()| phone.message());
        assert_eq!(received.each_ref().map(|message| message.text()), ["evening", "night", "morning"]);
        phone.acknowledge(&received[0]);
        eventually("the held push is delivered", || site.count(evening, "delivered") == 1);
    }
}

#[test]
fn a_held_push_does_not_replace_an_urgent_one() {
    let site = Site::shared();
    let [from, to] = night();
    let ([phone, tv], key) = (["phone", "tv"].map(|kind| site.registered(kind)), unique("order"));
    site.ok(&["terminal", "register", &phone, "--quiet-hours", &format!("{from}-{to}")]);
    let push = |more: &[&str]| {
        let options = ["--topic", "news", "--collapse-key", &key, "--ttl", "9h"];
        site.push(&format!("terminal:{phone},{tv}"), &[&options[..], more].concat())
    };
    let urgent = push(&["--payload", "at the door", "--urgent"]);
    push(&["--payload", "rate us"]);
    eventually("the terminal without quiet hours loses the push", || site.count(urgent, "collapsed") == 1);
    let mut client = site.connect(EDGE, &Connect::new(V5, &phone));
    assert_eq!(client.take().text(), "at the door");
}

#[test]
fn topic_pushes_are_held_for_a_quiet_subscriber_or_dropped_if_it_is_best_effort() {
    let site = Site::shared();
    let [from, to] = night();
    for (qos, held) in [(1, &["all", "selected"][..]), (0, &[][..])] {
        let (id, topic) = (site.registered("phone"), unique("news"));
        let set_hours = |hours: &str| site.ok(&["terminal", "register", &id, "--quiet-hours", hours]);
        let push = |audience: &str, text: &str| {
            site.push(audience, &["--topic", &topic, "--payload", text, "--qos", "1", "--ttl", "9h"])
        };
        set_hours(&format!("{from}-{to}"));
        let mut phone = site.connect(EDGE, &Connect::new(V5, &id));
        let mut awake = Client::open(site.mqtt(EDGE), V5);
        phone.subscribe(&topic, qos);
        awake.subscribe(&topic, qos);
        push("topic", "all");
        push(&format!("topic and terminal:{id}"), "selected");
        assert_eq!(awake.take().text(), "all");
        Client::open(site.mqtt(EDGE), V5).publish(&topic, "chat", 1);
        assert_eq!(phone.take().text(), "chat");

        set_hours("off");
        push("topic", "morning");
        for text in held {
            assert_eq!(phone.take().text(), *text);
        }
        assert_eq!(phone.take().text(), "morning");
    }
}
