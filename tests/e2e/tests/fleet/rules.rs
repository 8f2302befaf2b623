//! Tests ACL rules, which decide where terminals may publish and subscribe.

use super::*;

fn set(site: &Site, rules: &[&str]) {
    site.ok(&[&["login", "rules", "set"], rules].concat());
}

fn with_credential(site: &Site, id: &str, more: &str) -> Client {
    let token = site.issue(&format!("terminal credential {id} {more}"));
    site.open(EDGE, &device(id, "default", &token))
}

#[test]
fn rules_hold_with_the_labels_of_each_terminal_and_after_those_of_its_user_or_credential() {
    let site = fleet();
    set(
        &site,
        &[
            "allow publish up/{terminal}/#",
            "allow subscribe site/{tag:site}/#",
            "allow all of/{alias}",
            "allow all u/{user}",
        ],
    );
    site.ok("login add passwd");
    set_user(&site, "bob", "pw", &["--rule", "deny publish up/#", "--rule", "allow subscribe up/#"]);
    set_user(&site, "root", "pw", &["--superuser"]);
    site.ok("terminal register tv-1 --tag site=lima --alias ada");
    // It comes in once the edge has the step, which it hears of after the rules.
    let mut bob = site.open(EDGE, &device("tv-2", "bob", "pw"));
    assert_eq!(
        ["u/bob", "up/#", "u/ada", "site/+/#"].map(|filter| bob.subscribe(filter, 0)),
        [0, 0, NOT_AUTHORIZED, NOT_AUTHORIZED]
    );
    assert_eq!(bob.publish("up/tv-2/a", "", 1), NOT_AUTHORIZED);
    let mut own = with_credential(&site, "tv-1", "");
    assert_eq!(
        ["site/lima/+", "of/ada", "site/oslo/+", "#"].map(|filter| own.subscribe(filter, 0)),
        [0, 0, NOT_AUTHORIZED, NOT_AUTHORIZED]
    );
    assert_eq!(["up/tv-1/a", "up/tv-2/a"].map(|topic| own.publish(topic, "", 1)), [0, NOT_AUTHORIZED]);
    assert_eq!(with_credential(&site, "tv-3", "--subscribe news").subscribe("news", 0), 0);
    let mut root = site.open(EDGE, &device("tool", "root", "pw"));
    assert_eq!(["#", "$SYS/#"].map(|filter| root.subscribe(filter, 0)), [0, NOT_AUTHORIZED]);
    site.ok("terminal owner tv-1 --shared");
    let tried = site.json("login test --client-id tv-1 --user bob --password pw");
    assert_eq!(tried["rules"][3], "allow subscribe site/lima/#");
}

#[test]
fn changed_rules_reach_who_is_connected() {
    let site = fleet();
    site.ok("terminal register tv-1 --tag site=lima");
    let mut client = with_credential(&site, "tv-1", "");
    assert_eq!(["site/lima", "site/oslo"].map(|filter| client.subscribe(filter, 1)), [1, 1]);
    set(&site, &["allow subscribe site/{tag:site}"]);
    let held = || site.ok("terminal subscriptions tv-1");
    eventually("it loses what it may not have", || !held().contains("oslo"));
    assert!(held().contains("site/lima"));
    assert_eq!(client.publish("a", "", 1), NOT_AUTHORIZED);
    site.ok("login rules clear");
    eventually("it may publish again", || client.publish("a", "", 1) != NOT_AUTHORIZED);
}

#[test]
fn what_was_owed_through_a_subscription_that_the_rules_refuse_now_is_dropped() {
    let site = fleet();
    let connect = site.login("tv-1").resume();
    let mut client = site.open(EDGE, &connect);
    assert_eq!(["secret/#", "news"].map(|filter| client.subscribe(filter, 1)), [1, 1]);
    client.bye();
    set(&site, &["allow subscribe news"]);
    let mut other = site.open(EDGE, &site.login("tv-2"));
    eventually("the edge has the rules", || other.publish("a", "", 1) == NOT_AUTHORIZED);
    let secret = site.push("topic", &["--topic", "secret/a", "--payload", "secret"]);
    site.push_news("topic", "end");
    assert_eq!(site.open(EDGE, &connect).texts_until("end"), [""; 0]);
    eventually("it is settled", || site.count(secret, "dropped") == 1);
}

#[test]
fn a_narrower_credential_does_not_get_what_was_owed_to_the_old_subscriptions() {
    let site = fleet();
    let mut client = site.open(EDGE, &site.login("tv-1").resume());
    assert_eq!(["secret/#", "news"].map(|filter| client.subscribe(filter, 1)), [1, 1]);
    client.bye();
    site.push("topic", &["--topic", "secret/a", "--payload", "secret"]);
    site.push_news("topic", "end");
    let token = site.json("terminal credential tv-1 --subscribe news")["token"].take();
    let narrower = device("tv-1", "default", token.as_str().unwrap()).resume();
    assert_eq!(site.open(EDGE, &narrower).texts_until("end"), [""; 0]);
}

#[test]
fn the_messages_of_a_share_go_to_another_member_if_the_rules_refuse_one() {
    let site = fleet();
    let [denied, allowed] = ["denied", "allowed"].map(|id| {
        let connect = site.login(id).resume();
        let mut client = site.open(EDGE, &connect);
        assert_eq!(client.subscribe("$share/g/jobs/allowed", 1), 1);
        client.bye();
        connect
    });
    set(&site, &["allow subscribe jobs/{terminal}", "allow publish jobs/#"]);
    let mut sender = site.open(EDGE, &site.login("sender"));
    eventually("the edge has the rules", || sender.publish("a", "", 1) == NOT_AUTHORIZED);
    let jobs: Vec<_> = (0..100).map(|n| n.to_string()).collect();
    for job in &jobs {
        sender.publish("jobs/allowed", job, 1);
    }
    let mut denied = site.open(EDGE, &denied);
    eventually("it has left the share", || !site.ok("terminal subscriptions denied").contains("jobs"));
    denied.ping();
    let mut allowed = site.open(EDGE, &allowed);
    let mut missing: std::collections::HashSet<_> = jobs.into_iter().collect();
    while !missing.is_empty() {
        missing.remove(&allowed.take().text());
    }
}
