//! A terminal that loses a right gets nothing more by it.

use super::{owners::issuer, *};

fn publish(site: &Site, topic: &str, payload: &str) {
    site.nodes.push("topic", &["--topic", topic, "--payload", payload]);
}

#[test]
fn a_logout_or_a_changed_tag_takes_the_topics_from_a_connected_terminal() {
    let site = Site::new();
    let rules = ["allow subscribe users/{alias}/#", "allow subscribe sites/{tag:site}"];
    site.nodes.command(&[&["login", "rules", "set"], &rules[..]].concat());
    site.text("terminal register box --alias ann --tag site=north");
    let connect = site.terminal("box");
    eventually("the edge has the rules", || {
        site.open(EDGE, &connect).subscribe("other", 0) == NOT_AUTHORIZED
    });
    let mut client = site.open(EDGE, &connect);
    assert_eq!(["users/ann/#", "sites/north"].map(|filter| client.subscribe(filter, 1)), [1, 1]);
    site.text("terminal logout box");
    publish(&site, "users/ann/mail", "for ann");
    publish(&site, "sites/north", "for the site");
    assert_eq!(client.take().text(), "for the site");
    assert_eq!(client.subscribe("users/ann/#", 1), NOT_AUTHORIZED);
    site.text("terminal update --where terminal:box --tag site=south");
    publish(&site, "sites/north", "for the old site");
    site.push("terminal:box", "last", &[]);
    assert_eq!(client.take().text(), "last");
    assert_eq!(client.subscribe("sites/south", 1), 1);
}

#[test]
fn with_relabel_the_next_user_of_a_device_gets_nothing_of_the_last_one() {
    let site = Site::new();
    let sign = issuer(&site, "--register --relabel --alias owner --tag room");
    let login = |claims| site.open(EDGE, &device("box", "", &sign(claims)));
    login(json!({ "sub": "box", "owner": "ann", "room": "7" })).bye();
    site.text("terminal update --where terminal:box --tag model=x");
    site.push("alias:ann", "for ann", &[]);
    site.push("terminal:box", "for the device", &[]);
    assert_eq!(login(json!({ "sub": "box", "owner": "bob" })).take().text(), "for the device");
    let known = site.json("terminal get box");
    assert_eq!((&known["alias"], &known["tags"]), (&json!("bob"), &json!({ "model": "x" })));
}

#[test]
fn a_token_names_the_claim_that_is_the_user_in_rules() {
    let site = Site::new();
    site.nodes.command(&["login", "rules", "set", "allow subscribe users/{user}"]);
    let sign = issuer(&site, "--user-claim login");
    let mut client = site.open(EDGE, &device("tv", "eve", &sign(json!({ "sub": "tv", "login": "ann" }))));
    assert_eq!(["users/ann", "users/eve"].map(|filter| client.subscribe(filter, 1)), [1, NOT_AUTHORIZED]);
}
