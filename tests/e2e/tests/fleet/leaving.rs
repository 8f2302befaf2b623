//! Tests logouts and opt-outs: a user who has logged out or opted out receives no further pushes.

use harness::property::{self, id};

use super::*;

fn dropped(site: &Site, push: u64) -> Value {
    site.json(&format!("status {push}"))["dropped_by_reason"].clone()
}

#[test]
fn a_logout_takes_what_was_for_the_user_and_leaves_what_is_for_the_device() {
    let site = fleet();
    site.ok("terminal register tv --alias ada --tag os=tv");
    site.ok("terminal register phone --alias ada");
    let personal = site.push_news("alias:ada", "for ada");
    let later = site
        .push("alias:ada and tag:os=tv", &["--topic", "news", "--payload", "later", "--at", &in_an_hour()]);
    site.push_news("alias:bob or tag:os=tv", "firmware");
    site.refuses("terminal logout tv --alias bob", "ALIAS_CHANGED");
    assert_eq!(
        [2, 0],
        [(); 2].map(|()| site.json("terminal logout tv --alias ada")["taken"].as_u64().unwrap())
    );
    assert_eq!(
        [personal, later].map(|push| dropped(&site, push)),
        [(); 2].map(|()| json!({ "logged-out": 1 }))
    );
    assert_eq!(
        (terminals_in(&site, "alias:ada"), terminals_in(&site, &format!("pending:{personal}"))),
        ("phone".into(), "phone".into())
    );
    site.push_news("terminal:tv", "end");
    assert_eq!(site.open(EDGE, &site.login("tv")).texts_until("end"), ["firmware"]);
    assert_eq!(site.json("terminal logout phone --everything")["taken"], 1);
}

#[test]
fn after_a_logout_nothing_comes_that_waited_at_the_edge_or_was_not_acknowledged() {
    let site = fleet();
    for qos in ["1", "2"] {
        site.ok("terminal register tv --alias ada");
        let connect = site.login("tv").resume().with(property::two(id::RECEIVE_MAXIMUM, 1));
        let mut tv = site.open(EDGE, &connect);
        site.push("alias:ada", &["--topic", "news", "--payload", "seen", "--qos", qos]);
        tv.message();
        site.push("alias:ada", &["--topic", "news", "--payload", "waits", "--qos", qos]);
        assert_eq!(site.json("terminal logout tv")["taken"], 2);
        tv.hang_up();
        site.push_news("terminal:tv", "end");
        let mut tv = site.open(EDGE, &connect);
        assert_eq!(tv.texts_until("end"), [""; 0], "QoS {qos}");
        tv.bye();
    }
}

#[test]
fn the_opt_out_list_follows_aliases_and_outlives_terminals() {
    let site = fleet();
    ["a", "b --alias ada", "c"].iter().for_each(|new| drop(site.ok(&format!("terminal register {new}"))));
    let held = site.push("all", &["--topic", "news", "--payload", "", "--stages", "0.01%/1h,100%"]);
    assert_eq!(site.json("opt-out add a d --alias ada")["changed"], 3);
    site.ok("terminal delete a");
    ["a", "d", "e --alias ada"].iter().for_each(|new| drop(site.ok(&format!("terminal register {new}"))));
    assert_eq!(site.json("push --to all --topic news --dry-run")["opted_out"], 4);
    let pending = |push| terminals_in(&site, &format!("pending:{push}"));
    assert_eq!(pending(site.push_news("all", "")), "c");
    assert_eq!(
        pending(site.push("all", &["--topic", "news", "--payload", "", "--ignore-opt-out"])),
        "a b c d e"
    );
    eventually("its first stage is over", || {
        site.json(&format!("status {held}"))["release"]["next_at_ms"].as_u64() > Some(soon_ms())
    });
    site.ok(&format!("hold {held}"));
    site.ok(&format!("resume {held}"));
    assert_eq!(dropped(&site, held), json!({ "opted-out": 1, "terminal-deleted": 1 }));
    site.ok("terminal logout e");
    site.ok("opt-out remove d");
    assert_eq!(pending(site.push_news("all", "")), "c d e");
    assert_eq!(site.json("opt-out list"), json!({ "ids": ["a"], "aliases": ["ada"] }));
}

fn soon_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond() as u64 + 60_000
}
