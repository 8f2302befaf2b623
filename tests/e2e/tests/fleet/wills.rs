//! Tests that a will is checked against the permissions that apply when it is published.

use harness::{
    build::{self, Will},
    packet::Packet,
    property::{self, id},
};

use super::*;

fn watcher(site: &Site, edge: u64) -> Client {
    let token = site.json("terminal credential watcher --subscribe gone/+")["token"].take();
    let mut watcher = site.open(edge, &device("watcher", "default", token.as_str().unwrap()));
    assert_eq!(watcher.subscribe("gone/+", 1), 1);
    watcher
}

fn will(id: &str) -> Will {
    Will::new(&format!("gone/{id}"), id).qos(1)
}

fn published(site: &Site, watcher: &mut Client) -> Vec<String> {
    site.push("topic", &["--topic", "gone/end", "--payload", "end"]);
    watcher.texts_until("end")
}

#[test]
fn after_auth_the_will_of_a_lost_edge_is_checked_against_the_new_credential() {
    let mut site = with_edges(2);
    let mut watcher = watcher(&site, EDGE + 1);
    let proof = |id: &str, filters: &str| {
        let token = site.json(&format!("terminal credential {id}{filters}"))["token"].take();
        let data = property::binary(id::AUTH_DATA, token.as_str().unwrap().as_bytes());
        [property::text(id::AUTH_METHOD, "JWT"), data]
    };
    let (own, other) = (" --publish gone/+", " --publish other");
    let _connected =
        [("widened", "", own), ("ruled", own, ""), ("narrowed", own, other)].map(|(id, first, second)| {
            let [method, data] = proof(id, first);
            let mut client = site.open(EDGE, &Connect::new(V5, id).with(method).with(data).will(will(id)));
            client.send(&build::auth(0x19, &proof(id, second)));
            assert!(matches!(client.receive(), Packet::Auth(_)));
            client
        });
    site.kill(EDGE);
    site.at(CONTROL).ok(&["login", "rules", "set", "allow all other"]);
    site.heal();
    assert_eq!(watcher.take().text(), "widened");
    assert_eq!(published(&site, &mut watcher), [""; 0]);
}

#[test]
fn a_delayed_will_is_discarded_if_its_user_or_step_is_changed_or_removed() {
    let site = fleet();
    let mut watcher = watcher(&site, EDGE);
    let users = ["kept", "changed", "removed", "demoted", "step"];
    users.iter().for_each(|user| {
        set_user(&site, user, "pw", if *user == "demoted" { &["--superuser"] } else { &[] })
    });
    site.ok("login add passwd --name first --client-id-prefix step");
    site.ok("login add passwd --name second --by-client-id");
    let delayed = |id| will(id).with(property::four(id::WILL_DELAY, 3_600));
    for user in users {
        site.open(EDGE, &device(user, user, "pw").resume().will(delayed(user))).hang_up();
    }
    eventually("all are offline", || terminals_in(&site, "online") == "watcher");
    set_user(&site, "changed", "pw", &["--rule", "deny all gone/+"]);
    set_user(&site, "demoted", "pw", &[]);
    site.ok("login passwd remove removed");
    site.ok("login remove first");
    // Registering an id ends its session, and so the delay.
    users.iter().for_each(|user| drop(site.ok(&format!("terminal register {user}"))));
    assert_eq!(published(&site, &mut watcher), ["kept"]);
}
