//! Tests that a terminal which loses a permission receives no more messages through it.

use std::thread;

use harness::build;

use super::{owners::issuer, *};

const ADMINISTRATIVE_ACTION: u8 = 0x98;

fn publish(site: &Site, topic: &str, payload: &str) {
    site.push("topic", &["--topic", topic, "--payload", payload]);
}

#[test]
fn a_logout_or_a_changed_tag_takes_the_topics_from_a_connected_terminal() {
    let site = fleet();
    let rules = ["allow subscribe users/{alias}/#", "allow subscribe sites/{tag:site}"];
    site.ok(&[&["login", "rules", "set"], &rules[..]].concat());
    site.ok("terminal register box --alias ann --tag site=north");
    let connect = site.login("box");
    eventually("the edge has the rules", || {
        site.open(EDGE, &connect).subscribe("other", 0) == NOT_AUTHORIZED
    });
    let mut client = site.open(EDGE, &connect);
    assert_eq!(["users/ann/#", "sites/north"].map(|filter| client.subscribe(filter, 1)), [1, 1]);
    site.ok("terminal logout box");
    publish(&site, "users/ann/mail", "for ann");
    publish(&site, "sites/north", "for the site");
    assert_eq!(client.take().text(), "for the site");
    assert_eq!(client.subscribe("users/ann/#", 1), NOT_AUTHORIZED);
    site.ok("terminal update --where terminal:box --tag site=south");
    publish(&site, "sites/north", "for the old site");
    site.push_news("terminal:box", "last");
    assert_eq!(client.take().text(), "last");
    assert_eq!(client.subscribe("sites/south", 1), 1);
}

#[test]
fn with_relabel_the_next_user_of_a_device_gets_nothing_of_the_last_one() {
    let site = fleet();
    let sign = issuer(&site, "--register --relabel --alias owner --tag room");
    let login = |claims| site.open(EDGE, &device("box", "", &sign(claims)));
    login(json!({ "sub": "box", "owner": "ann", "room": "7" })).bye();
    site.ok("terminal update --where terminal:box --tag model=x");
    site.push_news("alias:ann", "for ann");
    site.push_news("terminal:box", "for the device");
    assert_eq!(login(json!({ "sub": "box", "owner": "bob" })).take().text(), "for the device");
    let known = site.json("terminal get box");
    assert_eq!((&known["alias"], &known["tags"]), (&json!("bob"), &json!({ "model": "x" })));
}

#[test]
fn a_token_names_the_claim_that_is_the_user_in_rules() {
    let site = fleet();
    site.ok(&["login", "rules", "set", "allow subscribe users/{user}"]);
    let sign = issuer(&site, "--user-claim login");
    let mut client = site.open(EDGE, &device("tv", "eve", &sign(json!({ "sub": "tv", "login": "ann" }))));
    assert_eq!(["users/ann", "users/eve"].map(|filter| client.subscribe(filter, 1)), [1, NOT_AUTHORIZED]);
}

#[test]
fn the_next_user_is_not_sent_what_the_last_one_left_unacknowledged() {
    let site = fleet();
    let sign = issuer(&site, "--register --relabel --alias owner");
    let login =
        |owner| site.open(EDGE, &device("box", "", &sign(json!({ "sub": "box", "owner": owner }))).resume());
    // It stays offline, so the pushes stay pending.
    site.ok("terminal register tablet --alias ann");
    let mut leaks = Vec::new();
    for qos in ["1", "2"] {
        for way in ["connected", "offline", "logout"] {
            let mut ann = login("ann");
            site.push(
                "alias:ann",
                &["--topic", "news", "--payload", "for ann", "--qos", qos, "--collapse-key", "k"],
            );
            ann.message();
            site.push(
                "terminal:tablet",
                &["--topic", "news", "--payload", "replaces it there", "--collapse-key", "k"],
            );
            if way != "connected" {
                ann.send(&build::disconnect(0, &[]));
                eventually("ann is offline", || site.json("terminal get box")["online"] == false);
            }
            if way == "logout" {
                site.ok("terminal logout box");
            }
            let mut bob = login("bob");
            site.push_news("terminal:box", "end");
            leaks.extend(bob.texts_until("end").into_iter().map(|text| (qos, way, text)));
            bob.bye();
        }
    }
    assert_eq!(leaks, []);
}

#[test]
fn a_user_who_is_locked_out_while_its_edge_is_paused_gets_no_later_push() {
    let mut site = fleet();
    site.ok("login add passwd --register");
    let commands = ["login passwd remove ID", "terminal revoke ID", "terminal owner ID --user other"];
    for (n, command) in commands.repeat(3).into_iter().enumerate() {
        let id = format!("u{n}");
        set_user(&site, &id, "pw", &[]);
        let mut client = site.open(EDGE, &device(&id, &id, "pw"));
        site.push_news(&format!("terminal:{id}"), "early");
        client.take();
        let lines = [command, "push --to terminal:ID --topic news --payload late"]
            .map(|line| line.replace("ID", &id));
        let [lock_out, push] = lines.each_ref().map(|line| line.split(' ').collect::<Vec<_>>());
        while_the_edge_is_paused(&mut site, &[&lock_out, &push]);
        // On a slow machine the leader has declared the edge dead meanwhile.
        client.ends(&[NOT_AUTHORIZED, ADMINISTRATIVE_ACTION, UNAVAILABLE]);
    }
}

fn while_the_edge_is_paused(site: &mut Site, commands: &[&[&str]]) {
    site.pause(EDGE);
    commands.iter().for_each(|command| drop(site.at(CONTROL).ok(*command)));
    site.heal();
}

#[test]
fn a_push_that_follows_new_rules_is_checked_against_them_at_a_paused_edge() {
    let mut site = fleet();
    site.ok("terminal register box --alias ann");
    let connect = site.login("box");
    // A rule with a label makes the edge ask the leader first.
    for rule in ["allow subscribe news", "allow subscribe users/{alias}"].repeat(3) {
        site.ok("login rules clear");
        eventually("the edge has no rules", || site.open(EDGE, &connect).subscribe("secret", 0) == 0);
        let mut client = site.open(EDGE, &connect);
        assert_eq!(client.subscribe("secret", 1), 1);
        let late = ["push", "--to", "topic", "--topic", "secret", "--payload", "late"];
        while_the_edge_is_paused(&mut site, &[&["login", "rules", "set", rule], &late]);
        site.push_news("terminal:box", "end");
        assert_eq!(client.take().text(), "end");
    }
}

#[test]
fn a_subscription_that_is_made_while_the_rules_change_does_not_outlast_them() {
    let site = fleet();
    let clients = ["a", "b", "c", "d"].map(|id| (id, site.open(EDGE, &site.login(id).resume())));
    let clients = thread::scope(|scope| {
        let churning = clients.map(|(id, mut client)| {
            scope.spawn(move || {
                let mut n = 0;
                while client.subscribe(&format!("secret/{}", n + 1), 1) == 1 {
                    client.unsubscribe(&[&format!("secret/{n}")]);
                    n += 1;
                }
                (id, client)
            })
        });
        site.ok(&["login", "rules", "set", "allow subscribe news"]);
        churning.map(|thread| thread.join().unwrap())
    });
    for (id, _connected) in &clients {
        eventually("the subscriptions are removed", || {
            !site.ok(&format!("terminal subscriptions {id}")).contains("secret")
        });
    }
}

#[test]
fn a_will_that_the_rules_refuse_by_then_is_not_published() {
    let site = fleet();
    site.ok(&["login", "rules", "set", "allow all users/{alias}", "allow subscribe users/+"]);
    let mut watcher = site.open(EDGE, &site.login("watcher"));
    assert_eq!(watcher.subscribe("users/+", 1), 1);
    let connect = |alias| {
        site.ok(&format!("terminal register box --alias {alias}"));
        site.open(EDGE, &site.login("box").will(build::Will::new(&format!("users/{alias}"), alias)))
    };
    // The takeover races with the end of the old connection.
    for is_taken_over in [false].into_iter().chain([true; 8]) {
        let mut ann = connect("ann");
        site.ok("terminal logout box");
        site.push_news("terminal:box", "after the logout");
        ann.take();
        if is_taken_over {
            site.open(EDGE, &site.login("box")).bye();
        } else {
            ann.hang_up();
        }
    }
    connect("bob").hang_up();
    assert_eq!(watcher.take().text(), "bob");
}

#[test]
fn a_refused_subscription_brings_no_push_that_is_for_subscribers_or_others() {
    let site = fleet();
    let connects = ["subscriber", "named", "permitted"].map(|id| site.login(id).resume());
    for connect in &connects {
        let mut client = site.open(EDGE, connect);
        client.subscribe("secret", 0);
        client.bye();
    }
    site.ok("terminal register permitted --alias secret");
    site.ok(&["login", "rules", "set", "allow subscribe {alias}"]);
    site.push("topic or terminal:named", &["--topic", "secret", "--payload", "secret"]);
    site.push_news("all", "end");
    let first = connects.map(|connect| site.open(EDGE, &connect).take());
    let first = first.each_ref().map(|message| (message.text(), message.qos));
    assert_eq!(first, ["end", "secret", "secret"].map(|text| (text.to_owned(), 1)));
}

#[test]
fn the_wills_of_a_lost_edge_are_checked_against_the_rules_of_that_moment() {
    let mut site = with_edges(2);
    set_user(&site, "ann", "pw", &[]);
    set_user(&site, "bob", "pw", &["--rule", "allow publish gone/{user}"]);
    site.ok("login add passwd");
    let mut watcher = site.open(EDGE + 1, &site.login("watcher"));
    watcher.subscribe("gone/+", 1);
    let _connected = ["ann", "bob"].map(|user| {
        site.open(EDGE, &device(user, user, "pw").will(build::Will::new(&format!("gone/{user}"), user)))
    });
    site.kill(EDGE);
    site.at(CONTROL).ok(&["login", "rules", "set", "allow subscribe gone/+"]);
    site.heal();
    assert_eq!(watcher.take().text(), "bob");
    publish(&site, "gone/end", "end");
    assert_eq!(watcher.take().text(), "end");
}

#[test]
fn an_unacknowledged_push_is_not_sent_again_through_a_subscription_that_is_refused_by_then() {
    let site = fleet();
    let connects = ["subscriber", "named"].map(|id| site.login(id).resume());
    let mut clients = connects.each_ref().map(|connect| site.open(EDGE, connect));
    clients.iter_mut().for_each(|client| assert_eq!(client.subscribe("secret", 1), 1));
    site.push("topic or terminal:named", &["--topic", "secret", "--payload", "secret"]);
    for mut client in clients {
        client.message();
        client.bye();
    }
    site.ok(&["login", "rules", "set", "allow subscribe news"]);
    site.push_news("all", "end");
    let other = site.login("other");
    eventually("the edge has the rules", || site.open(EDGE, &other).subscribe("secret", 0) == NOT_AUTHORIZED);
    assert_eq!(connects.map(|connect| site.open(EDGE, &connect).take().text()), ["end", "secret"]);
}
