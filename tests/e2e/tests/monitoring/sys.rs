//! Tests the cluster's counters in `$SYS`.

use harness::{
    V5, build,
    client::Client,
    eventually,
    packet::Packet,
    site::{EDGE, Site},
};

/// Subscribes, which makes the edge send its current value, and returns the next value that arrives.
fn connected(subscriber: &mut Client) -> String {
    let id = subscriber.fresh();
    subscriber.send(&build::subscribe(V5, id, &[("$SYS/broker/clients/connected", 0)], &[]));
    loop {
        if let Packet::Publish(message) = subscriber.receive() {
            return message.text();
        }
    }
}

#[test]
fn the_count_of_clients_does_not_drop_when_the_leader_changes() {
    let mut site = Site::with(3, 1).anonymous().prepare();
    (1..=EDGE).for_each(|id| site.configure(id, "mqtt", "anonymous_sys = true"));
    site.begin();
    site.wait_for_level();
    let mut subscriber = Client::open(site.mqtt(EDGE), V5);
    eventually("the subscriber is counted", || connected(&mut subscriber) == "1");
    site.make_leader(site.leader() % 3 + 1);
    let _second = Client::open(site.mqtt(EDGE), V5);
    eventually("the new leader counts both clients", || {
        let count = connected(&mut subscriber);
        assert_ne!(count, "0");
        count == "2"
    });
}
